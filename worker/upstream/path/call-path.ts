/**
 * The one path of a call through the edge. Every entry point translates its protocol into a `Call`,
 * and the outcome back. `entry-points.ts` lists the ways in which they differ.
 *
 *     once per call      1. authorize          `auth/gate.ts`
 *     once per attempt   2. create the store   if a write is the first of a named store
 *                        3. run a function     if the edge is in front of Node members
 *                        4. try a replica      if one covers the read
 *                        5. try a lease hub    if the call renews leases
 *                        6. hedge              if the read has a second member to go to
 *                        7. call a member      with the entry point's transport
 *
 * Nothing on the path retries, because only the owner of a write's idempotency key knows whether a
 * retry is safe. The owner is a link's client, and otherwise the edge (`retried-call.ts`). Authorization
 * precedes all attempts, since it charges the caller's limits and chooses the id of a tenant's new lease.
 */
import type { Call, Forwarded, AttemptEnd, Stage } from "./call.ts";
import { createStore } from "./stages/create-store.ts";
import { hedgeRead } from "./stages/hedge-read.ts";
import { readAtReplica } from "./stages/read-at-replica.ts";
import { renewAtHub } from "./stages/renew-at-hub.ts";
import { runFunction } from "./stages/run-function.ts";

const STAGES: readonly Stage[] = [createStore, runFunction, readAtReplica, renewAtHub, hedgeRead];

/**
 * Makes one attempt of an authorized call. A call that no stage takes reaches its transport
 * synchronously, so such calls keep their order.
 */
export function routeCall(call: Call, stages = STAGES): Forwarded | Promise<AttemptEnd> {
  for (const stage of stages) {
    const result = stage(call);
    if (!(result instanceof Promise)) continue;
    const later = stages.slice(stages.indexOf(stage) + 1);
    return result.then((outcome) =>
      outcome.kind === "declined" ? routeCall(call, later) : outcome,
    );
  }
  return call.transport.callMember(call);
}
