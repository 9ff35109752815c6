/** A suite for keys, ranges and transactions over the edge's HTTP API. */
import { describe, expect, test } from "vitest";
import { LIMITS } from "../../../shared/base/limits.ts";
import { answered, jsonOf, problemOf } from "../edge.ts";
import { EventSourceReader } from "../event-source.ts";
import { idempotencySuite } from "./idempotency-suite.ts";
import { errorText } from "../../../shared/api/errors.ts";
import type { Edge } from "../edge.ts";

interface Kv {
  readonly key: string;
  readonly value: string;
  readonly keyBase64?: string;
  readonly valueBase64?: string;
  readonly modRevision: number;
}

interface Listing {
  readonly revision: number;
  readonly count: number;
  readonly more: boolean;
  readonly cursor?: string;
  readonly kvs: readonly Kv[];
}

export function kvSuite(edgeOf: () => Edge): void {
  describe("one key", () => keySuite(edgeOf));
  describe("compare-and-set by ETag", () => conditionSuite(edgeOf));
  describe("ranges", () => rangeSuite(edgeOf));
  describe("transactions", () => txnSuite(edgeOf));
  describe("Idempotency-Key", () => idempotencySuite(edgeOf));
}

function keySuite(edgeOf: () => Edge): void {
  test("a key with a TTL expires; an invalid TTL, or a TTL with a lease, is refused", async () => {
    const edge = edgeOf();
    const put = (query: string) =>
      edge.fetch(`/kv?key=brief${query}`, { method: "PUT", body: "v" });
    for (const query of ["&ttl=0", "&ttl=-1", "&ttl=1.5", "&ttl=soon", "&ttl=9000000001"]) {
      expect((await problemOf(await put(query), 400)).title).toMatch(/^ttl must be /);
    }
    await problemOf(await put("&ttl=5&lease=7"), 400);
    await jsonOf(await put("&ttl=1"));
    await expect
      .poll(async () => (await edge.fetch("/kv?key=brief")).status, { timeout: 20_000 })
      .toBe(404);
  });

  test("increment returns the sum, and doesn't change a value that is not a number", async () => {
    const edge = edgeOf();
    const add = (query: string) => edge.fetch(`/increment?${query}`, { method: "POST" });
    expect(await jsonOf(await add("key=count&ttl=600"))).toMatchObject({ value: "1" });
    expect(await jsonOf(await add("key=count&by=-9007199254740993"))).toMatchObject({
      value: "-9007199254740992",
    });
    expect(await (await edge.fetch("/kv?key=count")).text()).toBe("-9007199254740992");
    await edge.fetch("/kv?key=words", { method: "PUT", body: "one" });
    expect((await problemOf(await add("key=words"), 400)).title).toContain("no whole number");
    for (const query of ["", "key=count&by=1.5", "key=count&by=9223372036854775808"]) {
      await problemOf(await add(query), 400);
    }
    const body = JSON.stringify({
      do: [{ put: { key: "count", value: "2", adds: true, ttl: 9 } }],
    });
    await jsonOf(await edge.fetch("/txn", { method: "POST", body }));
    expect(await (await edge.fetch("/kv?key=count")).text()).toBe("-9007199254740990");
  });

  test("put, get and delete by query; the ETag is the revision of the change", async () => {
    const edge = edgeOf();
    const put = await edge.fetch("/kv?key=one", { method: "PUT", body: "first" });
    const { revision } = await jsonOf<{ revision: number }>(put);
    expect(put.headers.get("etag")).toBe(`"${revision}"`);
    const got = await edge.fetch("/kv?key=one");
    expect([got.status, await got.text()]).toEqual([200, "first"]);
    expect(got.headers.get("etag")).toBe(`"${revision}"`);
    expect(got.headers.get("x-quorate-create-revision")).toBe(`${revision}`);
    expect(got.headers.get("x-quorate-version")).toBe("1");
    expect(got.headers.get("cache-control")).toBe("no-store");
    const unchanged = await edge.fetch("/kv?key=one", {
      headers: { "if-none-match": `"${revision}"` },
    });
    expect([unchanged.status, await unchanged.text()]).toEqual([304, ""]);
    const deleted = await edge.fetch("/kv?key=one", { method: "DELETE" });
    expect(await jsonOf(deleted)).toEqual({ deleted: 1, revision: revision + 1 });
    const missing = await problemOf(await edge.fetch("/kv?key=one"), 404);
    expect(missing).toMatchObject({ outcome: "none", revision: revision + 1 });
    const again = await jsonOf(await edge.fetch("/kv?key=one", { method: "DELETE" }));
    expect(again).toMatchObject({ deleted: 0 });
  });

  test("a lookup with an unencoded + explains that it means a space", async () => {
    const edge = edgeOf();
    await edge.fetch("/kv/ada+news", { method: "PUT", body: "x" });
    expect((await problemOf(await edge.fetch("/kv?key=ada+news"), 404)).title).toContain("%2B");
    expect(await (await edge.fetch("/kv?key=ada%2Bnews")).text()).toBe("x");
    expect((await problemOf(await edge.fetch("/kv/none"), 404)).title).not.toContain("%2B");
  });

  test.each([
    ["a/b", "a%2Fb"],
    ["a/b/c", "a/b/c"],
    ["sp ace", "sp%20ace"],
    ["q?x#y&z=1", "q%3Fx%23y%26z%3D1"],
    ["plus+", "plus%2B"],
    ["per%cent", "per%25cent"],
    ["grüße/€", "gr%C3%BC%C3%9Fe%2F%E2%82%AC"],
    ["..dots/.", "..dots%2F."],
  ])("key %j is one key in the path, the query and a listing", async (key, path) => {
    const edge = edgeOf();
    await jsonOf(await edge.fetch(`/kv/${path}`, { method: "PUT", body: key }));
    const byPath = await edge.fetch(`/kv/${path}`);
    expect(await byPath.text()).toBe(key);
    const byQuery = await edge.fetch(`/kv?key=${encodeURIComponent(key)}`);
    expect(await byQuery.text()).toBe(key);
    const listed = await edge.fetch(`/kv?prefix=${encodeURIComponent(key)}`);
    expect((await jsonOf<Listing>(listed)).kvs.map((kv) => kv.key)).toContain(key);
    const deleted = await edge.fetch(`/kv/${path}`, { method: "DELETE" });
    expect(await jsonOf(deleted)).toMatchObject({ deleted: 1 });
  });

  test("binary keys and values round-trip, as base64 in JSON", async () => {
    const edge = edgeOf();
    const value = Uint8Array.from({ length: 256 }, (_, index) => index);
    await jsonOf(await edge.fetch("/kv/bin-%00%FF%FE", { method: "PUT", body: value }));
    const got = await edge.fetch("/kv?key=bin-%00%ff%fe");
    expect(new Uint8Array(await got.arrayBuffer())).toEqual(value);
    const [kv] = (await jsonOf<Listing>(await edge.fetch("/kv?prefix=bin-"))).kvs;
    expect(kv?.keyBase64).toBe(Buffer.from("bin-\0\xff\xfe", "latin1").toString("base64"));
    expect(kv?.valueBase64).toBe(Buffer.from(value).toString("base64"));
    const key = encodeURIComponent(kv?.keyBase64 ?? "");
    const byBase64 = await edge.fetch(`/kv?encoding=base64&key=${key}`);
    expect(new Uint8Array(await byBase64.arrayBuffer())).toEqual(value);
    const byHex = await edge.fetch("/kv?encoding=hex&key=62696e2d00fffe");
    expect(byHex.status).toBe(200);
    await byHex.body?.cancel();
  });

  test("an empty value is a value; an old revision can be read", async () => {
    const edge = edgeOf();
    const put = await edge.fetch("/kv/empty", { method: "PUT", body: "" });
    const { revision } = await jsonOf<{ revision: number }>(put);
    await jsonOf(await edge.fetch("/kv/empty", { method: "PUT", body: "now" }));
    const old = await edge.fetch(`/kv/empty?revision=${revision}`);
    expect([old.status, await old.text()]).toEqual([200, ""]);
    const stale = await edge.fetch("/kv/empty?serializable=true");
    expect(["", "now"]).toContain(await stale.text());
  });
}

