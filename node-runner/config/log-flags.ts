/** The logging flags, which `log-config.ts` validates. */
import { flag, type Flag } from "./flag.ts";

/** etcd's log levels. The last three log only why the process exits. */
export const LOG_LEVELS = ["debug", "info", "warn", "error", "dpanic", "panic", "fatal"] as const;

export const LOG_FLAGS: readonly Flag[] = [
  flag("log-level", "choice", "info", "Lowest level that is logged.", LOG_LEVELS),
  flag("log-format", "choice", "json", "Format of log lines.", ["json", "console"]),
  flag(
    "log-outputs",
    "text",
    "default",
    "stderr, stdout, systemd/journal or files, separated by commas.",
  ),
  flag(
    "audit-log-outputs",
    "text",
    "",
    "Outputs of the audit log, as for --log-outputs (empty: off).",
  ),
  flag("log-slow-request-keys", "boolean", "false", "Adds the key to the line of a slow request."),
  flag("enable-log-rotation", "boolean", "false", "Rotates the log file by size."),
  flag(
    "log-rotation-config-json",
    "text",
    '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
    "Rotation settings: file size in MB, and age in days and number of old files (0: no limit).",
  ),
];
