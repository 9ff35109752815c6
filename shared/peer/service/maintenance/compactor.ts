/**
 * Runs physical compaction in the background, in steps bounded by rows and bytes, with a pause after
 * each (etcd: 1000 rows, 10 ms). Every member does this on its own, outside the log's order: the log
 * entry has already decided what readers may see. A removal that meets damage pauses until the state is replaced.
 */
import { LIMITS } from "../../../base/limits.ts";
import { damageOrThrow, type StorageDamage } from "../../../base/storage-damage.ts";
import type { Compaction, CompactionBudget } from "../../../mvcc/store.ts";
import type { Duty } from "../../duty.ts";
import type { Host } from "../../host.ts";
import type { UpkeepConfig } from "../../peer.ts";
import type { StateMachine } from "../../state/state-machine.ts";

type StepOutcome = "done" | "unfinished" | StorageDamage;

export class Compactor implements Duty {
  readonly #host: Host;
  readonly #state: StateMachine;
  readonly #upkeep: UpkeepConfig;
  #current: Compaction | undefined;
  /** Tells the observer that the current compaction has ended. */
  #ended: ((succeeded: boolean) => void) | undefined;
  #cancel: (() => void) | undefined;
  #paused = false;
  #hasMetDamage = false;
  #seen = -1;
  #isUrgent = false;
  #waiting: (() => void)[] = [];
  /** Called after every step that may have removed rows, and when none are left to remove. */
  onStep: (() => void) | undefined;

  constructor(host: Host, state: StateMachine, upkeep: UpkeepConfig) {
    this.#host = host;
    this.#state = state;
    this.#upkeep = upkeep;
  }

  /** A step is scheduled: compacted rows may remain to be removed. */
  get isBusy(): boolean {
    return this.#cancel !== undefined;
  }

  /** Starts the pending removal, unless it is already running. */
  start(): void {
    if (this.#paused) return;
    this.#cancel ??= this.#host.schedule(0, () => this.#step());
  }

  /** Tells the next step that a write waits for space. */
  hurry(): void {
    this.#isUrgent = true;
  }

  /** Called after entries were applied, since one may have been a compaction. */
  applied(): void {
    const { compactRevision } = this.#state.store;
    if (compactRevision === this.#seen) return;
    this.#seen = compactRevision;
    this.start();
  }

  /** Calls back once no removal is pending, or damage has paused it. */
  whenDone(callback: () => void): void {
    if (this.#hasMetDamage) return callback();
    this.#waiting.push(callback);
    this.start();
  }

  /** Writes nothing until `stateReplaced`, because a snapshot is replacing the state. */
  pause(): void {
    this.#paused = true;
    this.#cancel?.();
    this.#cancel = undefined;
    this.#current = undefined;
  }

  stateReplaced(): void {
    this.#paused = false;
    this.#hasMetDamage = false;
    this.start();
  }

  /** Stops for good and releases all waiters. A pending removal resumes after the next start. */
  stop(): void {
    this.pause();
    this.#finish();
  }

  #step(): void {
    this.#cancel = undefined;
    this.#current ??= this.#begin();
    const compaction = this.#current;
    if (compaction === undefined) {
      this.#finish();
      return this.onStep?.();
    }
    const { backend } = this.#state;
    const canStep = !backend.congested && backend.pinsAreFull !== true;
    if (canStep) {
      const { removedRows } = compaction;
      const startedAt = this.#host.now();
      const budget = {
        rows: this.#upkeep.compactionRowsPerStep,
        bytes: LIMITS.stepBytesMax,
        isUrgent: this.#isUrgent,
      };
      this.#isUrgent = false;
      const outcome = this.#remove(compaction, budget);
      if (typeof outcome !== "string") return this.#pauseAt(outcome);
      const rows = compaction.removedRows - removedRows;
      this.#host.observer?.removed(rows, this.#host.now() - startedAt);
      if (outcome === "done") {
        this.#current = undefined;
        this.#ended?.(true);
      }
    }
    this.#cancel = this.#host.schedule(this.#upkeep.compactionPauseMilliseconds, () =>
      this.#step(),
    );
    if (canStep) this.onStep?.();
  }

  #remove(compaction: Compaction, budget: CompactionBudget): StepOutcome {
    const { backend } = this.#state;
    let outcome: StepOutcome = "unfinished";
    backend.apply(backend.visibleIndex, (writer) => {
      // The step's writes up to the damage are kept, because the removal's position in memory includes them.
      try {
        if (compaction.step(writer, budget)) outcome = "done";
      } catch (error) {
        outcome = damageOrThrow(error);
      }
    });
    return outcome;
  }

  /** The host's `fatal` passes damage to the storage guard, which keeps the member running. */
  #pauseAt(damage: StorageDamage): void {
    this.#hasMetDamage = true;
    this.stop();
    this.#ended?.(false);
    this.#host.report("warn", "the compaction pauses at a damaged row, and frees no more space");
    this.#host.fatal(damage);
    this.onStep?.();
  }

  #begin(): Compaction | undefined {
    const compaction = this.#state.store.compaction();
    if (compaction !== undefined) this.#ended = this.#host.observer?.began("compaction");
    return compaction;
  }

  #finish(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const callback of waiting) callback();
  }
}
