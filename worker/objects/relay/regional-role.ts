/**
 * The role of a regional relay or a trunk (`cluster/regional-tiers.ts`): it hosts a `WindowReplica` while it
 * has sockets or readers. It stores nothing, and without them it holds no timer and no socket.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { assert } from "../../../shared/base/assert.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type { ReplicaTiming } from "../../../shared/replica/replica-host.ts";
import { WindowReplica } from "../../../shared/replica/window-replica.ts";
import { ResponseError } from "../../../shared/transport/unary-call.ts";
import type { LinkWelcome } from "../../../shared/wire/link.ts";
import type { CallGroup, GroupPart } from "../../cluster/call-group.ts";
import { routeOf } from "../../cluster/object-url.ts";
import { fullResponse, regionalName, trunkOf } from "../../cluster/regional-tiers.ts";
import type { RegionalPlace } from "../../cluster/regional-tiers.ts";
import { GONE } from "../../cluster/store-entry.ts";
import { RELAY_CACHES } from "../../host/isolate-budget.ts";
import { acceptLink } from "../../host/link/durable-link.ts";
import { serveGroup } from "../../host/link/unary-link.ts";
import { ObjectGateway } from "../../host/routes/object-gateway.ts";
import { Occupancy, RELAY_SOCKETS_MAX } from "../../host/link/occupancy.ts";
import type { LinkNode } from "../../host/link/socket-link.ts";
import { HttpError } from "../../http/problem.ts";
import { NO_FENCE } from "../../sql/fence.ts";
import type { EdgeConfig } from "../../upstream/edge-config.ts";
import { objectMember, type Member } from "../../upstream/members/members.ts";
import { followerConfig } from "../../upstream/named-stores/store-config.ts";
import { FollowerUpstream } from "../follower-upstream.ts";
import { Role, type RoleParts } from "../role.ts";
import { CallForwarder } from "./call-forwarder.ts";

/** The link's own pings find a dead socket without waking the voter, so the feed probes it rarely. */
const TIMING: ReplicaTiming = {
  askMilliseconds: 300_000,
  silenceMillisecondsMax: 900_000,
  noteMilliseconds: 0,
};
/** How often a relay checks whether it is still needed. */
const REVIEW_MILLISECONDS = 10_000;
/** A relay that has had few sockets for half an hour closes them, and they fill lower tiers. */
const SPARSE_SOCKETS = RELAY_SOCKETS_MAX / 10;
const SPARSE_REVIEWS = 180;

const REPLACED = "the store was replaced";
const DELETED = "the store was deleted";

/** The state of a relay from its first caller until it is idle, or has lost the store. */
interface Run {
  readonly replica: WindowReplica;
  gateway?: ObjectGateway;
  wasCalled: boolean;
  sparseReviews: number;
  cancelReview?: () => void;
}

export class RegionalRole extends Role {
  protected readonly refusal = "the object is a regional relay";
  readonly #parts: RoleParts;
  readonly #config: EdgeConfig;
  readonly #place: RegionalPlace;
  /** Undefined for a trunk, which takes every relay's feed. */
  readonly #occupancy: Occupancy | undefined;
  /** Undefined while the relay is idle. Only the current run has sockets, a feed and a review timer. */
  #run: Run | undefined;

  constructor(parts: RoleParts, cluster: string, place: RegionalPlace) {
    super();
    this.#parts = parts;
    this.#config = followerConfig(parts.env, cluster);
    this.#place = place;
    if (place.kind === "relay") this.#occupancy = new Occupancy(parts.room, RELAY_SOCKETS_MAX);
  }

  /** Accepts a link's socket or a watch of the gateway, once the relay follows the store. */
  override async fetch(request: Request): Promise<Response> {
    const run = this.#use();
    await run.replica.whenFollowing();
    const node = this.#nodeOf(run);
    if (node === undefined) throw new HttpError(503, "the relay can't follow the store");
    const occupancy = this.#occupancy;
    if (occupancy?.isFull === true) return fullResponse();
    const { room } = this.#parts;
    const route = routeOf(request);
    if (route === undefined) return acceptLink(node, room, { respondsToPings: true, occupancy });
    run.gateway ??= new ObjectGateway(node, room);
    return run.gateway.fetch(request, route);
  }

