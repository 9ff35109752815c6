/** A call's arguments: their size, which is measured before anything is decoded, and their decoding. */
import type { Bytes } from "../base/bytes.ts";
import { invalid } from "../api/arguments.ts";
import type { FunctionDefinition } from "../sdk/client/functions/definitions.ts";
import { argumentError } from "../sdk/client/functions/outcome.ts";
import type { RunMeter } from "../sdk/client/transactions/run-host.ts";
import { json } from "../sdk/client/data/values.ts";
import type { LinkRequestOf } from "../wire/link.ts";

/** The arguments of a call, and the result of a read-only one. */
export const VALUE_BYTES_MAX = 1024 * 1024;

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const BRACKET = 0x5b;
const BRACE = 0x7b;

export interface ArgumentSize {
  readonly bytes: number;
  /** The numbers, strings, arrays, objects and so on, at any depth. */
  readonly values: number;
}

/** Throws `RpcError` if the arguments exceed their limit. */
export function measureArguments(args: Bytes): ArgumentSize {
  const bytes = args.length;
  if (bytes > VALUE_BYTES_MAX) {
    throw invalid(`a call's arguments have at most ${VALUE_BYTES_MAX} bytes, these ${bytes}`);
  }
  return { bytes, values: countValues(args) };
}

/** In JSON, each value follows a comma or an opening bracket. An empty array or object counts twice. */
function countValues(text: Bytes): number {
  let values = 0;
  let isInString = false;
  for (let position = 0; position < text.length; position += 1) {
    const byte = text[position];
    if (byte === QUOTE) isInString = !isInString;
    else if (byte === BACKSLASH) position += 1;
    else if (!isInString && (byte === COMMA || byte === BRACKET || byte === BRACE)) values += 1;
  }
  return values;
}

/** Counts like `ArgumentSize.values` in a decoded value. It stops at `countMax`, so a cycle ends too. */
export function countDecodedValues(root: unknown, countMax: number): number {
  const unvisited = [root];
  let count = 0;
  while (unvisited.length > 0 && count < countMax) {
    const value = unvisited.pop();
    if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) continue;
    const parts: unknown[] = Object.values(value);
    count += Math.max(1, parts.length);
    for (const part of parts) unvisited.push(part);
  }
  return Math.min(count, countMax);
}

/** Decodes and validates a call's arguments. */
export async function argumentsOf(
  { name, args }: LinkRequestOf<"run">,
  { args: schemas }: FunctionDefinition<never, unknown>,
  meter: RunMeter,
): Promise<unknown[]> {
  let given: unknown;
  try {
    given = json().decode(args);
  } catch {
    throw invalid(`the arguments of ${name} are not valid JSON`);
  }
  if (!Array.isArray(given)) throw invalid(`the arguments of ${name} must be a JSON array`);
  if (schemas === undefined) return given;
  if (given.length > schemas.length) {
    throw invalid(`${name} takes ${schemas.length} arguments, not ${given.length}`);
  }
  const values: unknown[] = [];
  for (const [position, schema] of schemas.entries()) {
    meter.chargeValidation(given[position]);
    const result = await schema["~standard"].validate(given[position]);
    if (result.issues !== undefined) throw argumentError(name, position + 1, result.issues);
    values.push(result.value);
  }
  return values;
}
