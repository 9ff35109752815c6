/** etcd's JSON gateway through a voter's relays, in workerd on the strict platform. */
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { answered, jsonOf, PATIENT, startServerless, type StrictEdge } from "../../edge/edge.ts";
import type { Fault } from "../../worker/platform/rules.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { treeAfter } from "./tree-edits.ts";

const CORE = "worker/objects/relay/relay-core.ts";
const DIRECT_CALLS = 60;
const CROWD = 40;

/** The tree grows with the number of calls, and a batch gathers for long: neither depends on the machine. */
const EDITS = [
  ...treeAfter(DIRECT_CALLS, 1e9),
  { file: CORE, find: "this.#host.isPaced?.() === true", replace: "true" },
  { file: CORE, find: "intervalMilliseconds: 20", replace: "intervalMilliseconds: 100" },
];

interface Reply {
  readonly status: number;
  readonly headers: Record<string, string>;
  readonly body: {
    readonly header?: { readonly revision: string };
    readonly kvs?: readonly { readonly version: string; readonly value: string }[];
    readonly [field: string]: unknown;
  };
}

const dataDir = makeTempDir("gateway-relays");
let edge: StrictEdge;

async function post(path: string, message: object | string, headers = {}): Promise<Reply> {
  const body = typeof message === "string" ? message : JSON.stringify(message);
  const response = await edge.fetch(`/v3/${path}`, { method: "POST", body, headers });
  const lasting = [...response.headers].filter(([name]) => !/^(date|x-request-id)$/.test(name));
  const json = (await response.json()) as Reply["body"];
  return { status: response.status, headers: Object.fromEntries(lasting), body: json };
}

/** A request that names its member takes the direct route. */
const DIRECT = { "x-quorate-member": "quorate/0" };
const pair = (key: string, value = "value"): object => ({ key: btoa(key), value: btoa(value) });
const key = (name: string): object => ({ key: btoa(name) });
const versionOf = async (name: string): Promise<string | undefined> =>
  (await post("kv/range", key(name))).body.kvs?.[0]?.version;
const crowd = (call: (at: number) => Promise<Reply>): Promise<Reply[]> =>
  Promise.all(Array.from({ length: CROWD }, (_, at) => call(at)));

/** Returns the work's result, and the calls that it has made of the voter and of the relay. */
async function counted<Result>(work: () => Promise<Result>) {
  await edge.platform.clear();
  const result = await work();
  const { attempts, bill } = await edge.platform.report();
  const [posts = 0, groups = 0, relayed = 0] = [
    attempts["quorate/0 fetch"],
    attempts["quorate/0 linkGroup"],
    attempts["relay:quorate/0:0.0 linkGroup"],
  ];
  return { result, posts, groups, relayed, rows: bill.rowsWritten };
}

async function inject(fault: Fault): Promise<void> {
  await edge.platform.set({ faults: [fault] });
  onTestFinished(() => edge.platform.set({ faults: [] }));
}

beforeAll(async () => {
  edge = await startServerless(dataDir, { ...PATIENT, QUORATE_VOTERS: "1" }, { without: EDITS });
  await jsonOf(await answered(() => edge.fetch("/kv/first", { method: "PUT", body: "1" })));
});
afterAll(async () => {
  await edge?.stop();
  removeTempDir(dataDir);
});

test("a quiet store gets POSTs, and they make its tree grow", async () => {
  const read = () => counted(() => post("kv/range", key("first")));
  // A fence row would be there at every attempt, unlike a row of the store's background work.
  const patience = { timeout: 20_000, interval: 500 };
  await expect.poll(read, patience).toMatchObject({ posts: 1, relayed: 0, rows: 0 });
  for (let count = 0; count < DIRECT_CALLS; count += 1) await post("kv/range", key("first"));
  await expect.poll(read, patience).toMatchObject({ posts: 0, groups: 1, relayed: 1, rows: 0 });
});

