/**
 * Measures how slow a voter's storage is. A write of a Durable Object returns at once, and the output gate
 * then holds back all of the object's messages until the write is durable. Only `storage.sync()` shows that.
 */
import type { Fence } from "../sql/fence.ts";

/** Without a new write, a measurement counts for this long, because the storage may have recovered. */
const REMEMBERED_MILLISECONDS = 20_000;
/** A longer write was a hang. Once it is over, the voter must catch up at its usual speed. */
const HANG_MILLISECONDS = 10_000;

export interface SyncedStorage {
  sync(): Promise<void>;
}

/** One call of `sync`. `heldAt` is when it ended, or was last seen to be pending. */
interface Probe {
  readonly startedAt: number;
  heldAt: number;
}

export class OutputGate {
  readonly #storage: SyncedStorage;
  readonly #fence: Pick<Fence, "writes">;
  readonly #now: () => number;
  #probedWrites = 0;
  #pending: Probe | undefined;
  #finished: Probe | undefined;

  constructor(storage: SyncedStorage, fence: Pick<Fence, "writes">, now: () => number) {
    this.#storage = storage;
    this.#fence = fence;
    this.#now = now;
  }

  /** See `Host.outputDelay`. The result is too low by up to one interval between its calls. */
  readonly delay = (now: number): number => {
    if (this.#pending !== undefined) this.#pending.heldAt = now;
    else if (this.#fence.writes > this.#probedWrites) this.#probe(now);
    return Math.max(recentDelay(this.#pending, now), recentDelay(this.#finished, now));
  };

  #probe(now: number): void {
    this.#probedWrites = this.#fence.writes;
    this.#pending = { startedAt: now, heldAt: now };
    const synced = (): void => {
      const heldAt = this.#now();
      this.#finished = heldAt - now > HANG_MILLISECONDS ? undefined : { startedAt: now, heldAt };
      this.#pending = undefined;
    };
    // A storage error resets the object.
    this.#storage.sync().then(synced, synced);
  }
}

function recentDelay(probe: Probe | undefined, now: number): number {
  if (probe === undefined || now - probe.heldAt > REMEMBERED_MILLISECONDS) return 0;
  return probe.heldAt - probe.startedAt;
}