function conditionSuite(edgeOf: () => Edge): void {
  test("If-None-Match: * creates once", async () => {
    const edge = edgeOf();
    const headers = { "if-none-match": "*" };
    const created = await edge.fetch("/kv/cas-new", { method: "PUT", body: "mine", headers });
    const { revision } = await jsonOf<{ revision: number }>(created, 201);
    const second = await edge.fetch("/kv/cas-new", { method: "PUT", body: "theirs", headers });
    expect(second.headers.get("etag")).toBe(`"${revision}"`);
    const problem = await problemOf(second, 412);
    expect(problem.outcome).toBe("none");
    expect(problem.current).toMatchObject({ value: "mine", modRevision: revision });
    const kept = await edge.fetch("/kv/cas-new");
    expect(await kept.text()).toBe("mine");
  });

  test("If-Match changes and deletes only the version that was read, and returns the current one", async () => {
    const edge = edgeOf();
    const put = (body: string, match?: string): Promise<Response> =>
      edge.fetch("/kv/cas", {
        method: "PUT",
        body,
        headers: match === undefined ? {} : { "if-match": match },
      });
    const first = (await put("1")).headers.get("etag") ?? "";
    const second = (await put("2", first)).headers.get("etag") ?? "";
    expect(second).not.toBe(first);
    const late = await problemOf(await put("3", first), 412);
    expect(late.current).toMatchObject({ value: "2" });
    const remove = (match: string): Promise<Response> =>
      edge.fetch("/kv/cas", { method: "DELETE", headers: { "if-match": match } });
    await problemOf(await remove(first), 412);
    expect(await jsonOf(await remove(second))).toMatchObject({ deleted: 1 });
    expect((await problemOf(await put("4", second), 412)).current).toBeNull();
    expect((await problemOf(await put("4", "*"), 412)).current).toBeNull();
  });

  test("the current value is returned in the requested encoding", async () => {
    const edge = edgeOf();
    await jsonOf(await edge.fetch("/kv/cas-hex", { method: "PUT", body: "v" }));
    const path = `/kv?encoding=hex&key=${Buffer.from("cas-hex").toString("hex")}`;
    const headers = { "if-match": '"1"' };
    for (const init of [{ headers }, { headers, method: "PUT" }, { headers, method: "DELETE" }]) {
      const { current } = await problemOf(await edge.fetch(path, init), 412);
      expect(current).toMatchObject({ key: Buffer.from("cas-hex").toString("hex"), value: "76" });
    }
  });

  test("an ETag that no key can have matches none", async () => {
    const edge = edgeOf();
    const put = (headers: Record<string, string>) =>
      edge.fetch("/kv/cas-foreign", { method: "PUT", body: "v", headers });
    const { revision } = await jsonOf<{ revision: number }>(await put({}));
    for (const tag of ['"9999999999999999"', `"0${revision}"`, '"abc"']) {
      await problemOf(await put({ "if-match": tag }), 412);
      await jsonOf(await put({ "if-none-match": tag }));
    }
  });

  test("lists, * and weak ETags compare as RFC 9110 says", async () => {
    const edge = edgeOf();
    const seed = async (): Promise<number> => {
      const put = await edge.fetch("/kv/tagged", { method: "PUT", body: "seed" });
      return (await jsonOf<{ revision: number }>(put)).revision;
    };
    const status = async (method: string, headers: Record<string, string>): Promise<number> => {
      const body = method === "PUT" ? { body: "next" } : {};
      const answer = await edge.fetch("/kv/tagged", { method, headers, ...body });
      await answer.body?.cancel();
      return answer.status;
    };
    const cases: [tags: (revision: number) => string, match: boolean, noneMatch: boolean][] = [
      // Whether If-Match holds (strong comparison), and whether If-None-Match does (weak).
      [() => "*", true, false],
      [(revision) => `"${revision}"`, true, false],
      [(revision) => `W/"${revision}"`, false, false],
      [(revision) => `"1", "${revision}" , "${revision + 9}"`, true, false],
      [(revision) => `"x,y",W/"1",W/"${revision}"`, false, false],
      [(revision) => `"${revision}-gzip"`, false, true],
      [(revision) => `"1","${revision - 1}"`, false, true],
    ];
    for (const [tagsOf, match, noneMatch] of cases) {
      const tags = tagsOf(await seed());
      expect([tags, await status("GET", { "if-match": tags })]).toEqual([tags, match ? 200 : 412]);
      const read = await status("GET", { "if-none-match": tags });
      expect([tags, read]).toEqual([tags, noneMatch ? 200 : 304]);
      const unchanged = await status("PUT", { "if-match": tags });
      expect([tags, unchanged]).toEqual([tags, match ? 200 : 412]);
      const others = tagsOf(await seed());
      const changed = await status("PUT", { "if-none-match": others });
      expect([others, changed]).toEqual([others, noneMatch ? 200 : 412]);
      const last = tagsOf(await seed());
      expect([last, await status("DELETE", { "if-match": last })]).toEqual([
        last,
        match ? 200 : 412,
      ]);
    }
    // A program without an ETag may send "undefined" instead. It gets the full response.
    await seed();
    expect(await status("GET", { "if-none-match": "undefined" })).toBe(200);
  });

  test("a delete conditional on the key's absence deletes nothing, and says so", async () => {
    const headers = { "if-none-match": "*" };
    const answer = await edgeOf().fetch("/kv/never-was", { method: "DELETE", headers });
    expect(await jsonOf(answer)).toMatchObject({ deleted: 0 });
  });

  test("of many writers that saw the same revision one wins", async () => {
    const edge = edgeOf();
    const start = await edge.fetch("/kv/race", { method: "PUT", body: "start" });
    const etag = start.headers.get("etag") ?? "";
    await start.body?.cancel();
    const answers = await Promise.all(
      Array.from({ length: 8 }, (_, writer) =>
        edge.fetch("/kv/race", { method: "PUT", body: `${writer}`, headers: { "if-match": etag } }),
      ),
    );
    for (const answer of answers) await answer.body?.cancel();
    const statuses = answers.map((answer) => answer.status).toSorted((a, b) => a - b);
    expect(statuses).toEqual([200, ...Array<number>(7).fill(412)]);
    const winner = answers.findIndex((answer) => answer.status === 200);
    expect(await (await edge.fetch("/kv/race")).text()).toBe(`${winner}`);
  });
}

