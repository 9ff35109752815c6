/** The flags of elections, the leader and the log. */
import { LIMITS } from "../../shared/base/limits.ts";
import { flag, type Flag } from "./flag.ts";

export const RAFT_FLAGS: readonly Flag[] = [
  flag(
    "heartbeat-interval",
    "milliseconds",
    String(LIMITS.tickMilliseconds),
    "Milliseconds between the leader's heartbeats.",
  ),
  flag(
    "election-timeout",
    "milliseconds",
    "1000",
    "Milliseconds without a leader before an election.",
  ),
  flag(
    "initial-election-tick-advance",
    "boolean",
    "true",
    "Shortens the first election after a start.",
  ),
  flag(
    "early-commits",
    "boolean",
    "false",
    "Lets a follower of three distant voters commit a write in one round trip. All three need it.",
  ),
  flag(
    "leader-follows-writes",
    "boolean",
    "false",
    "Takes the leadership when two thirds of the writes come through this member; undoes move-leader.",
  ),
  flag(
    "experimental-lease-reads",
    "boolean",
    "false",
    "Serves linearizable reads under a leader lease; needs clock rates that agree within 10%.",
  ),
  flag(
    "snapshot-count",
    "integer",
    String(LIMITS.compactLogEvery),
    "Log entries after which the log is compacted, at the latest.",
  ),
  flag(
    "snapshot-catchup-entries",
    "integer",
    String(LIMITS.catchUpEntries),
    "Log entries kept for slow members.",
  ),
];
