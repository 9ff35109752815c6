/**
 * Online defragmentation. LMDB never returns pages to the file system, so only a copy shrinks the
 * file.
 *
 * - First, LMDB writes a compacted copy into a new environment, on another thread and in its own
 *   read transaction. Reads, applies and commits continue in the old environment.
 * - Every batch committed from then on is kept and replayed on the copy, in order. Replaying a
 *   batch that the copy already has is harmless, because the last write to a row wins. A batch that
 *   the copy has only in part is always among those kept.
 * - When few batches remain, or writers are too fast for that, new batches pause for one commit.
 *   The copy is then complete, and becomes the live environment in one durable step
 *   (`environment-folders.ts`).
 *
 * A crash before that step leaves the old environment intact, and one after it the new one. Memory
 * is bounded: beyond `DEFRAGMENT_BYTES_MAX`, the backend applies backpressure.
 */
import type { BackendSizes } from "../../../shared/backend/backend.ts";
import { syncInPool } from "../../system/files/node-files.ts";
import type { Batch } from "./batch.ts";
import { Environment } from "./environment.ts";
import type { EnvironmentFolders } from "./environment-folders.ts";
import { layersHaveLonger } from "./layers.ts";
import { OverlayWalk } from "../../../shared/backend/overlay.ts";
import { UNCUT_ROWS_MAX } from "./limits.ts";

/** Catch-up rounds before the writers are paused. */
const ROUNDS_MAX = 5;

/** The backend, as its defragmentation sees it. */
export interface DefragmentationOwner {
  readonly folders: EnvironmentFolders;
  /**
   * Returns the live environment. It differs once a snapshot has replaced it, or the backend has
   * closed.
   */
  environment(): Environment | undefined;
  /** Resolves once no batch is in flight. None starts until `switchTo` or `resumeBatches`. */
  pauseBatches(): Promise<void>;
  resumeBatches(): void;
  /** Reads and commits go to this environment from now on; it holds all that the old one held. */
  switchTo(environment: Environment, number: number): void;
}

/** The defragmentation, as a copy that works in steps sees it. */
export interface CopyOwner {
  /** Once it returns false, the copy may give up. */
  isWanted(): boolean;
  /** Replays the batches kept so far on the unfinished copy, so that writers needn't wait for its end. */
  catchUp(copy: Environment): Promise<void>;
}

/** Writes the source's rows as a new environment. */
export type CopyRows = (source: Environment, path: string, owner: CopyOwner) => Promise<void>;

export class Defragmentation {
  readonly #owner: DefragmentationOwner;
  readonly #source: Environment;
  #kept: Batch[] = [];
  #keptBytes = 0;

  constructor(owner: DefragmentationOwner, source: Environment) {
    this.#owner = owner;
    this.#source = source;
  }

  /** Bytes of batches that the copy doesn't have yet. */
  get keptBytes(): number {
    return this.#keptBytes;
  }

  /** Records a batch that was committed to the old environment. */
  committed(batch: Batch): void {
    this.#kept.push(batch);
    this.#keptBytes += batch.overlay.bytes;
  }

  /**
   * Resolves once the copy is live, or has become unnecessary. If the copy fails, the old
   * environment stays live.
   */
  async run(copyRows: CopyRows): Promise<void> {
    const { number, path } = this.#owner.folders.begin();
    let copy: Environment | undefined;
    try {
      await copyRows(this.#source, path, {
        isWanted: () => this.#isWanted(),
        catchUp: (unfinished) => this.#catchUp(unfinished),
      });
      await syncInPool(`${path}/data.mdb`, "file");
      await syncInPool(path, "directory");
      copy = Environment.open(path);
      for (let round = 0; round < ROUNDS_MAX && this.#kept.length > 1; round += 1) {
        await this.#catchUp(copy);
      }
      await this.#owner.pauseBatches();
      await this.#catchUp(copy);
    } catch (cause) {
      await this.#discard(copy, number);
      throw cause;
    }
    if (this.#isWanted()) this.#owner.switchTo(copy, number);
    else await this.#discard(copy, number);
    this.#owner.resumeBatches();
  }

  async #discard(copy: Environment | undefined, number: number): Promise<void> {
    await copy?.close();
    this.#owner.resumeBatches();
    await this.#owner.folders.remove(number);
  }

  #isWanted(): boolean {
    return this.#owner.environment() === this.#source;
  }

  /** Replays the batches kept so far on the copy. */
  async #catchUp(copy: Environment): Promise<void> {
    for (let left = this.#kept.length; left > 0 && this.#isWanted();) {
      const batches = this.#takeBatches(left);
      left -= batches.length;
      const overlays = batches.map((batch) => batch.overlay);
      const { index } = batches.at(-1) as Batch;
      copy.refresh();
      const hasLonger = layersHaveLonger(overlays.toReversed(), copy);
      const rows = new OverlayWalk(overlays);
      // The copy isn't in use yet, so a crash between these steps needs no batch file.
      do await copy.commit({ rows, rowsMax: UNCUT_ROWS_MAX, index, hasLonger });
      while (rows.left > 0);
      copy.refresh();
      for (const overlay of overlays) this.#keptBytes -= overlay.bytes;
    }
  }

  /** Takes as many batches as fill one commit: at least one, and at most `most`. */
  #takeBatches(most: number): readonly Batch[] {
    let count = 0;
    let rows = 0;
    while (count < most && rows < UNCUT_ROWS_MAX) {
      rows += (this.#kept[count] as Batch).overlay.rows;
      count += 1;
    }
    return this.#kept.splice(0, count);
  }
}

/** Returns the size that Status and the quota see, which includes uncommitted rows. */
export function sizesWith(committed: BackendSizes, pendingBytes: number): BackendSizes {
  const inUseBytes = committed.inUseBytes + pendingBytes;
  return { totalBytes: Math.max(committed.totalBytes, inUseBytes), inUseBytes };
}
