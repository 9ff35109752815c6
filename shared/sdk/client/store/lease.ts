/**
 * Leases with automatic keep-alive. One timer renews all leases of a client in batches.
 *
 * The holder may assume a lease until its TTL after the last successful renewal was *sent*, minus a
 * margin for clock drift and late timers. `signal` aborts when that time passes, when the member
 * reports the lease gone, or when renewals are stopped. A long process pause can delay the abort,
 * so the protected resource should also check a fencing token.
 *
 * In a Worker, a timer dies with the request that set it, and a signal's listeners may only use
 * objects of their own request. A client in the global scope serves many requests. So each request
 * that uses a lease has its own timer and signals, and renews all leases that are due.
 */
import { RpcError } from "../../../api/errors.ts";
import * as LIMITS from "../../../base/link-limits.ts";
import { checkOptions, refuse } from "../../../api/arguments.ts";
import { limit } from "../../../base/time/timers.ts";
import { closedError, isClosed } from "../../../transport/caller.ts";
import type { CallOptions, Caller } from "../../../transport/caller.ts";
import { markRequest } from "../../../transport/platform.ts";
import type { ClientPlatform } from "../../../transport/platform.ts";
import { Opaque } from "../data/opaque.ts";
import type { Confirmable } from "./confirm.ts";
import {
  DRIFT_SHARE,
  EARLY_RENEWAL_MILLISECONDS_MIN,
  ELECTION_MILLISECONDS,
  MARGIN_MILLISECONDS_MIN,
  MINDER_LATE_MILLISECONDS,
  OVERLAP_MILLISECONDS_MIN,
  RENEW_GATHER_MILLISECONDS,
  RETRY_MILLISECONDS_MIN,
} from "./lease-tuning.ts";

/** Options of `Store.lease`. */
export interface LeaseOptions extends CallOptions {
  /** TTL in whole seconds, at least 1. The cluster may grant a longer one. */
  readonly ttl: number;
  /** The lease ID to use. By default the cluster chooses one. */
  readonly id?: bigint | undefined;
}

/**
 * A lease that the client keeps alive. Keys that are attached to it are deleted when it expires.
 */
export interface Lease extends AsyncDisposable {
  /** The ID under which the cluster knows the lease. */
  readonly id: bigint;
  /** The TTL that the cluster granted. */
  readonly ttlSeconds: number;
  /** Aborts as soon as the lease must be considered lost. Its reason is an `RpcError`. */
  readonly signal: AbortSignal;
  /** Resolves with the same reason when `signal` aborts. It never rejects. */
  readonly lost: Promise<RpcError>;
  /** Returns how much longer the lease is certain to be held, or 0 if it is lost. */
  remainingMilliseconds(): number;
  /**
   * Revokes the lease and deletes its keys. If the client is already closed, nothing is sent and
   * the lease expires after its TTL.
   */
  revoke(): Promise<void>;
  /** Stops renewing the lease. `signal` aborts now, and the lease expires after its TTL. */
  close(): void;
  /** Revokes the lease at the end of an `await using` scope. */
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * The renewal timer and abort signals of one Worker request. Other runtimes have one per client.
 */
interface Renewer {
  /** Whether this is the request that is currently running. */
  isHere(): boolean;
  /** The abort controllers of the leases that this request holds. */
  readonly signals: Map<HeldLease, AbortController>;
  /** Cancels the timer. */
  off(): void;
  timerAt: number;
}

export class LeaseKeeper {
  readonly #caller: Pick<Caller, "call">;
  readonly #platform: ClientPlatform;
  readonly #leases = new Set<HeldLease>();
  readonly #renewers = new Set<Renewer>();
  /** The number of `close` calls. Background loops stop when it changes. */
  closings = 0;

  constructor(caller: Pick<Caller, "call">, platform: ClientPlatform) {
    this.#caller = caller;
    this.#platform = platform;
  }

  async grant(options: LeaseOptions): Promise<Lease> {
    const { ttl: ttlSeconds, id } = options;
    const { closings } = this;
    if (!(ttlSeconds >= 1)) refuse("a lease's ttl", "at least 1 second", ttlSeconds);
    if (typeof (id ?? 0n) !== "bigint") refuse("id", "a bigint", id);
    const sentAt = this.#platform.now();
    const request = { method: "leaseGrant", id: id ?? 0n, ttlSeconds: BigInt(ttlSeconds) } as const;
    const response = await this.#caller.call(request, options);
    const lease = this.#hold(response, sentAt);
    // A POST still gets its response if the client was closed in the meantime.
    if (closings === this.closings) this.adopt(lease);
    else lease.close();
    return lease;
  }

