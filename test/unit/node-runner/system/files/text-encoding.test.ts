/** Text as editors and shells save it, that comes in pieces. */
import { expect, test } from "vitest";
import { savedPieces } from "../../../../../node-runner/system/files/text-encoding.ts";

const TEXT = '{"key":"ü"}\n{"key":"😀"}\n';

async function readInPieces(bytes: Uint8Array, length: number): Promise<string> {
  const pieces = async function* () {
    for (let at = 0; at < bytes.length; at += length) yield bytes.subarray(at, at + length);
  };
  const read: Uint8Array[] = [];
  for await (const piece of savedPieces(pieces())) read.push(piece);
  return Buffer.concat(read).toString();
}

const littleEndian = Buffer.from(`\uFEFF${TEXT}`, "utf16le");

test.each([
  ["UTF-8", Buffer.from(TEXT)],
  ["UTF-16", littleEndian],
  ["UTF-16, big end first", Buffer.from(littleEndian).swap16()],
  ["UTF-16 without a mark", littleEndian.subarray(2)],
])("%s", async (_, bytes) => {
  for (const length of [3, 7, 1000]) expect(await readInPieces(bytes, length)).toBe(TEXT);
});
