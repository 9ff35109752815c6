/**
 * The failure detector of a link's WebSocket, for the client and for the edge. A member that loses its power
 * closes no socket, and neither does a laptop that sleeps or changes its network.
 *
 *   listening --silence, or `wake`--> pinged --the pong is late--> racing --its endpoint wins--> held
 *       ^                               |                            |  ^                         | |
 *       |                               |                            |  +--the silence doubles----+ |
 *       +------- any received byte -----+----------------------------+------------------------------+
 *
 * A late pong proves nothing, since the network may be slow. So new connections race (`endpoint-race.ts`).
 * The link has failed if another endpoint wins, or none does. If its own endpoint wins, the socket is either
 * dead or held up by a large message, and `#keepaliveTimeout` decides how long it may stay silent.
 *
 * A wrong verdict costs a reconnect, since writes are idempotent and watches resume. Time is counted in
 * ticks, so a pause of this process doesn't count as silence.
 */
import { isOverloaded } from "../base/cloudflare-errors.ts";
import * as LIMITS from "../base/link-limits.ts";
import type { Schedule } from "../base/time/timers.ts";
import type { Aborter } from "./aborter.ts";
import { raceEndpoints, type Race } from "./endpoint-race.ts";
import {
  BACKOFF_MILLISECONDS,
  BACKOFF_MILLISECONDS_MAX,
  HEAD_START_MILLISECONDS,
  KEEPALIVE_TIMEOUT_MILLISECONDS,
  PING_AT_TICK,
  PONG_MILLISECONDS_MAX,
  PONG_MILLISECONDS_MIN,
  SLOW_BYTES_PER_MILLISECOND,
  STABLE_MILLISECONDS,
  TICK_MILLISECONDS,
} from "./link-tuning.ts";
import type { Endpoint, SocketLike } from "./platform.ts";

/** The same while a large message may be on its way. An idle link is pinged just before that. */
export const BULK_TIMEOUT_MILLISECONDS = 2 * LIMITS.clientSilenceMilliseconds + 3000;

/** An edge's other sockets to the same member. They spare each other pings and races. */
interface Siblings {
  hearMember(): boolean;
  haveGivenUp(): boolean;
  /** Returns whether this socket is the one to race now. */
  claimRace(): boolean;
  /** Reports that the member has not responded to a new connection either. */
  raceLost(): void;
}

export interface MonitoredLink {
  readonly endpoint: Endpoint;
  readonly socket: Pick<SocketLike, "receivedBytes">;
  readonly schedule: Schedule;
  /** What outlives the socket, so that a message that takes long is not requested again without end. */
  readonly backoff: { addedMilliseconds: number };
  /** The endpoints that could take over. */
  others(): readonly Endpoint[];
  readonly siblings?: Siblings;
  /** Whether a call may be in flight. */
  hasCalls(): boolean;
  /** Whether one of those may be a large message, or get one, whose progress this runtime doesn't show. */
  hasBulk(): boolean;
  /** How long a message may wait at the server, if that is known to be busy. */
  queueMilliseconds?(): number;
  /** The tick while no call is in flight; infinite for none. */
  idleTickMilliseconds(): number;
  /** Sends something to which the member responds at once. */
  ping(): void;
  /** Resolves once a new socket shows that its member responds. */
  probe(socket: SocketLike): Promise<void>;
  /** Called at most once, and never after `stop`. */
  failed(): void;
}

/** What the states after a ping share. Times are values of `#silence`. */
interface Suspicion {
  readonly pingedAt: number;
  /** Whether the machine may have slept or changed its network, which makes a dead socket likely. */
  readonly isWoken: boolean;
}

type State =
  | { readonly kind: "listening"; ticks: number }
  | (Suspicion & { readonly kind: "pinged" | "held"; readonly raceAt: number })
  | (Suspicion & { readonly kind: "racing"; readonly race: Race<Endpoint> })
  | { readonly kind: "stopped" };

export class FailureDetector {
  readonly #link: MonitoredLink;
  #state: State = { kind: "listening", ticks: 0 };
  /** The sum of all ticks, and of those since the last sign of life, in milliseconds. */
  #age = 0;
  #silence = 0;
  #pongMilliseconds = PONG_MILLISECONDS_MIN;
  /** The socket's `receivedBytes` at the last sign of life. */
  #receivedBytes: number | undefined;
  /** The size of the message that is on its way, if it was announced and the socket won't show its progress. */
  #announcedBytes = 0;
  /** The length of the pending tick; infinite if there is none. */
  #tickMilliseconds = Infinity;
  #cancelTick = (): void => undefined;

