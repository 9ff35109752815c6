/** What the limits per caller have in common at members and at the edge: their measure and their errors. */
import { type ErrorCode, RpcError } from "../../../api/errors.ts";
import type { Command, Op } from "../../../wire/command.ts";
import { putCost, txnCost } from "../kv/request-size.ts";

/** A limit, and the name of its setting for the error message. */
export interface NamedLimit {
  readonly max: number;
  readonly setting: string;
}

/** An absent limit is off. */
export interface CallerLimitsConfig {
  readonly writeBytesPerSecond?: NamedLimit | undefined;
  readonly leases?: NamedLimit | undefined;
  readonly watches?: NamedLimit | undefined;
  /** Only an edge has this limit. */
  readonly liveFunctions?: NamedLimit | undefined;
  /** The user of an edge that counts its callers' watches and writes itself. A member doesn't count them again. */
  readonly edgeUser?: string | undefined;
}

/**
 * The members' default limits. One user may be a whole application, or an edge with all its tenants,
 * so they are of the order of what one member can serve.
 */
export const CALLER_DEFAULTS = {
  watches: 250_000,
  leases: 1_000_000,
  writeBytesPerSecond: 256 * 1024 * 1024,
} as const;

/** Returns what a request counts against a limit of written bytes: its cost against the quota. */
export function writtenBytes(request: Command | Op): number {
  if (request.kind === "put") return putCost(request);
  return request.kind === "txn" ? txnCost(request) : 0;
}

export function writesTooFast(limit: NamedLimit): RpcError {
  return overLimit("bytes written per second", limit, "wait and try again", "rateLimited");
}

export function tooManyLeases(limit: NamedLimit): RpcError {
  return overLimit("leases", limit, "revoke some, or let several keys share one");
}

export function tooManyWatches(limit: NamedLimit): RpcError {
  return overLimit("watches", limit, "cancel those that are no longer needed");
}

function overLimit(
  what: string,
  { max, setting }: NamedLimit,
  advice: string,
  code: ErrorCode = "limitExceeded",
): RpcError {
  const text = `too many ${what}: the limit is ${max} per caller (${setting}): ${advice}`;
  return new RpcError("resourceExhausted", text, { code });
}
