/**
 * Keeps the HashKV of compacted revisions as it was before each compaction. A compaction removes rows
 * that were part of that hash, so a hash computed later differs; the response's `compactRevision`
 * tells the two apart.
 *
 * etcd hashes the whole store at every compaction, because it reads all of it then anyway. Here a
 * compaction reads only what changed. So only a small store is hashed, and for a large one the hash
 * is kept only if a client has already asked for it. As in etcd, these hashes are lost at a restart.
 * Members don't compare them, because some members may lack one.
 */
import { evictOldest } from "../../../base/bounded-map.ts";
import { RpcError } from "../../../api/errors.ts";
import type { HashResult } from "../../../mvcc/store.ts";
import type { StateMachine } from "../../state/state-machine.ts";
import { runCursor } from "../kv/range-reader.ts";
import type { ReadScheduler } from "../kv/read-scheduler.ts";
import type { Duty } from "../../duty.ts";

/** Hashes of compacted revisions that a member keeps (etcd: hashStorageMaxSize). */
export const COMPACTION_HASHES_MAX = 10;
/** A compaction hashes a store of up to this many rows, which takes a tenth of a second. */
export const COMPACTION_HASH_ROWS_MAX = 10_000;

/** A compaction may arrive while the previous one's hash is still being computed. */
const COMPACTION_HASHES_AT_ONCE_MAX = 3;

type HashedState = Pick<StateMachine, "store" | "replacements" | "backend">;

/**
 * The largest store that is hashed at a compaction where pins are kept in memory. The hash reads
 * every value under a pin, and the removal would have to wait for it.
 */
const PINNED_HASH_BYTES_MAX = 8 * 1024 * 1024;

export class CompactionHashes implements Duty {
  readonly #state: HashedState;
  readonly #turns: ReadScheduler;
  /** The hashes by compacted revision, oldest first. */
  readonly #kept = new Map<number, Promise<HashResult | undefined>>();
  /** The latest responses to clients, oldest first. */
  #responses: HashResult[] = [];
  #compactRevision: number;
  #replacements: number;
  /** The number of hashes that are being computed. */
  #hashing = 0;

  constructor(state: HashedState, turns: ReadScheduler) {
    this.#state = state;
    this.#turns = turns;
    this.#compactRevision = state.store.compactRevision;
    this.#replacements = state.replacements;
  }

  /** Called after entries were applied, and before a compaction among them removes any row. */
  applied(): void {
    const { store, replacements } = this.#state;
    const { compactRevision } = store;
    const previous = this.#compactRevision;
    if (compactRevision === previous) return;
    this.#compactRevision = compactRevision;
    // A snapshot's state was compacted elsewhere. In a request, revision 0 means the newest.
    const isKept = replacements === this.#replacements && compactRevision > 0;
    if (isKept) this.#keep(compactRevision, previous);
    this.#replacements = replacements;
  }

  /** Returns the hash kept for a compacted revision, or undefined if it must be computed. */
  async at(revision: number): Promise<HashResult | undefined> {
    return this.#kept.get(revision);
  }

  answered(result: HashResult): void {
    this.#responses = [...this.#responses, result].slice(-COMPACTION_HASHES_MAX);
  }

  #keep(revision: number, previous: number): void {
    const response = this.#responses.find(
      (each) => each.hashRevision === revision && each.compactRevision === previous,
    );
    const hash =
      response === undefined ? this.#hash(revision, previous) : Promise.resolve(response);
    if (hash === undefined) return;
    this.#kept.set(revision, hash);
    evictOldest(this.#kept, COMPACTION_HASHES_MAX);
  }

  #hash(revision: number, previous: number): Promise<HashResult | undefined> | undefined {
    const { backend } = this.#state;
    const pinsUseMemory = backend.pinsAreFull !== undefined;
    if (pinsUseMemory && backend.sizes().inUseBytes > PINNED_HASH_BYTES_MAX) return undefined;
    if (this.#state.store.hasMoreChanges({ than: COMPACTION_HASH_ROWS_MAX, revision }))
      return undefined;
    if (this.#hashing === COMPACTION_HASHES_AT_ONCE_MAX) return undefined;
    this.#hashing += 1;
    const hash = hashAt(this.#state, this.#turns, { revision, compactRevision: previous });
    const ended = (): void => {
      this.#hashing -= 1;
    };
    hash.then(ended, ended); // Whoever awaits the hash handles a failure.
    return hash;
  }
}

/** Returns undefined if the revision is unavailable, or if a snapshot replaces the state meanwhile. */
export async function hashAt(
  state: HashedState,
  turns: ReadScheduler,
  { revision, compactRevision }: { readonly revision: number; readonly compactRevision?: number },
): Promise<HashResult | undefined> {
  const cursor = state.store.openHash(revision, compactRevision);
  if ("code" in cursor) return undefined;
  try {
    return await runCursor(cursor, state, turns);
  } catch (error) {
    if (error instanceof RpcError) return undefined;
    throw error;
  }
}
