/**
 * Dispatches a link's requests to the member's services, and converts their errors. It knows
 * nothing of frames or sockets.
 */
import { messageOf } from "../../base/message-of.ts";
import { shortened } from "../../base/shortened.ts";
import { RpcError, rpcError } from "../../api/errors.ts";
import type { ErrorCode } from "../../api/errors.ts";
import { LimitError } from "../../api/limit-error.ts";
import { isLinkWrite, originOfRun } from "../../wire/link.ts";
import type { LinkResponse, LinkFailure, LinkRequest, LinkRequestOf } from "../../wire/link.ts";
import { learnerRefusal } from "../learner-rules.ts";
import { checkGet } from "../service/kv/read-bounds.ts";
import type { CallContext, FunctionService, Services } from "../services.ts";

/** Calls the service that `request` names. Rejects with whatever the service throws. */
export function performLinkCall(
  services: Services,
  request: LinkRequest,
  call: CallContext,
): Promise<LinkResponse> {
  if (services.relay !== undefined) return services.relay(request, call);
  const { kv, cluster, maintenance, busy } = services;
  const takesAnyState = request.method === "range" && request.serializable;
  const refusal = learnerRefusal(services, takesAnyState || request.method === "status");
  if (refusal !== undefined) return Promise.reject(refusal);
  switch (request.method) {
    case "range": {
      const { serializable, fresh, resultBytesMax } = request;
      return kv
        .range(request.op, { serializable, fresh, resultBytesMax }, call)
        .then((response) => {
          checkGet(response.kvs, resultBytesMax);
          return { method: "range", ...response, busyMilliseconds: busy?.read(call) };
        });
    }
    case "put":
      return kv
        .put(request.op, call)
        .then((response) => ({ method: "put", ...response, busyMilliseconds: busy?.read(call) }));
    case "deleteRange":
      return kv.deleteRange(request.op, call).then((response) => ({
        method: "deleteRange",
        ...response,
        busyMilliseconds: busy?.read(call),
      }));
    case "txn": {
      const { serializable, resultBytesMax } = request;
      return kv
        .txn(request.op, { serializable, resultBytesMax, isFromLink: true }, call)
        .then((response) => ({ method: "txn", ...response, busyMilliseconds: busy?.read(call) }));
    }
    case "compact": {
      const { revision, physical } = request;
      return kv
        .compact({ revision, physical }, call)
        .then((response) => ({ method: "compact", ...response }));
    }
    case "memberList":
      return cluster
        .memberList({ linearizable: request.linearizable }, call)
        .then((response) => ({ method: "memberList", ...response }));
    case "status":
      return maintenance.status(call).then((response) => ({ method: "status", ...response }));
    case "run":
      return runFunction(services, request, call);
    default:
      return performLeaseCall(services, request, call);
  }
}

const NO_FUNCTIONS =
  "this store has no functions: export withFunctions(functions) as PeerObject, or in front of Node members pass { functions } to the edge";

/** A function runs only once its predecessor is applied, because it must read what that has written. */
function runFunction(
  services: Services,
  request: LinkRequestOf<"run">,
  call: CallContext,
): Promise<LinkResponse> {
  const { functions, order } = services;
  if (functions === undefined)
    return Promise.reject(new RpcError("unimplemented", NO_FUNCTIONS, { code: "unsupported" }));
  const after = call.identity?.after;
  if (after !== undefined && order?.isRecorded(after) !== true) {
    return Promise.reject(rpcError("writeOutOfOrder"));
  }
  return functions.run(request, localPort(services, call, originOfRun(request)));
}

