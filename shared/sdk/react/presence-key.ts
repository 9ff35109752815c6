/**
 * A participant's own key in a room. It exists from the first `set` until `leave`, through outages
 * and across sessions. Its value can change under the same key, so others don't see it leave and
 * rejoin.
 */
import type { RpcError } from "../../api/errors.ts";
import { pause } from "../../base/time/timers.ts";
import { stayPresent } from "../client/coordination/session.ts";
import type { Session, SessionOptions } from "../client/coordination/session.ts";
import { isOutage, isTransient } from "../../transport/signals.ts";
import type { Store } from "../client/store/store.ts";
import { BACKOFF_MILLISECONDS_MAX } from "../../transport/call-tuning.ts";

/**
 * A closed page revokes its lease, so the TTL only bounds how long a crashed or offline page stays
 * listed. It is long enough to outlast a reconnect, and for a store to hibernate between renewals.
 */
const TTL_SECONDS = 60;

type Stay = Pick<SessionOptions, "ttl" | "lease">;

export class PresenceKey<Value> {
  readonly #room: Store<Value>;
  readonly #options: Stay;
  readonly #onError: (error: RpcError | undefined) => void;
  readonly #left = new AbortController();
  #key: string | undefined;
  /** The value that the key should have, and the session to write it with. */
  #wanted: { readonly value: Value; readonly session?: Session | undefined } | undefined;
  #written: object | undefined;
  /**
   * The tail of the queue that serializes puts, so that a retried put can't overwrite a newer one.
   */
  #last: Promise<void> = Promise.resolve();

  /** `onError` receives why the latest value is not published, or undefined once it is. */
  constructor(room: Store<Value>, options: Stay, onError: (error: RpcError | undefined) => void) {
    this.#room = room;
    this.#options = { ...options, ttl: options.ttl ?? TTL_SECONDS };
    this.#onError = (error) => {
      if (!this.#left.signal.aborted) onError(error);
    };
  }

  set(value: Value): void {
    const before = this.#wanted;
    this.#wanted = { ...before, value };
    if (before === undefined) void this.#stay();
    // Without a session, the one that is being opened writes the value.
    else if (before.session !== undefined) void this.#retry(() => this.#write());
  }

  /** Deletes the key. If the cluster is unreachable, it expires with its lease. */
  leave(): void {
    this.#left.abort();
  }

  async #stay(): Promise<void> {
    const { signal } = this.#left;
    const offer = (session: Session): Promise<void> => {
      this.#wanted = { ...(this.#wanted as { readonly value: Value }), session };
      return this.#write();
    };
    const presence = await this.#retry(() =>
      stayPresent(this.#room, offer, { ...this.#options, signal }),
    );
    const end = (): void => void presence?.end().catch(() => undefined);
    if (signal.aborted) end();
    else signal.addEventListener("abort", end, { once: true });
  }

  #write(): Promise<void> {
    const write = async (): Promise<void> => {
      const wanted = this.#wanted;
      const { name = "", lease, signal } = wanted?.session ?? {};
      // Rapid updates are coalesced; the last value is always written.
      if (wanted === undefined || wanted === this.#written) return;
      // The next session writes the value.
      if (signal?.aborted !== false) return;
      await this.#room.put((this.#key ??= name), wanted.value, { lease });
      this.#written = wanted;
      this.#onError(undefined);
    };
    this.#last = this.#last.then(write, write);
    return this.#last;
  }

  /** Retries a step until it succeeds. Returns undefined after a permanent error or `leave`. */
  async #retry<Result>(step: () => Promise<Result>): Promise<Result | undefined> {
    const { signal } = this.#left;
    while (!signal.aborted) {
      try {
        return await step();
      } catch (error) {
        this.#onError(error as RpcError);
        // Each step is safe to repeat, also after an outage has left its outcome unknown.
        if (!isTransient(error) && !isOutage(error)) return undefined;
        await pause(BACKOFF_MILLISECONDS_MAX, signal);
      }
    }
    return undefined;
  }
}
