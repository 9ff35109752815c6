/** Calls that the scheduler makes wait, or abandons, with a member that is reached over a link. */
import { expect, onTestFinished, test, vi } from "vitest";
import { utf8 } from "../../../shared/base/bytes.ts";
import type { RunPort } from "../../../shared/functions/call.ts";
import { RUN_BYTES_MAX, Scheduler } from "../../../shared/functions/scheduler.ts";
import { RUNTIME_TIMERS } from "../../../shared/functions/timers.ts";
import { decodeOutcome } from "../../../shared/sdk/client/functions/outcome.ts";
import {
  atomically,
  collection,
  defineFunction,
  defineFunctions,
  defineJob,
} from "../../../shared/sdk/client/index.ts";
import { RateLimiter, bytes, functionsOf, json, schema } from "../../../shared/sdk/client/index.ts";
import type { FunctionTx } from "../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { LinkRequest, LinkResponse } from "../../../shared/wire/link.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

const LARGE = "x".repeat(1_200_000);
/** A clock that stands still, so that no call times out on a slow machine. */
const STILL = { now: () => 0, wallClock: () => 0, after: () => () => {} };

async function hostOf(body: (tx: FunctionTx) => unknown, timers = RUNTIME_TIMERS) {
  const cluster = await startTestCluster({ members: 1 });
  onTestFinished(() => cluster.stop());
  // The port's client has a clock that runs, so its timeout must not end a call while `STILL` stands.
  const store = cluster.connect(timers === STILL ? { timeoutMilliseconds: 600_000 } : {});
  await store.put("large/1", LARGE);
  const scheduler = new Scheduler();
  const run = vi.fn(body);
  // The budget of encoding follows the time limit, and the least one is reached soonest.
  const definition = defineFunction({ run, timeoutMilliseconds: timers === STILL ? 2000 : 5000 });
  const runner = defineFunctions({ run: definition }).serve({ scheduler, timers });
  /** The bytes of each response, or "refused". */
  const responses: (number | "refused")[] = [];
  const send = async (request: LinkRequest): Promise<LinkResponse> => {
    const calling = store.scope.client.call(request) as Promise<LinkResponse>;
    const response = await calling.catch((error: unknown) => {
      responses.push("refused");
      throw error;
    });
    const results = response.method === "txn" ? response.results : [];
    const kvs =
      "kvs" in response ? response.kvs : results.flatMap((each) => Object(each).result?.kvs ?? []);
    responses.push(kvs.reduce((sum, { value }) => sum + value.length, 0));
    return response;
  };
  const call = async (timeoutMilliseconds = 20_000) => {
    const port: RunPort = { timeoutMilliseconds, call: send };
    const { outcome } = await runner.run({ method: "run", name: "run", args: utf8("[]") }, port);
    return decodeOutcome(outcome);
  };
  /** Another caller takes all the memory for large runs. Returns the function that frees it. */
  const occupy = (): (() => void) => {
    const times = { arrivedAt: Date.now(), timeoutMilliseconds: 60_000 };
    const ticket = scheduler.admit({ caller: "other", isLive: false, argumentBytes: 2, ...times });
    void scheduler.reserve(ticket, RUN_BYTES_MAX);
    return () => scheduler.leave(ticket);
  };
  return { store, scheduler, run, call, occupy, responses };
}

const READS: Readonly<Record<string, (tx: FunctionTx) => Promise<unknown>>> = {
  "a get": (tx) => tx.get("large/1"),
  "several gets": (tx) => Promise.all([tx.get("large/0"), tx.get("large/1")]),
  "a listing": (tx) => tx.list({ prefix: "large/" }),
};

test.for(Object.entries(READS))("%s takes one trip while memory is free", async ([, read]) => {
  const { call, responses } = await hostOf((tx) => read(tx).then(() => "read"));
  expect(await call()).toBe("read");
  expect(responses.slice(0, -1)).toEqual([LARGE.length]);
});

