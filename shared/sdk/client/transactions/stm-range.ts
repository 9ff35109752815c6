/** A range read or count in a run of `atomically`: the snapshot's keys, merged with the run's own writes. */
import { assert } from "../../../base/assert.ts";
import { equalBytes, fromBinaryString, toBinaryString } from "../../../base/bytes.ts";
import type { KeyRange, KeyValue } from "../../../base/key-value.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { OPEN_END } from "../data/keys.ts";
import type { Selector } from "../data/keys.ts";
import { get, key as keyIs } from "../data/operations.ts";
import type { Condition } from "../data/operations.ts";
import { fitting } from "../../../transport/shrink-page.ts";
import { keyValueOf } from "../data/values.ts";
import { added, isIncrement, isUnchanged } from "./stm-state.ts";
import type { Found } from "./stm-snapshot.ts";
import type { Buffered, RunState } from "./stm-state.ts";

/** The half-open range [from, to) of names. Without `to`, it has no upper bound. */
interface Span {
  readonly from: string;
  readonly to: string | undefined;
}

interface Shape {
  readonly limit: number;
  readonly reverse: boolean;
  readonly keysOnly?: boolean;
}

const ALL_KEYS: Shape = { limit: Infinity, reverse: false, keysOnly: true };

const UNCOMMITTED = { createRevision: 0, modRevision: 0, version: 0, lease: 0n };

interface SeenRange {
  readonly selector: Selector;
  /** What must not be newer than the snapshot in any of its keys. A count ignores changed values. */
  readonly target: "modRevision" | "createRevision";
  /** The keys that were in it. */
  readonly names: readonly string[];
}

interface RunRanges {
  /** The ranges whose keys the run has read, by name. */
  readonly seen: Map<string, SeenRange>;
  /** The ranges that it has only counted. A commit with writes must read their keys first. */
  readonly counted: Map<string, Span>;
  /** Without these, each check of a unique key would scan all of the run's writes. */
  readonly sortedWrites: {
    readonly names: string[];
    /** Yields the names that are not sorted in yet. A run never forgets a written name. */
    readonly unsorted: Iterator<string, undefined>;
  };
}

/** This is not a field of `RunState`, which every bundle of the client carries. */
const runRanges = new WeakMap<RunState, RunRanges>();

function rangesOf(state: RunState): RunRanges {
  let ranges = runRanges.get(state);
  if (ranges === undefined) {
    const sortedWrites = { names: [], unsorted: state.written.keys() };
    ranges = { seen: new Map(), counted: new Map(), sortedWrites };
    runRanges.set(state, ranges);
    state.compareRanges = (read) => compareRanges(state, read);
  }
  return ranges;
}

/**
 * A compare over a range sees no deleted key, so each key that was in it has its own. Members don't
 * count those as operations if they directly follow their range.
 */
async function compareRanges(state: RunState, read: RunState["read"]): Promise<Condition[]> {
  const { seen, counted } = rangesOf(state);
  for (const span of counted.values()) await readStored(state, span, ALL_KEYS);
  const { revision = 0 } = state.snapshot;
  const conditions: Condition[] = [];
  const compared = new Set<string>();
  for (const { selector, target, names } of seen.values()) {
    conditions.push(keyIs(selector)[target].lessThan(revision + 1));
    for (const name of names) {
      if (compared.has(name)) continue;
      compared.add(name);
      if (read.has(name)) conditions.push(isUnchanged(name, read.get(name)));
      else conditions.push(keyIs(fromBinaryString(name)).exists());
      read.delete(name);
    }
  }
  return conditions;
}

/** A run's buffered writes at one moment, in key order. */
export type OwnWrites = readonly (readonly [name: string, Buffered])[];

export function ownWritesIn(state: RunState, range: KeyRange): OwnWrites {
  return writesIn(state, spanOf(range));
}

/** With `earlier`, the result includes those writes of the run, and none that it has made since. */
export async function readRange(
  state: RunState,
  range: KeyRange,
  { limit, reverse }: Shape,
  earlier?: OwnWrites,
): Promise<{ readonly kvs: KeyValue[]; readonly more: boolean }> {
  const span = spanOf(range);
  const isInSpan = (name: string): boolean =>
    name >= span.from && (span.to === undefined || name < span.to);
  const own = earlier?.filter(([name]) => isInSpan(name)) ?? writesIn(state, span);
  const removed = own.filter(([, { kind }]) => kind === "remove").length;
  // One key beyond the limit is the evidence for `more`, which the commit must compare too.
  const found = await readStored(state, span, { limit: limit + removed + 1, reverse });
  for (const [name, write] of own) {
    if (write.kind === "remove") found.delete(name);
    else {
      const value = isIncrement(write)
        ? added((await state.stored(name))?.value, write.value)
        : write.value;
      found.set(name, { key: fromBinaryString(name), value, ...UNCOMMITTED });
    }
  }
  const sorted = [...found].sort(([a], [b]) => (a < b === reverse ? 1 : -1));
  const kvs = sorted.slice(0, limit).map(([, kv]) => kv);
  for (const { value } of kvs) state.handOut(value);
  return { kvs, more: sorted.length > limit };
}

