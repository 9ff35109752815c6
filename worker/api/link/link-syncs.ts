/**
 * Measures how far a link's client has read (`http/unread-bytes.ts`). The client is sent the failure of a call
 * that it never made, and acknowledges by cancelling that call.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import type { LinkCallFrame } from "../../../shared/wire/link.ts";
import type { Reader } from "../../http/slow-readers.ts";
import { Unread } from "../../http/unread-bytes.ts";

/** A client numbers its calls from 1, and never gets this far. */
const FIRST_SYNC = 2 ** 52;

export class LinkSyncs {
  readonly #unread: Unread<number>;
  readonly #send: (batch: Bytes) => void;
  #next = FIRST_SYNC;

  constructor(reader: Reader, send: (batch: Bytes) => void) {
    this.#unread = new Unread(reader);
    this.#send = send;
  }

  /** Accounts for bytes sent to the client, and sends a sync when one is due. */
  sent(bytes: number): void {
    this.#unread.sent(bytes);
    if (!this.#unread.isSyncDue) return;
    const id = this.#next;
    this.#next += 1;
    this.#send(joinFrames([encodeReplyFrame(syncOf(id))]));
    this.#unread.sync(id);
  }

  /** Sends a sync as a keepalive, so that an idle link has traffic in both directions. */
  signOfLife(): void {
    this.#send(joinFrames([encodeReplyFrame(syncOf(this.#next))]));
    this.#next += 1;
  }

  /** Processes the client's acknowledgements, and returns its other frames. */
  heard(frames: readonly LinkCallFrame[]): readonly LinkCallFrame[] {
    return frames.filter((frame) => {
      if (frame.kind !== "cancel" || frame.id < FIRST_SYNC) return true;
      this.#unread.answered(frame.id);
      return false;
    });
  }
}

function syncOf(id: number): Parameters<typeof encodeReplyFrame>[0] {
  const failure = { status: "unknown", message: "", code: undefined } as const;
  return { kind: "error", id, failure: { ...failure, outcome: "none", retryable: false } };
}
