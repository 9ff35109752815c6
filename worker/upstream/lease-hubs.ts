/**
 * One caller's route to the lease hubs of its store. Each region has its own hubs, because a Durable Object
 * stays where it was created, and a lease's id chooses the shard. The choice of hub affects only latency.
 *
 * Every call of a hub is billed, so the renewals that arrive together share one call per shard.
 */
import { RpcError, STATUS, errorCodeOf, type StatusName } from "../../shared/api/errors.ts";
import { deferred, type Deferred } from "../../shared/base/deferred.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import { separated } from "../../shared/lease/lease-groups.ts";
import type { LinkHeader } from "../../shared/wire/link.ts";
import { stubNamed, type ObjectNamespace } from "../cluster/stubs.ts";
import { RequestBatcher } from "../../shared/transport/request-batcher.ts";
import { jurisdictionOf, type EdgeConfig } from "./edge-config.ts";
import type { HubResponse, LeaseHubStub } from "./hub-stub.ts";
import type { ErrorCode } from "../../shared/api/errors.ts";

export type HubRenewal =
  | {
      readonly kind: "confirmed";
      /** Each lease's TTL, in order. It is 0 for a lease that has expired. */
      readonly ttlSeconds: number[];
      readonly header: LinkHeader;
      readonly clusterId: bigint | undefined;
    }
  /** A hub was evicted or redeployed during the call, or the request has no subrequests left. */
  | { readonly kind: "unreachable" };

/** The ids of one call that belong to one hub. */
interface Share extends Omit<Deferred<HubRenewal>, "promise"> {
  readonly ids: readonly bigint[];
}

export class LeaseHubs {
  readonly #objects: ObjectNamespace<LeaseHubStub>;
  readonly #config: EdgeConfig;
  readonly #onFailure: ((error: unknown) => void) | undefined;
  /** A batcher for each hub that has been called, by its shard and region. */
  readonly #batchers = new Map<string, RequestBatcher<Share>>();

  /** `onFailure` hears why a hub was unreachable. */
  constructor(
    objects: ObjectNamespace<LeaseHubStub>,
    config: EdgeConfig,
    onFailure?: (error: unknown) => void,
  ) {
    this.#onFailure = onFailure;
    this.#objects = objects;
    this.#config = config;
  }

  /** Renews leases that the caller may use. Throws the `RpcError` with which a hub has responded. */
  async renew(ids: readonly bigint[], region: string | undefined): Promise<HubRenewal> {
    const positionsByShard = new Map<number, number[]>();
    for (const [position, id] of ids.entries()) {
      const shard = this.#shardOf(id);
      const positions = positionsByShard.get(shard) ?? [];
      positions.push(position);
      positionsByShard.set(shard, positions);
    }
    const shares = [...positionsByShard].map(async ([shard, positions]) => {
      const share = positions.map((position) => ids[position] as bigint);
      return { positions, renewal: await this.#renewAt(shard, region, share) };
    });
    const ttlSeconds = Array<number>(ids.length).fill(0);
    const header = { revision: 0, raftTerm: 0 };
    let clusterId: bigint | undefined;
    for (const { positions, renewal } of await Promise.all(shares)) {
      if (renewal.kind === "unreachable") return renewal;
      for (const [place, position] of positions.entries()) {
        ttlSeconds[position] = renewal.ttlSeconds[place] ?? 0;
      }
      header.revision = Math.max(header.revision, renewal.header.revision);
      header.raftTerm = Math.max(header.raftTerm, renewal.header.raftTerm);
      clusterId ??= renewal.clusterId;
    }
    return { kind: "confirmed", ttlSeconds, header, clusterId };
  }

  /** Returns the hub for an idle lease. Those are separate objects, because they hibernate. */
  idleHub(lease: bigint, region: string | undefined): LeaseHubStub {
    return this.#stub("idle-", this.#shardOf(lease), region);
  }

  #renewAt(shard: number, region: string | undefined, ids: bigint[]): Promise<HubRenewal> {
    const key = `${shard} ${region}`;
    const batcher =
      this.#batchers.get(key) ??
      new RequestBatcher<Share>({ count: LIMITS.leaseRenewIdsMax, bytes: Infinity }, (shares) =>
        this.#send(shard, region, shares),
      );
    this.#batchers.set(key, batcher);
    const { promise, resolve, reject } = deferred<HubRenewal>();
    batcher.add({ ids, resolve, reject }, { count: separated(ids).length, bytes: 0 });
    return promise;
  }

  async #send(shard: number, region: string | undefined, shares: readonly Share[]): Promise<void> {
    const merged = shares.flatMap(({ ids }) => separated(ids));
    let response: HubResponse;
    try {
      response = await this.#stub("", shard, region).keepAlive(merged.map(String));
    } catch (error) {
      this.#onFailure?.(error);
      for (const share of shares) share.resolve({ kind: "unreachable" });
      return;
    }
    const { ttlSeconds: all, revision, raftTerm, clusterId } = confirmed(response);
    let start = 0;
    for (const { ids, resolve } of shares) {
      const ttlSeconds = all.slice(start, start + ids.length);
      resolve({ kind: "confirmed", ttlSeconds, header: { revision, raftTerm }, clusterId });
      start += separated(ids).length;
    }
  }

  #shardOf(id: bigint): number {
    return Number(BigInt.asUintN(64, id) % BigInt(this.#config.settings.hubShards));
  }

  #stub(kind: "" | "idle-", shard: number, region: string | undefined): LeaseHubStub {
    const name = `${kind}${this.#config.hubs[shard] ?? "leases:0"}`;
    const placement = { region, jurisdiction: jurisdictionOf(this.#config) };
    return stubNamed(this.#objects, region === undefined ? name : `${name}:${region}`, placement);
  }
}

/** A hub's response has no code, so the status stands for it unless the text is in the table. */
const HUB_CODES: Partial<Record<StatusName, ErrorCode>> = {
  unavailable: "unreachable",
  deadlineExceeded: "unreachable",
  resourceExhausted: "limitExceeded",
};

/** Returns a successful hub response, or throws the error in it. */
export function confirmed(response: HubResponse): HubResponse & { readonly ok: true } {
  if (response.ok) return response;
  const status = Object.hasOwn(STATUS, response.status)
    ? (response.status as StatusName)
    : "unknown";
  const code = errorCodeOf(response.message) ?? HUB_CODES[status] ?? "internal";
  throw new RpcError(status, response.message, { code });
}
