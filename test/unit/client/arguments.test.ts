/**
 * Argument validation for untyped apps: each ordinary mistake is rejected with a message that says
 * what is expected, and no stored data changes.
 */
import { runInNewContext } from "node:vm";
import { afterEach, beforeEach, describe, expect, expectTypeOf, test } from "vitest";
import { cbor } from "../../../shared/sdk/client/cbor.ts";
import {
  Barrier,
  DoubleBarrier,
  Election,
  LiveRange,
  LiveValue,
  Mutex,
  PriorityQueue,
  Queue,
  ReadWriteLock,
  RpcError,
  Semaphore,
  Services,
  atomically,
  bytes,
  connect,
  get,
  json,
  key,
  nested,
  openSession,
  put,
  register,
  remove,
} from "../../../shared/sdk/client/index.ts";
import type {
  Key,
  Selector,
  Session,
  Store,
  Transaction,
} from "../../../shared/sdk/client/index.ts";
import { Endpoint, memoryPlatform } from "../../support/peers/memory-link.ts";
import { MemoryServices } from "../../support/peers/memory-services.ts";
import { untyped } from "../../support/untyped.ts";

let services: MemoryServices;
let store: Store<string>;

const NAMES = ["a/1", "a/2", "b/1", "b/2", "b/3", "c"];

beforeEach(async () => {
  services = new MemoryServices();
  const platform = memoryPlatform({ "http://a": new Endpoint(services) });
  store = connect({ endpoints: ["http://a"], platform, timeoutMilliseconds: 10_000 });
  await Promise.all(NAMES.map((name) => store.put(name, `value of ${name}`)));
});
afterEach(() => store.close());

const keysOf = async (): Promise<string[]> =>
  (await store.list({ all: true })).entries.map((entry) => entry.key);

/** Runs an untyped call that must throw or reject with an `RpcError`. */
async function refusal(call: () => unknown): Promise<RpcError> {
  let answer: unknown;
  try {
    answer = await call();
  } catch (error) {
    expect(error).toBeInstanceOf(RpcError);
    expect((error as RpcError).status).toBe("invalidArgument");
    return error as RpcError;
  }
  return expect.unreachable(`it was taken: ${String(answer)}`);
}

/** Invalid selectors that people plausibly pass. */
const NO_SELECTORS: readonly (readonly [string, () => unknown])[] = [
  ["an array of keys", () => ["a/1", "a/2"]],
  ["undefined", () => undefined],
  ["null", () => null],
  ["a number", () => 7],
  ["a promise", () => Promise.resolve("a/1")],
  ["a function", () => () => "a/1"],
  ["a date", () => new Date()],
  ["a set of keys", () => new Set(["a/1"])],
  ["an ArrayBuffer", () => new ArrayBuffer(3)],
  ["other numbers than bytes", () => new Uint16Array(3)],
  ["an empty object", () => ({})],
  ["an object with a key", () => ({ key: "a/1" })],
  ["a slip in a name", () => ({ prefx: "a/" })],
  ["all: false", () => ({ all: false })],
  ["all as text", () => ({ all: "true" })],
  ["a prefix that is undefined", () => ({ prefix: undefined })],
  ["a prefix that is null", () => ({ prefix: null })],
  ["a prefix that is a number", () => ({ prefix: 5 })],
  ["prefix and from", () => ({ prefix: "b/", from: "b/2" })],
  ["prefix and all", () => ({ prefix: "b/", all: true })],
  ["prefix and to", () => ({ prefix: "b/", to: "b/2" })],
  ["from and all", () => ({ from: "b/", all: true })],
  ["to alone", () => ({ to: "b/2" })],
  ["an option among the fields", () => ({ prefix: "a/", limit: 1 })],
  ["an end before all keys", () => ({ from: "a", to: "" })],
  ["an end of one zero byte", () => ({ from: "a", to: "\0" })],
  ["an empty key", () => ""],
  ["a key that was cut inside an emoji", () => "smile 😀".slice(0, -1)],
];

