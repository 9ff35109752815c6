/**
 * Live functions as their users see them, in the members of an in-memory cluster.
 * Virtual time covers only the first group, because transfers without a pause would keep it from advancing.
 *
 * @module-tag slow
 */
import { describe, expect, expectTypeOf, onTestFinished, test, vi } from "vitest";
import { textOf, utf8 } from "../../../../shared/base/bytes.ts";
import { pause } from "../../../../shared/base/time/timers.ts";
import {
  LiveFunction,
  LiveRange,
  LiveValue,
  atomically,
  connect,
  defineFunction,
  defineFunctions,
  functionsOf,
  json,
  put,
  remove,
} from "../../../../shared/sdk/client/index.ts";
import type { FunctionTx, Store } from "../../../../shared/sdk/client/index.ts";
import { simulate, startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { decodeReplyBatch } from "../../../../shared/wire/link-codec.ts";
import { encodeLiveRange } from "../../../../shared/wire/live-range.ts";
import { OPENING_BALANCE, bank } from "../../../support/bank-functions.ts";
import { club } from "../../../support/club-functions.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

const WAIT = { timeout: 10_000, interval: 10 };

/** The client is ordered, so each write resolves once the live function shows it. */
async function follow<Value>(body: (tx: FunctionTx) => Value, timeoutMilliseconds?: number) {
  const run = vi.fn(body);
  const query = defineFunction({
    readOnly: true,
    timeoutMilliseconds,
    run: (tx): unknown => run(tx),
  });
  const functions = defineFunctions({ ...bank.definitions, ...club.definitions, query });
  const cluster = await startTestCluster({ functions });
  onTestFinished(() => cluster.stop());
  const store = cluster.connect({ ordered: true });
  const api = functionsOf<typeof functions>(store);
  const live = new LiveFunction(api.query);
  await live.ready;
  const runsAfter = async (write: Promise<unknown>): Promise<number> => {
    run.mockClear();
    await write;
    return run.mock.calls.length;
  };
  return { cluster, store, api, live, run, runsAfter };
}

describe("a live function", () => {
  useVirtualTime();

  test("gives and takes access, and sends nothing but its results", async () => {
    await using cluster = await startTestCluster({ functions: club });
    const staff = cluster.connect();
    let received = "";
    const openSocket = () => {
      const socket = cluster.member(0).openSocket({ subject: "ada", tenant: "", isAdmin: false });
      socket.addEventListener("message", ({ data }) => {
        received += textOf(new Uint8Array(data as ArrayBuffer));
      });
      return socket;
    };
    await using page = connect({ endpoints: cluster.member(0).url, platform: { openSocket } });
    const notes = new LiveFunction(functionsOf<typeof club>(page).clubNotes, "chess");
    expectTypeOf(notes.current.value).toEqualTypeOf<string[] | undefined>();
    await notes.ready;
    expect(notes.current.error).toMatchObject({ status: "permissionDenied" });
    await staff.txn({ do: [put("chess/members/ada", "secret"), put("chess/notes/1", "shared")] });
    await expect.poll(() => notes.current, WAIT).toEqual({ value: ["shared"] });
    await staff.txn({ do: [remove("chess/members/ada"), put("chess/notes/2", "secret")] });
    await expect.poll(() => notes.current.value, WAIT).toBeUndefined();
    expect(received).toContain("shared");
    expect(received).not.toMatch(/secret|chess/);
    notes.close();
    await expect.poll(() => cluster.member(0).watches, WAIT).toBe(0);
  });

  test("runs only after a change of what it has read, with few watches for many keys", async () => {
    const keys = Array.from({ length: 200 }, (_, at) => `users/${1000 + 2 * at}`);
    const { cluster, store, runsAfter } = await follow((tx) =>
      Promise.all(keys.map((key) => tx.get(key))),
    );
    expect(await runsAfter(store.put("other", ""))).toBe(0);
    expect(await runsAfter(store.put("users/1201", ""))).toBe(0);
    expect(await runsAfter(store.put("users/1202", ""))).toBe(1);
    expect(await runsAfter(store.put("users/1398", ""))).toBe(1);
    expect(cluster.member(0).watches).toBe(8);
  });

  test("sends nothing for a write between the keys that it has read", async () => {
    const keys = Array.from({ length: 50 }, (_, at) => `users/${1000 + 2 * at}`);
    const { cluster, store } = await follow((tx) => Promise.all(keys.map((key) => tx.get(key))));
    const responses: number[] = [];
    const openSocket = () => {
      const socket = cluster.member(0).openSocket();
      socket.addEventListener("message", ({ data }) => {
        for (const frame of decodeReplyBatch(new Uint8Array(data as ArrayBuffer))) {
          if (frame.kind === "watchResponse") responses.push(frame.response.events.length);
        }
      });
      return socket;
    };
    await using page = connect({ endpoints: cluster.member(0).url, platform: { openSocket } });
    type Declared = { definitions: { query: (tx: FunctionTx) => string[] } };
    const live = new LiveFunction(functionsOf<Declared>(page).query);
    await live.ready;
    responses.length = 0;
    for (let at = 0; at < 49; at += 1) await store.put(`users/${1001 + 2 * at}`, "unread");
    await store.put("users/1000", "read");
    await expect.poll(() => live.current.value?.[0], WAIT).toBe("read");
    expect(responses).toEqual([1]);
  });

  test.for([
    { reverse: false, inside: "n/0", beyond: "n/9" },
    { reverse: true, inside: "n/9", beyond: "n/0" },
  ])("ignores the keys beyond a page (reverse: $reverse)", async ({ reverse, inside, beyond }) => {
    const { store, live, runsAfter } = await follow(async (tx) => {
      const { entries } = await tx.list({ prefix: "n/" }, { limit: 1, reverse });
      return entries[0]?.key;
    });
    await store.txn({ do: [3, 4, 5, 6].map((number) => put(`n/${number}`, "")) });
    expect(await runsAfter(store.put(beyond, ""))).toBe(0);
    await store.put(inside, "");
    expect(live.current.value).toBe(inside);
  });

  test("recovers from the limit of reads when its range shrinks", async () => {
    const { store, live } = await follow(
      async (tx) => (await tx.list({ prefix: "a/" })).entries.length,
    );
    for (let key = 0; key < 13; key += 1) await store.put(`a/${key}`, "x".repeat(1_050_000));
    await expect.poll(() => live.current.error?.message, WAIT).toContain("8388608 bytes read");
    await store.delete({ prefix: "a/" });
    await expect.poll(() => live.current.value, WAIT).toBe(0);
  });

  test("follows a join to its new target", async () => {
    const { store, live, runsAfter } = await follow(async (tx) =>
      tx.get((await tx.get("to")) ?? "a"),
    );
    await store.put("to", "b");
    expect(await runsAfter(store.put("a", "former"))).toBe(0);
    await store.put("b", "present");
    expect(live.current.value).toBe("present");
  });

  test("keeps an equal result, also through a reconnect", async () => {
    const { cluster, store, live, runsAfter } = await follow((tx) => tx.count({ prefix: "n/" }));
    await store.put("n/1", "one");
    const before = live.current;
    expect(before.value).toBe(1);
    expect(await runsAfter(store.put("n/1", "two"))).toBe(1);
    cluster.member(0).cutClients();
    await store.put("other", "");
    expect(live.current).toBe(before);
  });

  test("coalesces the changes during a run, however many, also if its revision is compacted", async () => {
    let held = Promise.withResolvers<void>();
    held.resolve();
    const { cluster, live, run } = await follow(async (tx) => {
      await held.promise;
      return tx.count({ prefix: "n/" });
    });
    const writer = cluster.connect();
    for (const [round, compacts] of [false, true].entries()) {
      held = Promise.withResolvers();
      run.mockClear();
      await writer.put(`n/${round}`, "");
      await expect.poll(() => run.mock.calls.length, WAIT).toBe(1);
      for (let batch = 0; batch < 12; batch += 1) {
        await writer.txn({
          do: Array.from({ length: 100 }, (_, at) => put(`n/${round}/${batch}/${at}`, "")),
        });
      }
      const { revision } = await writer.put("other", "");
      if (compacts) await writer.compact(revision);
      held.resolve();
      await expect.poll(() => live.current.value, WAIT).toBe(1201 * (round + 1));
      expect(run).toHaveBeenCalledTimes(2);
    }
  });

  test("lets a write overtake the runs of a crowd", async () => {
    const { cluster, run, runsAfter } = await follow((tx) => tx.get("a"));
    const other = cluster.connect();
    const { revision } = await other.put("b", "");
    const call = { method: "run", name: "query", liveAt: revision } as const;
    const view = (at: number) => other.scope.client.call({ ...call, args: json().encode([at]) });
    const crowd = Promise.all(Array.from({ length: 400 }, (_, at) => view(at)));
    expect(await runsAfter(other.put("b", ""))).toBeLessThan(200);
    await crowd;
    expect(run).toHaveBeenCalledTimes(400);
  });

  test("reports a timeout, and recovers without a change of the data", async () => {
    const { store, live, run } = await follow((tx) => tx.get("a"), 100);
    run.mockReturnValue(new Promise(() => undefined));
    await store.put("a", "1");
    await expect.poll(() => live.current.error?.message, WAIT).toMatch(/timed out/);
    run.mockReset();
    await expect.poll(() => live.current.value, WAIT).toBe("1");
  });

  test("explains each mistake, and writes nothing", async () => {
    const { store, api } = await follow(() => "reads nothing");
    const writing = new LiveFunction(api.transfer, "ada", "grace", 1);
    await writing.ready;
    expect(writing.current.error?.message).toMatch(/readOnly: true/);
    expect(await store.count({ all: true })).toBe(0);
    expect(() => new LiveFunction(() => api.query())).toThrow(/a method of functionsOf/);
    await expect(new LiveFunction(api.clubNotes, "x".repeat(20_000)).ready).rejects.toThrow(
      /at most 16384 bytes/,
    );
    await using plain = await startTestCluster();
    const unserved = new LiveFunction(functionsOf<typeof club>(plain.connect()).clubNotes, "chess");
    await expect(unserved.ready).rejects.toThrow(/no live functions/);
  });
});

test("a watch of the range that a subscription has on the wire is refused as empty", async () => {
  const { store, api } = await follow(() => "reads nothing");
  const { key, rangeEnd } = encodeLiveRange({ method: "run", name: "query", args: utf8("[]") });
  const selector = { from: key, to: rangeEnd };
  await expect(store.watch(selector).ready).rejects.toThrow("watcher range is empty");
  expect(await api.query()).toBe("reads nothing");
});

test.for(["socket", "post"] as const)(
  "a test's client names its caller (%s)",
  async (transport) => {
    await using cluster = await startTestCluster({ functions: bank });
    const store = cluster.connect({ caller: { subject: "ada" }, transport });
    const [caller] = await functionsOf<typeof bank>(store).whoAmI();
    expect(caller).toEqual({ subject: "ada", tenant: "ada", isAdmin: false });
    expect(() => cluster.connect({ caller: "ada" as never })).toThrow(/subject: "ada"/);
  },
);

describe("two live functions and a live value, beside transfers", () => {
  const balance = defineFunction({
    readOnly: true,
    async run(tx, account: string) {
      if (tx.caller?.subject !== "ada") throw new Error("not ada");
      // Further transfers commit before this account is read.
      if (account === "b") await pause(20);
      return Number((await tx.get(`accounts/${account}`)) ?? OPENING_BALANCE);
    },
  });
  const functions = defineFunctions({ ...bank.definitions, balance });
  const ACCOUNTS = ["a", "b", "c"];
  const accountAt = (position: number): string => ACCOUNTS[position % 3] as string;

  /** Calls `render` with the three balances after each change. */
  function showBalances(page: Store<string>, render: (balances: number[]) => void): void {
    const api = functionsOf<typeof functions>(page);
    const a = new LiveFunction(api.balance, "a");
    const b = new LiveFunction(api.balance, "b");
    const c = new LiveValue(page.as(json<number>()), "accounts/c", { fallback: OPENING_BALANCE });
    const changed = (): void => render([a.current.value ?? 0, b.current.value ?? 0, c.current]);
    for (const view of [a, b, c]) view.subscribe(changed);
  }

  async function storedBalances(store: Store<string>): Promise<number[]> {
    const entries = await Promise.all(ACCOUNTS.map((account) => store.get(`accounts/${account}`)));
    return entries.map((entry) => Number(entry?.value ?? OPENING_BALANCE));
  }

  test("always show one revision", async () => {
    await using cluster = await startTestCluster({ functions, members: 3 });
    const renders: number[][] = [];
    const page = cluster.connect({ ordered: true, caller: { subject: "ada" }, to: [1] });
    showBalances(page, (balances) => renders.push(balances));
    await expect.poll(() => renders.at(-1), WAIT).toEqual(await storedBalances(page));
    renders.length = 0;
    const { transfer } = functionsOf<typeof functions>(cluster.connect());
    for (let round = 0; round < 2000 && renders.length < 20; round += 1) {
      await transfer(accountAt(round), accountAt(round + 1), 1 + (round % 7));
    }
    expect(renders.length).toBeGreaterThanOrEqual(20);
    const sums = renders.map((balances) => balances.reduce((sum, each) => sum + each));
    expect(new Set(sums)).toEqual(new Set([3 * OPENING_BALANCE]));
  });

  test("end at the store's state, under the faults of quorate/testing", async () => {
    await simulate(
      { seeds: 2 },
      async ({ store, start, heal }) => {
        let shown: number[] = [];
        let round = 0;
        start("page", async (own) => {
          showBalances(own.connect({ ordered: true, caller: { subject: "ada" } }), (balances) => {
            shown = balances;
          });
          await new Promise(() => undefined);
        });
        const writer = start("writer", async (own) => {
          while (round < 40) {
            round += 1;
            await functionsOf<typeof functions>(own.store).transfer(accountAt(round), "c", 1);
            await pause(500);
          }
        });
        await writer.done;
        await heal();
        await pause(60_000);
        expect(shown).toEqual(await storedBalances(store));
      },
      { functions },
    );
  });
});

test("an app's own live query that reads in a transaction doesn't wait for itself", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect({ ordered: true });
  // The client's timers stand still, so nothing would end such a wait.
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const watched = { prefix: "n/" };
  const read = async () => {
    await atomically(store, (tx) => tx.get("n/1"));
    return store.list(watched);
  };
  const live = new LiveRange({ store, name: "own", watched, read });
  await expect(live.ready).resolves.not.toThrow();
  live.close();
}, 10_000);

test("a live function whose first run hangs holds up no other", async () => {
  const gate = Promise.withResolvers<void>();
  let runs = 0;
  const { cluster, api, live } = await follow(async (tx) => {
    runs += 1;
    const isSecond = runs === 2;
    const value = await tx.get("key");
    if (isSecond) await gate.promise;
    return value;
  });
  const slow = new LiveFunction(api.query);
  await expect.poll(() => runs, WAIT).toBe(2);
  await cluster.connect().put("key", "new");
  await expect.poll(() => live.current.value, WAIT).toBe("new");
  gate.resolve();
  await slow.ready;
  expect(slow.current.value).toBe("new");
});
