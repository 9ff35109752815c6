/** Reads a request's body as bytes or JSON, with a size limit. */
import { refuseDuplicates } from "../../shared/api/message-json.ts";
import {
  MESSAGE_ITEMS_MAX,
  jsonExceeds,
  tooManyItems,
  tooManyTxnItems,
  type ItemLimit,
} from "../../shared/api/request-items.ts";
import { EMPTY, concatAll, strictText } from "../../shared/base/bytes.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import { messageOf } from "../../shared/base/message-of.ts";
import { pause } from "../../shared/base/time/timers.ts";
import { HttpError } from "./problem.ts";

/**
 * How far past its limit a refused body is read and discarded. A caller that is still sending when it is
 * rejected may see a broken connection instead of the error.
 */
const OVERRUN_BYTES_MAX = 4 * 1024 * 1024;
/**
 * workerd delivers a body in parts of 4 KiB without serving other requests in between, which takes
 * about 1 ms for this many bytes. So discarding pauses after each such slice.
 */
const DISCARD_SLICE_BYTES = 128 * 1024;

/** The bytes that were read from bodies as a stream, since those may have no Content-Length. */
const streamedBytes = new WeakMap<Request | Response, number>();

/** The size of the request's body, as far as it was announced or read. */
export function bodyBytes(request: Request): number {
  return streamedBytes.get(request) ?? (Number(request.headers.get("content-length")) || 0);
}

/** The remedy that a 413 suggests. */
export const LIMIT_ADVICE =
  ": send less per request, or raise QUORATE_MAX_REQUEST_BYTES (and, if there are Node members, their --max-request-bytes)";

/** Returns the body. Throws a 413 with `advice` if it exceeds `max`, with or without Content-Length. */
export async function readBody(
  request: Request | Response,
  max: number,
  advice = "",
): Promise<Bytes> {
  // Reading a body of known length in one call costs workerd a fifth of the CPU of reading it as a
  // stream.
  const announced = request.headers.get("content-length");
  if (announced !== null && Number(announced) <= max) {
    const whole = new Uint8Array(await request.arrayBuffer());
    // Runtimes enforce Content-Length, but a Request built in the same process can misstate it.
    if (whole.length > max) throw tooLarge(max, advice);
    return whole;
  }
  return readStream(request, max, advice);
}

/** A check of a body's first bytes, such as the credentials in them. */
export interface StartCheck {
  readonly bytes: number;
  /** Receives that many bytes, or all if there are fewer. */
  check(start: Bytes): Promise<void>;
}

/** Like `readBody`, but buffers the rest of the body only once its start has passed the check. */
export async function readBodyAfter(
  request: Request,
  max: number,
  start: StartCheck,
): Promise<Bytes> {
  const isShort = Number(request.headers.get("content-length") ?? Infinity) <= start.bytes;
  const body = await (isShort
    ? readBody(request, start.bytes)
    : readStream(request, max, "", start));
  if (body.length <= start.bytes) await start.check(body);
  return body;
}

/** `start` is checked as soon as the body is longer than that. */
async function readStream(
  request: Request | Response,
  max: number,
  advice: string,
  start?: StartCheck,
): Promise<Bytes> {
  if (request.body === null) return EMPTY;
  const parts: Bytes[] = [];
  let length = 0;
  let refusal: { readonly error: unknown } | undefined;
  const reader = (request.body as ReadableStream<Uint8Array>).getReader();
  while (length <= max + OVERRUN_BYTES_MAX) {
    const { done, value } = await reader.read();
    if (done) break;
    const before = length;
    length += value.length;
    if (length > max) refusal ??= { error: tooLarge(max, advice) };
    if (refusal !== undefined) {
      const isSliceOver = (before % DISCARD_SLICE_BYTES) + value.length >= DISCARD_SLICE_BYTES;
      if (isSliceOver) await pause(2);
      continue;
    }
    parts.push(value);
    if (start === undefined || before > start.bytes || length <= start.bytes) continue;
    await start.check(concatAll(parts).subarray(0, start.bytes)).catch((error: unknown) => {
      refusal = { error };
    });
  }
  streamedBytes.set(request, length);
  if (refusal === undefined) return concatAll(parts);
  await reader.cancel();
  throw refusal.error;
}

function tooLarge(max: number, advice: string): HttpError {
  return new HttpError(413, `the body is larger than ${max} bytes${advice}`);
}

/** `txnLimit` is for a transaction; any other body has few items. */
export async function readJson(
  request: Request,
  max: number = LIMITS.edgeJsonBytesMax,
  txnLimit?: ItemLimit,
): Promise<unknown> {
  const body = await readBody(request, max, LIMIT_ADVICE);
  if (body.length === 0) {
    throw new HttpError(400, "there is no body: send JSON, as /openapi.json describes it");
  }
  const text = strictText(body);
  if (text === undefined) throw new HttpError(400, "the body is not valid UTF-8");
  // Some editors and shells add a byte order mark, which is not part of JSON (RFC 8259, 8.1).
  const json = text.replace(/^\uFEFF/, "");
  if (jsonExceeds(json, txnLimit?.itemsMax ?? MESSAGE_ITEMS_MAX)) {
    throw txnLimit === undefined ? tooManyItems(MESSAGE_ITEMS_MAX) : tooManyTxnItems(txnLimit);
  }
  try {
    const value = JSON.parse(json) as unknown;
    // The route rejects anything that is not an object.
    if (json.trimStart().startsWith("{")) refuseDuplicates(json);
    return value;
  } catch (error) {
    const reason = messageOf(error);
    throw new HttpError(400, `the body is not valid JSON: ${reason}`);
  }
}
