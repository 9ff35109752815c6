/** The job queue on an in-memory cluster: attempts, delays, dead letters and worker crashes. */
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, test, vi } from "vitest";
import { JobError, JobQueue, json, key, put } from "../../../../shared/sdk/client/index.ts";
import type { Job, Store, WorkOptions } from "../../../../shared/sdk/client/index.ts";
import { simulate, startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
const connect = (): Store<string> => cases.connect();

const none = { ready: 0, later: 0, running: 0, dead: 0 };

/** Returns a handler that records the values it gets. */
function recorder(): { readonly seen: string[]; readonly handler: (job: Job<string>) => void } {
  const seen: string[] = [];
  return { seen, handler: (job) => void seen.push(job.value) };
}

/** Collects errors in a list instead of printing them. */
function noted(): { readonly errors: Error[]; readonly onError: (error: Error) => void } {
  const errors: Error[] = [];
  return { errors, onError: (error) => void errors.push(error) };
}

describe("jobs", () => {
  test("run once each, in their order, with one worker", async () => {
    const queue = new JobQueue(connect(), "q");
    const { seen, handler } = recorder();
    for (const value of "abc") await queue.add(value);
    await using _worker = queue.work(handler);
    await expect.poll(() => seen.length).toBe(3);
    await queue.add("d");
    await queue.add("e");
    await expect.poll(() => seen.join("")).toBe("abcde");
    await expect.poll(() => queue.counts()).toEqual(none);
  });

  test("are spread over concurrent workers, and none runs twice", async () => {
    const { seen, handler } = recorder();
    const { errors, onError } = noted();
    const workers = Array.from({ length: 5 }, () =>
      new JobQueue(connect(), "q").work(handler, { concurrency: 4, onError }),
    );
    const queue = new JobQueue(connect(), "q");
    const values = Array.from({ length: 200 }, (_, n) => String(n));
    await Promise.all(values.map((value) => queue.add(value)));
    await expect.poll(() => seen.length, { timeout: 20_000 }).toBe(200);
    await Promise.all(workers.map((worker) => worker.stop()));
    expect([...new Set(seen)].sort()).toEqual([...values].sort());
    expect(seen.length).toBe(200);
    expect(errors).toEqual([]);
    expect(await queue.counts()).toEqual(none);
  });

  test("run where each call is an HTTP request, as in Workers", async () => {
    const queue = new JobQueue(cases.connect({ transport: "post" }), "q");
    const { seen, handler } = recorder();
    await using _worker = queue.work(handler);
    await queue.add("a");
    await queue.add("b", { delaySeconds: 0.1 });
    await expect.poll(() => seen).toEqual(["a", "b"]);
  });

  test("no more run at once than a worker's concurrency allows", async () => {
    const queue = new JobQueue(connect(), "q");
    let running = 0;
    const most: number[] = [];
    for (let n = 0; n < 12; n += 1) await queue.add(String(n));
    const work = async (): Promise<void> => {
      running += 1;
      most.push(running);
      await queue.counts();
      running -= 1;
    };
    await queue.work(work, { concurrency: 3, untilEmpty: true }).done;
    expect(most.length).toBe(12);
    expect(Math.max(...most)).toBe(3);
  });

  test("that a dead worker holds are run by a worker that stops when the queue is empty", async () => {
    const store = connect();
    const queue = new JobQueue(store, "q");
    const { seen, handler } = recorder();
    for (const worker of ["a", "b", "c"]) {
      const name = (queue.job(worker).key as string).replace(/.*\//, "");
      await store.putMany([
        [`q/workers/${worker}`, ""],
        [`q/held/${worker}/${name}`, worker],
      ]);
    }
    await queue.work(handler, { untilEmpty: true }).done;
    expect(seen).toEqual(["a", "b", "c"]);
  });

  test("in a transaction exist only if it commits", async () => {
    const store = connect();
    const queue = new JobQueue(store, "mails");
    const order = (): Promise<{ succeeded: boolean }> =>
      store.txn({
        if: [key("orders/7").isMissing()],
        do: [put("orders/7", "tea"), queue.job("tell the kitchen")],
      });
    expect((await order()).succeeded).toBe(true);
    expect((await order()).succeeded).toBe(false);
    expect(await queue.counts()).toEqual({ ...none, ready: 1 });
  });

  test("wait for their time, even if their producer has exited, and can be cancelled", async () => {
    const planner = connect();
    const later = new JobQueue(planner, "q");
    const start = Date.now();
    await later.add("tomorrow", { delaySeconds: 86_400 });
    await later.add("second", { at: new Date(start + 400) });
    await later.add("first", { at: new Date(start + 200) });
    const off = await later.add("never", { delaySeconds: 0.3 });
    await planner.delete(off.key);
    planner.close();
    const { seen, handler } = recorder();
    const queue = new JobQueue(connect(), "q");
    await using _worker = queue.work(handler);
    await expect.poll(() => seen, { interval: 5 }).toEqual(["first", "second"]);
    expect(Date.now()).toBeGreaterThanOrEqual(start + 400);
    await queue.add("at once");
    await expect.poll(() => seen).toEqual(["first", "second", "at once"]);
  });

  // In virtual time, so that a pause of the machine can't make the delayed job due first.
  test("that are ready overtake one that the worker is waiting for", () =>
    simulate({ seed: 1, faults: [] }, async ({ store }) => {
      const queue = new JobQueue(store, "q");
      const { seen, handler } = recorder();
      await queue.add("soon", { delaySeconds: 3 });
      await using _worker = queue.work(handler);
      await sleep(500);
      await queue.add("at once");
      await sleep(500);
      expect(seen).toEqual(["at once"]);
      await sleep(3000);
      expect(seen).toEqual(["at once", "soon"]);
    }));

  test.each([5, -5])(
    "are delayed by the members' clock when the producer's is %i hours ahead",
    async (hours) => {
      const page = connect();
      const real = Date.now;
      vi.useFakeTimers({ toFake: ["Date"], now: real() + hours * 3_600_000 });
      // The members run in this process, and would have the wrong clock, too.
      const { timeMilliseconds, ...status } = await page.status();
      expect(Math.abs(Number(timeMilliseconds) - Date.now())).toBeLessThan(60_000);
      vi.spyOn(page, "status").mockImplementation(async () => {
        return { ...status, timeMilliseconds: real() };
      });
      const { key: place } = await new JobQueue(page, "q").add("soon", { delaySeconds: 60 });
      vi.useRealTimers();
      const due = Number(/later\/(\d+)/.exec(place)?.[1]) / 1000;
      expect(Math.abs(due - real() - 60_000)).toBeLessThan(60_000);
    },
  );

  test("from a producer whose clock is ahead are taken at once", async () => {
    const { seen, handler } = recorder();
    const queue = new JobQueue(connect(), "q");
    vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 3_600_000 });
    const { key } = queue.job("early");
    vi.useRealTimers();
    await connect().put(key, "early");
    await queue.work(handler, { untilEmpty: true }).done;
    expect(seen).toEqual(["early"]);
  });
});

