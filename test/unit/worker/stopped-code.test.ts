/**
 * State that the stores of an isolate share survives code that is stopped in the middle. A timeout of
 * `node:vm` stops it as Cloudflare's CPU limit does: anywhere, and without running a `finally`.
 */
import { Script, createContext } from "node:vm";
import { expect, onTestFinished, test, vi } from "vitest";
import { AdmissionQueue } from "../../../shared/base/admission-queue.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import { ByteWriter } from "../../../shared/base/byte-writer.ts";
import { encodeKeyValueProto, encodeTombstoneProto } from "../../../shared/mvcc/key-value-proto.ts";
import { encodeOutcome } from "../../../shared/peer/state/outcome-codec.ts";
import { encodeCbor } from "../../../shared/wire/cbor.ts";
import { encodeCommand } from "../../../shared/wire/command-codec.ts";
import { packEntries } from "../../../shared/wire/raft-codec.ts";
import { Readers } from "../../../worker/http/slow-readers.ts";
import { SqlBackend } from "../../../worker/sql/sql-backend.ts";
import { NodeSql } from "../../support/disks/node-sql.ts";
import { SMALL_PAGES, allRows } from "./sql/support.ts";

const STOPS = 50;
const LOOP = new Script("for (;;) work()");
const context = createContext({});

/** Repeats the work for a millisecond, and stops it wherever it then is. */
function stopDuring(work: () => unknown): void {
  context["work"] = work;
  expect(() => LOOP.runInContext(context, { timeout: 1 })).toThrow("timed out");
}

const key = utf8("key");
const request = { member: 1n, incarnation: 2, sequence: 3 };

test.each(
  Object.entries({
    "a command": () =>
      encodeCommand({
        request,
        identity: undefined,
        command: { kind: "leaseRevoke", ids: [7n], term: 1 },
      }),
    "log entries": () => packEntries([{ kind: "normal", data: key }]),
    "a key-value": () =>
      encodeKeyValueProto({
        key,
        value: key,
        createRevision: 1,
        modRevision: 2,
        version: 2,
        lease: 7n,
      }),
    "a tombstone": () => encodeTombstoneProto(key),
    "an outcome": () => encodeOutcome({ kind: "refused", code: "leaseNotFound" }),
    CBOR: () => encodeCbor([1, key, 7n, 0.5]),
  }),
)("the encoding of %s is the same after one was stopped", (_, encode) => {
  const expected = encode();
  for (let stop = 0; stop < STOPS; stop += 1) {
    stopDuring(encode);
    expect(encode()).toEqual(expected);
  }
});

/** Writes journal records and a writeback into a new store, and returns what a restart finds. */
function writeAndRestart(): string[] {
  const sql = new NodeSql();
  const backend = new SqlBackend(sql, { limits: SMALL_PAGES });
  for (let index = 1; index <= 5; index += 1) {
    backend.apply(index, (batch) => {
      for (let row = 0; row < 12; row += 1) batch.put("meta", utf8(`${row}/${index}`), key);
    });
  }
  return allRows(new SqlBackend(sql, { limits: SMALL_PAGES }));
}

test("a store restarts with its rows, whichever record or page another store left unfinished", () => {
  const expected = writeAndRestart();
  const realFinish = Reflect.get(ByteWriter.prototype, "finish");
  const finish = vi.spyOn(ByteWriter.prototype, "finish");
  onTestFinished(() => finish.mockRestore());
  writeAndRestart();
  const messages = finish.mock.calls.length;
  expect(messages).toBeGreaterThan(5);
  for (let stop = 0; stop < messages; stop += 1) {
    for (let passed = 0; passed < stop; passed += 1) finish.mockImplementationOnce(realFinish);
    finish.mockImplementationOnce(() => {
      throw new Error("stopped");
    });
    expect(writeAndRestart).toThrow("stopped");
    expect(writeAndRestart()).toEqual(expected);
  }
});

test("the readers' budget is whole again once the stopped readers are evicted", () => {
  const readers = new Readers({
    bytesMax: 100,
    readerBytesMax: 100,
    stallMilliseconds: 1,
    now: () => 0,
  });
  for (let stop = 0; stop < STOPS; stop += 1) {
    stopDuring(() => {
      const reader = readers.enter(() => undefined);
      reader.hold(10);
      reader.hold(10);
      reader.took(5);
      reader.leave();
    });
    const next = readers.enter(() => undefined);
    next.hold(100);
    expect(next.isOver).toBe(false);
    next.leave();
    expect(readers.bytes).toBe(0);
  }
});

test.each([1, 3])("a queue of %i flows still serves, wherever a change was stopped", (flows) => {
  const queue = new AdmissionQueue();
  const add = (flow: number): void => queue.add({ flow, queuedAt: 0, expiresAt: 1000 });
  for (let stop = 0; stop < STOPS; stop += 1) {
    stopDuring(() => {
      for (let index = 0; index < 2 * flows; index += 1) add(index % flows);
      while (queue.size > 0) queue.shift();
    });
    while (queue.size > 0) expect(queue.shift()).toBeDefined();
    add(0);
    add(0);
    expect(queue.size).toBe(2);
  }
});
