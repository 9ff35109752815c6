/**
 * Which code may use an index: by its fields, by its version, and for declarations of earlier releases.
 *
 * @module-tag slow
 */
import { execFileSync } from "node:child_process";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { json } from "../../../../shared/sdk/client/index.ts";
import type { IndexDefinition, Store } from "../../../../shared/sdk/client/index.ts";
import { simulate } from "../../../../shared/sdk/testing/index.ts";
import * as current from "../../../support/clients/collection-code.ts";
import { connectBeside } from "../../../support/clients/connect-beside.ts";
import {
  LAST_RELEASE,
  RELEASE_0_3,
  RELEASE_0_4,
  hasLastRelease,
  importReleased,
} from "../../../workerd-cluster/scripts.ts";

type Code = typeof current;

interface User {
  readonly mail: string;
  readonly name?: string;
  readonly isDeleted?: boolean;
}

interface Declared {
  readonly index: IndexDefinition<User>;
  readonly version?: number;
}

const ENTRY = "test/support/clients/collection-code.ts";
const CALM = { seed: 1, faults: [] };
const codec = json<User>();
const sleep = (milliseconds: number) => new Promise((resolve) => setTimeout(resolve, milliseconds));

const exact = (user: User): string => user.mail;
const lower = (user: User): string => user.mail.toLowerCase();
const ifActive = (key: typeof exact) => (user: User) => (user.isDeleted ? undefined : key(user));
const unique = (key: (user: User) => string | undefined, version?: number): Declared => ({
  index: { key, unique: true, ...(version !== undefined && { version }) },
});
const BY_FIELD: Declared = { index: { fields: ["mail"], unique: true } };

const usersOf = ({ index, version }: Declared, code = current) =>
  code.collection("users/", { codec, indexes: { index }, version });

async function deploy(
  store: Store<string>,
  declared: Declared,
  code = current,
): Promise<AsyncDisposable> {
  const jobs = await code.runJobs(store, code.defineFunctions({ users: usersOf(declared, code) }));
  await sleep(3000);
  return jobs;
}

/** Runs `body` with a client of the code that has deployed `declared`, and stored one record. */
function after(
  { code = current, declared, mail = "ada" }: { code?: Code; declared: Declared; mail?: string },
  body: (store: Store<string>, oldStore: Store<string>) => Promise<void>,
): Promise<unknown> {
  return simulate(CALM, async ({ store }) => {
    const oldStore = connectBeside(store, code);
    const jobs = await deploy(oldStore, declared, code);
    await jobs[Symbol.asyncDispose]();
    await usersOf(declared, code).in(oldStore).put("ada", { mail });
    await body(store, oldStore).finally(() => oldStore.close());
  });
}

