/**
 * A voter's part in running jobs: it knows when each queue needs a check, and its alarm then calls
 * the job runner. It never reads a queue, so a voter that wakes reads one row for all of them.
 *
 * **No job is forgotten.** A queue's time is never later than its first job's:
 *
 * - An apply that adds or moves a job lowers the time and the alarm in the same commit.
 * - Only the result of a check raises it, and not past a job that was applied during that check.
 *   While a job is due or running, the queue is checked again and again, in case its runner has died.
 * - Where jobs can appear without an apply, all declared queues are checked: after a snapshot, a
 *   restore or a fork, when the declaration has changed, and after a release without one.
 * - A schedule is checked when a voter starts with times that contradict its plan.
 *
 * **No outdated catalog is forgotten.** An apply that writes one stores its place in the same commit, until
 * the runner of this release has reviewed it. After a deploy or a snapshot, all places are reviewed.
 *
 * **A queue that can't proceed backs off, and says why** in the store's health.
 *
 * Every voter does this on its own, since any may be the one that survives. Checks are idempotent.
 *
 * A check plans the schedules' ticks, and a restore needs a store that nothing was written to. So an
 * empty store is not checked until its first write, or else until a grace period and any upload are over.
 *
 * No deploy wakes a sleeping store. So a queue without a handler is checked too while it has due
 * jobs, with backoff: the voter that the alarm starts may be of a release that has the handler.
 */
import { assert } from "../../../shared/base/assert.ts";
import { textOf } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { doubledDelay } from "../../../shared/base/time/backoff.ts";
import type { RevisionEvents } from "../../../shared/mvcc/types.ts";
import type { Host } from "../../../shared/peer/host.ts";
import { UPKEEP_QUEUE, type Review } from "../../../shared/sdk/client/functions/index-upkeep.ts";
import { waitingJobOf } from "../../../shared/sdk/client/jobs/job-layout.ts";
import type { Premise } from "../../../shared/sdk/client/jobs/schedule-plan.ts";
import type { RestoreState } from "../restore/participant.ts";
import type { Declaration } from "./declaration.ts";
import { CHECK_MILLISECONDS, type Check, type QueueState } from "./job-checks.ts";

export interface JobAlarmOptions {
  readonly declared: Declaration;
  readonly storage: {
    get(key: string): unknown;
    put(key: string, value: unknown): void;
    delete(key: string): unknown;
  };
  /** The wall clock. All times here are milliseconds since 1970. */
  readonly now: () => number;
  /** Asks for an alarm by this time, or for none with infinity. */
  readonly setAlarm: (time: number) => void;
  readonly check: Check;
  readonly report: Host["report"];
}

interface Pending {
  readonly checkAt: number;
  /** The checks in a row that found the queue stalled, since its last new job. */
  readonly misses: number;
  /** The job that the last check found waiting for a worker. */
  readonly head?: string | undefined;
  /** Why the queue is stalled, with the times of the first and the last check that found it so. */
  readonly stall?: { readonly reason: string; readonly since: number; readonly until: number };
}

/** What the object stores. A queue without jobs has no entry. */
interface JobRecord {
  readonly fingerprint: string;
  readonly queues: readonly (readonly [name: string, Pending])[];
  readonly premises?: readonly (readonly [name: string, Premise])[];
  /** When the grace period ends. Absent unless the store was found empty. */
  readonly graceUntil?: number | undefined;
  readonly review?: Review | undefined;
}

const RECORD_KEY = "jobQueues";
/** The pause between two checks of a busy queue. It outlasts a dead worker's lease. */
const RECHECK_MILLISECONDS = 15_000;
const RECHECK_MILLISECONDS_MAX = 3_600_000;
/** How long a new store stays empty, so that an operator can begin a restore. */
const GRACE_MILLISECONDS = 15 * 60_000;
/** The least time between two checks. The jobs that are added meanwhile share the next one. */
const PACE_MILLISECONDS = 200;
/** At most this many queues without a handler are tracked. Others wait for a request after their deploy. */
const UNDECLARED_MAX = 16;
/** A longer key is not a job of a queue whose name can be declared. */
const JOB_KEY_BYTES_MAX = 4096;
/** With more places to review than this, the runner reviews all. Their keys must fit the record. */
const REVIEW_PLACES_MAX = 16;
const UNANSWERED: QueueState = {
  state: "waiting",
  failure: "the job runner doesn't respond: see the log",
};

/** During a deploy, the runner may have planned the ticks and indexes of another release, or none. */
const OTHER_RELEASE: QueueState = {
  state: "waiting",
  failure: "the job runner is of another release: finish the deploy",
};

function joined(one: Review | undefined, other: Review | undefined): Review | undefined {
  if (one === undefined || other === undefined) return one ?? other;
  if (one === "all" || other === "all") return "all";
  const places = [...new Set([...one, ...other])];
  return places.length > REVIEW_PLACES_MAX ? "all" : places;
}

/** A voter without a declaration follows no jobs, so a later one must not trust an earlier record. */
export function forgetJobs(storage: JobAlarmOptions["storage"]): void {
  if (storage.get(RECORD_KEY) !== undefined) storage.delete(RECORD_KEY);
}

