/**
 * The lease hub as a Durable Object: it batches callers' keepalives into few requests to the
 * members. The logic is in `renewal-batcher.ts`. Pending calls fail if the object restarts.
 *
 * Idle leases use separate objects of this class, because a hub that batches keepalives never
 * hibernates.
 */
import { DurableObject } from "cloudflare:workers";
import { timer } from "../../../shared/base/time/timers.ts";
import { EVERYTHING } from "../../auth/grant.ts";
import { admittedLeaseOf } from "../../cluster/idle-admission.ts";
import type { EdgeEnv } from "../../upstream/bindings.ts";
import { hubConfig } from "../../upstream/named-stores/store-config.ts";
import type { HubResponse, LeaseHubStub } from "../../upstream/hub-stub.ts";
import { IdleSockets } from "./idle-sockets.ts";
import { RenewalBatcher } from "./renewal-batcher.ts";
import { ObjectName } from "../object-name.ts";
import { passedName } from "../../cluster/stubs.ts";
import { Upstream } from "../../upstream/upstream.ts";

/** The Durable Object that batches the renewals of leases. Bind it as `LEASE_HUB`. */
export class LeaseHub extends DurableObject<EdgeEnv> implements LeaseHubStub {
  readonly #name = new ObjectName(this.ctx);
  readonly #renewals = new RenewalBatcher({
    now: () => Date.now(),
    after: timer,
    renew: async (ids) => {
      const upstream = new Upstream(hubConfig(this.env, this.#name.value), EVERYTHING);
      const { header, ttlSeconds } = await upstream.call({ method: "leaseKeepAlive", ids });
      return { header: { ...header, clusterId: upstream.served?.clusterId }, ttlSeconds };
    },
  });

  readonly #idle = new IdleSockets(this.ctx, this.env, this.#name);

  keepAlive(idTexts: readonly string[], name?: string): Promise<HubResponse> {
    this.#name.learn(name);
    return this.#renewals.keepAlive(idTexts.map(BigInt));
  }

  override fetch(request: Request): Promise<Response> {
    this.#name.learn(passedName(request));
    this.#name.store();
    return this.#idle.accept(admittedLeaseOf(request));
  }

  override webSocketMessage(socket: WebSocket, message: string | ArrayBuffer): Promise<void> {
    return this.#idle.heard(socket, message);
  }

  override webSocketClose(socket: WebSocket, code: number): Promise<void> {
    return this.#idle.closed(socket, code);
  }

  override alarm(): Promise<void> {
    return this.#idle.round();
  }
}