describe.skipIf(!hasLastRelease()).for([RELEASE_0_3, RELEASE_0_4, LAST_RELEASE, "today"])(
  "with a page of %s",
  (release) => {
    const load = async (): Promise<Code> =>
      release === "today" ? current : importReleased(ENTRY, release);

    test.for<[string, Declared, Declared]>([
      ["an unchanged function", unique(lower), unique(lower)],
      [
        "an unchanged function that probing can't see",
        unique(ifActive(exact)),
        unique(ifActive(exact)),
      ],
      ["a move to fields", unique(exact), BY_FIELD],
      ["a move to a version", unique(ifActive(exact)), unique(ifActive(exact), 1)],
      [
        "a raised version of the collection",
        { ...unique(exact), version: 2 },
        { ...unique(exact), version: 3 },
      ],
    ])("%s fails no call and rewrites no entry", async ([, declared, next]) => {
      const code = await load();
      await after({ code, declared }, async (store, oldStore) => {
        const users = usersOf(next).in(store);
        const first = await users.query("index").first();
        let count = 1;
        const useBoth = async (): Promise<void> => {
          for (const page of [usersOf(declared, code).in(oldStore), users]) {
            count += 1;
            await page.put(`${count}`, { mail: `User${count}` });
            expect(await page.query("index").count()).toBe(count);
          }
        };
        await useBoth();
        const deploying = deploy(store, next);
        for (let round = 0; round < 10; round += 1) await useBoth();
        await using _jobs = await deploying;
        await useBoth();
        await sleep(20_000);
        const entry = await users.query("index", { equals: "ada" }).first();
        expect(entry?.modRevision).toBe(first?.modRevision);
        expect(await users.check()).toMatchObject({ entries: count, problems: [] });
        const { revision } = await store.list("any");
        await sleep(20_000);
        expect(await store.list("any")).toMatchObject({ revision });
      });
    });

    test.skipIf(release === RELEASE_0_3).for<[string, string, Declared[]]>([
      ["another function", "ada", [unique(lower)]],
      ["a move with other keys", "ADA", [unique(ifActive(lower), 1)]],
      [
        "a move, and then a raised version",
        "ada",
        [unique(ifActive(exact), 1), unique(ifActive(lower), 2)],
      ],
      [
        "a raised version of a collection that probing can't see",
        "ada",
        [{ ...unique(ifActive(lower)), version: 1 }],
      ],
    ])("%s refuses that page", async ([, mail, deploys]) => {
      const code = await load();
      const declared = unique(ifActive(exact));
      await after({ code, declared, mail }, async (store, oldStore) => {
        for (const next of deploys) {
          await using _jobs = await deploy(store, next);
          expect(await usersOf(next).in(store).query("index", { equals: "ada" }).count()).toBe(1);
        }
        const page = usersOf(declared, code).in(oldStore);
        await expect(page.put("bob", { mail: "Ada" })).rejects.toThrow("reload the page");
      });
    });

    test("an index on Date.parse serves other time zones, before and after the upgrade", async () => {
      onTestFinished(() => void vi.unstubAllEnvs());
      vi.stubEnv("TZ", "UTC");
      const declared: Declared = { index: (user) => Date.parse(user.mail) };
      const mail = "2026-03-01T10:00:00Z";
      await after({ code: await load(), declared, mail }, async (store) => {
        const useFrom = async (zone: string): Promise<number> => {
          vi.stubEnv("TZ", zone);
          expect(new Date(0).getTimezoneOffset()).not.toBe(0);
          const page = usersOf(declared).in(store);
          await page.put(zone, { mail });
          return page.query("index", { equals: Date.parse(mail) }).count();
        };
        expect(await useFrom("Europe/Berlin")).toBe(2);
        vi.stubEnv("TZ", "UTC");
        await using _jobs = await deploy(store, declared);
        expect(await useFrom("America/New_York")).toBe(3);
      });
    });
  },
);

test.for<[string, Declared, Declared]>([
  ["version", unique(ifActive(exact), 1), unique(ifActive(lower), 2)],
  ["field", BY_FIELD, { index: { fields: ["mail", "name"], unique: true } }],
  ["form", BY_FIELD, unique(lower, 1)],
])("another %s refuses the old page", async ([, declared, next]) => {
  await after({ declared }, async (store) => {
    await using _jobs = await deploy(store, next);
    const page = usersOf(declared).in(store);
    await expect(page.put("bob", { mail: "Ada" })).rejects.toThrow("reload the page");
    await expect(page.query("index").count()).rejects.toThrow("reload the page");
    expect(await usersOf(next).in(store).check()).toMatchObject({ entries: 1, problems: [] });
  });
});

test("code that was presumed to give equal keys is refused once it has written another", async () => {
  await after({ declared: unique(exact) }, async (store) => {
    await using _jobs = await deploy(store, unique(lower, 1));
    const page = usersOf(unique(exact)).in(store);
    await page.put("bob", { mail: "Bob" });
    await sleep(10_000);
    const users = usersOf(unique(lower, 1)).in(store);
    await expect(users.put("twin", { mail: "bob" })).rejects.toMatchObject({ holder: "bob" });
    await expect(page.put("eve", { mail: "Eve" })).rejects.toThrow("reload the page");
  });
});

