/**
 * The edge's client to the members. It lives for one request, because no socket may outlive its
 * request in a Worker. Calls are POSTs that fail over to the next member; writes carry an
 * idempotency key, so they apply once. Slow reads are hedged (`hedge.ts`), and watches use a
 * WebSocket. If a replica covers the range, reads and watches try it first
 * (`replica-router.ts`).
 *
 * A watch may reconnect many times, but Cloudflare limits the subrequests of one request, and
 * beyond that limit every dial fails. So after too many consecutive dials the watch ends with an
 * error, and its reader resumes in a new request.
 */
import { isOverloaded } from "../../shared/base/cloudflare-errors.ts";
import type {
  CallOptions,
  Caller,
  WatchHandle,
  WatchListener,
} from "../../shared/sdk/client/transport/caller.ts";
import { backoff } from "../../shared/sdk/client/transport/retry-loop.ts";
import { heard, type LinkCaller } from "../../shared/sdk/client/transport/link-caller.ts";
import { isEndpointFailure, mayRepeat } from "../../shared/sdk/client/transport/caller.ts";
import { Connection } from "../../shared/sdk/client/connection.ts";
import { SessionMark } from "../../shared/sdk/client/consistency.ts";
import { pause } from "../../shared/sdk/client/platform.ts";
import type { ClientPlatform, Endpoint, SocketLike } from "../../shared/sdk/client/platform.ts";
import { KeySpace } from "../../shared/sdk/client/keys.ts";
import { LeaseKeeper } from "../../shared/sdk/client/lease.ts";
import { Store } from "../../shared/sdk/client/store.ts";
import { relayedBytes } from "../../shared/sdk/client/values.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import { RpcError, rpcError } from "../../shared/api/errors.ts";
import type {
  LinkResponse,
  LinkResponseOf,
  LinkMethod,
  LinkRequest,
  LinkRequestOf,
  WatchCreate,
  LinkWelcome,
} from "../../shared/wire/link.ts";
import type { EdgeConfig } from "./edge-config.ts";
import { Gate } from "../auth/gate.ts";
import type { Grant } from "../auth/grant.ts";
import type { Arrival } from "../auth/caller-limits.ts";
import { lanesFor, relayTenant } from "../auth/scoped-identity.ts";
import { MemberCaller } from "./members/member-caller.ts";
import { ReplicaRouter } from "./replicas/replica-router.ts";
import { servedBy } from "../http/response-headers.ts";
import type { Served } from "../http/response-headers.ts";
import { membersAs, type Members } from "./members/members.ts";
import { HEDGE_LOSSES_MAX } from "./members/hedge.ts";

/**
 * Consecutive sockets that one edge request opens for its watch: over a minute's worth, and fewer
 * than the 50 subrequests of the smallest plan. The count restarts after this long a pause.
 */
export const EDGE_DIALS_MAX = 40;
const EDGE_DIALS_APART_MILLISECONDS = 10_000;
/** The hedges of one request, which count as subrequests too. */
const HEDGES_MAX = 4;

/** What the edge knows of where a request comes from. */
export interface RequestOrigin {
  readonly region?: string | undefined;
  readonly arrival?: Arrival | undefined;
  /** The request's trace context, which is forwarded to the members. */
  readonly traceparent?: string | undefined;
}

export class Upstream implements Caller {
  readonly platform: ClientPlatform;
  readonly #config: EdgeConfig;
  /** The store's members, as this request's tenant calls them. */
  readonly members: Members;
  readonly gate: Gate;
  readonly origin: RequestOrigin;
  readonly #client: MemberCaller;
  #link: LinkCaller | undefined;
  /** Metadata of the last response. */
  served: Served | undefined;
  #welcome: LinkWelcome | undefined;
  #demandedCluster: bigint | undefined;
  #hedgesLeft = HEDGES_MAX;
  readonly #replicas: ReplicaRouter | undefined;
  /** The number of dials in quick succession, and the time of the last one. */
  #dialsInARow = 0;
  #dialledAt = Number.NEGATIVE_INFINITY;

