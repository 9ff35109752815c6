/** Job priorities, IDs, debouncing, time limits and crash isolation, in virtual time. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { JobQueue } from "../../../../shared/sdk/client/index.ts";
import type { Job, Store } from "../../../../shared/sdk/client/index.ts";
import { simulate, startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import type { Scenario } from "../../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const EMPTY = { ready: 0, later: 0, running: 0, dead: 0 };
const quiet = { onError: () => undefined };
const never = (): Promise<void> => new Promise(() => undefined);

const virtually = (scenario: Scenario) => () => simulate({ seed: 1, faults: [] }, scenario);

/** Runs all due jobs, and returns their values in order. */
async function drain(store: Store<string>): Promise<string[]> {
  const seen: string[] = [];
  await new JobQueue(store, "q").work(({ value }) => seen.push(value), { untilEmpty: true }).done;
  return seen;
}

test(
  "jobs start by priority, then by age; delayed ones too",
  virtually(async ({ store }) => {
    const queue = new JobQueue(store, "q");
    await queue.add("delayed low", { priority: 9, delaySeconds: 1 });
    await queue.add("delayed urgent", { priority: -9, delaySeconds: 1 });
    const priorities = [2_097_152, 5, 0, -1, 5, -2_097_152, 0];
    for (const [n, priority] of priorities.entries())
      await queue.add(`${priority} #${n}`, { priority });
    await sleep(2000);
    expect(await drain(store)).toEqual([
      "-2097152 #5",
      "delayed urgent",
      "-1 #3",
      "0 #2",
      "0 #6",
      "5 #1",
      "5 #4",
      "delayed low",
      "2097152 #0",
    ]);
  }),
);

test(
  "a busy worker takes a more urgent job next, with any number of priorities",
  virtually(async ({ store }) => {
    const queue = new JobQueue(store, "q");
    for (const value of ["a", "b"]) await queue.add(value, { priority: 20 });
    const seen: string[] = [];
    let priority = 6;
    const handler = async ({ value }: Job<string>): Promise<void> => {
      seen.push(value);
      if (priority > -6) await queue.add(`${(priority -= 1)}`, { priority });
    };
    await queue.work(handler, { untilEmpty: true }).done;
    expect(seen.join(" ")).toBe("a 5 4 3 2 1 0 -1 -2 -3 -4 -5 -6 b");
  }),
);

test(
  "an id makes add idempotent, also after the job has run, until idTtl",
  virtually(async ({ store }) => {
    const queue = new JobQueue(store, "q");
    const options = { id: "order-7/ä 100%", idTtl: 5 };
    const [first, second] = await Promise.all([queue.add("a", options), queue.add("b", options)]);
    expect(first).toMatchObject({ id: options.id, isDuplicate: false });
    expect(second).toEqual({ ...first, isDuplicate: true });
    const jobs: string[][] = [];
    await queue.work(({ id, value }) => jobs.push([id, value]), { untilEmpty: true }).done;
    expect(jobs).toEqual([[options.id, "a"]]);
    expect((await queue.add("c", options)).isDuplicate).toBe(true);
    await sleep(8000);
    await queue.add("d", options);
    expect(await drain(store)).toEqual(["d"]);
    await expect(queue.add("e", { id: "" })).rejects.toThrow("id must be a string of 1 to");
    await expect(queue.add("e", { id: "x", debounce: "y" })).rejects.toThrow("not both");
  }),
);

test(
  "a debounced burst runs once with its last value, after the last delay",
  virtually(async ({ store }) => {
    const queue = new JobQueue(store, "q");
    const seen: string[] = [];
    await using _worker = queue.work(({ value }) => seen.push(value));
    const add = (value: string, debounce = "ada") =>
      queue.add(value, { debounce, delaySeconds: 2 });
    await Promise.all([add("1"), add("2"), add("3"), add("other", "bob")]);
    await sleep(1500);
    await add("4");
    await sleep(1500);
    expect(seen).toEqual(["other"]);
    await sleep(1000);
    await add("5");
    await sleep(3000);
    expect(seen).toEqual(["other", "4", "5"]);
  }),
);

test(
  "an attempt fails at its time limit, which survives retries, and frees its slot",
  virtually(async ({ store }) => {
    const queue = new JobQueue(store, "q");
    await queue.add("hangs");
    await queue.add("has its own", { timeLimitMilliseconds: 3000 });
    await queue.add("quick");
    const signals: AbortSignal[] = [];
    const handler = ({ value, signal }: Job<string>): unknown => {
      signals.push(signal);
      return value === "quick" || never();
    };
    const options = { timeoutMilliseconds: 500, attempts: 2, backoff: () => 0, untilEmpty: true };
    await queue.work(handler, { ...quiet, ...options }).done;
    const errors: string[] = [];
    for await (const { error } of queue.deadLetters()) errors.push(error);
    expect(errors).toEqual(["it timed out after 500 ms", "it timed out after 3000 ms"]);
    expect(signals.filter(({ reason }) => reason?.status === "deadlineExceeded")).toHaveLength(4);
  }),
);

test.each([1, 2, 5])(
  "a job that crashes its process is the only dead letter (%i attempts)",
  async (attempts) => {
    await simulate({ seed: attempts, faults: [] }, async ({ store, start }) => {
      const queue = new JobQueue(store, "q");
      for (const value of ["a", "b", "poison", "c", "d"]) await queue.add(value);
      const finished: string[] = [];
      start("supervisor", async (own) => {
        for (let life = 0; life < 10; life += 1) {
          const client = own.connect();
          const crashed = Promise.withResolvers<void>();
          const handler = async ({ value, signal }: Job<string>): Promise<void> => {
            await sleep(value === "poison" ? 100 : 1000);
            if (value === "poison") crashed.resolve(client.close());
            if (signal.aborted) return never();
            finished.push(value);
          };
          new JobQueue(client, "q").work(handler, { ...quiet, concurrency: 10, ttl: 2, attempts });
          await crashed.promise;
        }
      });
      await sleep(40_000);
      expect(await queue.counts()).toEqual({ ...EMPTY, dead: 1 });
      expect(finished.sort()).toEqual(["a", "b", "c", "d"]);
    });
  },
);

test(
  "keys without the optional fields run as before",
  virtually(async ({ store }) => {
    await store.putMany([
      ["q/ready/0000000000000002-aa-0", "ready"],
      ["q/later/0000000000000001-bb-1", "retry"],
      ["q/held/1f/0000000000000003-cc-5", "held by a dead worker"],
      ["q/workers/1f", ""],
    ]);
    const seen: string[] = [];
    await using _worker = new JobQueue(store, "q").work(({ value }) => seen.push(value));
    await sleep(3000);
    expect(seen).toEqual(["retry", "ready", "held by a dead worker"]);
  }),
);

test("a worker with untilEmpty fails when the cluster stays unreachable", async () => {
  await using cluster = await startTestCluster();
  cluster.member(0).kill();
  const queue = new JobQueue(cluster.connect({ timeoutMilliseconds: 100 }), "q");
  const { done } = queue.work(never, { untilEmpty: true });
  await expect(done).rejects.toMatchObject({ status: "unavailable" });
});