test.for(Object.entries(READS))("%s gets no result that it has no memory for", async ([, read]) => {
  const { call, occupy, responses, run, store, scheduler } = await hostOf(async (tx) => {
    tx.put(
      "outcome",
      await read(tx).then(
        () => "read",
        () => "the function caught an error",
      ),
    );
  });
  const free = occupy();
  const calling = call();
  await expect.poll(() => responses.length).toBeGreaterThan(2);
  expect(new Set(responses)).toEqual(new Set(["refused"]));
  free();
  await calling;
  expect(await store.get("outcome")).toMatchObject({ value: "read", version: 1 });
  expect([run.mock.calls.length, scheduler.reservedBytes]).toEqual([2, 0]);
});

test("a run that has no memory for its writes commits none of them", async () => {
  const { call, occupy, run, store } = await hostOf((tx) => {
    tx.put("written/small", "");
    tx.put("written/large", LARGE);
  });
  const free = occupy();
  const calling = call();
  await expect.poll(() => run.mock.results[0]?.type).toBe("return");
  free();
  await calling;
  const { entries } = await store.list({ prefix: "written/" });
  expect([run.mock.calls.length, entries.map(({ version }) => version)]).toEqual([2, [1, 1]]);
});

test.for([true, false])(
  "a write after the function's return is not lost either (beside another: %s)",
  async (hasOther) => {
    const { call, occupy, run, store } = await hostOf((tx) => {
      if (hasOther) tx.put("written/small", "");
      void (async () => {
        for (let microtask = 0; microtask < 14; microtask += 1) await Promise.resolve();
        tx.put("written/large", LARGE);
      })();
    });
    const free = occupy();
    const calling = call();
    await expect.poll(() => run.mock.calls.length).toBe(1);
    free();
    await calling;
    expect(await store.count({ prefix: "written/" })).toBe(hasOther ? 2 : 1);
  },
);

test("an abandoned run's code gets no error, which Node would take for unhandled", async () => {
  const errors: unknown[] = [];
  const load = async (tx: FunctionTx): Promise<void> => {
    await tx.get("large/1");
    tx.put("loaded", LARGE);
  };
  const { call, occupy, responses } = await hostOf(async (tx) => {
    const later = new Promise((resolve) => setTimeout(resolve, 20)).then(() => load(tx));
    await Promise.all([load(tx), later].map((each) => each.catch((error) => errors.push(error))));
  });
  const free = occupy();
  const calling = call();
  await expect.poll(() => responses.length).toBeGreaterThan(2);
  free();
  await calling;
  expect(errors).toEqual([]);
});

test("a function that its wait has left too little time records no failure", async () => {
  const { call, occupy, responses, run } = await hostOf(async (tx) => {
    tx.put("written", LARGE);
    await new Promise(() => undefined);
  });
  const free = occupy();
  const calling = call(3000);
  await expect.poll(() => run.mock.calls.length).toBe(1);
  free();
  await expect(calling).rejects.toMatchObject({ code: "requestTooManyRequests", outcome: "none" });
  expect(responses).toEqual([]);
});

test("overwriting one key takes the memory of one key", async () => {
  const { call } = await hostOf((tx) => {
    for (let write = 0; write < 60_000; write += 1) tx.put("key", write % 2 === 0 ? "a" : "bb");
    return "done";
  });
  expect(await call()).toBe("done");
});

const MEBIBYTE = new Uint8Array(2 ** 20);
const blobs = collection("blobs/", { codec: bytes });
const sized = collection("sized/", {
  codec: bytes,
  indexes: { bySize: { key: (blob) => blob.length, idsOnly: true } },
});

async function repeat(times: number, step: () => unknown): Promise<void> {
  for (let done = 0; done < times; done += 1) await step();
}

/** Each step handles a mebibyte or more, and keeps no more than the step before. */
const REPEATED: Readonly<Record<string, (tx: FunctionTx) => unknown>> = {
  "an overwrite": (tx) => tx.as(bytes).put("key", MEBIBYTE),
  "a put and a delete": (tx) => {
    tx.as(bytes).put("key", MEBIBYTE);
    tx.delete("key");
  },
  "a read of the run's own write": (tx) => tx.as(bytes).get("own"),
  "a read in a new view": (tx) => tx.as(bytes).get("large/1"),
  "a listing": (tx) => tx.list({ prefix: "large/" }),
  "an update of a record": (tx) => blobs.in(tx).update("1", () => MEBIBYTE),
};

