/** The maintenance flags, which `maintenance-config.ts` validates. */
import { flag, type Flag } from "./flag.ts";

export const MAINTENANCE_FLAGS: readonly Flag[] = [
  flag("auto-compaction-mode", "choice", "periodic", "Unit of the retention: time or revisions.", [
    "periodic",
    "revision",
  ]),
  flag(
    "auto-compaction-retention",
    "text",
    "0",
    "History to keep: hours, a duration, or revisions (0: never compact).",
  ),
  flag(
    "compaction-batch-limit",
    "integer",
    "1000",
    "Revisions that one step of a compaction removes.",
  ),
  flag("compaction-sleep-interval", "duration", "10ms", "Pause between compaction steps."),
  flag(
    "bootstrap-defrag-threshold-megabytes",
    "integer",
    "0",
    "Free space in the database that triggers defragmentation at startup (0: never).",
  ),
  flag(
    "abort-slow-snapshot-downloads",
    "boolean",
    "false",
    "Fails a snapshot's download once writes have grown the database's file a quarter beyond the quota.",
  ),
  flag(
    "storage-check-interval",
    "duration",
    "1m",
    "Least pause between background checks of the stored rows and their hash, which take at most 1 % of the time (0: off).",
  ),
  flag(
    "corrupt-check-time",
    "duration",
    "0s",
    "Interval between additional corruption checks across members (0: off).",
  ),
  flag(
    "compact-hash-check-time",
    "duration",
    "1m0s",
    "Interval between comparisons of compaction hashes.",
  ),
  flag("feature-gates", "text", "", "Feature gates: name=true or name=false, comma-separated."),
];
