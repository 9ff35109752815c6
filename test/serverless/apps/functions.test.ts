/**
 * Functions and jobs in local workerd, on the strict platform: trips, rows, tokens and alarms.
 *
 * @module-tag long
 */
import { join } from "node:path";
import { SignJWT } from "jose";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { runCommand } from "../../../node-runner/cli/commands.ts";
import { WORKER_NAME } from "../../../node-runner/cli/dev/edge.ts";
import type { Admin } from "../../../shared/sdk/client/functions/admin.ts";
import {
  FunctionError,
  JobQueue,
  LiveValue,
  LiveFunction,
  atomically,
  connect,
  functionsOf,
  json,
  put,
  remove,
} from "../../../shared/sdk/client/index.ts";
import type { ConnectOptions, Store } from "../../../shared/sdk/client/index.ts";
import { createProxy } from "../../../worker/proxy/index.ts";
import { PATIENT, jsonOf, problemOf, startEvictable, startServerless } from "../../edge/edge.ts";
import type { Edge, StrictEdge } from "../../edge/edge.ts";
import { edits, startStrict } from "../../edge/strict-platform.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { OPENING_BALANCE, type Note, type bank } from "../../support/bank-functions.ts";
import { club } from "../../support/club-functions.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import type { ReportQuery, reports } from "../../support/report-functions.ts";
import { scores } from "../../support/scores.ts";

const entry = join(import.meta.dirname, "..", "..", "worker", "apps", "functions-app.ts");
const SECRET = "the secret of the functions' edge";
const KEY = Buffer.from("a key of at least thirty-two bytes");
const VARIABLES = {
  ...PATIENT,
  QUORATE_SECRET: SECRET,
  QUORATE_MAX_LIVE_FUNCTIONS_PER_CALLER: "3",
  QUORATE_JWT_KEYS: JSON.stringify({ kty: "oct", k: KEY.toString("base64url") }),
};
const WAIT = { timeout: 40_000, interval: 100 };
const ACCOUNTS = ["a", "b", "c", "d"];

function tokenOf(sub: string, quorate: object): Promise<string> {
  const jwt = new SignJWT({ sub, quorate }).setProtectedHeader({ alg: "HS256" });
  return jwt.setExpirationTime("1h").sign(KEY);
}

function clientOf({ url }: Pick<Edge, "url">, options: ConnectOptions = {}): Store<string> {
  const store = connect({ edge: url, token: SECRET, timeoutMilliseconds: 30_000, ...options });
  onTestFinished(() => store.close());
  return store;
}

function post(edge: Edge, path: string, args: unknown, token = SECRET): Promise<Response> {
  const headers = { authorization: `Bearer ${token}` };
  return edge.fetch(path, { method: "POST", headers, body: JSON.stringify(args) });
}

/** Has 20 callers make five transfers each among four accounts, so that every account ends as it began. */
async function contend(edge: Edge, prefix: string): Promise<void> {
  const account = (position: number): string => prefix + ACCOUNTS[position % 4];
  const callers = Array.from({ length: 20 }, async (_, caller) => {
    for (let round = caller; round < caller + 5; round += 1) {
      await jsonOf(await post(edge, "/own/transfer", [account(round), account(round + 1), 1]));
    }
  });
  await Promise.all(callers);
}

async function expectBalanced(store: Store<string>, prefix: string): Promise<void> {
  const { entries } = await store.list({ prefix: `accounts/${prefix}` });
  expect(entries.map(({ value, version }) => [Number(value), version])).toEqual(
    ACCOUNTS.map(() => [OPENING_BALANCE, 50]),
  );
}

const CLUB_ONLY = { functions: ["clubNotes"], stores: ["", "*"] };

function notesOf(page: Store<string>, name: string): LiveFunction<string[], [string]> {
  return new LiveFunction(functionsOf<typeof club>(page).clubNotes, name);
}