describe.skipIf(!hasLastRelease())("beside the last release", () => {
  const dated: Declared = { index: (user) => Date.parse(user.mail) };

  test.for<[string, Declared]>([
    ["text", unique(lower)],
    ["a date", dated],
    ["a condition", unique(ifActive(exact))],
  ])(
    "a new index on %s serves both, and no rollback or upgrade rebuilds it",
    async ([, declared]) => {
      const code = await importReleased<Code>(ENTRY);
      await after({ declared, mail: "2020-01-01" }, async (store) => {
        const oldStore = connectBeside(store, code);
        const pages = [usersOf(declared).in(store), usersOf(declared, code).in(oldStore)];
        const first = await pages[0]?.query("index").first();
        let year = 2020;
        for (const deployed of [current, code, current, code]) {
          await using _jobs = await deploy(
            deployed === code ? oldStore : store,
            declared,
            deployed,
          );
          for (const page of pages) {
            year += 1;
            await page.put(`${year}`, { mail: `${year}-01-01` });
            await sleep(10_000);
            expect((await page.query("index").first())?.modRevision).toBe(first?.modRevision);
          }
        }
        oldStore.close();
      });
    },
  );
});

test("an index on a date serves an engine that parses only ISO dates", async () => {
  const parse = (text: string): number => Date.parse(text);
  const parseIso = (text: string): number => (/^\d{4}-/.test(text) ? parse(text) : NaN);
  const mail = "2026-03-01";
  await after({ declared: { index: (user) => parse(user.mail) }, mail }, async (store) => {
    const page = usersOf({ index: (user) => parseIso(user.mail) }).in(store);
    await page.put("bob", { mail });
    expect(await page.query("index").count()).toBe(2);
  });
});

test("a function without a version gets no number that is too large for a loop", () => {
  const seen: unknown[] = [];
  const index = ({ mail }: User): undefined => void seen.push(mail);
  expect(current.defineFunctions({ users: usersOf({ index }) }).upkeep.fingerprint).not.toBe("");
  const numbers = seen.filter((each) => typeof each === "number");
  expect(numbers).toHaveLength(1);
  expect(numbers[0]).toBeLessThan(2235);
});

test("a repair leaves and reports the keys that it can't prove to be its own", async () => {
  await after({ declared: BY_FIELD }, async (store) => {
    const keys = ["index/title", "index/index/title", "index/other/sa!/#ada", "manifests/title"];
    await store.putMany(keys.map((key) => [`users/${key}`, "{}"]));
    const users = usersOf(BY_FIELD).in(store);
    await users.build({ full: true });
    expect(await store.namespace("users/").getMany(keys)).not.toContain(undefined);
    expect(await users.check()).toMatchObject({ problemCount: keys.length });
  });
});

test("a function with a version gets only real records", async () => {
  const key = vi.fn<typeof exact>(exact);
  await after({ declared: unique(key, 1) }, async () => {
    expect(new Set(key.mock.calls.map(([user]) => user.mail))).toEqual(new Set(["ada"]));
  });
});

test("one warning names an index that probing can't see", () => {
  using warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
  const indexes = {
    blind: ifActive(exact),
    seen: exact,
    versioned: { key: ifActive(exact), version: 1 },
  };
  for (let count = 0; count < 2; count += 1) {
    const users = current.collection("warned/", { codec, indexes });
    expect(current.defineFunctions({ users }).upkeep.fingerprint).toContain("version:none");
  }
  expect(warn.mock.calls).toEqual([[expect.stringMatching(/blind.*warned.*version: 1/)]]);
});