describe("a job that fails", () => {
  test("runs again after its back-off, then is a dead letter that can be retried", async () => {
    const store = connect().as(json<{ to: string }>());
    const queue = new JobQueue(store, "mails");
    const { errors, onError } = noted();
    const attempts: number[] = [];
    const tokens: number[] = [];
    let isDown = true;
    const handler = ({ attempt, token, value }: Job<{ to: string }>): void => {
      attempts.push(attempt);
      tokens.push(token);
      if (isDown) throw new Error(`no mail for ${value.to}`);
    };
    const backoff = (attempt: number): number => attempt / 100;
    await using _worker = queue.work(handler, { attempts: 3, backoff, onError });
    const { id } = await queue.add({ to: "ada" });
    await expect.poll(() => queue.counts()).toEqual({ ...none, dead: 1 });
    expect(attempts).toEqual([1, 2, 3]);
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b));
    expect(errors.map((error) => error instanceof JobError && error.next)).toEqual([
      "retry",
      "retry",
      "dead",
    ]);
    expect(errors[0]?.message).toBe(
      `job ${id} of mails, attempt 1: no mail for ada; it runs again in 0.0 s`,
    );
    isDown = false;
    const letters = [];
    for await (const letter of queue.deadLetters()) {
      letters.push({ id: letter.id, value: letter.value, error: letter.error });
      expect(await letter.retry()).toBe(true);
      expect(await letter.remove()).toBe(false);
    }
    expect(letters).toEqual([{ id, value: { to: "ada" }, error: "no mail for ada" }]);
    await expect.poll(() => queue.counts()).toEqual(none);
    expect(attempts).toEqual([1, 2, 3, 1]);
  });

  test.each<readonly [string, WorkOptions["backoff"], string]>([
    ["says that it is in vain", () => false, "broken"],
    [
      "has a back-off that makes no sense",
      () => Number.NaN,
      "backoff must be seconds or false, not NaN",
    ],
    ["is to wait for ever", () => Infinity, "a job's time must be between 1970 and 2286"],
  ])("is a dead letter at once if it %s", async (_case, backoff, text) => {
    const queue = new JobQueue(connect(), "q");
    const { onError } = noted();
    const fail = (): never => {
      throw new Error("broken");
    };
    await queue.add("a");
    await queue.work(fail, { backoff, onError, untilEmpty: true }).done;
    expect(await queue.counts()).toEqual({ ...none, dead: 1 });
    for await (const letter of queue.deadLetters()) {
      expect(letter.error).toBe(text);
      expect(await letter.remove()).toBe(true);
    }
    expect(await queue.counts()).toEqual(none);
  });

  test("keeps its stack apart from its error and its JSON, until it is removed", async () => {
    const store = connect();
    const queue = new JobQueue(store, "q");
    function deliver({ value }: Job<string>): Promise<never> {
      const error = new Error("bounced\n    at forged (a.js:1:1)");
      if (value === "deep") error.stack = "Error\n" + "    at deep (b.js:2:2)\n".repeat(500);
      return Promise.reject(value === "text" ? value : error);
    }
    for (const value of ["error", "text", "deep"]) await queue.add(value);
    await queue.work(deliver, { attempts: 1, onError: noted().onError, untilEmpty: true }).done;
    expect(await queue.counts()).toEqual({ ...none, dead: 3 });
    const letters = [];
    for await (const letter of queue.deadLetters()) letters.push(letter);
    const [thrown, text, deep] = letters;
    expect(thrown?.stack).toMatch(/^at \S*deliver .*jobs\.test\.ts:\d+/);
    expect(JSON.stringify(thrown)).not.toContain("deliver");
    expect(text?.stack).toBeUndefined();
    expect(deep?.stack?.split("\n")).toEqual(Array(105).fill("at deep (b.js:2:2)"));
    for (const letter of letters) await letter.remove();
    expect(await store.count({ prefix: "q/" })).toBe(0);
  });

  test("is retried or removed by a role that may read its stack, but not delete it", async () => {
    const users = {
      app: { password: "p", read: ["q/"], write: ["q/"] },
      support: { password: "p", read: ["q/"], write: ["q/dead/", "q/ready/"] },
    };
    await using cluster = await startTestCluster({ users });
    const queueOf = (user: string) => new JobQueue(cluster.connect({ user, password: "p" }), "q");
    const queue = queueOf("app");
    for (const value of ["retry", "remove"]) await queue.add(value);
    const options = { attempts: 1, onError: noted().onError, untilEmpty: true };
    await queue.work(() => Promise.reject(new Error("bounced")), options).done;
    for await (const letter of queueOf("support").deadLetters()) {
      await (letter.value === "retry" ? letter.retry() : letter.remove());
    }
    expect(await queue.counts()).toEqual({ ...none, ready: 1 });
  });

  test("because its value is invalid is a dead letter, with the reason", async () => {
    const store = connect();
    const queue = new JobQueue(store.as(json<number>()), "q");
    const { errors, onError } = noted();
    await new JobQueue(store, "q").add("{");
    await queue.work(({ value }) => value, { attempts: 1, onError, untilEmpty: true }).done;
    expect(errors[0]?.message).toMatch(/the value is not valid JSON; it is a dead letter$/);
  });
});

