/**
 * Compares this member's data with the others' at one applied index. There, all healthy members have the
 * same position (revision and compacted revision), and the same key-value hash (HashKV). Together these
 * are a member's fingerprint. `corruption.ts` decides when to compare, and what follows.
 *
 * Each member is asked for its position at this member's index, and for its hash at this member's revision.
 * One with another position is then asked for the hash at its own. **A member gets another fingerprint than
 * this one only if no lag can explain the difference.** So one that lags, has compacted since or is
 * unreachable has no say.
 */
import { HashWork } from "../../../mvcc/hash-work.ts";
import { PinningReader } from "../../../mvcc/pinned-work.ts";
import type { Cursor, HashResult } from "../../../mvcc/store.ts";
import type { PeerCall, PeerReply, StorePosition } from "../../../wire/peer-call.ts";
import { pauseOn } from "../../host.ts";
import { sleepTraits } from "../../sleep-traits.ts";
import type { ServiceContext } from "../context.ts";
import { BackgroundReads } from "./background-reads.ts";
import { type Verdict, verdictOf } from "./hash-verdict.ts";
import { lastRoutineRevision } from "./routine-check.ts";
import type { StoppablePauses } from "./stoppable-pauses.ts";

/** Another member gets a multiple of the time that this member's own hash took, which may be minutes. */
const HASH_PATIENCE = 4;
/** How long a lagging member waits to reach the requested revision or index. */
const BEHIND_MILLISECONDS = 1000;
/** Nothing waits for the response to a notice, but the call takes a connection. */
const NOTICE_MILLISECONDS = 1000;
const POLL_MILLISECONDS = 50;

export interface Question {
  /** 0: the current one. */
  readonly revision: number;
  /** The least time that another member gets for its hash. */
  readonly patienceMilliseconds: number;
  /** How long an unreachable member is retried. */
  readonly connectMilliseconds?: number;
  /** A member that can't have a hash, because it waits for a snapshot. */
  readonly without?: bigint | undefined;
  /** Whether it belongs to a routine check (`routine-check.ts`). */
  readonly isRoutine?: boolean;
}

/** The hash that serves all members' routine checks at one revision. */
interface RoutineHash {
  readonly revision: number;
  /** That of the state at its start. */
  readonly replacements: number;
  readonly result: Promise<HashResult | undefined>;
  isRunning: boolean;
}

export interface Comparison {
  readonly revision: number;
  /** The fingerprints of the members that have a say, with this member's own. */
  readonly fingerprints: ReadonlyMap<bigint, string>;
  readonly verdict: Verdict;
  /** The time that this member's own hash took. */
  readonly milliseconds: number;
}

/** What another member has responded. */
interface Testimony {
  readonly id: bigint;
  /** Its hash at this member's revision and compacted revision. */
  readonly hash: HashResult | undefined;
  /** Its position at this member's index. */
  readonly position: StorePosition | undefined;
  /** It runs release 0.5.0 or an earlier one, which tells no position. */
  readonly isOlder: boolean;
}

export function isSamePosition(one: StorePosition, other: StorePosition): boolean {
  return one.revision === other.revision && one.compactRevision === other.compactRevision;
}

function fingerprintOf({ hashRevision, compactRevision, hash }: HashResult): string {
  return `${hashRevision} ${compactRevision} ${hash}`;
}

export class HashComparison {
  readonly #context: ServiceContext;
  readonly #pauses: StoppablePauses;
  readonly #reads: BackgroundReads;
  /** The readers of the hashes in progress, with the compacted revision at their start. */
  readonly #readers = new Map<PinningReader, number>();
  #routine: RoutineHash | undefined;

  constructor(context: ServiceContext, pauses: StoppablePauses) {
    this.#context = context;
    this.#pauses = pauses;
    this.#reads = new BackgroundReads(context, pauses);
  }

