/**
 * Parses and runs a transaction in JSON. Every field is validated, and an error names its path
 * (`do[0].put.key`).
 *
 *   { "if":   [{ "key": "k", "target": "mod", "is": "=", "value": 5 }],
 *     "do":   [{ "put": { "key": "k", "value": "v", "lease": "12" } }, { "get": { "key": "k" } }],
 *     "else": [{ "get": { "prefix": "a/", "limit": 10 } }, { "delete": { "key": "k" } }, { "txn": {...} }] }
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { Selector } from "../../../shared/sdk/client/data/keys.ts";
import { compare, get, put, remove } from "../../../shared/sdk/client/data/operations.ts";
import type {
  CompareSign,
  Condition,
  Operation,
  OperationResult,
  Transaction,
} from "../../../shared/sdk/client/data/operations.ts";
import { decodeBase64, decodeText } from "../../http/encoding.ts";
import type { Encoding } from "../../http/encoding.ts";
import { entryJson } from "../../http/entry-json.ts";
import { parseLease } from "../../http/params.ts";
import { readJson } from "../../http/body.ts";
import { HttpError } from "../../http/problem.ts";
import { selectorOf } from "../../http/selector.ts";
import type { Exchange } from "../exchange.ts";
import { writerOf } from "../idempotency.ts";
import { storeOver } from "../../upstream/upstream.ts";
import { PAGE_KEYS } from "./listing.ts";

type Members = Readonly<Record<string, unknown>>;

const TARGETS = ["version", "create", "mod", "value", "lease"] as const;
const SIGNS: readonly CompareSign[] = ["=", "!=", ">", "<"];

/** Checks that `value` is an object with only the `known` fields. */
export function membersOf(value: unknown, path: string, known: readonly string[]): Members {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw new HttpError(400, `${path} must be a JSON object`);
  }
  for (const name of Object.keys(value)) {
    if (!known.includes(name)) {
      throw new HttpError(
        400,
        `unknown field "${name}" in ${path}; expected one of: ${known.join(", ")}`,
      );
    }
  }
  return value as Members;
}

function listAt(value: unknown, path: string): readonly unknown[] {
  if (value === undefined) return [];
  if (!Array.isArray(value)) throw new HttpError(400, `${path} must be a JSON array`);
  return value as readonly unknown[];
}

/** Reads the field `name` in the request's encoding, or the field `<name>Base64`. */
function bytesAt(members: Members, name: string, at: FieldContext): Bytes | undefined {
  const text = members[name];
  const base64 = members[`${name}Base64`];
  if (text !== undefined && base64 !== undefined) {
    throw new HttpError(400, `${at.path} has ${name} and ${name}Base64: give one`);
  }
  const given = text === undefined ? base64 : text;
  if (given === undefined) return undefined;
  const path = `${at.path}.${name}`;
  if (typeof given !== "string") {
    throw new HttpError(
      400,
      `${path} must be a string: encode other values first, for example as JSON`,
    );
  }
  return text === undefined ? decodeBase64(given, path) : decodeText(given, at.encoding, path);
}

function requiredBytes(members: Members, name: string, at: FieldContext): Bytes {
  const bytes = bytesAt(members, name, at);
  if (bytes === undefined) throw new HttpError(400, `${at.path}.${name} is missing`);
  return bytes;
}

function booleanAt(members: Members, name: string, path: string): boolean {
  const value = members[name] ?? false;
  if (typeof value !== "boolean") throw new HttpError(400, `${path}.${name} must be a boolean`);
  return value;
}

function countAt(members: Members, name: string, path: string): number | undefined {
  const value = members[name];
  if (value === undefined) return undefined;
  if (typeof value !== "number" || !Number.isSafeInteger(value) || value < 0) {
    throw new HttpError(400, `${path}.${name} must be a non-negative integer`);
  }
  return value;
}

interface FieldContext {
  readonly path: string;
  readonly encoding: Encoding;
}

const bothForms = (...names: string[]): string[] =>
  names.flatMap((name) => [name, `${name}Base64`]);

export function transactionOf(value: unknown, encoding: Encoding): Transaction<Bytes> {
  return txnAt(value, { path: "the body", encoding }, 0);
}

function txnAt(value: unknown, at: FieldContext, depth: number): Transaction<Bytes> {
  if (depth >= LIMITS.txnDepthMax) throw new HttpError(400, "transactions nest too deeply");
  const members = membersOf(value, at.path, ["if", "do", "then", "else"]);
  if (members["do"] !== undefined && members["then"] !== undefined) {
    throw new HttpError(400, `${at.path} has do and then, which mean the same: give one`);
  }
  const branch = (list: unknown, name: string): Operation<Bytes>[] =>
    listAt(list, name).map((each, position) =>
      operationAt(each, { path: `${name}[${position}]`, encoding: at.encoding }, depth),
    );
  return {
    if: listAt(members["if"], "if").map((each, position) =>
      conditionAt(each, { path: `if[${position}]`, encoding: at.encoding }),
    ),
    do: branch(members["do"] ?? members["then"], "do"),
    else: branch(members["else"], "else"),
  };
}

