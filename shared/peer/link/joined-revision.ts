/**
 * Joins the fragments of a large revision into one message, for a client that can't resume within a
 * revision. Such a client would lose the rest of it if it paused or reconnected between two
 * responses. Each fragment is encoded as it comes, so that no events are held on the heap, and the
 * last step only copies bytes.
 */
import { type Bytes, concatAll } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import { encodeCbor } from "../../wire/cbor.ts";
import { encodeEvents, encodeWatchResponse, joinFrames } from "../../wire/link-codec.ts";
import type { RevisionJoiner, WatchResponse } from "../services.ts";

/** workerd's limit for a WebSocket message. */
export const WORKER_MESSAGE_BYTES_MAX = 2 * LIMITS.linkReplyBytesMax;
/** More than the fields of a message besides its events take. */
const FIELDS_BYTES = 64;

export class JoinedRevision implements RevisionJoiner {
  readonly bytesMax: number;
  readonly #stream: number;
  readonly #send: (batch: Bytes) => boolean;
  readonly #parts: Bytes[] = [];
  #bytes = FIELDS_BYTES;
  #count = 0;

  constructor(link: { stream: number; bytesMax: number; send: (batch: Bytes) => boolean }) {
    this.bytesMax = link.bytesMax;
    this.#stream = link.stream;
    this.#send = link.send;
  }

  add({ events }: WatchResponse): boolean {
    const part = encodeEvents(events).subarray(arrayHead(events.length).length);
    this.#parts.push(part);
    this.#bytes += part.length;
    this.#count += events.length;
    return this.#bytes <= this.bytesMax;
  }

  send(last: WatchResponse): boolean {
    // The events are the last field of the frame, so their bytes simply follow it.
    const start = encodeWatchResponse(this.#stream, last, arrayHead(this.#count));
    return this.#send(concatAll([joinFrames([start]), ...this.#parts.splice(0)]));
  }
}

/** In CBOR, an array's head is that of an integer, but for the major type. */
function arrayHead(length: number): Bytes {
  return encodeCbor(length).map((byte, position) => (position === 0 ? byte | 0x80 : byte));
}
