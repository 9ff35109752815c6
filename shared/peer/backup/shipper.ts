/**
 * Uploads the log for one term of a leader. Each round cuts a segment after the replicated position,
 * uploads it, and then commits the new position. Nothing waits for a round.
 *
 * - A crash between the upload and the commit makes the next leader upload those entries again. Committed
 *   entries are the same everywhere, so overlaps are harmless, and two leaders need no lock.
 * - A deposed leader can't commit a position. So it can't start a timeline either.
 * - If the bucket lacks something, or has it under another key, a new base follows and the log goes on.
 * - If every member's log lacks entries, the backup starts again with a new base, after a gap.
 */
import { crc32c } from "../../base/crc32c.ts";
import { messageOf } from "../../base/message-of.ts";
import { doubledDelay } from "../../base/time/backoff.ts";
import type { ServiceContext } from "../service/context.ts";
import type { Archive } from "./archive.ts";
import type { Backlog } from "./backlog.ts";
import { BaseKeeper } from "./base-keeper.ts";
import { Continuity } from "./continuity.ts";
import { Deadlines, DeposedError } from "./deadlines.ts";
import { requestSegment } from "./missing-entries.ts";
import { newId, newTimeline, segmentName } from "./names.ts";
import { storedParent } from "./origin.ts";
import { encodePosition } from "./position.ts";
import type { Position, RecordedTimes } from "./position.ts";
import { BACKUP_SIZES, openArchive } from "./settings.ts";
import type { BackupSettings } from "./settings.ts";
import { sleepTraits } from "../sleep-traits.ts";

/** Half of the promised 10 s. The other half is for the upload. */
const ROUND_MILLISECONDS = 5000;
/** So many entries start a round early. Every member keeps them in its log until they are uploaded. */
const ROUND_ENTRIES = 5000;
const RETRY_MILLISECONDS_MIN = 500;
/** How often the leader checks that the bucket still holds the backup: while it uploads, and while idle. */
const BUSY_CHECK_MILLISECONDS = 30_000;
const IDLE_CHECK_MILLISECONDS = 3_600_000;
/** A listing costs as much as an upload. So a store that sleeps lists this often, and else reads its base. */
const LISTING_MILLISECONDS = 3_600_000;
/** Staying awake for a round that is this near costs less than an alarm. */
const AWAKE_MILLISECONDS = 1000;
/** How often a lasting failure is logged. */
const REPORT_MILLISECONDS = 60_000;

export interface ShipperParts {
  /** Rejects if the other members dispute the state, which must not become a base then. */
  readonly checkState: () => Promise<void>;
  readonly context: ServiceContext;
  readonly settings: BackupSettings;
  readonly backlog: Backlog;
  readonly term: number;
}

export class Shipper {
  readonly term: number;
  readonly #context: ServiceContext;
  readonly #backlog: Backlog;
  readonly #deadlines: Deadlines;
  readonly #archive: Archive;
  readonly #bases: BaseKeeper;
  readonly #continuity: Continuity;
  readonly #segmentBytes: number;
  #round: Promise<void> | undefined;
  #nextRoundAt = Number.NEGATIVE_INFINITY;
  #checkedAt = Number.NEGATIVE_INFINITY;
  #nextCheckAt = Number.NEGATIVE_INFINITY;
  /** A round that still runs by then is taken for an outage. */
  #nextRecordAt = Number.NEGATIVE_INFINITY;
  #nextReportAt = Number.NEGATIVE_INFINITY;
  #listedAt: number | undefined;
  #failures = 0;
  #timedIndex = 0;
  /** The proposed position that is not applied yet. */
  #proposed: { readonly index: number; readonly applied: () => void } | undefined;