/** Admits a page to a club that is named after its user, and removes it again. */
async function expectAccessFollowsMembership(
  page: Store<string>,
  staff: Store<string>,
  user: string,
): Promise<void> {
  const notes = notesOf(page, user);
  await notes.ready;
  expect(notes.current.error?.message).toBe("not a member");
  await staff.put(`${user}/members/${user}`, "");
  await expect.poll(() => notes.current.value, WAIT).toEqual([]);
  await staff.put(`${user}/notes/1`, "one");
  await expect.poll(() => notes.current.value, WAIT).toEqual(["one"]);
  await staff.delete(`${user}/members/${user}`);
  await expect.poll(() => notes.current.error?.message, WAIT).toBe("not a member");
}

type Reports = Omit<ReportQuery, "viewer">;

async function fillFolders(
  store: Store<string>,
  { prefix, folders }: Reports,
  { keys, bytes }: { keys: number; bytes: number },
): Promise<void> {
  const value = "x".repeat(bytes);
  for (let folder = 0; folder < folders; folder += 1) {
    const keyOf = (number: number): string => `${prefix}${folder}/${number}`;
    await store.putMany(
      Array.from({ length: keys }, (_, number) => [keyOf(number), value] as const),
    );
  }
}

function viewersOf(page: Store<string>, query: Reports, length: number) {
  const { report } = functionsOf<typeof reports>(page);
  return Array.from({ length }, (_, viewer) => new LiveFunction(report, { ...query, viewer }));
}

