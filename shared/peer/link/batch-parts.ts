/**
 * Decodes a client's batch of frames in parts of bounded size (`api/request-items.ts`). A part is
 * decoded only once the previous one has been handled, as if each had been a batch of its own. The
 * hello of a large batch is a part of its own, so that its sender is authenticated before the rest
 * is read.
 *
 * A call fails alone if it has too many items, or a method or operation of a newer release. Its link
 * stays open, since clients and edges are ahead of a member during a deploy and after a rollback.
 */
import { RpcError } from "../../api/errors.ts";
import { tooManyItems, tooManyTxnItems, type ItemLimit } from "../../api/request-items.ts";
import type { Bytes } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import { WireError, decodeCbor } from "../../wire/cbor.ts";
import { UnknownNameError, countOf, listOf } from "../../wire/cbor-fields.ts";
import { LINK_METHODS } from "../../wire/link-responses.ts";
import { callFrameOf, decodeCallBatch } from "../../wire/link-codec.ts";
import type { LinkCallFrame, LinkReplyFrame } from "../../wire/link.ts";
import { linkFailure } from "./link-calls.ts";

/** Frames of one batch, each of which may cost a response. A real call takes over 16 bytes. */
const BATCH_FRAMES_MAX = LIMITS.frameBytesMax / 16;
/** Each unknown call costs an exception, and a link has no more calls in flight than these. */
const UNKNOWN_CALLS_MAX = LIMITS.linkCallsMax;

/** A frame's first item. */
const HELLO = 0;
const CALL = 1;
const RESULT = 17;
const ERROR = 18;
/** A call begins with its kind, id, timeout, flags and method. */
const CALL_HEAD_ITEMS = 5;

export interface BatchPart {
  readonly frames: readonly LinkCallFrame[];
  /** The errors for the calls that were skipped. */
  readonly refused: readonly LinkReplyFrame[];
}

/** Yields at least one part. Throws `WireError` when it reaches a malformed one. */
export function* batchParts(batch: Bytes, limit: ItemLimit): Generator<BatchPart, void> {
  // An item takes at least a byte.
  const frames = batch.length <= limit.itemsMax ? decodeIfKnown(batch) : undefined;
  if (frames !== undefined) return yield { frames, refused: [] };
  const scanner = new CborScanner(batch);
  const count = scanner.array("batch");
  if (count > BATCH_FRAMES_MAX) {
    throw new WireError(`a batch holds at most ${BATCH_FRAMES_MAX} frames`);
  }
  const part = new PendingPart();
  for (let place = 0; place < count; place += 1) {
    const start = scanner.position;
    const items = scanner.skip();
    const frame = batch.subarray(start, scanner.position);
    if (items > limit.itemsMax) {
      part.refuse(refusal(frame, limit));
      continue;
    }
    if (part.items + items > limit.itemsMax) yield part.take();
    part.add(frame, items);
    if (place === 0 && frame[1] === HELLO) yield part.take();
  }
  if (scanner.position !== batch.length) throw new WireError("malformed CBOR");
  yield part.take();
}

/** Decodes a whole batch, unless one of its frames has an unknown name. */
function decodeIfKnown(batch: Bytes): LinkCallFrame[] | undefined {
  try {
    return decodeCallBatch(batch);
  } catch (error) {
    if (error instanceof UnknownNameError) return undefined;
    throw error;
  }
}

/** Decodes the first frame from the start of a batch; undefined if it has none. Throws `WireError`. */
export function firstFrameIn(start: Bytes): LinkCallFrame | undefined {
  const scanner = new CborScanner(start);
  if (scanner.array("batch") === 0) return undefined;
  const from = scanner.position;
  scanner.skip();
  return callFrameOf(decodeCbor(start.subarray(from, scanner.position)));
}

/** Returns the ids of the calls to which a server's batch replies, and decodes nothing else. Throws `WireError`. */
export function repliedCalls(batch: Bytes): number[] {
  const scanner = new CborScanner(batch);
  const ids: number[] = [];
  for (let left = scanner.array("batch"); left > 0; left -= 1) {
    const start = scanner.position;
    const id = scanner.repliedCall();
    if (id !== undefined) ids.push(id);
    scanner.position = start;
    scanner.skip();
  }
  return ids;
}

/** Like `repliedCalls`, but reads only the head of the first frame. Returns undefined for a malformed batch too. */
export function firstRepliedCall(batch: Bytes): number | undefined {
  const scanner = new CborScanner(batch);
  try {
    scanner.array("batch");
    return scanner.repliedCall();
  } catch {
    return undefined;
  }
}

