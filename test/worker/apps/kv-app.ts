/**
 * An app with Workers KV's interface several times: the real thing, Quorate's binding with and without
 * its wrapper, and a namespace over its own store. It runs the same calls on each, and describes what
 * they returned or threw.
 */
import { createStorage } from "unstorage";
import kvDriver from "unstorage/drivers/cloudflare-kv-binding";
import { Prng } from "../../../shared/base/prng.ts";
import { kvBinding } from "../../../worker/api/workers-kv/index.ts";
import { copyKv, finishKvMove, kvNamespace, openStore } from "../../../worker/edge.ts";

export { KVEntrypoint, PeerObject } from "../../../worker/edge.ts";

interface Env {
  readonly PEER: object;
  readonly REAL: KVNamespace;
  readonly OLD: KVNamespace;
  readonly BOUND: KVNamespace;
  readonly WHOLE: KVNamespace;
  readonly READ_ONLY: KVNamespace;
  readonly WRITE_ONLY: KVNamespace;
  readonly ON_MEMBERS: KVNamespace;
  readonly WRAPPED: Fetcher;
  readonly NO_ENTRYPOINT: Fetcher;
  readonly SCRATCH: Fetcher;
}

const METHODS = [
  "put",
  "put",
  "put",
  "get",
  "get",
  "getWithMetadata",
  "getWithMetadata",
  "delete",
  "list",
] as const;
type Loose = Record<(typeof METHODS)[number], (...values: unknown[]) => Promise<unknown>>;

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values);
const KEYS = ["a", "a/b", "a/c", "a0", "b", "é", "😀", "\uffff", "a b?%2F#", "\0", "k".repeat(512)];
const ODD_KEYS = ["", ".", "..", "k".repeat(513), "é".repeat(257), true, null];
const TYPES = [undefined, "text", "json", "arrayBuffer", "stream", { type: "json" }, {}];
const ODD_TYPES = ["blob", { cacheTtl: 60 }, { cacheTtl: 29 }, { type: "text", cacheTtl: 0 }];
const VALUES: (() => unknown)[] = [
  () => "",
  () => "plain é",
  () => '{"n":[1,null]}',
  () => "null",
  () => "\uFEFF1",
  () => bytes(0xff, 0, 0xc3).buffer,
  () => bytes(0, 0x34, 0x32, 0).subarray(1, 3),
  () => new DataView(bytes(0x31).buffer),
  () => new Blob(['"streamed"']).stream(),
  () => 12,
  () => null,
  () => undefined,
  () => 2n ** 70n,
  () => ({ plain: "object" }),
];
const METADATA = [undefined, null, 0, false, "", { a: [1] }, "m".repeat(1022), "m".repeat(1023)];
/** A TTL from 1 to 59 is one of the differences. */
const EXPIRIES = [
  ...Array.from({ length: 8 }, () => ({})),
  { expiration: 2_100_000_000 },
  { expiration: 2_100_000_000.7 },
  { expiration: 1000 },
  { expiration: 2_100_000_000_000 },
  { expirationTtl: 100_000 },
  { expirationTtl: "100000", expiration: 5 },
  { expirationTtl: 0 },
  { expirationTtl: -5 },
  { expirationTtl: Number.NaN },
];

/** Returns a function that makes one random call on a namespace. */
function randomCall(random: Prng): readonly [string, (kv: Loose) => Promise<unknown>] {
  const pick = <Item>(items: readonly Item[]): Item => random.pick(items);
  const usual = (items: readonly unknown[], odd: readonly unknown[]) =>
    pick(random.below(10) === 0 ? odd : items);
  const key = usual(KEYS, ODD_KEYS);
  const method = pick(METHODS);
  const named = (values: unknown[]) =>
    `${method} ${JSON.stringify(values).replaceAll(/(.)\1{20,}/g, "$1...")}`;
  if (method === "list") {
    const prefix = pick([undefined, null, "", "a", "a/", "é", "z", "p".repeat(513)]);
    const options = { prefix, limit: pick([undefined, 0, -1, 1, 2, 1000, 1001]) };
    return [named([options]), (kv) => allPages(kv, options)];
  }
  if (method === "put") {
    const [value, options] = [pick(VALUES), { ...pick(EXPIRIES), metadata: pick(METADATA) }];
    return [named([key, String(value), options]), (kv) => kv.put(key, value(), options)];
  }
  const count = usual([1, 2, 5], [0, 100, 101]) as number;
  const keys = Array.from({ length: count }, () => pick(KEYS));
  const isBulk = method !== "delete" && random.below(3) === 0;
  const values = [isBulk ? [key, ...keys].slice(0, count) : key, usual(TYPES, ODD_TYPES)];
  return [named(values), (kv) => kv[method](...values)];
}

