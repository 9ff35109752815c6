/** The keys through which the recipes of two releases cooperate, and the recipes' defaults. */
import { Cron } from "croner";
import { secondaryStorage } from "quorate/better-auth";
import {
  Barrier,
  DoubleBarrier,
  Election,
  JobQueue,
  Mutex,
  PriorityQueue,
  Queue,
  RateLimiter,
  ReadWriteLock,
  Semaphore,
  collection,
  listPage,
  register,
  schedule,
} from "quorate/client";
import { rateLimits } from "quorate/hono-rate-limiter";
import { simulate } from "quorate/testing";
import { refusal, show, times } from "./kit.js";

const HOUR = 3_600_000;
const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/** Replaces times, lease IDs and random IDs. */
const masked = (text) => text.replaceAll(/[\da-f]{10,}/g, "*");

function revive(_, part) {
  if (typeof part === "number") return part > 1e9 ? "a large number" : part;
  return typeof part === "string" ? masked(part) : part;
}

/** Runs a case in virtual time, on an empty store. */
function showAlone(title, run) {
  return show(title, async () => {
    let result;
    await simulate({ seed: 1, faults: [] }, async ({ store }) => {
      result = await run(store);
    });
    return result;
  });
}

/** Returns each key with its value, and the TTL of its lease. */
async function keysOf(store) {
  const keys = {};
  for (const { key, value, lease } of (await store.list({ prefix: "" })).entries) {
    const stored = /^\{.*\}$/.test(value) ? JSON.parse(value, revive) : masked(value);
    const request = { method: "leaseTimeToLive", id: lease, keys: false };
    const ttl = lease === 0n ? 0 : (await store.scope.client.call(request, {})).grantedTtlSeconds;
    (keys[masked(key)] ??= []).push({ value: stored, ttl });
  }
  return keys;
}

const limiter = (algorithm) => (store) =>
  new RateLimiter(store, "api", { algorithm, limit: 5, windowMilliseconds: HOUR }).take("ada");
const job = (options) => (store) => new JobQueue(store, "mail").add("hello", options);
const users = collection("users/", {
  indexes: {
    byMail: { fields: ["mail"], unique: true },
    byAge: { key: (user) => [user.age, true], version: 1, idsOnly: true },
  },
});

const RECIPES = {
  "a mutex": (store) => new Mutex(store, "report").lock(),
  "a reader": (store) => new ReadWriteLock(store, "report").read(),
  "a writer": (store) => new ReadWriteLock(store, "report").write(),
  "a semaphore": (store) => new Semaphore(store, "uploads", { permits: 2 }).acquire(),
  "an election": (store) => new Election(store, "leader").campaign("ada"),
  "a barrier": (store) => new Barrier(store, "migration").close(),
  "a double barrier": (store) => new DoubleBarrier(store, "step", { count: 1 }).enter(),
  "a queue": (store) => new Queue(store, "mail").enqueue("hello"),
  "a priority queue": (store) => new PriorityQueue(store, "mail").enqueue("hello", 7),
  "a service": (store) => register(store, "api", { address: "127.0.0.1:8080" }),
  "a job": job(),
  "a job with an ID": job({ id: "receipt", priority: -1 }),
  "a debounced job": job({ debounce: "ada", delaySeconds: 300 }),
  "a schedule": (store) => schedule(store, "hourly", new Cron("0 * * * *"), () => undefined),
  "the default limiter": limiter(undefined),
  "a token bucket": limiter("tokenBucket"),
  "Hono's limiter": (store) => {
    const limits = rateLimits(store);
    limits.init({ windowMs: HOUR, limit: 5 });
    return limits.increment("ada");
  },
  "Better Auth": (store) => secondaryStorage(store).set("session", "ada", 60),
  "a collection": (store) => users.in(store).put("1", { mail: "ada", age: 36 }),
};
for (const [title, use] of Object.entries(RECIPES)) {
  await showAlone(title, async (store) => {
    await use(store);
    return keysOf(store);
  });
}

await showAlone(
  "a job's attempts, and its keys while it runs and after it has failed",
  async (store) => {
    const queue = new JobQueue(store, "mail");
    await queue.add("hello");
    let attempts = 0;
    let running;
    const fail = async () => {
      attempts += 1;
      running ??= await keysOf(store);
      throw new Error("no mail server");
    };
    const worker = queue.work(fail, { onError: () => undefined });
    await sleep(120_000);
    await worker.stop();
    return { attempts, running, failed: await keysOf(store) };
  },
);
await showAlone("a worker's concurrency", async (store) => {
  const queue = new JobQueue(store, "mail");
  await Promise.all(times(3, () => queue.add("hello")));
  let started = 0;
  queue.work(() => {
    started += 1;
    return sleep(5000);
  });
  await sleep(2000);
  return started;
});
await showAlone("a page's size", async (store) => {
  await store.putMany(times(1001, (position) => [`page/${position}`, ""]));
  return (await listPage(store, { prefix: "page/" })).entries.length;
});
await showAlone("a duplicate's error", async (store) => {
  await users.in(store).put("1", { mail: "ada" });
  return refusal(() => users.in(store).put("2", { mail: "ada" }));
});
