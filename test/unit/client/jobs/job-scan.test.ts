/** An app's own keys below a queue's name are never run, moved, deleted or waited for. */
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { JobQueue } from "../../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const FOLDERS = ["ready", "ready/!0000001", "later", "held", "held/1f", "dead", "workers", "alive"];
const TIME = "0000000000000001";
const NAMES = [
  "A17",
  "17",
  "0",
  "",
  "!",
  "~x",
  "100%",
  "2027-01-15",
  "a/error",
  TIME,
  `${TIME}-%zz-0`,
  `${TIME}-a-b`,
  `${TIME}-a-0-paid`,
  `x/y/${TIME}-a-0`,
];

test("a worker runs all jobs among the app's keys, and leaves those as they are", async () => {
  const cluster = await startTestCluster({ members: 1 });
  onTestFinished(() => cluster.stop());
  const store = cluster.connect();
  const ownKey = fc
    .tuple(fc.constantFrom(...FOLDERS), fc.constantFrom(...NAMES))
    .map((parts) => `orders/${parts.join("/")}`);
  const cases = fc.record({
    keys: fc.uniqueArray(ownKey, { minLength: 1, maxLength: 40, size: "max" }),
    options: fc.constantFrom({}, { concurrency: 10 }, { exclusive: true }),
    untilEmpty: fc.boolean(),
  });
  const property = fc.property(cases, async ({ keys, options, untilEmpty }) => {
    await store.delete({ all: true });
    await store.putMany(keys.map((key) => [key, "the app's"]));
    const stored = async (): Promise<string> =>
      JSON.stringify((await store.list({ all: true })).entries);
    const before = await stored();
    const queue = new JobQueue(store, "orders");
    await store.putMany([
      ["orders/workers/1f", ""],
      [`orders/held/1f/${TIME}-orphan-1`, "orphan"],
    ]);
    await queue.add("urgent", { priority: -1 });
    await queue.add("plain");
    await queue.add("delayed", { at: new Date(Date.now() + (untilEmpty ? -5000 : 50)) });
    const seen: string[] = [];
    const onError = (error: Error): void => void seen.push(error.message);
    const worker = queue.work(({ value }) => void seen.push(value), {
      ...options,
      untilEmpty,
      onError,
    });
    worker.done.catch(onError);
    try {
      await expect.poll(() => seen.length, { interval: 10, timeout: 10_000 }).toBeGreaterThan(3);
    } finally {
      await worker.stop();
    }
    for await (const { id } of queue.deadLetters()) seen.push(`the dead letter ${id}`);
    expect(seen.sort()).toEqual(["delayed", "orphan", "plain", "urgent"]);
    expect(await stored()).toBe(before);
  });
  await fc.assert(property, { numRuns: 20, endOnFailure: true });
});
