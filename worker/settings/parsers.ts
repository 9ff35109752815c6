/** Parsers for the Worker's variables. An invalid value is rejected with the variable's name. */
import { RpcError } from "../../shared/api/errors.ts";
import { parseDuration } from "../../shared/base/duration.ts";
import { parsePastedId } from "../../shared/base/pasted-id.ts";

/** `text` is empty for a variable that is unset and has no default. */
export type Parser<Value> = (text: string, name: string) => Value;

export function misconfigured(text: string): RpcError {
  return new RpcError("failedPrecondition", `the edge is not configured: ${text}`, {
    code: "misconfigured",
  });
}

export function optional<Value>(parse: Parser<Value>): Parser<Value | undefined> {
  return (text, name) => (text === "" ? undefined : parse(text, name));
}

export const anyText: Parser<string | undefined> = optional((text) => text);

/** Splits a comma-separated list. */
export function list(text: string): readonly string[] {
  return text
    .split(",")
    .map((item) => item.trim())
    .filter((item) => item !== "");
}

/** `advice` is appended to the error message. */
export function integer(bounds: { min?: number; max?: number; advice?: string }): Parser<number> {
  const { min = 1, max = Number.MAX_SAFE_INTEGER, advice = "" } = bounds;
  return (text, name) => {
    const value = Number(text);
    if (Number.isInteger(value) && value >= min && value <= max) return value;
    throw misconfigured(`${name} must be an integer from ${min} to ${max}${advice}`);
  };
}

/** Parses a duration of at least a second into milliseconds. */
export function duration(bounds: { max?: number; expected: string }): Parser<number> {
  const { max = Infinity, expected } = bounds;
  return (text, name) => {
    const milliseconds = parseDuration(text, { days: true }) ?? 0;
    if (milliseconds >= 1000 && milliseconds <= max) return Math.ceil(milliseconds);
    throw misconfigured(`${name} is "${text}": expected ${expected}`);
  };
}

export function headerName(text: string, name: string): string {
  if (/^[\w-]+$/.test(text)) return text;
  throw misconfigured(`${name} must be the name of a header, such as Cf-Access-Jwt-Assertion`);
}

export function onOrOff(text: string, name: string): boolean {
  if (text !== "on" && text !== "off") throw misconfigured(`${name} must be on or off`);
  return text === "on";
}

/** Normalizes origins. People copy them from the address bar, with a trailing slash or a path. */
export function origins(text: string): readonly string[] {
  return list(text).map((each) =>
    /^https?:\/\/[^/]/i.test(each) && URL.canParse(each) ? new URL(each).origin : each,
  );
}

/** Parses the URL of something that the edge trusts, so that plain HTTP is only for loopback. */
export function secureUrl(text: string, name: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const isLocal =
    url?.protocol === "http:" && /^(localhost|127\.0\.0\.1|\[::1\])$/.test(url.hostname);
  if (isLocal || url?.protocol === "https:") return text;
  throw misconfigured(`${name} must be an https URL`);
}

export function clusterId(text: string, name: string): bigint {
  const id = parsePastedId(text);
  if (id !== undefined) return id;
  throw misconfigured(`${name} must be the cluster_id in "quorate member list --hex -w json"`);
}
