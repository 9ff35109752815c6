/**
 * Authorization at the edge. A grant lets a caller read and write under key prefixes and hold its
 * tenant's leases. Every entry point (routes, link, gateway, watches, service binding) converts its
 * requests to link requests and authorizes them here.
 *
 * A range is covered only if it lies within one prefix. Comparisons and previous values count as
 * reads. Only a caller that may write or be present may use leases. Store-wide operations
 * (compaction, members, listing all leases) need an administrator.
 */
import { RpcError, rpcError } from "../../shared/api/errors.ts";
import { compareBytes, prefixEnd, startsWith, textOf } from "../../shared/base/bytes.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import type { KeyRange } from "../../shared/base/key-value.ts";
import { timerDelay } from "../../shared/base/timer-delay.ts";
import type { Compare, Op, PutOp, WriteIdentity } from "../../shared/wire/command.ts";
import type { LinkRequest, LinkRequestOf, WatchCreate } from "../../shared/wire/link.ts";
import { isComputed } from "../../shared/wire/merge.ts";
import { decodeReadLease, isReadLeaseKey } from "../../shared/wire/read-lease.ts";
import { rangeToAuthorize } from "../../shared/wire/quota-keys.ts";
import { HttpError } from "../http/problem.ts";
import { ALL_STORES, DEFAULT_STORE_ONLY, matchesStore } from "./store-patterns.ts";
import { isOwnLease, newLeaseId } from "./tenant.ts";
import type { Tenant } from "./tenant.ts";

/** How a client of etcd's JSON gateway has signed in: with the edge's secret, or as a user of the store. */
export type SignIn =
  | { readonly kind: "secret" }
  | {
      readonly kind: "user";
      readonly name: string;
      /** The user's credentials for the members, who authorize its calls. */
      readonly authorization: string;
    };

export interface Grant {
  /** Identifies the caller for limits and idempotency keys (`caller-name.ts`). */
  readonly caller: string;
  /** An administrator may do everything. */
  readonly admin: boolean;
  /** Key prefixes. The empty prefix covers all keys. */
  readonly read: readonly Bytes[];
  readonly write: readonly Bytes[];
  /** The prefixes under which the caller may write keys that are named after its leases. */
  readonly presence?: readonly Bytes[] | undefined;
  /** A token's `sub`, which functions are told. */
  readonly subject?: string | undefined;
  /** The names of the functions that the caller may call. */
  readonly functions?: readonly string[] | undefined;
  /** The tenant whose leases the caller may use. Without one it may use no lease. */
  readonly tenant: Tenant | undefined;
  /** The patterns of the stores in which the grant applies. Without them it is the default store. */
  readonly stores?: readonly string[] | undefined;
  /** Only the routes for etcd's clients get a grant that has this. */
  readonly signIn?: SignIn;
  /** When the grant expires, in milliseconds since 1970. */
  readonly expiresAt: number;
}

/**
 * The grant of a caller that presents the edge's secret, or calls on loopback if there is no
 * secret.
 */
export const EVERYTHING: Grant = {
  caller: "",
  admin: true,
  read: [],
  write: [],
  tenant: undefined,
  stores: ALL_STORES,
  expiresAt: Number.POSITIVE_INFINITY,
};

/** Whether the caller may write anything, itself or through a function. */
export function mayWriteAny(grant: Grant): boolean {
  return grant.admin || mayWrite(grant) || (grant.functions ?? []).length > 0;
}

/** Throws `permissionDenied` unless the grant applies in this store; undefined is the default store. */
export function checkStore({ stores = DEFAULT_STORE_ONLY }: Grant, name: string | undefined): void {
  if (matchesStore(stores, name)) return;
  const store = name === undefined ? "the default store" : `the store "${name}"`;
  throw new RpcError("permissionDenied", `the caller's "stores" don't include ${store}`, {
    code: "forbidden",
  });
}

/** Throws 401 if the grant has expired. Long-running requests call this repeatedly. */
export function checkExpiry(grant: Grant, now: number): void {
  if (now >= grant.expiresAt) throw expiredToken();
}

export function expiredToken(): HttpError {
  return invalidToken("the token has expired");
}

/** Calls `expired` with a 401 when the grant expires. The returned function cancels the timer. */
export function whenExpired(
  { expiresAt }: Pick<Grant, "expiresAt">,
  expired: (error: HttpError) => void,
): () => void {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const wait = (): void => {
    const rest = expiresAt - Date.now();
    if (rest === Number.POSITIVE_INFINITY) return;
    const look = (): void => (Date.now() < expiresAt ? wait() : expired(expiredToken()));
    timer = setTimeout(look, timerDelay(rest));
  };
  wait();
  return () => {
    if (timer !== undefined) clearTimeout(timer);
  };
}

export function invalidToken(text: string): HttpError {
  const challenge = `Bearer error="invalid_token", error_description="${text}"`;
  return new HttpError(401, text, { "www-authenticate": challenge });
}

/** Whether the whole range lies within one of the prefixes. */
export function covers(prefixes: readonly Bytes[], { key, rangeEnd }: KeyRange): boolean {
  return prefixes.some((prefix) => {
    if (prefix.length === 0) return true;
    if (!startsWith(key, prefix)) return false;
    if (rangeEnd.length === 0) return true;
    // All holders of read leases have their prefix, and must not find each other's keys in it.
    if (isReadLeaseKey(key)) return false;
    const end = prefixEnd(prefix);
    // A prefix of only 0xff bytes has no upper bound: every later key also has that prefix.
    if (end === undefined) return true;
    const open = rangeEnd.length === 1 && rangeEnd[0] === 0;
    return !open && compareBytes(rangeEnd, end) <= 0;
  });
}

