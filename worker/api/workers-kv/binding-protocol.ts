/**
 * `KvStorage`'s calls over a service binding's `fetch`, which unlike RPC works at every compatibility
 * date. Each is a POST whose two bodies are frames:
 *
 *     frame      kind (0 bytes, 1 JSON) | length, 4 bytes big-endian | content
 *     message    a frame for each byte string, then JSON in which {"$bytes":n} stands for the nth
 *     chunks     a frame for each chunk, then the message of an `BindingOutcome`
 *
 *     POST /calls     a message of `Call`s                 ->  a message of their `BindingOutcome`s
 *     POST /put       a message [key, write], and chunks   ->  a message of the `BindingOutcome`
 *     POST /chunks    a message [key, large value]         ->  chunks
 *
 * Chunks have an explicit end, so a body that is cut short never passes for a whole value. Apps and
 * stores are deployed apart, so fields may only be added.
 */
import { type Bytes, concatAll, textOf, utf8 } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { KvFailure } from "./kv-storage.ts";
import { chunksOf } from "./streams.ts";

export const CONTENT_TYPE = "application/vnd.quorate.kv";
export const BATCHED_METHODS = ["read", "put", "delete", "list", "finishMove"] as const;

export type Call = readonly [method: (typeof BATCHED_METHODS)[number], ...values: unknown[]];

export interface BindingOutcome {
  readonly result?: unknown;
  readonly failure?: { readonly status: number; readonly message: string };
}

/** Yields byte strings, and JSON as text. */
export type Frames = AsyncGenerator<Bytes | string, void, undefined>;

const HEAD_BYTES = 5;
const KIND_JSON = 1;

function frame(kind: number, content: Bytes): Bytes[] {
  const head = Uint8Array.of(kind, 0, 0, 0, 0);
  new DataView(head.buffer).setUint32(1, content.length);
  return [head, content];
}

export function encodeMessage(message: unknown): Bytes {
  const strings: Bytes[] = [];
  // `this` has the field as it was before a `Buffer`'s `toJSON`.
  const json = JSON.stringify(message, function (this: Record<string, unknown>, name, value) {
    const field = this[name];
    return field instanceof Uint8Array ? { $bytes: strings.push(field) - 1 } : (value as unknown);
  });
  return concatAll([...strings.flatMap((each) => frame(0, each)), ...frame(KIND_JSON, utf8(json))]);
}

/** Encodes the chunks after an optional message. An error of `chunks` becomes their outcome. */
export async function* encodeChunks(
  chunks: AsyncIterable<Bytes>,
  first?: unknown,
): AsyncGenerator<Bytes> {
  if (first !== undefined) yield encodeMessage(first);
  let outcome: BindingOutcome = {};
  try {
    for await (const chunk of chunks) yield* frame(0, chunk);
  } catch (error) {
    outcome = failed(error);
  }
  yield encodeMessage(outcome);
}

export async function* framesOf(body: ReadableStream | null): Frames {
  let parts: Bytes[] = [];
  let length = 0;
  /** The bytes that the next step needs: a head, or a whole frame. */
  let needed = HEAD_BYTES;
  for await (const chunk of body === null ? [] : chunksOf(body)) {
    parts.push(chunk);
    length += chunk.length;
    if (length < needed) continue;
    let rest = concatAll(parts);
    for (needed = HEAD_BYTES; rest.length >= needed; needed = HEAD_BYTES) {
      needed += new DataView(rest.buffer, rest.byteOffset).getUint32(1);
      if (rest.length < needed) break;
      const content = rest.subarray(HEAD_BYTES, needed);
      yield rest[0] === KIND_JSON ? textOf(content) : content;
      rest = rest.subarray(needed);
    }
    [parts, length] = [[rest], rest.length];
  }
}

export async function readMessage(frames: Frames): Promise<unknown> {
  const strings: Bytes[] = [];
  for (let next = await frames.next(); !next.done; next = await frames.next()) {
    if (typeof next.value !== "string") strings.push(next.value);
    else {
      return JSON.parse(next.value, (_name, value: { $bytes?: number } | null) =>
        value?.$bytes === undefined ? value : strings[value.$bytes],
      ) as unknown;
    }
  }
  throw cutShort();
}

export async function* readChunks(frames: Frames): AsyncGenerator<Bytes> {
  for await (const each of frames) {
    if (typeof each === "string") return void resultOf(JSON.parse(each) as BindingOutcome);
    yield each;
  }
  throw cutShort();
}

export function outcomeOf(call: Promise<unknown>): Promise<BindingOutcome> {
  return call.then((result) => ({ result }), failed);
}

export function resultOf({ result, failure }: BindingOutcome): unknown {
  if (failure !== undefined) throw new KvFailure(failure.status, failure.message);
  return result;
}

function failed(error: unknown): BindingOutcome {
  const status = error instanceof KvFailure ? error.status : 500;
  return { failure: { status, message: messageOf(error) } };
}

function cutShort(): KvFailure {
  return new KvFailure(503, "The connection between the app and the store's Worker broke.");
}
