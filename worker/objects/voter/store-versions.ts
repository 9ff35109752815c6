/** Decides which stores get checksums, with which they can't roll back to release 0.4.0. */
import type { PeerConfig } from "../../../shared/peer/peer.ts";
import { SINCE } from "../../../shared/wire/versions.ts";
import type { Settings } from "../../settings/settings.ts";

/**
 * An app may create a named store at any time, also between a deploy and its rollback. A default store
 * is new only if no earlier deploy has used it, so it has nothing to roll back to.
 */
export function storeVersions(
  store: Settings,
  worker: Settings,
): Pick<PeerConfig, "baseVersion" | "bootstrapVersion"> {
  if (store.hasChecksums === true) return { baseVersion: SINCE.checksums };
  if (store.hasChecksums === false || store.cluster !== worker.cluster) return {};
  return { bootstrapVersion: SINCE.checksums };
}
