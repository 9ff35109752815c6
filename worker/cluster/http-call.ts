/**
 * The small unary calls of etcd's JSON gateway as calls of a group (`call-group.ts`), so that a busy voter
 * gets them through its relays. Both directions are CBOR:
 *
 *   request   [method, path, headers, body or null]
 *   response  [status, headers, body], or the path of a long response, which doesn't travel in a group
 *
 * A long response to a write waits at the voter, where the edge fetches it from that path. One to a read is
 * dropped: its path is the request's own, to which the edge sends the read again, without relays.
 */
import type { Bytes } from "../../shared/base/bytes.ts";
import { decodeCbor, encodeCbor } from "../../shared/wire/cbor.ts";
import { TENANT_HEADER } from "../../shared/wire/tenant-header.ts";

/** A write has no idempotency key, so it must be neither merged nor repeated. */
export type HttpKind = "read" | "write";

/** The response to such a call on the direct route has the width of the voter's tree in this header. */
export const WIDTH_HEADER = "x-quorate-width";
/** The request has `CallGroup.callers` in this header. */
export const CALLERS_HEADER = "x-quorate-callers";
/** A request has this header if its caller is only a user of the store, and has no credential of the edge. */
export const USER_ONLY_HEADER = "x-quorate-user-only";
/** A request with a caller's own credentials has the caller's address in this header. */
export const ADDRESS_HEADER = "x-quorate-address";

/** The edge probes a voter at `/version` before each write. */
const READS = /^\/(version|v3\/(kv\/range|(kv\/)?lease\/timetolive))$/;
const WRITES = /^\/v3\/(kv\/(put|deleterange|txn)|lease\/grant|(kv\/)?lease\/revoke)$/;

/** Undefined if calls of this path always go straight to the voter. */
export function httpKindOf(path: string): HttpKind | undefined {
  if (READS.test(path)) return "read";
  return WRITES.test(path) ? "write" : undefined;
}

/** The credentials are among the headers, so equal bytes have equal rights. */
export function packRequest(path: string, { method, headers, body }: RequestInit): Bytes {
  return encodeCbor([method ?? "GET", path, [...new Headers(headers)], body ?? null]);
}

export function unpackRequest(packed: Bytes): [path: string, init: RequestInit] {
  type Packed = [string, string, [string, string][], Uint8Array<ArrayBuffer> | null];
  const [method, path, headers, body] = decodeCbor(packed) as Packed;
  return [path, { method, headers, body }];
}

/** Returns a packed request as it would be without its tenant's name. */
export function withoutTenant(packed: Bytes): Bytes {
  const fields = decodeCbor(packed);
  if (!Array.isArray(fields) || !Array.isArray(fields[2])) return packed;
  const headers = fields[2] as [string, string][];
  fields[2] = headers.filter(([name]) => name !== TENANT_HEADER);
  return encodeCbor(fields);
}

export async function packResponse(response: Response | string): Promise<Bytes> {
  if (typeof response === "string") return encodeCbor(response);
  const body = new Uint8Array(await response.arrayBuffer());
  return encodeCbor([response.status, [...response.headers], body]);
}

export function unpackResponse(packed: Bytes): Response | string {
  type Packed = [number, [string, string][], Uint8Array<ArrayBuffer>] | string;
  const item = decodeCbor(packed) as Packed;
  return typeof item === "string"
    ? item
    : new Response(item[2], { status: item[0], headers: item[1] });
}
