/** What reaches a voter between its erasure and its restart. The production Worker runs in virtual time. */
import { expect, test } from "vitest";
import { pause } from "../../../../shared/base/time/timers.ts";
import { connect, defineFunctions, functionsOf } from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import type { SimObject } from "../platform/sim-object.ts";
import type { SimSocket } from "../platform/sockets.ts";
import type { Run } from "../run.ts";
import { playStory, worker } from "../story.ts";

// It loads the Worker, which needs the stand-ins of `story.ts` first.
const { SECRET } = await import("../platform/platform.ts");

const SECOND = 1000;
const GATEWAY = "http://localhost/stores/a/v3";
const DELETED = { status: "notFound", code: "storeNotFound" };

type Upgraded = Response & { readonly webSocket?: SimSocket };

async function fetchAsClient(
  { platform, world }: Run,
  url: string,
  init: object,
): Promise<Upgraded> {
  await pause(1);
  const response: Upgraded = await platform.edge(0).serve(new Request(url, init));
  response.webSocket?.attach(world, platform.newIsolate("client"));
  return response;
}

function clientOf(run: Run, store: string, transport: "socket" | "post"): Store<string> {
  const fetch = (url: string, init: object): Promise<Response> => fetchAsClient(run, url, init);
  return connect({ fetcher: { fetch }, store, transport, token: SECRET });
}

/** Creates a store, and returns its only voter. */
async function create(run: Run, store: string): Promise<SimObject> {
  await run.succeed("PUT", `/stores/${store}`, { voters: 1 }, [201]);
  return run.platform.object(`~${store}~1/0`);
}

/** Resolves while the instance that has erased the voter's storage is still running. */
async function erasureOf(voter: SimObject): Promise<void> {
  while (voter.storage.tables().length > 0) await pause(1);
}

async function failureOf(work: () => Promise<unknown>): Promise<unknown> {
  return work().catch((error: unknown) => error);
}

test("a deletion ends the watches and steady calls of a socket with storeNotFound", () =>
  playStory(async (run) => {
    const voter = await create(run, "a");
    const store = clientOf(run, "a", "socket");
    const watch = store.watch("k");
    await watch.ready;
    const watching = failureOf(() => watch[Symbol.asyncIterator]().next());
    // The edge sends `status` on the socket. With a call each millisecond, a response is queued at the erasure.
    const calls: Promise<unknown>[] = [];
    const deleting = pause(100).then(() => run.succeed("DELETE", "/stores/a"));
    while (voter.storage.tables().length > 0) {
      calls.push(failureOf(() => store.status()));
      await pause(1);
    }
    await deleting;
    expect(await watching).toMatchObject(DELETED);
    const failures = (await Promise.all(calls)).filter((each) => each instanceof Error);
    expect(failures.length).toBeGreaterThan(0);
    for (const failure of failures) expect(failure).toMatchObject(DELETED);
    store.close();
    await pause(SECOND);
    expect(voter.storage.isEmpty).toBe(true);
  }));

test("POSTed reads that are in flight at the erasure fail with storeNotFound", () =>
  playStory(async (run) => {
    const voter = await create(run, "a");
    const store = clientOf(run, "a", "post");
    const keys = Array.from({ length: 20 }, (_, key) => `k${key}`);
    for (const key of keys) await store.put(key, "x".repeat(500_000));
    // After a restart, these values are in the tables and not in memory.
    await pause(60 * SECOND);
    voter.crash();
    await store.status();

    const reads: Promise<unknown>[] = [];
    const deleting = pause(30).then(() => run.succeed("DELETE", "/stores/a"));
    for (let step = 0; voter.storage.tables().length > 0; step += 1) {
      const key = `k${step % keys.length}`;
      reads.push(failureOf(() => store.get(key)));
      if (step % 3 === 0) reads.push(failureOf(() => store.list({ prefix: "k" })));
      if (step % 3 === 1) reads.push(failureOf(() => store.getMany([key, "k0"])));
      await pause(1);
    }
    await deleting;
    const failures = (await Promise.all(reads)).filter((each) => each instanceof Error);
    expect(failures.length).toBeGreaterThan(0);
    for (const failure of failures) expect(failure).toMatchObject({ ...DELETED, outcome: "none" });
    store.close();
  }));

test("a function that reads after the erasure fails with storeNotFound, and not with SQLite's error", () =>
  playStory(async (run) => {
    const voter = run.platform.object("~a~1/0");
    const started = Promise.withResolvers<void>();
    const functions = defineFunctions({
      async readLate(tx) {
        await tx.get("first");
        started.resolve();
        await erasureOf(voter);
        return tx.get("large");
      },
    });
    run.platform.objectClass = worker.withFunctions(functions);
    await create(run, "a");
    const store = clientOf(run, "a", "post");
    // After a restart, these values are in the tables and not in memory.
    await store.put("large", "x".repeat(500_000));
    for (let key = 0; key < 20; key += 1) await store.put(`${key}`, "x".repeat(500_000));
    await pause(60 * SECOND);
    voter.crash();

    const calling = failureOf(() => functionsOf<typeof functions>(store).readLate());
    await started.promise;
    await run.succeed("DELETE", "/stores/a");
    expect(await calling).toMatchObject(DELETED);
    store.close();
  }));

test("a user's request on a gateway socket creates no table in an erased voter", () =>
  playStory(async (run) => {
    const voter = await create(run, "a");
    const root = { name: "root", password: "secret" };
    await run.succeed("POST", "/stores/a/v3/auth/user/add", root);
    await run.succeed("POST", "/stores/a/v3/auth/user/grant", { user: "root", role: "root" });
    await run.succeed("POST", "/stores/a/v3/auth/enable", {});
    const asEdge = { "x-quorate-secret": SECRET };
    const signIn = { method: "POST", headers: asEdge, body: JSON.stringify(root) };
    const signedIn = await fetchAsClient(run, `${GATEWAY}/auth/authenticate`, signIn);
    const { token } = (await signedIn.json()) as { token: string };
    const headers = { ...asEdge, authorization: token, upgrade: "websocket" };
    const upgraded = await fetchAsClient(run, `${GATEWAY}/kv/range`, { headers });
    const socket = upgraded.webSocket as SimSocket;
    const closed = new Promise((resolve) => socket.addEventListener("close", resolve));
    // The voter stores the next use of a token that has not been used for a minute.
    await pause(70 * SECOND);
    expect(socket.isOpen).toBe(true);

    const deleting = run.succeed("DELETE", "/stores/a");
    await erasureOf(voter);
    socket.send(JSON.stringify({ key: btoa("k") }));
    await Promise.all([deleting, closed]);
    await pause(SECOND);
    expect(voter.storage.tables()).toEqual([]);
  }));
