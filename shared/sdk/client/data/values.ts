/** Codecs, which convert an app's values to bytes and back, and the `Entry` that reads return. */
import { RpcError } from "../../../api/errors.ts";
import { EMPTY, ownBytes, textOf, utf8 } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { bytesFrom, kindOf } from "../../../api/arguments.ts";
import type { KeyValue } from "../../../base/key-value.ts";
import { messageOf } from "../../../base/message-of.ts";
import type { KeySpace } from "./keys.ts";

/** Converts values to bytes and back. `Store.as` selects one. */
export interface Codec<Value> {
  /** Returns the bytes to store. Throws if the value is invalid. */
  encode(value: Value): Bytes;
  /** Returns the value. Throws if the bytes are not a valid encoding. */
  decode(bytes: Bytes): Value;
  /**
   * What `schema` validates against.
   * @deprecated Only the SDK uses this. @hidden
   */
  readonly schema?: unknown;
}

/**
 * Stores strings as UTF-8; the default codec. `Entry.bytes` has the exact content of a value that
 * is not UTF-8.
 */
export const text: Codec<string> = {
  encode: (value) => bytesFrom(value, "a value"),
  decode: textOf,
};

/** Stores `Uint8Array`s as they are. */
export const bytes: Codec<Bytes> = {
  encode: (value) => value,
  decode: (value) => new Uint8Array(value),
};

/**
 * `bytes` for the edge's own reads. Their entries never reach an app, so they skip the microseconds
 * that it takes to make one cloneable.
 */
export const forwardedBytes: Codec<Bytes> = {
  encode: (value) => value,
  decode: (value) => new Uint8Array(value),
};

/** The codecs that can decode all that they encode. `json` adds its own, which a bundle may lack. */
const alwaysReadable = new Set<Codec<unknown>>([text, bytes, forwardedBytes]);

/**
 * Encodes a value into a buffer that the caller owns. Errors of the codec are wrapped in a
 * `ValueError`. A value that the codec can't read back is refused, since no reader could use it.
 */
export function encodeValue<Value>(codec: Codec<Value>, value: Value): Bytes {
  let encoded: Bytes | undefined;
  try {
    encoded = bytesFrom(codec.encode(value), "a value");
    if (!alwaysReadable.has(codec)) codec.decode(encoded);
    return encoded;
  } catch (cause) {
    if (!encoded && cause instanceof RpcError) throw cause;
    const fault = encoded ? "the codec can't read the value back: " : "";
    const { issues } = Object(cause) as Partial<ValueError>;
    throw new ValueError(fault + messageOf(cause), { cause, issues });
  }
}

/**
 * Stores values as JSON. `Value` is not checked at run time; `schema` does that.
 *
 * It rejects what JSON would silently write as `{}`, at any depth: a Map, Set, Promise, Blob or
 * ArrayBuffer. Everything else follows `JSON.stringify`: a Date comes back as a string, a
 * Uint8Array as an object of numbers, and NaN in an object as null.
 *
 * @example
 * ```ts
 * const users = store.as(json<{ name: string }>());
 * await users.put("users/ada", { name: "Ada" });
 * ```
 */
export function json<Value>(): Codec<Value> {
  alwaysReadable.add(JSON_CODEC);
  return JSON_CODEC as Codec<Value>;
}

/** One instance for all types, so that a `json()` in a React component is the same in each render. */
const JSON_CODEC: Codec<unknown> = {
  encode: (value) => {
    const encoded = JSON.stringify(value) as string | undefined;
    if (encoded === undefined || (encoded === "null" && typeof value === "number")) {
      throw new ValueError(`${String(value)} has no JSON form`);
    }
    // Only output that contains `{}` needs the slower second pass.
    if (encoded.includes("{}")) JSON.stringify(value, refuseEmptied);
    return utf8(encoded);
  },
  decode: (encoded) => {
    try {
      // Windows editors and shells prepend a byte order mark, which is not valid JSON.
      return JSON.parse(textOf(encoded).replace(/^\ufeff/, "")) as unknown;
    } catch (cause) {
      throw new ValueError("the value is not valid JSON", { cause });
    }
  },
};

function refuseEmptied(field: string, value: unknown): unknown {
  const kind = kindOf(value);
  if (!/^((Weak)?(Map|Set)|Promise|Blob|File|DataView|ArrayBuffer)$/.test(kind)) return value;
  const place = field === "" ? "the value" : JSON.stringify(field);
  const hint =
    kind === "Promise" ? "await it" : "cbor() of quorate/client/cbor keeps Maps, Sets and bytes";
  throw new ValueError(`${place} is a ${kind}, which JSON would write as {}: ${hint}`);
}