  /**
   * A pin makes a busy database grow, and only a compaction changes the rows up to a revision. So a
   * hash reads the live rows, and is pinned here: after a compaction, and before it removes any row.
   */
  applied(): void {
    if (this.#readers.size === 0) return;
    for (const [reader, compactRevision] of this.#readers) {
      if (compactRevision !== this.#context.state.store.compactRevision) reader.pin();
    }
  }

  /** Serves another member's request for a hash. */
  async respond(revision: number): Promise<HashResult | undefined> {
    const { store } = this.#context.state;
    if (revision > store.revision) await this.#catchUp(() => revision <= store.revision);
    if (!this.#isRoutineRequest(revision)) return this.#ownHash(revision);
    // A member that stays busy would otherwise get one more slow hash with each of the others' checks.
    return this.#routine?.isRunning ? this.#keptHash(revision) : this.#routineHash(revision);
  }

  /**
   * A request doesn't say which check it serves, so its revision must tell. Other checks ask for their sender's current
   * revision. If that happens to be a routine one at a busy member, the response may be too late for them.
   */
  #isRoutineRequest(revision: number): boolean {
    const { host, state } = this.#context;
    if (sleepTraits(host).worksWhenIdle) return false;
    const isPast = revision > 0 && revision < state.store.revision;
    return isPast && revision === lastRoutineRevision(revision);
  }

  /** Serves another member's request for a position. */
  async positionAt(index: number): Promise<StorePosition | undefined> {
    const { state } = this.#context;
    await this.#catchUp(() => index <= state.appliedIndex);
    return state.trail.at(index);
  }

  /** Tells a member that a majority has another hash. If that is lost, the next check tells it again. */
  tellOutvoted(member: bigint): void {
    void this.#call(member, { kind: "outvoted" }, { patienceMilliseconds: NOTICE_MILLISECONDS });
  }

  async #catchUp(isReached: () => boolean): Promise<void> {
    for (let waited = 0; waited < BEHIND_MILLISECONDS; waited += POLL_MILLISECONDS) {
      if (isReached()) return;
      await pauseOn(this.#context.host, POLL_MILLISECONDS);
    }
  }

  /** Returns undefined if this member has no hash at the revision. Rejects with `StorageDamage`. */
  async compare(question: Question): Promise<Comparison | undefined> {
    const { state, host, config } = this.#context;
    const { replacements } = state;
    const began = host.now();
    const { isRoutine = false } = question;
    const hasPosition = question.revision === 0 || isRoutine;
    const position = hasPosition ? state.trail.at(state.appliedIndex) : undefined;
    // A hash may take minutes, and the others soon forget an index, so they are asked for positions first.
    const others = state.members.members
      .filter(({ id }) => id !== config.memberId && id !== question.without)
      .map(({ id }) => ({
        id,
        told: position && this.#call(id, { kind: "position", position }, question),
      }));
    const own = await (isRoutine
      ? this.#routineHash(question.revision)
      : this.#ownHash(question.revision));
    if (own === undefined) return undefined;
    const milliseconds = host.now() - began;
    const revision = own.hashRevision;
    const patienceMilliseconds = Math.max(
      question.patienceMilliseconds,
      HASH_PATIENCE * milliseconds,
    );
    const patient = { ...question, patienceMilliseconds };
    const ask = async ({ id, told }: (typeof others)[number]): Promise<Testimony> => {
      const hash = await this.#hashAt(
        id,
        { revision, compactRevision: own.compactRevision },
        patient,
      );
      const reply = await told;
      if (reply?.kind === "position") return { id, hash, position: reply.position, isOlder: false };
      const isOlder =
        reply?.kind === "refused" ? reply.reason === "notLeader" : reply !== undefined;
      return { id, hash, position: undefined, isOlder };
    };
    // A routine hash may take long, and an object has few connections. So those calls leave one at a time.
    const testimonies: Testimony[] = [];
    if (isRoutine) for (const other of others) testimonies.push(await ask(other));
    else testimonies.push(...(await Promise.all(others.map(ask))));
    const result = await this.#weigh({ hash: own, position }, testimonies, patient);
    if (this.#pauses.isStopped || state.replacements !== replacements) return undefined;
    return { ...result, revision, milliseconds };
  }

  async #weigh(
    own: { readonly hash: HashResult; readonly position: StorePosition | undefined },
    others: readonly Testimony[],
    question: Question,
  ): Promise<Pick<Comparison, "fingerprints" | "verdict">> {
    const { config, state } = this.#context;
    const voters = state.members.members.filter(({ isLearner }) => !isLearner).map(({ id }) => id);
    const fingerprints = new Map([[config.memberId, fingerprintOf(own.hash)]]);
    for (const { id, hash } of others) {
      if (hash !== undefined) fingerprints.set(id, fingerprintOf(hash));
    }
    const byRevision = verdictOf(fingerprints, voters, question.without);
    const isOutvoted = byRevision.kind === "majority" && byRevision.odd.includes(config.memberId);
    if (isOutvoted || own.position === undefined) return { fingerprints, verdict: byRevision };
    const diverged = await this.#divergedFrom(own.position, others, question);
    if (diverged.size === 0) return { fingerprints, verdict: byRevision };
    for (const [id, hash] of diverged) {
      if (hash === undefined) fingerprints.delete(id);
      else fingerprints.set(id, fingerprintOf(hash));
    }
    const verdict = verdictOf(fingerprints, voters, question.without);
    // Two healthy members have different fingerprints at different indexes, which must raise no alarm.
    const isAtOneIndex = others.every(
      ({ id, position }) => position !== undefined || !fingerprints.has(id),
    );
    return {
      fingerprints,
      verdict: verdict.kind === "split" && !isAtOneIndex ? { kind: "open" } : verdict,
    };
  }

  /** Returns the members whose history differs from this one's, each with its hash if it still has that. */
  async #divergedFrom(
    own: StorePosition,
    others: readonly Testimony[],
    question: Question,
  ): Promise<ReadonlyMap<bigint, HashResult | undefined>> {
    const diverged = new Map<bigint, HashResult | undefined>();
    const isDisputed = others.some(({ position }) => !isSamePosition(position ?? own, own));
    const asked = others.map(async ({ id, hash, position, isOlder }) => {
      if (position !== undefined && !isSamePosition(position, own)) {
        diverged.set(id, await this.#hashAt(id, position, question));
      } else if (isOlder && (hash === undefined || isDisputed)) {
        const current = await this.#askHash(id, 0, question);
        if (current !== undefined && (await this.#contradicts(current))) diverged.set(id, current);
      }
    });
    await Promise.all(asked);
    return diverged;
  }

  /** Returns true if this member can't have had that hash at any index. It needs no position. */
  async #contradicts(other: HashResult): Promise<boolean> {
    const { consensus, state } = this.#context;
    const isAhead = (): boolean =>
      other.hashRevision > state.store.revision ||
      other.compactRevision > state.store.compactRevision;
    if (isAhead()) {
      // After a linearizable read point, this member has applied every entry that the other one had.
      const isCurrent = await new Promise<boolean>((resolve) => {
        consensus.confirm(
          { confirmed: () => resolve(true), failed: () => resolve(false) },
          BEHIND_MILLISECONDS,
        );
      });
      return isCurrent && isAhead();
    }
    if (other.compactRevision !== state.store.compactRevision) return false;
    const own = await this.#ownHash(other.hashRevision);
    return own !== undefined && own.hash !== other.hash;
  }

  #keptHash(revision: number): RoutineHash["result"] | undefined {
    const kept = this.#routine;
    const { replacements } = this.#context.state;
    return kept?.revision === revision && kept.replacements === replacements
      ? kept.result
      : undefined;
  }

  #routineHash(revision: number): RoutineHash["result"] {
    const kept = this.#keptHash(revision);
    if (kept) return kept;
    const { replacements } = this.#context.state;
    const result = this.#ownHash(revision, { yields: true }).finally(() => {
      routine.isRunning = false;
    });
    const routine: RoutineHash = { revision, replacements, result, isRunning: true };
    this.#routine = routine;
    return result;
  }

  async #ownHash(revision: number, { yields = false } = {}): Promise<HashResult | undefined> {
    const { backend, store } = this.#context.state;
    const at = revision <= 0 ? store.revision : revision;
    if (at > store.revision || at < store.compactRevision) return undefined;
    const reader = new PinningReader(backend);
    const work = new HashWork(reader, at, store.compactRevision);
    this.#readers.set(reader, store.compactRevision);
    const cursor: Cursor<HashResult> = {
      advance: (budget) => work.advance(budget),
      result: () => work.result(),
      close: () => {
        this.#readers.delete(reader);
        reader.release();
      },
    };
    // A pin takes memory and holds up the compaction, so a pinned hash makes no pauses.
    return yields
      ? this.#reads.runYielding(cursor, () => !reader.isPinned)
      : this.#reads.run(cursor);
  }

  /** Returns undefined unless the member's hash covers exactly these revisions. */
  async #hashAt(
    member: bigint,
    { revision, compactRevision }: Omit<StorePosition, "index">,
    question: Question,
  ): Promise<HashResult | undefined> {
    const hash = await this.#askHash(member, revision, question);
    return hash?.hashRevision === revision && hash.compactRevision === compactRevision
      ? hash
      : undefined;
  }

  async #askHash(
    member: bigint,
    revision: number,
    question: Question,
  ): Promise<HashResult | undefined> {
    const reply = await this.#call(member, { kind: "hashKv", revision }, question);
    return reply?.kind === "hashKv" ? reply.result : undefined;
  }

  /** Resolves to undefined without a response. */
  async #call(
    member: bigint,
    call: PeerCall,
    question: Omit<Question, "revision">,
  ): Promise<PeerReply | undefined> {
    const { host } = this.#context;
    const { patienceMilliseconds, connectMilliseconds = 0 } = question;
    const connectUntil = host.now() + connectMilliseconds;
    for (;;) {
      try {
        return await host.transport.call(String(member), call, patienceMilliseconds);
      } catch {
        if (host.now() >= connectUntil) return undefined;
        await pauseOn(host, POLL_MILLISECONDS);
      }
    }
  }
}
