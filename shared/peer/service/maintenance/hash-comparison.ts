/**
 * Compares this member's key-value hash (HashKV) with the others' at one revision. Only hashes with the
 * same compacted revision are comparable, so a member that lags, has compacted further or is
 * unreachable has no say. `corruption.ts` decides when to compare, and what follows.
 */
import { RpcError } from "../../../api/errors.ts";
import { HashWork } from "../../../mvcc/hash-work.ts";
import { PinningReader } from "../../../mvcc/pinned-work.ts";
import type { Cursor, HashResult } from "../../../mvcc/store.ts";
import { pauseOn } from "../../host.ts";
import type { ServiceContext } from "../context.ts";
import { runCursor } from "../kv/range-reader.ts";

/** Another member gets a multiple of the time that this member's own hash took, which may be minutes. */
const HASH_PATIENCE = 4;
/** How long a lagging member waits to reach the requested revision. */
const BEHIND_MILLISECONDS = 1000;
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
}

export interface Comparison {
  readonly revision: number;
  /** The comparable hashes by member, with this member's own. */
  readonly hashes: ReadonlyMap<bigint, number>;
  /** The time that this member's own hash took. */
  readonly milliseconds: number;
}

export class HashComparison {
  readonly #context: ServiceContext;
  /** The readers of the hashes in progress, with the compacted revision at their start. */
  readonly #readers = new Map<PinningReader, number>();
  #isStopped = false;

  constructor(context: ServiceContext) {
    this.#context = context;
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

  stop(): void {
    this.#isStopped = true;
  }

  /** Serves another member's request for a hash. */
  async respond(revision: number): Promise<HashResult | undefined> {
    const { host, state } = this.#context;
    for (let waited = 0; waited < BEHIND_MILLISECONDS; waited += POLL_MILLISECONDS) {
      if (revision <= state.store.revision) break;
      await pauseOn(host, POLL_MILLISECONDS);
    }
    return this.#ownHash(revision);
  }

  /** Returns undefined if this member has no hash at the revision. Rejects with `StorageDamage`. */
  async compare(question: Question): Promise<Comparison | undefined> {
    const { state, host, config } = this.#context;
    const { replacements } = state;
    const began = host.now();
    const own = await this.#ownHash(question.revision);
    if (own === undefined) return undefined;
    const milliseconds = host.now() - began;
    const revision = own.hashRevision;
    const patienceMilliseconds = Math.max(
      question.patienceMilliseconds,
      HASH_PATIENCE * milliseconds,
    );
    const hashes = new Map<bigint, number>([[config.memberId, own.hash]]);
    const asked = state.members.members.map(async ({ id }) => {
      if (id === config.memberId || id === question.without) return;
      const other = await this.#ask(id, { ...question, revision, patienceMilliseconds });
      const isComparable =
        other?.hashRevision === revision && other.compactRevision === own.compactRevision;
      if (isComparable) hashes.set(id, other.hash);
    });
    await Promise.all(asked);
    if (this.#isStopped || state.replacements !== replacements) return undefined;
    return { revision, hashes, milliseconds };
  }

  /** Runs a long read in steps. Returns undefined if the member stops, or a snapshot replaces its state. */
  async read<Result>(cursor: Cursor<Result>): Promise<Result | undefined> {
    const { state, turns } = this.#context;
    const stoppable: Required<Cursor<Result | undefined>> = {
      get heldBytes() {
        return cursor.heldBytes ?? 0;
      },
      get gathered() {
        return cursor.gathered;
      },
      advance: (budget) => this.#isStopped || cursor.advance(budget),
      result: () => (this.#isStopped ? undefined : cursor.result()),
      close: () => cursor.close(),
    };
    try {
      return await runCursor(stoppable, state, turns);
    } catch (error) {
      if (error instanceof RpcError) return undefined;
      throw error;
    }
  }

  async #ownHash(revision: number): Promise<HashResult | undefined> {
    const { backend, store } = this.#context.state;
    const at = revision <= 0 ? store.revision : revision;
    if (at > store.revision || at < store.compactRevision) return undefined;
    const reader = new PinningReader(backend);
    const work = new HashWork(reader, at, store.compactRevision);
    this.#readers.set(reader, store.compactRevision);
    return this.read({
      advance: (budget) => work.advance(budget),
      result: () => work.result(),
      close: () => {
        this.#readers.delete(reader);
        reader.release();
      },
    });
  }

  async #ask(member: bigint, question: Question): Promise<HashResult | undefined> {
    const { host } = this.#context;
    const { revision, patienceMilliseconds, connectMilliseconds = 0 } = question;
    const connectUntil = host.now() + connectMilliseconds;
    for (;;) {
      try {
        const call = { kind: "hashKv", revision } as const;
        const reply = await host.transport.call(String(member), call, patienceMilliseconds);
        return reply.kind === "hashKv" ? reply.result : undefined;
      } catch {
        if (host.now() >= connectUntil) return undefined;
        await pauseOn(host, POLL_MILLISECONDS);
      }
    }
  }
}
