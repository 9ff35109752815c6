/** A salvage of a stopped member writes nothing to its directory, and reports every doubt about its log. */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { openEngine } from "../../../../../node-runner/storage/data-dir/engine.ts";
import { DirectoryLock } from "../../../../../node-runner/storage/data-dir/lock.ts";
import { salvageOfDirectory } from "../../../../../node-runner/storage/salvage/stopped-member.ts";
import { WriteAheadLog } from "../../../../../node-runner/storage/wal/write-ahead-log.ts";
import { NodeFiles } from "../../../../../node-runner/system/files/node-files.ts";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";
import { entry, IDENTITY, write } from "../wal/wal-fixture.ts";

const files = new NodeFiles();
/** Each is a record of its own. The leader of term 2 has replaced entry 2. */
const RECORDS = [
  [1, 1, "applied"],
  [2, 1, "abandoned"],
  [2, 2, "replacing"],
  [3, 2, "newest"],
] as const;
let dataDir: string;
let member: string;

beforeEach(async () => {
  dataDir = makeTempDir("stopped");
  member = `${dataDir}/member`;
  fs.mkdirSync(member);
  DirectoryLock.take(member).release();
  const backend = openEngine({ files, directory: `${member}/db` });
  backend.apply(1, (writer) => writer.put("meta", utf8("row"), utf8("value")));
  await backend.close();
  for (const [index, term, text] of RECORDS) {
    const log = WriteAheadLog.open({
      files,
      directory: `${member}/wal`,
      receiptPath: `${member}/receipt`,
      identity: IDENTITY,
      salt: 1,
      segmentBytes: 64 * 1024,
      onFault: (fault) => expect.unreachable(fault.message),
    });
    log.append(write(1, { entries: [{ ...entry(index, term), data: utf8(text) }] }));
    await log.close();
  }
});

afterEach(() => {
  vi.restoreAllMocks();
  syncBuiltinESMExports();
  removeTempDir(dataDir);
});

function warnings(walDir?: string): string[] {
  const items = [...salvageOfDirectory({ dataDir, walDir })].flat();
  return items.flatMap((item) => (item.kind === "warning" ? [item.text] : []));
}

function damageRecord(text: string): void {
  for (const path of fs.globSync(`${member}/wal/*.wal`)) {
    const content = fs.readFileSync(path, "latin1");
    fs.writeFileSync(path, content.replace(text, text.toUpperCase()), "latin1");
  }
}

test("it changes no file, and respects a running member", () => {
  const paths = (): string[] => fs.globSync(`${member}/**`);
  for (const path of paths()) fs.utimesSync(path, 0, 0);
  expect(warnings()).toEqual([]);
  expect(paths().filter((path) => fs.statSync(path).mtimeMs > 0)).toEqual([]);
  const lock = DirectoryLock.take(member);
  expect(warnings).toThrow("in use");
  lock.release();
});

test("a read-only disk is read without the lock", () => {
  for (const call of ["accessSync", "writeFileSync"] as const) {
    vi.spyOn(fs, call).mockImplementation(() => {
      throw Object.assign(new Error("read-only file system"), { code: "EROFS" });
    });
  }
  syncBuiltinESMExports();
  expect(warnings()).toEqual([expect.stringContaining("can't be locked")]);
});

test("a lost last record is reported, also with the default --wal-dir, and without a receipt", () => {
  expect(warnings(`${member}/wal/`)).toEqual([]);
  damageRecord("newest");
  const lost = [expect.stringContaining("lost writes after entry 2")];
  expect(warnings()).toEqual(lost);
  expect(warnings(`${member}/wal/`)).toEqual(lost);
  fs.rmSync(`${member}/receipt`);
  expect(warnings()).toEqual(lost);
});

test.for([
  ["abandoned", []],
  ["replacing", [expect.stringContaining("lost writes after entry 1")]],
] as const)("the loss of the %s entry is reported only if it matters", ([text, expected]) => {
  damageRecord(text);
  expect(warnings()).toEqual(expected);
});