  /** `grant` authorizes every call; without one, all calls are denied. */
  constructor(config: EdgeConfig, grant: Grant | undefined, origin: RequestOrigin = {}) {
    this.#config = config;
    this.gate = new Gate(config, grant, origin.arrival);
    this.origin = origin;
    this.platform = config.platform;
    const isServerless = config.voters !== undefined;
    this.members = isServerless ? membersAs(relayTenant(grant), config.members) : config.members;
    const { platform, settings, followed } = config;
    const lanes = lanesFor(grant, config.lanes);
    this.#client = new MemberCaller(
      { members: this.members, lanes, platform, settings },
      {
        dial: (endpoint) => this.#dial(endpoint),
        onWelcome: (welcome) => {
          this.#welcome = welcome;
        },
      },
    );
    this.#replicas = followed && new ReplicaRouter(followed, this.#client, origin.region);
  }

  async call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    options: CallOptions = {},
  ): Promise<LinkResponseOf<Method>> {
    const { request: authorized, review } = this.gate.admit(request as LinkRequest);
    options = { ...options, traceparent: options.traceparent ?? this.origin.traceparent };
    if (this.#replicas !== undefined && (isRange(authorized) || authorized.method === "txn")) {
      const { timeoutMilliseconds = this.#client.timeoutMilliseconds } = options;
      const deadline = this.platform.now() + timeoutMilliseconds;
      const near = await this.#replicas.read(authorized, options, this.#demandedCluster);
      if (near !== undefined) {
        this.served = near.served;
        const response: unknown = near.response;
        return response as LinkResponseOf<Method>;
      }
      const rest = Math.max(1, deadline - this.platform.now());
      options = { ...options, timeoutMilliseconds: rest };
    }
    let response: LinkResponseOf<Method>;
    try {
      // Authorization doesn't change the method.
      const answered = isRange(authorized)
        ? await this.#read(authorized, options)
        : await this.#client.call(authorized as LinkRequestOf<Method>, options);
      response = answered as LinkResponseOf<Method>;
    } finally {
      this.#checkCluster();
    }
    const { header, ageMilliseconds } = response as LinkResponse & { ageMilliseconds?: number };
    // Only a read can be stale.
    const age = response.method === "range" ? ageMilliseconds : 0;
    if (this.#welcome !== undefined) this.served = servedBy(this.#welcome, header, age);
    const visible: unknown = review?.(response as LinkResponse) ?? response;
    return visible as LinkResponseOf<Method>;
  }

  /**
   * A hedged read. If the first member fails, or neither responds within its share of the timeout,
   * the read fails over.
   */
  async #read(request: Range, options: CallOptions): Promise<LinkResponseOf<"range">> {
    const { hedges } = this.#config;
    const { members } = this;
    if (hedges === undefined || members.count < 2 || this.#hedgesLeft === 0)
      return this.#client.call(request, options);
    const { signal, timeoutMilliseconds = this.#client.timeoutMilliseconds } = options;
    const deadline = this.platform.now() + timeoutMilliseconds;
    const rest = (): number => Math.max(1, deadline - this.platform.now());
    const locating = members.locate?.(timeoutMilliseconds);
    if (locating !== undefined) await locating;
    const asked = members.current;
    const next = members.at(1);
    const how = { traceparent: options.traceparent, requireLeader: true };
    try {
      const { response: reply, losses } = await hedges.read({
        signal,
        milliseconds: rest() / members.count,
        first: (aborter) =>
          this.#client.send(asked, request, { ...how, timeoutMilliseconds, signal, aborter }),
        second: (aborter) => {
          this.#hedgesLeft -= 1;
          const bounds = { timeoutMilliseconds: rest(), signal: aborter.signal };
          return this.#client.send(next, request, { ...how, ...bounds });
        },
      });
      if (losses >= HEDGE_LOSSES_MAX) members.leave(asked);
      if (reply.welcome !== undefined) heard(this.#client.options, reply.welcome);
      return reply.response;
    } catch (error) {
      if (signal?.aborted === true || isOverloaded(error)) throw error;
      if (isEndpointFailure(error)) members.leave(asked, error);
      else if (!mayRepeat(error)) throw error;
      return this.#client.call(request, { ...options, timeoutMilliseconds: rest() });
    }
  }

  /**
   * Rejects responses from any other cluster, because the caller's session token holds a revision
   * of this one.
   */
  demandCluster(clusterId: bigint): void {
    this.#demandedCluster = clusterId;
  }

  #checkCluster(): void {
    const demanded = this.#demandedCluster;
    if (demanded === undefined || this.#welcome === undefined) return;
    if (this.#welcome.clusterId !== demanded) throw rpcError("clusterIdMismatch");
  }

  async watch(create: WatchCreate, listener: WatchListener): Promise<WatchHandle> {
    // A request counts as one watch, however often it reconnects.
    this.gate.releaseWatches();
    this.gate.admitWatch(create);
    const replicas = this.#replicas;
    const near = await replicas?.watch(create, {
      ...listener,
      response: (response) => {
        // The store is known before the first event gets its id, and no successor resumes the watch.
        if (response.created) this.#config.store?.servedFrom(replicas.cluster);
        listener.response(response);
      },
    });
    if (near !== undefined) return near;
    this.#link ??= this.#client.openLink(this.#config.members);
    return this.#link.watch(create, listener, this.origin.traceparent);
  }

  /** Backs off while no member responds, so that one request's dials can outlast an outage. */
  async #dial(endpoint: Endpoint): Promise<SocketLike> {
    const now = this.platform.now();
    const isNewOutage = now - this.#dialledAt > EDGE_DIALS_APART_MILLISECONDS;
    if (isNewOutage) this.#dialsInARow = 0;
    if (this.#dialsInARow >= EDGE_DIALS_MAX) {
      const text = "this request has reconnected too often: resume after the last event";
      throw new RpcError("resourceExhausted", text);
    }
    this.#dialsInARow += 1;
    this.#dialledAt = now;
    const rounds = Math.floor((this.#dialsInARow - 1) / this.#config.members.count);
    if (rounds > 0) await pause(backoff(rounds, this.platform.random()));
    return endpoint.dial();
  }

  close(): void {
    this.gate.close();
    this.#link?.close();
    this.#replicas?.close();
  }
}

type Range = LinkRequestOf<"range">;

function isRange(request: { readonly method: LinkMethod }): request is Range {
  return request.method === "range";
}

/** Wraps an upstream in a `Store` with byte values. */
export function storeOver(upstream: Caller & { readonly platform: ClientPlatform }): Store<Bytes> {
  const core = {
    caller: upstream,
    leases: new LeaseKeeper(upstream, upstream.platform),
    session: new SessionMark(),
    endpoints: new Connection(),
  };
  return new Store(core, { space: new KeySpace(), codec: relayedBytes });
}