describe("a worker that dies", () => {
  /** Starts a worker whose client dies during its first job. */
  const dying = async (value: string): Promise<{ readonly job: Job<string> }> => {
    const store = connect();
    const taken = Promise.withResolvers<Job<string>>();
    const worker = new JobQueue(store, "q").work(
      (job) => {
        taken.resolve(job);
        return new Promise(() => undefined);
      },
      { ttl: 1 },
    );
    worker.done.catch(() => undefined);
    const job = await taken.promise;
    expect(job.value).toBe(value);
    store.close();
    return { job };
  };

  test("gives its job to another, with a greater token", async () => {
    const queue = new JobQueue(connect(), "q");
    await queue.add("a");
    const { job } = await dying("a");
    expect(job.signal.aborted).toBe(true);
    const again = Promise.withResolvers<Job<string>>();
    await using _worker = queue.work(again.resolve);
    const next = await again.promise;
    expect(next).toMatchObject({ id: job.id, value: "a", attempt: 2 });
    expect(next.token).toBeGreaterThan(job.token);
  });

  test("has its job recovered by the others, as a dead letter if that was its last attempt", async () => {
    const queue = new JobQueue(connect(), "q");
    const { errors, onError } = noted();
    const { seen, handler } = recorder();
    await queue.add("deadly");
    await dying("deadly");
    // These start while its lease is still valid, and see it expire.
    await using _first = queue.work(handler, { attempts: 1, onError });
    await using _second = queue.work(handler, { attempts: 1, onError });
    await expect.poll(() => queue.counts(), { timeout: 5000 }).toEqual({ ...none, dead: 1 });
    expect(errors.map(({ message }) => message)).toEqual([
      expect.stringContaining("attempt 1: its worker died; it is a dead letter"),
    ]);
    expect(seen).toEqual([]);
  });
});

