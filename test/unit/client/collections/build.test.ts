/**
 * Building, dropping and checking the indexes of a collection that has records.
 * It runs in real time, because a writer that never pauses would keep virtual time from advancing.
 *
 * @module-tag slow
 */
import { beforeEach, describe, expect, test, vi } from "vitest";
import { atomically, collection, json } from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import { simulate } from "../../../../shared/sdk/testing/index.ts";
import { caseStores } from "../../../support/peers/case-stores.ts";

interface User {
  readonly age: number;
  readonly mail: string;
  readonly bio?: string;
}

const codec = json<User>();
const byAge = (user: User): number => user.age;
const byMail = (user: User): string => user.mail;
const OLD = collection("users/", { codec, indexes: { byAge } });
const NEW = collection("users/", { codec, indexes: { byAge, byMail } });
const UNIQUE = collection("users/", {
  codec,
  indexes: { byAge, byMail: { key: byMail, unique: true } },
});

const cases = caseStores();
let store: Store<string>;
beforeEach(() => {
  store = cases.connect();
});

const user = (n: number): User => ({ age: n % 50, mail: `${n}@example.com` });
const idOf = (n: number): string => `${1000 + n}`;

async function fill(count: number, more: Partial<User> = {}): Promise<void> {
  for (let n = 0; n < count; n += 1) await OLD.in(store).put(idOf(n), { ...user(n), ...more });
}

describe("build", () => {
  test("it resumes after an interruption, and covers writes before and behind it", async () => {
    await fill(100);
    const users = NEW.in(store);
    await expect(users.query("byMail").list()).rejects.toThrow("call build()");
    await users.put("early", user(100));
    await OLD.in(store).put("old", user(101));

    const stop = new AbortController();
    const first = users.build({ signal: stop.signal, onProgress: () => stop.abort() });
    await expect(first).rejects.toMatchObject({ status: "canceled" });
    await expect(users.query("byMail").count()).rejects.toMatchObject({ retryable: true });
    await expect(OLD.in(store).put("old", user(1))).rejects.toThrow("doesn't declare the index");
    await users.put("0", user(102));
    await users.put(idOf(1), user(103));
    await users.put(idOf(99), user(104));
    await OLD.in(store).delete(idOf(2));
    expect(await OLD.in(store).query("byAge").count()).toBe(102);

    expect(await users.build()).toEqual({ indexes: ["byMail"], records: 102 - 30 });
    expect(await users.check()).toMatchObject({ records: 102, entries: 204, problems: [] });
    expect(await users.build()).toEqual({ indexes: [], records: 0 });
  });

  test("two builds finish beside a writer that never pauses", async () => {
    await fill(120);
    const builds = Promise.all([1, 2].map(() => UNIQUE.in(cases.connect()).build()));
    const progress = { isDone: false };
    void builds.finally(() => (progress.isDone = true));
    for (let n = 0; !progress.isDone; n += 1) {
      const id = idOf((n * 37) % 130);
      await (n % 5 === 0 ? NEW.in(store).delete(id) : NEW.in(store).put(id, user(1000 + n)));
    }
    await builds;
    const { records, entries, problems } = await UNIQUE.in(store).check();
    expect({ entries, problems }).toEqual({ entries: 2 * records, problems: [] });
  });

  test("a write that began before the build is retried with the new index", async () => {
    await fill(3);
    let runs = 0;
    await atomically(store, async (tx) => {
      await NEW.in(tx).put("slow", user(9));
      if ((runs += 1) === 1) await NEW.in(store).build();
    });
    expect(await NEW.in(store).query("byMail").count()).toBe(4);
  });

  test("a query doesn't trust a catalog that is newer than its entries", async () => {
    await fill(3);
    const { client } = store.scope;
    const call = client.call.bind(client);
    const afterBuild: typeof call = async (request, options) => {
      await NEW.in(cases.connect()).build();
      return call(request, options);
    };
    vi.spyOn(client, "call").mockImplementationOnce(call).mockImplementationOnce(afterBuild);
    await expect(NEW.in(store).query("byMail").list()).rejects.toThrow("call build()");
    expect((await NEW.in(store).query("byMail").list()).entries).toHaveLength(3);
  });

  test("a live query waits for the build", async () => {
    await fill(31);
    const stop = new AbortController();
    const begun = NEW.in(store).build({ signal: stop.signal, onProgress: () => stop.abort() });
    await expect(begun).rejects.toMatchObject({ status: "canceled" });
    const live = NEW.in(store).query("byMail").live();
    await expect(live.ready).rejects.toThrow("is being built");
    await NEW.in(store).build();
    await expect.poll(() => live.current.size, { timeout: 20_000 }).toBe(31);
    live.close();
  });

  test.each([
    ["is new", OLD],
    ["becomes unique", NEW],
  ])("duplicates stop the build of an index that %s, until they are mended", async (_, before) => {
    for (const id of "abc") await before.in(store).put(id, user(id === "b" ? 2 : 1));
    const users = UNIQUE.in(store);
    await expect(users.put("d", user(4))).rejects.toThrow("call build()");
    const error: unknown = await users.build().catch((cause: unknown) => cause);
    const { id, holder } = error as { id: string; holder: string };
    expect([id, holder].sort()).toEqual(["a", "c"]);
    await users.put("c", user(3));
    await users.build();
    await expect(NEW.in(store).put("d", user(3))).rejects.toMatchObject({ holder: "c" });
    expect(await users.check()).toMatchObject({ entries: 6, problems: [] });
  });

  test("records keep their TTL, and large ones take smaller steps", async () => {
    await fill(30, { bio: "x".repeat(200_000) });
    await OLD.in(store).put("brief", user(99), { ttl: 500 });
    await NEW.in(store).build();
    expect(await NEW.in(store).check()).toMatchObject({ entries: 62, problems: [] });
    expect(await store.secondsLeft("users/records/brief")).toBeLessThan(503);
  });

  test("a record that the new index rejects is named", async () => {
    await fill(3);
    await OLD.in(store).put("odd", { age: 1, mail: {} as never });
    await expect(NEW.in(store).build()).rejects.toThrow('the record "odd" has no key');
  });
});

