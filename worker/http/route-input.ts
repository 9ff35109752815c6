/**
 * Input that arrives where a route doesn't expect it: parameters in a body, and conditions without a key.
 * What would change the call's meaning is honored or refused here. Anything else is harmless, and passes.
 *
 * A webhook that counts its events chooses its own body, whose fields may have our parameters' names.
 * `isForIncrement` tells such a body from one that was written for the route.
 */
import { textOf } from "../../shared/base/bytes.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import { readBody } from "./body.ts";
import type { ParameterName } from "./params.ts";
import { HttpError } from "./problem.ts";

/** What the route table says about a route's input. */
export interface RouteInput {
  readonly tag?: string;
  readonly method?: string;
  readonly headers?: readonly string[];
  /** The parameters that may also be fields of a JSON object or a form in the body. */
  readonly inBody?: readonly ParameterName[];
}

/** What other stores call an increment's `by`. */
const NAMES_FOR_BY = ["amount", "delta", "increment", "step", "value"];
const FLAGS: readonly unknown[] = [true, false, "true", "false"];
const NUMBER = /^[-+]?\d+(\.\d+)?$/;

/** Refuses a write whose condition the route can't check, since it would apply regardless. */
export function checkConditions({ headers }: Request, route: RouteInput): void {
  const { method = "get", tag } = route;
  if (method === "get" || tag === "watches" || route.headers?.includes("if-match")) return;
  const match = headers.get("if-match");
  // `*` asks whether the target exists, which the status of a call on a lease or a store tells anyway.
  const isRefused =
    tag === "kv" || tag === "functions" ? hasCondition(headers) : match !== null && match !== "*";
  if (!isRefused) return;
  throw new HttpError(
    400,
    'If-Match and If-None-Match apply to one key, which this route lacks: use the "if" of POST /txn',
  );
}

/** Does the same for the writes of keys in etcd's JSON gateway, whose calls share one route. */
export function checkGatewayConditions({ headers }: Request, pathname: string): void {
  if (!/^\/v3\/kv\/(put|deleterange|txn)$/.test(pathname) || !hasCondition(headers)) return;
  throw new HttpError(
    400,
    `the gateway can't check If-Match or If-None-Match: use the "compare" of /v3/kv/txn`,
  );
}

function hasCondition(headers: Request["headers"]): boolean {
  return headers.has("if-match") || headers.get("if-none-match") === "*";
}

/** Returns the request's URL, with those of `names` that its body gives added to the query. */
export async function urlWithBody(
  request: Request,
  names: readonly ParameterName[],
): Promise<string> {
  const body = await readBody(request, LIMITS.edgeJsonBytesMax);
  const url = new URL(request.url);
  // Only a range that has a start can have an end.
  const relevant = names.filter((name) => name !== "to" || url.searchParams.has("from"));
  const fields = fieldsOf(textOf(body).trim(), relevant);
  if (names.includes("by") && !isForIncrement(fields, url.searchParams)) return request.url;
  const added = new URLSearchParams();
  for (const name of relevant) {
    const value = fields.get(name) ?? null;
    if (value === null) continue;
    // A delete may carry its record, whose `previous` is no flag.
    if (name === "previous" && !FLAGS.includes(value)) continue;
    const text = parameterText(name, value);
    const inQuery = url.searchParams.get(name);
    if (inQuery === null) added.set(name, text);
    else if (inQuery !== text) {
      throw new HttpError(400, `${name} differs between the query and the body: give it once`);
    }
  }
  if (names.includes("by") && !url.searchParams.has("by") && !added.has("by")) checkAmount(fields);
  // The query stays as it was written, because its keys need not be UTF-8.
  return `${url.origin}${url.pathname}?${url.search.slice(1)}&${added.toString()}`;
}

/** Whether the body holds an increment's parameters, as opposed to its sender's own record. */
function isForIncrement(fields: ReadonlyMap<string, unknown>, query: URLSearchParams): boolean {
  const key = fields.get("key") ?? null;
  const by = fields.get("by");
  if (!query.has("key")) return true;
  const hasOnlyParameters = [...fields].every(([name, value]) => mayBeParameter(name, value));
  if (hasOnlyParameters && (key === null || isNumber(by))) return true;
  // Beside other fields, only the counter's own key or an amount shows that the sender knows the route.
  if (key !== null) return (isNumber(key) ? String(key) : key) === query.get("key");
  return isNumber(by) && (!query.has("by") || query.get("by") === String(by));
}

/** A mistaken parameter counts too, so that it is refused. A `by` that names an author does not. */
function mayBeParameter(name: string, value: unknown): boolean {
  if (["key", "ttl", "encoding", "timeout"].includes(name)) return true;
  if (name !== "by") return NAMES_FOR_BY.includes(name) && isNumber(value);
  if (typeof value === "string") return !/^[\p{L}@]/u.test(value);
  return value === null || typeof value !== "object";
}

function isNumber(value: unknown): value is number | string {
  return typeof value === "number" || (typeof value === "string" && NUMBER.test(value));
}

/** `curl --data` labels JSON as a form, so the text decides and not its content type. */
function fieldsOf(text: string, names: readonly string[]): ReadonlyMap<string, unknown> {
  if (NUMBER.test(text)) return new Map([["by", text]]);
  // A JSON array or XML is no form, although a URL in it may have a query.
  if (text.startsWith("[") || text.startsWith("<")) return new Map();
  if (!text.startsWith("{")) return new Map(new URLSearchParams(text));
  try {
    return new Map(Object.entries(JSON.parse(text) as object));
  } catch {
    if (!mayHoldParameter(text, names)) return new Map();
    throw new HttpError(400, "the body is not valid JSON");
  }
}

/** Whether text that only begins like JSON may have been meant to give a parameter. */
function mayHoldParameter(text: string, names: readonly string[]): boolean {
  if (!names.includes("by")) return names.some((name) => new RegExp(`\\b${name}\\b`).test(text));
  // A webhook may send several events, one on each line.
  const first = /\w+/.exec(text)?.[0] ?? "";
  return [...names, ...NAMES_FOR_BY].includes(first) || /\bby\W{1,8}\d/.test(text);
}

function parameterText(name: string, value: unknown): string {
  if (typeof value === "string") return value;
  if (typeof value === "boolean" || Number.isSafeInteger(value)) return JSON.stringify(value);
  throw new HttpError(400, `${name} in the body must be a string, or an integer below 2^53`);
}

function checkAmount(fields: ReadonlyMap<string, unknown>): void {
  for (const name of NAMES_FOR_BY) {
    const text = String(fields.get(name));
    if (!NUMBER.test(text) || text === "1") continue;
    throw new HttpError(400, `unknown field "${name}" in the body: the integer to add is "by"`);
  }
}
