/** Standard input is read twice, from memory or from a temporary file. */
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { expect, onTestFinished, test, vi } from "vitest";
import { RereadableInput } from "../../../../../../node-runner/cli/commands/import-export/rereadable-input.ts";

test.for([0, 2, 35])("a pipe of %i MiB yields the same bytes twice", async (length) => {
  const pieces = Array.from({ length }, (_, position) => Buffer.alloc(1024 * 1024, position));
  const stdin = vi.spyOn(process, "stdin", "get");
  stdin.mockReturnValue(Readable.from(pieces) as unknown as typeof process.stdin);
  onTestFinished(() => stdin.mockRestore());
  const input = new RereadableInput();
  const whole = Buffer.concat(pieces);
  expect(whole.equals(await buffer(input.read()))).toBe(true);
  expect(whole.equals(await buffer(input.read()))).toBe(true);
  await input.close();
});
