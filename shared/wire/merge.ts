/**
 * Merges: puts that combine an unsigned 64-bit number with the key's, as Deno KV's `sum`, `min` and
 * `max` do. The state machine computes the result, so concurrent merges never conflict.
 *
 *     a key's value   the byte 2, then the number in eight little-endian bytes
 *     a put's value   1 to 1000 steps: a byte (0 sum, 1 min, 2 max), then an operand in eight such bytes
 *
 * A transaction puts a key only once, which is why a merge has steps. A missing key takes the first
 * step's operand, and a sum wraps around at 2^64.
 */
import type { Bytes } from "../base/bytes.ts";
import { sumOf } from "../base/counters.ts";
import type { PutOp } from "./command.ts";

const OPERATORS = ["sum", "min", "max"] as const;
const U64_TAG = 2;
/** The size of a step, and of a stored number. */
const RECORD_BYTES = 9;
/** The most mutations of an atomic operation in Deno KV. It bounds the work of one put at apply. */
const STEPS_MAX = 1000;

export interface MergeStep {
  readonly operator: (typeof OPERATORS)[number];
  readonly operand: bigint;
}

export function encodeMerge(steps: readonly MergeStep[]): Bytes {
  const bytes = new Uint8Array(steps.length * RECORD_BYTES);
  for (const [at, { operator, operand }] of steps.entries()) {
    bytes.set(record(OPERATORS.indexOf(operator), operand), at * RECORD_BYTES);
  }
  return bytes;
}

/** Returns undefined unless the bytes are valid steps. */
export function decodeMerge(bytes: Bytes): MergeStep[] | undefined {
  const count = bytes.length / RECORD_BYTES;
  if (!Number.isInteger(count) || count < 1 || count > STEPS_MAX) return undefined;
  const steps: MergeStep[] = [];
  for (let at = 0; at < bytes.length; at += RECORD_BYTES) {
    const operator = OPERATORS[bytes[at] as number];
    if (operator === undefined) return undefined;
    steps.push({ operator, operand: numberAt(bytes, at) });
  }
  return steps;
}

/** Returns the value after one step, or undefined if `current` holds no such number. */
export function mergeStep(current: Bytes | undefined, step: MergeStep): Bytes | undefined {
  const { operator, operand } = step;
  if (current === undefined) return record(U64_TAG, operand);
  if (current.length !== RECORD_BYTES || current[0] !== U64_TAG) return undefined;
  const number = numberAt(current, 0);
  if (operator === "sum") return record(U64_TAG, number + operand);
  const takesOperand = operator === "min" ? operand < number : operand > number;
  return record(U64_TAG, takesOperand ? operand : number);
}

/** Whether the put computes the key's new value from its current one: an increment or a merge. */
export function isComputed(op: PutOp): boolean {
  return op.adds === true || op.merges === true;
}

/** Returns the value that a put gives its key, or the code of its refusal. */
export function computedValue(
  op: PutOp,
  current: Bytes | undefined,
): Bytes | "notANumber" | "sumTooLarge" | "notU64" {
  if (op.merges !== true) return op.adds === true ? sumOf(current, op.value) : op.value;
  const steps = decodeMerge(op.value);
  if (steps === undefined) return "notU64";
  let value = current;
  for (const step of steps) {
    value = mergeStep(value, step);
    if (value === undefined) break;
  }
  return value ?? "notU64";
}

/** Writes the number modulo 2^64. */
function record(tag: number, number: bigint): Bytes {
  const bytes = new Uint8Array(RECORD_BYTES);
  bytes[0] = tag;
  new DataView(bytes.buffer).setBigUint64(1, number, true);
  return bytes;
}

function numberAt(bytes: Bytes, at: number): bigint {
  return new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(at + 1, true);
}