describe("an invalid selector", () => {
  const methods: readonly (readonly [string, (selector: Selector) => unknown])[] = [
    ["delete", (selector) => store.delete(selector)],
    ["list", (selector) => store.list(selector)],
    ["list with a limit", (selector) => store.list(selector, { limit: 5 })],
    ["entries", (selector) => store.entries(selector).next()],
    ["count", (selector) => store.count(selector)],
    ["watch", (selector) => store.watch(selector)],
    ["a transaction's delete", (selector) => store.txn({ do: [remove(selector)] })],
    ["a transaction's get", (selector) => store.txn().else(get(selector)).commit()],
    ["a nested delete", (selector) => store.txn({ do: [nested({ do: [remove(selector)] })] })],
    ["a condition", (selector) => store.txn().if(key(selector).isMissing()).commit()],
    ["delete in a namespace", (selector) => store.namespace("b/").delete(selector)],
    ["a live range", (selector) => new LiveRange(store, selector).ready],
  ];

  test.each(methods)("%s refuses it, and nothing changes", async (_method, call) => {
    const before = services.revision;
    for (const [mistake, selector] of NO_SELECTORS) {
      const error = await refusal(() => call(untyped(selector())));
      expect(error.message, mistake).toMatch(/^(a selector|a key|a prefix) /);
    }
    expect(services.revision).toBe(before);
    expect(await keysOf()).toEqual(NAMES);
  });

  test("an entry is not a selector, but its key is", async () => {
    const entry = await store.get("a/1");
    await refusal(() => store.delete(untyped(entry)));
    expect(await store.delete(entry?.key ?? "")).toMatchObject({ deleted: 1 });
  });

  test("the message says what was expected and what was given", async () => {
    const { message } = await refusal(() => store.delete(untyped({ prefx: "a/" })));
    expect(message).toBe(
      'a selector must be a key, { prefix }, { from, to } or { all: true }, not "prefx"',
    );
    const awaited = await refusal(() => store.delete(untyped(Promise.resolve("a/1"))));
    expect(awaited.message).toMatch(/not Promise$/);
  });

  test("types exclude it too", () => {
    expectTypeOf<{ prefix: string; from: string }>().not.toExtend<Selector>();
    expectTypeOf<{ prefix: string; all: true }>().not.toExtend<Selector>();
    expectTypeOf<{ from: string; all: true }>().not.toExtend<Selector>();
    expectTypeOf<{ prefix: string; to: string }>().not.toExtend<Selector>();
    expectTypeOf<{ all: boolean }>().not.toExtend<Selector>();
    expectTypeOf<string[]>().not.toExtend<Selector>();
    expectTypeOf<{ prefix: string }>().toExtend<Selector>();
    expectTypeOf<{ from: Key; to: Key | undefined }>().toExtend<Selector>();
    const mixed = { prefix: "b/", from: "b/2" };
    // @ts-expect-error two forms at once
    expectTypeOf(() => store.delete(mixed)).toBeFunction();
  });
});

describe("a valid selector", () => {
  test.each<readonly [Selector, readonly string[]]>([
    ["a/1", ["a/1"]],
    [new TextEncoder().encode("a/1"), ["a/1"]],
    [Buffer.from("a/1"), ["a/1"]],
    [{ prefix: "a/" }, ["a/1", "a/2"]],
    [{ prefix: Buffer.from("a/") }, ["a/1", "a/2"]],
    [{ prefix: "a/", from: undefined, all: undefined }, ["a/1", "a/2"]],
    [{ from: "a/2", to: "b/2" }, ["a/2", "b/1"]],
    [{ to: "b/2", from: "a/2" }, ["a/2", "b/1"]],
    [{ from: "b/3" }, ["b/3", "c"]],
    [{ from: "b/3", to: undefined }, ["b/3", "c"]],
    [{ from: "b", to: "a" }, []],
    [{ prefix: "" }, NAMES],
    [{ all: true }, NAMES],
  ])("%j selects %j", async (selector, names) => {
    const { entries } = await store.list(selector);
    expect(entries.map((entry) => entry.key)).toEqual(names);
    expect(await store.count(selector)).toBe(names.length);
  });

  test("a Uint8Array from another realm is accepted", async () => {
    const foreign: Uint8Array = untyped(runInNewContext("Uint8Array.of(0x61, 0x2f, 0x31)"));
    expect(foreign).not.toBeInstanceOf(Uint8Array);
    expect((await store.get(foreign))?.value).toBe("value of a/1");
    expect(await store.delete(foreign)).toMatchObject({ deleted: 1 });
  });

  test("a delete removes every key only with { all: true }", async () => {
    for (const selector of [{ prefix: "" }, { from: "" }, { prefix: new Uint8Array(0) }]) {
      const { message } = await refusal(() => store.delete(selector));
      expect(message).toBe(
        "a prefix or range bound is empty or undefined: omit it, or use { all: true }",
      );
      await refusal(() => store.namespace("b/").delete(selector));
      await refusal(() => store.txn({ do: [remove(selector)] }));
    }
    await refusal(() => store.delete({ from: "b", to: undefined }));
    expect(await keysOf()).toEqual(NAMES);
    expect(await store.namespace("b/").delete({ all: true })).toMatchObject({ deleted: 3 });
    expect(await store.delete({ from: "", to: "b" })).toMatchObject({ deleted: 2 });
    expect(await store.delete({ all: true })).toMatchObject({ deleted: 1 });
  });
});