/**
 * Invariants: at most one check is in flight, every queue in `#queues` has a finite time, and the
 * alarm is set for the earliest of those times, or for `#notBefore` if that is later.
 */
export class JobAlarm {
  readonly #options: JobAlarmOptions;
  readonly #queues: Map<string, Pending>;
  /** What each schedule's plan rested on at its last check. */
  readonly #premises: Map<string, Premise>;
  /** While a check is in flight: the earliest job that was applied since it began, by queue. */
  #appliedMeanwhile: Map<string, number> | undefined;
  #graceUntil: number | undefined;
  /** The places that wait for a review, and those that the check in flight has taken along. */
  #review: Review | undefined;
  #reviewInFlight: Review | undefined;
  /** The earliest time of the next check. During a check, it is when that has timed out. */
  #notBefore = 0;
  #isStopped = false;

  constructor(options: JobAlarmOptions) {
    this.#options = options;
    const stored = options.storage.get(RECORD_KEY) as JobRecord | undefined;
    const { fingerprint = "", queues = [], premises = [] } = stored ?? {};
    this.#queues = new Map(queues);
    this.#graceUntil = stored?.graceUntil;
    this.#review = stored?.review;
    this.#premises = new Map(premises.filter((each) => options.declared.confirms(...each)));
    const isSameDeclaration = fingerprint === options.declared.fingerprint;
    const arePlansConfirmed = this.#premises.size === premises.length;
    if (isSameDeclaration && arePlansConfirmed) this.#arm();
    else this.checkAll();
  }

