/** `getMany` and `putMany`: lists longer than a transaction, and partial failures. */
import { beforeEach, expect, test } from "vitest";
import { LIMITS } from "../../../../shared/base/limits.ts";
import {
  PartlyWrittenError,
  RpcError,
  bytes,
  getMany,
  json,
  putMany,
} from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { untyped } from "../../../support/untyped.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
let store: Store<string>;

beforeEach(() => {
  store = cases.connect();
});

const numbered = (length: number): [string, string][] =>
  Array.from({ length }, (_, n) => [`k${n}`, `v${n}`]);

test("any number of entries is put and read, in order, with gaps for missing keys", async () => {
  const entries = numbered(300);
  const lease = await store.lease(60);
  const { revision } = await putMany(store, new Map(entries), { lease });
  // 128, 128 and 44.
  expect((await store.get("k0"))?.modRevision).toBe(revision - 2);
  expect(await store.get("k299")).toMatchObject({ modRevision: revision, lease: lease.id });
  const keys = ["none", ...entries.map(([key]) => key), "k0"];
  const found = await getMany(store, keys);
  expect(found.map((entry) => entry?.value)).toEqual([
    undefined,
    ...entries.map(([, v]) => v),
    "v0",
  ]);
  expect(await getMany(store, [])).toEqual([]);
  expect(await putMany(store, [])).toEqual({ revision: 0 });
});

test("all keys are read at one revision despite concurrent writes", async () => {
  const entries = numbered(600);
  await putMany(store, entries);
  const reading = getMany(
    store,
    entries.map(([key]) => key),
  );
  const writing = putMany(
    store,
    entries.toReversed().map(([key]) => [key, "new"] as const),
  );
  const [found] = await Promise.all([reading, writing]);
  const newest = Math.max(...found.map((entry) => entry?.modRevision ?? 0));
  const again = await getMany(
    store,
    entries.map(([key]) => key),
    { revision: newest },
  );
  expect(found.map((entry) => entry?.value)).toEqual(again.map((entry) => entry?.value));
});

test("large values are read and written in smaller batches", async () => {
  const large = store.as(bytes);
  const entries = Array.from({ length: 13 }, (_, n): [string, Uint8Array] => [
    `k${n}`,
    new Uint8Array(LIMITS.linkReplyBytesMax / 12).fill(n),
  ]);
  await putMany(large, entries);
  const found = await getMany(
    large,
    entries.map(([key]) => key),
  );
  expect(found.map((entry) => [entry?.value.length, entry?.value[0]])).toEqual(
    entries.map(([, value]) => [value.length, value[0]]),
  );
});

test("a failure after the first page says how much was written, and the rest can follow", async () => {
  const entries: [string, string][] = numbered(200);
  entries[150] = ["k150", "x".repeat(2_000_000)];
  const error: unknown = await putMany(store, entries).catch((refusal: unknown) => refusal);
  if (!(error instanceof PartlyWrittenError)) expect.unreachable("a part was written");
  expect(error).toMatchObject({ written: 150, outcome: "unknown", code: "requestTooLarge" });
  expect(error.cause).toMatchObject({ outcome: "none" });
  expect(error.message).toMatch(/^150 of 200 entries were written, then: .*too large/);
  expect(await store.count({ all: true })).toBe(error.written);
  entries[150] = ["k150", "smaller"];
  await putMany(store, entries.slice(error.written));
  expect(await store.count({ all: true })).toBe(200);
  const first: unknown = await putMany(store, [["a", "x".repeat(2_000_000)]]).catch(
    (refusal: unknown) => refusal,
  );
  expect(first).not.toBeInstanceOf(PartlyWrittenError);
  expect(first).toMatchObject({ outcome: "none", code: "requestTooLarge" });
});

test("a wrong entry is refused before anything is written", async () => {
  const some = numbered(300);
  const wrong: readonly (() => Promise<unknown>)[] = [
    () => putMany(store, [...some, ["", "v"]]),
    () => putMany(store, [...some, ["k0", "again"]]),
    () => putMany(store, [...some, ["new", untyped(5)]]),
    () => putMany(store.as(json<unknown>()), [...some, ["new", new Map([[1, 2]])]]),
    () => putMany(store, untyped({ "config/color": "blue" })),
    () => putMany(store, untyped(["k0"])),
    () => putMany(store, some, { ttl: -1 }),
    () => putMany(store, some, { lease: untyped("5") }),
    () => getMany(store, untyped("k0")),
    () => getMany(store, ["k0", untyped(undefined)]),
    () => getMany(store, ["k0"], untyped({ limit: 1 })),
  ];
  for (const call of wrong) {
    const error: unknown = await call().catch((refusal: unknown) => refusal);
    expect(error).toBeInstanceOf(RpcError);
    expect(error).toMatchObject({ status: "invalidArgument", outcome: "none" });
  }
  expect(await store.count({ all: true })).toBe(0);
});
