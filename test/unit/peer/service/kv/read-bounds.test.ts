/**
 * A member reads no more than a response can carry, and applies no write whose response can't be sent.
 *
 * @module-tag slow
 */
import { afterEach, expect, test } from "vitest";
import { textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { LIMITS } from "../../../../../shared/base/limits.ts";
import { OBJECT_BUDGETS } from "../../../../../shared/peer/budgets.ts";
import { LinkCarrier } from "../../../../../shared/peer/link/link-carrier.ts";
import { exchangeLink } from "../../../../../shared/peer/link/link-exchange.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import { connect, get, put } from "../../../../../shared/sdk/client/index.ts";
import { ONE_RESPONSE } from "../../../../../shared/transport/shrink-page.ts";
import { encodeCbor } from "../../../../../shared/wire/cbor.ts";
import {
  decodeReplyBatch,
  encodeCallFrame,
  joinFrames,
} from "../../../../../shared/wire/link-codec.ts";
import { encodeKeyValue } from "../../../../../shared/wire/link-values.ts";
import { LINK_VERSION } from "../../../../../shared/wire/link.ts";
import type { LinkCallFrame, LinkRequest } from "../../../../../shared/wire/link.ts";
import { startInProcessCluster } from "../../../../support/peers/in-process-cluster.ts";
import { Endpoint, memoryPlatform } from "../../../../support/peers/memory-link.ts";
import { deleteOp, putOp, rangeOp } from "../../driven-cluster.ts";

const MIB = 1024 * 1024;
const KEYS = 60;
const ALL = { prefix: "m/" };
const LINEARIZABLE = { serializable: false };
const tooLarge = { status: "outOfRange", code: "responseTooLarge", outcome: "none" };
const keyOf = (number: number): string => `m/${String(number).padStart(2, "0")}`;

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

/** Starts a member with an object's budgets and 60 values of 1 MiB. */
async function start() {
  const cluster = startInProcessCluster({ config: { budgets: OBJECT_BUDGETS } });
  const { peer, backend } = cluster.member(0);
  const { services } = peer;
  const value = new Uint8Array(MIB);
  for (let number = 0; number < KEYS; number += 1) {
    await services.kv.put(putOp(keyOf(number), "", { value }), OWN_CALL);
  }
  // Long reads go through pins.
  const scanned = new Set<string>();
  const pin = backend.pin.bind(backend);
  backend.pin = () => {
    const pinned = pin();
    const scan = pinned.scan.bind(pinned);
    pinned.scan = (table, options, visit) =>
      scan(table, options, (row, found) => {
        if (found.length >= MIB && options.keysOnly !== true) scanned.add(textOf(row));
        return visit(row, found);
      });
    return pinned;
  };
  /** Returns how many of the values were read since its last call. */
  const valuesRead = (): number => {
    const { size } = scanned;
    scanned.clear();
    return size;
  };
  const platform = memoryPlatform({ "http://a": new Endpoint(services) });
  const store = connect({ endpoints: ["http://a"], platform });
  cleanups.push(
    () => store.close(),
    () => peer.stop(),
  );
  return { services, store, valuesRead, keys: () => peer.counts().keys };
}

test("a read on a link stops at 16 MiB, whatever its order, and in a transaction too", async () => {
  const { store, valuesRead } = await start();
  const reads = [
    () => store.list(ALL, { limit: 1000, ...ONE_RESPONSE }),
    () => store.list(ALL, { sort: { by: "key", order: "descend" }, ...ONE_RESPONSE }),
    () => store.list(ALL, { sort: { by: "mod", order: "descend" } }),
    () => store.txn({ do: [get(ALL, { limit: 10 }), get({ from: keyOf(10), to: "n" })] }),
  ];
  for (const read of reads) {
    await expect(read()).rejects.toMatchObject(tooLarge);
    expect(valuesRead()).toBeOneOf([16, 17]);
  }
  expect((await store.list(ALL, { limit: 15 })).entries).toHaveLength(15);
  expect((await store.list(ALL, { limit: 1000, keysOnly: true })).entries).toHaveLength(KEYS);
  const newest = await store.list(ALL, { limit: 2, sort: { by: "mod", order: "descend" } });
  expect(newest.entries.map(({ key }) => key)).toEqual([keyOf(59), keyOf(58)]);
});

test("a page of large values reads only what it returns", async () => {
  const { store, valuesRead } = await start();
  const page = await store.listPage(ALL);
  expect([page.entries.length, page.count, page.more]).toEqual([14, KEYS, true]);
  expect(valuesRead()).toBeLessThanOrEqual(15);
  const { entries } = await store.list(ALL);
  expect(entries.map(({ key }) => key)).toEqual(Array.from({ length: KEYS }, (_, n) => keyOf(n)));
  expect((await store.list(ALL, { limitBytes: 2 * MIB })).entries).toHaveLength(2);
  await expect(store.list(ALL, { limitBytes: -1 })).rejects.toThrow("limitBytes");
});

test("without a protocol's limit, a read stops at the object's memory", async () => {
  const { services, valuesRead } = await start();
  const byValue = { sortTarget: "value", sortOrder: "ascend", keysOnly: true } as const;
  const sortedPage = { sortTarget: "mod", sortOrder: "ascend", limit: 25 } as const;
  for (const options of [{}, byValue, sortedPage]) {
    const read = services.kv.range(rangeOp("m/", "n", options), LINEARIZABLE, OWN_CALL);
    await expect(read).rejects.toMatchObject(tooLarge);
    expect(valuesRead()).toBeOneOf([32, 33]);
  }
  const most = await services.kv.range(rangeOp("m/", "n", { limit: 31 }), LINEARIZABLE, OWN_CALL);
  expect(most.kvs).toHaveLength(31);
});

test("a hundred listings at once hold about the object's budget", async () => {
  const { services } = await start();
  let [held, most] = [0, 0];
  const list = async (): Promise<void> => {
    let own = 0;
    const take = (): void => {
      own += MIB;
      most = Math.max(most, (held += MIB));
    };
    const query = rangeOp("m/", "n", { limit: 8 });
    await services.kv.range(query, LINEARIZABLE, { ...OWN_CALL }, { take });
    held -= own;
  };
  await Promise.all(Array.from({ length: 100 }, list));
  expect(most).toBeLessThanOrEqual(2 * OBJECT_BUDGETS.readsBytes);
});

test("a write whose response exceeds a link's is refused before it is applied", async () => {
  const { store, keys } = await start();
  const refused = { code: "requestTooLarge", outcome: "none" };
  const first = (count: number) => ({ from: keyOf(0), to: keyOf(count) });
  await expect(store.delete(first(16), { previous: true })).rejects.toMatchObject(refused);
  await expect(store.txn({ do: [put("new", "v"), get(first(20))] })).rejects.toThrow(
    `a link carries at most ${LIMITS.linkReplyBytesMax} bytes`,
  );
  expect(keys()).toBe(KEYS);
  expect((await store.delete(first(15), { previous: true })).previous).toHaveLength(15);
});

test("the calls of one POST share its response, and each write is either acknowledged or not applied", async () => {
  const { services, keys } = await start();
  const requests: LinkRequest[] = [
    { method: "range", op: rangeOp("m/", "n", { limit: 6 }), serializable: true },
    ...Array.from({ length: 30 }, (_, number): LinkRequest => {
      return { method: "deleteRange", op: deleteOp(keyOf(30 + number), "", true) };
    }),
  ];
  const frames: LinkCallFrame[] = [
    { kind: "hello", version: LINK_VERSION, role: "client", token: "" },
    ...requests.map((request, id): LinkCallFrame => {
      return { kind: "call", id: id + 1, request, timeoutMilliseconds: 0, requireLeader: false };
    }),
  ];
  const link = { clusterId: 1n, memberId: 1n, accepts: () => true, defer: queueMicrotask };
  const batches = await exchangeLink(services, joinFrames(frames.map(encodeCallFrame)), link)
    .response;
  const replies = batches.flatMap((batch) => decodeReplyBatch(batch));
  const outcomes = replies.flatMap((each) => (each.kind === "error" ? [each.failure.outcome] : []));
  const deleted = replies.filter(
    (each) => each.kind === "result" && each.response.method === "deleteRange",
  );
  expect(new Set(outcomes)).toEqual(new Set(["none"]));
  expect(deleted.length).toBeGreaterThan(8);
  expect(keys()).toBe(KEYS - deleted.length);
  expect(batches.reduce((sum, { length }) => sum + length, 0)).toBeLessThan(16 * MIB);
});

test("a link's carrier knows the exact size of a key-value", () => {
  for (const number of [0, 23, 24, 255, 256, 65_535, 65_536, 2 ** 32 - 1, 2 ** 32]) {
    const value = new Uint8Array(Math.min(number, 70_000));
    const numbers = { createRevision: number, modRevision: number, version: number };
    const kv = { key: utf8("key"), value, ...numbers, lease: BigInt(number) };
    expect(new LinkCarrier().sizeOf(kv)).toBe(encodeCbor(encodeKeyValue(kv)).length);
  }
});