/**
 * Authorizes a request and returns it, with a tenant's lease id filled in. `identity` is the
 * idempotency key of a request that may be retried. Throws `permissionDenied`, or `leaseNotFound`
 * for another tenant's lease.
 */
export function authorize(
  grant: Grant,
  request: LinkRequest,
  identity?: WriteIdentity,
): LinkRequest {
  if (request.method === "run") return authorizeRun(grant, request);
  if (grant.admin) return request;
  switch (request.method) {
    case "range":
      demand(covers(grant.read, rangeToAuthorize(request.op)));
      return request;
    case "put":
    case "deleteRange":
    case "txn":
      checkOp(grant, request.op);
      return request;
    case "leaseGrant":
      return { ...request, id: grantableLease(grant, request.id, identity) };
    case "leaseRevoke":
    case "leaseTimeToLive":
      checkLease(grant, request.id);
      return request;
    case "leaseKeepAlive":
      for (const id of request.ids) checkLease(grant, id);
      return request;
    case "status":
      return request;
    case "compact":
    case "leases":
    case "memberList":
      throw rpcError("permissionDenied");
  }
}

/** Returns the call with the caller that the grant names, in place of any that it has claimed. */
export function authorizeRun(grant: Grant, request: LinkRequestOf<"run">): LinkRequestOf<"run"> {
  const { admin: isAdmin, subject, tenant, functions = [] } = grant;
  if (!isAdmin && !functions.includes(request.name)) {
    const text = `the caller's "functions" don't include ${JSON.stringify(request.name.slice(0, 200))}`;
    throw new RpcError("permissionDenied", text, { code: "forbidden" });
  }
  const isSecret = isAdmin && grant.caller === "";
  const caller = isSecret ? undefined : { subject, tenant: tenant?.name, isAdmin };
  // With `liveAt`, a caller could run a function at a revision at which it still had access.
  return { ...request, caller, liveAt: undefined, sharedPart: undefined };
}

export function authorizeWatch(grant: Grant, create: Pick<WatchCreate, "key" | "rangeEnd">): void {
  demand(grant.admin || covers(grant.read, create));
}

/** A lease's holder decides when its keys are deleted, so it needs permission to write. */
export function mayUseLease(grant: Grant, id: bigint): boolean {
  return grant.admin || (mayWrite(grant) && isOwnLease(grant.tenant, id));
}

function mayWrite({ write, presence = [] }: Grant): boolean {
  return write.length + presence.length > 0;
}

/** Whether the key is in one of the caller's rooms, and its last segment is an own lease's id in hexadecimal. */
function isOwnPresenceKey({ presence = [], tenant }: Grant, key: Bytes): boolean {
  return presence.some((prefix) => {
    if (!startsWith(key, prefix)) return false;
    const id = /(?:^|\/)([\da-f]{1,16})$/.exec(textOf(key.subarray(prefix.length)))?.[1];
    return id !== undefined && isOwnLease(tenant, BigInt(`0x${id}`));
  });
}

/** Treats another tenant's lease as if it didn't exist. */
export function checkLease(grant: Grant, id: bigint): void {
  if (mayUseLease(grant, id)) return;
  throw rpcError(isOwnLease(grant.tenant, id) ? "permissionDenied" : "leaseNotFound");
}

function grantableLease(grant: Grant, id: bigint, identity: WriteIdentity | undefined): bigint {
  demand(mayWrite(grant) && grant.tenant !== undefined);
  if (id === 0n) return newLeaseId(grant.tenant as Tenant, identity);
  demand(isOwnLease(grant.tenant, id));
  return id;
}

function checkOp(grant: Grant, op: Op): void {
  switch (op.kind) {
    case "range":
      demand(covers(grant.read, op));
      return;
    case "put":
      demand(
        covers(grant.write, { key: op.key, rangeEnd: NO_END }) ||
          (op.lease !== 0n && isOwnPresenceKey(grant, op.key)),
      );
      if (op.previousKv || isComputed(op)) {
        demand(covers(grant.read, { key: op.key, rangeEnd: NO_END }));
      }
      if (op.lease !== 0n) checkLease(grant, op.lease);
      if (isReadLeaseKey(op.key)) checkReadLease(grant, op);
      return;
    case "deleteRange":
      demand(
        covers(grant.write, op) || (op.rangeEnd.length === 0 && isOwnPresenceKey(grant, op.key)),
      );
      if (op.previousKv) demand(covers(grant.read, op));
      return;
    case "txn":
      for (const compare of op.compares) checkCompare(grant, compare);
      for (const each of [...op.success, ...op.failure]) checkOp(grant, each);
  }
}

/** A read lease delays the writes to its range, so it requires permission to read that range. */
function checkReadLease(grant: Grant, { value, ignoreValue }: PutOp): void {
  const range = decodeReadLease(value);
  // A value that is kept can't be checked, and may be another caller's.
  demand(!ignoreValue && (range === undefined || covers(grant.read, range)));
}

const NO_END: Bytes = new Uint8Array(0);

function checkCompare(grant: Grant, compare: Compare): void {
  demand(covers(grant.read, compare));
}

function demand(allowed: boolean): void {
  if (!allowed) throw rpcError("permissionDenied");
}
