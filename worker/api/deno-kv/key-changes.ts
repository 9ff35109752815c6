/** Validates the mutations of an atomic operation, and folds those of each key into one operation. */
import {
  type AtomicWrite,
  type Mutation,
  MutationType,
} from "../../../shared/api/gen/denokv/datapath_pb.js";
import { type Bytes, EMPTY, hexOf } from "../../../shared/base/bytes.ts";
import { type View, putOp } from "../../../shared/sdk/client/data/operations.ts";
import type { Op } from "../../../shared/wire/command.ts";
import { type MergeStep, encodeMerge, mergeStep } from "../../../shared/wire/merge.ts";
import { HttpError } from "../../http/problem.ts";
import { decodeU64, encodeValue } from "./entries.ts";

/** Deno's own limits. Its client couldn't read a longer key back, and `@deno/kv` checks none. */
const MUTATIONS_MAX = 1000;
const KEY_BYTES_MAX = 2048;
const VALUE_BYTES_MAX = 65_536;
/**
 * `@deno/kv` reads its clock for each mutation, so one `expireIn` gives expiries that differ a little.
 * Those that follow each other within the gap count as one, up to the span.
 */
const EXPIRY_GAP_MILLISECONDS = 250;
const EXPIRY_SPAN_MILLISECONDS = 1000;

const OPERATORS: Partial<Record<MutationType, MergeStep["operator"]>> = {
  [MutationType.SUM]: "sum",
  [MutationType.MIN]: "min",
  [MutationType.MAX]: "max",
};

/** A set, or a delete, whose value is undefined. */
interface Replacement {
  readonly value: Bytes | undefined;
  readonly ttl?: number | undefined;
}

type Step = MergeStep | Replacement;

/** The mutations of one key, in order. */
export interface Change {
  readonly key: Bytes;
  readonly steps: Step[];
}

export interface Merge extends Change {
  readonly steps: MergeStep[];
}

/** `now` is the wall clock, by which expiries become TTLs. */
export function changesOf({ mutations, enqueues }: AtomicWrite, now: number): Change[] {
  if (enqueues.length > 0) {
    throw new HttpError(
      400,
      "KV Connect can't deliver queue messages, so enqueue is refused: use JobQueue of quorate/client",
    );
  }
  if (mutations.length > MUTATIONS_MAX)
    throw new HttpError(400, `an atomic operation has at most ${MUTATIONS_MAX} mutations`);
  const ttls = ttlsByExpiry(mutations, now);
  const changes = new Map<string, Change>();
  for (const mutation of mutations) {
    const { key, value, expireAtMs } = mutation;
    if (key.length > KEY_BYTES_MAX || (value?.data.length ?? 0) > VALUE_BYTES_MAX) {
      const text = `a key has at most ${KEY_BYTES_MAX} bytes, and a value ${VALUE_BYTES_MAX}`;
      throw new HttpError(400, text);
    }
    const name = hexOf(key);
    const change = changes.get(name) ?? { key, steps: [] };
    change.steps.push(stepOf(mutation, ttls.get(Number(expireAtMs))));
    changes.set(name, change);
  }
  return [...changes.values()];
}

/** Keys with one `expireIn` get one TTL, and so expire at one revision. None expires early. */
function ttlsByExpiry(mutations: readonly Mutation[], now: number): Map<number, number> {
  const expiries = mutations.map(({ expireAtMs }) => Number(expireAtMs)).filter((at) => at !== 0);
  const ttls = new Map<number, number>();
  let latest = Infinity;
  let previous = Infinity;
  for (const expiry of expiries.sort((a, b) => b - a)) {
    if (previous - expiry > EXPIRY_GAP_MILLISECONDS || latest - expiry > EXPIRY_SPAN_MILLISECONDS)
      latest = expiry;
    previous = expiry;
    ttls.set(expiry, Math.max(1, Math.ceil((latest - now) / 1000)));
  }
  return ttls;
}

function stepOf({ type, value }: Mutation, ttl: number | undefined): Step {
  if (type === MutationType.SET) return { value: encodeValue(value), ttl };
  if (type === MutationType.DELETE) return { value: undefined };
  const operator = OPERATORS[type];
  if (operator === undefined) {
    const what =
      type === MutationType.SET_WITH_VERSIONSTAMP
        ? "commitVersionstamp() in a key"
        : `mutation type ${type}`;
    throw new HttpError(400, `${what} is not supported`);
  }
  const operand = decodeU64(value);
  if (operand === undefined) throw failure(operator, "operand");
  return { operator, operand };
}

function isArithmetic(step: Step | undefined): step is MergeStep {
  return step !== undefined && "operator" in step;
}

/** Whether the state machine can compute the change. */
export function isMerge(change: Change): change is Merge {
  return change.steps.every(isArithmetic);
}

/** Whether `finalOp` needs the key's value. Deno checks its type even for a sum that is overwritten. */
export function needsValue({ steps }: Change): boolean {
  return isArithmetic(steps[0]);
}

export function mergeOp(view: View<Bytes>, { key, steps }: Merge): Op {
  return { ...putOp(view, key, encodeMerge(steps), {}), merges: true };
}

/** As in Deno, only `set` gives a key an expiry, and every other mutation removes it. */
export function finalOp(view: View<Bytes>, { key, steps }: Change, before: Bytes | undefined): Op {
  let last: Replacement = { value: before };
  for (const step of steps) {
    if (!isArithmetic(step)) last = step;
    else {
      last = { value: mergeStep(last.value, step) };
      if (last.value === undefined) throw failure(step.operator, "value in the database");
    }
  }
  if (last.value !== undefined) return putOp(view, key, last.value, { ttl: last.ttl });
  return { kind: "deleteRange", key: view.space.encode(key), rangeEnd: EMPTY, previousKv: false };
}

/** Returns the error for merges of which one has met another type. The store doesn't say which. */
export function notU64(merges: readonly Merge[]): HttpError {
  const operators = new Set(merges.map(({ steps }) => steps[0]?.operator));
  return failure([...operators].join("' or '"), "value in the database");
}

/** The text is Deno's. */
function failure(operator: string, what: string): HttpError {
  return new HttpError(400, `Failed to perform '${operator}' mutation on a non-U64 ${what}`);
}