describe("a worker", () => {
  test("that lost its lease continues with a new one; the running job may run twice", async () => {
    const store = connect();
    const queue = new JobQueue(store, "q");
    const { errors, onError } = noted();
    const runs: Job<string>[] = [];
    const ends: (() => void)[] = [];
    await using _worker = queue.work(
      (job) => {
        runs.push(job);
        return new Promise<void>((resolve) => ends.push(resolve));
      },
      { ttl: 3, concurrency: 2, onError },
    );
    await queue.add("a");
    await expect.poll(() => runs.length).toBe(1);
    const [presence] = (await store.list({ prefix: "q/alive/" })).entries;
    await cases.cluster.expireLease({ id: presence?.lease ?? 0n });
    await expect.poll(() => runs.length, { timeout: 5000 }).toBe(2);
    expect(runs[0]?.signal.aborted).toBe(true);
    expect(runs[1]).toMatchObject({ id: runs[0]?.id, attempt: 2 });
    for (const end of ends) end();
    await expect.poll(() => queue.counts()).toEqual(none);
    await expect.poll(() => errors.filter((error) => error instanceof JobError).length).toBe(1);
    expect(errors.find((error) => error instanceof JobError)).toMatchObject({ next: "elsewhere" });
  });

  test("waits for its jobs when it is stopped, and takes no more", async () => {
    const queue = new JobQueue(connect(), "q");
    const stop = new AbortController();
    const started = Promise.withResolvers<void>();
    const end = Promise.withResolvers<void>();
    await queue.add("a");
    await queue.add("b");
    const worker = queue.work(
      () => {
        started.resolve();
        return end.promise;
      },
      { signal: stop.signal },
    );
    await started.promise;
    stop.abort();
    await expect.poll(() => queue.counts()).toEqual({ ...none, ready: 1, running: 1 });
    end.resolve();
    await worker.done;
    expect(await queue.counts()).toEqual({ ...none, ready: 1 });
  });

  test("makes no requests while idle, and leaves a job to the worker that took it", async () => {
    const queue = new JobQueue(connect(), "q");
    const { seen, handler } = recorder();
    const { errors, onError } = noted();
    await using _one = queue.work(handler, { onError });
    await using _two = queue.work(handler, { onError });
    const write = connect();
    // Two watches each: for jobs, and for the deaths of others.
    await expect.poll(() => cases.cluster.member(0).watches).toBeGreaterThanOrEqual(4);
    const { revision } = await write.put("before", "");
    expect((await write.put("after", "")).revision).toBe(revision + 1);
    await queue.add("a");
    await expect.poll(() => seen).toEqual(["a"]);
    expect(errors).toEqual([]);
  });

  test("ignores other keys below the queue's name, such as an election's", async () => {
    const { seen, handler } = recorder();
    const timers = vi.spyOn(globalThis, "setTimeout");
    await using _worker = new JobQueue(connect(), "q").work(handler);
    await expect.poll(() => cases.cluster.member(0).watches).toBeGreaterThanOrEqual(2);
    const write = connect();
    // This key sorts between "later/" and "ready/".
    await write.put("q/leader/694dc0de", "me");
    await new JobQueue(write, "q").add("a", { delaySeconds: 0.05 });
    await expect.poll(() => seen).toEqual(["a"]);
    expect(timers.mock.calls.filter(([, milliseconds]) => Number.isNaN(milliseconds))).toEqual([]);
    timers.mockRestore();
  });

  test("whose onError throws stops with that error", async () => {
    const queue = new JobQueue(connect(), "q");
    await queue.add("a");
    const fail = (): never => {
      throw new Error("broken");
    };
    const onError = (): never => {
      throw new Error("the listener is broken too");
    };
    await expect(queue.work(fail, { onError }).done).rejects.toThrow("the listener is broken too");
  });

  test("reports an outage under its queue's name, and continues afterwards", async () => {
    await using cluster = await startTestCluster();
    const queue = new JobQueue(cluster.connect({ timeoutMilliseconds: 2000 }), "q");
    const { seen, handler } = recorder();
    const { errors, onError } = noted();
    await using _worker = queue.work(handler, { ttl: 1, onError });
    await queue.add("a");
    await expect.poll(() => seen).toEqual(["a"]);
    cluster.member(0).kill();
    await expect.poll(() => errors.length, { timeout: 20_000 }).toBeGreaterThan(0);
    cluster.member(0).start();
    await cluster.ready();
    await new JobQueue(cluster.connect(), "q").add("b");
    await expect.poll(() => seen, { timeout: 20_000 }).toEqual(["a", "b"]);
    for (const { message } of errors) {
      expect(message).toMatch(/^a worker of q restarts: (?!the call was cancelled)/);
    }
  });

  test("survives members that stop one after the other", async () => {
    await using three = await startTestCluster({ members: 3 });
    const queue = new JobQueue(three.connect(), "q");
    const { seen, handler } = recorder();
    const { onError } = noted();
    await using _worker = queue.work(handler, { onError });
    for (let n = 0; n < 3; n += 1) {
      await three.member(n).stop();
      await queue.add(`with ${n} down`);
      await expect.poll(() => seen.length, { timeout: 10_000 }).toBeGreaterThan(n);
      three.member(n).start();
      await three.ready();
    }
    expect(new Set(seen).size).toBe(3);
  });
});

