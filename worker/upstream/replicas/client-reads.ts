/**
 * Routes the TypeScript client's reads to the nearest replica: those of `openStore`, and those that
 * `connect` sends to the edge.
 *
 * Under a read lease, a replica's revision is current only for its own prefix. The client takes the
 * revision of a linearizable read for the whole store's: `atomically` reads other keys at it. So
 * such reads of a prefix with read leases go to the members.
 */
import type { CallOptions } from "../../../shared/sdk/client/transport/caller.ts";
import type { LinkRequest, LinkRequestOf } from "../../../shared/wire/link.ts";
import type { EdgeConfig } from "../edge-config.ts";
import { partsOfName } from "./followed-ranges.ts";
import { MemberCaller } from "../members/member-caller.ts";
import type { Member } from "../members/members.ts";
import { type ReplicaResult, ReplicaRouter } from "./replica-router.ts";

type Read = LinkRequestOf<"range" | "txn">;

export class ClientReads {
  readonly #router: ReplicaRouter | undefined;
  readonly #leased: readonly string[];

  constructor(config: EdgeConfig, region: string | undefined) {
    const { followed, settings } = config;
    this.#router = followed && new ReplicaRouter(followed, new MemberCaller(config), region);
    this.#leased = settings.readLeases;
  }

  /** Returns the replica that may serve the request, if there is one. */
  replicaFor(request: LinkRequest): Member | undefined {
    if (request.method !== "range" && request.method !== "txn") return undefined;
    const replica = this.#router?.replicaOfRead(request.op);
    if (replica === undefined) return undefined;
    const isLeased = this.#leased.includes(partsOfName(replica.name)?.range ?? "");
    return isLeased && !request.serializable ? undefined : replica;
  }

  /** Returns undefined if the members must serve the request. `clusterId` is the client's, if known. */
  async read(
    request: LinkRequest,
    options: CallOptions,
    clusterId?: bigint,
  ): Promise<ReplicaResult | undefined> {
    if (this.replicaFor(request) === undefined) return undefined;
    return this.#router?.read(request as Read, options, clusterId);
  }
}
