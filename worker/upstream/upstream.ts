/**
 * One request's client of the store, for the HTTP API and for service bindings. It lives for one request,
 * because no socket may outlive its request in a Worker. It authorizes each call and sends it down the call
 * path (`path/call-path.ts`). A watch uses a WebSocket, to a replica if one covers its range.
 *
 * A watch may reconnect many times, but Cloudflare limits the subrequests of one request, and
 * beyond that limit every dial fails. So after too many consecutive dials the watch ends with an
 * error, and its reader resumes in a new request.
 */
import { pause } from "../../shared/base/time/timers.ts";
import type { Caller, WatchHandle, WatchListener } from "../../shared/transport/caller.ts";
import { backoff, type SendOptions } from "../../shared/transport/retry-loop.ts";
import type { LinkCaller } from "../../shared/transport/link-caller.ts";
import { Connection } from "../../shared/transport/connection.ts";
import { SessionMark } from "../../shared/sdk/client/data/consistency.ts";
import type { ClientPlatform, Endpoint, SocketLike } from "../../shared/transport/platform.ts";
import { KeySpace } from "../../shared/sdk/client/data/keys.ts";
import { LeaseKeeper } from "../../shared/sdk/client/store/lease.ts";
import { Store } from "../../shared/sdk/client/store/store.ts";
import { forwardedBytes } from "../../shared/sdk/client/data/values.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import { RpcError, rpcError } from "../../shared/api/errors.ts";
import type {
  LinkResponseOf,
  LinkMethod,
  LinkRequest,
  LinkRequestOf,
  WatchCreate,
} from "../../shared/wire/link.ts";
import type { EdgeConfig } from "./edge-config.ts";
import { Gate } from "../auth/gate.ts";
import type { Grant } from "../auth/grant.ts";
import type { Arrival } from "../auth/caller-limits.ts";
import { servedBy, type Served } from "../http/response-headers.ts";
import { CallRoute, type RouteOptions } from "./path/call-route.ts";
import type { Responded } from "./path/call.ts";
import { ENTRY_POINTS } from "./path/entry-points.ts";
import { callRetrying } from "./path/retried-call.ts";
import { ReplicaWatches } from "./replicas/replica-watches.ts";

/**
 * Consecutive sockets that one edge request opens for its watch: over a minute's worth, and fewer
 * than the 50 subrequests of the smallest plan. The count restarts after this long a pause.
 */
export const EDGE_DIALS_MAX = 40;
const EDGE_DIALS_APART_MILLISECONDS = 10_000;

/** What the edge knows of where a request comes from. */
export interface RequestOrigin extends RouteOptions {
  readonly arrival?: Arrival | undefined;
  /** The request's trace context, which is forwarded to the members. */
  readonly traceparent?: string | undefined;
}

const INTERNAL: RequestOrigin = { entry: ENTRY_POINTS.internal, env: {} };

export class Upstream implements Caller {
  readonly platform: ClientPlatform;
  readonly #config: EdgeConfig;
  readonly gate: Gate;
  readonly origin: RequestOrigin;
  readonly route: CallRoute;
  #link: LinkCaller | undefined;
  #replicas: ReplicaWatches | undefined;
  /** Metadata of the last response. */
  served: Served | undefined;
  #demandedCluster: bigint | undefined;
  /** The number of dials in quick succession, and the time of the last one. */
  #dialsInARow = 0;
  #dialledAt = Number.NEGATIVE_INFINITY;

  /** `grant` authorizes every call; without one, all calls are denied. */
  constructor(config: EdgeConfig, grant: Grant | undefined, origin = INTERNAL) {
    this.#config = config;
    this.gate = new Gate(config, grant, origin.arrival);
    this.origin = origin;
    this.platform = config.platform;
    this.route = new CallRoute(config, grant, origin, { dial: (endpoint) => this.#dial(endpoint) });
  }

  async call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    options: SendOptions = {},
  ): Promise<LinkResponseOf<Method>> {
    const { request: authorized, review } = this.gate.admit(request as LinkRequest);
    const traced = { ...options, traceparent: options.traceparent ?? this.origin.traceparent };
    let responded: Responded;
    try {
      responded = await callRetrying(this.route, authorized, traced, this.#demandedCluster);
    } catch (error) {
      throw this.route.visible(error);
    } finally {
      this.#checkCluster();
    }
    this.served = this.#servedBy(responded);
    // Authorization doesn't change the method.
    const visible: unknown = review?.(responded.response) ?? responded.response;
    return visible as LinkResponseOf<Method>;
  }

  /** Returns undefined for a hub's response, which names no member. */
  #servedBy({ response, replica }: Responded): Served | undefined {
    const { welcome } = this.route;
    if (replica !== undefined || welcome === undefined) return replica;
    // Only a read can be stale.
    const age = response.method === "range" ? response.ageMilliseconds : 0;
    return servedBy(welcome, response.header, age);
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
    const { welcome } = this.route;
    if (demanded === undefined || welcome === undefined) return;
    if (welcome.clusterId !== demanded) throw rpcError("clusterIdMismatch");
  }

  async watch(create: WatchCreate, listener: WatchListener): Promise<WatchHandle> {
    // A request counts as one watch, however often it reconnects.
    this.gate.releaseWatches();
    this.gate.admitWatch(create);
    const found = this.#replicas ?? (await this.#nearReplicas());
    // Another watch of this request may have got here meanwhile.
    const replicas = (this.#replicas ??= found);
    const near = await replicas?.watch(create, {
      ...listener,
      response: (response) => {
        // The store is known before the first event gets its id, and no successor resumes the watch.
        if (response.created) this.#config.store?.servedFrom(replicas.cluster);
        listener.response(response);
      },
    });
    if (near !== undefined) return near;
    const { route } = this;
    route.seekNearestVoter();
    this.#link ??= route.client.openLink(this.#config.members);
    const end = (error: RpcError): void => listener.end(route.visible(error));
    try {
      return await this.#link.watch(create, { ...listener, end }, this.origin.traceparent);
    } catch (error) {
      throw route.visible(error);
    }
  }

  async #nearReplicas(): Promise<ReplicaWatches | undefined> {
    const { route } = this;
    const { followed, settings } = this.#config;
    if (followed === undefined) return undefined;
    const region = await route.findRegion(settings.timeoutMilliseconds / 4);
    // A replica without a region would be one for the whole world.
    if (region === undefined && route.entry.region === "isolate") return undefined;
    return new ReplicaWatches(followed, route.client, region);
  }

  /** Backs off while no member responds, so that one request's dials can outlast an outage. */
  async #dial(endpoint: Endpoint): Promise<SocketLike> {
    const now = this.platform.now();
    const isNewOutage = now - this.#dialledAt > EDGE_DIALS_APART_MILLISECONDS;
    if (isNewOutage) this.#dialsInARow = 0;
    if (this.#dialsInARow >= EDGE_DIALS_MAX) {
      const text = "this request has reconnected too often: resume after the last event";
      throw new RpcError("resourceExhausted", text, { code: "limitExceeded" });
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

/** Wraps an upstream in a `Store` with byte values. */
export function storeOver(upstream: Caller & { readonly platform: ClientPlatform }): Store<Bytes> {
  const core = {
    caller: upstream,
    leases: new LeaseKeeper(upstream, upstream.platform),
    session: new SessionMark(),
    endpoints: new Connection(),
  };
  return new Store(core, { space: new KeySpace(), codec: forwardedBytes });
}
