/**
 * The memory in which a process or an isolate caches what it has read, for all its clients together.
 * It holds only plain data, which any Worker request may use, and evicts the least recently used keys.
 *
 * A reader takes its slot before it sends the read. A write removes the slots of its keys, so a read
 * that was in flight meanwhile can't fill one with an older value.
 */

/** An eighth of a Worker's 128 MB. */
const CACHE_BYTES_MAX = 16 * 1024 * 1024;
/** Each write is compared with every cached range. */
const RANGES_MAX = 256;
/** What a key, a result or an entry takes besides its text and bytes. */
export const OVERHEAD_BYTES = 300;

/** One key, or the keys from `key` up to `end`, in the order of strings. */
export interface Span {
  readonly key: string;
  readonly end?: string | undefined;
}

/** One reader's place in the cache. */
export interface Slot<Value> {
  readonly value: Value | undefined;
  /** Stores a value of this size, unless the keys were written or evicted since the slot was taken. */
  store(value: Value, bytes: number): void;
}

/** The results for one span, by their variant. */
interface Results extends Span {
  readonly byVariant: Map<string, { readonly value: unknown; readonly bytes: number }>;
  bytes: number;
}

/** The results of every span by its name, least recently used first. */
const all = /* @__PURE__ */ new Map<string, Results>();
/** The part of `all` whose spans are key ranges. A write of one key searches only these. */
const ranges = /* @__PURE__ */ new Map<string, Results>();
let cachedBytes = 0;

const ownerIds = /* @__PURE__ */ new WeakMap<object, number>();
let owners = 0;

/** Returns a number that stands for this object in names. */
export function ownerId(owner: object): number {
  if (!ownerIds.has(owner)) ownerIds.set(owner, (owners += 1));
  return ownerIds.get(owner) as number;
}

/** Takes the slot for one variant of a read, such as its user or its options. */
export function takeSlot<Value>({ key, end }: Span, variant: string): Slot<Value> {
  const name = end === undefined ? key : JSON.stringify([key, end]);
  const results: Results = all.get(name) ?? {
    key,
    end,
    byVariant: new Map(),
    bytes: OVERHEAD_BYTES + 2 * name.length,
  };
  remove(name);
  all.set(name, results);
  if (end !== undefined) ranges.set(name, results);
  grow(results.bytes);
  return {
    value: results.byVariant.get(variant)?.value as Value | undefined,
    store(value, valueBytes) {
      if (all.get(name) !== results) return;
      const bytes = OVERHEAD_BYTES + variant.length + valueBytes;
      const growth = bytes - (results.byVariant.get(variant)?.bytes ?? 0);
      results.byVariant.set(variant, { value, bytes });
      results.bytes += growth;
      grow(growth);
    },
  };
}

export function isCacheEmpty(): boolean {
  return all.size === 0;
}

/** Removes every result that covers one of these keys. */
export function dropSlots({ key, end }: Span): void {
  remove(key);
  for (const [name, other] of end === undefined ? ranges : all) {
    if (other.key < (end ?? `${key}\0`) && key < (other.end ?? `${other.key}\0`)) remove(name);
  }
}

function remove(name: string): void {
  cachedBytes -= all.get(name)?.bytes ?? 0;
  all.delete(name);
  ranges.delete(name);
}

function grow(bytes: number): void {
  cachedBytes += bytes;
  while (ranges.size > RANGES_MAX) remove(ranges.keys().next().value as string);
  while (cachedBytes > CACHE_BYTES_MAX) remove(all.keys().next().value as string);
}