test("equal puts share the voter's events, and each gets its own revision", async () => {
  const { result, posts, groups } = await counted(() => crowd(() => post("kv/put", pair("same"))));
  expect(new Set(result.map(({ body }) => body.header?.revision)).size).toBe(CROWD);
  expect([posts, await versionOf("same")]).toEqual([0, `${CROWD}`]);
  // On the direct route, each put and its probe are two events.
  expect(groups).toBeLessThan(CROWD);
});

test.each([
  ["kv/range", key("first")],
  ["kv/range", { ...key("first"), revision: "999999" }],
  ["kv/range", "{ malformed"],
  ["kv/put", { ...pair("leased"), lease: "7" }],
  ["kv/deleterange", key("absent")],
  ["kv/txn", { success: [{ request_range: key("first") }] }],
  ["lease/grant", { TTL: "99999999999" }],
  ["lease/revoke", { ID: "7" }],
  ["lease/timetolive", { ID: "7" }],
])("%s of %j gets the response of the direct route", async (path, message) => {
  const relayed = await counted(() => post(path, message));
  const direct = await counted(() => post(path, message, DIRECT));
  expect([relayed.posts, direct.relayed]).toEqual([0, 0]);
  expect(relayed.result).toEqual(direct.result);
});

test("a long response leaves the voter on the direct route, and its write runs once", async () => {
  const value = "x".repeat(100_000);
  for (const name of ["long/1", "long/2"]) await post("kv/put", pair(name, value));
  const both = { key: btoa("long/"), range_end: btoa("long0") };
  for (const range of [key("long/1"), both]) {
    const read = await counted(() => post("kv/range", range));
    expect(read).toMatchObject({ posts: 1, result: await post("kv/range", range, DIRECT) });
    const success = [{ request_put: pair("beside") }, { request_range: range }];
    const responses = [{}, { response_range: { kvs: read.result.body.kvs } }];
    const written = await counted(() => post("kv/txn", { success }));
    expect(written).toMatchObject({ posts: 1, result: { status: 200, body: { responses } } });
  }
  expect(await versionOf("beside")).toBe("2");
});

test("a write whose long response can't be fetched has an unknown outcome", async () => {
  await inject({ kind: "overloaded", methods: "fetch", count: 1 });
  const success = [{ request_put: pair("unfetched") }, { request_range: key("long/1") }];
  expect(await post("kv/txn", { success })).toMatchObject({
    status: 503,
    body: { outcome: "unknown" },
  });
  expect(await versionOf("unfetched")).toBe("1");
});

test("a read that a relay has lost is sent again", async () => {
  await inject({ kind: "lostResponse", objects: "^relay:", count: 1 });
  const read = await counted(() => post("kv/range", key("first")));
  expect(read).toMatchObject({ result: { status: 200 }, posts: 0, relayed: 2 });
});

test("waiting calls stay direct", async () => {
  const { body } = await post("lease/grant", { TTL: "60" });
  const locked = await counted(() => post("lock/lock", { name: btoa("lock"), lease: body["ID"] }));
  expect(locked).toMatchObject({ result: { status: 200 }, posts: 1 });
});

test("equal reads of different users get their own results", async () => {
  for (const name of ["root", "guest"]) await post("auth/user/add", { name, password: name });
  await post("auth/user/grant", { user: "root", role: "root" });
  expect((await post("auth/enable", {})).status).toBe(200);
  const signIn = async (name: string) => ({
    authorization: (await post("auth/authenticate", { name, password: name })).body["token"],
  });
  const callers = [await signIn("root"), await signIn("guest"), { authorization: "forged" }, {}];
  const direct = await Promise.all(
    callers.map((headers) => post("kv/range", key("first"), { ...headers, ...DIRECT })),
  );
  expect(direct.map(({ status }) => status)).toEqual([200, 403, 401, 400]);
  const reads = await counted(() => crowd((at) => post("kv/range", key("first"), callers[at % 4])));
  expect(reads.posts).toBe(0);
  expect(reads.result).toEqual(Array.from({ length: CROWD }, (_, at) => direct[at % 4]));
});
