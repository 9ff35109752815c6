/**
 * Indexes while releases of an app overlap, and under steady writes.
 * The tests outside `simulate` run in real time, because the file bundles and imports code, which is real
 * I/O.
 *
 * @module-tag slow
 */
import { build, type BuildOptions } from "esbuild";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { queueIn } from "../../../../shared/sdk/client/functions/index-upkeep.ts";
import {
  atomically,
  collection,
  defineFunctions,
  json,
  runJobs,
} from "../../../../shared/sdk/client/index.ts";
import type { Functions, RpcError, Store } from "../../../../shared/sdk/client/index.ts";
import { Declaration } from "../../../../shared/sdk/client/collections/declaration.ts";
import { simulate, startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import * as current from "../../../support/clients/collection-code.ts";
import { connectBeside } from "../../../support/clients/connect-beside.ts";
import {
  LAST_RELEASE,
  RELEASE_0_3,
  RELEASE_0_4,
  hasLastRelease,
  importReleased,
} from "../../../workerd-cluster/scripts.ts";

interface User {
  readonly mail: string;
}

const QUIET = { onError: () => undefined };
const CALM = { seed: 1, faults: [] };
const BUNDLE = { bundle: true, format: "esm", write: false } as const;
const RELEASED_ENTRY = "test/support/clients/collection-code.ts";
const codec = json<User>();
const exact = (user: User): string => user.mail;
const lower = (user: User): string => user.mail.toLowerCase();
const usersBy = (key: typeof exact, more = {}) =>
  collection("users/", { codec, indexes: { byMail: { key, unique: true }, ...more } });
const releaseOf = (key: typeof exact, more = {}) => defineFunctions({ users: usersBy(key, more) });
const sleep = (milliseconds: number) => new Promise((resolve) => setTimeout(resolve, milliseconds));

async function deploy(store: Store<string>, release: Functions): Promise<void> {
  const jobs = await runJobs(store, release, { ...QUIET, untilEmpty: true });
  await jobs.done;
}

async function start(): Promise<Store<string>> {
  const cluster = await startTestCluster({ members: 1 });
  onTestFinished(() => cluster.stop());
  const store = cluster.connect();
  await usersBy(exact).in(store).put("ada", { mail: "ADA" });
  await deploy(store, releaseOf(exact));
  return store;
}

test("only code with the deployed function puts and queries, also after a rollback", async () => {
  const store = await start();
  for (const [deployed, other] of [
    [lower, exact],
    [exact, lower],
  ] as const) {
    const page = usersBy(deployed).in(store);
    const stalePage = usersBy(other).in(store);
    await expect(page.query("byMail").list()).rejects.toThrow("another function");
    await deploy(store, releaseOf(deployed));
    await expect(stalePage.put("bob", { mail: "BOB" })).rejects.toThrow("reload the page");
    await expect(stalePage.query("byMail").count()).rejects.toThrow("reload the page");
    expect(await stalePage.get("ada")).toEqual({ mail: "ADA" });
    await expect(page.put("bob", { mail: "ADA" })).rejects.toMatchObject({ holder: "ada" });
    expect(await page.check()).toMatchObject({ entries: 1, problems: [] });
  }
});

test("a collection without indexes leaves no key behind when its records have expired", async () => {
  await simulate(CALM, async ({ store }) => {
    const notes = collection("notes/").in(store.namespace("session/"));
    await notes.put("1", "draft", { ttl: 5 });
    await sleep(20_000);
    expect(await store.count({ prefix: "session/" })).toBe(0);
  });
});

test("a page adds no duplicate to a changed unique index that has one", async () => {
  const store = await start();
  await usersBy(exact).in(store).put("zed", { mail: "Ada" });
  await deploy(store, releaseOf(lower));
  const page = usersBy(lower).in(store);
  expect(await page.query("byMail", { equals: "ada" }).count()).toBe(2);
  await expect(page.put("bob", { mail: "ada" })).rejects.toMatchObject({ holder: "ada" });
  await page.put("zed", { mail: "Zed" });
  await page.build();
  expect(await page.check()).toMatchObject({ entries: 2, problems: [] });
});

test("an old page's live query fails when its index is built again", async () => {
  const store = await start();
  const live = usersBy(exact).in(store).query("byMail").live();
  onTestFinished(() => live.close());
  const failed = new Promise((resolve) => live.subscribe(() => undefined, resolve));
  await usersBy(exact).in(store).put("bob", { mail: "bob" });
  await live.ready;
  await deploy(store, releaseOf(lower));
  expect(await failed).toMatchObject({ message: expect.stringContaining("reload the page") });
});

test("without a declaration, a changed function stops no write and no query", async () => {
  await using cluster = await startTestCluster({ members: 1 });
  const store = cluster.connect();
  await usersBy(exact).in(store).put("ada", { mail: "ADA" });
  await usersBy(exact).in(store).build();
  const users = usersBy(lower).in(store);
  await users.put("bob", { mail: "BOB" });
  expect(await users.query("byMail").count()).toBe(2);
  expect(await users.build()).toEqual({ indexes: [], records: 0, repaired: 1 });
});

describe("a unique index that is built over 260 records", () => {
  const idOf = (n: number): string => `${1000 + n}`;
  const users = usersBy(exact);

  async function startWith(first: readonly unknown[]): Promise<Store<string>> {
    const cluster = await startTestCluster({ members: 1 });
    onTestFinished(() => cluster.stop());
    const store = cluster.connect();
    const plain = collection("users/", { codec: json<{ mail: unknown }>() });
    await atomically(store, async (tx) => {
      const mails = Array.from({ length: 260 }, (_, n) => first[n] ?? `mail${n}`);
      await Promise.all(mails.map((mail, n) => plain.in(tx).put(idOf(n), { mail })));
    });
    return store;
  }

  test("admits no duplicate at any step, and a new key once few records are left", async () => {
    const store = await startWith([]);
    const outcomes: unknown[] = [];
    for (let step = 0; step < 3; step += 1) {
      const stop = new AbortController();
      const building = users
        .in(store)
        .build({ signal: stop.signal, onProgress: () => stop.abort() });
      await expect(building).rejects.toMatchObject({ status: "canceled" });
      for (const mail of ["mail259", `new${step}`]) {
        const writing = users.in(store).put(`0${mail}`, { mail });
        outcomes.push(await writing.catch((error: RpcError) => error.status));
      }
      await users.in(store).put(idOf(250), { mail: "mail250" });
    }
    const fewLeft = ["alreadyExists", undefined];
    expect(outcomes).toEqual(["unavailable", "unavailable", ...fewLeft, ...fewLeft]);
    await users.in(store).build();
    expect(await users.in(store).check()).toMatchObject({ entries: 262, problems: [] });
  });

  test("and stops at bad records, lets them be corrected, and guards every key meanwhile", async () => {
    const records = users.in(await startWith([{}, "twice", "twice"]));
    await expect(records.build()).rejects.toThrow('the record "1000" has no key');
    await expect(records.query("byMail").count()).rejects.toThrow("is being built");
    await records.put(idOf(0), { mail: "mended" });
    await expect(records.build()).rejects.toMatchObject({ status: "alreadyExists" });
    await records.put(idOf(1), { mail: "once" });
    await expect(records.put("new", { mail: "twice" })).rejects.toMatchObject({ holder: "1002" });
    await expect(records.put("new", { mail: "mail259" })).rejects.toMatchObject({ holder: "1259" });
    expect(await records.query("byMail").count()).toBe(260);
    await records.build();
    expect(await records.check()).toMatchObject({ entries: 260, problems: [] });
  });
});

describe("beside runJobs", () => {
  const teamsOf = (key: typeof exact) =>
    defineFunctions({ users: usersBy(key).inEach("teams/*/") });

  /** Runs `body` once the release with `lower` is deployed, and its upkeep is done. */
  const afterDeploy = (body: (store: Store<string>) => Promise<void>) =>
    simulate(CALM, async ({ store }) => {
      await using _jobs = await runJobs(store, teamsOf(lower), QUIET);
      await sleep(5000);
      await body(store);
    });

  test.for([
    ["another function", usersBy(exact)],
    ["one more index", usersBy(lower, { exact })],
    ["no index", collection("users/", { codec })],
  ] as const)("a namespace that old code with %s creates converges", async ([, old]) => {
    await afterDeploy(async (store) => {
      const team = store.namespace("teams/1/");
      await old.in(team).put("ada", { mail: "ADA" });
      await sleep(5000);
      const users = usersBy(lower).in(team);
      await expect(users.put("bob", { mail: "ada" })).rejects.toMatchObject({ holder: "ada" });
      await users.put("bob", { mail: "BOB" });
      expect(await users.check()).toMatchObject({ entries: 2, problems: [] });
    });
  });

  test("a job in backoff holds up no other namespace, and its own gets no second job", async () => {
    await afterDeploy(async (store) => {
      const fingerprint = teamsOf(lower).upkeep.fingerprints["users"] ?? expect.fail();
      const job = { name: "users", fingerprint, place: "teams/1/users/" };
      await queueIn(store).add(job, { delaySeconds: 3600 });
      const teams = ["teams/1/", "teams/2/"].map((name) => store.namespace(name));
      for (const team of teams) await usersBy(exact).in(team).put("ada", { mail: "ADA" });
      await sleep(10_000);
      const found = teams.map((team) => usersBy(lower).in(team).query("byMail", { equals: "ada" }));
      expect(await Promise.all(found.map((query) => query.count()))).toEqual([0, 1]);
      expect(await queueIn(store).counts()).toEqual({ ready: 0, later: 1, running: 0, dead: 0 });
    });
  });

  test("the sweep's reads are paced, also among folders without the collection", async () => {
    await simulate(CALM, async ({ store }) => {
      await store.putMany(Array.from({ length: 300 }, (_, at) => [`teams/${at}/name`, "x"]));
      const calls = vi.spyOn(store.scope.client, "call");
      await using _jobs = await runJobs(store, teamsOf(lower), QUIET);
      await sleep(10_000);
      calls.mockClear();
      await sleep(20_000);
      expect(calls.mock.calls.length).toBeGreaterThan(300);
      expect(calls.mock.calls.length).toBeLessThan(20 * 50);
    });
  });

  test("the indexes come back after old code has called build(), and then nothing is written", async () => {
    await afterDeploy(async (store) => {
      const team = store.namespace("teams/1/");
      await usersBy(lower).in(team).put("ada", { mail: "ADA" });
      await sleep(5000);
      await usersBy(exact).in(team).build();
      await sleep(5000);
      expect(await usersBy(lower).in(team).query("byMail", { equals: "ada" }).count()).toBe(1);
      const { revision } = await store.list("any");
      await sleep(10_000);
      expect(await store.list("any")).toMatchObject({ revision });
    });
  });

  test("a duplicate that old code has stored causes one dead letter", async () => {
    await afterDeploy(async (store) => {
      await atomically(store.namespace("teams/1/"), async (tx) => {
        for (const mail of ["ADA", "ada"]) await usersBy(exact).in(tx).put(mail, { mail });
      });
      await sleep(20_000);
      expect(await queueIn(store).counts()).toMatchObject({ dead: 1 });
    });
  });

  test("a slow import of an older release's keys loses no entry", async () => {
    await afterDeploy(async (store) => {
      const source = store.namespace("elsewhere/");
      for (const mail of ["ADA", "BOB"]) await usersBy(exact).in(source).put(mail, { mail });
      const team = store.namespace("teams/1/");
      const { entries } = await source.list({ all: true });
      const [catalog, ...rest] = entries.map(({ key, value }) => [key, value] as const);
      await team.put(...(catalog ?? expect.fail()));
      for (const [key, value] of rest) {
        await team.put(key, value);
        await sleep(5000);
      }
      expect(await usersBy(lower).in(team).check()).toMatchObject({ entries: 2, problems: [] });
    });
  });
});

test("minifying and transpiling neither block a query nor write an entry", async () => {
  const source = `
    const OPEN = "open";
    function wordsOf(text) { return [...new Set(text.toLowerCase().match(/\\p{L}+/gu))]; }
    export const indexes = {
      byMail: { key: (user) => user.mail?.trim().toLowerCase() ?? null, unique: true },
      byWord: { keys: ({ mail, team = "none" }) => wordsOf(mail).map((word) => [team, word]) },
      byOpen(user) { if (user.status !== OPEN) return undefined; return [true, 2 ** 3, \`\${user.mail}!\`]; },
      byRest: ({ mail, ...rest }) => Object.keys({ ...rest }).length + mail.length,
    };`;
  const bundled = async (options: Pick<BuildOptions, "minify" | "keepNames" | "target">) => {
    const { outputFiles } = await build({ stdin: { contents: source }, ...BUNDLE, ...options });
    const url = `data:text/javascript,${encodeURIComponent(outputFiles[0]?.text ?? "")}`;
    const { indexes } = (await import(url)) as { indexes: Record<string, typeof exact> };
    return collection("users/", { codec, indexes });
  };
  await using cluster = await startTestCluster({ members: 1 });
  const store = cluster.connect();
  const plain = await bundled({});
  await plain.in(store).put("ada", { mail: "Ada Lovelace", status: "open" } as User);
  await deploy(store, defineFunctions({ users: plain }));
  const indexKeys = () => store.list({ from: "users/catalog", to: "users/verified" });
  const { entries } = await indexKeys();
  for (const options of [{}, { keepNames: true }, { target: "es2017" }]) {
    const users = await bundled({ minify: true, ...options });
    expect(users.inEach("").declared.fingerprint).not.toBe(plain.inEach("").declared.fingerprint);
    expect(await users.in(store).query("byWord").count()).toBe(2);
    await deploy(store, defineFunctions({ users }));
    expect((await indexKeys()).entries.map(({ modRevision }) => modRevision)).toEqual(
      entries.map(({ modRevision }) => modRevision),
    );
  }
});

test.skipIf(!hasLastRelease()).for([RELEASE_0_3, RELEASE_0_4, LAST_RELEASE])(
  "indexes go from the release %s to this one, and back",
  { timeout: 120_000 },
  async (release) => {
    const released = await importReleased<typeof current>(RELEASED_ENTRY, release);
    await simulate(CALM, async ({ store }) => {
      const oldStore = connectBeside(store, released);
      const steps = [
        [released, oldStore, exact],
        [current, store, exact],
        [current, store, lower],
        [released, oldStore, exact],
        [current, store, lower],
      ] as const;
      for (const [step, [code, client, key]] of steps.entries()) {
        const users = code.collection("users/", {
          codec,
          indexes: { byMail: { key, unique: true } },
        });
        await using _jobs = await code.runJobs(client, code.defineFunctions({ users }), QUIET);
        await sleep(5000);
        await users.in(client).put(`${step}`, { mail: `User${step}` });
        expect(await users.in(client).check()).toMatchObject({ entries: step + 1, problems: [] });
        // The upgrade alone has not written the first record's entry again.
        const first = await users.in(client).query("byMail").first();
        if (step === 1)
          expect(first?.modRevision).toBe((await store.get("users/records/0"))?.modRevision);
      }
      oldStore.close();
    });
  },
);

test.skipIf(!hasLastRelease())(
  "after a rollback, release 0.3.0 replaces a declared ID-only index with its own",
  async () => {
    const released = await importReleased<typeof current>(RELEASED_ENTRY, RELEASE_0_3);
    await simulate(CALM, async ({ store }) => {
      const indexes = { byMail: { key: exact, idsOnly: true } } as const;
      const users = collection("users/", { codec, indexes });
      await deploy(store, defineFunctions({ users }));
      await users.in(store).put("ada", { mail: "ADA" });

      const oldStore = connectBeside(store, released);
      const older = released.collection("users/", { codec, indexes: { byMail: exact } });
      const release = released.defineFunctions({ users: older });
      await using _jobs = await released.runJobs(oldStore, release, QUIET);
      await sleep(5000);
      const oldUsers = older.in(oldStore);
      await oldUsers.put("bob", { mail: "BOB" });
      expect((await oldUsers.query("byMail").first())?.value).toEqual({ mail: "ADA" });
      expect(await oldUsers.check()).toMatchObject({ entries: 2, problems: [] });
      oldStore.close();
    });
  },
  120_000,
);

test("signatures stay as catalogs have stored them, and follow the version", () => {
  const signatureOf = (version: number): string =>
    new Declaration("users/", { codec, indexes: { exact }, version }).signatureOf("exact");
  expect(signatureOf(0)).toMatchInlineSnapshot(`"b5e5bdf7"`);
  expect(
    new Declaration("users/", { indexes: { exact } }).identityOf("exact").text,
  ).toMatchInlineSnapshot(`"version:none:affd8eb6::0"`);
  expect(signatureOf(1)).not.toBe(signatureOf(0));
});

test.for(["stops", "crashes"])("the indexes go back after a canary that %s", async (end) => {
  await simulate(1, async ({ store, heal, start: startProgram }) => {
    await heal();
    const users = usersBy(exact).in(store);
    await users.put("ada", { mail: "ADA" });
    await using _jobs = await runJobs(store, releaseOf(exact), QUIET);
    const canary = startProgram("canary", async ({ store: its }) => {
      const jobs = await runJobs(its, releaseOf(lower, { byExact: exact }), QUIET);
      await sleep(20_000);
      expect(await usersBy(lower, { byExact: exact }).in(its).check()).toMatchObject({
        entries: 2,
        problems: [],
      });
      await expect(users.put("bob", { mail: "BOB" })).rejects.toThrow("this release");
      if (end === "stops") await jobs.stop();
      else its.scope.client.close();
    });
    await canary.done;
    await sleep(30_000);
    await users.put("bob", { mail: "BOB" });
    expect(await users.check()).toMatchObject({ entries: 2, problems: [] });
  });
});

test("the processes of the old release leave the new one's jobs their attempts", async () => {
  await simulate(CALM, async ({ store }) => {
    await usersBy(exact).in(store).put("ada", { mail: "ADA" });
    await using processes = new AsyncDisposableStack();
    for (let count = 0; count < 12; count += 1) {
      processes.use(await runJobs(store, releaseOf(exact), QUIET));
    }
    await sleep(2000);
    processes.use(await runJobs(store, releaseOf(lower), QUIET));
    await sleep(5000);
    expect(await usersBy(lower).in(store).query("byMail", { equals: "ada" }).count()).toBe(1);
  });
});

test.for(["appends", "updates"])(
  "a build of 60 records ends soon under 500 %s a second",
  async (kind) => {
    await simulate(CALM, async ({ store }) => {
      const old = collection("users/", { codec }).in(store);
      for (let n = 0; n < 60; n += 1) await old.put(`${1000 + n}`, { mail: `${n}` });
      const users = collection("users/", { codec, indexes: { exact } }).in(store);
      const progress = { isDone: false };
      const building = users.build().finally(() => (progress.isDone = true));
      const writes: Promise<void>[] = [];
      while (!progress.isDone && writes.length < 300) {
        const n = writes.length;
        writes.push(
          users.put(`${kind === "appends" ? 2000 + n : 1000 + ((n * 7) % 60)}`, {
            mail: `new${n}`,
          }),
        );
        await sleep(2);
      }
      const hasEndedInTime = progress.isDone;
      await Promise.all([building, ...writes]);
      expect(hasEndedInTime).toBe(true);
      expect(await users.check()).toMatchObject({ problems: [] });
    });
  },
);
