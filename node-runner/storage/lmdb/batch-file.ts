/**
 * The `batch` file next to a database. It holds the rows of a batch that LMDB commits in several
 * transactions (`batch.ts`). It is durable before the first of them, and is deleted after the last.
 * It is valid only while the database is marked as partial.
 *
 *     file    batch index, 8 bytes | block count, 8 bytes | blocks | CRC-32 of all before, 8 bytes
 *     block   length, 8 bytes | rows (`shared/backend/row-blocks.ts`)
 *
 * Numbers are big-endian. If two rows have the same key, the later one wins.
 */
import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { open, rm } from "node:fs/promises";
import { crc32 } from "node:zlib";
import { BackendError, TABLES, type Table } from "../../../shared/backend/backend.ts";
import { Overlay } from "../../../shared/backend/overlay.ts";
import { RowBlock } from "../../../shared/backend/row-blocks.ts";
import { type Bytes, eightBytes, lengthOf, readUint64 } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { StorageDamage } from "../../../shared/base/storage-damage.ts";
import { syncInPool } from "../../system/files/node-files.ts";
import { isExhaustion } from "./tree.ts";

export function batchPath(directory: string): string {
  return `${directory}/batch`;
}

/** Resolves once the file and its name are durable. */
export async function writeBatchFile(
  directory: string,
  overlay: Overlay,
  index: number,
): Promise<void> {
  const path = batchPath(directory);
  const file = await open(path, "w", 0o600);
  let checksum = 0;
  const write = async (parts: readonly Bytes[]): Promise<void> => {
    for (const part of parts) checksum = crc32(part, checksum);
    // libuv retries a short write until the disk fails, and then reports only the count
    // (`uv__fs_write_all`).
    const { bytesWritten } = await file.writev(parts);
    if (bytesWritten < lengthOf(parts)) throw new Error(`the disk took only a part of ${path}`);
  };
  try {
    const parts = [eightBytes(index, overlay.blocks.length)];
    for (const { bytes, used } of overlay.blocks) {
      if (lengthOf(parts) >= LIMITS.stepBytesMax) await write(parts.splice(0));
      parts.push(eightBytes(used), bytes.subarray(0, used));
    }
    await write(parts);
    await write([eightBytes(checksum)]);
    await file.datasync();
  } finally {
    await file.close();
  }
  await syncInPool(directory, "directory");
}

export function removeBatchFile(directory: string): Promise<void> {
  return rm(batchPath(directory), { force: true });
}

/** The rows of the batch that ends with `index`. Throws `StorageDamage` or `BackendError`. */
export function readBatchFile(directory: string, index: number): Overlay {
  const path = batchPath(directory);
  try {
    const overlay = new Overlay();
    for (const block of readBlocks(path, index)) {
      block.forEachRow((table, key, value) => overlay.put(TABLES[table] as Table, key, value));
    }
    return overlay;
  } catch (cause) {
    const text = `the database needs ${path}, which can't be read: ${messageOf(cause)}`;
    // A file that the system refuses to open, as without permission, may well be intact.
    const { syscall, code } = cause as NodeJS.ErrnoException;
    const isRefused = syscall === "open" && code !== "ENOENT";
    if (isRefused || isExhaustion(cause)) throw new BackendError(text, { cause });
    throw new StorageDamage(text, { cause });
  }
}

function readBlocks(path: string, index: number): RowBlock[] {
  const descriptor = openSync(path, "r");
  try {
    let left = fstatSync(descriptor).size;
    let checksum = 0;
    const read = (length: number): RowBlock => {
      const block = new RowBlock(Math.min(length, left));
      block.used = readSync(descriptor, block.bytes);
      if (block.used < length) throw new Error("it ends too early");
      left -= length;
      checksum = crc32(block.bytes, checksum);
      return block;
    };
    const number = (): number => readUint64(read(8).bytes, 0);
    if (number() !== index) throw new Error(`it isn't that of entry ${index}`);
    const blocks: RowBlock[] = [];
    for (let count = number(); count > 0; count -= 1) blocks.push(read(number()));
    const expected = checksum;
    if (number() !== expected) throw new Error("its checksum is wrong");
    return blocks;
  } finally {
    closeSync(descriptor);
  }
}
