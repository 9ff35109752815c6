/** Starts a script by its bare name, as `lock` and `watch` do. On Windows it is a batch file, like `npm.cmd`. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { runUserProgram } from "../../../../node-runner/cli/user-program.ts";
import { makeTempDir, removeTempDir } from "../../../support/processes/temp-dir.ts";

const IS_WINDOWS = process.platform === "win32";
const folder = makeTempDir("user program");
afterAll(() => removeTempDir(folder));

const received = join(folder, "received.json");
const script = join(folder, "record.cjs");
const env = { ...process.env, PATH: folder, NODE: process.execPath, SCRIPT: script };
writeFileSync(
  script,
  `require("node:fs").writeFileSync(${JSON.stringify(received)}, JSON.stringify(process.argv.slice(2)));
  process.exitCode = 7;`,
);
writeFileSync(join(folder, "tool"), '#!/bin/sh\nexec "$NODE" "$SCRIPT" "$@"\n', { mode: 0o755 });
writeFileSync(join(folder, "tool.cmd"), '@"%NODE%" "%SCRIPT%" %*\r\n');

test.each([
  ["spaces and backslashes", ["a b", "", "C:\\folder\\"]],
  ["operators and quotes", ["a & echo b", "a|b", "(^)", '" & echo "b']],
  ["variables", ["%NODE%", "!NODE!", "$NODE", "100%"]],
])("a script gets %s as text, and its exit code is returned", async (_, args) => {
  expect(await runUserProgram("tool", args, { env })).toEqual({ code: 7, signal: null });
  expect(JSON.parse(readFileSync(received, "utf8"))).toEqual(args);
});

test("a missing program is an error, and not an exit code", async () => {
  await expect(runUserProgram("no-such-program", [], { env })).rejects.toThrow("ENOENT");
});

test.runIf(IS_WINDOWS)("a batch file also runs by its full name", async () => {
  expect(await runUserProgram(join(folder, "tool.cmd"), [], { env })).toMatchObject({ code: 7 });
});

test.runIf(IS_WINDOWS)("a line break is refused, because cmd.exe can't quote it", async () => {
  await expect(runUserProgram("tool", ["a\nb"], { env })).rejects.toThrow("line breaks");
});