  /** Keeps an existing lease alive, whose last renewal was sent at `sentAt`. */
  keepAlive(renewed: Pick<Lease, "id" | "ttlSeconds">, sentAt: number): Lease {
    const lease = this.#hold(renewed, sentAt);
    this.adopt(lease);
    return lease;
  }

  #hold({ id, ttlSeconds }: Pick<Lease, "id" | "ttlSeconds">, sentAt: number): HeldLease {
    const lease = new HeldLease(id, ttlSeconds, this, this.#platform);
    lease.renewed(sentAt, ttlSeconds);
    this.#leases.add(lease);
    return lease;
  }

  async confirm(lease: HeldLease, options: CallOptions): Promise<void> {
    checkOptions(options, []);
    // Reading the ID ends a lease whose time is over, so that no renewal can revive it.
    const request = { method: "leaseKeepAlive", ids: [lease.id] } as const;
    if (lease.over) throw lease.over;
    const sentAt = this.#platform.now();
    const { ttlSeconds } = await this.#caller.call(request, options);
    lease.answered(sentAt, ttlSeconds[0]);
    this.#changed(lease);
    if (lease.over) throw lease.over;
  }

  async revoke(lease: HeldLease): Promise<void> {
    // Abort first, so that the holder stops before anybody else can acquire the resource.
    this.end(lease, new RpcError("canceled", "the lease was revoked", { code: "leaseRevoked" }));
    try {
      await this.#caller.call({ method: "leaseRevoke", id: lease.id });
    } catch (error) {
      // The lease has expired, or an earlier attempt revoked it and its response was lost.
      const gone = error instanceof RpcError && error.code === "leaseNotFound";
      if (!gone && !isClosed(error)) throw error;
    }
  }

  /** Stops renewing the lease, and aborts its signal with `reason`. */
  end(lease: HeldLease, reason: RpcError): void {
    lease.over ??= reason;
    this.#changed(lease);
  }

  close(): void {
    this.closings += 1;
    for (const lease of this.#leases) lease.over ??= closedError();
    this.#update(this.#here());
  }

  /** Makes the current request responsible for renewing the lease and for aborting its signal. */
  adopt(lease: HeldLease): Renewer {
    const renewer = this.#here();
    if (lease.dueAt < Math.max(renewer.timerAt, this.#platform.now())) this.#update(renewer);
    return renewer;
  }

  signalOf(lease: HeldLease): AbortSignal {
    const { signals } = this.adopt(lease);
    const aborter = signals.get(lease) ?? new AbortController();
    if (lease.over) aborter.abort(lease.over);
    else signals.set(lease, aborter);
    return aborter.signal;
  }

  #here(): Renewer {
    const now = this.#platform.now();
    for (const renewer of this.#renewers) {
      if (renewer.isHere()) return renewer;
      // The timer of a finished request never fires.
      if (renewer.timerAt < now - MINDER_LATE_MILLISECONDS) this.#renewers.delete(renewer);
    }
    return { isHere: markRequest(), signals: new Map(), off() {}, timerAt: Infinity };
  }

  /** Follows a renewal or the end of one lease. Unlike an update, it visits no other lease if their timer can stay. */
  #changed(lease: HeldLease): void {
    if (lease.over) this.#leases.delete(lease);
    const renewer = this.#here();
    const hasTimer = this.#renewers.has(renewer) && renewer.timerAt <= lease.dueAt;
    // After a pause of the process, a response may be read before the overdue timer fires.
    const isDue = lease.dueAt <= this.#platform.now();
    if (hasTimer && !isDue && this.#leases.size > 0) abortIfOver(renewer, lease);
    else this.#update(renewer);
  }

  /** Renews the leases that are due, aborts those that are lost, and sets the next timer. */
  #update(renewer: Renewer): void {
    const now = this.#platform.now();
    const due: HeldLease[] = [];
    let next = Infinity;
    for (const lease of this.#leases) {
      const remaining = lease.remainingMilliseconds();
      if (remaining === 0) {
        lease.over ??= expired();
        this.#leases.delete(lease);
      } else if (lease.renewAt <= now + RENEW_GATHER_MILLISECONDS) {
        due.push(lease);
        // The response may never arrive, or this request may finish first. Another renewal then follows.
        lease.renewAt = now + Math.max(remaining / 2, OVERLAP_MILLISECONDS_MIN);
      }
      next = Math.min(next, lease.dueAt);
    }
    renewer.off();
    renewer.timerAt = next;
    if (next === Infinity) {
      this.#renewers.delete(renewer);
    } else {
      this.#renewers.add(renewer);
      renewer.off = limit({ milliseconds: next - now }, () => this.#update(renewer));
    }
    for (let start = 0; start < due.length; start += LIMITS.leaseRenewIdsMax) {
      void this.#renew(renewer, due.slice(start, start + LIMITS.leaseRenewIdsMax));
    }
    for (const lease of renewer.signals.keys()) abortIfOver(renewer, lease);
  }

  async #renew(renewer: Renewer, leases: readonly HeldLease[]): Promise<void> {
    const sentAt = this.#platform.now();
    const shortest = Math.min(...leases.map((lease) => lease.remainingMilliseconds()));
    try {
      const request = { method: "leaseKeepAlive", ids: leases.map((lease) => lease.id) } as const;
      // A member holds a renewal until the next leader is elected, but refuses a new one meanwhile.
      const throughElection = Math.min(shortest, ELECTION_MILLISECONDS);
      const timeoutMilliseconds = Math.max(1, shortest / 2, throughElection);
      const { ttlSeconds } = await this.#caller.call(request, { timeoutMilliseconds });
      for (const [position, lease] of leases.entries()) {
        lease.answered(sentAt, ttlSeconds[position]);
      }
    } catch {
      // Retry soon. If the deadline passes first, the lease is lost.
      for (const lease of leases) lease.postpone();
    }
    this.#update(renewer);
  }
}

/** A signal must be aborted in the request that created it, so `renewer` must be the current one. */
function abortIfOver({ signals }: Renewer, lease: HeldLease): void {
  if (!lease.over) return;
  const aborter = signals.get(lease);
  signals.delete(lease);
  aborter?.abort(lease.over);
}

/** An app may read `lost` in a loop, and each new promise would add a listener for the lease's life. */
const lostBySignal = /* @__PURE__ */ new WeakMap<AbortSignal, Promise<RpcError>>();

function expired(): RpcError {
  return new RpcError("notFound", "the lease was lost", { code: "leaseNotFound" });
}

export class HeldLease extends Opaque implements Lease, Confirmable {
  readonly ttlSeconds: number;
  readonly #id: bigint;
  readonly #keeper: LeaseKeeper;
  readonly #platform: ClientPlatform;
  /** Why the lease is lost; undefined while it is held. */
  over: RpcError | undefined;
  renewAt = 0;
  #heldUntil = 0;

