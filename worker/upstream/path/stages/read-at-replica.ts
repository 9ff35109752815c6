/**
 * The stage that sends a read to the nearest replica that covers all of it. If the replica refuses, fails
 * or is slow, the stage declines, and the members serve the read in the time that is left.
 */
import { assert } from "../../../../shared/base/assert.ts";
import { RpcError } from "../../../../shared/api/errors.ts";
import { pointReadsOf } from "../../../../shared/replica/point-reads.ts";
import type { LinkRequestOf } from "../../../../shared/wire/link.ts";
import type { LinkResponse, LinkWelcome } from "../../../../shared/wire/link.ts";
import type { Served } from "../../../http/response-headers.ts";
import type { Reply } from "../../members/member-caller.ts";
import type { Member } from "../../members/members.ts";
import { partsOfName, type FollowedRanges } from "../../replicas/followed-ranges.ts";
import { DECLINED, timeLeft } from "../call.ts";
import type { Call, Declined, Responded, Stage } from "../call.ts";

type Read = LinkRequestOf<"range" | "txn">;

export const readAtReplica: Stage = (call) => {
  const { route } = call;
  const { request } = call.frame;
  if (request.method !== "range" && request.method !== "txn") return DECLINED;
  const { followed } = route.config;
  if (followed === undefined || route.entry.replicas === "none" || call.isRetry) return DECLINED;
  const readIn = (region: string | undefined): ReturnType<Stage> => {
    const replica = replicaFor(request, region, followed, call);
    return replica === undefined ? DECLINED : read(replica, followed, call);
  };
  if (route.entry.region === "request") return readIn(route.region);
  // Finding the isolate's region may take probes, so only a read that replicas cover asks for it.
  if (replicaFor(request, undefined, followed, call) === undefined) return DECLINED;
  // A replica without a region would be one for the whole world.
  return route
    .findRegion(timeLeft(call) / 4)
    .then((region) => (region === undefined ? DECLINED : readIn(region)));
};

/** Whether the call is a range that a replica in its request's region may serve. */
export function isReplicatedRange(call: Call): boolean {
  const { request } = call.frame;
  const { config, region } = call.route;
  if (request.method !== "range" || config.followed === undefined) return false;
  return replicaFor(request, region, config.followed, call) !== undefined;
}

/** Returns the replica of this region that may serve the read, unless it has failed lately. */
function replicaFor(
  { op, serializable }: Read,
  region: string | undefined,
  followed: FollowedRanges,
  { route: { config, entry } }: Call,
): Member | undefined {
  // Only members know the keys' expiries.
  if (op.kind === "range" && op.withExpiries === true) return undefined;
  const ranges = op.kind === "range" ? [op] : (pointReadsOf(op) ?? []);
  const [replica, ...others] = ranges.map((range) => followed.replicaFor(range, region));
  if (replica === undefined || others.some((other) => other !== replica)) return undefined;
  if (followed.isResting(replica.name, config.platform.now())) return undefined;
  if (serializable || entry.replicas === "all") return replica;
  const isLeased = config.settings.readLeases.includes(partsOfName(replica.name)?.range ?? "");
  return isLeased ? undefined : replica;
}

function read(replica: Member, followed: FollowedRanges, call: Call): ReturnType<Stage> {
  const { platform, settings } = call.route.config;
  const milliseconds = Math.min(followed.waitMilliseconds, timeLeft(call) / 2);
  const reading = call.transport.readReplica(replica, call, milliseconds);
  if (!(reading instanceof Promise)) return reading;
  return reading.then(
    (reply) => accept(reply, call),
    (error: unknown) => {
      // The caller has canceled, so there is no need to ask the members.
      if (call.signal?.aborted === true) throw error;
      // A caller's unusually short timeout says nothing about the replica.
      const isLate = error instanceof RpcError && error.status === "deadlineExceeded";
      const patience = Math.min(followed.waitMilliseconds, settings.timeoutMilliseconds / 4);
      if (!isLate || milliseconds >= patience) followed.failed(replica.name, error, platform.now());
      return DECLINED;
    },
  );
}

function accept({ response, welcome }: Reply, call: Call): Responded | Declined {
  if (welcome === undefined) return DECLINED;
  const { clusterId } = welcome;
  if (call.clusterId !== undefined && call.clusterId !== clusterId) return DECLINED;
  return { kind: "responded", response, clusterId, replica: servedBy(welcome, response) };
}

function servedBy(welcome: LinkWelcome, response: LinkResponse): Served {
  assert(welcome.server === "member", "a replica gives its incarnation as its member id");
  const { clusterId, memberId } = welcome;
  // A transaction's response has no age: the edge sends only linearizable ones.
  const { ageMilliseconds, byLease } =
    response.method === "range" ? response : { ageMilliseconds: 0, byLease: false };
  const by = `replica ${memberId.toString(16)}${byLease === true ? " by lease" : ""}`;
  return { ...response.header, clusterId, by, ageMilliseconds };
}
