/** A damaged last record is told from a torn write. */
import { expect, onTestFinished, test, vi } from "vitest";
import { readReceipt } from "../../../../../node-runner/storage/wal/receipt.ts";
import {
  LostTailError,
  type DroppedTail,
} from "../../../../../node-runner/storage/wal/recovery.ts";
import { WriteAheadLog } from "../../../../../node-runner/storage/wal/write-ahead-log.ts";
import type { OpenFile } from "../../../../../node-runner/system/files/files.ts";
import { Prng } from "../../../../../shared/base/prng.ts";
import { MemoryFiles } from "../../../../support/disks/memory-files.ts";

const DATA_BYTES = 700;

/** A log whose second entry is being written. */
function writing() {
  const pending: (() => void)[] = [];
  const files = new MemoryFiles((run) => pending.push(run));
  const dropped: DroppedTail[] = [];
  const open = (): WriteAheadLog =>
    WriteAheadLog.open({
      files,
      directory: "wal",
      receiptPath: "receipt",
      identity: { clusterId: 1n, memberId: 2n },
      salt: 3,
      segmentBytes: 4096,
      schedule: (run) => run(),
      onFault: (fault) => expect.unreachable(fault.message),
      onDroppedTail: (tail) => dropped.push(tail),
    });
  const log = open();
  const flush = (): void => pending.splice(0).forEach((run) => run());
  const append = (index: number): void =>
    log.append({
      sequence: index,
      snapshot: undefined,
      hardState: { term: index, vote: "7", commit: 0 },
      entries: [
        { index, term: index, kind: "normal", data: new Uint8Array(DATA_BYTES).fill(0x5a) },
      ],
      mustSync: true,
    });
  append(1);
  flush();
  const last = log.end;
  append(2);
  return { files, log, open, flush, dropped, last };
}

test("a power cut during a write is no damage, and what it leaves is reported", () => {
  let reported = 0;
  for (let seed = 1; seed <= 200; seed += 1) {
    const { files, open, dropped, last } = writing();
    files.crash(new Prng(seed));
    const left = files.open(last.path, { create: false }).read(last.offset, 4096);
    const isTorn = open().lastIndex === 1 && left.some((byte) => byte !== 0);
    expect(dropped).toMatchObject(isTorn ? [last] : []);
    reported += dropped.length;
  }
  expect(reported).toBeGreaterThan(20);
});

test("the receipt shows that an acknowledged record has vanished, and keeps its vote", () => {
  const { files, open, flush, last } = writing();
  flush();
  files.open(last.path, { create: false }).truncate(last.offset);
  expect(open).toThrow(LostTailError);
  expect(readReceipt(files, "receipt")).toMatchObject({ term: 2, vote: "7" });
});

test("a receipt that waits for the disk holds up the acknowledgement, and not the thread", () => {
  const { files, log, flush } = writing();
  const prototype = Object.getPrototypeOf(files.open("receipt", { create: false })) as OpenFile;
  const writeBuffered = vi.spyOn(prototype, "writeBuffered").mockImplementation(() => {});
  onTestFinished(() => writeBuffered.mockRestore());
  flush();
  expect(log.durableIndex).toBe(1);
  expect(log.writeInFlight).toBeDefined();
  writeBuffered.mock.lastCall?.[2](undefined);
  expect(log.durableIndex).toBe(2);
});

test("a flipped bit anywhere in the last record is damage, also without a receipt", () => {
  const { files, open, flush, last } = writing();
  flush();
  files.remove("receipt");
  for (let place = last.offset; place < last.offset + DATA_BYTES; place += 1) {
    files.rot(last.path, place);
    expect(open, `byte ${place}`).toThrow("one bit of record 3 has flipped");
    files.rot(last.path, place);
  }
});
