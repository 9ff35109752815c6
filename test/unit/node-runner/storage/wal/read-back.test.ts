/** The log keeps only its newest entries in memory, and reads the others back. */
import { expect, test, vi } from "vitest";
import { WalDamageError } from "../../../../../node-runner/storage/wal/replay.ts";
import { HUNG_TICKS } from "../../../../../node-runner/storage/wal/span-reader.ts";
import type { Entry } from "../../../../../shared/raft/types.ts";
import { entriesFrom, entry, ManualDisk, openLog, write } from "./wal-fixture.ts";

const ENTRIES = entriesFrom(1, 60, 1, 40)
  .map((each): Entry => ({ ...each, term: Math.ceil(each.index / 7) }))
  .with(9, { ...entry(10, 2, 40), kind: "membership" });

function filled() {
  const disk = new ManualDisk();
  const log = openLog(disk, { segmentBytes: 4096 });
  const { path, offset } = log.end;
  for (const each of ENTRIES) {
    log.append(write(each.index, { entries: [each] }));
    disk.drain();
  }
  return { disk, log, rotFirstEntry: () => disk.files.rot(path, offset + 40) };
}

test("old entries load in the background, also after a restart", async () => {
  const { disk, log: first } = filled();
  expect(first.fetch(1).kind).toBe("loading");
  await first.close();
  const log = openLog(disk);
  const onFetched = vi.fn<() => void>();
  log.onFetched = onFetched;
  expect([1, 30, 60].map((index) => log.fetch(index).kind)).toEqual([
    "loading",
    "loading",
    "ready",
  ]);
  disk.drain();
  expect(onFetched).toHaveBeenCalledOnce();
  expect(log.fetch(1).kind).toBe("ready");
  expect(log.slice(1, 61, Infinity)).toEqual(ENTRIES);
});

test("entries stay longer if they are unapplied, and always until they are written", () => {
  const { disk, log } = filled();
  expect(log.fetch(51).kind).toBe("ready");
  log.append(write(61, { entries: entriesFrom(61, 40, 9) }));
  log.ticked(100);
  expect(log.slice(51, 52, Infinity)[0]).not.toBe(ENTRIES[50]);
  disk.step();
  log.ticked(100);
  expect(log.fetch(61).kind).toBe("ready");
  disk.drain();
  log.ticked(100);
  expect(log.fetch(61).kind).toBe("loading");
});

test.each([1, 9, 10, 11, 58])("a suffix from %i is replaced while it loads", (from) => {
  const { disk, log } = filled();
  log.fetch(from);
  const newer = entriesFrom(from, 30, 20);
  log.append(write(61, { entries: newer }));
  disk.drain();
  log.ticked(0);
  const expected = [...ENTRIES.slice(0, from - 1), ...newer];
  for (const each of [log, openLog(disk)]) {
    expect(each.slice(1, from + 30, Infinity)).toEqual(expected);
    expect(expected.filter(({ index, term }) => each.termOf(index) !== term)).toEqual([]);
    expect(each.hasMembership(1, from + 30)).toBe(from > 10);
  }
});

test("damage costs only its span, and is forgotten with it", () => {
  const { disk, log, rotFirstEntry } = filled();
  rotFirstEntry();
  expect([log.termOf(1), log.hasMembership(1, 10), log.hasMembership(1, 11)]).toEqual([
    1,
    false,
    true,
  ]);
  log.fetch(1);
  disk.drain();
  expect([log.fetch(1).kind, log.unreadableIndex]).toEqual(["unreadable", 2]);
  expect(() => log.slice(1, 2, Infinity)).toThrow(WalDamageError);
  expect(log.slice(3, 61, Infinity)).toEqual(ENTRIES.slice(2));
  log.compact(2);
  expect(log.unreadableIndex).toBe(0);
});

test("a purge removes a segment that is being read", () => {
  const { disk, log } = filled();
  const isErased = log.rotate(60);
  log.append(write(61, { entries: entriesFrom(61, 30, 9) }));
  disk.drain();
  log.ticked(90);
  log.fetch(1);
  log.compact(60);
  disk.drain();
  expect(isErased()).toBe(true);
  expect(log.slice(61, 91, Infinity)).toEqual(entriesFrom(61, 30, 9));
});

test("while a read hangs, only applied entries count as unreadable", () => {
  const { disk, log } = filled();
  log.fetch(1);
  for (let tick = 0; tick < HUNG_TICKS; tick += 1) log.ticked(20);
  expect([log.fetch(1).kind, log.fetch(21).kind]).toEqual(["unreadable", "loading"]);
  disk.drain();
  expect(log.fetch(1).kind).toBe("ready");
});
