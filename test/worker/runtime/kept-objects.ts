/** Objects that a Worker creates in one request and uses in the next, for `kept-objects.test.ts`. */
import { env } from "cloudflare:workers";
import { messageOf } from "../../../shared/base/message-of.ts";
import * as client from "../../../shared/sdk/client/index.ts";
import { memoryOutbox, openOutbox } from "../../../shared/sdk/replica/index.ts";

type Store = client.Store<string>;
type Use = () => unknown;

async function first<Value>(values: AsyncIterable<Value>): Promise<Value | undefined> {
  for await (const value of values) return value;
  return undefined;
}

async function liveValue(store: Store): Promise<client.LiveValue<string>> {
  const live = new client.LiveValue(store, "kept");
  await live.ready;
  return live;
}

/** Each creates its object while the key "kept" is "old", and returns its use after that became "new". */
const CREATORS: Record<string, (store: Store) => Promise<Use>> = {
  async liveValue(store) {
    const live = await liveValue(store);
    return () => live.current;
  },
  async liveLoop(store) {
    const live = await liveValue(store);
    return () => first(live);
  },
  async closedView(store) {
    const live = await liveValue(store);
    return () => (live.close(), "closed");
  },
  async pausedView(store) {
    const live = await liveValue(store);
    await first(live);
    return () => first(live);
  },
  async services(store) {
    const services = new client.Services(store, "api");
    await services.ready;
    return () => services.pick();
  },
  async watch(store) {
    const watch = store.watch("kept");
    await watch.ready;
    return () => first(watch);
  },
  async observer(store) {
    const election = new client.Election(store, "observed");
    await election.campaign("me");
    const leaders = election.observe();
    await leaders.next();
    return () => leaders.next();
  },
  jobWorker(store) {
    const worker = new client.JobQueue(store, "jobs").work(() => undefined);
    return Promise.resolve(() => worker.done);
  },
  async schedule(store) {
    const ticks = { nextRun: () => new Date(Date.UTC(2100, 0)) };
    const schedule = await client.schedule(store, "nightly", ticks, () => undefined);
    return () => schedule.stop();
  },
  async outbox(store) {
    const outbox = await openOutbox(store, { name: "ada", storage: memoryOutbox() });
    return () => outbox.put("a", "1");
  },
  async presence(store) {
    const presence = await client.stayPresent(store, ({ lease }) => store.put("me", "", { lease }));
    return () => presence.end().then(() => store.count("me"));
  },
  async lock(store) {
    const lock = await new client.Mutex(store, "lock").lock();
    return () => lock.release().then(() => store.count({ prefix: "lock/" }));
  },
  async mutex(store) {
    const mutex = new client.Mutex(store, "mutex");
    await mutex.run(() => undefined);
    return () => mutex.run(({ signal }) => !signal.aborted);
  },
  async sharedSession(store) {
    const session = await client.openSession(store, { ttl: 600 });
    return () =>
      new client.Mutex(store, "shared", { session }).run(({ signal }) => !signal.aborted);
  },
  async limiter(store) {
    const limiter = new client.RateLimiter(store, "kept", {
      limit: 2,
      windowMilliseconds: 600_000,
    });
    await limiter.take("ada");
    return async () => (await limiter.take("ada"), (await limiter.take("ada")).allowed);
  },
  async socketClient() {
    const store = client.connect({
      edge: (env as { OWN_URL: string }).OWN_URL,
      transport: "socket",
    });
    await store.get("kept");
    return async () => (await store.get("kept"))?.value;
  },
};

const kept = new Map<string, Use | undefined>();

/** Returns the result of a step, or its error's message. */
export async function useKept(store: Store, name: string, step: string): Promise<unknown> {
  await store.put("kept", step === "create" ? "old" : "new");
  try {
    if (step !== "create") return (await kept.get(name)?.()) ?? null;
    kept.set(name, await CREATORS[name]?.(store));
    return "created";
  } catch (error) {
    return messageOf(error);
  }
}