/** A value that its codec or schema rejects. */
export class ValueError extends RpcError {
  /** The schema's validation issues; empty for other codecs. */
  readonly issues: readonly SchemaIssue[];

  constructor(
    message: string,
    options: { issues?: readonly SchemaIssue[] | undefined; cause?: unknown } = {},
  ) {
    super("invalidArgument", message, { code: "invalidValue", cause: options.cause });
    this.issues = options.issues ?? [];
  }
}

/** Returns `otherwise` if a codec rejects a value during `compute`. */
export function unlessInvalid<Result>(compute: () => Result, otherwise: Result): Result {
  try {
    return compute();
  } catch (error) {
    if (error instanceof ValueError) return otherwise;
    throw error;
  }
}

/** One validation issue, as Standard Schema reports it. */
export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/**
 * The part of Standard Schema v1 (standardschema.dev) that the client uses. zod, valibot, arktype
 * and others implement it.
 */
export interface StandardSchema<Output> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    validate(
      value: unknown,
    ): SchemaResult<Output> | { then(resolve: (result: SchemaResult<Output>) => void): unknown };
    readonly types?: { readonly input: unknown; readonly output: Output } | undefined;
  };
}

type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

/**
 * Validates values against a schema on every write and read. `inner` encodes them; JSON by default.
 * Written values must pass the schema too, so a schema that transforms its input, such as a string
 * to a date, only suits reading.
 *
 * @example
 * ```ts
 * const users = store.as(schema(z.object({ name: z.string() })));
 * ```
 */
export function schema<Value>(
  standard: StandardSchema<Value>,
  inner: Codec<unknown> = json<unknown>(),
): Codec<Value> {
  const check = (value: unknown): Value => {
    const result = standard["~standard"].validate(value);
    if ("then" in result) throw new ValueError("a schema for values must validate synchronously");
    if (result.issues === undefined) return result.value;
    const { issues } = result;
    throw new ValueError(issuesText(issues), { issues });
  };
  return {
    encode: (value) => inner.encode(check(value)),
    decode: (encoded) => check(inner.decode(encoded)),
    schema: standard,
  };
}

/** The issues that an error's text lists. A list of wrong items has one for each. */
export const ISSUES_MAX = 16;

export function issuesText(issues: readonly SchemaIssue[]): string {
  const text = issues.slice(0, ISSUES_MAX).map(issueText).join("; ");
  return issues.length > ISSUES_MAX ? `${text}; and ${issues.length - ISSUES_MAX} more` : text;
}

export function issueText({ message, path }: SchemaIssue): string {
  const keys = (path ?? []).map((part) => String(typeof part === "object" ? part.key : part));
  return keys.length === 0 ? message : `${keys.join(".")}: ${message}`;
}

/** The JSON form of an entry, with the same fields as in the edge's HTTP API. */
export interface EntryJson<Value> {
  readonly key: string;
  /** Absent for deleted keys, and with `keysOnly`. */
  readonly value?: Value;
  /** Why the codec rejects the stored value. */
  readonly invalid?: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** The lease ID in decimal; absent if the key has no lease. */
  readonly lease?: string;
}

/**
 * A base class that can make its subclass's instance a plain object, private fields included. That is a
 * microsecond faster than a later `Object.setPrototypeOf`.
 */
// oxlint-disable-next-line typescript/no-extraneous-class -- only a base constructor can replace `this`
class MaybePlain {
  constructor(isPlain: boolean) {
    // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- replacing the instance is its purpose
    if (isPlain) return {};
  }
}

/**
 * A key with its value and metadata at one revision. The value is decoded on first access.
 *
 * An entry is a plain object, since Cloudflare's RPC and Workflows reject instances of classes. A
 * spread or a structured clone has the decoded `value`, but no `toJSON`. `plain` returns a form that
 * every serializer accepts.
 */
export class Entry<Value> extends MaybePlain {
  /** The key as a string. For a key that is not UTF-8, use `keyBytes`. */
  readonly key: string;
  /** The exact key, without the store's namespace. */
  readonly keyBytes: Bytes;
  /** The stored value, not decoded. */
  readonly bytes: Bytes;
  /** The revision that created the key. */
  readonly createRevision: number;
  /** The revision that last changed the key. */
  readonly modRevision: number;
  /** The number of puts since the key was created, starting at 1. */
  readonly version: number;
  /** The ID of the key's lease; 0n if it has none. */
  readonly lease: bigint;
  readonly #codec: Codec<Value>;
  #value: { readonly decoded: Value } | undefined;

