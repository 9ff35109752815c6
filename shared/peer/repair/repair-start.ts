/** How the start of a member differs while it is under repair, or if it meets damage. */
import { assert } from "../../base/assert.ts";
import { findDamage } from "../../base/storage-damage.ts";
import type { DiskRecord } from "../admission/disk-record.ts";
import type { Host } from "../host.ts";
import type { PeerConfig } from "../peer.ts";
import {
  condemnAtStart,
  endRepair,
  REMEDIES,
  UnrepairableError,
  withoutMajority,
} from "./repair-record.ts";

export function remedyFor(config: PeerConfig): string {
  return config.memberChangeRefusal === undefined ? REMEDIES.members : REMEDIES.serverless;
}

/**
 * Returns the settings for this start. A member under repair must not bootstrap its cluster again, so it
 * joins. With `forceNewCluster`, the operator accepts the loss of whatever the member has set aside.
 */
export function resumeRepair(host: Host, config: PeerConfig, record: DiskRecord): PeerConfig {
  const { repair } = record;
  if (repair === undefined) return config;
  assert(repair.stage === "refilling", "the host sets condemned data aside before a start");
  if (config.forceNewCluster && host.backend.visibleIndex === 0) {
    throw new UnrepairableError(
      `this member has set its damaged data aside, and has none to make a new cluster from. ${remedyFor(config)}. ` +
        "If those data are the last copy, put member/damaged/NUMBER-db in the place of member/db, and start again: unless a start needs the damaged part, the " +
        "member then serves the rows that are intact",
    );
  }
  if (config.forceNewCluster && repair.lost === "database") endRepair(record, host.wallClock());
  if (config.forceNewCluster) return config;
  const recorded = repair.members?.map(({ id, peerUrls }) => ({
    id: BigInt(id),
    name: "",
    peerUrls,
  }));
  const joinThrough = recorded ?? [...config.bootstrapMembers, ...config.joinThrough];
  return { ...config, bootstrapMembers: [], joinThrough };
}

/** Takes the error of a failed start, and returns the one for the host. */
export function explainFailedStart(host: Host, config: PeerConfig, error: unknown): unknown {
  const damage = findDamage(error);
  if (damage === undefined) return error;
  // The other members are gone, so they can't refill this one.
  if (config.forceNewCluster) return withoutMajority(damage.message, remedyFor(config));
  const finding = { damage, hardState: host.log.hardState };
  return condemnAtStart(host.record, finding, remedyFor(config));
}
