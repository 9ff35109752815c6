/**
 * The shared plan of a schedule: which tick comes next, and whose times decide that.
 *
 *   NAME/cron                  the planned tick. Whoever changes it adds the tick's job in the same
 *                              transaction, so no tick is planned twice.
 *   NAME/cron/holders/SESSION  a process that runs the schedule, with its lease. The value is the
 *                              revision at which it started; 0 stands for the key's own.
 *   NAME/cron/room/SESSION/N   in a full store, a leased placeholder for a key of the next plan.
 *
 * The process that takes a tick plans the next one by its own times. In a rolling deploy those may
 * be outdated, so the live holder that started last watches the plan and corrects it.
 */
import { invalid, refuse } from "../../../api/arguments.ts";
import { pause } from "../../../base/time/timers.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import { key as keyIs, put, remove } from "../data/operations.ts";
import type { Transaction } from "../data/operations.ts";
import type { Store } from "../store/store.ts";
import { json, text } from "../data/values.ts";
import type { Entry } from "../data/values.ts";
import { JobQueue } from "./job-queue.ts";
import { LiveRange } from "../live/live.ts";
import { MemberClock } from "./member-clock.ts";
import { openSession, stayPresent } from "../coordination/session.ts";
import type { Presence, Session, SessionOptions } from "../coordination/session.ts";
import { isFull } from "../../../transport/signals.ts";
import { BACKOFF_MILLISECONDS_MAX } from "../../../transport/call-tuning.ts";

/** The times of a schedule: a `Cron` of the package croner, or any object with this method. */
export interface Ticks {
  /** Returns the first tick after a time, or null if there is none. */
  nextRun(after: Date): Date | null;
}

/** The value of `NAME/cron` and of a tick's job. Times are milliseconds since 1970. */
export interface Planned {
  readonly tick: number;
  /** The time after which `tick` is the first. Another holder checks the plan with it. */
  readonly after?: number;
  /** The key under which the tick's job waits. Absent once the planner's times have run out. */
  readonly job?: string;
  /** The start revision of the holder that planned it. */
  readonly by?: number;
}

/** What a plan rests on: by the schedule's times, `tick` is the first after `after`, or there is none. */
export interface Premise {
  readonly after: number;
  readonly tick?: number | undefined;
}

export interface AdoptOptions extends CallOptions {
  readonly catchesUp: boolean;
  /**
   * The caller adopts the plan again and again, so it may have made it. Times that depend on the
   * clock or on chance never confirm their own tick, which then stays, or it would never fall due.
   */
  readonly isRepeated?: boolean;
}

/** The largest value of a leased key that a full store's reserve admits. */
const PLACEHOLDER = " ".repeat(256);
/** How often `nextRun` must give the same result to count as deterministic. */
const REPEATS = 16;
const MINUTE = 60_000;
/** How far `nextRun` is probed: more than any change of a time zone's offset has repeated. */
const PROBE_MILLISECONDS_MAX = 25 * 60 * MINUTE;

/**
 * Returns the first tick that is really later than `time`. In the hour that repeats when summer time
 * ends, cron libraries can return a time of its first pass, which would be due again at once.
 */
export function tickAfter(ticks: Ticks, time: number): number | undefined {
  for (
    let ahead = 0;
    ahead <= PROBE_MILLISECONDS_MAX;
    ahead += Math.min(MINUTE, 999 * ahead || 1)
  ) {
    const tick = ticks.nextRun(new Date(time + ahead))?.getTime();
    if (tick === undefined || tick > time) return tick;
  }
  throw invalid(`the schedule's nextRun returns no time after ${new Date(time).toISOString()}`);
}

/** Throws `invalidArgument` unless these are times of a schedule, with one after `time`. */
export function checkTicks(ticks: Ticks, time: number): void {
  if (typeof Object(ticks).nextRun !== "function") {
    refuse("a schedule", 'a Cron of the package croner, as new Cron("0 3 * * *")', ticks);
  }
  if (tickAfter(ticks, time) === undefined) {
    throw invalid("the schedule never comes: it has no time in the future");
  }
}

export function holds({ after, tick }: Premise, ticks: Ticks): boolean {
  return tickAfter(ticks, after) === tick;
}

function premiseOf({ tick, after = tick - 1, job }: Planned): Premise {
  return { after, tick: job === undefined ? undefined : tick };
}

/** Whether `nextRun` seems to depend on its argument alone. */
async function isDeterministic(ticks: Ticks, after: number): Promise<boolean> {
  const tick = tickAfter(ticks, after);
  // A function that ignores its argument finds no time after its own result.
  if (tick !== undefined && ticks.nextRun(new Date(tick + MINUTE))?.getTime() === tick)
    return false;
  // A Worker's clock advances only while it waits.
  await pause(2);
  for (let count = 0; count < REPEATS; count += 1) {
    if (!holds({ after, tick }, ticks)) return false;
  }
  return true;
}

export class Plan {
  readonly queue: JobQueue<Planned>;
  readonly #clock: MemberClock;
  readonly #store: Store<Planned>;
  readonly #holders: Store<number>;
  readonly #key: string;
  readonly #ticks: Ticks;
  #started = 0;

