/** Which live runs viewers share, and which they must not. */
import { describe, expect, expectTypeOf, onTestFinished, test, vi } from "vitest";
import { EMPTY, utf8 } from "../../../../shared/base/bytes.ts";
import type { RunPort } from "../../../../shared/functions/call.ts";
import { LiveSession, type StoreLink } from "../../../../shared/functions/live/live-session.ts";
import { SHARED_BYTES_MAX, SharedRuns } from "../../../../shared/functions/live/shared-runs.ts";
import { Scheduler } from "../../../../shared/functions/scheduler.ts";
import { RUNTIME_TIMERS } from "../../../../shared/functions/timers.ts";
import type { Admin } from "../../../../shared/sdk/client/functions/admin.ts";
import { decodeOutcome } from "../../../../shared/sdk/client/functions/outcome.ts";
import {
  LiveFunction,
  defineFunction,
  defineFunctions,
} from "../../../../shared/sdk/client/index.ts";
import { functionsOf, put, remove } from "../../../../shared/sdk/client/index.ts";
import type { FunctionTx, SharedTx } from "../../../../shared/sdk/client/index.ts";
import type { WatchListener } from "../../../../shared/transport/caller.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import type {
  LinkRequestOf,
  LinkResponse,
  LinkWatchResponse,
} from "../../../../shared/wire/link.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const WAIT = { timeout: 10_000, interval: 5 };
/** No shared run expires, however slow the machine is. */
const STILL = { ...RUNTIME_TIMERS, wallClock: () => 0 };
const VIEWER = { timers: STILL, takeTurn: async () => undefined };
const SUBJECTS = ["ada", "bob", "eve", "kim"];

const readOnly = <Result>(run: (tx: FunctionTx) => Result) =>
  defineFunction({ readOnly: true, run });

/** Each subject is a member, and follows the function. */
async function crowdOf<Result>(body: (tx: FunctionTx) => Result) {
  vi.useFakeTimers({ toFake: ["Date"] });
  onTestFinished(() => void vi.useRealTimers());
  const functions = defineFunctions({ view: readOnly(body) });
  const cluster = await startTestCluster({ functions, members: 1 });
  onTestFinished(() => cluster.stop());
  const store = cluster.connect();
  await store.txn({ do: SUBJECTS.map((subject) => put(`members/${subject}`, "yes")) });
  type Declared = { definitions: { view: (tx: FunctionTx) => unknown } };
  const seen = SUBJECTS.map((): unknown[] => []);
  for (const [position, subject] of SUBJECTS.entries()) {
    const page = cluster.connect({ caller: { subject } });
    const live = new LiveFunction(functionsOf<Declared>(page).view);
    live.subscribe(({ value, error }) => seen[position]?.push(error?.message ?? value));
    await live.ready;
  }
  const shown = () => seen.map((each) => each.at(-1));
  return { store, functions, seen, shown };
}

function guarded() {
  const note = vi.fn((tx: SharedTx, key: string) => tx.get(key));
  const check = vi.fn(async (tx: FunctionTx) => {
    if (!(await tx.get(`members/${tx.caller?.subject}`))) throw new Error("not a member");
    return tx.share(note, "note");
  });
  return { note, check };
}

