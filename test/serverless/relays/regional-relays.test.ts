/** Regional relays in workerd, on the strict platform, with room for few sockets and few events. */
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { CompactedError, connect, Mutex } from "../../../shared/sdk/client/index.ts";
import type { WatchOptions } from "../../../shared/sdk/client/index.ts";
import { objectUrl } from "../../../worker/cluster/object-url.ts";
import { answered, jsonOf, PATIENT, startServerless, type StrictEdge } from "../../edge/edge.ts";
import { edits } from "../../edge/strict-platform.ts";
import { makeKey, secondsFromNow, type TokenKey } from "../../support/clients/tokens.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "apps", "near-app.ts");
const SECRET = "the-regional-relays-tests-secret-of-32-chars";
const HEADERS = { authorization: `Bearer ${SECRET}` };
const PATIENCE = { timeout: 60_000, interval: 50 };
const VOTER_SOCKETS = 2;

const SMALL = [
  ...edits("worker/host/link/occupancy.ts", {
    "VOTER_SOCKETS_MAX = 1000": `VOTER_SOCKETS_MAX = ${VOTER_SOCKETS}`,
    "RELAY_SOCKETS_MAX = 2500": "RELAY_SOCKETS_MAX = 8",
    // The rate of calls depends on the machine.
    "FULL_CALLS = 400": "FULL_CALLS = 1e9",
  }),
  ...edits("worker/objects/relay/tree-sizer.ts", {
    "DIRECT_CALLS_MAX = 400": "DIRECT_CALLS_MAX = 1e9",
  }),
  ...edits("shared/replica/event-window.ts", {
    "bytesMax: 8 * 1024 * 1024, backfillRevisions: 4096": "bytesMax: 20_000, backfillRevisions: 10",
  }),
  ...edits("worker/objects/relay/regional-role.ts", {
    "REVIEW_MILLISECONDS = 10_000": "REVIEW_MILLISECONDS = 2000",
  }),
];

const dataDir = makeTempDir("regional-relays");
let edge: StrictEdge;
let key: TokenKey;
let clients: ReturnType<typeof connect>[] = [];

beforeAll(async () => {
  key = await makeKey("ES256", "k1");
  const variables = {
    ...PATIENT,
    QUORATE_VOTERS: "1",
    QUORATE_SECRET: SECRET,
    QUORATE_JWT_KEYS: JSON.stringify({ keys: [key.jwk] }),
    QUORATE_JWT_AUDIENCE: "quorate",
  };
  edge = await startServerless(dataDir, variables, { entry: ENTRY, without: SMALL });
  await jsonOf(await answered(() => edge.fetch("/near/open/put?key=first")));
});
afterEach(async () => {
  await edge.platform.set({ faults: [] });
  await Promise.all(clients.map(async (each) => each.close()));
  clients = [];
});
afterAll(async () => {
  await edge?.stop();
  removeTempDir(dataDir);
});

function client(options: Parameters<typeof connect>[0] = {}) {
  const store = connect({ edge: edge.url, token: SECRET, timeoutMilliseconds: 30_000, ...options });
  clients.push(store);
  return store;
}

const posting = (store?: string) => client({ transport: "post", ...(store && { store }) });

/** Fills the voter's sockets, so that later clients are at relays. */
async function fillVoter(options: Parameters<typeof connect>[0] = {}): Promise<void> {
  for (let count = 0; count < VOTER_SOCKETS; count += 1) await client(options).get("first");
}

/** Watches a prefix on a socket of its own, and collects the events as "key=value". */
async function watcher(prefix: string, options: WatchOptions = {}, store = client()) {
  const seen: string[] = [];
  const watch = store.watch({ prefix }, options);
  void (async () => {
    for await (const { type, key, entry, previous } of watch) {
      const change = type === "put" ? `${key}=${entry.value}` : `${key} deleted`;
      seen.push(previous === undefined ? change : `${change} after ${previous.value}`);
    }
  })().catch((error: Error) => seen.push(error instanceof CompactedError ? "compacted" : "ended"));
  await watch.ready.catch(() => undefined);
  return seen;
}

async function crowd(length: number, ...asked: Parameters<typeof watcher>): Promise<string[][]> {
  const all: string[][] = [];
  for (let count = 0; count < length; count += 1) all.push(await watcher(...asked));
  return all;
}

const allSee = (watchers: string[][], events: string[]) =>
  expect.poll(() => watchers, PATIENCE).toEqual(watchers.map(() => events));

