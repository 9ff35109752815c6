/**
 * Has the backend add checksums to the data of an earlier release. It waits for the cluster version,
 * because until then this member must be able to roll back.
 */
import { findDamage } from "../../../base/storage-damage.ts";
import type { Duty } from "../../duty.ts";
import type { ServiceContext } from "../context.ts";

/** The pause after an attempt that has left rows without checksums, as on a disk without room. */
const RETRY_MILLISECONDS = 60_000;

export class ChecksumUpgrade implements Duty {
  readonly #context: ServiceContext;
  /** Infinite during an attempt. */
  #retryAt = Number.NEGATIVE_INFINITY;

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
    if (host.now() >= this.#retryAt) void this.#attempt();
  }

  async #attempt(): Promise<void> {
    const { host, state, storage } = this.#context;
    const isNew = state.appliedIndex === 0;
    this.#retryAt = Infinity;
    try {
      await state.backend.addChecksums?.();
      const isDone = state.backend.lacksChecksums !== true;
      if (isDone && !isNew) host.report("info", "all stored rows have checksums now");
    } catch (error) {
      const damage = findDamage(error);
      if (damage !== undefined) storage.noticeDamage(damage);
      else host.report("warn", "can't add checksums to the stored rows yet", { error });
    }
    this.#retryAt = host.now() + RETRY_MILLISECONDS;
  }
}
