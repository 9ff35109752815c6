/** The flags of the limits on the database, a request, a connection and a caller. */
import { LIMITS } from "../../shared/base/limits.ts";
import { CALLER_DEFAULTS } from "../../shared/peer/service/auth/named-limits.ts";
import { flag, type Flag } from "./flag.ts";

export const LIMIT_FLAGS: readonly Flag[] = [
  flag(
    "quota-backend-bytes",
    "integer",
    "0",
    "Database size that raises the NOSPACE alarm (0: 2 GiB).",
  ),
  flag(
    "max-request-bytes",
    "integer",
    String(LIMITS.requestBytesMax),
    "Maximum request size in bytes.",
  ),
  flag(
    "max-txn-ops",
    "integer",
    String(LIMITS.txnOpsMax),
    "Maximum number of operations in a transaction.",
  ),
  flag(
    "max-write-response-bytes",
    "integer",
    String(LIMITS.writeResponseBytesMax),
    "Maximum bytes of keys and values in the response to a write.",
  ),
  flag(
    "max-write-scanned-rows",
    "integer",
    String(LIMITS.writeScannedRowsMax),
    "Maximum rows that a write's compares and ranges scan, apart from its two longest scans.",
  ),
  flag(
    "max-watches-per-connection",
    "integer",
    String(LIMITS.watchesPerConnectionMax),
    "Maximum number of watches on one connection.",
  ),
  flag(
    "max-concurrent-streams",
    "integer",
    "4294967295",
    "Maximum number of open streams on one connection.",
  ),
  flag(
    "max-watches-per-caller",
    "integer",
    String(CALLER_DEFAULTS.watches),
    "Maximum number of watches of one user (0: any).",
  ),
  flag(
    "max-leases-per-caller",
    "integer",
    String(CALLER_DEFAULTS.leases),
    "Maximum number of leases of one user, or of one tenant of an edge (0: any).",
  ),
  flag(
    "max-write-bytes-per-caller",
    "integer",
    String(CALLER_DEFAULTS.writeBytesPerSecond),
    "Maximum bytes per second that one user writes (0: any).",
  ),
];