  constructor({ context, settings, backlog, term, checkState }: ShipperParts) {
    const { retentionMilliseconds, sizes = BACKUP_SIZES } = settings;
    const deadlines = new Deadlines(context.host);
    const archive = openArchive(settings, context.host, deadlines);
    this.term = term;
    this.#context = context;
    this.#backlog = backlog;
    this.#deadlines = deadlines;
    this.#archive = archive;
    this.#bases = new BaseKeeper({
      context,
      archive,
      deadlines,
      sizes,
      retentionMilliseconds,
      checkState,
    });
    this.#continuity = new Continuity({ archive, backlog, catchUp: () => this.#catchUp() });
    this.#segmentBytes = sizes.objectBytes;
  }

  /** True while the member must stay awake. It may sleep until the next round, and after a failure. */
  get isBusy(): boolean {
    if (this.#round !== undefined || this.#bases.running !== undefined) return true;
    return this.untilRoundMilliseconds <= AWAKE_MILLISECONDS;
  }

  /** Infinity if there is no work, or only a retry, which the guarding alarm starts. */
  get untilRoundMilliseconds(): number {
    if (this.#failures > 0 || !this.#hasWork()) return Infinity;
    return this.#isUrgent ? 0 : Math.max(this.#nextRoundAt - this.#context.host.now(), 0);
  }

  get #isUrgent(): boolean {
    return this.#bases.finished !== undefined || this.#backlog.entryCount >= ROUND_ENTRIES;
  }

  get isFailing(): boolean {
    return this.#failures > 0 || this.#backlog.position?.behindSince !== undefined;
  }

  applied(): void {
    if (this.#proposed === undefined || this.#backlog.newest.index < this.#proposed.index) return;
    this.#proposed.applied();
    this.#proposed = undefined;
  }

  ticked(now: number): void {
    if (this.#round !== undefined) {
      if (now >= this.#nextRecordAt) void this.recordOutage();
      return;
    }
    if (now < this.#nextRoundAt && !(this.#isUrgent && this.#failures === 0)) return;
    // A store that sleeps elects a leader for any read, which must not cost requests to the bucket.
    const checks = sleepTraits(this.#context.host).worksWhenIdle && now >= this.#nextCheckAt;
    if (!checks && !this.#hasWork()) return;
    this.#round = this.#runRound(now).finally(() => (this.#round = undefined));
  }

  /**
   * Replicates the times of the writes that wait for their upload, so that they and the lag outlast a
   * restart. It never rejects: the next call tries again.
   */
  async recordOutage(): Promise<void> {
    const { position, behindSince } = this.#backlog;
    if (position === undefined || behindSince === Infinity || this.#proposed !== undefined) return;
    this.#nextRecordAt = this.#context.host.now() + ROUND_MILLISECONDS;
    const times = this.#backlog.ifReadable(() => this.#backlog.unrecordedTimes(position));
    if (times === undefined && position.behindSince !== undefined) return;
    const timedIndex = times?.marks.at(-1)?.index ?? position.timedIndex;
    await this.#commit({ ...position, behindSince, timedIndex }, times).catch(() => undefined);
  }

  /** Aborts all work, and resolves once nothing of it uses the backend. */
  async stop(): Promise<void> {
    this.#deadlines.close();
    await this.#round;
    await this.#bases.running;
  }

  #hasWork(): boolean {
    const { position, hasEntries, isInLog } = this.#backlog;
    if (position === undefined || hasEntries || !isInLog) return true;
    if (this.#bases.finished !== undefined) return true;
    return position.base === undefined && this.#bases.isDue(position);
  }

  async #runRound(startedAt: number): Promise<void> {
    const { host } = this.#context;
    this.#nextRecordAt = startedAt + ROUND_MILLISECONDS;
    try {
      const isCheckDue = startedAt >= this.#checkedAt + BUSY_CHECK_MILLISECONDS;
      if (isCheckDue || startedAt >= this.#nextCheckAt) await this.#check();
      let hasMore = this.#hasWork();
      if (hasMore) {
        this.#nextRoundAt = startedAt + ROUND_MILLISECONDS;
        // This upload may be the last one, and follow a deletion that the last check came too early for.
        this.#nextCheckAt = this.#checkedAt + BUSY_CHECK_MILLISECONDS;
      }
      while (hasMore) hasMore = await this.#ship();
      if (this.#failures > 0) host.report("info", "the backup works again");
      this.#failures = 0;
      this.#nextReportAt = Number.NEGATIVE_INFINITY;
    } catch (error) {
      const pause = doubledDelay(this.#failures, {
        first: RETRY_MILLISECONDS_MIN,
        max: ROUND_MILLISECONDS,
      });
      this.#nextRoundAt = host.now() + pause;
      if (error instanceof DeposedError) return;
      this.#failures += 1;
      this.#nextCheckAt = Number.NEGATIVE_INFINITY;
      this.#reportFailure(error);
      await this.recordOutage();
    }
  }

  async #check(): Promise<void> {
    const { host } = this.#context;
    const { position } = this.#backlog;
    const lists = position !== undefined && !(await this.#maySkipListing(position));
    const found = lists ? await this.#continuity.findBreak(position) : undefined;
    if (lists && found === undefined) this.#listedAt = Math.floor(host.wallClock());
    if (found?.isFork === true) await this.#restart(undefined, found.reason);
    else if (position !== undefined && found !== undefined) {
      const behindSince = Math.min(this.#backlog.behindSince, Math.floor(host.wallClock()));
      this.#bases.disown();
      await this.#commit({ ...position, base: undefined, behindSince });
      const { timeline } = position;
      host.report("warn", `the backup needs a new base: ${found.reason}`, { timeline });
    }
    this.#checkedAt = host.now();
    this.#nextCheckAt = host.now() + IDLE_CHECK_MILLISECONDS;
  }

  async #maySkipListing(position: Position): Promise<boolean> {
    const { host } = this.#context;
    if (sleepTraits(host).worksWhenIdle || this.isFailing) return false;
    const age = host.wallClock() - (this.#listedAt ?? position.listedAt ?? -Infinity);
    return Math.abs(age) < LISTING_MILLISECONDS && this.#continuity.hasBase(position);
  }

  #catchUp(): Promise<void> {
    const { consensus } = this.#context;
    return this.#deadlines.run(
      () =>
        new Promise((confirmed, reject) => {
          consensus.confirm({ confirmed, failed: () => reject(new DeposedError()) });
        }),
    );
  }

  /** Uploads one segment, if one is needed, and commits the position. Returns true if more must follow. */
  async #ship(): Promise<boolean> {
    const { position, isInLog, hasEntries, newest } = this.#backlog;
    if (position === undefined || !isInLog) {
      await (position ? this.#skipMissing(position) : this.#restart(undefined, undefined));
      return true;
    }
    const isBaseDue = this.#bases.isDue(position);
    let next = position;
    let hasMore = false;
    if (hasEntries || isBaseDue) {
      const { segment, pieces } = this.#backlog.cut(position, this.#segmentBytes);
      const { index, digest, revision } = segment;
      hasMore = index < newest.index;
      // A base needs the digest at the applied index, so it starts where a segment ends.
      if (isBaseDue && !hasMore) {
        this.#bases.start({ ...segment, id: newId(this.#context.host) }, position.parent);
      }
      const name = segmentName(segment);
      const logBytes = position.logBytes + (await this.#archive.write(name, ...pieces));
      next = { ...position, index, digest, revision, logBytes };
    }
    const base = this.#bases.finished;
    if (base !== undefined) next = { ...next, base, logBytes: 0 };
    if (next.base !== undefined && !hasMore) next = { ...next, behindSince: undefined };
    await this.#commit(next);
    if (base !== undefined) this.#bases.finished = undefined;
    return hasMore;
  }

  /** Advances the position past entries that this member's log lacks, if possible without a gap. */
  async #skipMissing(position: Position): Promise<void> {
    const { host, state } = this.#context;
    const commit = (next: Position): Promise<void> => this.#commit(next);
    const parts = { host, archive: this.#archive, deadlines: this.#deadlines, commit };
    const isAlone = state.members.members.length === 1;
    const found = isAlone ? undefined : await requestSegment(position, parts);
    if (found === undefined) {
      return this.#restart(position.timeline, "no member has all entries that the bucket lacks");
    }
    const { index, digest, revision, bytes } = found;
    const behindSince = position.base === undefined ? position.behindSince : undefined;
    const logBytes = position.logBytes + bytes;
    const next = { index, digest, revision, logBytes, behindSince, request: undefined };
    await commit({ ...position, ...next });
  }

  /** Starts again at the applied index, without a base; by default on a new timeline. */
  async #restart(known: string | undefined, reason: string | undefined): Promise<void> {
    const { host, state } = this.#context;
    const { position, newest } = this.#backlog;
    const { index, revision } = newest;
    const isFork = known === undefined && position !== undefined;
    const parent = isFork
      ? { timeline: position.timeline, index: position.index, revision: position.revision }
      : (position?.parent ?? storedParent(state.backend));
    const now = Math.floor(host.wallClock());
    const timeline = known ?? newTimeline(host);
    const behindSince = Math.min(this.#backlog.behindSince, now);
    const digest = crc32c(host.randomBytes(4));
    this.#bases.disown();
    await this.#commit({ timeline, index, digest, revision, logBytes: 0, behindSince, parent });
    if (reason === undefined) host.report("info", "the backup starts a timeline", { timeline });
    else host.report("warn", `the backup starts again with a new base: ${reason}`, { timeline });
  }

  #commit(position: Position, times?: RecordedTimes): Promise<void> {
    const { consensus } = this.#context;
    // A record of times may have been committed since the round read the position.
    const timedIndex = Math.max(position.timedIndex ?? 0, this.#timedIndex);
    this.#timedIndex = timedIndex;
    const listedAt = this.#listedAt ?? position.listedAt;
    const bytes = encodePosition({ ...position, timedIndex, listedAt }, times);
    const command = { kind: "backupPosition", position: bytes } as const;
    return this.#deadlines.run(
      () =>
        new Promise((applied, reject) => {
          if (!consensus.proposeAsLeader(command, this.term)) return reject(new DeposedError());
          const earlier = this.#proposed?.applied;
          this.#proposed = {
            index: consensus.raft.status().lastIndex,
            applied: () => {
              earlier?.();
              applied();
            },
          };
        }),
    );
  }

  #reportFailure(error: unknown): void {
    const { host } = this.#context;
    if (host.now() < this.#nextReportAt) return;
    this.#nextReportAt = host.now() + REPORT_MILLISECONDS;
    host.report("error", "the backup fails, and is retried; writes are not affected", {
      error: messageOf(error),
    });
  }
}
