/**
 * Routes one request's reads and watches to the nearest replica that covers their range. If the
 * replica refuses or is too slow, the methods return undefined and the caller asks the members.
 * Such a response is never attributed to a replica.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import type { KeyRange } from "../../../shared/base/key-value.ts";
import { pointReadsOf } from "../../../shared/replica/point-reads.ts";
import type {
  CallOptions,
  WatchHandle,
  WatchListener,
} from "../../../shared/sdk/client/transport/caller.ts";
import { FixedRing } from "../../../shared/sdk/client/transport/endpoints.ts";
import type { LinkCaller } from "../../../shared/sdk/client/transport/link-caller.ts";
import { within } from "../../../shared/sdk/client/platform.ts";
import type { RangeOp, TxnOp } from "../../../shared/wire/command.ts";
import type {
  LinkResponseOf,
  LinkRequestOf,
  WatchCreate,
  LinkWelcome,
} from "../../../shared/wire/link.ts";
import type { Served } from "../../http/response-headers.ts";
import type { FollowedRanges } from "./followed-ranges.ts";
import type { MemberCaller } from "../members/member-caller.ts";
import type { Member } from "../members/members.ts";

/** How long the edge skips a replica that did not respond in time. */
export const REPLICA_REST_MILLISECONDS = 1000;

type Read = "range" | "txn";

export interface ReplicaResult {
  readonly response: LinkResponseOf<Read>;
  readonly served: Served;
}

export class ReplicaRouter {
  readonly #followed: FollowedRanges;
  readonly #client: MemberCaller;
  readonly #hint: string | undefined;
  /** The open links, by the replicas' names. */
  readonly #links = new Map<string, LinkCaller>();

  /** `hint` is the caller's region, if known. */
  constructor(followed: FollowedRanges, client: MemberCaller, hint: string | undefined) {
    this.#followed = followed;
    this.#client = client;
    this.#hint = hint;
  }

  /** The cluster that the replicas follow. */
  get cluster(): string {
    return this.#followed.cluster;
  }

  /** If `clusterId` is given, a response from another cluster is discarded. */
  async read(
    request: LinkRequestOf<Read>,
    { signal, timeoutMilliseconds }: CallOptions,
    clusterId: bigint | undefined,
  ): Promise<ReplicaResult | undefined> {
    const replica = this.replicaOfRead(request.op);
    if (replica === undefined) return undefined;
    const asked = timeoutMilliseconds ?? this.#client.timeoutMilliseconds;
    const wait = Math.min(this.#followed.waitMilliseconds, asked / 2);
    const how = { requireLeader: true, timeoutMilliseconds: wait, signal };
    try {
      const { response, welcome } = await this.#client.send(replica, request, how);
      if (welcome === undefined) return undefined;
      if (clusterId !== undefined && welcome.clusterId !== clusterId) return undefined;
      return { response, served: servedBy(welcome, response) };
    } catch (error) {
      // The caller has canceled, so there is no need to ask the members.
      if (signal?.aborted === true) throw error;
      this.#failed(replica, error);
      return undefined;
    }
  }

  /** Returns undefined if the replica lacks the history for the watch or is unreachable. */
  async watch(create: WatchCreate, listener: WatchListener): Promise<WatchHandle | undefined> {
    const replica = this.#replicaFor(create);
    if (replica === undefined) return undefined;
    // The request's watches share one link: a lagging reader resumes often, and each dial counts
    // against the request's subrequest limit.
    const { name } = replica;
    const link = this.#links.get(name) ?? this.#client.openLink(new FixedRing([replica]));
    this.#links.set(name, link);
    const close = (): void => {
      if (this.#links.get(name) === link) this.#links.delete(name);
      link.close();
    };
    const first = Promise.withResolvers<boolean>();
    let state: "opening" | "open" | "over" = "opening";
    const opening = link.watch(create, {
      response: (response) => {
        if (state === "opening") {
          state = response.canceled ? "over" : "open";
          first.resolve(state === "open");
        }
        if (state === "open") listener.response(response);
      },
      end: (error) => {
        const wasOpen = state === "open";
        state = "over";
        first.resolve(false);
        if (!wasOpen) return;
        close();
        listener.end(error);
      },
    });
    opening.catch(first.reject);
    const late = (): RpcError =>
      new RpcError("deadlineExceeded", "the replica did not respond in time");
    try {
      // The timeout includes opening the link.
      if (await within(first.promise, { milliseconds: this.#followed.waitMilliseconds }, late)) {
        const handle = await opening;
        return {
          close: () => {
            state = "over";
            handle.close();
          },
        };
      }
    } catch (error) {
      this.#failed(replica, error);
    }
    state = "over";
    close();
    return undefined;
  }

  close(): void {
    for (const link of this.#links.values()) link.close();
  }

  /** Returns the replica that covers all of a read. Only members know the keys' expiries. */
  replicaOfRead(op: RangeOp | TxnOp): Member | undefined {
    if (op.kind === "range") return op.withExpiries === true ? undefined : this.#replicaFor(op);
    const [first, ...others] = (pointReadsOf(op) ?? []).map((get) => this.#replicaFor(get));
    return others.every((each) => each?.name === first?.name) ? first : undefined;
  }

  #replicaFor(range: KeyRange): Member | undefined {
    const replica = this.#followed.replicaFor(range, this.#hint);
    if (replica === undefined) return undefined;
    return this.#followed.isResting(replica.name, this.#client.options.platform.now())
      ? undefined
      : replica;
  }

  /**
   * After a timeout or a connection error, later callers skip this replica for a while. A refusal
   * has no such effect.
   */
  #failed({ name }: Member, error: unknown): void {
    const isLate =
      !(error instanceof RpcError) ||
      error.status === "unavailable" ||
      error.status === "deadlineExceeded";
    if (!isLate) return;
    const now = this.#client.options.platform.now();
    this.#followed.rest(name, now + REPLICA_REST_MILLISECONDS);
  }
}

function servedBy({ clusterId, memberId }: LinkWelcome, response: LinkResponseOf<Read>): Served {
  // A transaction's response has no age: the edge sends only linearizable ones.
  const { header, ageMilliseconds, byLease } = (
    response.method === "txn" ? { header: response.header, ageMilliseconds: 0 } : response
  ) as LinkResponseOf<"range">;
  const by = `replica ${memberId.toString(16)}${byLease === true ? " by lease" : ""}`;
  return { ...header, clusterId, by, ageMilliseconds };
}