  constructor(id: bigint, ttlSeconds: number, keeper: LeaseKeeper, platform: ClientPlatform) {
    super();
    this.#id = id;
    this.ttlSeconds = ttlSeconds;
    this.#keeper = keeper;
    this.#platform = platform;
  }

  /** Reading the ID, as a put with this lease does, makes the current request renew the lease. */
  get id(): bigint {
    this.#keeper.adopt(this);
    return this.#id;
  }

  get signal(): AbortSignal {
    return this.#keeper.signalOf(this);
  }

  get lost(): Promise<RpcError> {
    const { signal } = this;
    const lost =
      lostBySignal.get(signal) ??
      new Promise<RpcError>((resolve) => {
        const settle = (): void => resolve(signal.reason as RpcError);
        if (signal.aborted) settle();
        else signal.addEventListener("abort", settle, { once: true });
      });
    lostBySignal.set(signal, lost);
    return lost;
  }

  /** When the keeper must next act: to renew the lease, or to expire it. */
  get dueAt(): number {
    return this.over ? Infinity : Math.min(this.renewAt, this.#heldUntil);
  }

  remainingMilliseconds(): number {
    return this.over ? 0 : Math.max(0, this.#heldUntil - this.#platform.now());
  }

  get confirm(): Confirmable["confirm"] {
    return (options = {}) => this.#keeper.confirm(this, options);
  }

  revoke(): Promise<void> {
    return this.#keeper.revoke(this);
  }

  close(): void {
    this.#keeper.end(this, new RpcError("canceled", "the lease was closed", { code: "closed" }));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.revoke();
  }

  /** Records the response to a renewal. The store reports a lease that is gone with a TTL of 0. */
  answered(sentAt: number, ttlSeconds = 0): void {
    if (ttlSeconds > 0) this.renewed(sentAt, ttlSeconds);
    else this.over ??= expired();
  }

  /** Records a successful renewal that was sent at `sentAt`. */
  renewed(sentAt: number, ttlSeconds: number): void {
    const ttl = ttlSeconds * 1000;
    const margin = Math.max(MARGIN_MILLISECONDS_MIN, ttl * DRIFT_SHARE);
    this.#heldUntil = Math.max(this.#heldUntil, sentAt + ttl - margin);
    const early = Math.max(ttl - ELECTION_MILLISECONDS, EARLY_RENEWAL_MILLISECONDS_MIN);
    this.renewAt = sentAt + Math.min(ttl / 3, early);
  }

  /** Schedules a retry of a failed renewal after a tenth of the remaining time. */
  postpone(): void {
    this.renewAt =
      this.#platform.now() + Math.max(RETRY_MILLISECONDS_MIN, this.remainingMilliseconds() / 10);
  }
}