describe("keys and names", () => {
  test("a single key cannot be a range, an entry or undefined", async () => {
    for (const given of [undefined, null, 5, { prefix: "a/" }, ["a/1"], await store.get("a/1")]) {
      await refusal(() => store.get(untyped(given)));
      await refusal(() => store.put(untyped(given), "v"));
      await refusal(() => store.txn({ do: [put(untyped(given), "v")] }));
    }
    expect(await keysOf()).toEqual(NAMES);
  });

  test("an undefined namespace does not mean the whole store", async () => {
    await refusal(() => store.namespace(untyped(undefined)));
    await refusal(() => store.namespace(untyped({ prefix: "a/" })));
    expect(await store.namespace("").count({ all: true })).toBe(NAMES.length);
  });

  test("a recipe's name must be a string", async () => {
    const name: string = untyped(undefined);
    const made: (() => unknown)[] = [
      () => new Mutex(store, name),
      () => new ReadWriteLock(store, name),
      () => new Semaphore(store, name, { permits: 1 }),
      () => new Election(store, name),
      () => new Barrier(store, name),
      () => new DoubleBarrier(store, name, { count: 1 }),
      () => new Queue(store, name),
      () => new PriorityQueue(store, name),
      () => new LiveValue(store, name),
      () => new LiveValue(store, untyped({ prefix: "a/" })),
      () => new Services(store, name),
      () => register(store, name, { address: "10.0.0.1:80" }),
      () => register(store, "api", untyped({ addr: "10.0.0.1:80" })),
    ];
    for (const make of made)
      expect((await refusal(make)).message).toContain("must be a string, not");
  });

  test("transactional memory takes one key at a time", async () => {
    await refusal(() => atomically(store, (tx) => tx.delete(untyped({ all: true }))));
    await refusal(() => atomically(store, (tx) => tx.put(untyped(undefined), "v")));
    await refusal(() => atomically(store, (tx) => tx.get(untyped({ prefix: "a/" }))));
    expect(await keysOf()).toEqual(NAMES);
  });

  test("an access that a transaction's function doesn't await fails instead of being lost", async () => {
    let late: Promise<unknown> | undefined;
    await atomically(store, (tx) => {
      late = store.get("a/1").then(() => tx.put("a/1", "lost"));
    });
    await expect(late).rejects.toThrow("must await");
  });

  test("a session must be awaited, and a barrier needs a count", async () => {
    const session: Session = untyped(openSession(store));
    await refusal(() => new Mutex(store, "m", { session }).lock());
    await refusal(() => new Election(store, "e", { session }).campaign("me"));
    await refusal(() => new DoubleBarrier(store, "b", untyped({})));
    expect(await keysOf()).toEqual(NAMES);
  });
});