  constructor(kv: KeyValue, space: KeySpace, codec: Codec<Value>) {
    super(new.target === Entry && codec !== forwardedBytes);
    const isCopied = codec !== forwardedBytes;
    const key = space.decode(kv.key);
    this.keyBytes = isCopied ? ownBytes(key) : key;
    // V8 keeps a short copy on its heap, and would have to move it out to decode it.
    this.key = textOf(key);
    this.bytes = isCopied ? ownBytes(kv.value) : kv.value;
    this.createRevision = kv.createRevision;
    this.modRevision = kv.modRevision;
    this.version = kv.version;
    this.lease = kv.lease;
    this.#codec = codec;
    if (codec === forwardedBytes) return;
    ownMembers ??= membersOf(Entry.prototype);
    const hasValue = kv.value.length > 0 || decodesEmpty(codec);
    Object.defineProperty(this, "value", hasValue ? ownMembers.value : ownMembers.noValue);
    Object.defineProperty(this, "toJSON", ownMembers.toJSON);
    Object.defineProperty(this, INSPECT, ownMembers.toJSON);
    Object.defineProperty(this, ORIGINAL, { value: () => this });
  }

  /** Makes `instanceof Entry` work without the prototype. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return (
      #codec in Object(value) ||
      (ORIGINAL in Object(value) && typeof (value as Proxied<unknown>)[ORIGINAL] === "function")
    );
  }

  /**
   * The decoded value.
   *
   * @throws {ValueError} If the codec rejects the bytes, as `json()` does for a deleted key or with
   *   `keysOnly`.
   */
  get value(): Value {
    // oxlint-disable-next-line typescript/no-unsafe-never -- `this` may be a proxy, which lacks the private fields
    if (!(#codec in this)) return (this as Proxied<Value>)[ORIGINAL]().value;
    try {
      this.#value ??= { decoded: this.#codec.decode(this.bytes) };
      return this.#value.decoded;
    } catch (cause) {
      const why = this.bytes.length === 0 ? "it is empty, or was not read" : messageOf(cause);
      const { issues } = Object(cause) as Partial<ValueError>;
      throw new ValueError(`the value of ${JSON.stringify(this.key)}: ${why}`, { cause, issues });
    }
  }

  /** Returns a plain object, for `JSON.stringify` and `Response.json`. */
  toJSON(): EntryJson<Value> {
    const { key, bytes, lease, createRevision, modRevision, version } = this;
    const revisions = { createRevision, modRevision, version };
    const fields = lease === 0n ? revisions : { ...revisions, lease: `${lease}` };
    try {
      return { key, value: this.value, ...fields };
    } catch (error) {
      return { key, ...(bytes.length > 0 && { invalid: messageOf(error) }), ...fields };
    }
  }
}

/**
 * A reactive proxy, such as Vue's or Svelte's, has no private fields, so it asks for its entry. The
 * property is a function, because the proxy would wrap an object again. Its name is no symbol, because
 * some test runners compare even hidden symbols, and would find equal entries different.
 */
const ORIGINAL = "__quorateEntry";

interface Proxied<Value> {
  [ORIGINAL](): Entry<Value>;
}

const INSPECT = Symbol.for("nodejs.util.inspect.custom");

type OwnMembers = Readonly<Record<"value" | "noValue" | "toJSON", PropertyDescriptor>>;

/** What each entry gets in place of a prototype. `toJSON` also serves `console.log`. */
let ownMembers: OwnMembers | undefined;

function membersOf(prototype: Entry<unknown>): OwnMembers {
  const { value, toJSON } = Object.getOwnPropertyDescriptors(prototype);
  // With `set: undefined`, V8 takes twice as long to define the property.
  const { set: _, ...getter } = value;
  return { value: { ...getter, enumerable: true }, noValue: getter, toJSON };
}

const emptyDecoders = new WeakMap<Codec<unknown>, boolean>();

/** Whether an entry without bytes has a value. With `json()` a deleted key has none to copy. */
function decodesEmpty(codec: Codec<unknown>): boolean {
  if (!emptyDecoders.has(codec)) {
    try {
      codec.decode(EMPTY);
      emptyDecoders.set(codec, true);
    } catch {
      emptyDecoders.set(codec, false);
    }
  }
  return emptyDecoders.get(codec) === true;
}

/** Returns an entry's stored fields, with its key relative to its namespace. */
export function keyValueOf(entry: Entry<unknown>): KeyValue {
  const { keyBytes: key, bytes: value, createRevision, modRevision, version, lease } = entry;
  return { key, value, createRevision, modRevision, version, lease };
}
