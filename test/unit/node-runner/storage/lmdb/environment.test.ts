/** An error in opening a database speaks of damage only if there is some, because an operator may then delete it. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { Environment } from "../../../../../node-runner/storage/lmdb/environment.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";

let directory: string;

beforeEach(() => {
  directory = makeTempDir("environment");
});
afterEach(() => removeTempDir(directory));

test("a path that can't be a directory is not called damaged", () => {
  writeFileSync(join(directory, "file"), "");
  const open = (): Environment => Environment.open(join(directory, "file", "below"));
  expect(open).toThrow(/can't be opened: .*; check the path/);
  expect(open).not.toThrow("damaged");
});

test("a database with zeros after its two meta pages is called damaged", async () => {
  await Environment.open(directory).close();
  const path = join(directory, "data.mdb");
  writeFileSync(path, readFileSync(path).fill(0, 2 * 4096));
  expect(() => Environment.open(directory)).toThrow("it is damaged or not ours");
});