describe("values", () => {
  test("the text codec accepts strings, and bytes unchanged", async () => {
    for (const value of [
      undefined,
      null,
      5,
      {},
      { a: 1 },
      ["x"],
      Promise.resolve("x"),
      new Date(),
    ]) {
      const { message } = await refusal(() => store.put("k", untyped(value)));
      expect(message).toContain("a value must be a string or a Uint8Array, not");
    }
    await refusal(() => store.put("k", "cut inside 😀".slice(0, -1)));
    expect(await store.get("k")).toBeUndefined();
    await store.put("k", untyped(Buffer.from([0, 255])));
    expect((await store.get("k"))?.bytes).toEqual(Uint8Array.of(0, 255));
  });

  test("bytes are copied at the call, and results belong to the caller", async () => {
    const raw = store.as(bytes);
    const buffer = Uint8Array.of(1, 2, 3);
    const written = raw.put("k", buffer);
    buffer.fill(9);
    await written;
    const entry = await raw.get("k");
    expect(entry?.value).toEqual(Uint8Array.of(1, 2, 3));
    expect(entry?.value.buffer.byteLength).toBe(3);
    await refusal(() => raw.put("k", untyped(new ArrayBuffer(3))));
  });

  test("JSON rejects values that it would write as empty", async () => {
    const any = store.as(json());
    const lost = [undefined, () => 1, Number.NaN, Number.POSITIVE_INFINITY, 1n, new Map([[1, 2]])];
    const within = [{ tags: new Set(["x"]) }, [Promise.resolve(1)], { a: { b: new Map() } }];
    const bytes = [
      new ArrayBuffer(1),
      { photo: new Blob(["x"]) },
      [new DataView(new ArrayBuffer(1))],
    ];
    for (const value of [...lost, ...within, ...bytes]) await refusal(() => any.put("k", value));
    expect((await refusal(() => any.put("k", { tags: new Set(["x"]) }))).message).toBe(
      '"tags" is a Set, which JSON would write as {}: cbor() of quorate/client/cbor keeps Maps, Sets and bytes',
    );
    const circular: unknown[] = [];
    circular.push(circular);
    await refusal(() => any.put("k", circular));
    for (const value of [null, {}, [], { a: {}, b: null }, [{ 0: 1 }], "{}", "null", 0, false]) {
      await any.put("k", value);
      expect((await any.get("k"))?.value).toEqual(value);
    }
  });

  test("JSON writes the rest as JSON.stringify does", async () => {
    const any = store.as(json());
    const rest = {
      at: new Date(0),
      left: undefined,
      none: null,
      mean: Number.NaN,
      bytes: Uint8Array.of(7),
      empty: new Uint8Array(),
    };
    await any.put("k", rest);
    const kept = {
      at: "1970-01-01T00:00:00.000Z",
      none: null,
      mean: null,
      bytes: { 0: 7 },
      empty: {},
    };
    expect((await any.get("k"))?.value).toEqual(kept);
  });

  test("a codec that throws or returns no bytes causes an RpcError", async () => {
    const failing = store.as<number>({
      encode: () => {
        throw new TypeError("no such value");
      },
      decode: () => {
        throw new TypeError("no such bytes");
      },
    });
    expect((await refusal(() => failing.put("k", 1))).message).toBe("no such value");
    const entry = await failing.get("a/1");
    expect((await refusal(() => entry?.value)).message).toBe('the value of "a/1": no such bytes');
    await refusal(() => store.as({ encode: untyped(() => 5), decode: () => 5 }).put("k", 5));
  });
});

describe("strings round-trip", () => {
  const BOM = "\uFEFF";

  test("with U+FEFF at the start of keys and values", async () => {
    await store.put(`${BOM}k`, `${BOM}v`);
    const found = (await store.list({ prefix: BOM })).entries[0];
    expect(found?.key).toBe(`${BOM}k`);
    expect(found?.value).toBe(`${BOM}v`);
    expect((await store.get(found?.key ?? ""))?.value).toBe(`${BOM}v`);
    expect(await store.delete(found?.key ?? "")).toMatchObject({ deleted: 1 });
  });

  test("with arbitrary Unicode", async () => {
    const texts = ["", "\0", "😀", "e\u0301", "\u00e9", "\uFFFD", "\uFFFE", "a\r\nb", "\u2028"];
    for (const text of texts) {
      await store.put(`k${text}`, text);
      const entry = await store.get(`k${text}`);
      expect([entry?.key, entry?.value]).toEqual([`k${text}`, text]);
    }
  });

  test("in CBOR, at any length, as do similar-looking bytes", async () => {
    const any = store.as(cbor());
    for (const length of [0, 10, 64, 65, 5000]) {
      for (const letter of ["x", "\u00e9", BOM]) {
        const text = BOM + letter.repeat(length);
        const raw = new TextEncoder().encode(text);
        const value = { [text]: [text, raw, new Map([[text, text]])] };
        await any.put("k", value);
        expect((await any.get("k"))?.value).toEqual(value);
      }
    }
    await refusal(() => any.put("k", Promise.resolve(1)));
    await refusal(() => any.put("k", () => 1));
  });

  test("JSON with a byte order mark, as some tools write it, is read", async () => {
    await store.put("k", `${BOM}{"a":1}`);
    expect((await store.as(json()).get("k"))?.value).toEqual({ a: 1 });
  });
});