describe("a crowd of viewers", () => {
  test("causes one run for each change if the function ignores its caller", async () => {
    const run = vi.fn((tx: FunctionTx) => tx.get("note"));
    const { store, shown } = await crowdOf(run);
    for (const text of ["one", "two", "three"]) {
      run.mockClear();
      await Promise.all([store.put("note", text), store.put("other", text)]);
      await expect.poll(shown, WAIT).toEqual(SUBJECTS.map(() => text));
      expect(run).toHaveBeenCalledOnce();
    }
  });

  test("causes one run of a shared part for each change, and no check", async () => {
    const { note, check } = guarded();
    const { store, shown, functions } = await crowdOf(check);
    for (const text of ["one", "two", "three"]) {
      await store.put("note", text);
      await expect.poll(shown, WAIT).toEqual(SUBJECTS.map(() => text));
    }
    // The first viewer has run the part by itself, and learns its name with one more check.
    expect([check.mock.calls.length, note.mock.calls.length]).toEqual([4 + 1, 2 + 3]);
    expectTypeOf(functionsOf<typeof functions>(store).view).returns.resolves.toEqualTypeOf<
      string | undefined
    >();
    await expect(functionsOf<typeof functions>(store).view()).rejects.toThrow("not a member");
    const [info] = await functionsOf<Admin>(store)["quorate.functions"]();
    expect(info?.count).toMatchObject({ runs: 5 + 4 + 1, errors: 1 });
  });

  test("never sends private data to the member that its transaction removes", async () => {
    const { store, seen, shown } = await crowdOf(guarded().check);
    await store.put("note", "public");
    await expect.poll(shown, WAIT).toEqual(SUBJECTS.map(() => "public"));
    await store.txn({ do: [put("note", "secret"), remove("members/eve")] });
    await expect.poll(shown, WAIT).toEqual(["secret", "secret", "not a member", "secret"]);
    expect(seen[2]).not.toContain("secret");
  });

  const PERSONAL: Record<string, (tx: FunctionTx) => Promise<unknown>> = {
    "after its reads": async (tx) => `${await tx.get("note")} ${tx.caller?.subject}`,
    "in an argument of its part": (tx) => tx.share(signed, tx.caller?.subject),
    "in a closure": (tx) => tx.share((shared) => signed(shared, tx.caller?.subject)),
    "in a closure that uses the outer transaction": (tx) =>
      tx.share(() => signed(tx, tx.caller?.subject)),
    "only once there is a note": async (tx) =>
      (await tx.get("note")) === undefined ? "" : signed(tx, tx.caller?.subject),
    "in its result's toJSON": async (tx) => {
      const note = await tx.get("note");
      return { toJSON: () => `${note} ${tx.caller?.subject}` };
    },
  };
  async function signed(tx: SharedTx, subject: string | undefined): Promise<string> {
    return `${await tx.get("note")} ${subject}`;
  }

  test.for(Object.entries(PERSONAL))("shares no run that uses its caller %s", async ([, body]) => {
    const { store, shown } = await crowdOf(body);
    for (const text of ["one", "two"]) {
      await store.put("note", text);
      await expect.poll(shown, WAIT).toEqual(SUBJECTS.map((subject) => `${text} ${subject}`));
    }
  });
});

test("a check runs again if its watch lags behind the shared part's change, or after a minute", async () => {
  let skipped = 0;
  const requests: LinkRequestOf<"run">[] = [];
  const watches: WatchListener[] = [];
  const [member, note] = ["member", "note"].map((key) => ({ key: utf8(key), rangeEnd: EMPTY }));
  const link = {
    async call(request: LinkRequestOf<"run">) {
      requests.push(request);
      const header = { revision: request.liveAt || 1 };
      const shared = { sharedPart: utf8("part"), checked: request.sharedPart ? [] : [member] };
      return { header, outcome: utf8("{}"), reads: [member, note], ...shared };
    },
    async watch(_create: unknown, listener: WatchListener) {
      watches.push(listener);
      return { close() {} };
    },
  };
  const tell = (stream: number, revision: number, key?: string) => {
    const events = key === undefined ? [] : [{ kv: { key: utf8(key), modRevision: revision } }];
    watches[stream]?.response({ header: { revision }, events } as unknown as LinkWatchResponse);
  };
  const host = {
    timers: { ...RUNTIME_TIMERS, now: () => skipped },
    admit: (call: LinkRequestOf<"run">) => call,
    release() {},
  };
  const session = new LiveSession(link as unknown as StoreLink, host);
  session.subscribe({ method: "run", name: "view", args: EMPTY }, { response() {}, end() {} });
  await expect.poll(() => watches, WAIT).toHaveLength(2);
  tell(0, 2);
  tell(1, 2, "note");
  await expect.poll(() => requests, WAIT).toHaveLength(2);
  tell(1, 3, "note");
  await expect.poll(() => requests, WAIT).toHaveLength(3);
  for (const [revision, milliseconds] of [
    [4, 59_000],
    [5, 60_000],
    [6, 61_000],
  ] as const) {
    skipped = milliseconds;
    tell(0, revision);
    tell(1, revision, "note");
    await expect.poll(() => requests, WAIT).toHaveLength(revision);
  }
  const checkedAt = requests.filter(({ sharedPart }) => !sharedPart).map(({ liveAt }) => liveAt);
  expect(checkedAt).toEqual([0, 3, 5]);
});

test("only runs of one store, history, credentials and masking of errors are shared", async () => {
  await using cluster = await startTestCluster({ members: 1 });
  const store = cluster.connect();
  const { revision } = await store.put("note", "");
  let runs = 0;
  const functions = defineFunctions({ view: readOnly(() => (runs += 1)) });
  const options = { scheduler: new Scheduler(), timers: STILL };
  const [runner, other] = [functions.serve(options), functions.serve(options)];
  const runOf = async (host = runner, more: object = {}, credentials?: object) => {
    const port: RunPort = {
      timeoutMilliseconds: 10_000,
      credentials,
      call: (read) => store.scope.client.call(read) as Promise<LinkResponse>,
    };
    const request = { method: "run", name: "view", args: utf8("[]"), liveAt: revision } as const;
    return decodeOutcome((await host.run({ ...request, ...more }, port)).outcome);
  };
  expect([await runOf(), await runOf()]).toEqual([1, 1]);
  expect(await runOf(other)).toBe(2);
  expect(await runOf(runner, {}, { token: "reader" })).toBe(3);
  expect(await runOf(runner, { caller: { subject: "ada", isAdmin: false } })).toBe(4);
  expect(await runOf(runner, { args: utf8("[1]") })).toBe(5);
  expect(await runOf(runner, { liveAt: undefined })).toBe(6);
  runner.stateReplaced();
  expect(await runOf(runner, { sharedPart: utf8("of another release") })).toBe(7);
  expect(options.scheduler.reservedBytes).toBe(0);
});

