/** Does to a member's database or log what a failing disk might. */
import { closeSync, ftruncateSync, globSync, openSync, readFileSync, writeSync } from "node:fs";
import { relative } from "node:path";
import type { Prng } from "../../../shared/base/prng.ts";

const BLOCK_BYTES = { "zeroed sector": 512, "zeroed page": 4096, "garbled sector": 512 } as const;
const KINDS = [
  "flipped bit",
  "flipped bit",
  "flipped bit",
  "zeroed sector",
  "zeroed page",
  "garbled sector",
  "cut",
] as const;
const FILES = ["db/*/data.mdb", "db/*/data.mdb", "wal/*.wal"];
/** A segment of the log is mostly preallocated zeros, and the tests write less than this. */
const USED_BYTES_MAX = 8 * 1024 * 1024;

/** Changes a file in place, within its written part. Returns a description. */
export function damageAtRandom(dataDir: string, prng: Prng): string {
  const path = globSync(`${dataDir}/member/${prng.pick(FILES)}`)
    .sort()
    .at(-1);
  if (path === undefined) throw new Error(`${dataDir} has no file to damage`);
  const kind = prng.pick(KINDS);
  const content = readFileSync(path).subarray(0, USED_BYTES_MAX);
  const position = prng.below(content.findLastIndex((byte) => byte !== 0) + 1);
  const file = openSync(path, "r+");
  if (kind === "cut") {
    ftruncateSync(file, position);
  } else if (kind === "flipped bit") {
    const byte = (content[position] as number) ^ (1 << prng.below(8));
    writeSync(file, Uint8Array.of(byte), 0, 1, position);
  } else {
    const length = BLOCK_BYTES[kind];
    const block = Uint8Array.from({ length }, () =>
      kind === "garbled sector" ? prng.below(256) : 0,
    );
    writeSync(file, block, 0, length, position - (position % length));
  }
  closeSync(file);
  return `${kind} at ${position} of ${relative(dataDir, path)}`;
}
