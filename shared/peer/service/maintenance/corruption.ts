/**
 * Finds the damage that no client's read finds: in rows that nobody reads, and rows that are missing.
 * Each member reads all its rows from time to time, and compares its hash with the others'
 * (`hash-comparison.ts`). The leader also compares before it copies its state to a member or a backup.
 *
 * The hash of a majority of the voters counts as correct. A member checks only itself: if it has another
 * hash, it reports its storage as damaged, and so refills. If no hash can have a majority, the CORRUPT
 * alarm stops all writes, and names member 0, as in etcd.
 *
 * A member that may sleep makes a cheaper routine check (`routine-check.ts`), and the full one only if
 * that finds a difference, or if another member tells it of one.
 *
 * etcd's flags add checks. These raise the alarm whenever a difference won't be repaired: also while
 * the deciding voter is down, and for an odd member whose release can't refill.
 */
import { findDamage, StorageDamage } from "../../../base/storage-damage.ts";
import { openScrub } from "../../../mvcc/scrub.ts";
import type { StepBudget } from "../../../mvcc/store.ts";
import type { PeerCall, PeerReply } from "../../../wire/peer-call.ts";
import { SINCE } from "../../../wire/versions.ts";
import type { Duty } from "../../duty.ts";
import type { PeerCounts, UpkeepConfig } from "../../peer.ts";
import { sleepTraits } from "../../sleep-traits.ts";
import type { ServiceContext } from "../context.ts";
import { BackgroundReads } from "./background-reads.ts";
import {
  type Comparison,
  HashComparison,
  isSamePosition,
  type Question,
} from "./hash-comparison.ts";
import { lastRoutineRevision, nextRoutineRevision } from "./routine-check.ts";
import { StoppablePauses } from "./stoppable-pauses.ts";

type ComparisonCall = Extract<PeerCall, { kind: "hashKv" | "position" | "outvoted" }>;

interface Pace {
  /** Whether the scrub yields to calls. It doesn't once damage is suspected. */
  readonly yields: boolean;
}

/** The least time for another member's hash, as in etcd. */
const HASH_MILLISECONDS = 30_000;
/** A quorum may depend on a snapshot, so a member that is down must not delay one for long. */
const COPY_HASH_MILLISECONDS = 1500;
/** How long a starting member tries to connect to the others. */
const CONNECT_MILLISECONDS = 2000;
/** The background check pauses this many times as long as it works, so that it takes 1 % of a core. */
const PAUSE_FACTOR = 100;

export class Corruption implements Duty {
  readonly #context: ServiceContext;
  readonly #config: UpkeepConfig;
  readonly #pauses: StoppablePauses;
  readonly #reads: BackgroundReads;
  readonly #comparison: HashComparison;
  readonly #checksByRevision: boolean;
  /** The compacted revision that was compared last. */
  #compared = -1;
  /** The revision at which a member that may sleep checks next. */
  #dueRevision = Infinity;
  /** When a member that may sleep ended its last full check. It is infinite during one. */
  #checkedAt = -Infinity;
  #completeCount = 0;
  #incompleteInRow = 0;
  #completeAt: number;

  constructor(context: ServiceContext, config: UpkeepConfig) {
    this.#context = context;
    this.#config = config;
    this.#pauses = new StoppablePauses(context.host);
    this.#reads = new BackgroundReads(context, this.#pauses);
    this.#comparison = new HashComparison(context, this.#pauses);
    this.#checksByRevision = !sleepTraits(context.host).worksWhenIdle;
    this.#completeAt = context.host.now();
  }

  get counts(): PeerCounts["comparisons"] {
    const { host, state } = this.#context;
    const isAlone = state.members.members.length === 1;
    return {
      complete: this.#completeCount,
      incompleteInRow: isAlone ? 0 : this.#incompleteInRow,
      ageMilliseconds: isAlone ? 0 : host.now() - this.#completeAt,
    };
  }

