/**
 * Puts a member's services behind its `StorageGuard`. Requests of all protocols pass here, so none is
 * served while the storage is in doubt, and any damage that one meets reaches the guard.
 */
import type { RpcError } from "../../api/errors.ts";
import type { Services } from "../services.ts";
import type { StorageGuard } from "./storage-guard.ts";

type Call<Args extends unknown[], Result> = (...args: Args) => Result;

export function guardServices(services: Services, guard: StorageGuard): Services {
  const { kv, lease, watch, cluster, maintenance, auth } = services;
  const read = guardCalls(guard, "none");
  const write = guardCalls(guard, "unknown");
  const keepAlive = read(lease.keepAlive.bind(lease));
  const memberList = read(cluster.memberList.bind(cluster));
  return {
    ...services,
    get appliedIndex() {
      return services.appliedIndex;
    },
    storage: guard,
    kv: {
      range: read(kv.range.bind(kv)),
      rangeStream: guardStream(guard, kv.rangeStream.bind(kv)),
      put: write(kv.put.bind(kv)),
      deleteRange: write(kv.deleteRange.bind(kv)),
      txn: write(kv.txn.bind(kv)),
      compact: write(kv.compact.bind(kv)),
    },
    lease: {
      grant: write(lease.grant.bind(lease)),
      revoke: write(lease.revoke.bind(lease)),
      // A renewal needs no disk.
      keepAlive: (ids, call) =>
        guard.state.kind === "stalled" ? lease.keepAlive(ids, call) : keepAlive(ids, call),
      timeToLive: read(lease.timeToLive.bind(lease)),
      leases: read(lease.leases.bind(lease)),
    },
    watch: {
      open(sink, call) {
        const refusal = guard.refusal();
        if (refusal !== undefined) throw refusal;
        return watch.open(sink, call);
      },
    },
    cluster: {
      // The member's own metrics list the members.
      memberList: (options, call) =>
        call.caller === "cluster" && !options.linearizable
          ? cluster.memberList(options, call)
          : memberList(options, call),
      memberAdd: write(cluster.memberAdd.bind(cluster)),
      memberRemove: write(cluster.memberRemove.bind(cluster)),
      memberUpdate: write(cluster.memberUpdate.bind(cluster)),
      memberPromote: write(cluster.memberPromote.bind(cluster)),
      memberChange: write(cluster.memberChange.bind(cluster)),
      clientUrls: () => cluster.clientUrls?.() ?? [],
      isLearner: () => cluster.isLearner(),
      // A refilling member knows no members either, but its refusals should say why.
      isJoining: () => guard.state.kind !== "refilling" && cluster.isJoining(),
    },
    maintenance: {
      // The status shows the progress of a repair.
      status: (call) => maintenance.status(call),
      alarm: write(maintenance.alarm.bind(maintenance)),
      hashKv: read(maintenance.hashKv.bind(maintenance)),
      hash: read(maintenance.hash.bind(maintenance)),
      defragment: read(maintenance.defragment.bind(maintenance)),
      snapshot: guardStream(guard, maintenance.snapshot.bind(maintenance)),
      downgrade: read(maintenance.downgrade.bind(maintenance)),
      moveLeader: write(maintenance.moveLeader.bind(maintenance)),
    },
    auth: {
      get isEnabled() {
        return auth.isEnabled;
      },
      opens: (caller) => auth.opens(caller),
      status: read(auth.status.bind(auth)),
      authenticate: read(auth.authenticate.bind(auth)),
      addUser: write(auth.addUser.bind(auth)),
      changePassword: write(auth.changePassword.bind(auth)),
      change: write(auth.change.bind(auth)),
      user: read(auth.user.bind(auth)),
      role: read(auth.role.bind(auth)),
      users: read(auth.users.bind(auth)),
      roles: read(auth.roles.bind(auth)),
    },
  };
}

/** Returns a wrapper for calls. `outcome` is that of a call that meets damage after it has begun. */
export function guardCalls(guard: StorageGuard, outcome: RpcError["outcome"]) {
  const failed = (error: unknown): never => {
    throw guard.explain(error, outcome);
  };
  return <Args extends unknown[], Result>(call: Call<Args, Promise<Result>>): typeof call =>
    (...args) => {
      const refusal = guard.refusal();
      if (refusal !== undefined) return Promise.reject(refusal);
      try {
        return call(...args).catch(failed);
      } catch (error) {
        return failed(error);
      }
    };
}

function guardStream<Args extends unknown[], Part>(
  guard: StorageGuard,
  open: Call<Args, AsyncIterable<Part>>,
): typeof open {
  return async function* (...args) {
    const refusal = guard.refusal();
    if (refusal !== undefined) throw refusal;
    try {
      yield* open(...args);
    } catch (error) {
      throw guard.explain(error, "none");
    }
  };
}
