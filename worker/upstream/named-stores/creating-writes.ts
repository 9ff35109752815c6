/** Decides which requests create a missing store: those that may add data. A delete has nothing to delete. */
import { itemLimit } from "../../../shared/api/request-items.ts";
import { textOf } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { RESTORE_PATH } from "../../../shared/peer/backup/restore-protocol.ts";
import { batchParts } from "../../../shared/peer/link/batch-parts.ts";
import { plainPath } from "../../../shared/peer/proto/gateway-paths.ts";
import type { Op } from "../../../shared/wire/command.ts";
import { isEmptyTxn } from "../../../shared/wire/is-empty-txn.ts";
import { isLinkWrite } from "../../../shared/wire/link.ts";
import type { LinkCallFrame } from "../../../shared/wire/link.ts";

const GATEWAY_WRITES =
  /^\/v3\/(kv\/put|lease\/grant|lock\/lock|election\/campaign|auth\/(user|role)\/add)$/;

/** A field's name may also be spelled with escapes. */
const PUT_IN_JSON = /request_?put|\\u/i;

/** `route` is undefined for the link. */
export function isCreatingRequest(route: string | undefined, body: Bytes): boolean {
  if (route === undefined) return isCreatingBatch(body);
  const path = plainPath(route);
  if (path === "/v3/kv/txn") return PUT_IN_JSON.test(textOf(body));
  return path === RESTORE_PATH || GATEWAY_WRITES.test(path);
}

/** A call with more items than the default limit stays undecoded. A raised limit may admit it, so it counts. */
function isCreatingBatch(batch: Bytes): boolean {
  for (const { frames, refused } of batchParts(batch, itemLimit())) {
    if (refused.length > 0 || frames.some(isCreatingFrame)) return true;
  }
  return false;
}

/** Inspects a batch that the edge has bounded. A call that this release doesn't know creates nothing. */
export function hasCreatingFrame(batch: Bytes): boolean {
  const parts = [...batchParts(batch, { ...itemLimit(), itemsMax: Infinity })];
  return parts.some(({ frames }) => frames.some(isCreatingFrame));
}

export function isCreatingFrame(frame: LinkCallFrame): boolean {
  // Only a store that exists runs functions.
  if (frame.kind === "subscribe") return true;
  if (frame.kind !== "call") return false;
  const { request } = frame;
  if (request.method === "txn") return hasPut(request.op);
  return (
    isLinkWrite(request) && !["deleteRange", "leaseRevoke", "compact"].includes(request.method)
  );
}

/** Whether it is the empty write with which a client fences or seals another (`send-order.ts`). */
export function isFence(frame: LinkCallFrame): boolean {
  if (frame.kind !== "call" || frame.request.method !== "txn") return false;
  const { op } = frame.request;
  return frame.identity !== undefined && isLinkWrite(frame.request) && isEmptyTxn(op);
}

function hasPut(op: Op): boolean {
  return op.kind === "put" || (op.kind === "txn" && [...op.success, ...op.failure].some(hasPut));
}