describe("invalid arguments are rejected", () => {
  test.each<readonly [string, (queue: JobQueue<string>) => unknown]>([
    ["delaySeconds must be at least 0, not -1", (queue) => queue.job("a", { delaySeconds: -1 })],
    ["not both", (queue) => queue.job("a", { delaySeconds: 1, at: new Date() })],
    ["at must be a Date, not 5", (queue) => queue.job("a", { at: 5 as unknown as Date })],
    ["between 1970 and 2286", (queue) => queue.job("a", { at: new Date(Number.NaN) })],
    ["this one 1048577: store its data under", (queue) => queue.job("x".repeat(2 ** 20 + 1))],
    ["unknown option", (queue) => queue.job("a", { delay: 5 } as object)],
    ["a handler must be a function", (queue) => queue.work("a" as unknown as () => void)],
    ["concurrency must be an integer", (queue) => queue.work(() => 0, { concurrency: 0 })],
    ["priority must be an integer", (queue) => queue.job("a", { priority: 0.5 })],
    ["timeLimitMilliseconds must be", (queue) => queue.job("a", { timeLimitMilliseconds: 0 })],
    ['unknown option "id"', (queue) => queue.job("a", { id: "x" } as object)],
    ["timeoutMilliseconds must be", (queue) => queue.work(() => 0, { timeoutMilliseconds: 0 })],
    ["backoff must be a function", (queue) => queue.work(() => 0, { backoff: 5 } as object)],
    ["a concurrency of 1", (queue) => queue.work(() => 0, { exclusive: true, concurrency: 2 })],
    ["attempts must be at least 1", (queue) => queue.work(() => 0, { attempts: 0 })],
  ])("%s", (text, call) => {
    expect(() => call(new JobQueue(connect(), "q"))).toThrow(text);
  });
});