test("writers and a build that are killed and partitioned leave sound indexes", async () => {
  await simulate({ seeds: 3 }, async ({ store: own, start, heal }) => {
    for (let n = 0; n < 40; n += 1) await OLD.in(own).put(idOf(n), user(n));
    let writes = 0;
    const write = async ({ store: its }: { store: Store<string> }): Promise<void> => {
      while (writes < 80) {
        const n = (writes += 1);
        const [users, id] = [NEW.in(its), idOf((n * 7) % 45)];
        if (n % 4 === 0) await users.delete(id);
        else if (n % 4 === 1) await users.update(id, () => user(100 + n));
        else await users.put(id, user(100 + n), { ttl: n % 3 === 0 ? 5 : undefined });
        await new Promise((resolve) => setTimeout(resolve, 500));
      }
    };
    const programs = [start("one", write), start("two", write)];
    const slowly = async ({ store: its }: { store: Store<string> }): Promise<void> => {
      await new Promise((resolve) => setTimeout(resolve, 2000));
      await UNIQUE.in(its).build();
    };
    await Promise.all([...programs, start("builder", slowly)].map(({ done }) => done));
    await heal();
    expect(await UNIQUE.in(own).check()).toMatchObject({ problems: [] });
    expect(await UNIQUE.in(own).query("byMail").count()).toBeGreaterThan(20);
  });
}, 60_000);

test("after a drop both releases write, and a rebuild starts afresh", async () => {
  for (const n of [1, 2, 3]) await UNIQUE.in(store).put(idOf(n), user(n), { ttl: 500 });
  expect(await OLD.in(store).dropIndex("byMail")).toBe(true);
  expect(await OLD.in(store).dropIndex("byMail")).toBe(false);
  expect(await store.count({ prefix: "users/index/byMail/" })).toBe(0);
  await OLD.in(store).put(idOf(1), user(4));
  await UNIQUE.in(store).put(idOf(5), user(5));
  await expect(UNIQUE.in(store).query("byMail").list()).rejects.toThrow("was dropped");
  expect((await OLD.in(store).check()).problems).toEqual([]);
  await UNIQUE.in(store).build();
  expect(await UNIQUE.in(store).check()).toMatchObject({ entries: 8, problems: [] });
});

describe("check", () => {
  const entry = "users/index/byMail/s1@example.com!/#1001";
  const changed = collection("users/", { codec, indexes: { byAge, byMail: byAge } });

  test.each([
    ["a lost entry", () => store.delete(entry), ["missing"]],
    ["an edited entry", () => store.put(entry, "{}"), ["stale"]],
    ["a lost record", () => store.delete("users/records/1001"), ["orphan", "orphan"]],
    ["a foreign entry", () => store.put("users/index/byMail/junk", ""), ["orphan"]],
    ["a foreign record", () => store.put("users/records/raw", "{}"), ["invalid"]],
    ["a damaged record", () => store.put("users/records/1001", "{"), ["invalid"]],
  ])("it finds %s", async (_, damage, kinds) => {
    for (const n of [1, 2]) await NEW.in(store).put(idOf(n), user(n));
    await damage();
    expect((await NEW.in(store).check()).problems.map(({ kind }) => kind)).toEqual(kinds);
  });

  test("it finds a changed function, an unbuilt index and duplicates across pages", async () => {
    for (let n = 0; n < 70; n += 1) await NEW.in(store).put(idOf(n), user(1));
    const { problemCount, problems } = await changed.in(store).check();
    expect([problemCount, problems.length]).toEqual([140, 100]);
    expect((await UNIQUE.in(store).check()).problems).toMatchObject([{ kind: "unbuilt" }]);
    await store.update("users/catalog", (text) => text?.replace(/(byMail.*)false/, "$1true"));
    const found = (await UNIQUE.in(store).check()).problems;
    expect(found.map(({ kind }) => kind)).toEqual(Array<string>(69).fill("duplicate"));
  });
});
