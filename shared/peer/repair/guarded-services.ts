/**
 * Puts a member's services behind its `StorageGuard`. Requests of all protocols pass here, so none is
 * served while the storage is in doubt, and any damage that one meets reaches the guard.
 */
import type { RpcError } from "../../api/errors.ts";
import type { CallWrapper, Interceptor, StreamWrapper } from "../interceptor.ts";
import type { StallGuard } from "../stall/stall-guard.ts";
import type { StorageGuard } from "./storage-guard.ts";

export function guarding(guard: StorageGuard, stall: StallGuard): Interceptor {
  const read = guardCalls(guard, "none", stall);
  return {
    every: { read, write: guardCalls(guard, "unknown", stall), stream: guardStreams(guard, stall) },
    // A renewal needs no disk, so a stall doesn't concern it.
    lease: { keepAlive: guardCalls(guard, "none") },
    watch: {
      open: (next) => (sink, call) => {
        const refusal = guard.refusal() ?? stall.refusal;
        if (refusal !== undefined) throw refusal;
        return next(sink, call);
      },
    },
    cluster: {
      memberList(next) {
        const guarded = read(next);
        // The member's own metrics list the members.
        return (options, call) =>
          call.caller === "cluster" && !options.linearizable
            ? next(options, call)
            : guarded(options, call);
      },
      // A refilling member knows no members either, but its refusals should say why.
      isJoining: (next) => () => guard.state.kind !== "refilling" && next(),
    },
    // The status shows the progress of a repair, so it is never refused.
    maintenance: { status: (next) => next },
  };
}

/** Returns a wrapper for calls. `outcome` is that of a call that meets damage after it has begun. */
export function guardCalls(
  guard: StorageGuard,
  outcome: RpcError["outcome"],
  stall?: StallGuard,
): CallWrapper {
  const failed = (error: unknown): never => {
    throw guard.explain(error, outcome);
  };
  return (call) =>
    function guarded(...args): ReturnType<typeof call> {
      const refusal = guard.refusal() ?? stall?.refusal;
      if (refusal !== undefined) {
        return guard.grace()?.then(() => guarded(...args)) ?? Promise.reject(refusal);
      }
      try {
        return call(...args).catch(failed);
      } catch (error) {
        return failed(error);
      }
    };
}

function guardStreams(guard: StorageGuard, stall: StallGuard): StreamWrapper {
  return (open) =>
    async function* (...args) {
      const refusal = guard.refusal() ?? stall.refusal;
      if (refusal !== undefined) throw refusal;
      try {
        yield* open(...args);
      } catch (error) {
        throw guard.explain(error, "none");
      }
    };
}