function conditionAt(value: unknown, at: FieldContext): Condition {
  const known = ["target", "is", ...bothForms("key", "value")];
  const members = membersOf(value, at.path, known);
  const target = TARGETS.find((each) => each === members["target"]);
  if (target === undefined) {
    throw new HttpError(400, `${at.path}.target must be one of: ${TARGETS.join(", ")}`);
  }
  const sign = SIGNS.find((each) => each === (members["is"] ?? "="));
  if (sign === undefined)
    throw new HttpError(400, `${at.path}.is must be one of: ${SIGNS.join(", ")}`);
  const key = requiredBytes(members, "key", at);
  if (target === "value") return compare(key, target, sign, requiredBytes(members, "value", at));
  const operand = members["value"];
  if (typeof operand === "number" && Number.isSafeInteger(operand)) {
    return compare(key, target, sign, operand);
  }
  if (typeof operand === "string") {
    return compare(key, target, sign, parseLease(operand, `${at.path}.value`));
  }
  throw new HttpError(400, `${at.path}.value must be an integer or a decimal string`);
}

function operationAt(value: unknown, at: FieldContext, depth: number): Operation<Bytes> {
  const kinds = ["put", "get", "delete", "txn"] as const;
  const members = membersOf(value, at.path, kinds);
  const [kind, ...others] = kinds.filter((each) => members[each] !== undefined);
  if (kind === undefined || others.length > 0) {
    throw new HttpError(400, `${at.path} must have exactly one of: ${kinds.join(", ")}`);
  }
  const inner: FieldContext = { path: `${at.path}.${kind}`, encoding: at.encoding };
  switch (kind) {
    case "put":
      return putAt(members[kind], inner);
    case "get":
      return getAt(members[kind], inner);
    case "delete": {
      const known = ["all", "previous", ...bothForms("key", "prefix", "from", "to")];
      const fields = membersOf(members[kind], inner.path, known);
      const previous = booleanAt(fields, "previous", inner.path);
      return remove(selectorAt(fields, inner, true), { previous });
    }
    case "txn":
      return { kind: "txn", txn: txnAt(members[kind], inner, depth + 1) };
  }
}

function putAt(value: unknown, at: FieldContext): Operation<Bytes> {
  const known = ["lease", "ttl", "adds", "previous", ...bothForms("key", "value")];
  const members = membersOf(value, at.path, known);
  const lease = members["lease"];
  if (lease !== undefined && typeof lease !== "string") {
    throw new HttpError(400, `${at.path}.lease must be a lease id as a decimal string`);
  }
  return put(requiredBytes(members, "key", at), requiredBytes(members, "value", at), {
    lease: lease === undefined ? undefined : parseLease(lease, `${at.path}.lease`),
    ttl: countAt(members, "ttl", at.path),
    adds: booleanAt(members, "adds", at.path),
    previous: booleanAt(members, "previous", at.path),
  });
}

function getAt(value: unknown, at: FieldContext): Operation<Bytes> {
  const known = ["all", "limit", "revision", "keysOnly", "countOnly"];
  const members = membersOf(value, at.path, [
    ...known,
    ...bothForms("key", "prefix", "from", "to"),
  ]);
  return get(selectorAt(members, at, false), {
    limit: countAt(members, "limit", at.path) ?? PAGE_KEYS,
    revision: countAt(members, "revision", at.path),
    keysOnly: booleanAt(members, "keysOnly", at.path),
    countOnly: booleanAt(members, "countOnly", at.path),
  });
}

function selectorAt(members: Members, at: FieldContext, deletes: boolean): Selector {
  const parts = {
    key: bytesAt(members, "key", at),
    prefix: bytesAt(members, "prefix", at),
    from: bytesAt(members, "from", at),
    to: bytesAt(members, "to", at),
    all: booleanAt(members, "all", at.path),
  };
  return selectorOf(parts, { path: at.path, deletes });
}

/** Formats one result, under the name of its operation. */
export function resultJson(result: OperationResult<Bytes>, encoding: Encoding): object {
  switch (result.kind) {
    case "put": {
      const { previous } = result;
      return { put: previous === undefined ? {} : { previous: entryJson(previous, encoding) } };
    }
    case "get": {
      const { entries, count, more } = result;
      return { get: { kvs: entries.map((entry) => entryJson(entry, encoding)), count, more } };
    }
    case "remove": {
      const previous = result.previous.map((entry) => entryJson(entry, encoding));
      return { delete: { deleted: result.removed, ...(previous.length > 0 ? { previous } : {}) } };
    }
    case "txn": {
      const results = result.results.map((each) => resultJson(each, encoding));
      return { txn: { succeeded: result.succeeded, results } };
    }
  }
}

/** POST /txn: evaluates the conditions and runs one branch, at one revision. */
export async function commitTxn(exchange: Exchange): Promise<Response> {
  const { request, params, config } = exchange;
  const body = await readJson(request, config.settings.jsonBytesMax, config.settings.itemLimit);
  const transaction = transactionOf(body, params.encoding);
  const { timeoutMilliseconds } = params;
  const store = storeOver(writerOf(exchange, body));
  const result = await store.txn(transaction, { timeoutMilliseconds });
  const { succeeded, revision } = result;
  const results = result.results.map((each) => resultJson(each, params.encoding));
  return Response.json(
    { succeeded, revision, results },
    { headers: { "cache-control": "no-store", "x-quorate-revision": `${revision}` } },
  );
}
