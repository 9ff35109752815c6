/**
 * The gate that a caller's calls and watches pass on their way to the members, in every protocol. It
 * checks that the token is still valid, authorizes, scopes lease ids and idempotency keys to the tenant,
 * and charges the caller's limits. A protocol only translates its messages into link requests.
 *
 * One gate serves one request or socket, which must close it. Its methods throw `RpcError`, or 401.
 */
import { rpcError } from "../../shared/api/errors.ts";
import type { KeyRange } from "../../shared/base/key-value.ts";
import type { LinkResponse, LinkRequest, LinkRequestOf } from "../../shared/wire/link.ts";
import type { WriteIdentity } from "../../shared/wire/command.ts";
import { withOrigin } from "./call-origin.ts";
import { CallerMeter, type Arrival, type MeteredStore } from "./caller-limits.ts";
import { authorize, authorizeRun, authorizeWatch, checkExpiry, type Grant } from "./grant.ts";
import { foreignLeaseQuery, visibleTtl } from "./lease-query.ts";
import { scopedIdentity } from "./scoped-identity.ts";
import type { WatchHold } from "./watch-counts.ts";

/** What the members get in place of a caller's call. */
export interface Admitted {
  readonly request: LinkRequest;
  readonly identity?: WriteIdentity | undefined;
  /** If present, the response must pass it: it removes what the caller may not see. */
  readonly review?: (response: LinkResponse) => LinkResponse;
}

export class Gate {
  readonly meter: CallerMeter;
  readonly #grant: Grant | undefined;
  #watches: WatchHold | undefined;
  #liveFunctions: WatchHold | undefined;
  #isClosed = false;

  /** Without a grant, everything is denied. */
  constructor(store: MeteredStore, grant: Grant | undefined, arrival?: Arrival) {
    this.meter = new CallerMeter(store, grant, arrival);
    this.#grant = grant;
  }

  /** Returns the caller's grant. A socket or a streamed listing can outlast its token. */
  validGrant(): Grant {
    if (this.#grant === undefined) throw rpcError("permissionDenied");
    checkExpiry(this.#grant, Date.now());
    return this.#grant;
  }

  /** `identity` is the idempotency key that the caller has chosen, if any. */
  admit(request: LinkRequest, identity?: WriteIdentity): Admitted {
    const grant = this.validGrant();
    if (grant.admin) return { request: withOrigin(grant, authorize(grant, request)), identity };
    const query = foreignLeaseQuery(grant, request);
    if (query !== undefined) {
      const review = (response: LinkResponse): LinkResponse =>
        response.method === "leaseTimeToLive" ? visibleTtl(grant, response) : response;
      return { request: withOrigin(grant, query), review };
    }
    const scoped = identity && scopedIdentity(grant, identity);
    return { request: withOrigin(grant, this.admitUnreviewed(request, scoped)), identity: scoped };
  }

  /** Admits a call whose response the edge passes on unread. What would need a review is denied. */
  admitUnreviewed(request: LinkRequest, scoped?: WriteIdentity): LinkRequest {
    const grant = this.validGrant();
    const authorized = authorize(grant, request, scoped);
    this.meter.write(authorized);
    this.meter.presence(grant, authorized);
    return authorized;
  }

  /** The watch counts against the caller's limit until it is released, or the gate is closed. */
  admitWatch(range: KeyRange): void {
    authorizeWatch(this.validGrant(), range);
    this.#countWatch();
  }

  /** A live function's stream counts as a watch too. */
  admitSubscription(call: LinkRequestOf<"run">): void {
    authorizeRun(this.validGrant(), call);
    this.#countWatch();
  }

  #countWatch(): void {
    if (this.#isClosed) return;
    this.#watches ??= this.meter.holdWatches();
    this.#watches.take();
  }

  /** Releases this many watches; by default all. */
  releaseWatches(count?: number): void {
    this.#watches?.release(count);
  }

  /** Returns the call with its caller. It counts against that caller's limit until it is released. */
  admitLiveFunction(call: LinkRequestOf<"run">): LinkRequestOf<"run"> {
    const authorized = authorizeRun(this.validGrant(), call);
    this.#liveFunctions ??= this.meter.holdLiveFunctions();
    this.#liveFunctions.take();
    return authorized;
  }

  releaseLiveFunction(): void {
    this.#liveFunctions?.release(1);
  }

  close(): void {
    this.#isClosed = true;
    this.releaseWatches();
  }
}
