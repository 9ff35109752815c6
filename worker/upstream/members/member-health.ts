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
import { LIMITS } from "../../../shared/base/limits.ts";
import { EndpointHealth, type QueueHealth } from "../../../shared/transport/endpoint-health.ts";
import { endpointsOf } from "../../../shared/transport/endpoints.ts";
import { DialWindow } from "./dial-window.ts";
import { isRecent } from "./is-recent.ts";
import type { Members } from "./members.ts";

/** Each named store has its own voters. Forgetting a member costs only some pings and dials. */
const MEMBERS_MAX = 1000;
const RACES_APART_MILLISECONDS = 1000;
/** Dials that begin within this time may reach a member in any order. */
const REORDER_MILLISECONDS = 300;
/** Dials in one backlog differ by less than this. */
const FASTER_FACTOR = 1.5;
/** A crowd's dial that waits this long is worth a probe, which can then decide by a lone dial's timeout. */
export const STALL_MILLISECONDS = LIMITS.clientConnectMilliseconds / 2;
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
  /** Whether a socket has given the member up since it was last heard. */
  hasFailed = false;
  /** The window of the whole store, if this member's name is its first. */
  dials: DialWindow | undefined;
  /** When it last served a proxied request. A later failure resets this. */
  proxiedAt = -Infinity;
  /** When it last accepted a socket. A relay may have done that for it, so only other dials rely on this. */
  #acceptedAt = -Infinity;
  /** How long that dial took. */
  #acceptedMilliseconds = 0;
  /** When another member last accepted a probe while this one's dials were waiting. */
  #outrunAt = -Infinity;
  #racedAt = -Infinity;
  /** When the newest of the dials that it has accepted began. */
  #newestDialAt = -Infinity;
  #probedAt = -Infinity;
  #busyAt = -Infinity;
  #hedgeLosses = 0;

  constructor() {
    super(() => Date.now());
  }

  /** Whether writes wait in its queue, so that a late response doesn't suggest a failure. */
  get isBusy(): boolean {
    return isRecent(this.#busyAt, BUSY_MILLISECONDS);
  }

  /** Whether the sockets that wait for it should dial the next member too. */
  get isOutrun(): boolean {
    return isRecent(this.#outrunAt, LIMITS.clientConnectMilliseconds);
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
    if (isRecent(this.#racedAt, RACES_APART_MILLISECONDS)) return false;
    this.#racedAt = Date.now();
    return true;
  }

  hasAcceptedWithin(milliseconds: number): boolean {
    return isRecent(this.#acceptedAt, milliseconds);
  }

  /** Whether it has just accepted a dial in clearly less than this time. */
  hasAcceptedFasterThan(milliseconds: number): boolean {
    const isFaster = FASTER_FACTOR * this.#acceptedMilliseconds < milliseconds;
    return isFaster && this.hasAcceptedWithin(STALL_MILLISECONDS);
  }

  dialAccepted(dialedAt: number): void {
    this.#acceptedAt = Date.now();
    this.#acceptedMilliseconds = this.#acceptedAt - dialedAt;
    if (!this.hasOvertaken(dialedAt)) this.#newestDialAt = dialedAt;
  }

  /** Whether it has accepted a dial that began clearly later than this one. */
  hasOvertaken(dialedAt: number): boolean {
    // After the clock has jumped back, an old dial must not pass for a later one.
    if (this.#newestDialAt > Date.now() + REORDER_MILLISECONDS) return false;
    return this.#newestDialAt > dialedAt + REORDER_MILLISECONDS;
  }

  /** Returns whether the caller is the one to send the probes for the dials that wait for this member. */
  claimProbe(): boolean {
    if (isRecent(this.#probedAt, STALL_MILLISECONDS)) return false;
    this.#probedAt = Date.now();
    return true;
  }

  /** Reports that another member has accepted a probe, while this one's dials were waiting. */
  outrun(): void {
    this.#outrunAt = Date.now();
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
    return (this.of({ name }).dials ??= new DialWindow());
  }
}