test("probing tells functions apart, with the same result in every time zone and locale", () => {
  const declaration = new URL(
    "../../../../shared/sdk/client/collections/declaration.ts",
    import.meta.url,
  );
  const program = `
    import { Declaration } from "${declaration.href}";
    const hourOf = (text) => new Date(text).getHours();
    const dayOf = (text) => new Date(text).toDateString();
    const functions = [
      (e) => hourOf(e.due), (e) => dayOf(e.due),
      (e) => Date.parse(e.start), (e) => Date.parse(e.end), (e) => -Date.parse(e.start),
      (e) => new Date(e.start), (e) => [1, new Date(String(e.start))], (e) => new Date(e.start).getHours(),
      (e) => new Date(e.start).toLocaleDateString(), (e) => Date.parse(e.day + " 2026") || 0,
      (e) => e.ID.toLocaleLowerCase(), (e) => e.title.toLocaleUpperCase(), (e) => e.size.toLocaleString(),
      (e) => e.size * 1, (e) => e.size - 1, (e) => Math.round(e.size), (e) => e.size.toFixed(1),
    ];
    const declared = new Declaration("events/", { indexes: { ...functions } });
    console.log(new Date(0).toLocaleString());
    console.log(declared.fingerprint);
    for (const { name } of declared.indexes) console.log(declared.identityOf(name).text);`;
  const linesIn = (TZ: string, LC_ALL: string): string[] =>
    execFileSync(process.execPath, ["--input-type=module"], {
      input: program,
      env: { TZ, LC_ALL },
      encoding: "utf8",
    }).split("\n");
  const [epoch, ...expected] = linesIn("UTC", "en_US");
  expect(expected).toEqual([...new Set(expected)]);
  for (const [local, ...identities] of [
    linesIn("Pacific/Kiritimati", "tr_TR"),
    linesIn("America/St_Johns", "ar_EG"),
  ]) {
    expect(local).not.toBe(epoch);
    expect(identities).toEqual(expected);
  }
});

describe.skipIf(!hasLastRelease())("data of 0.3.0", () => {
  test.for([
    ["index", "byMail"],
    ["index", "comments"],
    ["manifests", "byMail"],
  ] as const)(
    "in a namespace named %s outlasts repairs and the drop of the index %s",
    async ([page, index]) => {
      const released = await importReleased<Code>(ENTRY, RELEASE_0_3);
      const appOf = ({ collection }: Code) => ({
        pages: collection("pages/", { codec, indexes: { [index]: exact } }),
        comments: collection("comments/", { codec, indexes: { byMail: exact } }),
      });
      await simulate(CALM, async ({ store }) => {
        const oldStore = connectBeside(store, released);
        const old = appOf(released);
        await old.pages.in(oldStore).put("1", { mail: "ada" });
        await old.comments.in(oldStore.namespace(`pages/${page}/`)).put("1", { mail: "ada" });
        oldStore.close();

        const { pages, comments } = appOf(current);
        const functions = current.defineFunctions({ pages, comments: comments.inEach("pages/*/") });
        await using _jobs = await current.runJobs(store, functions);
        await sleep(5000);
        await pages.in(store).build({ full: true });
        expect(await pages.in(store).query(index, { equals: "ada" }).count()).toBe(1);
        await pages.in(store).dropIndex(index);
        const nested = comments.in(store.namespace(`pages/${page}/`));
        await nested.put("2", { mail: "bob" });
        expect(await nested.check()).toMatchObject({ records: 2, entries: 2, problems: [] });

        const fresh = comments.in(store.namespace("pages/records/"));
        await expect(fresh.put("1", { mail: "eve" })).rejects.toThrow("is among the keys");
        await expect(fresh.build()).rejects.toThrow("is among the keys");
      });
    },
  );

  test("with an index key above the limit can be updated and rebuilt, but gains no other such key", async () => {
    const code = await importReleased<Code>(ENTRY, RELEASE_0_3);
    const mail = "a".repeat(70_000);
    await after({ code, declared: unique(exact), mail }, async (store) => {
      for (const next of [unique(exact), unique(exact, 1), unique(exact, 2)]) {
        await using _jobs = await deploy(store, next);
        const users = usersOf(next).in(store);
        await users.update("ada", () => ({ mail, name: "Ada" }));
        expect(await users.check()).toMatchObject({ entries: 1, problems: [] });
        await expect(users.put("ada", { mail: mail.slice(1) })).rejects.toThrow("65536 characters");
      }
    });
  });
});