async function watchersAtVoter(): Promise<number> {
  const metrics = await (await edge.fetch("/metrics", { headers: HEADERS })).text();
  return Number(/^etcd_debugging_mvcc_watcher_total (\d+)/m.exec(metrics)?.[1]);
}

async function calledRelays(): Promise<string[]> {
  const calls = Object.keys((await edge.platform.report()).attempts);
  return calls.flatMap((call) => /^(region:\S+) fetch$/.exec(call)?.[1] ?? []);
}

async function restart(name: string): Promise<void> {
  const objects = await edge.runtime.getDurableObjectNamespace("PEER");
  const object = objects.getByName(name) as unknown as { restart(): Promise<void> };
  await expect(async () => object.restart()).rejects.toThrow("restarted");
}

test("a beacon among the voters responds, and stores nothing", async () => {
  const objects = await edge.runtime.getDurableObjectNamespace("PEER");
  const rows: number[] = [];
  // The bill also counts what the voter writes in the background, which won't coincide with every beacon.
  for (const region of ["oc", "afr", "sam"]) {
    await edge.platform.clear();
    expect((await objects.getByName(`beacon:${region}`).fetch(objectUrl("/"))).status).toBe(204);
    rows.push((await edge.platform.report()).bill.rowsWritten);
  }
  expect(rows).toContain(0);
});

test("the first sockets end at the voter", async () => {
  await edge.platform.clear();
  await crowd(VOTER_SOCKETS, "few/");
  expect([await watchersAtVoter(), await calledRelays()]).toEqual([VOTER_SOCKETS, []]);
});

test("a crowd of watchers is two feeds at the voter, and misses nothing while relays restart", async () => {
  await edge.platform.clear();
  const watchers = await crowd(30, "crowd/");
  const relays = await calledRelays();
  expect(relays).toContainEqual(expect.stringMatching(/^region:quorate:[a-z]+:trunk\.0$/));
  expect(await watchersAtVoter()).toBeLessThanOrEqual(VOTER_SOCKETS + 2);
  const [writer, events] = [posting(), [] as string[]];
  for (const name of [...relays, "quorate/0"]) {
    const restarting = restart(name);
    // More than a backfill, so that some watchers resume behind their new window.
    for (let count = 0; count < 15; count += 1) {
      events.push(`crowd/a=${events.length}`);
      await writer.put("crowd/a", `${events.length - 1}`);
    }
    await restarting;
  }
  await allSee(watchers, events);
});

test("a watch from before the window gets its history, and returns to the window", async () => {
  const writer = posting();
  const { revision: fromRevision } = await writer.put("old/a", "0");
  for (let count = 0; count < 60; count += 1) await writer.put("other", `${count}`);
  await writer.put("old/a", "1");
  await fillVoter();
  const watchers = await crowd(4, "old/", { fromRevision, previous: true });
  await writer.delete("old/a");
  await allSee(watchers, ["old/a=0", "old/a=1 after 0", "old/a deleted after 1"]);
  await expect.poll(watchersAtVoter, PATIENCE).toBeLessThanOrEqual(2);

  await writer.compact(fromRevision + 1);
  await expect(client().watch({ prefix: "old/" }, { fromRevision }).ready).rejects.toThrow(
    CompactedError,
  );
});

test("a revision that is larger than the window reaches those whom it concerns", async () => {
  const writer = posting();
  const names = Array.from({ length: 12 }, (_, at) => `large/${at + 10}`);
  for (const name of names) await writer.put(name, "x".repeat(500_000));
  await fillVoter();
  const [concerned, other] = [await crowd(2, "large/"), await crowd(2, "small/")];
  await writer.delete({ prefix: "large/" });
  await writer.put("small/a", "1");
  await allSee(
    concerned,
    names.map((name) => `${name} deleted`),
  );
  await allSee(other, ["small/a=1"]);
});

test("a relay's sockets make calls, and a watch sees a write that follows it at once", async () => {
  await fillVoter();
  const stores = Array.from({ length: 12 }, () => client());
  const counts = await Promise.all(stores.map((store) => store.increment("counter")));
  expect(new Set(counts).size).toBe(stores.length);
  const store = client();
  await store.get("first");
  const [seen] = await Promise.all([watcher("next/", {}, store), store.put("next/a", "1")]);
  await allSee([seen], ["next/a=1"]);
  // A lock takes a lease, a transaction and a watch.
  const inTurn = async (each: typeof store): Promise<void> => {
    await using _held = await new Mutex(each, "lock").lock();
    await each.put("turns", `${(await each.get("turns"))?.value ?? ""}x`);
  };
  await Promise.all(stores.map(inTurn));
  expect((await store.get("turns"))?.value).toHaveLength(stores.length);
});