async function allPages(kv: Loose, options: object): Promise<unknown[]> {
  const pages: unknown[] = [];
  for (let cursor: string | undefined; pages.length < 20;) {
    const page = (await kv.list({ ...options, cursor })) as KVNamespaceListResult<unknown>;
    pages.push(page);
    if (page.list_complete) break;
    ({ cursor } = page);
  }
  return pages;
}

/** Makes a result comparable as JSON. An expiry that depends on the moment of the call is rounded. */
async function described(value: unknown, name = ""): Promise<unknown> {
  if (value instanceof Error) return `${value.name}: ${value.message}`;
  if (value instanceof ArrayBuffer) return `buffer ${new Uint8Array(value).join()}`;
  if (value instanceof ReadableStream)
    return ["stream", await described(await new Response(value).arrayBuffer())];
  if (value instanceof Map) return ["map", await described(Object.fromEntries(value))];
  if (name === "expiration" && Math.abs(Number(value) - Date.now() / 1000 - 100_000) < 1000)
    return "by TTL";
  if (typeof value !== "object" || value === null) return value === undefined ? "undefined" : value;
  const fields = Object.entries(value).map(async ([field, each]) => [
    field,
    await described(each, field),
  ]);
  return Object.fromEntries(await Promise.all(fields));
}

const outcome = async (call: () => Promise<unknown>): Promise<unknown> =>
  described(await (async () => call())().catch((error: unknown) => error));

const MIB = 1024 * 1024;

/** Calls that RPC can't carry. Each ends with a read of what it wrote. */
const UNCLONEABLE: Record<string, (kv: KVNamespace) => Promise<unknown>> = {
  toJSON: (kv) => withMetadata(kv, { secret: 1, toJSON: () => ({ shown: 2 }) }),
  proxy: (kv) => withMetadata(kv, new Proxy({ n: 1 }, {})),
  // Hono's `c.req.query()` returns such an object.
  noPrototype: (kv) => withMetadata(kv, Object.assign(Object.create(null), { q: "x" })),
  instance: (kv) => withMetadata(kv, { at: new Date(0), url: new URL("https://a.example/") }),
  lookAlike: (kv) => withMetadata(kv, { $bytes: 0 }),
  async url(kv) {
    await kv.put(new URL("https://a.example/b") as unknown as string, "by URL");
    return kv.get.bind(kv)("https://a.example/b");
  },
  async promise(kv) {
    const [good, bad] = [kv.get("none"), kv.get("")];
    return [good instanceof Promise, bad instanceof Promise, await outcome(() => bad), await good];
  },
  async reusedBuffer(kv) {
    const buffer = bytes(1, 2);
    const written = kv.put("reused", buffer);
    buffer.fill(0);
    await written;
    return kv.get("reused", "arrayBuffer");
  },
  async ownStream(kv) {
    const { readable, writable } = new TransformStream();
    void new Blob(["piped"]).stream().pipeTo(writable);
    await kv.put("piped", readable);
    return kv.get("piped");
  },
};

async function withMetadata(kv: KVNamespace, metadata: unknown): Promise<unknown> {
  await kv.put("odd", "v", { metadata });
  return kv.getWithMetadata("odd");
}

/** Returns a binding that counts its calls. */
function counted(service: Fetcher): Pick<Fetcher, "fetch"> & { calls: number } {
  return {
    calls: 0,
    fetch(...values) {
      this.calls += 1;
      return service.fetch(...values);
    },
  };
}

