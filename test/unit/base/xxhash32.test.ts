/** Stored rows depend on the exact hash, so it is held to the reference implementation's results. */
import { expect, test } from "vitest";
import { xxhash32 } from "../../../shared/base/xxhash32.ts";

test.each([
  ["", 0x02cc5d05],
  ["abc", 0x32d153ff],
  ["Nobody inspects the spammish repetition", 0xe2293b2f],
])("the hash of %j is that of XXH32", (text, hash) => {
  const { buffer } = new TextEncoder().encode(`-${text}-`);
  expect(xxhash32(new DataView(buffer), 1, 1 + text.length, 0) >>> 0).toBe(hash);
});