/** What holds wherever the functions run. */
function functionsSuite(current: () => Edge): void {
  test.for(["socket", "post"] as const)(
    "a live function gives and takes access, with a token that may read no key (%s)",
    async (transport) => {
      const page = clientOf(current(), { token: await tokenOf(transport, CLUB_ONLY), transport });
      await expectAccessFollowsMembership(page, clientOf(current()), transport);
      const unnamed = new LiveFunction(functionsOf<typeof bank>(page).whoAmI);
      await expect(unnamed.ready).rejects.toThrow(/"functions" don't include "whoAmI"/);
    },
  );

  test("a removed member can't ask for a live run in the past", async () => {
    const staff = clientOf(current());
    const { revision } = await staff.put("past/members/bob", "");
    await staff.delete("past/members/bob");
    const page = clientOf(current(), { token: await tokenOf("bob", CLUB_ONLY) });
    const call = { method: "run", name: "clubNotes", args: json().encode(["past"]) } as const;
    const { outcome, reads } = await page.scope.client.call({ ...call, liveAt: revision });
    expect(json().decode(outcome)).toMatchObject({ error: { message: "not a member" } });
    expect(reads).toBeUndefined();
  });

  test("a caller's live functions are limited over all its connections", async () => {
    const token = await tokenOf("greedy", CLUB_ONLY);
    const open = async () => {
      const notes = notesOf(clientOf(current(), { token }), "limited");
      await notes.ready;
      return notes;
    };
    const [first] = await Promise.all([open(), open(), open()]);
    const fourth = await open();
    expect(fourth.current.error?.message).toContain("QUORATE_MAX_LIVE_FUNCTIONS_PER_CALLER");
    first.close();
    await expect.poll(() => fourth.current.error?.message, WAIT).toBe("not a member");
  });

  test("openStore follows a live function", async () => {
    expect(await jsonOf(await current().fetch("/own/live"))).toEqual([
      "not a member",
      [],
      ["hello"],
    ]);
  });

  test.for(["socket", "post"] as const)(
    "a page that may write nothing calls only the functions of its token, as itself (%s)",
    async (transport) => {
      const subject = `ada-${transport}`;
      const permissions = { read: ["names/"], functions: ["setOwnName", "whoAmI"], tenant: "acme" };
      const page = clientOf(current(), { token: await tokenOf(subject, permissions), transport });
      const api = functionsOf<typeof bank>(page);
      await api.setOwnName("Ada");
      expect((await page.get(`names/${subject}`))?.value).toBe("Ada");
      await expect(page.put("names/grace", "")).rejects.toMatchObject({
        status: "permissionDenied",
      });
      await expect(api.transfer("x", "y", 1)).rejects.toThrow(
        /"functions" don't include "transfer"/,
      );
      const caller = { subject: "grace", tenant: "other", isAdmin: true };
      const claimed = { method: "run", name: "whoAmI", args: json().encode([]), caller } as const;
      expect(json().decode((await page.scope.client.call(claimed)).outcome)).toEqual({
        value: [{ subject, tenant: "acme", isAdmin: false }, null],
      });
    },
  );

  test("an administrator's token is a caller, and the secret is none", async () => {
    const root = clientOf(current(), { token: await tokenOf("root", { admin: true }) });
    expect((await functionsOf<typeof bank>(root).whoAmI())[0]).toMatchObject({
      subject: "root",
      isAdmin: true,
    });
    const failed = functionsOf<typeof bank>(clientOf(current())).setOwnName("nobody");
    await expect(failed).rejects.toBeInstanceOf(FunctionError);
    await expect(failed).rejects.toMatchObject({ status: "permissionDenied", outcome: "none" });
  });

  test("POST /functions/{name} returns the result, or the error as a problem", async () => {
    const edge = current();
    const call = (name: string, args: unknown, token?: string) =>
      post(edge, `/functions/${name}`, args, token);
    expect(await jsonOf(await call("transfer", ["h1", "h2", 30]))).toMatchObject({ result: 70 });
    const poor = await problemOf(await call("transfer", ["h1", "h2", 71]), 422);
    expect(poor.title).toBe("h1 has only 70");
    expect(await problemOf(await call("refuse", [[7]]), 422)).toMatchObject({ data: [7] });
    await problemOf(await call("transfer", { from: "h1" }), 400);
    await problemOf(await call("notes", []), 501);
    await problemOf(await call("transfer", ["h1", "h2", 1], await tokenOf("eve", {})), 403);
  });

  test("an ordered client's calls apply in order, and its views show each one whole", async () => {
    const store = clientOf(current(), { ordered: true });
    const accounts = store.namespace("accounts/").as(json<number>());
    const views = ["o1", "o2", "o3"].map(
      (name) => new LiveValue(accounts, name, { fallback: OPENING_BALANCE }),
    );
    await Promise.all(views.map(({ ready }) => ready));
    const balances = (): number[] => views.map((view) => view.current);
    const totals = new Set<number>();
    for (const view of views) view.subscribe(() => totals.add(balances().reduce((a, b) => a + b)));
    const { transfer } = functionsOf<typeof bank>(store);
    // Each transfer needs the money of the one before it.
    await Promise.all([
      transfer("o1", "o2", 100),
      transfer("o2", "o3", 200),
      transfer("o3", "o1", 300),
    ]);
    expect([balances(), [...totals]]).toEqual([[300, 0, 0], [300]]);
  });

  test("a crowd of viewers gets a change, while other clients write", async () => {
    const staff = clientOf(current());
    const query = { prefix: "crowd/", folders: 2, characters: 10 };
    await fillFolders(staff, query, { keys: 20, bytes: 100 });
    const viewers = [1, 2, 3].flatMap(() => viewersOf(clientOf(current()), query, 50));
    await Promise.all(viewers.map(({ ready }) => ready));
    await staff.put("crowd/title", "new");
    const titles = async (): Promise<unknown> => {
      await staff.put("crowd-presence", "", { ttl: 1 });
      return new Set(viewers.map(({ current }) => current.error ?? current.value?.title));
    };
    await expect.poll(titles, { ...WAIT, interval: 10 }).toEqual(new Set(["new"]));
    await expect.poll(() => staff.get("crowd-presence"), WAIT).toBeUndefined();
  });

  test("viewers on many sockets share the runs of a change, and a removed one gets none", async () => {
    const staff = clientOf(current());
    const subjects = Array.from({ length: 12 }, (_, at) => `fan-${at}`);
    await staff.putMany(subjects.map((subject) => [`fans/members/${subject}`, ""] as const));
    const views: LiveFunction<string[], [string]>[] = [];
    for (const subject of subjects) {
      const token = await tokenOf(subject, CLUB_ONLY);
      views.push(notesOf(clientOf(current(), { token }), "fans"));
    }
    await Promise.all(views.map(({ ready }) => ready));
    const shown = () => views.map(({ current }) => current.error?.message ?? current.value?.[0]);
    const runs = async (): Promise<number> => {
      const all = await functionsOf<Admin>(staff)["quorate.functions"]();
      return all.find(({ name }) => name === "clubNotes")?.count?.runs ?? NaN;
    };
    const runsOfChange = async (): Promise<number> => {
      const before = await runs();
      const text = crypto.randomUUID();
      await staff.put("fans/notes/1", text);
      await vi.waitUntil(() => shown().every((each) => each === text), WAIT);
      return (await runs()) - before;
    };
    // A long pause, or a watch that lags, may cost a change some more runs.
    await expect.poll(runsOfChange, WAIT).toBe(1);

    const seenByFirst: unknown[] = [];
    views[0]?.subscribe(({ value }) => seenByFirst.push(value?.[0]));
    await staff.txn({ do: [put("fans/notes/1", "secret"), remove("fans/members/fan-0")] });
    await expect.poll(shown, WAIT).toEqual(["not a member", ...Array(11).fill("secret")]);
    expect(seenByFirst).not.toContain("secret");
  });

  test("a function that loops fails, and the store goes on", async () => {
    const store = clientOf(current());
    await expect(functionsOf<typeof bank>(store).spin()).rejects.toThrow(/at most 100000 reads/);
    await store.put("after", "the loop");
  });
}

describe.each([1, 3])("a serverless store of %i voters", (voters) => {
  const dataDir = makeTempDir("functions");
  const variables = { ...VARIABLES, QUORATE_VOTERS: String(voters) };
  let edge: StrictEdge;

  beforeAll(async () => {
    edge = await startServerless(dataDir, variables, { entry });
    await jsonOf(await post(edge, "/own/transfer", ["first", "second", 1]));
    await untilAsleep();
  });

  afterAll(async () => {
    await edge?.stop();
    removeTempDir(dataDir);
  });

  /** Waits for half a second in which no object is called or awake. */
  async function untilAsleep(): Promise<void> {
    const activity = async (): Promise<number> => {
      const { calls, awakeMilliseconds } = (await edge.platform.clear()).bill;
      return calls + awakeMilliseconds;
    };
    await vi.waitUntil(async () => (await activity()) === 0, { ...WAIT, interval: 500 });
  }

  async function evict(...names: string[]): Promise<void> {
    for (const name of names) {
      const how = { name, webSockets: "hibernate" } as const;
      await edge.runtime.unsafeEvictDurableObject(WORKER_NAME, "PeerObject", how);
    }
  }

  const evictVoters = () => evict(...Array.from({ length: voters }, (_, at) => `quorate/${at}`));

  if (voters === 1) {
    functionsSuite(() => edge);

    test.for([0, 6])(
      "a page gets 40 results of 900 kB, each from reads of %i MB",
      async (folders) => {
        const staff = clientOf(edge);
        const query = { prefix: `large${folders}/`, folders, characters: 900_000 };
        await fillFolders(staff, query, { keys: 10, bytes: 100_000 });
        const viewers = viewersOf(clientOf(edge), query, 40);
        await Promise.all(viewers.map(({ ready }) => ready));
        await staff.put(`${query.prefix}title`, "new");
        const lengths = (): unknown =>
          new Set(viewers.map(({ current }) => current.error ?? current.value?.excerpt.length));
        await expect.poll(lengths, { ...WAIT, timeout: 200_000 }).toEqual(new Set([900_000]));
      },
    );
  }

  test("a call takes one trip, whatever the contention", async () => {
    await edge.platform.clear();
    await contend(edge, "contended-");
    const { attempts, bill } = await edge.platform.report();
    const trips = Object.entries(attempts).filter(([call]) => call.endsWith(" link"));
    expect(trips.reduce((sum, [, count]) => sum + count, 0)).toBe(100);
    if (voters === 1) expect(bill.rowsWritten / 100).toBeLessThanOrEqual(8);
    await expectBalanced(clientOf(edge), "contended-");
  });

  test("a call whose response is lost commits once, and gets its result", async () => {
    const api = functionsOf<typeof bank>(clientOf(edge, { transport: "post" }));
    await api.whoAmI();
    await edge.platform.set({ faults: [{ kind: "lostResponse", methods: "link", count: 1 }] });
    // A second run would find the account empty.
    expect(await jsonOf(await post(edge, "/own/transfer", ["all", "in", 100]))).toBe(0);
    expect((await edge.platform.report()).enforced.faults).toBe(1);
    expect(await api.transfer("in", "all", 0)).toBe(200);
  });

  test("the alarm runs a delayed job and its retries after an eviction", async () => {
    const store = clientOf(edge);
    const watch = store.watch({ prefix: "mailed/" });
    await watch.ready;
    const addedAt = Date.now();
    await functionsOf<typeof bank>(store).mail({ id: "late", failures: 2 }, { delaySeconds: 2 });
    await evictVoters();
    for await (const { key } of watch) {
      expect(key).toBe("mailed/late");
      break;
    }
    expect(Date.now() - addedAt).toBeGreaterThanOrEqual(2000);
    const { enforced, peaks } = await edge.platform.report();
    expect(enforced.depthMax).toBeUndefined();
    expect(peaks.depthByEvent).toBeLessThanOrEqual(8);
  });

  test("a store with a live function sleeps, and the function outlasts an eviction", async () => {
    const staff = clientOf(edge, { transport: "post" });
    await staff.put("sleepy/members/ada", "");
    const page = clientOf(edge, { token: await tokenOf("ada", CLUB_ONLY) });
    const notes = notesOf(page, "sleepy");
    await notes.ready;
    const connectionChanged = vi.fn();
    page.connection.listeners.add(connectionChanged);
    await untilAsleep();
    await evictVoters();
    await staff.put("sleepy/notes/1", "awake");
    await expect.poll(() => notes.current.value, WAIT).toEqual(["awake"]);
    if (voters === 1) expect(connectionChanged).not.toHaveBeenCalled();
  });

  if (voters > 1) return;

  test("the viewers in one isolate share their call, also in a named store", async () => {
    const staff = clientOf(edge, { store: "forum", transport: "post" });
    await staff.put("club/members/staff", "");
    const views: LiveFunction<string[], [string]>[] = [];
    for (let added = 0; added < 8; added += 1) {
      views.push(notesOf(clientOf(edge, { store: "forum" }), "club"));
      await views.at(-1)?.ready;
    }
    const callsOfChange = async (): Promise<number> => {
      await edge.platform.clear();
      const text = crypto.randomUUID();
      await staff.put("club/notes/1", text);
      await vi.waitUntil(() => views.every(({ current }) => current.value?.[0] === text), WAIT);
      return (await edge.platform.report()).bill.calls;
    };
    // One call is the put. A long pause, or the store's schedule, may add some to a change.
    await expect.poll(callsOfChange, WAIT).toBe(2);
  });

  test("a live function may be the first request of a named store", async () => {
    const page = clientOf(edge, { token: await tokenOf("first", CLUB_ONLY), store: "clubs" });
    await expectAccessFollowsMembership(page, clientOf(edge, { store: "clubs" }), "first");
    expect(await jsonOf(await edge.fetch("/own/live?store=own"))).toHaveLength(3);
  });

  test("a collection's write takes one trip, and a page's query reads what it returns", async () => {
    const fill = async (from: number, to: number): Promise<void> => {
      for (let n = from; n < to; n += 1) {
        await jsonOf(
          await post(edge, "/functions/score", [`${n}`, { player: `p${n}`, points: n }]),
        );
      }
    };
    const page = clientOf(edge, { token: await tokenOf("fan", { read: ["scores/"] }) });
    const best = scores.in(page).query("byPoints", { reverse: true, limit: 5 });
    const rowsOfQuery = async (): Promise<number> => {
      // A voter that has just started has cached nothing.
      await evictVoters();
      await page.get("scores/catalog");
      await edge.platform.clear();
      await best.list();
      return (await edge.platform.report()).bill.rowsRead;
    };
    await fill(0, 10);
    const few = await rowsOfQuery();
    await edge.platform.clear();
    await fill(10, 60);
    const { attempts, bill } = await edge.platform.report();
    expect(attempts["quorate/0 link"]).toBe(50);
    expect(bill.rowsWritten / 50).toBeLessThanOrEqual(10);
    const owner = clientOf(edge);
    for (let from = 60; from < 900; from += 20) {
      const many = Array.from({ length: 20 }, (_, n) => ({
        player: `p${from + n}`,
        points: from + n,
      }));
      await atomically(owner, (tx) =>
        Promise.all(many.map((score) => scores.in(tx).put(`${score.points}`, score))),
      );
    }
    expect(await rowsOfQuery()).toBeLessThanOrEqual(few + 5);
    expect((await best.first())?.key).toBe("899");
  });

  test("a tenant's update keeps a record's TTL, although it may not use the TTL's lease", async () => {
    const permissions = { read: ["own/"], write: ["own/"], tenant: "acme" };
    const store = clientOf(edge, { token: await tokenOf("ada", permissions) }).namespace("own/");
    await scores.in(store).put("1", { player: "ada", points: 1 }, { ttl: 600 });
    for (const points of [1, 2])
      await scores.in(store).update("1", () => ({ player: "ada", points }));
    expect(await store.secondsLeft("scores/records/1")).toBeLessThan(603);
    expect(await scores.in(store).check()).toMatchObject({ entries: 2, problems: [] });
  });

  test("a handler that hangs holds up neither the store nor other jobs", async () => {
    const store = clientOf(edge);
    const queue = new JobQueue(store.as(json<Note>()), "notes");
    await queue.add({ id: "hangs", hangs: true }, { timeLimitMilliseconds: 1000 });
    await expect.poll(async () => (await queue.counts()).running, WAIT).toBe(1);
    await queue.add({ id: "beside" });
    await expect.poll(() => store.get("mailed/beside"), WAIT).toBeDefined();
    await expect
      .poll(() => queue.counts(), WAIT)
      .toEqual({ ready: 0, later: 0, running: 0, dead: 1 });
    const { value: letter } = await queue.deadLetters().next();
    expect([letter?.attempts, letter?.error]).toEqual([3, "it timed out after 1000 ms"]);
  });

  test("the directory of named stores runs no jobs", async () => {
    await edge.platform.clear();
    // A store's first write starts its schedules. The first named store is the directory's first write.
    const store = clientOf(edge, { store: "listed" });
    await store.put("a", "1");
    await expect.poll(() => store.count({ prefix: "yearly/later/" }), WAIT).toBe(1);
    const called = Object.keys((await edge.platform.report()).attempts);
    expect(called).toEqual(expect.arrayContaining(["~/0 link", "~listed~1/jobs fetch"]));
    expect(called).not.toContain("~/jobs fetch");
  });

  test("a named store runs its own jobs, and plans its own ticks", async () => {
    const store = clientOf(edge, { store: "acme" });
    await functionsOf<typeof bank>(store).mail({ id: "named" });
    await expect.poll(async () => (await store.get("mailed-in"))?.value, WAIT).toBe("acme");
    await expect.poll(() => store.count({ prefix: "yearly/later/" }), WAIT).toBe(1);
    expect(await clientOf(edge).get("mailed/named")).toBeUndefined();
    expect((await functionsOf<typeof bank>(store).whoAmI())[1]).toBe("acme");
  });

  const turnsIn = (store: Store<string>) => new JobQueue(store.as(json<string>()), "turns");

  /** Waits until the alarm has run exactly these jobs of a named store, once each and in this order. */
  async function expectTurns(name: string, values: readonly string[]): Promise<void> {
    const runs = clientOf(edge).namespace(`turns/${name}/`);
    const sort = { by: "create", order: "ascend" } as const;
    const ran = async () =>
      (await runs.list({ all: true }, { sort })).entries.map(({ key, value }) => [key, value]);
    await expect.poll(ran, WAIT).toEqual(values.map((value) => [value, "1"]));
  }

  test("the alarm runs jobs by priority, and in order within one", async () => {
    const store = clientOf(edge, { store: "ranked" });
    const priorities = { last: 9, plain: 0, first: -5, later: 0, second: -1 };
    const jobs = Object.entries(priorities).map(([value, priority]) =>
      turnsIn(store).job(value, { priority }),
    );
    await store.txn({ do: jobs });
    await expectTurns("ranked", ["first", "second", "plain", "later", "last"]);
  });

  test("the alarm works beside a Node worker, and takes over its job when it dies", async () => {
    const [store, node] = [clientOf(edge, { store: "both" }), clientOf(edge, { store: "both" })];
    const queue = turnsIn(store);
    const held = Promise.withResolvers<string>();
    const hang = ({ value }: { value: string }) => (held.resolve(value), new Promise(() => {}));
    turnsIn(node)
      .work(hang, { ttl: 5, onError: () => undefined })
      .done.catch(() => undefined);
    // Either may get a job, so jobs are added until the Node worker has one.
    const done: string[] = [];
    let taken: string | undefined;
    void held.promise.then((value) => (taken = value));
    while (done.length < 20) {
      const value = `job ${done.length}`;
      await queue.add(value);
      const hasRun = () => clientOf(edge).count(`turns/both/${value}`);
      await vi.waitUntil(async () => taken !== undefined || (await hasRun()) > 0, WAIT);
      if (taken !== undefined) break;
      done.push(value);
    }
    await queue.add("beside");
    await expectTurns("both", [...done, "beside"]);
    node.close();
    await expectTurns("both", [...done, "beside", String(taken)]);
  });

  test("a fork runs the ready and delayed jobs that it has got, without a request", async () => {
    const store = clientOf(edge, { store: "source" });
    const jobs = [turnsIn(store).job("ready"), turnsIn(store).job("delayed", { delaySeconds: 1 })];
    const { revision } = await store.txn({ do: jobs });
    const body = JSON.stringify({ from: { store: "source", revision } });
    const headers = { authorization: `Bearer ${SECRET}` };
    expect((await edge.fetch("/stores/fork", { method: "PUT", headers, body })).ok).toBe(true);
    await expectTurns("fork", ["ready", "delayed"]);
    await expectTurns("source", ["ready", "delayed"]);
  });

  test("a restored store runs the jobs of its snapshot, without a request", async () => {
    const cluster = await startQuorate();
    onTestFinished(() => cluster.stop());
    const endpoint = `http://${cluster.addresses[0]}`;
    await using source = connect({ endpoints: endpoint });
    await turnsIn(source).add("ready");
    await turnsIn(source).add("delayed", { delaySeconds: 1 });
    const file = join(dataDir, "jobs.snapshot");
    const quiet = { out: () => undefined, err: () => undefined };
    expect(await runCommand(["snapshot", "save", file, `--endpoints=${endpoint}`], quiet)).toBe(0);
    const target = [`--edge=${edge.url}`, `--token=${SECRET}`, "--store=restored"];
    expect(await runCommand(["snapshot", "restore", file, ...target], quiet)).toBe(0);
    await expectTurns("restored", ["ready", "delayed"]);
  });

  test("a job outlasts a restart of the runtime, and needs no request", async () => {
    const store = clientOf(edge, { transport: "post" });
    await functionsOf<typeof bank>(store).mail({ id: "kept" }, { delaySeconds: 2 });
    await edge.stop();
    edge = await startServerless(dataDir, variables, { entry });
    const checks = async () => (await edge.platform.report()).attempts["quorate/jobs fetch"];
    await expect.poll(checks, WAIT).toBeGreaterThan(0);
    await expect.poll(() => clientOf(edge).get("mailed/kept"), WAIT).toBeDefined();
  });
});

test("live functions outlast a deploy and show its code, at the voter and at a regional relay", async () => {
  const dataDir = makeTempDir("functions");
  const [port = 0] = await freePorts(1);
  const variables = { ...VARIABLES, QUORATE_VOTERS: "1" };
  const options = { port, peers: "durable", dataDir, variables, entry } as const;
  let running = await startStrict(options);
  onTestFinished(async () => {
    await running.stop();
    removeTempDir(dataDir);
  });
  const edge = { url: `http://127.0.0.1:${port}` };
  const staff = clientOf(edge, { transport: "post" });
  await staff.put("club/members/ada", "");
  await staff.put("club/notes/1", "one");
  const token = await tokenOf("ada", CLUB_ONLY);
  const views = [1, 2, 3].map(() => notesOf(clientOf(edge, { token }), "club"));
  const allShow = (notes: string[] | undefined) =>
    expect
      .poll(() => views.map(({ current }) => current.value), WAIT)
      .toEqual(views.map(() => notes));
  await allShow(["one"]);

  await running.stop();
  const without = [
    ...edits("test/support/club-functions.ts", { "=> value)": "=> value.toUpperCase())" }),
    ...edits("worker/host/link/occupancy.ts", {
      "VOTER_SOCKETS_MAX = 1000": "VOTER_SOCKETS_MAX = 1",
    }),
  ];
  running = await startStrict({ ...options, without });
  await allShow(["ONE"]);
  expect(Object.keys((await running.platform.report()).attempts).join()).toContain("region:");
  await staff.delete("club/members/ada");
  await allShow(undefined);
});

describe("an edge in front of a Node member", () => {
  const dataDir = makeTempDir("functions");
  let cluster: Awaited<ReturnType<typeof startQuorate>>;
  let edge: Edge;

  beforeAll(async () => {
    cluster = await startQuorate();
    edge = await startEvictable({
      peers: [`http://${cluster.addresses[0]}`],
      dataDir,
      variables: VARIABLES,
      entry,
    });
  });

  afterAll(async () => {
    await edge?.stop();
    await cluster?.stop();
    removeTempDir(dataDir);
  });

  functionsSuite(() => edge);

  test("a live function works over server-sent events", async () => {
    const settings = { ...VARIABLES, QUORATE_PEERS: `http://${cluster.addresses[0]}` };
    const proxy = createProxy(settings, { functions: club });
    const platform = {
      openSocket: (): never => {
        throw new Error("this runtime has no WebSockets");
      },
      fetch: async (url: string, init: object) => proxy.fetch(new Request(url, init)),
    };
    const page = clientOf(edge, { token: await tokenOf("events", CLUB_ONLY), platform });
    await expectAccessFollowsMembership(page, clientOf(edge), "events");
  });

  test("calls that contend lose no update", async () => {
    await contend(edge, "node-");
    await expectBalanced(clientOf(edge), "node-");
  });
});