  start(): void {
    const config = this.#config;
    if (this.#checksByRevision) this.#planByRevision();
    else
      void this.#repeat(config.storageCheckMilliseconds, () => this.#checkFully({ yields: true }));
    void this.#repeat(config.corruptCheckMilliseconds, async () => {
      await this.#checkAsAsked(0);
    });
    void this.#repeat(config.compactHashCheckMilliseconds, async () => {
      const { compactRevision } = this.#context.state.store;
      if (compactRevision <= this.#compared) return;
      if (await this.#checkAsAsked(compactRevision)) this.#compared = compactRevision;
    });
  }

  applied(): void {
    this.#comparison.applied();
    if (this.#context.state.store.revision < this.#dueRevision) return;
    this.#dueRevision = Infinity;
    // A sole voter would pay for reading all its rows, and has nobody to refill from.
    if (this.#context.state.members.members.length === 1) return this.#planByRevision();
    void this.#checkRoutinely()
      .catch((error: unknown) => this.#failed(error))
      .then(() => this.#planByRevision());
  }

  stop(): void {
    this.#pauses.stop();
  }

  /** Serves another member's part of a comparison. */
  async respond(call: ComparisonCall): Promise<PeerReply> {
    if (call.kind === "hashKv") {
      return { kind: "hashKv", result: await this.#comparison.respond(call.revision) };
    }
    if (call.kind === "outvoted") {
      this.#suspect();
      return { kind: "position", position: undefined };
    }
    const position = await this.#comparison.positionAt(call.position.index);
    // A member whose revision has fallen behind may never reach the one at which its check is due.
    if (position !== undefined && !isSamePosition(position, call.position)) this.#suspect();
    return { kind: "position", position };
  }

  /**
   * Starts a full check at a member that may sleep, and so has no timer for one. The least pause since the last one
   * keeps two members that differ from starting each other's checks without end. A routine check needs none.
   */
  #suspect(pauseMilliseconds = this.#config.storageCheckMilliseconds): void {
    const { host } = this.#context;
    const isEnabled = this.#checksByRevision && this.#config.storageCheckMilliseconds > 0;
    const isDue = host.now() - this.#checkedAt >= pauseMilliseconds;
    if (!isEnabled || !isDue || this.#pauses.isStopped) return;
    this.#checkedAt = Infinity;
    void this.#checkFully({ yields: false })
      .catch((error: unknown) => this.#failed(error))
      .then(() => (this.#checkedAt = host.now()));
  }

  /**
   * The check at a member's start. If a majority has another hash, it rejects with `StorageDamage`.
   * It also rejects if hashes differ without a majority. Members that don't respond in time are ignored.
   */
  async checkInitially(): Promise<void> {
    const { host, state } = this.#context;
    if (state.store.revision <= 1) return;
    const question = { revision: 0, patienceMilliseconds: HASH_MILLISECONDS };
    await this.#require({ ...question, connectMilliseconds: CONNECT_MILLISECONDS });
    host.report("info", "the initial corruption check is done");
  }

  /**
   * Rejects if this member's state must not be copied to `receiver` or to a backup: another member
   * has a different hash, and no majority has this member's.
   */
  async checkBeforeCopy(receiver?: bigint): Promise<void> {
    const { state, config } = this.#context;
    const { members } = state.members;
    if (members.every(({ id }) => id === config.memberId || id === receiver)) return;
    const patienceMilliseconds = COPY_HASH_MILLISECONDS;
    await this.#require({ revision: 0, patienceMilliseconds, without: receiver });
  }

  async #require(question: Question): Promise<void> {
    try {
      const comparison = await this.#comparison.compare(question);
      if (comparison === undefined || this.#evaluate(comparison)) return;
      throw new Error(
        `${this.#inconsistency(comparison)}, and no hash has a majority: start all members, or see docs/operate/disasters.md`,
      );
    } catch (error) {
      const damage = findDamage(error);
      if (damage !== undefined) this.#context.storage.noticeDamage(damage);
      throw error;
    }
  }

  /** A routine check decides nothing, because a busy member's hash may come too late for it. */
  async #checkRoutinely(): Promise<void> {
    const { state } = this.#context;
    const { compactRevision } = state.store;
    const revision = lastRoutineRevision(state.store.revision);
    if (revision < compactRevision) return this.#suspect(0);
    const question = { revision, patienceMilliseconds: HASH_MILLISECONDS, isRoutine: true };
    const comparison = await this.#comparison.compare(question);
    if (comparison === undefined) return;
    // Members with another stride begin their hashes only when asked. After a compaction, those can't be compared.
    const isSpoiled =
      comparison.fingerprints.size === 1 && state.store.compactRevision !== compactRevision;
    if (isSpoiled || comparison.verdict.kind !== "equal") return this.#suspect(0);
    this.#count(comparison);
    await this.#scrub({ yields: true });
  }

  /** Returns the pause that keeps the check within its share of the time. */
  async #checkFully(pace: Pace): Promise<number> {
    const { state } = this.#context;
    const scrubMilliseconds = await this.#scrub(pace);
    const members = state.members.members.length;
    const question = { revision: 0, patienceMilliseconds: HASH_MILLISECONDS };
    const comparison = members > 1 ? await this.#comparison.compare(question) : undefined;
    if (comparison !== undefined) {
      this.#count(comparison);
      this.#evaluate(comparison);
    }
    // This member also computes a hash for the check of each other one.
    return PAUSE_FACTOR * (scrubMilliseconds + members * (comparison?.milliseconds ?? 0));
  }

  /** Returns the time of its steps, without the pauses between them. */
  async #scrub({ yields }: Pace): Promise<number> {
    const { host, state } = this.#context;
    const scrub = openScrub(state.backend);
    let milliseconds = 0;
    const advance = (budget: StepBudget): boolean => {
      const began = host.now();
      const isDone = scrub.advance(budget);
      milliseconds += host.now() - began;
      return isDone;
    };
    const timed = { ...scrub, advance };
    await (yields ? this.#reads.runYielding(timed) : this.#reads.run(timed));
    return milliseconds;
  }

  /** A check of etcd's flags. Returns true if every member could be compared. */
  async #checkAsAsked(revision: number): Promise<boolean> {
    const { host, state, consensus } = this.#context;
    const question = { revision, patienceMilliseconds: HASH_MILLISECONDS };
    const comparison = await this.#comparison.compare(question);
    if (comparison === undefined) return false;
    if (revision === 0) this.#count(comparison);
    this.#evaluate(comparison);
    if (consensus.leadership.leads) {
      const { verdict } = comparison;
      if (verdict.kind === "open") this.#alarm(0n, comparison);
      for (const member of verdict.kind === "majority" ? verdict.odd : []) {
        const version = host.transport.versionOf(String(member)) ?? Infinity;
        if (version < SINCE.checksums) this.#alarm(member, comparison);
      }
    }
    return comparison.fingerprints.size === state.members.members.length;
  }

  #count({ fingerprints }: Comparison): void {
    const { host, state } = this.#context;
    if (fingerprints.size < state.members.members.length) {
      this.#incompleteInRow += 1;
      return;
    }
    this.#incompleteInRow = 0;
    this.#completeCount += 1;
    this.#completeAt = host.now();
  }

  /** Returns whether this member's state is to be trusted. Throws `StorageDamage` if it is outvoted. */
  #evaluate(comparison: Comparison): boolean {
    const { host, config } = this.#context;
    const { verdict, revision } = comparison;
    if (verdict.kind === "equal") return true;
    if (verdict.kind === "majority") {
      if (verdict.odd.includes(config.memberId)) {
        throw new StorageDamage(
          `${this.#inconsistency(comparison)}, and a majority agrees on another`,
          { extent: "content" },
        );
      }
      const members = verdict.odd.map((member) => member.toString(16));
      host.report("warn", "the data of other members differ from the majority's", {
        members,
        revision,
      });
      // The odd member's own comparison may have gone without the others' hashes, or been lost in a restart.
      if (this.#checksByRevision) for (const id of verdict.odd) this.#comparison.tellOutvoted(id);
      return true;
    }
    if (verdict.kind === "split") this.#alarm(0n, comparison);
    else host.report("error", "data of members differ: a missing member must decide", { revision });
    return false;
  }

  #inconsistency({ fingerprints, revision }: Comparison): string {
    const { memberId } = this.#context.config;
    const different = [...fingerprints].filter(([, each]) => each !== fingerprints.get(memberId));
    const members = different.map(([member]) => member.toString(16)).join(", ");
    return `member ${memberId.toString(16)} found data inconsistency with peers: at revision ${revision} its hash differs from that of ${members}`;
  }

  #alarm(member: bigint, { revision }: Comparison): void {
    const { state, host, consensus } = this.#context;
    const known = state.members.alarms.some(
      (each) => each.alarm === "corrupt" && each.member === member,
    );
    if (known) return;
    host.report("error", "data of members differ: raising the CORRUPT alarm", {
      member: member.toString(16),
      revision,
    });
    const ignore = { applied: () => {}, failed: () => {} }; // The next check raises it again.
    consensus.propose({ kind: "alarm", action: "activate", member, alarm: "corrupt" }, ignore);
  }

  #planByRevision(): void {
    if (this.#pauses.isStopped || this.#config.storageCheckMilliseconds <= 0) return;
    this.#dueRevision = nextRoutineRevision(this.#context.state.store);
  }

  /** Runs a check again and again. It may return a longer pause than `interval`, which is 0 for never. */
  async #repeat(interval: number, check: () => Promise<number | undefined>): Promise<void> {
    if (interval <= 0) return;
    await this.#pauses.pause(interval);
    while (!this.#pauses.isStopped) {
      const wanted = await check().catch((error: unknown) => this.#failed(error));
      await this.#pauses.pause(Math.max(interval, wanted ?? 0));
    }
  }

  #failed(error: unknown): undefined {
    const { host, storage } = this.#context;
    const damage = findDamage(error);
    if (damage !== undefined) storage.noticeDamage(damage);
    else host.report("warn", "a corruption check failed", { error });
  }
}
