/**
 * The rows of a frozen overlay on their way into LMDB. A crash leaves all of them or none.
 *
 * Large batches are cheap, because neighbouring rows share the page that is written. Large transactions are not. LMDB
 * holds each changed page in memory and never gives that back. It inserts each into a sorted array (`mdb_mid2l_insert`
 * in midl.c), in time that grows with their number. The log's writes wait behind its flush. So a large batch is cut:
 *
 * 1. All rows are written to a file, and synced (`batch-file.ts`).
 * 2. They are committed in steps, in the order of their keys, so no two steps change the same leaves. The first step
 *    gives the database the batch's index and marks it as partial. From then on the batch is durable.
 * 3. The last step takes the mark away, and the file goes.
 *
 * Readers see the overlay on top until then. A start that finds the mark reads the overlay from the file, and does all
 * steps again.
 *
 * Larger pages and `useWritemap` were tried instead. Neither brought more transactions of 8 puts a second.
 */
import { rmSync } from "node:fs";
import { type Overlay, OverlayWalk } from "../../shared/backend/overlay.ts";
import { LIMITS } from "../../shared/base/limits.ts";
import { batchPath, readBatchFile, removeBatchFile, writeBatchFile } from "./batch-file.ts";
import type { Environment } from "./environment.ts";
import { fullDisk } from "./full-disk.ts";
import { layersHaveLonger } from "./layers.ts";

export interface BatchOwner {
  /** False: a snapshot has replaced the environment, which takes no more commits. */
  isWanted(): boolean;
  /** A transaction was flushed, and the batch is durable. */
  committed(seconds: number): void;
}

export class Batch {
  readonly overlay: Overlay;
  readonly index: number;
  /** The part of the rows that LMDB doesn't have yet, from 1 down to 0. */
  #shareLeft = 1;

  constructor(overlay: Overlay, index: number) {
    this.overlay = overlay;
    this.index = index;
  }

  get rowsLeft(): number {
    return Math.ceil(this.overlay.rows * this.#shareLeft);
  }

  /** An estimate, as if all rows had one size. */
  get bytesLeft(): number {
    return Math.ceil(this.overlay.bytes * this.#shareLeft);
  }

  /** At a start: the batch that a crash has interrupted, if there is one. Throws `BackendError`. */
  static interrupted({ directory, index, isPartial }: Environment): Batch | undefined {
    if (isPartial) return new Batch(readBatchFile(directory, index), index);
    rmSync(batchPath(directory), { force: true });
    return undefined;
  }

  async commitTo(environment: Environment, owner: BatchOwner): Promise<void> {
    const { overlay, index } = this;
    const { directory, isPartial: hasFile } = environment;
    const rows = new OverlayWalk([overlay]);
    const count = rows.left;
    const isCut = hasFile || count > LIMITS.backendUncutRowsMax;
    if (isCut && !hasFile) {
      await writeBatchFile(directory, overlay, index).catch((cause: unknown) => {
        throw fullDisk(cause, directory) ?? cause;
      });
    }
    const rowsMax = isCut ? LIMITS.backendStepRows : count;
    const hasLonger = layersHaveLonger([overlay], environment);
    do {
      const began = performance.now();
      if (owner.isWanted()) await environment.commit({ rows, rowsMax, index, hasLonger });
      if (!owner.isWanted()) return;
      environment.refresh();
      this.#shareLeft = rows.left / Math.max(count, 1);
      owner.committed((performance.now() - began) / 1000);
    } while (rows.left > 0);
    if (isCut) await removeBatchFile(directory);
  }
}
