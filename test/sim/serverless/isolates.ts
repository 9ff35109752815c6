/**
 * The processes of the simulated platform: an isolate of the edge, and an instance of a Durable Object.
 * Each has its own `env`, and so its own caches.
 */
import { ProgramProcess } from "../../../shared/sdk/testing/simulation/virtual-globals.ts";
import type { World } from "../../../shared/sdk/testing/simulation/virtual-time.ts";
import type { ObjectStorage, StorageUser } from "./object-storage.ts";
import type { SimSocket } from "./sockets.ts";

/** How long a superseded instance that never writes runs on. */
const SUPERSEDED_MILLISECONDS = 20_000;

/** How a piece of work ended. */
export type Settled = { readonly value: unknown } | { readonly error: Error };

export class Isolate extends ProgramProcess {
  /** The ends of sockets that it has had. */
  readonly sockets = new Set<SimSocket>();
  readonly pendingTimers = new Set<object>();
  /** The replies that it owes. They fail if it is killed. */
  readonly #replies = new Set<(settled: Settled) => void>();

  constructor(world: World, name: string) {
    super(world, { name, clockRate: 1 });
  }

  /** On Workers, `performance.now()` is `Date.now()`. */
  override now(): number {
    return this.wallClock();
  }

  override after(milliseconds: number, run: () => void): () => void {
    const cancel = super.after(milliseconds, () => {
      this.pendingTimers.delete(cancel);
      run();
    });
    this.pendingTimers.add(cancel);
    return () => {
      this.pendingTimers.delete(cancel);
      cancel();
    };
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
  flushMilliseconds(): number;
  /** Called when writes have become durable, before the outputs that waited for them leave. */
  committed(): void;
  superseded(): void;
  died(): void;
}

export class Instance extends Isolate implements StorageUser {
  /** Another instance has taken its place, so its writes never become durable. */
  isSuperseded = false;
  readonly #storage: ObjectStorage;
  readonly #host: InstanceHost;
  /** The output gate: what waits for the writes to be durable. Undefined while it is open. */
  #gated: (() => void)[] | undefined;

  constructor(world: World, name: string, storage: ObjectStorage, host: InstanceHost) {
    super(world, name);
    this.#storage = storage;
    this.#host = host;
  }

  override output(leave: () => void): void {
    if (this.#gated === undefined) super.output(leave);
    else this.#gated.push(leave);
  }

  writes(): void {
    if (this.#gated !== undefined) return;
    this.#gated = [];
    this.after(this.#host.flushMilliseconds(), () => this.#flush());
  }

  sync(): Promise<void> {
    return new Promise((resolve) => this.output(resolve));
  }

  /** New events go to a new instance. This one runs on, with its timers and its pending calls. */
  override supersede(): void {
    if (!this.alive || this.isSuperseded) return;
    this.isSuperseded = true;
    this.after(SUPERSEDED_MILLISECONDS, () => this.kill());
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
