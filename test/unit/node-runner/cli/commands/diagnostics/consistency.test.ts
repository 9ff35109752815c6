/**
 * The steps of `check consistency`, beside another writer and with clients that break a promise, and their report.
 * Its member runs in real time, because some tests set the clocks with vitest's fakes.
 *
 * @module-tag slow
 */
import { EventEmitter } from "node:events";
import { expect, onTestFinished, test, vi } from "vitest";
import { onInterrupts } from "../../../../../../node-runner/cli/commands/diagnostics/consistency/interrupts.ts";
import { LockHolders } from "../../../../../../node-runner/cli/commands/diagnostics/consistency/lock-holders.ts";
import { StepTally } from "../../../../../../node-runner/cli/commands/diagnostics/consistency/step-tally.ts";
import {
  historyStep,
  patiently,
  ttlStep,
  type Round,
} from "../../../../../../node-runner/cli/commands/diagnostics/consistency/steps.ts";
import { RpcError, rpcError } from "../../../../../../shared/api/errors.ts";
import type { Store } from "../../../../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../../../../shared/sdk/testing/index.ts";

type Tamper = (store: Store<string>, client: number) => Partial<Store<string>>;

/** Runs one round whose clients have these methods replaced. Each put causes another one elsewhere. */
async function round(tamper: Tamper, change?: (round: Round) => Partial<Round>) {
  const cluster = await startTestCluster();
  onTestFinished(() => cluster.stop());
  const root = cluster.connect();
  const clients = [1, 2].map((client) => {
    const store = cluster.connect().namespace("own/");
    const put: Store<string>["put"] = async (...values) => {
      await root.put("other", "");
      return store.put(...values);
    };
    const passed = { list: store.list.bind(store), txn: store.txn.bind(store) };
    return {
      ...passed,
      delete: store.delete.bind(store),
      put,
      ...tamper(store, client),
    } as unknown as Store<string>;
  });
  const options = { until: () => false, operationsEach: 100, pauseMilliseconds: 0 };
  const usual = { clients, watcher: root.namespace("own/"), ...options };
  return historyStep({ ...usual, ...change?.(usual) });
}

test("a store with other writers passes", async () => {
  const { count, ...rest } = await round(() => ({}));
  expect(count).toBeGreaterThan(100);
  expect(rest).toEqual({ failedCalls: 0 });
});

test("a round doesn't wait for all the timeouts of a client whose member is down", async () => {
  const othersEnded = Promise.withResolvers<void>();
  let calls = 0;
  const fail = async (): Promise<never> => {
    await othersEnded.promise;
    throw new RpcError("unavailable", "the member is down");
  };
  const result = await round((store, client) => {
    const methods = (["put", "list", "txn", "delete"] as const).map((name) => {
      const counted = (...values: unknown[]): unknown => {
        calls += 1;
        if (calls === 100) othersEnded.resolve();
        return Reflect.apply(store[name].bind(store), store, values);
      };
      return [name, client === 1 ? counted : fail];
    });
    return Object.fromEntries(methods) as Partial<Store<string>>;
  });
  expect(result).toEqual({ count: 100, failedCalls: 1 });
});

