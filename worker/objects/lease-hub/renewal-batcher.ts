/**
 * A lease hub's batching of keepalives, on any host. It has the queue of a relay (`relay-core.ts`), so a keepalive
 * never joins a batch that has left: a confirmation covers only what arrived before it was requested.
 * Every caller gets the members' response to its own batch, and no clock decides what that is.
 *
 * No state needs to survive. If the host is evicted, the callers' requests fail and they retry, each
 * counting its TTL from its own send time.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { setNewest } from "../../../shared/base/bounded-map.ts";
import { assert } from "../../../shared/base/assert.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import { separated } from "../../../shared/lease/lease-groups.ts";
import type { LinkHeader } from "../../../shared/wire/link.ts";
import { tagOf } from "../../auth/tenant.ts";
import type { HubResponse } from "../../upstream/hub-stub.ts";
import { RelayCore, type RelayLimits, type RelayRequest } from "../relay/relay-core.ts";

/** A unit is one lease id. */
export const HUB_LIMITS: RelayLimits = {
  intervalMilliseconds: 75,
  // This is half of the object's connections.
  inFlightMax: 3,
  unitBytes: 8,
  batchUnitsMax: LIMITS.leaseRenewIdsMax,
  waitingUnitsMax: 20_000,
};

/**
 * A hub paces its batches only while this many different leases are renewed within this time. A crowd's
 * renewals have seconds to spare, and pacing saves the members messages. For a few leases it saves none.
 */
const CROWD = { leases: 5, milliseconds: 300 };

const FULL = "too many renewals are waiting at the lease hub: try again";

/** The members' response to a batch: one TTL per id, in order. */
export interface Renewed {
  readonly ttlSeconds: readonly number[];
  readonly header: LinkHeader & { readonly clusterId?: bigint | undefined };
}

export interface HubHost {
  /** The time in milliseconds. It may jump in either direction. */
  readonly now: () => number;
  readonly after: Schedule;
  readonly renew: (ids: readonly bigint[]) => Promise<Renewed>;
}

interface Renewal extends RelayRequest {
  /** The ids stay in their order, because they may form a group name. */
  readonly ids: readonly bigint[];
}

export class RenewalBatcher {
  readonly #core: RelayCore<Renewal, HubResponse>;
  readonly #now: () => number;
  /** The last different leases that were renewed, oldest first, with the time of each. */
  readonly #recent = new Map<bigint, number>();

  constructor({ now, after, renew }: HubHost, limits: RelayLimits = HUB_LIMITS) {
    this.#now = now;
    this.#core = new RelayCore(
      {
        now,
        after,
        isPaced: () => this.#isCrowded,
        forward: (renewals, settle) => send(renew, renewals, settle),
      },
      limits,
    );
  }

  get #isCrowded(): boolean {
    const [oldest = 0] = this.#recent.values();
    return this.#recent.size === CROWD.leases && this.#now() - oldest < CROWD.milliseconds;
  }

  #noteRenewal(id: bigint): void {
    setNewest(this.#recent, id, this.#now(), CROWD.leases);
  }

  /** A keepalive uses the share of its first lease's tenant. */
  keepAlive(ids: readonly bigint[]): Promise<HubResponse> {
    return new Promise((resolve) => {
      const [first] = ids;
      if (first === undefined) {
        resolve({ ok: true, ttlSeconds: [], revision: 0, raftTerm: 0 });
        return;
      }
      this.#noteRenewal(first);
      const bytes = separated(ids).length * HUB_LIMITS.unitBytes;
      const renewal = { ids, bytes, tenant: Number(tagOf(first) ?? 0) };
      if (this.#core.add(renewal, resolve)) this.#core.flush();
      else resolve({ ok: false, status: "resourceExhausted", message: FULL });
    });
  }
}

async function send(
  renew: HubHost["renew"],
  renewals: readonly Renewal[],
  settle: (position: number, response: HubResponse) => void,
): Promise<void> {
  const all = renewals.flatMap(({ ids }) => separated(ids));
  try {
    assert(all.length > 0, "a batch renews a lease");
    const { header, ttlSeconds } = await renew(all);
    if (ttlSeconds.length !== all.length) {
      throw new RpcError("unavailable", "the members returned the wrong number of TTLs", {
        code: "internal",
      });
    }
    let start = 0;
    for (const [position, { ids }] of renewals.entries()) {
      settle(position, {
        ok: true,
        ttlSeconds: ttlSeconds.slice(start, start + ids.length),
        ...header,
      });
      start += separated(ids).length;
    }
  } catch (error) {
    const status = error instanceof RpcError ? error.status : "internal";
    const failure = { ok: false, status, message: messageOf(error) } as const;
    for (const position of renewals.keys()) settle(position, failure);
  }
}