/** Returns bytes in which no two pieces are alike. */
function pattern(length: number): Uint8Array {
  const words = new Uint32Array(Math.ceil(length / 4)).map((_, position) => position);
  return new Uint8Array(words.buffer, 0, length);
}

async function digest(value: BodyInit | null): Promise<string> {
  const hash = await crypto.subtle.digest("SHA-1", await new Response(value).arrayBuffer());
  return new Uint8Array(hash).join();
}

const namesOf = (pages: unknown[]): string[] =>
  (pages as KVNamespaceListResult<unknown>[]).flatMap(({ keys }) => keys.map(({ name }) => name));

const SCENES: Record<string, (env: Env, seed: number) => Promise<unknown>> = {
  async random(env, seed) {
    const random = new Prng(seed);
    const own = kvNamespace(openStore(env, { namespace: "own/" }));
    const rows = [];
    for (let step = 0; step < 100; step += 1) {
      const [call, run] = randomCall(random);
      const all = [env.REAL, env.BOUND, own, env.ON_MEMBERS, kvBinding(env.WRAPPED)];
      const [real, ...others] = await Promise.all(
        all.map((kv) => outcome(() => run(kv as unknown as Loose))),
      );
      rows.push({ call, real, others });
    }
    return rows;
  },

  async uncloneable(env) {
    const own = kvNamespace(openStore(env, { namespace: "odd/" }));
    const rows = [];
    for (const [name, call] of Object.entries(UNCLONEABLE)) {
      const row = [];
      for (const kv of [env.OLD, kvBinding(env.SCRATCH), own])
        row.push(await outcome(() => call(kv)));
      rows.push([name, ...row]);
    }
    const lossy = [UNCLONEABLE["toJSON"], UNCLONEABLE["proxy"]];
    const byRpc = await Promise.all(lossy.map((call) => outcome(async () => call?.(env.WHOLE))));
    return { rows, byRpc, written: await env.WHOLE.get("odd") };
  },

  async batches(env) {
    const service = counted(env.SCRATCH);
    const names = Array.from({ length: 250 }, (_, position) => `batch/${position}`);
    await Promise.all(names.slice(0, 50).map((name) => kvBinding(service).put(name, name)));
    const afterPuts = service.calls;
    const refused = outcome(() => kvBinding(service).get("x".repeat(513)));
    const values = await Promise.all(names.map((name) => kvBinding(service).get(name)));
    const isRight = values.every((value, at) => value === (at < 50 ? names[at] : null));
    return { afterPuts, afterGets: service.calls, isRight, refused: await refused };
  },

  /** Step 0 fills the caches, and step 1 is a later request. */
  async cached(env, step) {
    const all = [
      ["scratch/", kvBinding(env.SCRATCH)],
      ["bound/", env.BOUND],
      ["cached/", kvNamespace(openStore(env, { namespace: "cached/" }))],
    ] as const;
    const rows = [];
    for (const [position, [namespace, kv]] of all.entries()) {
      const key = `flag${position}`;
      const read = () => kv.get(key, { cacheTtl: 3600 });
      if (step === 0) {
        await kv.put(key, "first", { expirationTtl: 7200 });
        await read();
        await openStore(env).put(namespace + key, "another's");
        continue;
      }
      const row = [await read(), await kv.get(key)];
      await kv.put(key, "own");
      rows.push([...row, await read()]);
    }
    return rows;
  },

  async large(env) {
    const store = openStore(env, { namespace: "large/" });
    const rows = [];
    const all = [
      [kvBinding(env.SCRATCH), 25 * MIB, 2 * MIB],
      [env.ON_MEMBERS, 4 * MIB + 1, 3 * MIB],
      [kvNamespace(store), 4 * MIB, 1.6 * MIB],
    ] as const;
    for (const [kv, streamed, whole] of all) {
      const value = pattern(streamed);
      await kv.put("large", new Blob([value]).stream(), { metadata: "m", expirationTtl: 600 });
      const read = await kv.getWithMetadata("large", "stream");
      const row = [(await digest(read.value)) === (await digest(value)), read.metadata];
      const text = "é".repeat(whole / 2);
      await kv.put("large", text);
      row.push((await kv.get("large")) === text, (await kv.get(["large"])).get("large") === text);
      await kv.delete("large");
      rows.push(row);
    }
    return { rows, left: await store.count({ all: true }) };
  },

  async move(env) {
    const names = Array.from({ length: 1010 }, (_, position) => `move/${1000 + position}`);
    for (const name of names) await env.OLD.put(name, "old", { metadata: name });
    const plain = kvBinding(env.SCRATCH);
    const kv = kvBinding(env.SCRATCH, { movingFrom: env.OLD });
    await Promise.all([
      kv.put("move/1001", "new"),
      kv.put("move/1001+", "new"),
      kv.put("move/z", ""),
    ]);
    await Promise.all([kv.delete("move/1002"), kv.delete("move/2005"), kv.put("move/1003", "new")]);
    // An expiry removes the key like this.
    await openStore(env).delete("scratch/move/1003");
    const gone = ["move/1002", "move/1003", "move/2005"];
    const expected = [
      ...names.filter((name) => !gone.includes(name)),
      "move/1001+",
      "move/z",
    ].sort();
    const asked = ["move/1000", "move/1001", "move/1002", "move/1003"];
    const state = async (from: KVNamespace) => ({
      one: await Promise.all(asked.map((name) => from.get(name))),
      bulk: [...(await from.getWithMetadata(asked)).values()],
      isListed: await Promise.all(
        [1000, 333].map(async (limit) => {
          const pages = await allPages(from as unknown as Loose, { prefix: "move/", limit });
          return namesOf(pages).join() === expected.join();
        }),
      ),
    });
    const before = await state(kv);
    const service = counted(env.SCRATCH);
    let page = await copyKv(env.OLD, kvBinding(service), { prefix: "move/" });
    const first = { copied: page.copied, calls: service.calls };
    const during = await state(kv);
    while (page.cursor)
      page = await copyKv(env.OLD, plain, { prefix: "move/", cursor: page.cursor });
    await finishKvMove(plain);
    const marks = await openStore(env, { namespace: "scratch/" }).count({
      prefix: bytes(0xff, 0xfe),
    });
    return { states: [before, during, await state(plain)], first, marks };
  },

  unstorage: (env) =>
    Promise.all(
      [env.REAL, env.BOUND].map(async (binding) => {
        const storage = createStorage({ driver: kvDriver({ binding, base: "unstorage" }) });
        await storage.setItem("users:ada", { born: 1815 });
        await storage.setItem("users:bob", "text", { ttl: 600 });
        await storage.setItemRaw("raw", bytes(1, 2, 255));
        await storage.removeItem("users:bob");
        const seen = [await storage.getItem("users:ada"), await storage.hasItem("users:bob")];
        seen.push([...((await storage.getItemRaw("raw")) as Uint8Array)], await storage.getKeys());
        await storage.clear();
        return [...seen, await storage.getKeys()];
      }),
    ),

  async shared(env) {
    const store = openStore(env, { namespace: "bound/" });
    const { revision } = await store.put("shared/start", "");
    await env.BOUND.put("shared/plan", "free", { metadata: { by: "kv" } });
    const watch = store.watch({ prefix: "shared/" }, { fromRevision: revision + 1 });
    let watched: unknown;
    for await (const event of watch) {
      watched = event.type === "put" && event.entry.value;
      break;
    }
    await store.update("shared/plan", (plan) => `${plan} then paid`);
    return [watched, await env.BOUND.getWithMetadata("shared/plan")];
  },

  shortTtl: (env) => env.WHOLE.put("short", "x", { expirationTtl: 1, metadata: 1 }),
  shortLeft: async (env) =>
    (
      await openStore(env).getMany(["short", bytes(0xff, ...new TextEncoder().encode("short"))])
    ).filter(Boolean).length,

  async refusals(env) {
    await openStore(env).put("\0quorate/quotas/q/", '{"keysMax":0}');
    const endless = new ReadableStream({
      type: "bytes",
      pull: (stream) => stream.enqueue(new Uint8Array(65_536)),
    });
    let chunks = 0;
    const broken = new ReadableStream({
      pull: (stream) =>
        (chunks += 1) < 6 ? stream.enqueue(new Uint8Array(MIB)) : stream.error(new Error("broke")),
    });
    return {
      large: await outcome(() => kvBinding(env.SCRATCH).put("large", new Uint8Array(25 * MIB + 1))),
      endless: await outcome(() => kvBinding(env.SCRATCH).put("large", endless)),
      broken: await outcome(() => kvBinding(env.SCRATCH).put("large", broken)),
      pieces: await openStore(env, { namespace: "scratch/" }).count({ prefix: bytes(0xff, 0xff) }),
      writeOnly: await outcome(() => kvBinding(env.WRITE_ONLY).put("w", "x".repeat(2 * MIB))),
      cachedElsewhere: await outcome(async () => {
        await env.BOUND.get("a", { cacheTtl: 60 });
        return env.WRITE_ONLY.get("a", { cacheTtl: 60 });
      }),
      noEntrypoint: await outcome(() => kvBinding(env.NO_ENTRYPOINT).get("a")),
      notRunning: await outcome(() => {
        const response = new Response('Worker "app-store" not found.', { status: 503 });
        return kvBinding({ fetch: async () => response }).get("a");
      }),
      noService: await outcome(async () => kvBinding(env.REAL)),
      noOld: await outcome(async () => kvBinding(env.SCRATCH, { movingFrom: undefined })),
      oldAsOptions: await outcome(async () => kvBinding(env.SCRATCH, env.OLD as never)),
      noStore: await outcome(async () => kvNamespace(env.SCRATCH as never)),
      noSource: await outcome(() => copyKv(undefined as never, env.BOUND)),
      noTarget: await outcome(() => finishKvMove(undefined as never)),
      readOnly: await outcome(() => env.READ_ONLY.put("a", "x")),
      reserved: await outcome(() => env.WHOLE.delete("\0quorate/quotas/q/")),
      hidden: (await env.WHOLE.list({ prefix: "\0q" })).keys,
      cursor: await outcome(() => env.BOUND.list({ cursor: "?" })),
    };
  },

  async bareCopy(env) {
    const prefix = "bare/";
    for (const name of ["a", "b", "c"]) await env.OLD.put(prefix + name, "old");
    const kv = kvBinding(env.BOUND, { movingFrom: env.OLD });
    await Promise.all([kv.put("bare/a", "new"), kv.delete("bare/b")]);
    const read = () => Promise.all(["a", "b", "c"].map((name) => env.BOUND.get(prefix + name)));
    const moving = [(await copyKv(env.OLD, env.BOUND, { prefix })).copied, await read()];
    return [moving, (await copyKv(env.OLD, env.WRITE_ONLY, { prefix })).copied];
  },

  async copy(env) {
    await env.OLD.put("copy/binary", bytes(0xff, 0), {
      metadata: { n: 1 },
      expiration: 2_100_000_000,
    });
    await env.OLD.put("copy/large", "x".repeat(2_000_000));
    await env.OLD.put("copy/text", "é");
    const first = await copyKv(env.OLD, env.BOUND, { prefix: "copy/", limit: 2 });
    const second = await copyKv(env.OLD, env.BOUND, {
      prefix: "copy/",
      limit: 2,
      cursor: first.cursor ?? null,
    });
    const { keys } = await env.BOUND.list({ prefix: "copy/" });
    const value = await described(await env.BOUND.get("copy/binary", "arrayBuffer"));
    return { first, second, keys, value, length: (await env.BOUND.get("copy/large"))?.length };
  },
};

export default {
  async fetch(request: Request, env: Env): Promise<Response> {
    const [, scene = "", seed] = new URL(request.url).pathname.split("/");
    return Response.json((await SCENES[scene]?.(env, Number(seed))) ?? null);
  },
};