  constructor(link: MonitoredLink) {
    this.#link = link;
    this.#receivedBytes = link.socket.receivedBytes;
    this.#scheduleTick();
  }

  /** Whether a pong is late. */
  get isOverdue(): boolean {
    const state = this.#state;
    if (state.kind === "pinged") return this.#silence >= state.raceAt;
    return state.kind === "racing" || state.kind === "held";
  }

  /** Reports that a call or a watch has begun. */
  sent(): void {
    if (this.#state.kind !== "listening" || this.#neededTick() >= this.#tickMilliseconds) return;
    this.#state.ticks = 0;
    this.#silence = 0;
    this.#scheduleTick();
  }

  /** Reports a message from the member. */
  received(): void {
    const state = this.#state;
    if (state.kind === "stopped") return;
    if (state.kind === "listening") {
      state.ticks = 0;
    } else {
      const twice = 2 * (this.#silence - state.pingedAt);
      const expected = Math.max(PONG_MILLISECONDS_MIN, twice, 0.75 * this.#pongMilliseconds);
      this.#pongMilliseconds = Math.min(PONG_MILLISECONDS_MAX, expected);
      this.#become({ kind: "listening", ticks: 0 });
    }
    this.#silence = 0;
    this.#announcedBytes = 0;
    this.#receivedBytes = this.#link.socket.receivedBytes;
  }

  /** Reports that the next message is large. */
  announced(bytes: number): void {
    if (this.#receivedBytes === undefined) this.#announcedBytes = bytes;
  }

  /** Probes at once, because the machine may have slept or changed its network. */
  wake(): void {
    const state = this.#state;
    // Several events come together, and a later one must not delay the verdict.
    if (state.kind === "stopped" || (state.kind === "pinged" && state.isWoken)) return;
    this.#silence = 0;
    // A user who returns to the tab must not break off a large message.
    const isIdle = !this.#link.hasBulk() && this.#announcedBytes === 0;
    this.#ping(PONG_MILLISECONDS_MIN, isIdle || (state.kind === "racing" && state.isWoken));
  }

  stop(): void {
    this.#become({ kind: "stopped" });
    this.#cancelTick();
  }

  #become(state: State): void {
    if (this.#state.kind === "racing") this.#state.race.cancel();
    this.#state = state;
  }

  #neededTick(): number {
    const isBusy = this.#state.kind !== "listening" || this.#link.hasCalls();
    return isBusy ? TICK_MILLISECONDS : this.#link.idleTickMilliseconds();
  }

  #scheduleTick(): void {
    this.#cancelTick();
    this.#tickMilliseconds = this.#neededTick();
    if (this.#tickMilliseconds === Infinity) return;
    this.#cancelTick = this.#link.schedule(this.#tickMilliseconds, () => this.#tick());
  }

  #tick(): void {
    const { socket, backoff } = this.#link;
    if (socket.receivedBytes !== this.#receivedBytes) this.received();
    this.#age += this.#tickMilliseconds;
    this.#silence += this.#tickMilliseconds;
    this.#scheduleTick();
    const state = this.#state;
    if (state.kind === "listening") {
      const added = backoff.addedMilliseconds;
      if (this.#age > STABLE_MILLISECONDS + added) backoff.addedMilliseconds = 0;
      state.ticks += 1;
      if (state.ticks >= PING_AT_TICK && !this.#maySkipPing())
        this.#ping(this.#pongTimeout(), false);
    } else if (state.kind === "racing") {
      // A probe waits in the same queue as the ping, so a race that began late needs more time too.
      const queued = state.isWoken ? 0 : 2 * this.#pongTimeout();
      const raceEnd = Math.max(LIMITS.clientTimeoutMilliseconds, queued);
      if (this.#silence >= this.#keepaliveTimeout(state, raceEnd)) this.#giveUp(state);
    } else if (state.kind !== "stopped") {
      const left = this.#keepaliveTimeout(state) - this.#silence;
      if (state.kind === "held" && left <= 0) return this.#giveUp(state);
      if (this.#silence < state.raceAt) return;
      if (this.#link.siblings?.haveGivenUp() === true) this.#fail();
      else if (left <= PONG_MILLISECONDS_MIN || this.#claimEarlyRace()) void this.#race(state);
    }
  }

  #pongTimeout(): number {
    const queued = Math.min(2 * (this.#link.queueMilliseconds?.() ?? 0), PONG_MILLISECONDS_MAX);
    return Math.max(this.#pongMilliseconds, queued);
  }

  /** Each race costs the member a connection. Without other endpoints, an early one could change nothing. */
  #claimEarlyRace(): boolean {
    return this.#link.others().length > 0 && (this.#link.siblings?.claimRace() ?? true);
  }

  /** Only a ping shows that this very socket lives, so one is sent well before the keepalive timeout ends. */
  #maySkipPing(): boolean {
    const hasTime = this.#silence < BULK_TIMEOUT_MILLISECONDS - PONG_MILLISECONDS_MAX;
    return hasTime && !this.#link.hasCalls() && this.#link.siblings?.hearMember() === true;
  }

  /** The platform responds to a sleeping voter's pings, so they don't wake it. */
  #ping(pongMilliseconds: number, isWoken: boolean): void {
    const pingedAt = this.#silence;
    this.#become({ kind: "pinged", pingedAt, isWoken, raceAt: pingedAt + pongMilliseconds });
    this.#scheduleTick();
    this.#link.ping();
  }

  async #race({ pingedAt, isWoken }: Suspicion): Promise<void> {
    const link = this.#link;
    const race = raceEndpoints({
      incumbent: link.endpoint,
      others: link.others(),
      headStartMilliseconds: HEAD_START_MILLISECONDS,
      timeoutMilliseconds: LIMITS.clientHandshakeMilliseconds,
      schedule: link.schedule,
      probe: (endpoint, aborter) => this.#probe(endpoint, aborter),
    });
    const racing = { kind: "racing", pingedAt, isWoken, race } as const;
    this.#become(racing);
    const winner = await race.winner;
    if (this.#state !== racing) return;
    if (winner !== link.endpoint) return this.#fail();
    // The member may still fail while its socket stays silent, so the race repeats with backoff.
    this.#become({ kind: "held", pingedAt, isWoken, raceAt: 2 * this.#silence });
    if (this.#silence >= this.#keepaliveTimeout(racing)) this.#giveUp(racing);
  }

  async #probe(endpoint: Endpoint, aborter: Aborter): Promise<void> {
    try {
      const socket = await endpoint.dial(aborter.signal);
      await aborter.race(this.#link.probe(socket)).finally(() => socket.close());
    } catch (error) {
      // An overloaded object is alive, and reconnects would add to its load.
      if (!isOverloaded(error)) throw error;
    }
  }

  /** Returns the silence after which the link has failed. Before the backoff, it is at least `millisecondsMin`. */
  #keepaliveTimeout({ isWoken }: Suspicion, millisecondsMin = 0): number {
    const link = this.#link;
    if (isWoken) return millisecondsMin;
    // A small call that waits is worth a reconnect. Without a call, a watch may be getting a large event.
    const isUrgent = link.hasCalls() && !link.hasBulk();
    const usual = isUrgent ? KEEPALIVE_TIMEOUT_MILLISECONDS : BULK_TIMEOUT_MILLISECONDS;
    const transfer = this.#announcedBytes / SLOW_BYTES_PER_MILLISECOND;
    return Math.max(usual, millisecondsMin) + transfer + link.backoff.addedMilliseconds;
  }

  /** Fails a link that may only be slow. */
  #giveUp({ isWoken }: Suspicion): void {
    const { backoff, socket } = this.#link;
    if (socket.receivedBytes !== this.#receivedBytes) return this.received();
    const raised = 4 * backoff.addedMilliseconds + BACKOFF_MILLISECONDS;
    if (!isWoken) backoff.addedMilliseconds = Math.min(raised, BACKOFF_MILLISECONDS_MAX);
    this.#fail();
  }

  #fail(): void {
    if (this.#state.kind === "racing") this.#link.siblings?.raceLost();
    this.stop();
    this.#link.failed();
  }
}
