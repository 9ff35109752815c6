/**
 * Decides when a member stops ticking, and when its alarm wakes it. A sleeping member holds no
 * timer, so its host may hibernate or evict it. Any request or message wakes it.
 *
 * The one alarm is set to the earliest of these times:
 *
 * - On the leader: when the next duty is due (`duty.ts`), such as a lease, or a retry of an upload.
 * - On a follower: a little after that, in case the leader is lost.
 * - After work was left unfinished, such as a follower that doesn't respond: a retry with backoff.
 * - With several voters and open watches: a check that this member isn't partitioned. It comes soon
 *   after the writes have stopped, because a partition looks like that, and from then on rarely.
 *
 * While the member is awake, the alarm only guards those duties against a crash.
 *
 * Eviction is an ordinary restart, after which a member doesn't lead. `consensus/on-demand-ticks.ts` says how
 * a leader is found without a timeout. `npm run sim -- --sleep 1` simulates all this.
 */
import { doubledDelay } from "../base/time/backoff.ts";
import type { Duty } from "./duty.ts";
import type { SleepHost } from "./host.ts";
import type { ServiceContext } from "./service/context.ts";

/** How soon the alarm takes over from a crashed member, and how late a follower's is at least. */
const GUARD_MILLISECONDS = 30_000;
/** A time that is derived from two clocks moves by a little from one tick to the next. */
const JITTER_MILLISECONDS = 10;
const RETRY_MILLISECONDS_MAX = 3_600_000;
const WATCH_CHECK_MILLISECONDS = 300_000;
/** The pause in the writes that leads to a check. Patroni and Kubernetes write every ten seconds. */
const WRITE_PAUSE_MILLISECONDS = 12_000;

export interface SleeperParts {
  readonly context: ServiceContext;
  readonly host: SleepHost;
  readonly duties: readonly Duty[];
  /** False until the member takes part in the cluster and has published its name. */
  isEstablished(): boolean;
  hasWatchers(): boolean;
}

export class Sleeper {
  readonly #parts: SleeperParts;
  /** The alarm that this instance has last set. */
  #alarm: number | undefined;
  /** The store's revision at the last tick, and the wall-clock time at which it was new. */
  #lastWrite: { readonly revision: number; readonly at: number };

  constructor(parts: SleeperParts) {
    this.#parts = parts;
    this.#lastWrite = { revision: parts.context.state.store.revision, at: -Infinity };
  }

  /** A member that starts has no work, unless it is new or left some unfinished. */
  start(): void {
    const { context, host } = this.#parts;
    if (host.failures > 0 || !this.#parts.isEstablished()) context.consensus.wake();
  }

  /** Sets the alarm at once, for a duty that must survive a crash before the next tick. */
  guard(): void {
    const wallClock = this.#parts.context.host.wallClock();
    this.#setAlarm(nextGuardAt(wallClock), wallClock, GUARD_MILLISECONDS);
  }

  /** Each change is a billed row, so an alarm stays if it is at most `earlyMilliseconds` early. */
  #setAlarm(time: number, wallClock: number, earlyMilliseconds: number): void {
    const set = this.#alarm ?? -Infinity;
    const stays = set > wallClock && set <= time && set >= time - earlyMilliseconds;
    if (!stays) this.#alarm = time < Infinity ? time : undefined;
    this.#parts.host.setAlarm(this.#alarm);
  }

  /** The last step of each tick. */
  ticked(now: number): void {
    const { context, host, duties } = this.#parts;
    const { consensus } = context;
    const wallClock = context.host.wallClock();
    const { revision } = context.state.store;
    if (revision !== this.#lastWrite.revision) this.#lastWrite = { revision, at: wallClock };
    const activity = consensus.activity(now);
    const hasBackgroundWork = context.state.isMidEntry || duties.some(({ isBusy }) => isBusy);
    const dueAt = this.#dueAt(now, wallClock);
    if (activity === "busy" || hasBackgroundWork) {
      // Requests need no guard, because their clients retry. Followers that lag have no client.
      const isGuarded = hasBackgroundWork || dueAt < Infinity || this.#hasLaggingFollower();
      if (isGuarded) this.guard();
      return;
    }
    const isStuck = activity === "stuck" || !this.#parts.isEstablished();
    const backoff = doubledDelay(host.failures, {
      first: GUARD_MILLISECONDS,
      max: RETRY_MILLISECONDS_MAX,
    });
    host.failures = isStuck ? host.failures + 1 : 0;
    // Without a leader nothing that is due can be done, and its alarm would fire again at once.
    const canAct = !isStuck || consensus.leadership.leads;
    const alarm = Math.min(canAct ? dueAt : Infinity, isStuck ? wallClock + backoff : Infinity);
    this.#setAlarm(Math.ceil(alarm), wallClock, JITTER_MILLISECONDS);
    consensus.suspend();
    host.fellAsleep();
  }

  /** The wall-clock time of the next duty, or infinity. */
  #dueAt(now: number, wallClock: number): number {
    const { context, duties } = this.#parts;
    const { members } = context.state;
    const isAlone = members.membership.voters.length === 1;
    const checksWatches = !isAlone && this.#parts.hasWatchers();
    const checkAt = checksWatches ? this.#watchCheckAt(wallClock) : Infinity;
    const dueAt = Math.min(...duties.map((duty) => duty.dueAt?.(now, wallClock) ?? Infinity));
    const { leader, leads } = context.consensus.leadership;
    if (leads || leader === undefined) return Math.min(dueAt, checkAt);
    const late = Math.max(dueAt, wallClock) + GUARD_MILLISECONDS;
    return Math.min(nextGuardAt(late), checkAt);
  }

  #watchCheckAt(wallClock: number): number {
    const pausedAt = this.#lastWrite.at + WRITE_PAUSE_MILLISECONDS;
    const afterWrites = nextMultiple(pausedAt, WRITE_PAUSE_MILLISECONDS);
    return afterWrites > wallClock
      ? afterWrites
      : nextMultiple(wallClock, WATCH_CHECK_MILLISECONDS);
  }

  #hasLaggingFollower(): boolean {
    const { commit, progress } = this.#parts.context.consensus.raft.status();
    return [...progress.values()].some(({ match }) => match < commit);
  }
}

/** Returns the time of the alarm that guards work, or retries it, after this wall-clock time. */
export function nextGuardAt(wallClock: number): number {
  return nextMultiple(wallClock, GUARD_MILLISECONDS);
}

/** Rounded times don't move with each tick or restart, so the alarm is neither rewritten nor put off. */
function nextMultiple(time: number, interval: number): number {
  return (Math.floor(time / interval) + 1) * interval;
}