describe("options", () => {
  test("a misspelt option, or one of another call, is rejected", async () => {
    const wrong: readonly (readonly [string, () => unknown])[] = [
      ["limt", () => store.list({ all: true }, untyped({ limt: 1 }))],
      ["revison", () => store.get("c", untyped({ revison: 2 }))],
      ["limit", () => store.delete({ prefix: "a/" }, untyped({ limit: 1 }))],
      ["modified", () => store.delete({ all: true }, untyped({ modified: { to: 3 } }))],
      ["limit", () => remove({ prefix: "a/" }, untyped({ limit: 1 }))],
      ["tll", () => store.put("k", "v", untyped({ tll: 10 }))],
      ["leese", () => store.txn({ do: [put("k", "v", untyped({ leese: 1n }))] })],
      ["revision", () => store.watch({ all: true }, untyped({ revision: 2 }))],
      ["than", () => store.txn(untyped({ if: [], than: [put("k", "v")] }))],
      ["seconds", () => store.lease(untyped({ seconds: 10 }))],
      ["namspace", () => connect(untyped({ endpoints: ["http://a"], namspace: "app/" }))],
      ["tcp", () => connect(untyped({ endpoints: ["http://a"], transport: "tcp" }))],
    ];
    for (const [name, call] of wrong)
      expect((await refusal(call)).message).toMatch(
        new RegExp(`^unknown option "${name}"; expected "|, not "${name}"$`),
      );
    expect(await keysOf()).toEqual(NAMES);
  });

  test("recipes reject unknown options too", async () => {
    const wrong: readonly (readonly [string, () => unknown])[] = [
      ["tll", () => new Mutex(store, "m", untyped({ tll: 5 }))],
      ["tll", () => new ReadWriteLock(store, "m", untyped({ tll: 5 }))],
      ["permit", () => new Semaphore(store, "m", untyped({ permits: 1, permit: 2 }))],
      ["seconds", () => new Election(store, "e", untyped({ seconds: 5 }))],
      ["size", () => new DoubleBarrier(store, "b", untyped({ count: 1, size: 2 }))],
      ["tll", () => openSession(store, untyped({ tll: 5 }))],
      ["tll", () => register(store, "api", { address: "10.0.0.1:80" }, untyped({ tll: 5 }))],
      ["delaySeconds", () => new Queue(store, "q").enqueue("v", untyped({ delaySeconds: 60 }))],
      ["balanse", () => new Services(store, "api", untyped({ balanse: "leastBusy" }))],
      ["random", () => new Services(store, "api", { balance: untyped("random") })],
      ["falback", () => new LiveValue(store, "k", untyped({ falback: "blue" }))],
      ["prefix", () => new LiveRange(store, { all: true }, untyped({ prefix: "a/" }))],
    ];
    for (const [name, call] of wrong)
      expect((await refusal(call)).message).toMatch(
        new RegExp(`^unknown option "${name}"; expected "|, not "${name}"$`),
      );
    expect(await keysOf()).toEqual(NAMES);
  });

  test("options of the wrong type are rejected before anything is sent", async () => {
    const calls = services.calls.length;
    const all = { all: true } as const;
    const wrong: (() => unknown)[] = [
      () => store.list(all, { limit: untyped("10") }),
      () => store.list(all, { limit: Number.NaN }),
      () => store.get("c", { revision: untyped("3") }),
      () => store.get("c", { revision: 1.5 }),
      () => store.list(all, { sort: untyped({ by: "mod", order: "desc" }) }),
      () => store.list(all, { sort: untyped({ by: "modRevision", order: "ascend" }) }),
      () => store.list(all, { modified: { from: untyped("3") } }),
      () => store.get("c", { consistency: untyped("linearisable") }),
      () => store.get("c", { consistency: untyped({ maxAge: 5 }) }),
      () => store.get("c", { timeoutMilliseconds: untyped("5000") }),
      () => store.get("c", { timeoutMilliseconds: Number.POSITIVE_INFINITY }),
      () => store.get("c", { signal: untyped(new AbortController()) }),
      () => store.get("c", untyped(new AbortController().signal)),
      () => store.get("c", untyped(5000)),
      () => store.watch(all, { fromRevision: untyped("3") }),
      () => store.watch(all, { only: untyped("puts") }),
      () => store.put("k", "v", { lease: untyped(Promise.resolve({ id: 1n })) }),
      () => store.put("k", "v", { lease: untyped(12) }),
      () => store.compact(untyped("3")),
      () => store.compact(1, untyped({ phisical: true })),
      () => store.members({ signal: untyped(new AbortController()) }),
      () => store.txn({ do: [put("k", "v")] }, untyped({ timeout: 5000 })),
      () =>
        store
          .txn()
          .do(put("k", "v"))
          .commit({ timeoutMilliseconds: untyped("5000") }),
      () => store.lease(untyped("10")),
      () => store.lease({ ttl: 10, id: untyped(5) }),
      () => store.lease(untyped(undefined)),
    ];
    for (const call of wrong) await refusal(call);
    expect(services.calls.length).toBe(calls);
  });

  test("one options object works for all calls", async () => {
    const { signal } = new AbortController();
    const how = { signal, timeoutMilliseconds: 5000, consistency: "session" } as const;
    await store.put("k", "v", how);
    expect((await store.get("k", how))?.value).toBe("v");
    expect(await store.delete("k", how)).toMatchObject({ deleted: 1 });
    expect(await store.count({ all: true }, { ...how, limit: undefined })).toBe(NAMES.length);
  });
});

