/** When a start checks the pages of a large database, and how many reads that takes. */
import { hash } from "node:crypto";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { guardAgainstAborts } from "../../../../../node-runner/storage/data-dir/abort-guard.ts";
import {
  checkEngineFiles,
  openEngine,
} from "../../../../../node-runner/storage/data-dir/engine.ts";
import { PAGE_BYTES } from "../../../../../node-runner/storage/lmdb/page-layout.ts";
import { NodeFiles } from "../../../../../node-runner/system/files/node-files.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";

const files = new NodeFiles();
const member = makeTempDir("aborts");
const directory = `${member}/db`;

beforeAll(async () => {
  for (let index = 1; index <= 3; index += 1) {
    const backend = openEngine({ files, directory });
    backend.apply(index, (writer) => {
      for (let row = 0; row < 3000; row += 1) {
        const value = new Uint8Array(row % 10 === 0 ? 5000 : 900);
        writer.put("key", hash("sha1", `${index}/${row}`, "buffer"), value);
      }
    });
    await backend.close();
  }
});

afterAll(() => removeTempDir(member));

test.for([
  ["early", 0],
  ["early early", 1],
  ["early early early", 1],
  ["early stop early", 0],
  ["early look early", 1],
  ["late late late late late", 0],
  ["late late late late late late", 1],
] as const)("runs that end as '%s' cause %i checks", async ([ends, expected]) => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
  const messages: string[] = [];
  for (const end of [...ends.split(" "), "stop"]) {
    const noteCleanEnd = await guardAgainstAborts(files, member, {
      report: (_level, message) => messages.push(message),
    });
    if (end === "late") vi.advanceTimersByTime(3_600_000);
    if (end === "stop" || end === "look") noteCleanEnd({ hasRun: end === "stop" });
    vi.clearAllTimers();
  }
  expect(messages.filter((each) => each.includes("intact"))).toHaveLength(expected);
});

test("a check takes at most three reads for each MiB", () => {
  const read = vi.spyOn(fs, "readSync");
  syncBuiltinESMExports();
  onTestFinished(() => {
    read.mockRestore();
    syncBuiltinESMExports();
  });
  checkEngineFiles(files, directory, Infinity);
  const mebibytes = fs.statSync(`${directory}/1/data.mdb`).size / 2 ** 20;
  expect(read.mock.calls.length).toBeGreaterThan(mebibytes / 4);
  expect(read.mock.calls.length).toBeLessThan(3 * mebibytes);
});

test("a bad sector fails the check only in a page that it needs", () => {
  const content = fs.readFileSync(`${directory}/1/data.mdb`);
  // The rest of a large value has only zeros, and the check needs only its first page.
  let sector = content.indexOf(Buffer.alloc(PAGE_BYTES), content.length / 2) + PAGE_BYTES - 1;
  const { readSync } = fs;
  const failing = (...args: [number, Buffer, number, number, number]): number => {
    const [, , , length, position] = args;
    if (position <= sector && sector < position + length)
      throw Object.assign(new Error("bad sector"), { code: "EIO" });
    return readSync(...args);
  };
  const read = vi.spyOn(fs, "readSync").mockImplementation(failing as typeof readSync);
  syncBuiltinESMExports();
  onTestFinished(() => {
    read.mockRestore();
    syncBuiltinESMExports();
  });
  expect(checkEngineFiles(files, directory, Infinity)).toBe(true);
  sector -= PAGE_BYTES;
  expect(() => checkEngineFiles(files, directory, Infinity)).toThrow("bad sector");
});
