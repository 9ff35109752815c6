/**
 * Has the backend add checksums to the data of an earlier release. It waits for the cluster version,
 * because until then this member must be able to roll back. It also waits for room in the space quota,
 * because all members upgrade at once, and the alarm of any one stops the cluster's writes.
 */
import { GrowthError } from "../../../backend/backend.ts";
import { findDamage } from "../../../base/storage-damage.ts";
import type { Duty } from "../../duty.ts";
import type { ServiceContext } from "../context.ts";
import { quotaLimitBytes } from "../kv/quota.ts";

/** The pause after an attempt that has left rows without checksums, as on a disk without room. */
const RETRY_MILLISECONDS = 60_000;
/** Checksums may fill this share of the quota. The rest is for the writes until the next compaction. */
const QUOTA_SHARE = 0.75;
/** An attempt copies the database. After one that didn't fit, the data must first shrink to this share. */
const RETRY_SHARE = 0.9;

export class ChecksumUpgrade implements Duty {
  readonly #context: ServiceContext;
  /** Infinite during an attempt. */
  #retryAt = Number.NEGATIVE_INFINITY;
  #retryBelowBytes = Infinity;

  constructor(context: ServiceContext) {
    this.#context = context;
  }

  start(): void {
    this.applied();
  }

  ticked(): void {
    this.applied();
  }

  applied(): void {
    const { host, state } = this.#context;
    if (state.backend.lacksChecksums !== true || !state.members.supports("checksums")) return;
    if (host.now() < this.#retryAt) return;
    if (state.backend.sizes().inUseBytes < this.#retryBelowBytes) void this.#attempt();
    else this.#retryAt = host.now() + RETRY_MILLISECONDS;
  }

  async #attempt(): Promise<void> {
    const { config, host, state, storage } = this.#context;
    const quotaBytes = quotaLimitBytes(config);
    const isNew = state.appliedIndex === 0;
    this.#retryAt = Infinity;
    try {
      await state.backend.addChecksums?.(quotaBytes === 0 ? Infinity : QUOTA_SHARE * quotaBytes);
      const isDone = state.backend.lacksChecksums !== true;
      if (isDone && !isNew) host.report("info", "all stored rows have checksums now");
    } catch (error) {
      const damage = findDamage(error);
      if (damage !== undefined) storage.noticeDamage(damage);
      else if (error instanceof GrowthError) {
        const { inUseBytes } = error;
        this.#retryBelowBytes = RETRY_SHARE * inUseBytes;
        const text =
          "the space quota has no room for checksums: raise --quota-backend-bytes, or delete keys and compact. A new or repaired member always has them, and may raise NOSPACE";
        host.report("warn", text, { inUseBytes, quotaBytes });
      } else host.report("warn", "can't add checksums to the stored rows yet", { error });
    }
    this.#retryAt = host.now() + RETRY_MILLISECONDS;
  }
}
