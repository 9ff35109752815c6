/**
 * The interface of a member's background work, such as lease expiry, compaction and the backup.
 * `start-peer.ts` keeps all duties in one list. Each event goes to them in that order, and
 * `sleeper.ts` asks them whether the member may sleep, and until when.
 *
 * A duty implements the events that it needs. None of them may block, and one that throws stops the
 * member, unless it has met damage.
 */
import type { ReloadCause } from "./state/state-machine.ts";

export interface Duty {
  /** The member is complete, and may receive messages. */
  start?(): void;
  /** The leader, the term, or whether this member leads has changed. */
  leadershipChanged?(): void;
  /** A batch of entries was applied. This is on the path of every write. */
  applied?(): void;
  /** A tick has passed. `now` is the monotonic time. A sleeping member has no ticks. */
  ticked?(now: number): void;
  /** The member ticks again after a sleep, and has not yet handled the input that woke it. */
  woke?(): void;
  /** A snapshot has replaced the state, or it was reloaded after an undone batch. Applying resumes after this. */
  stateReplaced?(cause: ReloadCause): void;
  /** A graceful shutdown begins, and the member still replicates. It may be called again. */
  leave?(): void;
  /** Ends the duty for good. Its proposals and reads in flight fail right afterwards. */
  stop?(): Promise<void> | void;

  /** True while the duty needs ticks, so that the member must not sleep. */
  readonly isBusy?: boolean;
  /** Returns the wall-clock time at which a sleeping leader must wake for it, or infinity. */
  dueAt?(now: number, wallClock: number): number;
}
