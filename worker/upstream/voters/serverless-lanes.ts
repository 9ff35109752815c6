/**
 * Idempotency keys for a serverless store, whose log can start again while the isolate lives on: tests reset the
 * storage, and operators erase or restore a store.
 *
 * A key carries a floor, a log index from before the write was first sent. A floor that is too high could let a retried
 * write apply twice (`shared/peer/state/dedup-table.ts`), while a low one is safe. So the floor is the index that a
 * member reported last, and not the highest ever reported.
 */
import { WriteLanes } from "../../../shared/transport/write-lanes.ts";
import type { WriteIdentity } from "../../../shared/wire/command.ts";

export class ServerlessLanes extends WriteLanes {
  #latestIndex = 0;

  constructor() {
    super((count) => crypto.getRandomValues(new Uint8Array(count)));
  }

  override heard(index: number): void {
    super.heard(index);
    this.#latestIndex = index;
  }

  override begin(): WriteIdentity | undefined {
    const identity = super.begin();
    return identity && { ...identity, floor: this.#latestIndex };
  }
}
