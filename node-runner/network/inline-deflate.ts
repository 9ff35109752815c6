/**
 * Compresses and decompresses a WebSocket's messages (RFC 7692) on the event loop. A Worker compresses each message,
 * however small.
 *
 * `ws` does that work in the thread pool, which takes about four iterations of the event loop for a message. It handles
 * one message of a socket at a time, and ten of the whole process. So a busy app sends calls faster than it can read
 * their results. Those wait in a queue that no window sees, until every call and every renewal times out.
 *
 * `ws` has no option for this, so two methods of the socket's extension are replaced. Its version is pinned.
 */
import { constants, deflateRawSync, inflateRawSync } from "node:zlib";
import type { WebSocket } from "ws";

/** A flush ends with these bytes, which a message leaves out. */
const TRAILER = Buffer.from([0x00, 0x00, 0xff, 0xff]);
/** A message may refer back to this many bytes of the earlier ones. */
const HISTORY_BYTES = 2 ** constants.Z_MAX_WINDOWBITS;
/** It is the limit that `ws` has for a message, and stops a small one from inflating without bound. */
const MESSAGE_BYTES_MAX = 100 * 1024 * 1024;
const EMPTY = Buffer.alloc(0);

type Done = (error: unknown, result?: Buffer) => void;

/** The part of `PerMessageDeflate` in `ws` that its sender and its receiver call. */
interface Extension {
  readonly params: { readonly client_max_window_bits?: number };
  compress(data: Buffer | string, isFinal: boolean, done: Done): void;
  decompress(data: Buffer, isFinal: boolean, done: Done): void;
}

/** Node can't inflate a stream synchronously. So each message is inflated alone, with the history as its dictionary. */
class Inflater {
  #history = EMPTY;
  #fragments: Buffer[] = [];

  /** Returns the whole message at its final fragment, and no bytes before. Throws if the message is invalid. */
  add(fragment: Buffer, isFinal: boolean): Buffer {
    this.#fragments.push(fragment);
    if (!isFinal) return EMPTY;
    const deflated = Buffer.concat([...this.#fragments, TRAILER]);
    this.#fragments = [];
    const message = inflateRawSync(deflated, {
      dictionary: this.#history,
      finishFlush: constants.Z_SYNC_FLUSH,
      maxOutputLength: MESSAGE_BYTES_MAX,
    });
    const recent = Buffer.concat([this.#history, message.subarray(-HISTORY_BYTES)]);
    this.#history = recent.subarray(-HISTORY_BYTES);
    return message;
  }
}

/** The fastest level keeps the event loop free. No message refers to an earlier one, which every receiver accepts. */
function deflate(data: Buffer | string, isFinal: boolean, windowBits: number): Buffer {
  const deflated = deflateRawSync(data, {
    level: constants.Z_BEST_SPEED,
    finishFlush: constants.Z_SYNC_FLUSH,
    windowBits,
  });
  return isFinal ? deflated.subarray(0, -TRAILER.length) : deflated;
}

/** Call this when the socket opens. It does nothing if the server has not agreed to compression. */
export function deflateInline(socket: WebSocket): void {
  const extensions = Reflect.get(socket, "_extensions") as Record<string, Extension> | undefined;
  const extension = extensions?.["permessage-deflate"];
  if (extension === undefined) return;
  const { client_max_window_bits: windowBits = constants.Z_MAX_WINDOWBITS } = extension.params;
  const inflater = new Inflater();
  extension.compress = (data, isFinal, done) => done(null, deflate(data, isFinal, windowBits));
  // The receiver reads its next message inside `done`, so calling that at once would recurse.
  extension.decompress = (data, isFinal, done) => {
    try {
      process.nextTick(done, null, inflater.add(data, isFinal));
    } catch (error) {
      process.nextTick(done, error);
    }
  };
}