  /** Serves reads. It declines them until it follows the store. */
  override linkGroup(group: CallGroup): Promise<GroupPart> | undefined {
    const node = this.#nodeOf(this.#use());
    this.#occupancy?.countCall();
    if (node === undefined) return undefined;
    const news = () => ({ load: this.#occupancy?.load });
    return serveGroup(node, group, this.#parts.room.timers, news);
  }

  /** A relay serves nothing as current that a voter hasn't confirmed, so it needs no fence. */
  #nodeOf(run: Run): LinkNode | undefined {
    const { clusterId, services, isFollowing } = run.replica;
    if (clusterId === undefined || !isFollowing) return undefined;
    return { clusterId, memberId: undefined, peer: { services }, fence: NO_FENCE };
  }

  #use(): Run {
    this.#run ??= this.#start();
    this.#run.wasCalled = true;
    return this.#run;
  }

  #start(): Run {
    const { room, report } = this.#parts;
    const upstream = new FollowerUpstream(this.#config, room.timers);
    const heard = ({ clusterId }: LinkWelcome): void => {
      if (replica.clusterId === undefined || replica.clusterId === clusterId) return;
      this.#end(run, REPLACED);
      throw new RpcError("unavailable", REPLACED, { code: "unreachable", outcome: "unknown" });
    };
    const { timeoutMilliseconds } = this.#config.settings;
    const calls = new CallForwarder({ upstream, timers: room.timers, timeoutMilliseconds, heard });
    // The clients connect again, and the edge leads them to the store's successor.
    const failed = (error: unknown): never => {
      if (!(error instanceof ResponseError) || error.httpStatus !== GONE) throw error;
      this.#end(run, DELETED);
      throw new RpcError("unavailable", DELETED, { code: "unreachable" });
    };
    const follower = upstream.followerOptions(report, this.#trunk());
    const replica: WindowReplica = new WindowReplica({
      ...follower,
      openSource: (welcomed) => {
        // A feed that has broken doesn't tell whether its store was deleted, but a call does.
        const isNamed = this.#config.voters?.objects.named !== undefined;
        if (isNamed && replica.clusterId !== undefined) callStatus(replica);
        return follower.openSource(welcomed);
      },
      budget: RELAY_CACHES,
      timing: TIMING,
      forward: (request, call) => calls.forward(request, call).catch(failed),
      appliedIndex: () => upstream.appliedIndex,
      isReadOnlyFunction: (name) => this.#parts.app?.isReadOnly(name) === true,
      fatal: (error) => this.#end(run, messageOf(error)),
    });
    const run: Run = { replica, wasCalled: true, sparseReviews: 0 };
    replica.start();
    this.#reviewLater(run, 0);
    return run;
  }

  #trunk(): Member | undefined {
    const trunk = trunkOf(this.#place);
    const objects = this.#config.voters?.objects;
    if (trunk === undefined || objects === undefined) return undefined;
    return objectMember(regionalName(objects.cluster, trunk), () => objects.stubInRegion(trunk));
  }

  #reviewLater(run: Run, lastRevision: number): void {
    const { room } = this.#parts;
    run.cancelReview = room.timers.after(REVIEW_MILLISECONDS, () => {
      assert(this.#run === run, "a run that has ended is not reviewed");
      const isSparse = this.#occupancy?.load === "quiet" && room.size < SPARSE_SOCKETS;
      run.sparseReviews = isSparse ? run.sparseReviews + 1 : 0;
      if (room.size === 0 && !run.wasCalled) return this.#end(run, "the relay is idle");
      if (run.sparseReviews > SPARSE_REVIEWS) return this.#end(run, "the relay is not needed");
      run.wasCalled = false;
      run.replica.trim();
      const { state } = run.replica;
      // Clients take the floors of their idempotency keys from the applied index, so it must stay recent.
      if (state.store.revision > lastRevision) callStatus(run.replica);
      this.#reviewLater(run, state.store.revision);
    });
  }

  #end(run: Run, reason: string): void {
    if (this.#run !== run) return;
    this.#run = undefined;
    run.cancelReview?.();
    run.replica.stop();
    this.#parts.room.endAll(reason);
  }
}

/** Makes a call for what its handshake or its failure tells the relay. */
function callStatus({ services }: WindowReplica): void {
  services.relay?.({ method: "status" }, OWN_CALL).catch(() => undefined);
}
