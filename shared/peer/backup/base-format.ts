/**
 * Writes and reads a base: the whole state at one log index. Its parts are chunks of rows in the format of
 * `state/snapshot-format.ts`, each chunk with its length in front. The base's own object is empty and is
 * written last, so a base that is listed was complete.
 */
import type { PinnedReader, Row, Table } from "../../backend/backend.ts";
import { ByteReader, MalformedError } from "../../base/byte-reader.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { EMPTY } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { decodeChunk, encodeRows, SnapshotError } from "../state/snapshot-format.ts";
import { ObjectError } from "./archive.ts";
import type { Archive } from "./archive.ts";
import { DELETE_NAMES_MAX } from "./bucket.ts";
import { baseName, partName } from "./names.ts";
import type { Base, Upload } from "./names.ts";
import type { UploadedBase } from "./position.ts";

export interface BaseUpload {
  readonly upload: Upload;
  readonly view: PinnedReader;
  readonly partBytes: number;
  /** Awaited after each chunk, so that other work runs. */
  readonly nextTurn: () => Promise<void>;
}

export async function writeBase(archive: Archive, options: BaseUpload): Promise<UploadedBase> {
  const { upload, view, partBytes, nextTurn } = options;
  const prefix = new ByteWriter();
  const pieces: Bytes[] = [];
  let pendingBytes = 0;
  const names: string[] = [];
  let bytes = 0;
  const writePart = async (): Promise<void> => {
    const name = partName(upload, names.length);
    names.push(name);
    pendingBytes = 0;
    bytes += await archive.write(name, ...pieces.splice(0));
  };
  try {
    for (const chunk of encodeRows(view)) {
      prefix.varint(chunk.length);
      pieces.push(prefix.finish(), chunk);
      pendingBytes += chunk.length;
      await (pendingBytes >= partBytes ? writePart() : nextTurn());
    }
    if (pendingBytes > 0) await writePart();
  } catch (error) {
    // Repeated attempts must not fill the bucket. What this misses, retention removes.
    await deleteAll(archive, names).catch(() => undefined);
    throw error;
  }
  const name = baseName({ ...upload, parts: names.length });
  await archive.write(name, EMPTY);
  return { name, time: upload.time, bytes };
}

async function deleteAll({ bucket }: Archive, names: string[]): Promise<void> {
  while (names.length > 0) await bucket.delete(names.splice(0, DELETE_NAMES_MAX));
}

export interface BaseRows {
  readonly table: Table;
  readonly rows: readonly Row[];
  /** The number of the part that they are in. */
  readonly part: number;
}

/** Yields a base's rows, with one part in memory at a time. Throws `ObjectError`. */
export async function* readBase(
  archive: Archive,
  base: Base,
): AsyncGenerator<BaseRows, void, undefined> {
  await archive.read(baseName(base));
  for (let part = 0; part < base.parts; part += 1) {
    const name = partName(base, part);
    const reader = new ByteReader(await archive.read(name));
    while (!reader.atEnd) yield { ...readRows(reader, name), part };
  }
}

function readRows(reader: ByteReader, name: string): Omit<BaseRows, "part"> {
  try {
    const chunk = decodeChunk(reader.bytes());
    if (chunk.kind === "rows") return chunk;
    throw new MalformedError(`it has a chunk of kind ${chunk.kind}`);
  } catch (error) {
    if (!(error instanceof MalformedError || error instanceof SnapshotError)) throw error;
    throw new ObjectError(name, `can't be read by this version: ${error.message}`);
  }
}
