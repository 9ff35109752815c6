/**
 * A Worker with a client at module scope. All requests share it, and what one request leaves behind
 * must not harm the next.
 */
import { Mutex, connect, openSession } from "../../../shared/sdk/client/index.ts";
import type { Session, Store } from "../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";

interface AppEnv {
  readonly PEER: string;
}

let store: Store<string> | undefined;
let shared: Session | undefined;

/** The TTL of every lease, in seconds. The tests hold locks for longer. */
const TTL = 5;

const pause = (milliseconds: number): Promise<void> =>
  new Promise((resolve) => {
    setTimeout(resolve, milliseconds);
  });

export default {
  async fetch(request: Request, env: AppEnv): Promise<Response> {
    store ??= connect({ endpoints: [env.PEER] });
    const { pathname, searchParams } = new URL(request.url);
    const milliseconds = Number(searchParams.get("ms"));
    switch (pathname) {
      case "/brief":
        // Leaves a lease behind, whose renewal timer ends with this request.
        await store.lease(TTL);
        return Response.json("left");
      case "/hold":
        return Response.json(await hold(store, milliseconds));
      case "/open":
        shared = await openSession(store, { ttl: TTL });
        return Response.json(shared.name);
      case "/hold-shared":
        return Response.json(await hold(store, milliseconds, shared));
      case "/shared":
        return Response.json({ lost: shared?.signal.aborted });
      case "/testing":
        return Response.json(await inMemory());
      case "/close":
        return Response.json(await closed(env));
      default:
        return new Response(null, { status: 404 });
    }
  },
};

/** Works under a lock, and reports whether it held the lock throughout. */
async function hold(store: Store<string>, milliseconds: number, session?: Session) {
  const mutex = new Mutex(store, "work", { session, ttl: TTL });
  const lock = await mutex.lock();
  const { signal } = lock;
  let told = false;
  signal.addEventListener("abort", () => {
    told = true;
  });
  const until = Date.now() + milliseconds;
  while (Date.now() < until && !signal.aborted) await pause(50);
  const held = (await store.get(lock.key))?.createRevision === lock.token;
  const state = { held, aborted: signal.aborted, told };
  await lock.release();
  return state;
}

/** Uses `quorate/testing` inside a Worker. */
async function inMemory() {
  await using cluster = await startTestCluster({ members: 3 });
  const own = cluster.connect();
  const watch = own.watch("k");
  await watch.ready;
  await own.put("k", "v");
  const lock = await new Mutex(own, "work").lock();
  cluster.leader?.kill();
  await own.put("after", "w");
  const seen = await watch[Symbol.asyncIterator]().next();
  return {
    read: (await own.get("k"))?.value,
    seen: seen.value?.entry.value,
    held: !lock.signal.aborted,
  };
}

/** Closes a client while it holds a lock. */
async function closed({ PEER }: AppEnv) {
  const own = connect({ endpoints: [PEER] });
  const lock = await new Mutex(own, "closed", { ttl: 2 }).lock();
  own.close();
  return { aborted: lock.signal.aborted };
}