  /** Describes the stalled queues. One failed check, as in an election, is no stall yet. */
  problems(): string[] {
    return [...this.#queues].flatMap(([name, { stall, checkAt }]) => {
      if (stall === undefined || stall.until - stall.since < RECHECK_MILLISECONDS) return [];
      const next = new Date(checkAt).toISOString();
      return [`the queue ${name} can't proceed, and is tried again at ${next}: ${stall.reason}`];
    });
  }

  checkAll(): void {
    if (this.#options.declared.queues.has(UPKEEP_QUEUE)) this.#review = "all";
    for (const name of this.#options.declared.queues) {
      // A deploy or a restore may have removed the cause of a stall, so the backoff starts over.
      this.#queues.delete(name);
      this.#lower(name, this.#options.now());
    }
    this.#save();
  }

  /** Takes the events of an apply. */
  changed(revisions: readonly RevisionEvents[]): void {
    if (this.#graceUntil !== undefined && revisions.length > 0) {
      this.#graceUntil = undefined;
      this.checkAll();
    }
    let isLowered = false;
    for (const { events } of revisions) {
      for (const { type, kv } of events) {
        if (type !== "put" || kv.key.length > JOB_KEY_BYTES_MAX) continue;
        const key = textOf(kv.key);
        if (this.#noteCatalog(key, kv.value)) isLowered = true;
        const job = waitingJobOf(key);
        if (job === undefined) continue;
        if (this.#jobAdded(job.queue, job.dueAt)) isLowered = true;
      }
    }
    if (isLowered) this.#save();
  }

  /** Handles the object's alarm, whatever it was set for. */
  fired(store: RestoreState): void {
    const now = this.#options.now();
    const queues = [...this.#queues].filter(([, { checkAt }]) => checkAt <= now);
    const isChecking = this.#appliedMeanwhile !== undefined;
    if (queues.length === 0 || isChecking || this.#isStopped) return;
    if (store.isEmpty()) {
      this.#graceUntil ??= now + GRACE_MILLISECONDS;
      const afterUpload = store.isUploading ? now + RECHECK_MILLISECONDS : 0;
      const checkAt = Math.max(this.#graceUntil, afterUpload);
      if (checkAt > now) {
        for (const [name] of queues) this.#queues.set(name, { checkAt, misses: 0 });
        return this.#save();
      }
    }
    // The times stay as they are stored, so after a crash the check is repeated at once.
    this.#notBefore = now + CHECK_MILLISECONDS + PACE_MILLISECONDS;
    this.#arm();
    void this.#check({ queues: queues.map(([name]) => name), now });
  }

  /** The member stops, to be erased or restored. After a restore, the alarm checks all queues. */
  stop(): void {
    this.#isStopped = true;
    this.#options.storage.delete(RECORD_KEY);
    const hasQueues = this.#options.declared.queues.size > 0;
    this.#options.setAlarm(hasQueues ? this.#options.now() + RECHECK_MILLISECONDS : Infinity);
  }

  /** Returns whether the key is a catalog that needs a review. */
  #noteCatalog(key: string, value: Bytes): boolean {
    const { declared, now } = this.#options;
    const place = declared.placeToReview(key, value);
    if (place === undefined) return false;
    this.#review = joined(this.#review, [place]);
    this.#lower(UPKEEP_QUEUE, now());
    return true;
  }

  /** Returns whether the job makes its queue's check earlier. */
  #jobAdded(name: string, dueAt: number): boolean {
    const { declared, now } = this.#options;
    if (declared.queues.has(name)) return this.#lower(name, Math.max(dueAt, now()));
    if (!this.#queues.has(name)) {
      const undeclared = [...this.#queues.keys()].filter((each) => !declared.queues.has(each));
      if (undeclared.length >= UNDECLARED_MAX) return false;
    }
    return this.#lower(name, Math.max(dueAt, now() + RECHECK_MILLISECONDS));
  }

  /** Moves a queue's check to this time at the latest. Returns whether that is earlier than before. */
  #lower(name: string, checkAt: number): boolean {
    const meanwhile = this.#appliedMeanwhile;
    meanwhile?.set(name, Math.min(checkAt, meanwhile.get(name) ?? Infinity));
    if (checkAt >= (this.#queues.get(name)?.checkAt ?? Infinity)) return false;
    this.#queues.set(name, { ...this.#queues.get(name), checkAt, misses: 0 });
    return true;
  }

  async #check(request: Parameters<Check>[0]): Promise<void> {
    assert(this.#appliedMeanwhile === undefined, "at most one check is in flight");
    const meanwhile = new Map<string, number>();
    this.#appliedMeanwhile = meanwhile;
    const review = request.queues.includes(UPKEEP_QUEUE) ? this.#review : undefined;
    if (review !== undefined) this.#review = undefined;
    this.#reviewInFlight = review;
    const states = await this.#options.check({ ...request, review }).catch((error: unknown) => {
      this.#options.report("warn", `the jobs can't be started, and wait: ${messageOf(error)}`);
      return [];
    });
    this.#appliedMeanwhile = undefined;
    for (const [position, name] of request.queues.entries()) {
      const found = states[position] ?? UNANSWERED;
      const result = this.#isOfOtherRelease(name, found) ? { ...found, ...OTHER_RELEASE } : found;
      this.#checked(name, result);
      const isUnreviewed = name === UPKEEP_QUEUE && result.state !== "idle";
      if (isUnreviewed) this.#review = joined(this.#review, review);
    }
    this.#reviewInFlight = undefined;
    for (const [name, checkAt] of meanwhile) this.#lower(name, checkAt);
    this.#notBefore = request.now + PACE_MILLISECONDS;
    this.#save();
  }

  #isOfOtherRelease(name: string, { state, planner, premise }: QueueState): boolean {
    const { declared } = this.#options;
    const ownPlanner = declared.planners.get(name);
    if (state !== "idle" || ownPlanner === undefined) return false;
    if (planner !== ownPlanner) return true;
    // Two `Cron`s have the same code, and differ only in their times.
    return premise !== undefined && !declared.confirms(name, premise);
  }

  #checked(name: string, found: QueueState): void {
    const { state, nextAt = Infinity, premise } = found;
    if (premise === undefined) this.#premises.delete(name);
    else this.#premises.set(name, premise);
    const now = this.#options.now();
    const before = this.#queues.get(name);
    const reason = this.#stallReason(name, found);
    const misses = reason === undefined ? 0 : (before?.misses ?? 0) + 1;
    const delays = { first: RECHECK_MILLISECONDS, max: RECHECK_MILLISECONDS_MAX };
    const pause = state === "idle" ? Infinity : doubledDelay(Math.max(0, misses - 1), delays);
    const checkAt = Math.min(nextAt, now + pause);
    const pending = { checkAt, misses, head: state === "waiting" ? found.head : undefined };
    const since = before?.stall?.since ?? now;
    if (checkAt === Infinity) this.#queues.delete(name);
    else if (reason === undefined) this.#queues.set(name, pending);
    else this.#queues.set(name, { ...pending, stall: { reason, since, until: now } });
  }

  /** Returns why the queue has made no progress since its last check, unless it has. */
  #stallReason(
    name: string,
    { state, head, failure, workerFailure }: QueueState,
  ): string | undefined {
    if (state !== "waiting") return undefined;
    if (failure !== undefined) return failure;
    if (!this.#options.declared.queues.has(name)) {
      return "it has due jobs, but no handler or worker: declare one, or delete the queue's keys";
    }
    // A check that finds another job waiting has started its worker, which is progress.
    const before = this.#queues.get(name);
    if (head === undefined || head !== before?.head) return undefined;
    return workerFailure ?? before.stall?.reason ?? "its worker takes no job: see the log";
  }

  #save(): void {
    if (this.#isStopped) return;
    const { storage, declared } = this.#options;
    const record: JobRecord = {
      fingerprint: declared.fingerprint,
      queues: [...this.#queues],
      premises: [...this.#premises],
      graceUntil: this.#graceUntil,
      review: joined(this.#review, this.#reviewInFlight),
    };
    storage.put(RECORD_KEY, record);
    this.#arm();
  }

  #arm(): void {
    const times = Array.from(this.#queues.values(), ({ checkAt }) => checkAt);
    assert(times.every(Number.isFinite), "a queue without a time has no entry");
    const first = Math.min(...times);
    this.#options.setAlarm(Math.ceil(Math.max(first, this.#notBefore)));
  }
}
