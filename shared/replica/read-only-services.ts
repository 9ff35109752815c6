/** A member's `Services` that serve reads, and reject everything else. */
import { RpcError } from "../api/errors.ts";
import { refusedRequests } from "../peer/interceptor.ts";
import type { KvService, Services, StreamService, WatchService } from "../peer/services.ts";

function refuseAtReplica(): never {
  const text = "a replica serves only ranges and watches: send this to a member";
  throw new RpcError("unimplemented", text, { code: "unsupported" });
}

export function readOnlyServices(
  served: {
    readonly range?: KvService["range"];
    readonly txn?: KvService["txn"];
    readonly openWatch: WatchService["open"];
    readonly streams: StreamService;
  },
  refuse: () => never = refuseAtReplica,
): Services {
  return {
    // No write starts here, so none needs a deduplication floor.
    appliedIndex: 0,
    kv: {
      ...refusedRequests("kv", refuse),
      // Only members know when a lease expires.
      range: (query, ...rest) =>
        query.withExpiries === true ? refuse() : (served.range ?? refuse)(query, ...rest),
      txn: served.txn ?? refuse,
    },
    watch: { open: served.openWatch },
    streams: served.streams,
    lease: refusedRequests("lease", refuse),
    cluster: {
      ...refusedRequests("cluster", refuse),
      isLearner: () => false,
      isJoining: () => false,
    },
    maintenance: refusedRequests("maintenance", refuse),
    // The edge has already authorized the callers.
    auth: { ...refusedRequests("auth", refuse), isEnabled: false, opens: () => true },
  };
}