function rangeSuite(edgeOf: () => Edge): void {
  const seed = async (edge: Edge, prefix: string, count: number): Promise<string[]> => {
    const keys = Array.from({ length: count }, (_, index) => `${prefix}${index}`);
    const txn = { do: keys.map((key) => ({ put: { key, value: `v-${key}` } })) };
    await jsonOf(await edge.fetch("/txn", { method: "POST", body: JSON.stringify(txn) }));
    return keys;
  };

  test("by prefix, by from and to, keys only, counted, and deleted", async () => {
    const edge = edgeOf();
    const keys = await seed(edge, "rg/", 9);
    const list = async (query: string): Promise<Listing> =>
      jsonOf<Listing>(await edge.fetch(`/kv?${query}`));
    const whole = await list("prefix=rg/");
    expect(whole.kvs.map((kv) => kv.key)).toEqual(keys);
    expect(whole).toMatchObject({ count: 9, more: false });
    const part = await list("from=rg/3&to=rg/6");
    expect(part.kvs.map((kv) => kv.key)).toEqual(["rg/3", "rg/4", "rg/5"]);
    const down = await list("prefix=rg/&order=descend&limit=2");
    expect(down.kvs.map((kv) => kv.key)).toEqual(["rg/8", "rg/7"]);
    const bare = await list("prefix=rg/&keysOnly=true&limit=1");
    expect(bare.kvs[0]).not.toHaveProperty("value");
    expect(await list("prefix=rg/&countOnly=true")).toMatchObject({ count: 9, kvs: [] });
    const gone = await edge.fetch("/kv?from=rg/2&to=rg/4", { method: "DELETE" });
    expect(await jsonOf(gone)).toMatchObject({ deleted: 2 });
    expect((await list("prefix=rg/")).count).toBe(7);
  });

  test("a cursor pages through a range at one revision, despite concurrent writes", async () => {
    const edge = edgeOf();
    const keys = await seed(edge, "pg/", 10);
    const seen: string[] = [];
    let cursor: string | undefined;
    let first: number | undefined;
    do {
      const rest: string = cursor === undefined ? "" : `&cursor=${encodeURIComponent(cursor)}`;
      const page = await jsonOf<Listing>(await edge.fetch(`/kv?prefix=pg/&limit=3${rest}`));
      first ??= page.revision;
      expect(page.revision).toBe(first);
      seen.push(...page.kvs.map((kv) => kv.key));
      cursor = page.cursor;
      await jsonOf(await edge.fetch(`/kv/pg/9${seen.length}`, { method: "PUT", body: "new" }));
    } while (cursor !== undefined);
    expect(seen).toEqual(keys);
  });

  test("a cursor also works in descending order, and with NDJSON", async () => {
    const edge = edgeOf();
    const keys = await seed(edge, "dn/", 7);
    for (const format of ["json", "ndjson"]) {
      const seen: string[] = [];
      let cursor: string | undefined;
      do {
        const rest: string = cursor === undefined ? "" : `&cursor=${cursor}`;
        const path = `/kv?prefix=dn/&order=descend&limit=3&format=${format}${rest}`;
        const text = await (await edge.fetch(path)).text();
        const lines = text.trimEnd().split("\n");
        const last = JSON.parse(lines.pop() ?? "") as Partial<Listing>;
        const kvs = last.kvs ?? lines.map((line) => JSON.parse(line) as Kv);
        seen.push(...kvs.map((kv) => kv.key));
        ({ cursor } = last);
      } while (cursor !== undefined);
      expect(seen).toEqual(keys.toReversed());
    }
  });

  test("a delete returns the previous values on request", async () => {
    const edge = edgeOf();
    await jsonOf(await edge.fetch("/kv?key=gd/1", { method: "PUT", body: "one" }));
    const path = "/kv?key=gd/1&previous=true";
    const first = await jsonOf(await edge.fetch(path, { method: "DELETE" }));
    expect(first).toMatchObject({ deleted: 1, previous: [{ key: "gd/1", value: "one" }] });
    const second = await jsonOf(await edge.fetch(path, { method: "DELETE" }));
    expect(second).toMatchObject({ deleted: 0, previous: [] });
    await jsonOf(await edge.fetch("/kv?key=gd/1", { method: "PUT", body: "two" }));
    const headers = { "if-match": "*" };
    const third = await jsonOf(await edge.fetch(path, { method: "DELETE", headers }));
    expect(third).toMatchObject({ deleted: 1, previous: [{ value: "two" }] });
  });

  test("a cursor never leaves the range that it is sent with", async () => {
    const edge = edgeOf();
    await seed(edge, "cu/a/", 4);
    await seed(edge, "cu/b/", 4);
    const page = await jsonOf<Listing>(await edge.fetch("/kv?prefix=cu/b/&limit=2"));
    const rest = `limit=2&cursor=${page.cursor}`;
    for (const other of ["prefix=cu/a/", "prefix=cu/c/", "from=cu/a/&to=cu/b/", "prefix=cu/b/3"]) {
      for (const format of ["json", "ndjson"]) {
        const answer = await edge.fetch(`/kv?${other}&${rest}&format=${format}`);
        expect((await problemOf(answer, 400)).title).toContain("another range");
      }
    }
    const within = await jsonOf<Listing>(await edge.fetch(`/kv?prefix=cu/&${rest}`));
    expect(within.kvs.map((kv) => kv.key)).toEqual(["cu/b/2", "cu/b/3"]);
    const older = await edge.fetch(`/kv?prefix=cu/b/&${rest}&revision=1`);
    expect((await problemOf(older, 400)).title).toContain("another revision");
  });

  test("an empty selector deletes nothing: all must be explicit", async () => {
    const edge = edgeOf();
    const keys = await seed(edge, "kept/", 3);
    const remove = async (query: string): Promise<string> =>
      (await problemOf(await edge.fetch(`/kv?${query}`, { method: "DELETE" }), 400)).title;
    for (const query of ["prefix=", "prefix", "from=", "from=&to=kept0", "prefix=&encoding=hex"]) {
      expect(await remove(query)).toContain("all=true");
    }
    for (const query of [
      "from=kept/&to=",
      "from=kept/&to=%00",
      "all=false",
      "all=true&prefix=kept/",
      "key=kept/0&prefix=kept/",
      "prefix=kept/&from=kept/1",
      "prefix=kept/&prefix=",
      "prefx=kept/",
      "Prefix=kept/",
      "prefix=kept/&to=kept/2",
      "",
    ]) {
      await remove(query);
    }
    for (const selector of [
      { prefix: "" },
      { from: "" },
      { from: "kept/", to: "" },
      { prefix: null, all: true },
      { all: false },
      { keys: ["kept/0"] },
      {},
    ]) {
      const init = { method: "POST", body: JSON.stringify({ do: [{ delete: selector }] }) };
      await problemOf(await edge.fetch("/txn", init), 400);
    }
    const left = await jsonOf<Listing>(await edge.fetch("/kv?prefix=kept/"));
    expect(left.kvs.map((kv) => kv.key)).toEqual(keys);
  });

  test("text round-trips, also with a leading U+FEFF", async () => {
    const edge = edgeOf();
    const [key, value] = ["\uFEFFmarked", "\uFEFFvalue \uFEFF"];
    const path = `/kv/${encodeURIComponent(key)}`;
    const put = await edge.fetch(path, { method: "PUT", body: Buffer.from(value) });
    const { revision } = await jsonOf<{ revision: number }>(put);
    const got = await edge.fetch(`/kv?key=${encodeURIComponent(key)}`);
    expect(Buffer.from(await got.arrayBuffer()).toString()).toBe(value);
    // A byte order mark before the JSON comes from an editor. One inside it is the app's data.
    const body = `\uFEFF${JSON.stringify({ do: [{ get: { key } }, { put: { key, value } }] })}`;
    const txn = await jsonOf(await edge.fetch("/txn", { method: "POST", body: Buffer.from(body) }));
    expect(txn).toMatchObject({ results: [{ get: { kvs: [{ key, value }] } }, { put: {} }] });
    const listed = await jsonOf<Listing>(await edge.fetch("/kv?prefix=%EF%BB%BF"));
    expect(listed.kvs).toMatchObject([{ key, value }]);
    const watched = await edge.fetch(`/watch?prefix=%EF%BB%BF&revision=${revision}`);
    const events = new EventSourceReader(watched);
    const [, first] = await events.take(2);
    expect(first?.data).toMatchObject({ key, value });
    await events.close();
    const deleted = await edge.fetch(path, { method: "DELETE" });
    expect(await jsonOf(deleted)).toMatchObject({ deleted: 1 });
  });

  test("NDJSON in pages: the last line has the cursor of the next page", async () => {
    const edge = edgeOf();
    const keys = await seed(edge, "np/", 7);
    const seen: string[] = [];
    let cursor: string | undefined;
    do {
      const rest: string = cursor === undefined ? "" : `&cursor=${cursor}`;
      const page = await edge.fetch(`/kv?prefix=np/&format=ndjson&limit=3${rest}`);
      const lines = (await page.text()).trimEnd().split("\n");
      const last = JSON.parse(lines.pop() ?? "") as { complete: boolean; cursor?: string };
      expect(last).toMatchObject({ complete: true, count: lines.length });
      seen.push(...lines.map((line) => (JSON.parse(line) as Kv).key));
      ({ cursor } = last);
    } while (cursor !== undefined);
    expect(seen).toEqual(keys);
  });

  test("NDJSON streams all pages of a large range, and stops at a limit above one page", async () => {
    const edge = edgeOf();
    const keys: string[] = [];
    for (let part = 10; part < 40; part += 1) keys.push(...(await seed(edge, `big/${part}/`, 100)));
    const lines = async (query: string): Promise<Kv[]> => {
      const answer = await edge.fetch(`/kv?prefix=big/&keysOnly&format=ndjson${query}`);
      return (await answer.text())
        .trimEnd()
        .split("\n")
        .map((line) => JSON.parse(line) as Kv);
    };
    const sorted = keys.toSorted();
    const whole = await lines("");
    expect(whole.pop()).toEqual({ complete: true, count: 3000 });
    expect(whole.map(({ key }) => key)).toEqual(sorted);
    const part = await lines("&limit=2500");
    const last = part.pop() as unknown as { cursor: string };
    expect(last).toMatchObject({ complete: true, count: 2500, more: true });
    expect(part.map(({ key }) => key)).toEqual(sorted.slice(0, 2500));
    expect((await lines(`&cursor=${last.cursor}`)).length).toBe(501);
    expect(await lines("&countOnly")).toEqual([{ complete: true, count: 3000 }]);
    const down = await lines("&order=descend");
    expect(down.slice(0, -1).map(({ key }) => key)).toEqual(sorted.toReversed());
    const [first] = await lines("&order=descend&limit=1");
    expect(first?.key).toBe(sorted.at(-1));
  });

  test("large values come in smaller pages, because a response has a size limit", async () => {
    const edge = edgeOf();
    const value = "x".repeat(LIMITS.requestBytesMax - 1024);
    const keys = Array.from({ length: 13 }, (_, index) => `lv/${index + 10}`);
    expect(keys.length * value.length).toBeGreaterThan(LIMITS.linkReplyBytesMax);
    for (const key of keys) {
      await jsonOf(await edge.fetch(`/kv/${key}`, { method: "PUT", body: value }));
    }
    const page = await jsonOf<Listing>(await edge.fetch("/kv?prefix=lv/"));
    expect(page).toMatchObject({ count: keys.length, more: true });
    const next = await jsonOf<Listing>(await edge.fetch(`/kv?prefix=lv/&cursor=${page.cursor}`));
    expect([...page.kvs, ...next.kvs].map(({ key }) => key)).toEqual(keys);
    const stream = await edge.fetch("/kv?prefix=lv/&format=ndjson");
    const lines = (await stream.text()).trimEnd().split("\n");
    expect(JSON.parse(lines.pop() ?? "")).toEqual({ complete: true, count: keys.length });
    expect(lines.map((line) => (JSON.parse(line) as Kv).key)).toEqual(keys);
    await jsonOf(await edge.fetch("/kv?prefix=lv/", { method: "DELETE" }));
  });

  test("a refused NDJSON request has an error status", async () => {
    const future = await edgeOf().fetch("/kv?prefix=np/&format=ndjson&revision=999999999");
    await problemOf(future, 400);
  });

  test("NDJSON: one line per entry, and a last line that marks it complete", async () => {
    const edge = edgeOf();
    const keys = await seed(edge, "nd/", 20);
    const response = await edge.fetch("/kv?prefix=nd/&format=ndjson");
    expect(response.headers.get("content-type")).toBe("application/x-ndjson");
    const lines = (await response.text()).trimEnd().split("\n");
    const parsed = lines.map((line) => JSON.parse(line) as { key?: string });
    expect(parsed.at(-1)).toEqual({ complete: true, count: 20 });
    const sorted = keys.toSorted();
    expect(parsed.slice(0, -1).map((entry) => entry.key)).toEqual(sorted);
    const accept = { accept: "application/x-ndjson" };
    const none = await edge.fetch("/kv?prefix=nd/none", { headers: accept });
    expect(JSON.parse(await none.text())).toEqual({ complete: true, count: 0 });
  });

  test("a reader may cancel an NDJSON stream midway", async () => {
    const edge = edgeOf();
    const response = await edge.fetch("/kv?all&format=ndjson");
    await response.body?.cancel();
    expect((await answered(() => edge.fetch("/healthz"))).status).toBe(200);
  });
}

