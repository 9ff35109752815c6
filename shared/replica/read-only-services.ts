/** A member's `Services` that serve reads, and reject everything else. */
import { RpcError } from "../api/errors.ts";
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
      // Only members know when a lease expires.
      range: (query, ...rest) =>
        query.withExpiries === true ? refuse() : (served.range ?? refuse)(query, ...rest),
      rangeStream: refuse,
      put: refuse,
      deleteRange: refuse,
      txn: served.txn ?? refuse,
      compact: refuse,
    },
    watch: { open: served.openWatch },
    streams: served.streams,
    lease: { grant: refuse, revoke: refuse, keepAlive: refuse, timeToLive: refuse, leases: refuse },
    cluster: {
      isLearner: () => false,
      isJoining: () => false,
      memberList: refuse,
      memberAdd: refuse,
      memberRemove: refuse,
      memberUpdate: refuse,
      memberPromote: refuse,
      memberChange: refuse,
    },
    maintenance: {
      alarm: refuse,
      status: refuse,
      hashKv: refuse,
      hash: refuse,
      defragment: refuse,
      snapshot: refuse,
      downgrade: refuse,
      moveLeader: refuse,
    },
    // The edge has already authorized the callers.
    auth: {
      isEnabled: false,
      opens: () => true,
      status: refuse,
      authenticate: refuse,
      addUser: refuse,
      changePassword: refuse,
      change: refuse,
      user: refuse,
      role: refuse,
      users: refuse,
      roles: refuse,
    },
  };
}
