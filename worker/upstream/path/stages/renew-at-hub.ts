/**
 * The stage that sends lease renewals through a lease hub, which merges those of many clients into one
 * message. The members confirm every renewal either way, so the stage declines if a hub can't be reached,
 * or if it serves another cluster.
 *
 * If a hub is late, a socket also sends the renewal to its own member, and the first response counts. That costs the
 * member one message. A renewal that timed out would cost it a new connection, and could cost the client its lease.
 * Other callers have no connection open, and would overload the members if they all went there directly.
 */
import { RpcError } from "../../../../shared/api/errors.ts";
import { LIMITS } from "../../../../shared/base/limits.ts";
import { limit, within } from "../../../../shared/base/time/timers.ts";
import { cancelledError } from "../../../../shared/transport/caller.ts";
import type { EdgeConfig } from "../../edge-config.ts";
import type { LeaseHubs } from "../../lease-hubs.ts";
import { DECLINED, timeLeft } from "../call.ts";
import type { Call, Declined, AttemptEnd, Responded, Stage } from "../call.ts";
import { ENTRY_POINTS } from "../entry-points.ts";

/** A hub responds within this time anywhere on earth, and the renewal of a lease of 10 s has three times as long. */
const HEDGE_MILLISECONDS = 1000;

export const renewAtHub: Stage = (call) => {
  const { route } = call;
  const { request } = call.frame;
  if (request.method !== "leaseKeepAlive" || !route.entry.hubs) return DECLINED;
  // More ids would fill a hub's message by themselves, and crowd out its other callers.
  const { ids } = request;
  if (ids.length === 0 || ids.length > LIMITS.leaseRenewIdsMax) return DECLINED;
  const { hubs } = route;
  if (hubs === undefined || !benefitsFromHubs(route.config)) return DECLINED;
  // Hubs call the members that the Worker's own settings name, but `openStore` may be given others.
  // So it can trust a hub only once a member has named its cluster.
  const mayDiffer = route.entry === ENTRY_POINTS.openStore;
  const clusterId = call.clusterId ?? (mayDiffer ? route.membersCluster : undefined);
  if (clusterId === undefined ? mayDiffer : clusterId === route.clusterWithoutHubs) return DECLINED;
  return hedged(renew(hubs, ids, { ...call, clusterId }), call);
};

/** Once the member has the renewal too, only a response of the hub replaces the member's, and its failure doesn't. */
function hedged(atHub: Promise<Responded | Declined>, call: Call): Promise<AttemptEnd | Declined> {
  const { transport } = call;
  if (transport.hedgeRenewal === undefined) return atHub;
  return new Promise((resolve, reject) => {
    let isHedged = false;
    const cancel = limit({ milliseconds: HEDGE_MILLISECONDS, schedule: transport.after }, () => {
      const atMember = transport.hedgeRenewal?.(call);
      isHedged = atMember !== undefined;
      void atMember?.then(resolve);
    });
    atHub.finally(cancel).then(
      (outcome) => {
        if (!isHedged || outcome.kind === "responded") resolve(outcome);
      },
      (error: RpcError) => {
        if (!isHedged) reject(error);
      },
    );
  });
}

function benefitsFromHubs({ store, voters, settings }: EdgeConfig): boolean {
  // A store that doesn't exist has no leases, and must get no hubs.
  if (store?.isReady === false) return false;
  // A lone voter confirms a renewal without a round of heartbeats. One hub in front of it would take
  // no more calls than the voter does, and would double their bill.
  return voters?.count !== 1 || settings.hubShards > 1;
}

async function renew(
  hubs: LeaseHubs,
  ids: readonly bigint[],
  call: Call,
): Promise<Responded | Declined> {
  const { route, signal } = call;
  const region = await route.findRegion(timeLeft(call) / 4);
  const abandoned = (isAborted: boolean): RpcError =>
    isAborted
      ? cancelledError({ write: false, cause: signal?.reason })
      : new RpcError("unavailable", "the lease hub did not respond in time: try again", {
          code: "unreachable",
        });
  const bounds = { milliseconds: timeLeft(call), signal };
  const renewal = await within(hubs.renew(ids, region), bounds, abandoned);
  if (renewal.kind === "unreachable") return DECLINED;
  const { header, ttlSeconds, clusterId } = renewal;
  if (call.clusterId !== undefined && clusterId !== undefined && clusterId !== call.clusterId) {
    route.clusterWithoutHubs = call.clusterId;
    return DECLINED;
  }
  const response = { method: "leaseKeepAlive", header, ttlSeconds } as const;
  return { kind: "responded", response, clusterId };
}
