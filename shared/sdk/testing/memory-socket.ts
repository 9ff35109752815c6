/** An in-memory WebSocket: the client's end of a connection to a member in the same process. */
import type { Bytes } from "../../base/bytes.ts";
import type { SocketLike } from "../../transport/platform.ts";
import type { LinkPort } from "../../peer/link/link-service.ts";
import { LINK_PONG } from "../../wire/link.ts";
import { defer } from "./real-clock.ts";
import type { SocketSession } from "./test-edge.ts";

interface SocketEvent {
  data?: unknown;
  code?: number;
  reason?: string;
  message?: string;
}

/** Opens the member's end of a connection. Returns undefined if it is not running. */
export type Accept = (port: LinkPort) => SocketSession | undefined;

export class MemorySocket implements SocketLike {
  binaryType = "blob";
  readonly #listeners = new Map<string, ((event: SocketEvent) => void)[]>();
  readonly #closed: () => void;
  #session: SocketSession | undefined;
  #open = true;

  /** `closed` is called once, when the connection ends. */
  constructor(accept: Accept, closed: () => void) {
    this.#closed = closed;
    defer(() => this.#connect(accept));
  }

  addEventListener(type: string, listener: (event: SocketEvent) => void): void {
    this.#listeners.set(type, [...(this.#listeners.get(type) ?? []), listener]);
  }

  /** The only text that a link carries is its ping. */
  send(data: Bytes | string): void {
    const message = data.slice();
    defer(() => {
      if (!this.#open) return;
      if (typeof message === "string") this.#emit("message", { data: LINK_PONG });
      else this.#session?.receive(message);
    });
  }

  close(): void {
    this.#end();
  }

  /** Breaks the connection at both ends. */
  cut(): void {
    if (this.#open) this.#ended({ code: 1006 });
  }

  #connect(accept: Accept): void {
    if (!this.#open) return;
    this.#session = accept({
      send: (batch) => {
        const data = batch.slice().buffer;
        defer(() => {
          if (this.#open) this.#emit("message", { data });
        });
        return true;
      },
      close: (code, reason) => defer(() => this.#ended({ code, reason })),
      defer,
    });
    if (this.#session === undefined) {
      this.#end();
      this.#emit("error", { message: "connection refused" });
      return;
    }
    this.#emit("open", {});
  }

  #ended(event: SocketEvent): void {
    if (!this.#open) return;
    this.#end();
    this.#emit("close", event);
  }

  #end(): void {
    if (!this.#open) return;
    this.#open = false;
    this.#session?.closed();
    this.#closed();
  }

  #emit(type: string, event: SocketEvent): void {
    for (const listener of this.#listeners.get(type) ?? []) listener(event);
  }
}