function txnSuite(edgeOf: () => Edge): void {
  const commit = (edge: Edge, txn: object, query = ""): Promise<Response> =>
    edge.fetch(`/txn${query}`, { method: "POST", body: JSON.stringify(txn) });

  test("if, do and else at one revision", async () => {
    const edge = edgeOf();
    const txn = {
      if: [{ key: "tx/a", target: "version", is: "=", value: 0 }],
      do: [{ put: { key: "tx/a", value: "1" } }, { put: { key: "tx/b", value: "2" } }],
      else: [{ get: { prefix: "tx/" } }, { delete: { key: "tx/b", previous: true } }],
    };
    const first = await jsonOf<{ revision: number }>(await commit(edge, txn));
    expect(first).toMatchObject({ succeeded: true, results: [{ put: {} }, { put: {} }] });
    const b = await edge.fetch("/kv/tx/b");
    expect(b.headers.get("etag")).toBe(`"${first.revision}"`);
    await b.body?.cancel();
    const second = await jsonOf<{ results: { get?: Listing }[] }>(await commit(edge, txn));
    expect(second).toMatchObject({ succeeded: false });
    expect(second.results[0]?.get?.kvs.map((kv) => kv.key)).toEqual(["tx/a", "tx/b"]);
    expect(second.results[1]).toMatchObject({ delete: { deleted: 1, previous: [{ value: "2" }] } });
  });

  test("conditions on value, mod and lease; nested transactions; bytes as base64", async () => {
    const edge = edgeOf();
    const base64 = Buffer.from([0, 255]).toString("base64");
    await jsonOf(await commit(edge, { do: [{ put: { keyBase64: base64, valueBase64: base64 } }] }));
    const nested = {
      if: [
        { keyBase64: base64, target: "value", is: "=", valueBase64: base64 },
        { keyBase64: base64, target: "mod", is: ">", value: 1 },
        { keyBase64: base64, target: "lease", is: "=", value: "0" },
      ],
      do: [{ txn: { do: [{ delete: { keyBase64: base64 } }] } }],
    };
    const answer = await jsonOf(await commit(edge, nested));
    expect(answer).toMatchObject({
      succeeded: true,
      results: [{ txn: { succeeded: true, results: [{ delete: { deleted: 1 } }] } }],
    });
  });

  test("a transaction that writes a key twice is refused with etcd's message and has no effect", async () => {
    const edge = edgeOf();
    const twice = { do: [1, 2].map((value) => ({ put: { key: "tx/dup", value: `${value}` } })) };
    const problem = await problemOf(await commit(edge, twice), 400);
    expect(problem).toMatchObject({
      title: expect.stringContaining(errorText("duplicateKey")),
      retryable: false,
      outcome: "none",
    });
    await problemOf(await edge.fetch("/kv/tx/dup"), 404);
  });
}
