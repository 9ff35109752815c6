/**
 * etcd's downgrade steps. A rollback needs no preparation here, because the data stay readable by the release
 * before until the cluster version rises. So `validate` and `enable` both say whether that is still so.
 */
import { RpcError, rpcError } from "../../../api/errors.ts";
import { ETCD_CLUSTER_VERSION } from "../../../api/versions.ts";
import { PREVIOUS_RELEASE } from "../../../wire/versions.ts";
import type { MaintenanceService } from "../../services.ts";

/**
 * The target is the release before: by its own number, or for etcd's tools as etcd's previous minor version.
 * Returns the major and minor version of etcd's API. Throws `RpcError`.
 */
export function checkDowngrade(
  { action, version }: Parameters<MaintenanceService["downgrade"]>[0],
  clusterVersion: number,
): string {
  if (action === undefined) throw rpcError("unknownMethod");
  const own = minorOf(ETCD_CLUSTER_VERSION);
  const cluster = `${own.major}.${own.minor}`;
  if (action === "cancel") return cluster; // This succeeds even if none is in progress.
  const { major, minor } = minorOf(version);
  const targets = [{ ...own, minor: own.minor - 1 }, minorOf(PREVIOUS_RELEASE.name)];
  if (!targets.some((each) => each.major === major && each.minor === minor)) {
    throw rpcError("invalidDowngradeTargetVersion");
  }
  if (clusterVersion <= PREVIOUS_RELEASE.version) return cluster;
  throw new RpcError(
    "failedPrecondition",
    `the upgrade is final, so Quorate ${PREVIOUS_RELEASE.name} can't read the data: to go back, save a snapshot and restore it with that release`,
    { code: "invalidDowngradeTargetVersion" },
  );
}

function minorOf(version: string): { readonly major: number; readonly minor: number } {
  const match = /^(\d{1,9})\.(\d{1,9})(?:\.\d{1,9}(?:[-+][\w.+-]+)?)?$/.exec(version);
  if (match === null) throw rpcError("wrongDowngradeVersionFormat");
  return { major: Number(match[1]), minor: Number(match[2]) };
}
