/** The check of LMDB's pages passes whatever LMDB writes, and no file in which rows have vanished. */
import { readFileSync, writeFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import {
  checkEngineFiles,
  openEngine,
} from "../../../../../node-runner/storage/data-dir/engine.ts";
import { NodeFiles } from "../../../../../node-runner/system/files/node-files.ts";
import type { Backend } from "../../../../../shared/backend/backend.ts";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import { Prng } from "../../../../../shared/base/prng.ts";
import { findDamage } from "../../../../../shared/base/storage-damage.ts";
import { freshSeed } from "../../../../support/fresh-seed.ts";
import { makeTempDir, removeTempDir } from "../../../../support/processes/temp-dir.ts";

const ROUNDS = Number(process.env["QUORATE_PAGE_ROUNDS"] ?? 4);
const PAGE_BYTES = 4096;
const files = new NodeFiles();

function newDirectory(): string {
  const directory = makeTempDir("pages");
  onTestFinished(() => removeTempDir(directory));
  return directory;
}

async function churn(backend: Backend, prng: Prng, rows: number, deleted: number): Promise<void> {
  const index = backend.visibleIndex + 1;
  backend.apply(index, (writer) => {
    for (let row = 0; row < rows; row += 1) {
      const number = prng.below(4000);
      const key = utf8(`${number >> 1}`.padEnd(number % 50 === 0 ? 2500 : number % 41, "\0"));
      if (prng.chance(deleted)) writer.delete("key", key);
      else writer.put("key", key, new Uint8Array(prng.below(prng.pick([9, 99, 999, 20_000]))));
    }
  });
  backend.flush();
  await expect.poll(() => backend.durableIndex, { interval: 2, timeout: 30_000 }).toBe(index);
}

test("files pass after puts, deletes, pins and defragmentation", async () => {
  const directory = newDirectory();
  const seed = freshSeed();
  const prng = new Prng(seed);
  for (let round = 0; round < ROUNDS; round += 1) {
    const backend = openEngine({ files, directory });
    const pin = prng.chance(0.3) ? backend.pin() : undefined;
    for (let commit = 0; commit < 6; commit += 1) {
      await churn(backend, prng, prng.pick([1, 50, 500, 5000]), prng.pick([0, 0.5, 1]));
      expect(() => checkEngineFiles(files, directory, Infinity), `seed ${seed}`).not.toThrow();
    }
    pin?.release();
    if (round % 8 === 1) await backend.defragment();
    await backend.close();
    expect(() => checkEngineFiles(files, directory, Infinity), `seed ${seed}`).not.toThrow();
  }
});

async function countRows(directory: string): Promise<number> {
  checkEngineFiles(files, directory, Infinity);
  const backend = openEngine({ files, directory });
  let rows = 0;
  try {
    backend.scan("key", {}, () => {
      rows += 1;
      return true;
    });
  } finally {
    await backend.close();
  }
  return rows;
}

test("a zeroed page or a flipped bit in a page's header is damage, or harmless", async () => {
  const directory = newDirectory();
  const prng = new Prng(1);
  const backend = openEngine({ files, directory });
  await churn(backend, prng, 60, 0);
  await backend.close();
  const rows = await countRows(directory);
  const path = `${directory}/1/data.mdb`;
  const whole = readFileSync(path);
  const outcomes = new Set<unknown>();
  for (let round = 0; round < 20 * ROUNDS; round += 1) {
    const bytes = Buffer.from(whole);
    const page = PAGE_BYTES * prng.between(2, whole.length / PAGE_BYTES - 1);
    const place = page + prng.below(32);
    if (prng.chance(0.3)) bytes.fill(0, page, page + PAGE_BYTES);
    else bytes.writeUInt8(bytes.readUInt8(place) ^ (1 << prng.below(8)), place);
    writeFileSync(path, bytes);
    outcomes.add(
      await countRows(directory).catch((error: unknown) => findDamage(error)?.name ?? error),
    );
  }
  expect(outcomes).toEqual(new Set([rows, "StorageDamage"]));
});
