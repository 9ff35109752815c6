/**
 * Validation of the arguments that apps pass, before anything is sent. Untyped programs make
 * ordinary mistakes: an undefined key, a promise that was not awaited, a misspelt option. None of
 * these may turn into a different request than was meant, so each is rejected with a message that
 * says what is expected.
 */
import { RpcError } from "./errors.ts";
import { utf8 } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";

export function invalid(text: string): RpcError {
  return new RpcError("invalidArgument", text, { code: "invalidArgument" });
}

/** An error whose message quotes the rejected value. */
export class ArgumentError extends RpcError {}

/** Throws "`name` must be `takes`, not `value`". An object is described by its kind. */
export function refuse(name: string, takes: string, value: unknown): never {
  const plain = typeof value === "string" ? JSON.stringify(value) : String(value);
  const given = Object(value) === value ? kindOf(value) : plain;
  throw new ArgumentError("invalidArgument", `${name} must be ${takes}, not ${given}`, {
    code: "invalidArgument",
  });
}

/**
 * Returns "Promise", "Uint8Array", "Undefined" and so on, also for objects from another realm, as
 * in test runners.
 */
export function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}

/**
 * Returns a string as UTF-8, or a copy of bytes, since the caller may reuse its buffer before the
 * request is sent. UTF-8 cannot encode an unpaired surrogate, and a replacement character could
 * name a different key, so such a string is rejected.
 */
export function bytesFrom(value: unknown, name: string): Bytes {
  if (typeof value !== "string") {
    if (kindOf(value) === "Uint8Array") return new Uint8Array(value as Uint8Array);
    refuse(name, "a string or a Uint8Array", value);
  }
  checkWellFormed(value, name);
  return utf8(value);
}

/** Throws if UTF-8 cannot encode the text. */
export function checkWellFormed(text: string, name: string): void {
  if (/[\ud800-\udfff]/u.test(text)) {
    throw invalid(`${name} contains an unpaired surrogate: was the string cut inside an emoji?`);
  }
}

/** Checks a string that becomes part of a key: a template literal would accept any value. */
export function textFrom(value: string, name: string): string {
  return typeof value === "string" ? value : refuse(name, "a string", value);
}

/** Checks that the option `name` is one of `names`. */
export function nameFrom<Name extends string>(
  value: Name,
  names: readonly Name[],
  name: string,
): Name {
  return names.includes(value) ? value : refuse(name, alternatives(names), value);
}

/** Formats names as `"a", "b" or "c"`. */
function alternatives(names: readonly string[]): string {
  const quoted = names.map((name) => JSON.stringify(name));
  const last = quoted.pop() ?? "";
  return quoted.length === 0 ? last : `${quoted.join(", ")} or ${last}`;
}

/** Options that every call accepts, so that an app can pass the same object to all of them. */
const SHARED = ["signal", "timeoutMilliseconds", "traceparent", "consistency", "serializable"];

/**
 * Options that must be integers. Another value would be a protocol error, which closes the
 * connection for all calls.
 */
const INTEGERS = ["revision", "fromRevision", "ifRevision", "limit", "from", "to", "ttl"];

/**
 * Rejects any option that is neither in `known` nor in `shared`, by default those of all calls.
 * Fields that are undefined or null are ignored.
 */
export function checkOptions<Options extends object>(
  options: Options,
  known: readonly (keyof Options & string)[],
  shared: readonly string[] = SHARED,
): void {
  checkObject(options);
  for (const [field, value] of Object.entries(options) as [string, unknown][]) {
    if (value === undefined || value === null) continue;
    if (!(known as readonly string[]).includes(field) && !shared.includes(field)) {
      const accepted = [...known, ...shared];
      throw invalid(`unknown option ${JSON.stringify(field)}; expected ${alternatives(accepted)}`);
    }
    if (INTEGERS.includes(field) && !Number.isSafeInteger(value))
      refuse(field, "an integer", value);
    if (field === "timeoutMilliseconds" && !Number.isFinite(value))
      refuse(field, "a finite number", value);
    if (field === "signal" && !("aborted" in Object(value))) refuse(field, "an AbortSignal", value);
  }
}

/** Throws unless `options` is a plain object. It must precede a spread, which makes one of anything. */
export function checkObject(options: unknown): void {
  if (kindOf(options) !== "Object") refuse("options", "an object", options);
}

/** Whether JavaScript calls a method of this name by itself, as `await` and `JSON.stringify` do. */
export function isImplicitMethod(name: string): boolean {
  return ["then", "toJSON", "toString", "valueOf"].includes(name);
}
