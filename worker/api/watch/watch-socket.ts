/**
 * Streams a watch's feed into a WebSocket, a bounded number of bytes ahead of its reader, which
 * acknowledges syncs (`watch-routes.ts`). A reader that doesn't is closed with 1013.
 */
import {
  CLOSE_INTERNAL_ERROR,
  CLOSE_NORMAL,
  CLOSE_POLICY_VIOLATION,
  CLOSE_TRY_AGAIN_LATER,
} from "../../../shared/wire/close-codes.ts";
import { problemOf } from "../../http/problem.ts";
import { refusedBySocket } from "../../http/upgrade.ts";
import { tooSlow } from "../../http/slow-readers.ts";
import { Unread } from "../../http/unread-bytes.ts";
import type { CarrierParts } from "./watch-carrier.ts";
import { errorMessage, type Message } from "./watch-feed.ts";
import type { ServerSocket } from "../../http/workerd.ts";

/**
 * Reports a watch's error to a page that asked for a socket. Returns undefined when
 * `refusedBySocket` does.
 */
export function refusedWatch(request: Request, error: unknown): Response | undefined {
  const data = problemOf(error);
  return refusedBySocket(request, {
    message: JSON.stringify({ event: "error", data }),
    closeCode: data["retryable"] === true ? CLOSE_TRY_AGAIN_LATER : CLOSE_POLICY_VIOLATION,
  });
}

/** The unacknowledged syncs at which the feed pauses. */
const SYNCS_MAX = 2;

export class SocketFeed {
  /** Undefined once it has ended. */
  #parts: CarrierParts | undefined;
  readonly #socket: ServerSocket;
  readonly #unread: Unread<string>;
  #wake: (() => void) | undefined;

  constructor(parts: CarrierParts, socket: ServerSocket) {
    this.#parts = parts;
    this.#unread = new Unread(parts.outflow.reader);
    this.#socket = socket;
    socket.addEventListener("message", ({ data }) => this.#acknowledged(String(data)));
    socket.addEventListener("close", () => this.#finish(CLOSE_NORMAL, ""));
    socket.addEventListener("error", () => this.#finish(CLOSE_INTERNAL_ERROR, ""));
    parts.outflow.start({
      tooSlow: () => {
        this.#send(errorMessage(tooSlow()));
        this.#finish(CLOSE_TRY_AGAIN_LATER, "the reader is too slow: resume by id");
      },
      expired: (error) => this.#fail(errorMessage(error)),
      keepalive: () => this.#send({ event: "keepalive" }),
    });
  }

  async run(): Promise<void> {
    while (this.#parts !== undefined) {
      const message = await this.#parts.feed.next();
      if (message === undefined) return this.#finish(CLOSE_NORMAL, "");
      if (message.event === "error") return this.#fail(message);
      const { event, id, data } = message;
      this.#send({ event, id, data });
      if (this.#unread.isSyncDue && message.id !== undefined) {
        this.#send({ event: "sync", id: message.id });
        this.#unread.sync(message.id);
      }
      while (this.#unread.syncs >= SYNCS_MAX && this.#parts !== undefined) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
    }
  }

  #acknowledged(id: string): void {
    if (this.#parts !== undefined && this.#unread.answered(id)) this.#wake?.();
  }

  #send(message: object): void {
    if (this.#parts === undefined) return;
    const text = JSON.stringify(message);
    this.#unread.sent(text.length);
    this.#socket.send(text);
  }

  #fail(message: Message): void {
    this.#send(message);
    this.#finish(CLOSE_POLICY_VIOLATION, "the watch ended: see its last message");
  }

  #finish(code: number, reason: string): void {
    const parts = this.#parts;
    if (parts === undefined) return;
    this.#parts = undefined;
    parts.outflow.close();
    this.#socket.close(code, reason);
    this.#wake?.();
  }
}
