/**
 * What a process knows about one caller of a limiter: the newest state from the store, the takes in flight, and
 * what it has allowed without the store. It is plain data in the client's cache, so limiters and clients that
 * are made for each request share it, and nothing depends on a request finishing.
 */
import { toBinaryString } from "../../../base/bytes.ts";
import { ClientCache } from "../store/cache/client-cache.ts";
import { OVERHEAD_BYTES, type Slot } from "../store/cache/slots.ts";
import type { Store } from "../store/store.ts";
import { stateAfter } from "./algorithm.ts";
import type { Algorithm, RateLimitResult, Request, State } from "./algorithm.ts";

/** A caller's state at a revision of the store. */
export interface Observed extends Pick<Request, "isSkewed"> {
  readonly state: State;
  readonly revision: number;
}

/** The part of the limit that a take in flight may spend. */
export interface Reservation {
  readonly cost: number;
  readonly sentTick: number;
  readonly sentAt: number;
  readonly expiresAt: number;
  /** The caller's `responses` when the take was sent. */
  readonly responsesBefore: number;
}

interface CallerRecord {
  known?: (Observed & Record<"sentTick" | "readTick" | "readAt", number>) | undefined;
  /** The state with the requests that the store has not counted. They matter until `resetAt`. */
  local?: { state: State; readonly resetAt: number } | undefined;
  /** The oldest reservation is first, and `reserved` is the sum of their costs. */
  readonly reservations: Set<Reservation>;
  reserved: number;
  /** How many of the caller's takes have got a response. */
  responses: number;
  /** The rate of those responses during the round trip that ended last, at `tick`. */
  throughput?: { readonly perMillisecond: number; readonly tick: number };
  /** When `known` and `local` were last cleared. */
  resetTick: number;
}

/** Ticks order this process's events, because a Worker's clock gives many of them the same time. */
let lastTick = 0;

function nextTick(): number {
  lastTick += 1;
  return lastTick;
}

/** One take's view of the memory. */
export class CallerMemory {
  /** Whether one take's response may refuse another take while the store is up (`sharing.ts`). */
  readonly isShared: boolean;
  /** The clock of deadlines and reservations. */
  readonly now: () => number;
  readonly #beganTick = nextTick();
  readonly #algorithm: Algorithm;
  readonly #record: CallerRecord;
  readonly #limiter: { respondedTick: number; resetTick: number };
  /** Any write of the caller's keys empties this slot, such as the app's own delete. */
  readonly #unwritten: () => Slot<true>;

