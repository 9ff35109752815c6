/** The order of writes that don't await each other: on any socket, and with `ordered`. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { pause } from "../../../../shared/base/time/timers.ts";
import { connect, defineFunctions, functionsOf } from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import { inVirtualTime, PageNetwork } from "../../../support/clients/page-network.ts";
import { failureOf } from "../../../support/failure-of.ts";

const ROUND_TRIP = 40;

const functions = defineFunctions({
  async append(tx, text: string, milliseconds = 0) {
    if (milliseconds > 0) await pause(milliseconds);
    tx.put("log", `${(await tx.get("log")) ?? ""}${text}`);
  },
});

const valueOf = async (store: Store<string>, key: string) => (await store.get(key))?.value;

async function roundTripsOf(count: number, call: (position: number) => Promise<unknown>) {
  const start = performance.now();
  await Promise.all(Array.from({ length: count }, (_, position) => call(position)));
  return Math.round((performance.now() - start) / ROUND_TRIP);
}

describe("a socket", () => {
  test("applies writes in order, once, from before, during and after an outage", () =>
    inVirtualTime(async (cluster) => {
      const network = new PageNetwork(cluster);
      const store = network.connect();
      const { revision: first } = await store.put("card", "");
      const writes = [];
      for (let version = 0; version < 40; version += 1) {
        // One write loses its request, and one its response.
        if (version === 4) network.fail(2000);
        writes.push(store.put("card", `v${version}`));
        await pause(version < 4 ? 15 : 100);
      }
      const revisions = (await Promise.all(writes)).map(({ revision }) => revision - first - 1);
      expect(revisions).toEqual([...writes.keys()]);
    }));

  test("lets no write pass one whose response the member must first measure", () =>
    inVirtualTime(async (cluster) => {
      const store = cluster.connect();
      const clear = () => store.delete({ prefix: "a" }, { previous: true });
      await Promise.all([clear(), store.put("a1", ""), clear(), store.put("a2", "")]);
      expect((await store.list({ prefix: "a" })).entries.map(({ key }) => key)).toEqual(["a2"]);
    }));

  test("of a server pipelines its writes and function calls", () =>
    inVirtualTime(
      async (cluster) => {
        const store = new PageNetwork(cluster).connect();
        await store.get("a");
        expect(await roundTripsOf(50, () => store.increment("a"))).toBe(1);
        expect(await roundTripsOf(5, () => functionsOf<typeof functions>(store).append("."))).toBe(
          1,
        );
      },
      { functions },
    ));
});

describe("an ordered client", () => {
  test.each(["socket", "post"] as const)(
    "keeps the order of all kinds of writes (%s)",
    (transport) =>
      inVirtualTime(
        async (cluster) => {
          const network = new PageNetwork(cluster);
          const store = network.connect({ ordered: true, transport });
          const api = functionsOf<typeof functions>(store);
          const filler = Array.from({ length: 130 }, (_, key) => [`${key}`, ""] as const);
          const writes: Promise<unknown>[] = [api.append("lost"), store.delete("log")];
          writes.push(store.putMany([...filler, ["log", ">"]]));
          for (const letter of "abcd") {
            writes.push(store.update("log", (log) => `${log}${letter}`));
            writes.push(api.append(letter.toUpperCase()));
            if (letter === "b") network.fail(3000);
            await pause(400);
          }
          await Promise.all(writes);
          expect(await valueOf(store, "log")).toBe(">aAbBcCdD");
        },
        { functions },
      ),
  );

  test("sends its writes at once, 256 at a time", () =>
    inVirtualTime(async (cluster) => {
      const store = new PageNetwork(cluster).connect({ ordered: true });
      await store.get("a");
      expect(await roundTripsOf(50, () => store.increment("a"))).toBe(1);
      expect(await roundTripsOf(600, (key) => store.put(`${key}`, ""))).toBe(3);
    }));

  test("outlasts its timeout while the queue moves", () =>
    inVirtualTime(
      async (cluster) => {
        const store = new PageNetwork(cluster).connect({ ordered: true, timeoutMilliseconds: 500 });
        const api = functionsOf<typeof functions>(store);
        await Promise.all("abcdefghij".split("").map((letter) => api.append(letter, 200)));
        expect(await valueOf(store, "log")).toBe("abcdefghij");
      },
      { functions },
    ));

  test("outlasts its timeout with calls that wait in the client for their turn", () =>
    inVirtualTime(async (cluster) => {
      const store = new PageNetwork(cluster).connect({ ordered: true, timeoutMilliseconds: 500 });
      const updates = Array.from({ length: 15 }, () => store.update("a", (a) => `${a ?? ""}.`));
      const start = performance.now();
      await Promise.all([...updates, store.put("b", "")]);
      expect(performance.now() - start).toBeGreaterThan(500);
      expect(await valueOf(store, "a")).toHaveLength(15);
    }));

  test.each([true, false])("counts its pending calls, with warnBeforeUnload: %s", (warns) =>
    inVirtualTime(async (cluster) => {
      const page = new EventTarget();
      vi.stubGlobal("document", {});
      vi.stubGlobal("addEventListener", page.addEventListener.bind(page));
      vi.stubGlobal("removeEventListener", page.removeEventListener.bind(page));
      onTestFinished(() => void vi.unstubAllGlobals());
      const mayClose = () => page.dispatchEvent(new Event("beforeunload", { cancelable: true }));
      const store = new PageNetwork(cluster).connect(warns ? {} : { warnBeforeUnload: false });
      const { connection } = store;
      const counts = new Set<number>();
      connection.pendingListeners.add(() => counts.add(connection.pendingCalls));
      const refused = failureOf(store.put("b", "", { lease: 7n }));
      const calls = [store.get("a"), refused, store.update("a", () => "1")];
      await pause(1);
      expect([connection.pendingCalls, mayClose()]).toEqual([2, !warns]);
      await Promise.all(calls);
      expect([[...counts], mayClose()]).toEqual([[2, 1, 0], true]);
    }),
  );

  test("fails its whole queue within the timeout of an outage, and then goes on", () =>
    inVirtualTime(async (cluster) => {
      const network = new PageNetwork(cluster);
      const store = network.connect({ ordered: true, timeoutMilliseconds: 1000 });
      network.fail(1100);
      const errors = await Promise.all(["1", "2", "3"].map((v) => failureOf(store.put("a", v))));
      expect(errors.map(({ outcome }) => outcome)).toEqual(["none", "none", "none"]);
      await pause(1000);
      await store.create("a", "4");
    }));

  test("drops a queued write that is cancelled or times out, and the next one still waits", () =>
    inVirtualTime(async (cluster) => {
      const store = new PageNetwork(cluster).connect({ ordered: true });
      const slow = store.update("a", () => pause(500).then(() => "first"));
      const cancelled = failureOf(store.put("b", "", { signal: AbortSignal.timeout(10) }));
      const late = failureOf(store.put("b", "", { timeoutMilliseconds: 100 }));
      await Promise.all([slow, store.put("a", "last")]);
      expect(await cancelled).toMatchObject({ status: "canceled", outcome: "none" });
      expect(await late).toMatchObject({ status: "deadlineExceeded", outcome: "none" });
      expect([await valueOf(store, "a"), await valueOf(store, "b")]).toEqual(["last", undefined]);
    }));

  test("lets a transaction wait for its turn for its own timeout", () =>
    inVirtualTime(async (cluster) => {
      const network = new PageNetwork(cluster);
      const store = network.connect({ ordered: true, timeoutMilliseconds: 1000 });
      const patient = { timeoutMilliseconds: 30_000 };
      network.fail(3000);
      await Promise.all([store.put("a", "1", patient), store.update("a", () => "2", patient)]);
      const slow = store.update("a", () => pause(500).then(() => "3"));
      const hasty = store.putMany([["b", ""]], { timeoutMilliseconds: 200 });
      expect(await failureOf(hasty)).toMatchObject({ status: "deadlineExceeded", outcome: "none" });
      await slow;
    }));

  test("doesn't deadlock if a transaction awaits a call of the same client", () =>
    inVirtualTime(async (cluster) => {
      const store = cluster.connect({ ordered: true });
      await store.update("outer", async () => (await store.update("inner", () => "done")).value);
      expect(await valueOf(store, "outer")).toBe("done");
    }));

  test("sends no queued write as the next user", () =>
    inVirtualTime(async (cluster) => {
      const store = new PageNetwork(cluster).connect({ ordered: true });
      const writes = [store.put("a", ""), store.update("b", () => ""), store.putMany([["c", ""]])];
      const failures = Promise.all(writes.map((write) => failureOf(write)));
      store.signIn({});
      for (const { status } of await failures) expect(status).toBe("canceled");
      expect(await store.count({ all: true })).toBe(0);
    }));

  test("is the default only in a web page", () => {
    const isOrdered = (ordered?: boolean): boolean =>
      connect({ edge: "http://127.0.0.1", ordered }).scope.client.inTurn !== undefined;
    expect(isOrdered()).toBe(false);
    vi.stubGlobal("document", {});
    onTestFinished(() => void vi.unstubAllGlobals());
    expect([isOrdered(), isOrdered(false)]).toEqual([true, false]);
    expect(() => isOrdered("no" as never)).toThrow("ordered must be true or false");
  });
});

test("an ordered transaction keeps its turn while another client of the process contends for its key", async () => {
  await inVirtualTime(async (cluster) => {
    const [page, other] = [cluster.connect({ ordered: true }), cluster.connect()];
    let runs = 0;
    // Its first run conflicts, so its slow second run is at the front of the process's queue.
    const slow = other.update("note", async () => {
      runs += 1;
      await (runs === 1 ? other.put("note", "conflict") : pause(runs === 2 ? 5000 : 0));
      return "other";
    });
    await pause(1000);
    expect(runs).toBe(2);
    const [older, newer] = await Promise.all([
      page.update("note", () => "older"),
      page.put("note", "newer"),
    ]);
    expect(older.revision).toBeLessThan(newer.revision);
    await slow;
  });
});
