/** Resuming a snapshot after its source has failed. */
import { expect, test } from "vitest";
import { ResumableChunks } from "../../../../shared/peer/consensus/resumable-chunks.ts";

test("a snapshot whose source has failed can't be resumed", async () => {
  async function* source() {
    yield Uint8Array.of(1);
    throw new Error("staged");
  }
  const chunks = new ResumableChunks(source());
  const stream = chunks.from(0);
  await stream.next();
  expect(chunks.canResumeAt(1)).toBe(true);
  await expect(stream.next()).rejects.toThrow("staged");
  expect(chunks.canResumeAt(1)).toBe(false);
});
