/**
 * The fingerprint of a collection's declaration, which tells a deploy that may have changed index keys.
 * A needless change costs one pass over the records, so the same code must always give the same one.
 *
 * It covers each index's source and identity, and the codec with its schema. It can
 * miss a change in other code that these call, for which an app raises the option `version`.
 */
import { utf8 } from "../../../base/bytes.ts";
import { crc32c } from "../../../base/crc32c.ts";
import type { Codec } from "../data/values.ts";
import type { Identity } from "./identity.ts";
import type { DeclaredIndex } from "./index-definition.ts";

interface CollectionCode<Value> {
  readonly prefix: string;
  readonly version: number;
  readonly codec: Codec<Value>;
  readonly indexes: readonly DeclaredIndex<Value>[];
  identityOf(name: string): Identity;
}

/** These bound the walk through a schema that creates its parts on demand, and may have no end. */
const OBJECTS_MAX = 5000;
const DEPTH_MAX = 24;
/** It replaces a value that may come from a clock or from chance, as many defaults do. */
const VOLATILE = "?";
/** A time or a random ID has more digits than this. */
const STABLE_DIGITS_MAX = 4;
/** A default that picks one of a few values at random differs within this many reads. */
const DEFAULT_READS = 64;

export function fingerprintOf<Value>(code: CollectionCode<Value>): string {
  const { prefix, version, codec, indexes } = code;
  const parts = [
    prefix,
    String(version),
    String(Reflect.get(codec, "decode")),
    describe(codec.schema, new Set(), 0),
  ];
  for (const index of indexes) {
    parts.push(index.name, String(index.unique), index.source);
    parts.push(code.identityOf(index.name).fingerprint);
  }
  return crc32c(utf8(JSON.stringify(parts))).toString(16);
}

/** Returns a schema's structure as text. */
function describe(value: unknown, seen: Set<unknown>, depth: number): string {
  const node = definitionOf(value);
  if (typeof node === "function") return String(node);
  if (typeof node !== "object" || node === null) return describePrimitive(node);
  if (node instanceof Date) return VOLATILE;
  if (seen.has(node) || seen.size >= OBJECTS_MAX || depth >= DEPTH_MAX) return "";
  seen.add(node);
  // Libraries keep their caches and their Standard Schema interface under such names.
  const names = Object.keys(node).filter((name) => !/^[_~]/.test(name));
  const fields = names.map(
    (name) => `${name}:${describe(stableField(node, name), seen, depth + 1)}`,
  );
  return `{${fields.join()}}`;
}

function describePrimitive(value: unknown): string {
  const text = String(value);
  const digits = text.replace(/\D/g, "");
  return digits.length > STABLE_DIGITS_MAX ? VOLATILE : text;
}

/** Returns the plain data behind a schema of zod 4, zod 3 or arktype. valibot's are plain already. */
function definitionOf(value: unknown): unknown {
  const schema = Object(value) as Record<string, { readonly def?: unknown } | undefined>;
  if (!("~standard" in schema)) return value;
  return schema["_zod"]?.def ?? schema["_def"] ?? schema["json"] ?? value;
}

/** Reads a default repeatedly, since zod computes it at each read. */
function stableField(node: object, name: string): unknown {
  const isLazy = name === "shape" || name === "defaultValue";
  const read = (): unknown => {
    const field: unknown = Reflect.get(node, name);
    const isGetter = isLazy && typeof field === "function" && !("~standard" in field);
    return isGetter ? (field as () => unknown)() : field;
  };
  try {
    const first = read();
    if (name !== "defaultValue") return first;
    const text = JSON.stringify(first);
    const others = Array.from({ length: DEFAULT_READS }, read);
    return others.every((each) => JSON.stringify(each) === text) ? first : VOLATILE;
  } catch {
    // A Worker may draw no random values while it starts.
    return VOLATILE;
  }
}