  constructor({ scope, view }: Store<string>, algorithm: Algorithm, firstKey: string) {
    const shared = scope.client.closed ? undefined : scope.core.cache;
    const cache = shared ?? new ClientCache(() => performance.now(), scope.core.caller);
    const range = view.space.range(firstKey);
    this.isShared = shared !== undefined;
    this.now = cache.now;
    this.#algorithm = algorithm;
    this.#unwritten = () => cache.slot(range, "limit");
    this.#limiter = kept(cache, `limiter ${toBinaryString(scope.prefix)}`, {
      respondedTick: 0,
      resetTick: 0,
    });
    this.#record = kept<CallerRecord>(cache, `limit ${toBinaryString(range.key)}`, {
      reservations: new Set(),
      reserved: 0,
      responses: 0,
      resetTick: 0,
    });
    if (this.#record.resetTick < this.#limiter.resetTick) this.forget();
  }

  /** Whether the store has responded to any take of this limiter since this take began. */
  get isStoreResponding(): boolean {
    return this.#limiter.respondedTick > this.#beganTick;
  }

  /** Whether other takes are known to use this memory. A client that shares nothing may live for one request. */
  get isLasting(): boolean {
    return this.isShared || this.#limiter.respondedTick > 0;
  }

  /** Whether this client has not written the caller's keys since it learned their state. */
  get isUnwritten(): boolean {
    return this.#unwritten().value === true;
  }

  get isSkewed(): boolean | undefined {
    return this.#record.known?.isSkewed;
  }

  /** Whether the known state is younger than this, or was requested after this take began. */
  isFresh(milliseconds: number): boolean {
    const { known } = this.#record;
    if (known === undefined || !this.isUnwritten) return false;
    return known.sentTick > this.#beganTick || Date.now() - known.readAt < milliseconds;
  }

  knownRefusal(request: Request): RateLimitResult | undefined {
    if (!this.isShared) return undefined;
    const { result } = this.#evaluate(request, this.#record.known?.state);
    return result.allowed ? undefined : result;
  }

  /** Like `knownRefusal`, if the state has arrived since this take began, from a take that was sent before it. */
  refusalByEarlierTake(request: Request, { sentTick }: Reservation): RateLimitResult | undefined {
    const { known } = this.#record;
    const isEarlier = known && known.readTick > this.#beganTick && known.sentTick < sentTick;
    return isEarlier ? this.knownRefusal(request) : undefined;
  }

  localRefusal(request: Request): RateLimitResult | undefined {
    const { result } = this.#evaluate(request, this.#localAt(request)?.state);
    return result.allowed ? undefined : result;
  }

  /** Whether the limit could allow this request beside those in flight. A sole request may always be sent. */
  hasRoom(request: Request): boolean {
    const record = this.#record;
    for (const oldest of record.reservations) {
      if (oldest.expiresAt > this.now()) break;
      this.release(oldest);
    }
    if (record.reserved === 0) return true;
    const all = { ...request, cost: request.cost + record.reserved };
    const known = this.isShared ? record.known : undefined;
    return this.#evaluate(all, known?.state).result.allowed && this.localRefusal(all) === undefined;
  }

  /**
   * Whether the store can serve the caller's takes in flight within this time. Only a throughput that was measured
   * after this take began counts, because the store may have failed since an earlier one.
   */
  canDrainWithin(milliseconds: number): boolean {
    const { throughput, reservations } = this.#record;
    if (throughput === undefined || throughput.tick < this.#beganTick) return false;
    return reservations.size < throughput.perMillisecond * milliseconds;
  }

  reserve({ cost }: Request, milliseconds: number): Reservation {
    const sentAt = this.now();
    const reservation = {
      cost,
      sentTick: nextTick(),
      sentAt,
      expiresAt: sentAt + milliseconds,
      responsesBefore: this.#record.responses,
    };
    this.#record.reservations.add(reservation);
    this.#record.reserved += cost;
    return reservation;
  }

  release(reservation: Reservation): void {
    if (this.#record.reservations.delete(reservation)) this.#record.reserved -= reservation.cost;
  }

  /** Records a response. Revisions order only calls that overlap, because a restore takes them back. */
  observe(observed: Observed, reservation: Reservation): void {
    const { sentTick } = reservation;
    const { known } = this.#record;
    this.responded();
    this.#measureThroughput(reservation);
    this.#unwritten().store(true, 0);
    if (known && sentTick < known.readTick && observed.revision < known.revision) return;
    this.#record.known = { ...observed, sentTick, readTick: nextTick(), readAt: Date.now() };
  }

  responded(): void {
    this.#limiter.respondedTick = nextTick();
  }

  /** Postpones the next check of a known refusal, after one that the store didn't serve. */
  postponeCheck(): void {
    if (this.#record.known) this.#record.known.readAt = Date.now();
  }

  /** Decides a request without the store. The count starts from the store's last known state. */
  spendLocally(request: Request): RateLimitResult {
    const state = (this.#localAt(request) ?? this.#record.known)?.state ?? [];
    const { result, writes } = this.#evaluate(request, state);
    if (result.allowed)
      this.#record.local = { state: stateAfter(request, state, writes), resetAt: result.resetAt };
    return result;
  }

  /** Adds a cost to the local count, if there is one. */
  adjustLocal(request: Request): void {
    const local = this.#localAt(request);
    if (local === undefined) return;
    local.state = stateAfter(request, local.state, this.#evaluate(request, local.state).writes);
  }

  forget(): void {
    this.#record.known = undefined;
    this.#record.local = undefined;
    this.#record.resetTick = nextTick();
  }

  /** Each caller's record is cleared at its next take. */
  forgetAllCallers(): void {
    this.#limiter.resetTick = nextTick();
  }

  #measureThroughput({ sentAt, responsesBefore }: Reservation): void {
    const record = this.#record;
    record.responses += 1;
    // A coarse clock may show no time for a round trip.
    const milliseconds = Math.max(1, this.now() - sentAt);
    const perMillisecond = (record.responses - responsesBefore) / milliseconds;
    record.throughput = { perMillisecond, tick: nextTick() };
  }

  #localAt({ now }: Request): CallerRecord["local"] {
    const { local } = this.#record;
    return local !== undefined && now < local.resetAt ? local : undefined;
  }

  #evaluate(request: Request, state: State = []): ReturnType<Algorithm["evaluate"]> {
    return this.#algorithm.evaluate({ ...request, isSkewed: this.isSkewed }, state);
  }
}

function kept<Value>(cache: ClientCache, name: string, initial: Value): Value {
  const slot = cache.memo<Value>(name);
  if (slot.value === undefined) slot.store(initial, OVERHEAD_BYTES);
  return slot.value ?? initial;
}