test("shared responses stay within their budget, and a failed run is led by a waiter", async () => {
  const runs = new SharedRuns();
  const header = { revision: 1, raftTerm: 1 };
  const run = vi.fn(async () => ({ method: "run", header, outcome: new Uint8Array(1e6) }) as const);
  for (let key = 0; key < 10; key += 1) await runs.share(String(key), VIEWER, run);
  expect(runs.bytes).toBeGreaterThan(SHARED_BYTES_MAX / 2);
  expect(runs.bytes).toBeLessThanOrEqual(SHARED_BYTES_MAX);
  run.mockClear().mockRejectedValueOnce(new Error("the leader's socket has closed"));
  const all = await Promise.allSettled(SUBJECTS.map(() => runs.share("key", VIEWER, run)));
  expect(all.filter(({ status }) => status === "rejected")).toHaveLength(1);
  expect(run).toHaveBeenCalledTimes(2);
});

test("a viewer that waits for its turn keeps no response beyond the budget", async () => {
  const runs = new SharedRuns();
  const header = { revision: 1, raftTerm: 1 };
  const run = vi.fn(async () => ({ method: "run", header, outcome: new Uint8Array(1e6) }) as const);
  const turn = Promise.withResolvers<void>();
  const first = await runs.share("first", VIEWER, run);
  const waiting = runs.share("first", { ...VIEWER, takeTurn: () => turn.promise }, run);
  for (let key = 0; key < 5; key += 1) await runs.share(String(key), VIEWER, run);
  turn.resolve();
  expect((await waiting).outcome === first.outcome).toBe(false);
});

test("checks that wait for their shared part keep their reads within the scheduler's budget", async () => {
  await using cluster = await startTestCluster({ members: 1 });
  const store = cluster.connect();
  const { revision } = await store.put("note", "");
  const mayEnd = Promise.withResolvers<void>();
  const part = vi.fn(() => mayEnd.promise);
  let checks = 0;
  const view = readOnly(async (tx) => {
    await tx.get(String(tx.caller?.subject).padEnd(100_000));
    checks += 1;
    return tx.share(part);
  });
  const runner = defineFunctions({ view }).serve({ scheduler: new Scheduler(), timers: STILL });
  const port: RunPort = {
    timeoutMilliseconds: 30_000,
    call: (read) => store.scope.client.call(read) as Promise<LinkResponse>,
  };
  const request = { method: "run", name: "view", args: utf8("[]"), liveAt: revision } as const;
  const running = Array.from({ length: 25 }, (_, at) =>
    runner.run(
      { ...request, caller: { subject: `user-${at}`, tenant: undefined, isAdmin: false } },
      port,
    ),
  );
  await expect.poll(() => checks, WAIT).toBeGreaterThanOrEqual(25);
  mayEnd.resolve();
  // The others have run the part themselves, within their own reservations.
  const waited = (await Promise.all(running)).filter(({ sharedPart }) => sharedPart);
  expect(waited).toHaveLength(20);
});

test("a call gets the shared part's result, and each misuse of tx.share is explained", async () => {
  const get = (tx: SharedTx, key: string) => tx.get(key);
  const functions = defineFunctions({
    plain: readOnly((tx) => tx.share(get, "note")),
    writing: (tx) => tx.share(get, "note"),
    deciding: readOnly(async (tx) => ((await tx.share(get, "member")) ? "secret" : "")),
    peeking: readOnly((tx) => tx.share((shared) => (shared as FunctionTx).caller)),
    large: readOnly((tx) => tx.share(get, "x".repeat(20_000))),
  });
  await using cluster = await startTestCluster({ functions, members: 1 });
  const store = cluster.connect();
  await store.put("note", "text");
  const api = functionsOf<typeof functions>(store);
  expect(await api.plain()).toBe("text");
  await expect(api.writing()).rejects.toThrow("must be readOnly");
  await expect(api.deciding()).rejects.toThrow("can only be returned");
  await expect(api.peeking()).rejects.toThrow("has no tx.caller");
  await expect(api.large()).rejects.toThrow("at most 16384 bytes");
});