/** Returns the port of a function that runs beside this member, with its caller's credentials. */
function localPort(
  services: Services,
  call: CallContext,
  origin: CallContext["origin"],
): Parameters<FunctionService["run"]>[1] {
  const { caller, from, requireLeader, traceparent } = call;
  // The predecessor is applied. Its lane may be reused before the commit, which would be refused then.
  const identity = call.identity && { ...call.identity, after: undefined };
  const shared = { caller, from, origin, requireLeader, traceparent, onCancel: () => undefined };
  return {
    timeoutMilliseconds: call.timeoutMilliseconds,
    credentials: caller,
    call: (request, timeoutMilliseconds) =>
      isLinkWrite(request)
        ? performLinkCall(services, request, {
            ...shared,
            timeoutMilliseconds,
            identity,
            isLocalFunction: true,
          })
        : performLinkCall(services, withinSnapshot(request), { ...shared, timeoutMilliseconds }),
  };
}

/** This member has confirmed a run's revision with its first read, so later ones need no quorum. */
function withinSnapshot(request: LinkRequest): LinkRequest {
  if (request.method !== "range" && request.method !== "txn") return request;
  const reads = request.method === "range" ? [request.op] : request.op.success;
  const isPinned = reads.every((op) => op.kind === "range" && op.revision > 0);
  return isPinned ? { ...request, serializable: true } : request;
}

function performLeaseCall(
  { lease }: Services,
  request: Extract<LinkRequest, { method: `lease${string}` }>,
  call: CallContext,
): Promise<LinkResponse> {
  switch (request.method) {
    case "leaseGrant": {
      const { id, ttlSeconds } = request;
      return lease
        .grant({ id, ttlSeconds }, call)
        .then((response) => ({ method: "leaseGrant", ...response }));
    }
    case "leaseRevoke":
      return lease
        .revoke(request.id, call)
        .then((response) => ({ method: "leaseRevoke", ...response }));
    case "leaseKeepAlive":
      return lease
        .keepAlive(request.ids, call)
        .then((response) => ({ method: "leaseKeepAlive", ...response }));
    case "leaseTimeToLive":
      return lease
        .timeToLive({ id: request.id, keys: request.keys }, call)
        .then((response) => ({ method: "leaseTimeToLive", ...response }));
    case "leases":
      return lease
        .leases(call)
        .then(({ header, ids }) => ({ method: "leases", header, ids: [...ids] }));
  }
}

/**
 * Advice for errors whose text doesn't say what to do. Link clients match errors by code, so the
 * text is for people.
 */
const ADVICE: Partial<Record<ErrorCode, string>> = {
  noSpace: "delete keys; unless the store is serverless, then compact and disarm the alarm",
  duplicateKey: "a transaction writes each key once",
};

/**
 * Converts an error for the caller. Anything but an `RpcError` is a bug here, and leaves a write's
 * outcome unknown.
 *
 * `write` must be true if the failure may end a write that has begun. Otherwise the outcome is `none`, even if
 * the error's source couldn't tell a read from a write. Clients don't repeat a read whose outcome is unknown.
 */
export function linkFailure(error: unknown, write: boolean): LinkFailure {
  if (error instanceof RpcError) {
    if (!write && error.outcome === "unknown") return linkFailure(withoutEffect(error), false);
    const { code, outcome, pushbackMilliseconds } = error;
    // Users or roles changed while the call was in flight; a retry is authorized again.
    const isStale = code === "authOldRevision";
    // etcd's status for this error, Unknown, would say that a retry is not safe.
    const isBusy = code === "requestTooManyRequests";
    const status = isStale ? "unavailable" : isBusy ? "resourceExhausted" : error.status;
    const retryable = isStale || isBusy || error.retryable;
    const detail = error instanceof LimitError ? error.detail : undefined;
    const advice = code === undefined ? undefined : ADVICE[code];
    const message = [shortened(error.message), detail ?? advice]
      .filter((each) => each !== undefined)
      .join(": ");
    return { status, message, code, outcome, retryable, pushbackMilliseconds };
  }
  const message = shortened(messageOf(error));
  return {
    status: "internal",
    message: `the member failed: ${message}`,
    code: "internal",
    outcome: write ? "unknown" : "none",
    retryable: false,
  };
}

function withoutEffect({ status, message, code, pushbackMilliseconds }: RpcError): RpcError {
  return new RpcError(status, message, { code, pushbackMilliseconds });
}