test("permissions hold at a relay", async () => {
  await fillVoter();
  const quorate = { read: ["mine/"] };
  const token = await key.sign({ sub: "app", aud: "quorate", exp: secondsFromNow(600), quorate });
  const store = client({ token });
  const seen = await watcher("mine/", {}, store);
  await expect(store.watch({ prefix: "theirs/" }).ready).rejects.toThrow("permission denied");
  await expect(store.put("mine/a", "own")).rejects.toThrow("permission denied");
  for (const name of ["theirs/a", "mine/a"]) await posting().put(name, "1");
  await expect(store.get("theirs/a", { consistency: "session" })).rejects.toThrow("denied");
  await allSee([seen], ["mine/a=1"]);
});

test.for([
  { protocol: "server-sent events", path: "/watch?key=streamed", event: '"value":"heard"' },
  {
    protocol: "the JSON gateway",
    path: "/v3/watch",
    init: { method: "POST", body: `{"create_request":{"key":"${btoa("streamed")}"}}` },
    event: `"value":"${btoa("heard")}"`,
  },
])("a watch by $protocol comes from a relay too", async ({ path, init, event }) => {
  await fillVoter();
  await edge.platform.clear();
  const response = await edge.fetch(path, { ...init, headers: HEADERS });
  let text = "";
  for await (const chunk of response.body ?? []) {
    // The first message says that the watch is established.
    if (text === "") await posting().put("streamed", "heard");
    if ((text += Buffer.from(chunk).toString()).includes(event)) break;
  }
  expect(text).toContain(event);
  expect(await calledRelays()).not.toEqual([]);
});

test("while no relay can be reached, the voter takes a small crowd's sockets", async () => {
  await edge.platform.set({ faults: [{ kind: "disconnected", objects: "^region:" }] });
  await posting("alone").put("first", "1");
  await fillVoter({ store: "alone" });
  const seen = await watcher("a", {}, client({ store: "alone" }));
  await posting("alone").put("a", "1");
  await allSee([seen], ["a=1"]);
});

test("a named store has relays of its own, whose watches end with it", async () => {
  await posting("named").put("first", "1");
  await fillVoter({ store: "named" });
  await edge.platform.clear();
  const seen = await watcher("a", {}, client({ store: "named" }));
  expect(await calledRelays()).toEqual([expect.stringMatching(/^region:.*named/)]);
  await posting().put("a", "default");
  await posting("named").put("a", "named");
  await allSee([seen], ["a=named"]);
  expect((await edge.fetch("/stores/named", { method: "DELETE", headers: HEADERS })).ok).toBe(true);
  await allSee([seen], ["a=named", "ended"]);
});

test("a socket at a relay reads the successor of a deleted store, as one at the voter does", async () => {
  await posting("reborn").put("a", "old");
  await fillVoter({ store: "reborn" });
  const store = client({ store: "reborn" });
  expect((await store.get("a"))?.value).toBe("old");
  expect((await edge.fetch("/stores/reborn", { method: "DELETE", headers: HEADERS })).ok).toBe(
    true,
  );
  const create = { method: "PUT", headers: HEADERS, body: "{}" };
  await expect
    .poll(async () => (await edge.fetch("/stores/reborn", create)).ok, PATIENCE)
    .toBe(true);
  await posting("reborn").put("a", "new");
  expect((await store.get("a"))?.value).toBe("new");
});

test("relays without sockets stop following", async () => {
  await expect.poll(watchersAtVoter, PATIENCE).toBe(0);
});

test("a socket's writes keep their order at a relay, and travel together", async () => {
  await fillVoter();
  const store = client();
  await store.get("first");
  await edge.platform.clear();
  const sizes = Array.from({ length: 120 }, (_, position) => (position % 3 === 2 ? 20_000 : 1));
  // With `previous`, the voter checks the size of some responses before it proposes their writes.
  const writes = sizes.map((size) =>
    store.put("order", "x".repeat(size), { previous: size === 1 }),
  );
  const revisions = (await Promise.all(writes)).map(({ revision }) => revision);
  expect(revisions).toEqual(revisions.toSorted((a, b) => a - b));
  const calls = Object.values((await edge.platform.report()).attempts).reduce((a, b) => a + b, 0);
  expect(calls).toBeGreaterThan(0);
  expect(calls).toBeLessThan(sizes.length / 4);
});
