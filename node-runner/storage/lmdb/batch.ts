/**
 * Commits the rows of a frozen overlay to LMDB atomically.
 *
 * Large batches are cheap, because neighbouring rows share pages. Large transactions are not: LMDB
 * keeps each dirty page in memory and never frees it, and inserts each into a sorted array
 * (`mdb_mid2l_insert` in midl.c) in linear time. The log's writes also queue behind its flush.
 * Neither larger pages nor `useWritemap` helps, so a large batch is split:
 *
 * - First, all rows are written to a file and synced (`batch-file.ts`).
 * - Then they are committed in steps, in key order, so that no two steps change the same leaves.
 *   The first step stores the batch's index and marks the database as partial. From then on the
 *   batch is durable.
 * - The last step clears the mark, and the file is deleted.
 *
 * Until then, readers see the overlay on top. A start that finds the mark reads the overlay from
 * the file and repeats all steps.
 */
import { rmSync } from "node:fs";
import { type Overlay, OverlayWalk } from "../../../shared/backend/overlay.ts";
import { batchPath, readBatchFile, removeBatchFile, writeBatchFile } from "./batch-file.ts";
import type { Environment } from "./environment.ts";
import { fullDisk } from "./full-disk.ts";
import { layersHaveLonger } from "./layers.ts";
import { UNCUT_ROWS_MAX } from "./limits.ts";

/**
 * The rows per step of a batch that is too large for one transaction. Each step costs two flushes.
 */
const STEP_ROWS = 4000;

export interface BatchOwner {
  /** Returns false once a snapshot has replaced the environment, which then takes no more commits. */
  isWanted(): boolean;
  /** A transaction was flushed, and the batch is durable. */
  committed(seconds: number): void;
}

export class Batch {
  readonly overlay: Overlay;
  readonly index: number;
  /** The fraction of rows that LMDB doesn't have yet, from 1 down to 0. */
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

  /** At startup, returns the batch that a crash interrupted, if any. Throws `StorageDamage`. */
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
    const isCut = hasFile || count > UNCUT_ROWS_MAX;
    if (isCut && !hasFile) {
      await writeBatchFile(directory, overlay, index).catch((cause: unknown) => {
        throw fullDisk(cause, directory) ?? cause;
      });
    }
    const rowsMax = isCut ? STEP_ROWS : count;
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