describe("transactions", () => {
  test("invalid operations and conditions are rejected", async () => {
    const wrong: (() => unknown)[] = [
      () =>
        store
          .txn()
          .do(untyped(store.get("a/1")))
          .commit(),
      () => store.txn().do(untyped(undefined)).commit(),
      () => store.txn().do(untyped(false)).commit(),
      () => store.txn(untyped({ do: put("k", "v") })),
      () => store.txn().if(untyped(true)).do(put("k", "v")).commit(),
      () =>
        store
          .txn()
          .if(untyped(key("a/1")))
          .do(put("k", "v"))
          .commit(),
      () =>
        store
          .txn()
          .if(key("a/1").version.equals(untyped("1")))
          .commit(),
      () =>
        store
          .txn()
          .if(key("a/1").version.equals(untyped(undefined)))
          .commit(),
      () => store.txn().if(key("a/1").modRevision.lessThan(1.5)).commit(),
      () =>
        store
          .txn()
          .if(key("a/1").value.equals(untyped(5)))
          .commit(),
      () =>
        store
          .txn()
          .if(key("a/1").value.equals(untyped(undefined)))
          .commit(),
      () => store.txn({ if: [untyped({ key: "a/1", target: "mod", sign: "==", operand: 1 })] }),
      () => store.txn({ if: [untyped({ key: "a/1", target: "rev", sign: "=", operand: 1 })] }),
    ];
    for (const call of wrong) await refusal(call);
    expect(await store.get("k")).toBeUndefined();
  });

  test("they nest up to the protocol's limit", async () => {
    const deep = (levels: number): Transaction<string> =>
      levels === 1
        ? { if: [key("a/1").exists()], do: [put("k", "v")] }
        : { do: [nested(deep(levels - 1))] };
    expect(await store.txn(deep(30))).toMatchObject({ succeeded: true });
    expect((await store.get("k"))?.value).toBe("v");
    const { message } = await refusal(() => store.txn(deep(31)));
    expect(message).toBe("the depth of transactions must be at most 30, not 31");
  });
});

describe("connect", () => {
  test("endpoints are an array or a comma-separated string", async () => {
    const platform = memoryPlatform({ "http://a": new Endpoint(services) });
    for (const endpoints of [
      "http://a",
      "http://a, http://b",
      "http://a/",
      untyped(new URL("http://a")),
    ]) {
      const other = connect({ endpoints, platform });
      expect((await other.get("c"))?.value).toBe("value of c");
      other.close();
    }
  });

  test("a malformed address is rejected with the expected form", async () => {
    for (const endpoints of ["", "127.0.0.1:2379", [], 2379, [undefined], {}]) {
      expect((await refusal(() => connect(untyped({ endpoints })))).message).toMatch(/endpoint/);
    }
    await refusal(() => connect(untyped(undefined)));
    await refusal(() => connect(untyped("http://a")));
  });
});