  constructor(store: Store<Planned>, name: string, ticks: Ticks) {
    this.queue = new JobQueue(store, name);
    this.#clock = new MemberClock(store);
    this.#store = store;
    this.#holders = store.as(json<number>());
    this.#key = `${name}/cron`;
    this.#ticks = ticks;
  }

  /** Returns the members' time: one machine's wrong clock must not decide for all. */
  async now(options: CallOptions): Promise<number> {
    await this.#clock.ask(options);
    return this.#clock.now();
  }

  /** Registers this process as the newest holder. */
  join(options: SessionOptions): Promise<Presence> {
    const register = async ({ name, lease }: Session): Promise<void> => {
      const key = `${this.#key}/holders/${name}`;
      const { revision } = await this.#holders.put(key, this.#started, { lease });
      this.#started ||= revision;
    };
    return stayPresent(this.#store, register, options);
  }

  /** Makes sure that a tick by this holder's times is planned. Returns its premise, if they confirm it. */
  async adopt(options: AdoptOptions): Promise<Premise | undefined> {
    const { catchesUp, isRepeated = false, ...call } = options;
    const now = await this.now(call);
    for (;;) {
      const entry = await this.#store.get(this.#key, call);
      const { tick = 0, after = tick - 1, job } = entry?.value ?? {};
      const isWaiting = job !== undefined && (await this.#store.count(job, call)) > 0;
      const agrees = entry !== undefined && this.#agreesWith(entry.value);
      if (agrees && (isWaiting || job === undefined)) return premiseOf(entry.value);
      if (isWaiting && isRepeated && !(await isDeterministic(this.#ticks, after))) return undefined;
      // A tick that no longer waits was taken, and must not come again whatever this clock says.
      const from = agrees && catchesUp ? tick : Math.max(now, isWaiting ? after : tick);
      const premise = await this.#replace(entry, from, call);
      if (premise !== undefined) return premise;
    }
  }

  /** Plans the first tick after a time, unless one after `tick` is already planned. */
  async follow(tick: number, after: number, call: CallOptions): Promise<void> {
    const entry = await this.#store.get(this.#key, call);
    if (entry?.value.tick === tick) await this.#replace(entry, after, call);
  }

  /** Corrects plans by other times while this is the newest holder, until the signal aborts. */
  async supervise(signal: AbortSignal, report: (error: unknown) => void): Promise<void> {
    const { closings } = this.#store;
    const isOver = (): boolean => signal.aborted || this.#store.closings !== closings;
    const keys = { from: this.#key, to: `${this.#key}0` };
    while (!isOver()) {
      try {
        for await (const entries of new LiveRange(this.#store.as(json()), keys, { signal })) {
          const plan = entries.get(this.#key)?.value as Planned | undefined;
          const isSound = plan && (plan.by === this.#started || this.#agreesWith(plan));
          if (!isSound && this.#isNewest(entries)) await this.adopt({ signal, catchesUp: false });
        }
      } catch (error) {
        if (isOver()) return;
        report(error);
        await pause(BACKOFF_MILLISECONDS_MAX, signal);
      }
    }
  }

  #isNewest(entries: ReadonlyMap<string, Entry<unknown>>): boolean {
    return [...entries.values()]
      .filter(({ key }) => key.startsWith(`${this.#key}/holders/`))
      .every(({ value, createRevision }) => (Number(value) || createRevision) <= this.#started);
  }

  #agreesWith(plan: Planned): boolean {
    return holds(premiseOf(plan), this.#ticks);
  }

  /** Plans the first tick after a time. Returns undefined if the plan changed since it was read. */
  async #replace(
    entry: Entry<Planned> | undefined,
    after: number,
    call: CallOptions,
  ): Promise<Premise | undefined> {
    const tick = tickAfter(this.#ticks, after);
    const jobs = tick === undefined ? [] : [this.queue.job({ tick }, { at: new Date(tick) })];
    const job = jobs[0] && { job: String(jobs[0].key) };
    const replaced = entry?.value.job;
    const succeeded = await this.#commit(
      {
        if: [keyIs(this.#key).modRevision.equals(entry?.modRevision ?? 0)],
        do: [
          put(this.#key, { tick: tick ?? after, after, by: this.#started, ...job }),
          ...jobs,
          ...(replaced === undefined ? [] : [remove(replaced)]),
        ],
      },
      call,
    );
    return succeeded ? { after, tick } : undefined;
  }

  /**
   * Commits a plan, also in a full store, which the schedule may be there to empty. Its reserve
   * admits small leased keys and moves, so the plan's two keys take the place of two leased ones.
   */
  async #commit(plan: Transaction<Planned>, call: CallOptions): Promise<boolean> {
    try {
      return (await this.#store.txn(plan, call)).succeeded;
    } catch (error) {
      if (!isFull(error)) throw error;
    }
    const session = await openSession(this.#store, call);
    try {
      const keys = [0, 1].map((number) => `${this.#key}/room/${session.name}/${number}`);
      const placeholders = keys.map((key) => put(key, PLACEHOLDER, { lease: session.lease }));
      await this.#store.as(text).txn({ do: placeholders }, call);
      const moves = [...keys.map((key) => remove(key)), ...(plan.do ?? [])];
      return (await this.#store.txn({ ...plan, do: moves }, call)).succeeded;
    } finally {
      // If this fails, the lease expires.
      await session.close().catch(() => undefined);
    }
  }
}
