/**
 * An isolate's route to the regional relays of one store (`cluster/regional-tiers.ts`). A socket goes to
 * the lowest tier that has room; an overloaded object has none. Gets that may be stale go to a relay while
 * the voter is busy, and for as long as they keep that relay busy.
 */
import { assert } from "../../../shared/base/assert.ts";
import { isOverloaded } from "../../../shared/base/cloudflare-errors.ts";
import { within } from "../../../shared/base/time/timers.ts";
import { isCacheable } from "../../../shared/replica/window-replica.ts";
import { RPC_DECLINED, GROUPED_CALL_BYTES_MAX, type RpcResult } from "../../cluster/call-group.ts";
import { objectUrl, WATCH_ROUTE } from "../../cluster/object-url.ts";
import {
  FULL,
  fullResponse,
  relayInTier,
  relaysInTier,
  TIER_MAX,
  TIERS_HEADER,
} from "../../cluster/regional-tiers.ts";
import { HttpError, problemResponse } from "../../http/problem.ts";
import type { VoterStub } from "../bindings.ts";
import { Gatherer, sendReads, type WaitingCall } from "../batching/gatherer.ts";
import type { RpcCall } from "../members/members.ts";
import type { StoreObjects } from "./store-objects.ts";

/** After this time an isolate starts at the voters again, and so the upper tiers drain. */
const TIER_MILLISECONDS = 60_000;
/** The relays that one dial tries before it gives up on them. */
const FAILURES_MAX = 3;
/** A dial that has failed goes on in at least this tier, which has several relays. */
const SPARE_TIER = 3;
/** After a relay has failed or declined, reads take the voter's tree for this long. */
const REST_MILLISECONDS = 1000;
/** A relay responds to reads within this time, if only to say that it lives. */
const RESPONSE_MILLISECONDS = 1000;

type Send = (init: RequestInit) => Promise<Response>;

/** The tier that an isolate uses, from 0 (the voters) to `TIER_MAX`. It only rises, until it expires. */
class Tier {
  #chosen = { tier: 0, at: 0 };

  get current(): number {
    return Date.now() - this.#chosen.at < TIER_MILLISECONDS ? this.#chosen.tier : 0;
  }

  /** Uses this tier from now on, unless another request has found a higher one. */
  use(tier: number): void {
    if (tier >= this.current) this.#chosen = { tier: Math.min(tier, TIER_MAX), at: Date.now() };
  }
}

export class RegionalRoute {
  readonly #objects: () => StoreObjects;
  readonly #sockets = new Tier();
  readonly #reads = new Tier();
  readonly #gatherer = new Gatherer((calls) => this.#sendReads(calls));
  #failedAt = Number.NEGATIVE_INFINITY;

  constructor(objects: () => StoreObjects) {
    this.#objects = objects;
  }

  /** Opens a link's socket or a watch of the gateway, at a voter or a relay. Undefined for any other request. */
  dial(path: string, init: RequestInit, toVoter: Send): Promise<Response> | undefined {
    const isLink = path === "/link" && init.body === undefined;
    const isWatch = path === WATCH_ROUTE && isAnonymous(init);
    return isLink || isWatch ? this.#dial(path, init, toVoter) : undefined;
  }

  async #dial(path: string, init: RequestInit, toVoter: Send): Promise<Response> {
    let tier = this.#sockets.current;
    if (tier === 0) {
      const headers = new Headers(init.headers);
      headers.set(TIERS_HEADER, "1");
      const response = await toVoter({ ...init, headers }).catch(fullIfOverloaded);
      if (response.status !== FULL) return response;
      tier = 1;
      this.#sockets.use(tier);
    }
    let failures = 0;
    while (failures < FAILURES_MAX && tier <= TIER_MAX) {
      const relay = await this.#relayIn(tier);
      const response = await relay
        .fetch(objectUrl(path), init)
        .catch(fullIfOverloaded)
        .catch(() => undefined);
      if (response !== undefined && ![FULL, 503].includes(response.status)) return response;
      init.signal?.throwIfAborted();
      await response?.body?.cancel();
      if (response?.status === FULL) {
        tier += 1;
        this.#sockets.use(tier);
      } else {
        failures += 1;
        tier = Math.max(tier, SPARE_TIER);
      }
    }
    // The voter is the last resort, but it can't take a large tier's callers. So only a random share
    // goes there, as many as a spare tier would hold, and the tier stays in use.
    const { current } = this.#sockets;
    this.#sockets.use(current);
    const share = relaysInTier(SPARE_TIER) / relaysInTier(current);
    if (Math.random() < share) return toVoter(init);
    return problemResponse(new HttpError(503, "no relay of this region can be reached: try again"));
  }

  /** Whether the call should try a relay before it goes toward the voter. */
  takes(call: RpcCall, voter: { readonly isBusy: boolean }): boolean {
    if (!voter.isBusy && this.#reads.current === 0) return false;
    return Date.now() - this.#failedAt >= REST_MILLISECONDS && isStaleGet(call);
  }

  /** It never rejects: a read has no effect, so one that fails counts as declined. */
  async read(call: RpcCall): Promise<RpcResult> {
    try {
      return await this.#gatherer.add(call);
    } catch {
      this.#failedAt = Date.now();
      return RPC_DECLINED;
    }
  }

  async #sendReads(calls: readonly WaitingCall[]): Promise<void> {
    const tier = Math.max(1, this.#reads.current);
    const relay = await this.#relayIn(tier);
    const { load } = await sendReads(calls, (group) => {
      const response = relay.linkGroup({ ...group, withinMilliseconds: RESPONSE_MILLISECONDS });
      return within(response, { milliseconds: 2 * RESPONSE_MILLISECONDS });
    }).catch((error: unknown) => {
      if (isOverloaded(error)) this.#reads.use(tier + 1);
      throw error;
    });
    if (load === undefined) this.#failedAt = Date.now();
    else if (load === "full") this.#reads.use(tier + 1);
    else if (load === "busy") this.#reads.use(tier);
  }

  async #relayIn(tier: number): Promise<VoterStub> {
    assert(tier >= 1 && tier <= TIER_MAX, "tier {} has relays", tier);
    const objects = this.#objects();
    return objects.stubInRegion(relayInTier(await objects.ownRegion(), tier, Math.random()));
  }
}

/** The platform refuses calls of an overloaded object, which thus can't say that it is full. */
function fullIfOverloaded(error: unknown): Response {
  if (isOverloaded(error)) return fullResponse();
  throw error;
}

/** Only a voter knows the permissions of etcd's users. */
function isAnonymous({ headers }: RequestInit): boolean {
  return ![...new Headers(headers).keys()].some((name) => /(authorization|token)$/.test(name));
}

function isStaleGet({ batch, request }: RpcCall): boolean {
  return batch.length <= GROUPED_CALL_BYTES_MAX && request !== undefined && isCacheable(request);
}