/** Leaves a run about 30 MiB of encoding. That is cheap, because Node doesn't copy a listed value. */
function spendMostWork(tx: FunctionTx): Promise<void> {
  return repeat(420, () => tx.list({ prefix: "large/" }));
}

test.for(Object.entries(REPEATED))("%s can be repeated only up to a limit", async ([, step]) => {
  let times = 40;
  const { call, store } = await hostOf(async (tx) => {
    await spendMostWork(tx);
    tx.as(bytes).put("own", MEBIBYTE);
    await repeat(times, () => step(tx)).catch(() => undefined);
    tx.delete("own");
    tx.put("times", `${times}`);
  }, STILL);
  await expect(call()).rejects.toThrow(/536870912 bytes of encoding and decoding: read and write/);
  expect(await store.get("times")).toBeUndefined();
  times = 2;
  await call();
  expect(await store.get("times")).toMatchObject({ value: "2" });
});

test("a query of an ID-only index is charged for the records that it returns again", async () => {
  const { call, store } = await hostOf(async (tx) => {
    await spendMostWork(tx);
    const records = sized.in(tx);
    await repeat(40, () => records.query("bySize").first());
  }, STILL);
  await sized.in(store).put("1", MEBIBYTE);
  await expect(call()).rejects.toThrow("536870912 bytes of encoding and decoding");
});

test("a loop over a query gives the app no error when it passes the limit", async () => {
  const seen = vi.fn();
  const { call } = await hostOf(async (tx) => {
    await spendMostWork(tx);
    const records = blobs.in(tx);
    for (let id = 0; id < 400; id += 1) await records.put(`${id}`.padEnd(500), new Uint8Array());
    const begin = () => records.all()[Symbol.asyncIterator]().next().catch(seen);
    await Promise.all(Array.from({ length: 200 }, begin));
  }, STILL);
  await expect(call()).rejects.toThrow("536870912 bytes of encoding and decoding");
  expect(seen).not.toHaveBeenCalled();
});

// The padding moves the charge that passes the limit, among the limiter's reads and writes.
test.for([0, 1, 2, 3, 4, 5])("nor does a rate limiter (padding %i)", async (padding) => {
  const seen = vi.fn();
  const caller = "c".repeat(20_000);
  const { call } = await hostOf(async (tx) => {
    await spendMostWork(tx);
    tx.as(bytes).put("padding", new Uint8Array(padding * 15_000));
    const limiter = new RateLimiter(tx, "api", { limit: 1, windowMilliseconds: 86_400_000 });
    await repeat(2000, () => limiter.take(caller).catch(seen));
  }, STILL);
  await expect(call()).rejects.toThrow("536870912 bytes of encoding and decoding");
  expect(seen).not.toHaveBeenCalled();
});

test.each([
  { cause: "a longer window", windowMilliseconds: 86_400_000, ahead: 0, isAllowed: true },
  { cause: "a clock that is ahead", windowMilliseconds: 60_000, ahead: 120_000, isAllowed: false },
])(
  "a function's rate limiter recognizes $cause",
  async ({ windowMilliseconds, ahead, isAllowed }) => {
    const { call, store } = await hostOf((tx) =>
      new RateLimiter(tx, "api", { limit: 1, windowMilliseconds: 60_000 }).take("ada"),
    );
    vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + ahead });
    const taking = new RateLimiter(store, "api", { limit: 1, windowMilliseconds }).take("ada");
    vi.useRealTimers();
    await taking;
    expect(await call()).toMatchObject({ allowed: isAllowed });
  },
);

test("a record of a mebibyte can be rewritten a dozen times", async () => {
  const { call } = await hostOf(async (tx) => {
    await repeat(12, () => blobs.in(tx).update("1", () => MEBIBYTE));
    return "done";
  }, STILL);
  expect(await call()).toBe("done");
});

