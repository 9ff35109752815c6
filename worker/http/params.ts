/**
 * Parses and validates query parameters. Every error is a 400 that names the parameter and what it
 * accepts.
 */
import { strictText } from "../../shared/base/bytes.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import type { RangeSelector } from "../../shared/sdk/client/data/cursor.ts";
import { ENCODINGS, decodeText, percentDecode } from "./encoding.ts";
import type { Encoding } from "./encoding.ts";
import { HttpError } from "./problem.ts";
import { selectorOf } from "./selector.ts";
import type { SelectorUse } from "./selector.ts";
import { LEASE_TTL_SECONDS_MAX } from "../../shared/lease/limits.ts";

export interface Parameter {
  readonly description: string;
  readonly schema: object;
}

const text = { type: "string" };
const flag = { type: "boolean" };

/** Returns the schema of an integer. Without the format, generators choose 32 bits. */
export function integerFrom(minimum: number, maximum = Number.MAX_SAFE_INTEGER): object {
  return { type: "integer", format: "int64", minimum, maximum };
}

const count = integerFrom(0);
const LEASE_ID = /^-?[0-9]{1,19}$/;
/** A granted id in hexadecimal. A short text, such as "1e3", is more likely a mistake. */
const PRINTED_LEASE_ID = /^(?=.*[a-f])[0-9a-f]{12,16}$/;

export const KEY_SCHEMA = { ...text, minLength: 1 };
export const LEASE_ID_SCHEMA = { ...text, pattern: LEASE_ID.source };
export const TTL_SCHEMA = integerFrom(1, LEASE_TTL_SECONDS_MAX);

/** Every route accepts these two. */
export const COMMON_PARAMETERS = {
  encoding: {
    description: "The encoding of keys and values in parameters and JSON.",
    schema: { type: "string", enum: ["utf8", "base64", "hex"], default: "utf8" },
  },
  timeout: {
    description: "The request's timeout in milliseconds.",
    schema: integerFrom(1, LIMITS.edgeTimeoutMillisecondsMax),
  },
} as const satisfies Record<string, Parameter>;

export const PARAMETERS = {
  key: { description: "One key, percent-encoded: + means a space.", schema: KEY_SCHEMA },
  prefix: {
    description:
      "All keys with this prefix. An empty prefix selects every key, except in a delete, which needs `all`.",
    schema: text,
  },
  from: { description: "The inclusive start of a key range.", schema: text },
  to: { description: "The exclusive end of the range that starts at `from`.", schema: KEY_SCHEMA },
  all: { description: "All keys.", schema: flag },
  limit: {
    description: "The maximum number of keys. For a JSON page, 0 or none means 1000.",
    schema: count,
  },
  cursor: {
    description: "The cursor of the previous page, for the same range and order.",
    schema: text,
  },
  format: {
    description: "The format of a listing.",
    schema: { type: "string", enum: ["json", "ndjson"] },
  },
  revision: { description: "Reads at this revision, or watches from it.", schema: count },
  serializable: { description: "The same as consistency=serializable.", schema: flag },
  consistency: {
    description: "The consistency level of the read.",
    schema: { type: "string", enum: ["linearizable", "session", "bounded", "serializable"] },
  },
  session: {
    description: "With consistency=session: the X-Quorate-Session header of an earlier response.",
    schema: text,
  },
  maxAge: {
    description: "With consistency=bounded: the maximum staleness in milliseconds.",
    schema: count,
  },
  keysOnly: { description: "Omits the values.", schema: flag },
  usage: {
    description: "Includes each store's size and last use, which costs a call to each.",
    schema: { type: "boolean", default: true },
  },
  countOnly: { description: "Returns only the number of keys.", schema: flag },
  order: {
    description: "The sort order by key.",
    schema: { type: "string", enum: ["ascend", "descend"] },
  },
  lease: { description: "The lease to attach the key to, in decimal.", schema: LEASE_ID_SCHEMA },
  ttl: {
    description: "The key's TTL in seconds. Another put replaces it.",
    schema: TTL_SCHEMA,
  },
  by: {
    description: "The integer to add; 1 by default.",
    schema: { type: "integer", format: "int64" },
  },
  keys: { description: "Includes the keys attached to the lease.", schema: flag },
  previous: { description: "Includes the previous entry of each changed key.", schema: flag },
  only: {
    description: "Delivers only events of this type.",
    schema: { type: "string", enum: ["put", "delete"] },
  },
  lastEventId: {
    description: "Resumes after this event. The Last-Event-ID header takes precedence.",
    schema: text,
  },
  cluster: { description: "The former QUORATE_CLUSTER of the store to erase.", schema: text },
  probe: {
    description: "For an administrator: first asks every member in QUORATE_PEERS.",
    schema: flag,
  },
  ticket: {
    description: "A ticket from POST /watch, in place of a token.",
    schema: text,
  },
} as const satisfies Record<string, Parameter>;

export type ParameterName = keyof typeof PARAMETERS;

export class Params {
  readonly #values = new Map<string, Bytes>();
  readonly encoding: Encoding;

