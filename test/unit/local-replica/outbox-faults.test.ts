/**
 * The outbox under faults: crashes between any two steps, lost responses, concurrent tabs, and a
 * replaced storage or cluster. Every write is applied once, or the outbox says why not.
 *
 * @module-tag slow
 */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { setTimeout as sleep } from "node:timers/promises";
import { RpcError, key, put } from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { memoryOutbox, openOutbox } from "../../../shared/sdk/replica/outbox/outbox.ts";
import type { Outbox, OutboxStorage } from "../../../shared/sdk/replica/outbox/outbox.ts";
import { Prng } from "../../../shared/base/prng.ts";
import { simulate, startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { TestCluster } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

/** A hook that is awaited before and after each I/O step of an outbox. */
type Fault = (when: "before" | "after", call: string) => Promise<void>;

interface Called {
  if?: unknown[];
  do: { kind: string }[];
}

/**
 * Injects `fault` into a store's calls. With `isUnchecked`, writes omit the marker's comparison.
 */
function faulty<Value>(store: Store<Value>, fault: Fault, isUnchecked = false): Store<Value> {
  return new Proxy(store, {
    get(target, name) {
      const found = Reflect.get(target, name, target) as unknown;
      if (typeof found !== "function") return found;
      const call = found.bind(target) as (...args: unknown[]) => unknown;
      if (name === "as")
        return (...args: unknown[]) => faulty(call(...args) as Store<Value>, fault, isUnchecked);
      if (name !== "txn" && name !== "get") return call;
      return async (given: Called, ...rest: unknown[]) => {
        const isBatch = name === "txn" && given.if !== undefined && given.do.length > 2;
        const isWrite = isBatch || (name === "txn" && given.do[0]?.kind === "txn");
        const step = isBatch ? "batch" : name;
        const unchecked = { ...given, if: given.if?.slice(1) };
        await fault("before", step);
        const answer = await call(isUnchecked && isWrite ? unchecked : given, ...rest);
        await fault("after", step);
        return answer;
      };
    },
  });
}

function faultyStorage(storage: OutboxStorage, fault: Fault): OutboxStorage {
  return {
    read: () => storage.read(),
    write: async (change) => {
      await fault("before", "write");
      const isMade = await storage.write(change);
      await fault("after", "write");
      return isMade;
    },
  };
}

const never = new Promise<never>(() => {});

/** Crashes the process after this many steps: from then on no call takes effect or returns. */
function deathAfter(steps: number): { readonly fault: Fault; readonly isDead: () => boolean } {
  let left = steps;
  return {
    fault: () => (left-- > 0 ? Promise.resolve() : never),
    isDead: () => left < 0,
  };
}

let cluster: TestCluster;
let root: Store<string>;
let store: Store<string>;
let storage: OutboxStorage;
let count = 0;

beforeAll(async () => {
  cluster = await startTestCluster();
  root = cluster.connect();
});
afterAll(() => cluster.stop());
beforeEach(renew);

function renew(): void {
  count += 1;
  store = root.namespace(`${count}/`);
  storage = memoryOutbox();
}

const openBox = (over = store, kept = storage): Promise<Outbox<string>> =>
  openOutbox(over, { name: "ann", storage: kept });
const valueOf = async (name: string): Promise<string | undefined> => (await store.get(name))?.value;

/**
 * Submits three writes, the second of which must be refused, crashes after this many steps, and
 * reopens.
 */
async function dieAndReturn(steps: number, isUnchecked = false) {
  renew();
  await store.put("taken", "theirs");
  const death = deathAfter(steps);
  const dying = await openBox(
    faulty(store, death.fault, isUnchecked),
    faultyStorage(storage, death.fault),
  );
  const kept: string[] = [];
  const work = async (): Promise<void> => {
    for (const [name, value, options] of [
      ["n", "1", { adds: true }],
      ["taken", "mine", { ifRevision: 0 }],
      ["n", "10", { adds: true }],
    ] as const) {
      await dying.put(name, value, options);
      kept.push(name);
    }
    await dying.flush();
  };
  const isAlive = await Promise.race([work().then(() => true), untilDead(death.isDead)]);
  dying.close();
  const outbox = await openBox(faulty(store, () => Promise.resolve(), isUnchecked));
  await outbox.flush();
  const { refused } = outbox;
  outbox.close();
  return {
    isAlive,
    kept,
    refused,
    n: Number((await valueOf("n")) ?? 0),
    taken: await valueOf("taken"),
  };
}

async function untilDead(isDead: () => boolean): Promise<false> {
  while (!isDead()) await sleep(1);
  return false;
}

describe("an outbox that crashes between any two steps", () => {
  test("loses no stored write, and applies none twice", async () => {
    for (let steps = 0; ; steps += 1) {
      const { isAlive, kept, refused, n, taken } = await dieAndReturn(steps);
      const put = kept.filter((name) => name === "n").length;
      // The write that it was storing during the crash may or may not exist.
      const possible = [[0, 1], [1, 11], [11]][put] as number[];
      expect(possible, `${steps} steps, kept ${kept.join()}`).toContain(n);
      expect(taken).toBe("theirs");
      if (kept.includes("taken"))
        expect(refused).toMatchObject([{ current: [{ value: "theirs" }] }]);
      if (!isAlive) continue;
      expect(steps).toBeGreaterThan(20);
      return;
    }
  });

  test("control: without the marker's check it applies writes twice", async () => {
    const sums = new Set<number>();
    for (let steps = 0, isAlive = false; !isAlive; steps += 1) {
      const end = await dieAndReturn(steps, true);
      ({ isAlive } = end);
      sums.add(end.n);
    }
    expect([...sums].filter((n) => ![0, 1, 11].includes(n))).not.toEqual([]);
  });
});

describe("lost responses", () => {
  test("are recovered from the marker: each write is applied once, whichever call is affected", async () => {
    for (let place = 0; place < 8; place += 1) {
      renew();
      let calls = 0;
      const lose: Fault = (when, call) =>
        when === "after" && call !== "write" && calls++ === place
          ? Promise.reject(
              new RpcError("unavailable", "the answer is lost", { outcome: "unknown" }),
            )
          : Promise.resolve();
      const outbox = await openBox(faulty(store, lose));
      const writes = [
        await outbox.put("n", "1", { adds: true }),
        await outbox.put("n", "1", { adds: true }),
      ];
      while (outbox.pending.length > 0) await outbox.flush().catch(() => undefined);
      const ends = await Promise.all(writes.map((write) => outbox.settled(write)));
      expect(ends).toMatchObject([{ state: "applied" }, { state: "applied" }]);
      expect((await store.get("n"))?.modRevision).toBe(ends[1]?.revision);
      expect(await valueOf("n")).toBe("2");
      outbox.close();
    }
  });

  test("allow a write to be discarded, unless it was applied", async () => {
    for (const isApplied of [true, false]) {
      renew();
      const strike: Fault = (when, call) =>
        call === "txn" && when === (isApplied ? "after" : "before") && isArmed
          ? Promise.reject(new RpcError("unavailable", "lost", { outcome: "unknown" }))
          : Promise.resolve();
      let isArmed = false;
      const outbox = await openBox(faulty(store, strike));
      await outbox.put("a", "1");
      await outbox.flush();
      isArmed = true;
      const write = await outbox.put("a", "2");
      await expect(outbox.flush()).rejects.toThrow("lost");
      await outbox.discard(write);
      expect(outbox.pending).toMatchObject([{ id: write.id }]);
      isArmed = false;
      await outbox.flush();
      expect((await outbox.settled(write)).state).toBe(isApplied ? "applied" : "discarded");
      expect(await valueOf("a")).toBe(isApplied ? "2" : "1");
      outbox.close();
    }
  });
});

const away: Fault = () => Promise.reject(new RpcError("unavailable", "out of reach"));

/** Stores writes while the cluster is unreachable. */
async function keepOffline(keep: (outbox: Outbox<string>) => Promise<unknown>): Promise<void> {
  const offline = await openBox(faulty(store, away));
  await keep(offline);
  offline.close();
}

describe("waiting writes are batched", () => {
  test("into few round trips, even if some are refused", async () => {
    await store.put("k30", "theirs");
    await keepOffline(async (outbox) => {
      for (let n = 0; n < 60; n += 1) await outbox.put(`k${n}`, "mine", { ifRevision: 0 });
    });
    let trips = 0;
    const outbox = await openBox(
      faulty(store, async (when, call) => {
        if (when === "before" && call !== "get") trips += 1;
      }),
    );
    await outbox.flush();
    expect(outbox.refused).toMatchObject([{ current: [{ key: "k30", value: "theirs" }] }]);
    const { entries } = await store.list({ prefix: "k" });
    expect(entries.filter(({ value }) => value === "mine")).toHaveLength(59);
    expect(trips).toBeLessThan(25);
    outbox.close();
  });

  test("or sent one by one if the connection rejects batches", async () => {
    await keepOffline(async (outbox) => {
      for (let n = 0; n < 6; n += 1) await outbox.put(`k${n}`, "1", { adds: true });
    });
    const slow: Fault = (_, call) =>
      call === "batch"
        ? Promise.reject(new RpcError("deadlineExceeded", "too slow", { outcome: "unknown" }))
        : Promise.resolve();
    const outbox = await openBox(faulty(store, slow));
    while (outbox.pending.length > 0) await outbox.flush().catch(() => undefined);
    const { entries } = await store.list({ prefix: "k" });
    expect(entries.map(({ value }) => value)).toEqual(["1", "1", "1", "1", "1", "1"]);
    outbox.close();
  });

  test.each([
    ["that is applied", ["n", "m", "o", "n"]],
    ["in which one is refused", ["n", "taken", "m", "n"]],
  ])("a crash between any two steps of a batch %s: each counts once", async (_, names) => {
    for (let steps = 0, isAlive = false; !isAlive; steps += 1) {
      renew();
      await store.put("taken", "theirs");
      await keepOffline(async (outbox) => {
        for (const name of names) {
          await outbox.put(name, "1", name === "taken" ? { ifRevision: 0 } : { adds: true });
        }
      });
      const death = deathAfter(steps);
      const dying = await openBox(faulty(store, death.fault), faultyStorage(storage, death.fault));
      const sent = dying.flush().then(() => true);
      isAlive = await Promise.race([sent, untilDead(death.isDead)]);
      dying.close();
      const outbox = await openBox();
      await outbox.flush();
      const refused = outbox.refused.map(({ state }) => state);
      expect(refused).toEqual(names.includes("taken") ? ["refused"] : []);
      const sums = await Promise.all(["n", "m", "taken"].map(valueOf));
      expect([steps, sums]).toEqual([steps, ["2", "1", "theirs"]]);
      outbox.close();
    }
  });

  test("with the same results as if each were sent alone", async () => {
    const seed = Number(process.env["SEED"] ?? 7);
    const ends: unknown[] = [];
    // In the second run the cluster rejects batches.
    for (const isApart of [false, true]) {
      renew();
      const prng = new Prng(seed);
      const keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
      const any = (): string => keys[prng.below(keys.length)] as string;
      for (const name of keys.slice(0, 4)) await store.put(name, "5");
      const ids: string[] = [];
      await keepOffline(async (outbox) => {
        for (let n = 0; n < 150; n += 1) {
          const [one, other] = [any(), any()];
          const changed = [put(one, `${n}`)];
          const writes = [
            () => outbox.put(one, `${n}`),
            () => outbox.put(one, `${n}`, { adds: true }),
            () => outbox.put(one, `${n}`, { keepLease: true }),
            () => outbox.txn({ if: [key(other).exists()], do: changed }),
            () => outbox.txn({ if: [key(other).isMissing()], do: changed }),
            () => outbox.delete(one),
            () => outbox.put(one, `${n}`, { after: ids.at(-1 - prng.below(3)) }),
          ];
          ids.push((await (writes[prng.below(writes.length)] as (typeof writes)[0])()).id);
        }
      });
      let batches = 0;
      const strike: Fault = async (when, call) => {
        if (when === "after" || call !== "batch") return;
        batches += 1;
        if (isApart) throw new RpcError("invalidArgument", "one by one");
      };
      const outbox = await openBox(faulty(store, strike));
      await outbox.flush();
      expect(batches).toBeGreaterThan(5);
      const states = new Map(outbox.refused.map(({ id, state }) => [id, state]));
      const { entries } = await store.list({ all: true });
      ends.push({
        states: ids.map((id) => states.get(id) ?? "applied"),
        values: entries
          .filter(({ key: name }) => !name.startsWith("outbox/"))
          .map(({ key: name, value, version }) => [name, value, version]),
      });
      outbox.close();
    }
    const replay = `replay: SEED=${seed} npx vitest run outbox-faults`;
    expect(ends[0], replay).toEqual(ends[1]);
  });
});

describe("two tabs with one outbox", () => {
  test("that send at the same time apply each write once, in order", async () => {
    const slow: Fault = () => sleep(3 * Math.random());
    const tabs = await Promise.all([1, 2, 3].map(() => openBox(faulty(store, slow))));
    const all = Array.from({ length: 30 }, async (_, n) => {
      const tab = tabs[n % 3] as Outbox<string>;
      await tab.put("n", "1", { adds: true });
    });
    await Promise.all(all);
    await Promise.all(tabs.map((tab) => tab.flush()));
    expect(await valueOf("n")).toBe("30");
    for (const tab of tabs) expect(tab.refused).toEqual([]);
    for (const tab of tabs) tab.close();
  });
});

describe("a changed marker, cluster or storage", () => {
  /**
   * Leaves a closed outbox with an applied write whose response was lost, and another one after it.
   */
  async function leaveBehind(): Promise<{ sent: string; unsent: string }> {
    let isCut = false;
    const cut: Fault = (when, call) =>
      isCut && call === "txn" && when === "after"
        ? Promise.reject(new RpcError("unavailable", "lost", { outcome: "unknown" }))
        : Promise.resolve();
    const outbox = await openBox(faulty(store, cut));
    await outbox.put("first", "1");
    await outbox.flush();
    isCut = true;
    const { id: sent } = await outbox.put("n", "1", { adds: true });
    await expect(outbox.flush()).rejects.toThrow("lost");
    const { id: unsent } = await outbox.put("b", "1");
    outbox.close();
    return { sent, unsent };
  }

  test("an expired marker: the sent write is unknown, and the others are applied", async () => {
    const { sent, unsent } = await leaveBehind();
    const { entries } = await store.list({ prefix: "outbox/" });
    for (const { key: name } of entries) if (name !== "outbox/cluster") await store.delete(name);
    const outbox = await openBox();
    await outbox.flush();
    expect(outbox.refused).toMatchObject([{ id: sent, state: "unknown" }]);
    expect((await outbox.settled(unsent)).state).toBe("applied");
    expect([await valueOf("n"), await valueOf("b")]).toEqual(["1", "1"]);
    outbox.close();
  });

  test("another cluster at the same address gets nothing until the writes are discarded", async () => {
    await leaveBehind();
    await using other = await startTestCluster();
    const elsewhere = other.connect().namespace(`${count}/`);
    const outbox = await openBox(elsewhere);
    await expect(outbox.flush()).rejects.toThrow(/made for a different cluster/);
    expect((await elsewhere.list({ all: true })).count).toBe(0);
    for (const write of outbox.pending) await outbox.discard(write);
    await outbox.flush();
    await outbox.put("here", "1");
    await outbox.flush();
    expect((await elsewhere.get("here"))?.value).toBe("1");
    outbox.close();
  });

  test("a copied storage: the slower copy's waiting writes are unknown, and both continue separately", async () => {
    const first = await openBox();
    await first.put("a", "1");
    await first.flush();
    first.close();
    const copy = memoryOutbox();
    const { version, rows } = await storage.read();
    await copy.write({ from: "", to: version, rows });

    const one = await openBox();
    const other = await openBox(store, copy);
    await one.put("n", "1", { adds: true });
    await one.flush();
    const write = await other.put("n", "1", { adds: true });
    expect(await other.settled(write)).toMatchObject({
      state: "unknown",
      reason: { message: expect.stringMatching(/copied or restored/) },
    });
    for (const outbox of [one, other]) {
      await outbox.put("n", "1", { adds: true });
      await outbox.flush();
    }
    expect(await valueOf("n")).toBe("3");
    one.close();
    other.close();
  });

  test("a deleted storage: the outbox is empty, and keeps working", async () => {
    let kept = memoryOutbox();
    const changing: OutboxStorage = {
      read: () => kept.read(),
      write: (change) => kept.write(change),
    };
    const outbox = await openBox(store, changing);
    await outbox.put("a", "1");
    await outbox.flush();
    kept = memoryOutbox();
    const write = await outbox.put("a", "2");
    expect((await outbox.settled(write)).state).toBe("applied");
    outbox.close();
  });

  test("a full storage: the write is not stored, and its caller gets the error", async () => {
    const full: OutboxStorage = {
      ...storage,
      write: () => Promise.reject(new RpcError("resourceExhausted", "no room")),
    };
    const outbox = await openBox(store, full);
    await expect(outbox.put("a", "1")).rejects.toThrow("no room");
    expect(outbox.pending).toEqual([]);
    outbox.close();
  });
});

test("permissions: a denied write is refused, and a denied marker blocks all writes", async () => {
  const users = {
    ann: { password: "p", read: ["mine/", "outbox/"], write: ["mine/", "outbox/"] },
    bob: { password: "p", read: ["mine/"], write: ["mine/"] },
  };
  await using secured = await startTestCluster({ users });
  const ann = await openBox(secured.connect({ user: "ann", password: "p" }));
  const foreign = await ann.put("theirs/a", "1");
  const own = await ann.put("mine/a", "1");
  expect(await ann.settled(foreign)).toMatchObject({
    state: "refused",
    reason: { status: "permissionDenied" },
  });
  expect((await ann.settled(own)).state).toBe("applied");
  ann.close();
  const bob = await openBox(secured.connect({ user: "bob", password: "p" }), memoryOutbox());
  await bob.put("mine/a", "2");
  await expect(bob.flush()).rejects.toThrow(/need to read and write keys that begin with outbox\//);
  expect(bob.pending.length).toBe(1);
  bob.close();
});

const WRITES = 12;

test("simulation: programs that share an outbox crash, pause and are partitioned", () =>
  simulate({ seeds: 15 }, async ({ start, store: outside, heal }) => {
    const disk = memoryOutbox();
    const isKept = new Set<number>();
    const tabs = ["one", "two"].map((name, tab) =>
      start(name, async (own) => {
        const outbox = await openOutbox(own.store, { name: "ann", storage: disk });
        for (let n = tab; n < WRITES; n += 2) {
          if (isKept.has(n)) continue;
          // A program that crashes while storing a write can't know the result, so a condition
          // makes the retry idempotent.
          const isNew = [key(`done/${n}`).isMissing()];
          await outbox.txn({
            if: isNew,
            do: [put(`done/${n}`, "x"), put("n", "1", { adds: true })],
          });
          isKept.add(n);
          await sleep(2000 * Math.random());
        }
        while (outbox.pending.length > 0) await outbox.flush();
        outbox.close();
      }),
    );
    await Promise.all(tabs.map(({ done }) => done));
    await heal();
    expect((await outside.get("n"))?.value).toBe(`${WRITES}`);
  }));
