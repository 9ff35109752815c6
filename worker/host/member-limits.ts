/** The limits that a member in a Durable Object enforces. */
import { LIMITS } from "../../shared/base/limits.ts";
import type { PeerConfig } from "../../shared/peer/peer.ts";
import type { Settings } from "../settings/settings.ts";

export type MemberLimits = Pick<
  PeerConfig,
  "requestBytesMax" | "txnOpsMax" | "writeBounds" | "watchLimits" | "callerLimits"
>;

export function memberLimits(settings: Settings): MemberLimits {
  const { requestBytesMax, txnOpsMax, watchesMax: total } = settings;
  return {
    requestBytesMax,
    txnOpsMax,
    writeBounds: {
      response: { ...LIMITS.durableWriteBounds.response, bytes: settings.writeResponseBytesMax },
      scannedRows: settings.writeScannedRowsMax,
    },
    watchLimits: { total, totalSetting: "QUORATE_MAX_WATCHES", perConnection: Infinity },
    callerLimits: settings.callerLimits,
  };
}
