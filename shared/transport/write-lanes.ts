/**
 * Idempotency keys for writes, so that a write whose response was lost can be retried and is
 * applied once (`shared/peer/state/dedup-table.ts` is the members' side). Members remember only the
 * latest write of each client ID, so an ID has one write in flight at a time: a lane. Lanes are
 * reused; their number is the peak of concurrent writes.
 */
import type { Bytes } from "../base/bytes.ts";
import * as LIMITS from "../base/link-limits.ts";
import type { WriteIdentity } from "../wire/command.ts";
import { defaultPlatform } from "./platform.ts";
import { LANES_MAX } from "./call-tuning.ts";

export interface Lanes extends Pick<WriteLanes, "heard" | "begin" | "end"> {
  /**
   * Like `begin` before the first handshake, if the store may take a write without a floor.
   * @internal
   */
  beginFloorless?(): WriteIdentity | undefined;
}

export class WriteLanes {
  readonly #randomBytes: (count: number) => Bytes;
  /** The idle lanes, each with its last sequence number. */
  readonly #free: Pick<WriteIdentity, "client" | "sequence">[] = [];
  #floor: number | undefined;
  #clusterId: bigint | undefined;

  constructor(randomBytes: (count: number) => Bytes) {
    this.#randomBytes = randomBytes;
  }

  /**
   * Records that a member has applied the log up to `index`. Writes that start from now on come
   * after it. Another cluster, such as a store's successor, has a log of its own.
   */
  heard(index: number, clusterId = this.#clusterId): void {
    this.#floor = clusterId === this.#clusterId ? Math.max(this.#floor ?? 0, index) : index;
    this.#clusterId = clusterId;
  }

  /**
   * Takes a lane for one write, which `end` must release. Returns undefined before the first
   * handshake.
   */
  begin(): WriteIdentity | undefined {
    if (this.#floor === undefined) return undefined;
    const { client, sequence } = this.#free.pop() ?? {
      client: this.#randomBytes(LIMITS.clientIdBytes),
      sequence: 0,
    };
    return { client, sequence: sequence + 1, floor: this.#floor };
  }

  /** Releases the lane. */
  end(identity: WriteIdentity): void {
    if (this.#free.length < LANES_MAX) this.#free.push(identity);
  }
}

/**
 * Lanes that may outlive their store's log: tests reset a serverless store, and operators erase or restore it.
 * A floor that is too high could let a retried write apply twice, while a low one is safe. So the floor is the
 * index that a member reported last, and not the highest ever reported.
 */
export class LastingLanes extends WriteLanes {
  #latestIndex = 0;

  constructor() {
    super((count) => defaultPlatform().randomBytes(count));
  }

  override heard(index: number, clusterId?: bigint): void {
    super.heard(index, clusterId);
    // A replica or a hub knows no index, and reports 0.
    if (index > 0) this.#latestIndex = index;
  }

  override begin(): WriteIdentity | undefined {
    const identity = super.begin();
    return identity && { ...identity, floor: Math.min(identity.floor, this.#latestIndex) };
  }
}
