/**
 * Gives a simulated server's work a duration, so that queues can form. While the server is busy, its events wait in
 * the order of their arrival, where its code can't see them, as in sockets' buffers or an object's input queue.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import { APPLY_MILLISECONDS } from "../../../shared/peer/consensus/applier.ts";
import { ReplicatedKv } from "../../../shared/peer/service/kv/kv-service.ts";
import { StateMachine } from "../../../shared/peer/state/state-machine.ts";
import type { SimProcess } from "../../../shared/sdk/testing/simulation/sim-process.ts";
import { currentProcess } from "../../../shared/sdk/testing/simulation/virtual-globals.ts";

/** In milliseconds of one processor. */
export interface Costs {
  /** Reading and checking a put, which a refusal costs too. */
  readonly call: number;
  /** Applying an entry, at each member. */
  readonly entry: number;
  /** Accepting a socket. */
  readonly handshake: number;
  /** What an edge before members pays to accept a client's socket, and to open one to a member. */
  readonly edgeUpgrade?: number;
  readonly edgeDial?: number;
}

const processors = new WeakMap<SimProcess, Processor>();

export class Processor {
  readonly #process: SimProcess;
  readonly #enter: SimProcess["enter"];
  readonly #events: (() => void)[] = [];
  #busyUntil = 0;

  /** From now on, all events of the process pass this processor. */
  static of(process: SimProcess): Processor {
    return processors.get(process) ?? new Processor(process);
  }

  private constructor(process: SimProcess) {
    this.#process = process;
    this.#enter = process.enter.bind(process);
    process.enter = (run) => this.#arrive(run);
    processors.set(process, this);
  }

  /** How far the current event has got beyond the world's time. */
  get spent(): number {
    return Math.max(0, this.#busyUntil - this.#process.world.now);
  }

  spend(milliseconds: number): void {
    this.#busyUntil = this.#process.world.now + this.spent + milliseconds;
  }

  #arrive(run: () => void): void {
    if (this.#events.length === 0 && this.spent === 0) return this.#enter(run);
    this.#events.push(run);
    if (this.#events.length === 1) this.#runNext();
  }

  #runNext(): void {
    this.#process.world.schedule(this.spent, () => {
      // The last event's promises may have spent more since this was scheduled.
      if (this.spent > 0.001) return this.#runNext();
      this.#enter(this.#events[0] as () => void);
      this.#events.shift();
      if (this.#events.length > 0) this.#runNext();
    });
  }
}

function spend(milliseconds: number): void {
  Processor.of(currentProcess() as SimProcess).spend(milliseconds);
}

/** Makes every member pay for its puts and entries. Returns a function that undoes that. */
export function chargeMembers(costs: Costs): () => void {
  const put = Reflect.get(ReplicatedKv.prototype, "put");
  const apply = Reflect.get(StateMachine.prototype, "apply");
  // An object's clock stands still during an event, so it bounds a turn by the rows that its entries have touched.
  const rowsWorked = Object.getOwnPropertyDescriptor(
    StateMachine.prototype,
    "rowsWorked",
  ) as PropertyDescriptor;
  const rowsPerEntry = (costs.entry * LIMITS.stepRowsMax) / APPLY_MILLISECONDS;
  Object.defineProperty(StateMachine.prototype, "rowsWorked", {
    get: () => entriesApplied * rowsPerEntry,
  });
  let entriesApplied = 0;
  ReplicatedKv.prototype.put = function (op, call) {
    spend(costs.call);
    return put.call(this, op, call);
  };
  StateMachine.prototype.apply = function (entries, commands, now, options) {
    // The state machine asks this once for each entry that it applies.
    const isAwaited = (position: number): boolean => {
      spend(costs.entry);
      entriesApplied += 1;
      return options?.isAwaited?.(position) ?? true;
    };
    return apply.call(this, entries, commands, now, { ...options, isAwaited });
  };
  return () => {
    ReplicatedKv.prototype.put = put;
    StateMachine.prototype.apply = apply;
    Object.defineProperty(StateMachine.prototype, "rowsWorked", rowsWorked);
  };
}
