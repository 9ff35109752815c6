/**
 * Runs in Deno: the same random operations on its own local KV and on an edge, and then watches,
 * expiry and limits on the edge. It prints what it saw as JSON. Arguments: the URL and a seed.
 */
import { Prng } from "../../../shared/base/prng.ts";

/** As much of Deno's API as this program needs. */
type Key = readonly unknown[];
interface Entry {
  readonly key: Key;
  readonly value: unknown;
  readonly versionstamp: string | null;
}
interface Atomic {
  check(check: Omit<Entry, "value">): Atomic;
  mutate(mutation: object): Atomic;
  commit(): Promise<{ ok: boolean; versionstamp?: string }>;
}
interface Kv {
  get(key: Key): Promise<Entry>;
  getMany(keys: Key[]): Promise<Entry[]>;
  set(key: Key, value: unknown, options?: object): Promise<unknown>;
  list(selector: object, options?: object): AsyncIterable<Entry>;
  atomic(): Atomic;
  watch(keys: Key[]): ReadableStream<Entry[]>;
  enqueue(value: unknown): Promise<unknown>;
}
declare const Deno: {
  readonly args: string[];
  readonly KvU64: new (value: bigint) => { value: bigint };
  openKv(path: string): Promise<Kv>;
  inspect(value: unknown, options: object): string;
  exit(): never;
};

const [url = "", seed] = Deno.args;
const remote = await Deno.openKv(url);
const local = await Deno.openKv(":memory:");
const random = new Prng(Number(seed));
const u64 = (value: bigint) => new Deno.KvU64(value);

const KEYS = [
  ["a"],
  ["a", 1],
  ["a", -1.5],
  ["a", 2n],
  ["a", true],
  ["a", "\0"],
  ["b"],
  [Uint8Array.of(0, 255)],
];
const NUMBERS = [0n, 1n, 7n, 2n ** 64n - 1n].map(u64);
const VALUES = [
  ...NUMBERS,
  ...NUMBERS,
  null,
  "é",
  { at: new Date(0), n: 1n },
  Uint8Array.of(2, 0),
  new Uint8Array(0),
];
const SELECTORS = [
  { prefix: [] },
  { prefix: ["a"] },
  { start: ["a", 0], end: ["b"] },
  { prefix: ["a"], end: ["a", 2n] },
];

async function listed(entries: AsyncIterable<Entry>): Promise<Entry[]> {
  const all: Entry[] = [];
  for await (const entry of entries) all.push(entry);
  return all;
}

function randomOperation(): (kv: Kv) => Promise<unknown> {
  const several = <Item>(most: number, make: () => Item): Item[] =>
    Array.from({ length: random.below(most + 1) }, make);
  const keys = several(3, () => random.pick(KEYS));
  const selector = random.pick(SELECTORS);
  const options = {
    reverse: random.chance(0.5),
    limit: random.pick([1, 3, 100]),
    batchSize: random.pick([1, 2, 100]),
  };
  const checks = several(2, () => ({ key: random.pick(KEYS), kind: random.below(6) }));
  const mutations = several(4, () => {
    const type = random.pick(["set", "set", "delete", "sum", "min", "max"]);
    const value = random.pick(type === "set" ? VALUES : NUMBERS);
    return { type, key: random.pick(KEYS), ...(type !== "delete" && { value }) };
  });
  // Deno's local KV keeps the earlier mutations of an operation that fails, so one is tried alone.
  const arithmetic = mutations.filter(({ type }) => type !== "set" && type !== "delete");
  const commit = async (kv: Kv): Promise<unknown> => {
    const atomic = kv.atomic();
    for (const { key, kind } of checks) {
      const { versionstamp } = await kv.get(key);
      atomic.check({
        key,
        versionstamp: kind === 0 ? null : kind === 1 ? "0".repeat(19) + "1" : versionstamp,
      });
    }
    const values = [
      ...(await kv.getMany(arithmetic.map(({ key }) => key))).flatMap((each) =>
        each.versionstamp === null ? [] : [each],
      ),
      ...mutations,
    ];
    const mayFail =
      arithmetic.length > 0 &&
      values.some((each) => "value" in each && !(each.value instanceof Deno.KvU64));
    for (const mutation of mayFail ? arithmetic.slice(0, 1) : mutations) atomic.mutate(mutation);
    return atomic.commit();
  };
  return random.pick<(kv: Kv) => Promise<unknown>>([
    commit,
    commit,
    (kv) => kv.getMany(keys),
    (kv) => listed(kv.list(selector, options)),
  ]);
}

/** Versionstamps differ, and so does the text around an error's reason. */
async function outcome(operation: Promise<unknown>): Promise<string> {
  const result = await operation.catch(
    (error: Error) => /Failed to perform.*/.exec(error.message)?.[0] ?? error.message,
  );
  return Deno.inspect(result, { depth: 9 }).replaceAll(/"[0-9a-f]{20}"/g, "STAMP");
}

const compared: [string, string][] = [];
for (let step = 0; step < 120; step += 1) {
  const operation = randomOperation();
  compared.push([await outcome(operation(local)), await outcome(operation(remote))]);
}

const watcher = remote
  .watch([
    ["w", 1],
    ["w", 2],
  ])
  .getReader();
const next = async () => (await watcher.read()).value?.map(({ value }) => value);
const watched = [await next()];
const both = remote.atomic().mutate({ type: "set", key: ["w", 1], value: "x" });
await both.mutate({ type: "set", key: ["w", 2], value: "y" }).commit();
watched.push(await next());
await remote.set(["w", 2], "expires", { expireIn: 3000 });
watched.push(await next(), await next());

const add = () =>
  remote
    .atomic()
    .mutate({ type: "sum", key: ["hits"], value: u64(1n) })
    .commit();
await Promise.all(Array.from({ length: 12 }, add));

const many = remote.atomic();
for (let at = 0; at < 100; at += 1) many.check({ key: ["many", at], versionstamp: null });
for (let at = 0; at < 1000; at += 1) many.mutate({ type: "set", key: ["many", at], value: at });
const { versionstamp } = await many.commit();
const written = await listed(remote.list({ prefix: ["many"] }, { batchSize: 500 }));

console.log(
  JSON.stringify({
    compared,
    watched,
    hits: String(((await remote.get(["hits"])).value as { value: bigint }).value),
    atOneRevision: written.filter((each) => each.versionstamp === versionstamp).length,
    enqueue: await outcome(remote.enqueue("job")),
  }),
);
Deno.exit();
