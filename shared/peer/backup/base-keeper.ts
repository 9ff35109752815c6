/** Uploads the leader's bases beside its segments, and then deletes what retention no longer needs. */
import { messageOf } from "../../base/message-of.ts";
import { findDamage } from "../../base/storage-damage.ts";
import { doubledDelay } from "../../base/time/backoff.ts";
import type { ServiceContext } from "../service/context.ts";
import type { Archive } from "./archive.ts";
import { writeBase } from "./base-format.ts";
import { DeposedError } from "./deadlines.ts";
import type { Deadlines } from "./deadlines.ts";
import type { Upload } from "./names.ts";
import { writeOrigin } from "./origin.ts";
import type { Parent } from "./origin.ts";
import type { Position, UploadedBase } from "./position.ts";
import { baseInterval, prune } from "./retention.ts";
import type { BackupSizes } from "./settings.ts";

const RETRY_MILLISECONDS_MIN = 2000;
const RETRY_MILLISECONDS_MAX = 600_000;

export interface BaseKeeperParts {
  readonly context: ServiceContext;
  readonly archive: Archive;
  /** Rejects if the other members dispute the state, which must not become a base then. */
  readonly checkState: () => Promise<void>;
  readonly deadlines: Deadlines;
  readonly sizes: BackupSizes;
  readonly retentionMilliseconds: number;
}

export class BaseKeeper {
  /** A base that is uploaded, and waits to be recorded in the position. */
  finished: UploadedBase | undefined;
  /** The upload in flight, with the pruning after it. It never rejects. */
  running: Promise<void> | undefined;
  readonly #parts: BaseKeeperParts;
  /** The upload whose result is still wanted. */
  #wanted: Upload | undefined;
  #failures = 0;
  #retryAt = Number.NEGATIVE_INFINITY;

  constructor(parts: BaseKeeperParts) {
    this.#parts = parts;
  }

  isDue({ base, logBytes }: Position): boolean {
    const { context, sizes, retentionMilliseconds } = this.#parts;
    if (this.running !== undefined || this.finished !== undefined) return false;
    // Between the steps of a large write, the backend holds rows that no revision has yet.
    if (context.state.isMidEntry || context.host.now() < this.#retryAt) return false;
    if (base === undefined) return true;
    // The base may be from the future, if a clock was wrong.
    const age = Math.abs(context.host.wallClock() - base.time);
    if (age >= baseInterval(retentionMilliseconds)) return true;
    // The store's current size is what a base costs. One that only grows needs none before the daily one.
    return (
      logBytes >= sizes.logBytesPerBase && logBytes >= 2 * context.state.backend.sizes().inUseBytes
    );
  }

  /** Starts to upload the current state, which `upload` must describe. */
  start(upload: Upload, parent: Parent | undefined): void {
    this.#wanted = upload;
    this.running = this.#upload(upload, parent)
      .then(() => this.#prune(upload))
      .finally(() => (this.running = undefined));
  }

  /** Forgets the bases so far, because the uploaded log no longer continues from them. */
  disown(): void {
    this.#wanted = undefined;
    this.finished = undefined;
  }

  async #upload(upload: Upload, parent: Parent | undefined): Promise<void> {
    const { context, archive, deadlines, sizes } = this.#parts;
    const { host, state, turns } = context;
    const view = state.backend.pin();
    try {
      await this.#parts.checkState();
      await writeOrigin(archive, upload, {
        cluster: context.config.clusterId.toString(16),
        parent,
      });
      const nextTurn = (): Promise<void> => deadlines.run(() => turns.next());
      const partBytes = sizes.objectBytes;
      const base = await writeBase(archive, { upload, view, partBytes, nextTurn });
      if (this.#wanted === upload) this.finished = base;
      this.#failures = 0;
      host.report("info", "uploaded a base of the backup", { base: base.name, bytes: base.bytes });
    } catch (error) {
      const damage = findDamage(error);
      if (damage !== undefined) context.storage.noticeDamage(damage);
      const delays = { first: RETRY_MILLISECONDS_MIN, max: RETRY_MILLISECONDS_MAX };
      this.#retryAt = host.now() + doubledDelay(this.#failures, delays);
      this.#failures += 1;
      this.#report("can't upload a base of the backup", error);
    } finally {
      view.release();
    }
  }

  /** It also follows a failed upload, which a full bucket may have caused. */
  async #prune({ timeline }: Upload): Promise<void> {
    const { context, archive, retentionMilliseconds } = this.#parts;
    const retention = { retentionMilliseconds, now: context.host.wallClock() };
    await prune(archive.bucket, timeline, retention).catch((error: unknown) =>
      this.#report("can't delete the backup's expired objects", error),
    );
  }

  #report(message: string, error: unknown): void {
    if (error instanceof DeposedError) return;
    this.#parts.context.host.report("error", message, { error: messageOf(error) });
  }
}