/** The encoded frames of the next part. */
class PendingPart {
  items = 0;
  readonly #refused: LinkReplyFrame[] = [];
  readonly #frames: Bytes[] = [];
  /** The unknown calls in this part and the earlier ones. */
  #unknownCalls = 0;

  add(frame: Bytes, items: number): void {
    this.#frames.push(frame);
    this.items += items;
  }

  refuse(reply: LinkReplyFrame): void {
    this.#refused.push(reply);
  }

  /** Decodes this part, and begins the next. */
  take(): BatchPart {
    const frames: LinkCallFrame[] = [];
    for (const frame of this.#frames.splice(0)) {
      const fields = listOf(decodeCbor(frame), "frame");
      try {
        frames.push(callFrameOf(fields));
      } catch (error) {
        const [kind, id] = fields;
        if (!(error instanceof UnknownNameError) || kind !== CALL) throw error;
        this.#refuseUnknown(countOf(id, "call's id"), error);
      }
    }
    this.items = 0;
    return { frames, refused: this.#refused.splice(0) };
  }

  #refuseUnknown(id: number, cause: UnknownNameError): void {
    this.#unknownCalls += 1;
    if (this.#unknownCalls > UNKNOWN_CALLS_MAX) throw cause;
    const text = `${cause.message}: upgrade the store and its edge to the client's release`;
    const failure = linkFailure(
      new RpcError("unimplemented", text, { code: "unsupported" }),
      false,
    );
    this.refuse({ kind: "error", id, failure });
  }
}

/** Returns the error for an oversized call. Any other frame of that size violates the protocol. */
function refusal(frame: Bytes, limit: ItemLimit): LinkReplyFrame {
  const scanner = new CborScanner(frame);
  const isLongEnough = scanner.array("frame") >= CALL_HEAD_ITEMS;
  const next = (): unknown => {
    const start = scanner.position;
    return scanner.skip() === 1 ? decodeCbor(frame.subarray(start, scanner.position)) : undefined;
  };
  const head = isLongEnough ? Array.from({ length: CALL_HEAD_ITEMS }, next) : [];
  const [kind, id, , , method] = head;
  if (kind !== CALL) throw new WireError(`a frame holds at most ${limit.itemsMax} items`);
  const isTxn = method === LINK_METHODS.indexOf("txn");
  const error = isTxn ? tooManyTxnItems(limit) : tooManyItems(limit.itemsMax);
  return { kind: "error", id: countOf(id, "call's id"), failure: linkFailure(error, false) };
}

/** CBOR's major types whose argument is a length. */
const BYTE_STRING = 2;
const TEXT = 3;
const ARRAY = 4;

/** Finds where items end, without allocating. `decodeCbor` decides whether they are valid. */
class CborScanner {
  position = 0;
  readonly #bytes: Bytes;

  constructor(bytes: Bytes) {
    this.#bytes = bytes;
  }

  /** Reads the head of an array, and returns its length. */
  array(name: string): number {
    const initial = this.#byte();
    if (initial >> 5 !== ARRAY) throw new WireError(`${name} is no array`);
    return this.#argument(initial);
  }

  /** Reads an unsigned integer. */
  count(): number {
    return this.#argument(this.#byte());
  }

  /** Reads the head of a server's frame, and returns its call's id if it is a result or an error. */
  repliedCall(): number | undefined {
    this.array("frame");
    const kind = this.count();
    return kind === RESULT || kind === ERROR ? this.count() : undefined;
  }

  /** Skips one item, and returns the number of items in it, itself included. */
  skip(): number {
    let items = 0;
    for (let pending = 1; pending > 0; pending -= 1) {
      const initial = this.#byte();
      const major = initial >> 5;
      const argument = this.#argument(initial);
      if (major === ARRAY) pending += argument;
      else if (major === BYTE_STRING || major === TEXT) this.position += argument;
      items += 1;
    }
    if (this.position > this.#bytes.length) throw new WireError("malformed CBOR");
    return items;
  }

  #argument(initial: number): number {
    const info = initial & 31;
    if (info < 24) return info;
    if (info > 27) throw new WireError("malformed CBOR");
    let argument = 0;
    for (let left = 1 << (info - 24); left > 0; left -= 1) argument = argument * 256 + this.#byte();
    return argument;
  }

  #byte(): number {
    const byte = this.#bytes[this.position];
    if (byte === undefined) throw new WireError("malformed CBOR");
    this.position += 1;
    return byte;
  }
}