/** Counts a range's keys. It reads no value, and only one page of keys unless the run writes. */
export async function countRange(state: RunState, range: KeyRange): Promise<number> {
  const span = spanOf(range);
  const own = writesIn(state, span);
  const firstPage = await readPage(state, span, ALL_KEYS);
  if (firstPage.more && own.length === 0) {
    const counting = get(selectorOf(span), { countOnly: true });
    const { count } = await state.snapshot.read(JSON.stringify(span), counting);
    rangesOf(state).counted.set(JSON.stringify(span), span);
    return count;
  }
  const stored = await readStored(state, span, ALL_KEYS);
  const names = new Set(stored.keys());
  for (const [name, { kind }] of own) {
    if (kind === "remove") names.delete(name);
    else names.add(name);
  }
  return names.size;
}

function writesIn(state: RunState, { from, to }: Span): [name: string, Buffered][] {
  const { written } = state;
  if (written.size === 0) return [];
  const { names, unsorted } = rangesOf(state).sortedWrites;
  const fresh = Array.from({ length: written.size - names.length }, () => {
    const name = unsorted.next().value;
    assert(name !== undefined, "the iterator of a Map also yields the keys that were added later");
    return name;
  });
  // In ascending order, a name moves none of the other fresh ones.
  for (const name of fresh.sort()) names.splice(positionOf(name, names), 0, name);
  const end = to === undefined ? undefined : positionOf(to, names);
  return names.slice(positionOf(from, names), end).map((name) => {
    state.visit(name);
    return [name, written.get(name) as Buffered];
  });
}

/** Returns the number of sorted names that precede `name`. */
function positionOf(name: string, names: readonly string[]): number {
  let low = 0;
  let high = names.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((names[middle] as string) < name) low = middle + 1;
    else high = middle;
  }
  return low;
}

function readPage(state: RunState, span: Span, shape: Shape): Promise<Found> {
  const { reverse, keysOnly } = shape;
  const sort = reverse ? ({ by: "key", order: "descend" } as const) : undefined;
  return fitting(Math.min(shape.limit, LIMITS.clientPageKeys), (limit) => {
    const name = JSON.stringify([span, limit, reverse, keysOnly]);
    return state.snapshot.read(name, get(selectorOf(span), { limit, sort, keysOnly }));
  });
}

/** Reads the snapshot in pages, and records the keys and the part of the span that it has seen. */
async function readStored(
  state: RunState,
  span: Span,
  shape: Shape,
): Promise<Map<string, KeyValue>> {
  const { limit, reverse, keysOnly } = shape;
  const found = new Map<string, KeyValue>();
  let rest = span;
  let seen = span;
  while (found.size < limit) {
    const page = await readPage(state, rest, { ...shape, limit: limit - found.size });
    let last = "";
    for (const entry of page.entries) {
      state.visit(entry.keyBytes);
      last = toBinaryString(entry.keyBytes);
      found.set(last, keyValueOf(entry));
    }
    if (!page.more) {
      seen = span;
      break;
    }
    rest = reverse ? { ...span, to: last } : { ...span, from: `${last}\0` };
    seen = reverse ? { ...span, from: last } : { ...span, to: rest.from };
  }
  if (!keysOnly) {
    for (const [name, kv] of found) state.read.set(name, kv);
  }
  const target = keysOnly ? "createRevision" : "modRevision";
  const names = [...found.keys()];
  rangesOf(state).seen.set(JSON.stringify([seen, target]), {
    selector: selectorOf(seen),
    target,
    names,
  });
  return found;
}

function spanOf({ key, rangeEnd }: KeyRange): Span {
  const from = toBinaryString(key);
  if (rangeEnd.length === 0) return { from, to: `${from}\0` };
  return { from, to: equalBytes(rangeEnd, OPEN_END) ? undefined : toBinaryString(rangeEnd) };
}

function selectorOf({ from, to }: Span): Selector {
  return { from: fromBinaryString(from), to: to === undefined ? undefined : fromBinaryString(to) };
}
