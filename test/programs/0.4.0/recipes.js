/** Locks, elections, queues, jobs, quotas and rate limits, with their limits. */
import {
  Election,
  JobQueue,
  LiveValue,
  Mutex,
  PriorityQueue,
  Quotas,
  RateLimiter,
  Semaphore,
} from "quorate/client";
import { startTestCluster } from "quorate/testing";
import { refusal, show, showLargest, showLimit, times, until } from "./kit.js";

const cluster = await startTestCluster();
const store = cluster.connect();
await show("a mutex and a semaphore", async () => {
  const add = async () => store.put("sum", `${Number((await store.get("sum"))?.value ?? 0) + 1}`);
  await Promise.all(times(5, () => new Mutex(store, "mutex").run(add)));
  await Promise.all(
    times(5, async () => {
      const held = await new Semaphore(store, "semaphore", { permits: 1 }).acquire();
      await add();
      await held.release();
    }),
  );
  return [(await store.get("sum")).value, await store.count({ prefix: "mutex" })];
});
await show("an election", async () => {
  const election = new Election(store, "leader");
  const leadership = await election.campaign("ada");
  const { value } = await election.leader();
  await leadership.resign();
  return [value, await election.leader()];
});
await show("a live value", async () => {
  const live = new LiveValue(store, "banner");
  await live.ready;
  await store.put("banner", "sale");
  return until(() => live.current);
});
await show("a job runs once for its ID", async () => {
  const queue = new JobQueue(store, "mails");
  await queue.add("first", { id: "1" });
  const { isDuplicate } = await queue.add("second", { id: "1" });
  const done = [];
  const worker = queue.work(({ value }) => void done.push(value));
  await until(() => done.length);
  await worker.stop();
  return [isDuplicate, done];
});
await show("a quota", async () => {
  await new Quotas(store).set("tenant/", { keysMax: 1 });
  await store.put("tenant/1", "");
  return refusal(() => store.put("tenant/2", ""));
});
for (const algorithm of ["fixedWindow", "tokenBucket"]) {
  await show(`a ${algorithm} limit`, async () => {
    const limiter = new RateLimiter(store, algorithm, {
      algorithm,
      limit: 2,
      windowMilliseconds: 3_600_000,
    });
    const takes = [await limiter.take("ada"), await limiter.take("ada"), await limiter.take("ada")];
    return takes.map(({ allowed, remaining }) => [allowed, remaining]);
  });
}
const DAY = 86_400_000;
await showLargest(
  "a limiter's window",
  (days) =>
    new RateLimiter(store, "long", { limit: 1, windowMilliseconds: days * DAY }).take("ada"),
  365,
  367,
);
await showLimit(
  "a priority",
  (priority) => new PriorityQueue(store, "ranked").enqueue("", priority),
  99_999,
);
await showLimit(
  "a job's bytes",
  (bytes) => new JobQueue(store, "large").add("x".repeat(bytes)),
  2 ** 20,
);
await cluster.stop();
