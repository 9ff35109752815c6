/**
 * The processes of the simulated platform: an isolate of the edge, and an instance of a Durable Object.
 * Each has its own `env`, and so its own caches.
 */
import {
  currentProcess,
  ProgramProcess,
} from "../../../../shared/sdk/testing/simulation/virtual-globals.ts";
import type { World } from "../../../../shared/sdk/testing/simulation/virtual-time.ts";
import { ClampedClock } from "../../../worker/platform/clamped-clock.ts";
import { ObjectInvariants } from "../../../worker/platform/invariants.ts";
import type { Violate } from "../../../worker/platform/rules.ts";
import type { ObjectStorage, StorageUser } from "./object-storage.ts";
import type { SimSocket } from "./sockets.ts";

/** How long a superseded instance that never writes runs on. */
const SUPERSEDED_MILLISECONDS = 20_000;
/** Work takes no virtual time. So an object's timers are this late, and a chain of them holds its clock back. */
const TIMER_LATE_MILLISECONDS = 2;
/** The longest wait of an idle object that is meant is two minutes, for a restore's upload that has paused. */
export const IDLE_MILLISECONDS_MAX = 130_000;

/** How a piece of work ended. */
export type Settled = { readonly value: unknown } | { readonly error: Error };

export class Isolate extends ProgramProcess {
  /** The ends of sockets that it has had. */
  readonly sockets = new Set<SimSocket>();
  readonly violate: Violate;
  /** The replies that it owes. They fail if it is killed. */
  readonly #replies = new Set<(settled: Settled) => void>();

  constructor(world: World, name: string, violate: Violate) {
    super(world, { name, clockRate: 1 });
    this.violate = violate;
  }

  /** On Workers, `performance.now()` is `Date.now()`. */
  override now(): number {
    return this.wallClock();
  }

  get openSockets(): SimSocket[] {
    return [...this.sockets].filter(({ isOpen }) => isOpen);
  }

  /** Lets something leave the isolate. */
  output(leave: () => void): void {
    if (this.alive) leave();
  }

  /** Starts an event. `reply` is called once, with the result or with the isolate's death. */
  serve(work: () => unknown, reply: (settled: Settled) => void): void {
    this.#replies.add(reply);
    const respond = (settled: Settled): void =>
      this.output(() => {
        if (this.#replies.delete(reply)) reply(settled);
      });
    this.enter(() => {
      new Promise((resolve) => resolve(work())).then(
        (value) => respond({ value }),
        (error: Error) => respond({ error }),
      );
    });
  }

  /** Notes that the current event has brought a call or a message. */
  inputArrived(): void {}

  /** Has no effect at the edge, whose isolates run side by side anyway. */
  supersede(): void {}

  override kill(reason = "the isolate was reset"): void {
    super.kill();
    const error = Object.assign(new Error(reason), { retryable: true });
    for (const reply of this.#replies) reply({ error });
    this.#replies.clear();
  }
}

export interface InstanceHost {
  readonly violate: Violate;
  flushMilliseconds(): number;
  /** Called when writes have become durable, before the outputs that waited for them leave. */
  committed(): void;
  superseded(): void;
  died(): void;
}

/** An instance of an object. Its clock and its timers are Cloudflare's (`clamped-clock.ts`). */
export class Instance extends Isolate implements StorageUser {
  /** Another instance has taken its place, so its writes never become durable. */
  isSuperseded = false;
  readonly invariants: ObjectInvariants;
  readonly #clock = new ClampedClock({
    now: () => this.realTime(),
    after: (milliseconds, run) => super.after(milliseconds + TIMER_LATE_MILLISECONDS, run),
  });
  /** The calls and alarms that it is serving. */
  #calls = 0;
  /** The time of the world up to which `invariants` knows whether it was idle. */
  #accountedAt = 0;
  readonly #storage: ObjectStorage;
  readonly #host: InstanceHost;
  /** The output gate: what waits for the writes to be durable. Undefined while it is open. */
  #gated: (() => void)[] | undefined;

