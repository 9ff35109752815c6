/**
 * One record of health for each member, to which this isolate's sockets and forwarded requests report.
 * A new connection costs both sides a TLS handshake. If thousands of sockets each dialled or tested a busy member,
 * they would keep it busy. So:
 *
 * - A member that talks to one socket is alive. The others needn't ping it.
 * - One socket at a time tests a silent member, and the others take its verdict.
 * - A busy member's writes wait in its queue, and aren't repeated at another member.
 * - A member whose reads keep losing to their hedges is left for the faster one.
 * - Only a few sockets dial at once (`dial-window.ts`), and only dials that seem lost are repeated (`dial-race.ts`).
 *
 * A request may be canceled at any moment, so whatever a socket claims here also expires.
 */
import { isRecent } from "../../../shared/base/time/is-recent.ts";
import { EndpointHealth, type QueueHealth } from "../../../shared/transport/endpoint-health.ts";
import { endpointsOf } from "../../../shared/transport/endpoints.ts";
import { DialHistory } from "./dial-history.ts";
import { DialWindow } from "./dial-window.ts";
import type { Members } from "./members.ts";

/** Each named store has its own voters. Forgetting a member costs only some pings and dials. */
const MEMBERS_MAX = 1000;
const RACES_APART_MILLISECONDS = 1000;
/** A member counts as busy for this long after a sign of a queue. */
const BUSY_MILLISECONDS = 10_000;
/** A write that takes longer than this has most likely waited in a queue. */
const QUEUED_WRITE_MILLISECONDS = 1000;
/** Consecutive hedges that a member may lose before other members are asked first. */
export const HEDGE_LOSSES_MAX = 3;

export interface WritesEnd {
  readonly sentAt: number;
  readonly hasSuccess: boolean;
  /** Whether the member has refused one of them because it has too much to do. */
  readonly hasBackpressure: boolean;
}

/** Only a write that has waited in the member's queue counts as served. */
export class HealthRecord extends EndpointHealth implements QueueHealth {
  readonly dials = new DialHistory();
  /** Whether a socket has given the member up since it was last heard. */
  hasFailed = false;
  /** The window of the whole store, if this member's name is its first. */
  dialWindow: DialWindow | undefined;
  /** When it last served a proxied request. A later failure resets this. */
  proxiedAt = -Infinity;
  #racedAt = -Infinity;
  #busyAt = -Infinity;
  #hedgeLosses = 0;

  constructor() {
    super(() => Date.now());
  }

  /** Whether writes wait in its queue, so that a late response doesn't suggest a failure. */
  get isBusy(): boolean {
    return isRecent(this.#busyAt, BUSY_MILLISECONDS, Date.now());
  }

  /** Reports a sign of a queue of writes. */
  queued(): void {
    this.#busyAt = Date.now();
  }

  /** Reports the member's response to writes that were sent together. */
  writesEnded({ sentAt, hasSuccess, hasBackpressure }: WritesEnd): void {
    this.heard();
    if (!hasBackpressure && Date.now() - sentAt <= QUEUED_WRITE_MILLISECONDS) return;
    this.queued();
    if (hasSuccess) this.served();
  }

  override heard(): void {
    super.heard();
    this.hasFailed = false;
  }

  /** If other sockets hear the member, then only this socket has failed. */
  raceLost(): void {
    this.hasFailed = this.isSilent;
  }

  /** Reports the end of a read that went to this member first. Returns whether it has lost too many hedges. */
  readEnded(hasLostHedge: boolean): boolean {
    this.#hedgeLosses = hasLostHedge ? (this.#hedgeLosses + 1) % HEDGE_LOSSES_MAX : 0;
    return hasLostHedge && this.#hedgeLosses === 0;
  }

  /** Returns whether the caller is the one to test the member now. */
  claimRace(): boolean {
    if (!this.isSilent) return false;
    if (isRecent(this.#racedAt, RACES_APART_MILLISECONDS, Date.now())) return false;
    this.#racedAt = Date.now();
    return true;
  }
}

export class HealthTable {
  readonly #byName = new Map<string, HealthRecord>();

  of({ name }: { readonly name: string }): HealthRecord {
    const known = this.#byName.get(name);
    if (known !== undefined) return known;
    if (this.#byName.size >= MEMBERS_MAX) this.#byName.clear();
    const health = new HealthRecord();
    this.#byName.set(name, health);
    return health;
  }

  /** A dial that times out moves on to the next member, so a store's members share one window. */
  dialsTo(members: Members): DialWindow {
    const names = endpointsOf(members).map(({ name }) => name);
    const [name = ""] = names.sort();
    return (this.of({ name }).dialWindow ??= new DialWindow());
  }
}
