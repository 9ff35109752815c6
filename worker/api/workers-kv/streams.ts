/**
 * Converts between streams and chunks. It doesn't call `new ReadableStream()`, which Workers with a
 * compatibility date before 2022-11-30 lack.
 */
import { type Bytes, concatAll, ownBytes } from "../../../shared/base/bytes.ts";
import { type KvBody, WHOLE_BYTES_MAX } from "./kv-storage.ts";

/** Copies a buffer or a view, because its owner may reuse it. Returns undefined for anything else. */
export function copiedBytes(value: unknown): Bytes | undefined {
  if (value instanceof ArrayBuffer) return new Uint8Array(value.slice(0));
  if (!ArrayBuffer.isView(value)) return undefined;
  return new Uint8Array(value.buffer, value.byteOffset, value.byteLength).slice();
}

/** Yields a stream's bytes. A loop that ends early cancels the stream. */
export async function* chunksOf(stream: ReadableStream): AsyncGenerator<Bytes, void, undefined> {
  const reader = stream.getReader();
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) {
      const chunk: unknown = next.value;
      const bytes =
        typeof chunk === "string" ? new TextEncoder().encode(chunk) : copiedBytes(chunk);
      if (bytes === undefined) throw new TypeError("This ReadableStream did not return bytes.");
      yield bytes;
    }
  } finally {
    // A stream that has failed rejects this with the error that the loop has already thrown.
    reader.cancel().catch(() => undefined);
  }
}

/**
 * Returns a stream that pulls the chunks as its reader needs them. In Workers it is a byte stream,
 * as RPC demands, and has the given length, as R2 does.
 */
export function streamOf(chunks: AsyncIterable<Bytes>, length?: number): ReadableStream {
  let pipe: TransformStream<Bytes, Bytes>;
  if (typeof FixedLengthStream === "undefined") pipe = new TransformStream();
  else pipe = length === undefined ? new IdentityTransformStream() : new FixedLengthStream(length);
  const writer = pipe.writable.getWriter();
  const pump = async (): Promise<void> => {
    for await (const chunk of chunks) if (chunk.length > 0) await writer.write(ownBytes(chunk));
    await writer.close();
  };
  // The reader gets the error, unless it has canceled.
  pump()
    .catch((error: unknown) => writer.abort(error))
    .catch(() => undefined);
  return pipe.readable;
}

/** Returns the whole value if some store may accept it in one request, and otherwise its chunks. */
export async function bodyOf(chunks: AsyncGenerator<Bytes, void, undefined>): Promise<KvBody> {
  const head: Bytes[] = [];
  for (let length = 0; length <= WHOLE_BYTES_MAX;) {
    const next = await chunks.next();
    if (next.done) return concatAll(head);
    head.push(next.value);
    length += next.value.length;
  }
  return (async function* () {
    try {
      yield* head.splice(0);
      yield* chunks;
    } finally {
      await chunks.return();
    }
  })();
}