  constructor(world: World, name: string, storage: ObjectStorage, host: InstanceHost) {
    super(world, name, host.violate);
    this.invariants = new ObjectInvariants(name, host.violate);
    this.#storage = storage;
    this.#host = host;
  }

  get timerCount(): number {
    return this.#clock.timerCount;
  }

  override enter(run: () => void): void {
    if (!this.alive) return;
    this.invariants.eventEnded();
    this.#clock.enter();
    super.enter(run);
  }

  override wallClock(): number {
    const now = this.#clock.now();
    this.invariants.clockRead(now);
    return now;
  }

  override after(milliseconds: number, run: () => void): () => void {
    const timer = this.#clock.set(milliseconds, (waitedMilliseconds) => {
      this.#waited(waitedMilliseconds);
      run();
    });
    return () => this.#clock.clear(timer);
  }

  override inputArrived(): void {
    this.invariants.inputArrived(this.#clock.eventTime);
    this.#wasBusy();
  }

  /** Serves a call or an alarm. */
  serveCall(work: () => unknown, reply: (settled: Settled) => void): void {
    this.#calls += 1;
    this.serve(work, (settled) => {
      this.#calls -= 1;
      this.#wasBusy();
      reply(settled);
    });
  }

  /** Checks the last event, and a timer that is still pending at the end of the run. */
  checkAtEnd(): void {
    this.invariants.eventEnded();
    if (this.timerCount > 0) this.#waited(this.world.now - this.#accountedAt);
  }

  #waited(milliseconds: number): void {
    const hasSocket = this.openSockets.some(({ canHibernate }) => !canHibernate);
    if (this.#calls > 0 || hasSocket) return this.#wasBusy();
    this.#accountedAt = this.world.now;
    this.invariants.waitedIdle({ milliseconds, millisecondsMax: IDLE_MILLISECONDS_MAX });
  }

  #wasBusy(): void {
    this.#accountedAt = this.world.now;
    this.invariants.wasBusy();
  }

  override output(leave: () => void): void {
    if (this.#gated === undefined) super.output(leave);
    else this.#gated.push(leave);
  }

  writes(): void {
    if (this.#gated !== undefined) return;
    this.#gated = [];
    super.after(this.#host.flushMilliseconds(), () => this.#flush());
  }

  queries(query: string): void {
    this.invariants.statementRan(query, () => this.realTime());
  }

  realTime(): number {
    return super.wallClock();
  }

  /** It is I/O, so it ends in an event of its own, which shows the real time. */
  sync(): Promise<void> {
    return new Promise((resolve) => this.output(() => super.after(0, resolve)));
  }

  /** New events go to a new instance. This one runs on, with its timers and its pending calls. */
  override supersede(): void {
    if (!this.alive || this.isSuperseded) return;
    this.isSuperseded = true;
    super.after(SUPERSEDED_MILLISECONDS, () => this.kill());
    this.#host.superseded();
  }

  override kill(reason = "the Durable Object was reset"): void {
    if (!this.alive) return;
    super.kill(reason);
    this.#host.died();
  }

  #flush(): void {
    if (this.isSuperseded) return this.kill("the Durable Object is no longer current");
    this.#storage.commit();
    this.#host.committed();
    const gated = this.#gated ?? [];
    this.#gated = undefined;
    for (const leave of gated) this.output(leave);
  }
}

/** Makes the code in objects take its runtime for workerd. Returns a function that undoes that. */
export function workerdUserAgent(): () => void {
  const { userAgent } = navigator;
  const get = (): string =>
    currentProcess() instanceof Instance ? "Cloudflare-Workers" : userAgent;
  Object.defineProperty(navigator, "userAgent", { get, configurable: true });
  return () => void Reflect.deleteProperty(navigator, "userAgent");
}