test("a watch that stays behind while reads succeed leaves a doubt", async () => {
  const { doubt } = await round(
    () => ({}),
    ({ watcher }) => {
      vi.spyOn(watcher, "watch").mockReturnValue(watcher.watch("never written"));
      return { operationsEach: 5, patienceMilliseconds: 0 };
    },
  );
  expect(doubt).toMatch(/a watch didn't deliver/);
});

test("a proxy that replays a read fails", async () => {
  const { violation } = await round((store) => {
    let first: ReturnType<Store<string>["list"]> | undefined;
    return { list: (...values) => (first ??= store.list(...values)) };
  });
  expect(violation).toMatch(/range .* was answered before it began/);
});

test("a proxy that acknowledges one write without passing it on fails", async () => {
  const { violation } = await round((store) => {
    let puts = 0;
    return { put: (key, value) => ((puts += 1) === 2 ? lose(store) : store.put(key, value)) };
  });
  expect(violation).toMatch(/put h\/|revision \d+/);
});

/** Responds like a put, with the revision that the next write will have. */
async function lose(store: Store<string>) {
  return { revision: (await store.list({ all: true })).revision + 1, previous: undefined };
}

test.for([
  ["two holders", 2, false, "two clients held the lock at once"],
  ["a falling token", 1, true, "the lock's token 1 followed 1"],
  ["a holder that knows of its loss", 2, true, undefined],
] as const)("the lock's check with %s", async ([, token, isLost, violation]) => {
  const holders = new LockHolders();
  const first = new AbortController();
  await holders.during({ token: 1, signal: first.signal }, () => {
    if (isLost) first.abort();
    return holders.during({ token, signal: new AbortController().signal }, async () => {});
  });
  expect(holders.violation).toBe(violation);
});

test.for([
  ["at once", 0, expect.stringContaining("a TTL of 5 s was gone after")],
  ["while this machine slept for a minute", 60_000, undefined],
] as const)("a key that expires %s", async ([, sleptMilliseconds, violation]) => {
  vi.useFakeTimers({ toFake: ["Date", "performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const get = async () => void vi.setSystemTime(Date.now() + sleptMilliseconds);
  const store = { put: async () => {}, get } as unknown as Store<string>;
  expect((await ttlStep(store, "key")).violation).toEqual(violation);
});

test.for([
  ["while every read succeeds", 0, "unknown"],
  ["after an outage, which restarts leases", 1, "ok"],
] as const)("a key that outlives its TTL by a minute %s", async ([, outages, result]) => {
  vi.useFakeTimers({ toFake: ["Date", "performance"] });
  onTestFinished(() => void vi.useRealTimers());
  let reads = 0;
  const get = async () => {
    vi.advanceTimersByTime(40_000);
    if ((reads += 1) <= outages) throw new RpcError("unavailable", "no leader");
    return { value: "" };
  };
  const tally = new StepTally("keys expired");
  await tally.add(Promise.resolve({ count: 1 }));
  await tally.add(ttlStep({ put: async () => {}, get } as unknown as Store<string>, "key"));
  expect(tally.finding.result).toBe(result);
});

test("an overloaded member is waited for", async () => {
  const attempt = vi.fn<() => Promise<string>>().mockResolvedValue("done");
  attempt.mockRejectedValueOnce(rpcError("requestTooManyRequests"));
  expect(await patiently(attempt)).toBe("done");
});

test.for([
  [
    "an outage",
    new RpcError("unavailable", "at https://edge"),
    "ok",
    "7 things; unchecked attempts: 1 unavailable",
  ],
  [
    "a revision that went back",
    new RpcError("dataLoss", ""),
    "failed",
    "the store has lost data (dataLoss)",
  ],
  ["a step without a verdict", { count: 0, doubt: "it gave up" }, "unknown", "it gave up"],
] as const)("the finding after a good step and %s", async ([, second, result, text]) => {
  const tally = new StepTally("things");
  await tally.add(Promise.resolve({ count: 7 }));
  await tally.add(second instanceof RpcError ? Promise.reject(second) : Promise.resolve(second));
  expect(tally.finding).toEqual({ result, text });
});

test("the Ctrl-C that npm forwards is not taken for a second one", () => {
  vi.useFakeTimers({ toFake: ["performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const signals = new EventEmitter();
  const seen: string[] = [];
  onInterrupts(signals, { first: () => seen.push("first"), later: () => seen.push("later") });
  // A signal without a listener would end the process.
  expect([signals.emit("SIGINT"), signals.emit("SIGINT")]).toEqual([true, true]);
  vi.advanceTimersByTime(1000);
  signals.emit("SIGINT");
  expect(seen).toEqual(["first", "later"]);
});
