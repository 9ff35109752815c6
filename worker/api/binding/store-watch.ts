/**
 * A watch that another Worker holds over RPC and pulls in batches. Events that it hasn't pulled
 * stay at the member once the reader's buffer is full. The watch ends with `close`, on disposal
 * (`using`), or with the caller's request.
 */
import { RpcTarget } from "cloudflare:workers";
import { LIMITS } from "../../../shared/base/limits.ts";
import { tooSlow } from "../../http/slow-readers.ts";
import { storedEvent } from "./plain-data.ts";
import type { StoredEvent } from "./plain-data.ts";
import type { CarrierParts } from "../watch/watch-carrier.ts";
import type { Message } from "../watch/watch-feed.ts";

export class StoreWatch extends RpcTarget {
  #parts: CarrierParts | undefined;
  #waiting: StoredEvent[] = [];
  #waitingBytes = 0;
  /** The error that ended the watch. `next` throws it after delivering the earlier events. */
  #failure: Error | undefined;
  #changed = Promise.withResolvers<undefined>();

  constructor(parts: CarrierParts) {
    super();
    this.#parts = parts;
    parts.outflow.start({
      tooSlow: () => this.#drop(tooSlow()),
      expired: (error) => this.#drop(error),
    });
    void this.#run(parts);
  }

  /**
   * Waits for at least one event. Returns none after `close`, and throws the error that ended the
   * watch.
   */
  async next(): Promise<StoredEvent[]> {
    while (this.#waiting.length === 0) {
      if (this.#failure !== undefined) throw this.#failure;
      if (this.#parts === undefined) return [];
      await this.#changed.promise;
    }
    const events = this.#waiting;
    this.#parts?.outflow.reader.took(this.#waitingBytes);
    this.#waiting = [];
    this.#waitingBytes = 0;
    this.#change();
    return events;
  }

  /** Ends the watch now. The runtime disposes of it only when no `next` call is in flight. */
  close(): void {
    this.#finish();
  }

  [Symbol.dispose](): void {
    this.#finish();
  }

  async #run({ feed, outflow }: CarrierParts): Promise<void> {
    while (this.#parts !== undefined) {
      const message = await feed.next();
      if (this.#parts === undefined) return;
      if (message === undefined) return this.#finish();
      const { event } = message;
      if (event === "error") {
        this.#failure = errorOf(message);
        return this.#finish();
      }
      const bytes = sizeOf(message);
      this.#waiting.push(storedEvent(event, message));
      this.#waitingBytes += bytes;
      this.#change();
      outflow.reader.hold(bytes);
      while (this.#waitingBytes > LIMITS.edgeWatchBytesMax && this.#parts !== undefined) {
        await this.#changed.promise;
      }
    }
  }

  /** Ends the watch without the events that are buffered. */
  #drop(failure: Error): void {
    this.#waiting = [];
    this.#waitingBytes = 0;
    this.#failure = failure;
    this.#finish();
  }

  /** Wakes all waiters. */
  #change(): void {
    this.#changed.resolve(undefined);
    this.#changed = Promise.withResolvers<undefined>();
  }

  #finish(): void {
    const parts = this.#parts;
    if (parts === undefined) return;
    this.#parts = undefined;
    parts.outflow.close();
    this.#change();
  }
}

/** RPC carries only an error's message, which is etcd's text here. */
function errorOf({ data }: Message): Error {
  const { title } = data as { readonly title?: string };
  return new Error(title ?? "the watch ended");
}

function sizeOf({ change }: Message): number {
  if (change === undefined) return 1;
  const before = change.previous === undefined ? 0 : change.previous.bytes.length;
  return change.entry.keyBytes.length + change.entry.bytes.length + before + 1;
}