  /** `known` lists the route's parameters. Others are rejected, so that a typo doesn't go unnoticed. */
  constructor(url: string, known: readonly string[]) {
    const start = url.indexOf("?");
    const query = start < 0 ? "" : url.slice(start + 1).replace(/#.*$/, "");
    for (const part of query.split("&")) {
      if (part === "") continue;
      const equals = part.indexOf("=");
      const rawName = equals < 0 ? part : part.slice(0, equals);
      const name = known.includes(rawName)
        ? rawName
        : (strictText(percentDecode(rawName, "a parameter's name")) ?? "");
      if (!known.includes(name) && name !== "encoding" && name !== "timeout") {
        const all = [...known, "encoding", "timeout"].join(", ");
        throw new HttpError(400, `unknown parameter ${name}; expected one of: ${all}`);
      }
      if (this.#values.has(name)) throw new HttpError(400, `parameter ${name} is given twice`);
      const rawValue = equals < 0 ? "" : part.slice(equals + 1).replaceAll("+", " ");
      this.#values.set(name, percentDecode(rawValue, name));
    }
    this.encoding = this.oneOf("encoding", ENCODINGS) ?? "utf8";
  }

  /** The decoded parameters in the order of their names. */
  get sorted(): readonly (readonly [name: string, value: Bytes])[] {
    return [...this.#values].sort(([a], [b]) => (a < b ? -1 : 1));
  }

  has(name: string): boolean {
    return this.#values.has(name);
  }

  text(name: string): string | undefined {
    const bytes = this.#values.get(name);
    if (bytes === undefined) return undefined;
    const text = strictText(bytes);
    if (text === undefined) throw new HttpError(400, `${name} is not valid UTF-8`);
    return text;
  }

  /** Returns a key or part of a key: the raw bytes, or decoded with the request's encoding. */
  bytes(name: string): Bytes | undefined {
    const bytes = this.#values.get(name);
    if (bytes === undefined || this.encoding === "utf8") return bytes;
    const text = this.text(name) ?? "";
    // An unescaped + has been decoded as a space, which never occurs in base64.
    const meant = this.encoding === "base64" ? text.replaceAll(" ", "+") : text;
    return decodeText(meant, this.encoding, name);
  }

  flag(name: string): boolean {
    const text = this.text(name);
    if (text === undefined || text === "false") return false;
    if (text === "true" || text === "") return true;
    throw new HttpError(400, `${name} must be true or false`);
  }

  count(name: string, max = Number.MAX_SAFE_INTEGER): number | undefined {
    const text = this.text(name);
    return text === undefined ? undefined : parseCount(text, name, max);
  }

  /** The key's TTL in seconds, if one is given. */
  get ttl(): number | undefined {
    const ttl = this.count("ttl", LEASE_TTL_SECONDS_MAX);
    if (ttl === 0) throw new HttpError(400, "ttl must be a whole number of seconds, at least 1");
    return ttl;
  }

  oneOf<Name extends string>(name: string, names: readonly Name[]): Name | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const found = names.find((each) => each === text);
    if (found === undefined)
      throw new HttpError(400, `${name} must be one of: ${names.join(", ")}`);
    return found;
  }

  /** The caller's timeout in milliseconds, if one is given. */
  get timeoutMilliseconds(): number | undefined {
    const timeout = this.count("timeout", LIMITS.edgeTimeoutMillisecondsMax);
    if (timeout === 0) throw new HttpError(400, "timeout must be at least 1 millisecond");
    return timeout;
  }

  /** Returns the key from the path (`/kv/<key>`) or from `key=`, if there is one. */
  key(pathKey: string | undefined): Bytes | undefined {
    if (pathKey === undefined) return this.bytes("key");
    if (this.has("key")) {
      throw new HttpError(400, "give the key in the path or in key=, not both");
    }
    return percentDecode(pathKey, "the path's key");
  }

  /** Returns the key, or the range selected by prefix=, from= and to=, or all=. */
  selector(
    pathKey?: string,
    { deletes }: Pick<SelectorUse, "deletes"> = { deletes: false },
  ): Bytes | RangeSelector {
    const parts = {
      key: this.key(pathKey),
      prefix: this.bytes("prefix"),
      from: this.bytes("from"),
      to: this.bytes("to"),
      all: this.flag("all"),
    };
    return selectorOf(parts, { path: "", deletes });
  }
}

export function parseCount(text: string, name: string, max = Number.MAX_SAFE_INTEGER): number {
  const value = Number(text);
  if (!/^\d{1,16}$/.test(text) || value > max) {
    throw new HttpError(400, `${name} must be an integer from 0 to ${max}`);
  }
  return value;
}

/** Parses a lease id or another 64-bit integer, in decimal as in etcd's JSON, or as commands print it. */
export function parseLease(text: string, name = "a lease id"): bigint {
  if (PRINTED_LEASE_ID.test(text)) return BigInt.asIntN(64, BigInt(`0x${text}`));
  if (!LEASE_ID.test(text) || BigInt.asIntN(64, BigInt(text)) !== BigInt(text)) {
    throw new HttpError(400, `${name} must be a 64-bit integer in decimal`);
  }
  return BigInt(text);
}
