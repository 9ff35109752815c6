/**
 * A second environment that a received snapshot fills. Rows collect in an overlay and are committed
 * in batches. `apply` doesn't wait for them, so `congested` applies backpressure to a sender that
 * outruns the disk.
 */
import { assert, assertCount } from "../../../shared/base/assert.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import type { BatchWriter, ShadowBackend } from "../../../shared/backend/backend.ts";
import type { Environment } from "./environment.ts";
import { layersHaveLonger } from "./layers.ts";
import { Overlay, OverlayWalk } from "../../../shared/backend/overlay.ts";
import { UNCUT_ROWS_MAX } from "./limits.ts";

/** Two batches keep the disk busy; latency doesn't matter here. */
const BATCHES_WAITING_MAX = 2;

export interface ShadowOwner {
  /** Past this many bytes that wait for the disk, the shadow is congested. */
  readonly pendingBytesMax: number;
  /** Switches to the environment, whose content is durable. */
  install(environment: Environment, index: number): void;
  /** Removes the files of the environment, which is closed. */
  discard(): Promise<void>;
}

export class LmdbShadow implements ShadowBackend {
  readonly #environment: Environment;
  readonly #owner: ShadowOwner;
  #overlay = new Overlay();
  /** Batches in flight, in order. */
  #commits: Promise<void> = Promise.resolve();
  #pendingRows = 0;
  #pendingBytes = 0;
  #fault: unknown;
  #open = true;

  constructor(environment: Environment, owner: ShadowOwner) {
    this.#environment = environment;
    this.#owner = owner;
  }

  /** True while too many rows wait for the disk. */
  get congested(): boolean {
    const rowsMax = BATCHES_WAITING_MAX * UNCUT_ROWS_MAX;
    return this.#pendingRows > rowsMax || this.#pendingBytes > this.#owner.pendingBytesMax;
  }

  /** Throws if rows of earlier calls couldn't be written. */
  apply(fill: (writer: BatchWriter) => void): void {
    assert(this.#open, "the shadow is gone");
    if (this.#fault !== undefined) throw this.#fault;
    fill(this.#overlay);
    if (this.#overlay.rows >= UNCUT_ROWS_MAX) this.#commit(0);
    else if (this.#overlay.bytes >= LIMITS.stepBytesMax) this.#commit(0);
  }

  async install(index: number, switched?: () => void): Promise<void> {
    assert(this.#open, "the shadow is gone");
    assertCount(index, "index");
    this.#open = false;
    this.#commit(index);
    await this.#commits;
    if (this.#fault !== undefined) {
      await this.#remove();
      throw this.#fault;
    }
    this.#owner.install(this.#environment, index);
    switched?.();
  }

  async discard(): Promise<void> {
    if (!this.#open) return;
    this.#open = false;
    await this.#commits;
    await this.#remove();
  }

  async #remove(): Promise<void> {
    await this.#environment.close();
    await this.#owner.discard();
  }

  /** Batches commit in sequence, because deleting long keys reads the rows of earlier batches. */
  #commit(index: number): void {
    const overlay = this.#overlay;
    this.#overlay = new Overlay();
    const { rows, bytes } = overlay;
    this.#pendingRows += rows;
    this.#pendingBytes += bytes;
    this.#commits = this.#commits.then(async () => {
      try {
        if (this.#fault === undefined) await this.#write(overlay, index);
      } catch (cause) {
        this.#fault = cause;
      }
      this.#pendingRows -= rows;
      this.#pendingBytes -= bytes;
    });
  }

  async #write(overlay: Overlay, index: number): Promise<void> {
    this.#environment.refresh();
    const hasLonger = layersHaveLonger([overlay], this.#environment);
    const rows = new OverlayWalk([overlay]);
    await this.#environment.commit({
      rows,
      rowsMax: rows.left,
      index,
      hasLonger,
      installs: index !== 0,
    });
  }
}