test("a record can be updated thousands of times", async () => {
  const counters = collection("counters/", {
    codec: json<{ count: number; note: string }>(),
    indexes: { byNote: (counter) => counter.note.length },
  });
  const note = "x".repeat(1000);
  const { call, store } = await hostOf(
    (tx) =>
      repeat(2000, () =>
        counters.in(tx).update("1", (old) => ({ count: (old?.count ?? 0) + 1, note })),
      ),
    STILL,
  );
  await call();
  expect(await counters.in(store).get("1")).toMatchObject({ count: 2000 });
});

test("a run after a conflict may encode as much as the first", async () => {
  const { call, run, store } = await hostOf(async (tx) => {
    if ((await tx.get("contended")) === undefined) await store.put("contended", "");
    await spendMostWork(tx);
    tx.put("key", "");
  });
  await call();
  expect(run).toHaveBeenCalledTimes(2);
});

test("records that wait for their turn count as memory", async () => {
  const { call } = await hostOf((tx) =>
    Promise.all(Array.from({ length: 70 }, () => blobs.in(tx).put("1", MEBIBYTE))),
  );
  await expect(call()).rejects.toThrow("62914560 bytes of memory");
});

test.for(["argument", "value", "record", "job"] as const)(
  "a schema never gets a caller's %s whose issues might not fit the memory",
  async (name) => {
    const validate = vi.fn((value: unknown) => ({ value }));
    const anything = { "~standard": { version: 1, vendor: "test", validate } } as const;
    const codec = schema(anything);
    const lists = collection("lists/", { codec });
    const sort = defineJob({ codec, run: () => undefined });
    const functions = defineFunctions({
      sort,
      argument: defineFunction({ args: [anything], run: (_tx, _list) => undefined }),
      value: (tx: FunctionTx, list: unknown) => tx.as(codec).put("list", list),
      record: (tx: FunctionTx, list: unknown) => lists.in(tx).put("1", list),
      job: (tx: FunctionTx, list: unknown) => tx.addJob(sort, list),
    });
    await using cluster = await startTestCluster({ members: 1, functions });
    const call = functionsOf<typeof functions>(cluster.connect())[name];
    await expect(call(Array.from({ length: 150_000 }, () => 0))).rejects.toThrow("bytes of memory");
    expect(validate.mock.calls.length).toBe(0);
  },
);

test("an endless loop of writes ends, although its stopped run drops them", async () => {
  let writes = 0;
  const { call } = await hostOf((tx) => {
    for (; writes < 200_000; writes += 1) tx.put(`written/${writes}`, "");
  });
  await expect(call()).rejects.toThrow("62914560 bytes of memory");
  expect(writes).toBeLessThanOrEqual(100_000);
});

test("a caller's share of calls that only wait run all at once", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const { call, run } = await hostOf(() => promise, STILL);
  const calls = Array.from({ length: 1600 }, () => call());
  await expect.poll(() => run.mock.calls.length).toBe(1600);
  resolve();
  await Promise.all(calls);
});

test("a call that gets no memory in time has had no effect, and may be retried", async () => {
  const { call, occupy, scheduler } = await hostOf((tx) => tx.put("written", LARGE));
  const free = occupy();
  await expect(call(200)).rejects.toMatchObject({
    message: expect.stringContaining("share 77594624 bytes of memory"),
    code: "requestTooManyRequests",
    outcome: "none",
  });
  free();
  expect(scheduler.reservedBytes).toBe(0);
});

test("a client's own transaction stops at the size of a commit too, and commits nothing", async () => {
  const { store } = await hostOf(() => undefined);
  let buffered = 0;
  const careless = atomically(store, (tx) => {
    try {
      for (; buffered < 100; buffered += 1) tx.put(`written/${buffered}`, LARGE);
    } catch {
      tx.delete("written/0");
    }
  });
  await expect(careless).rejects.toMatchObject({ code: "requestTooLarge" });
  expect(buffered).toBe(3);
  const notes = collection("notes/", {
    codec: json<number[]>(),
    indexes: { all: { keys: (note) => note } },
  });
  const numbers = Array.from({ length: 4000 }, (_, at) => at);
  await expect(notes.in(store).put("7", numbers)).rejects.toThrow('record "7" has 4000 index keys');
});
