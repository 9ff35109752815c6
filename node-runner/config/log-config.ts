/** Validates the logging flags: level, format, outputs and rotation. */
import { literalPathOf } from "../system/files/file-url.ts";
import { ConfigError } from "./values.ts";
import type { Values } from "./values.ts";
import { LOG_LEVELS } from "./log-flags.ts";

export type LogTarget =
  | { readonly kind: "stdout" | "stderr" | "journal" }
  | { readonly kind: "file"; readonly path: string };

/** When a log file is rotated, and how long old files are kept. */
export interface LogRotation {
  readonly bytesMax: number;
  /** How long old files are kept; 0 means forever. */
  readonly keptMilliseconds: number;
  /** How many old files are kept; 0 means all. */
  readonly keptFiles: number;
  /** Old files are named by local time instead of UTC. */
  readonly localTime: boolean;
  readonly compress: boolean;
}

export interface LogSettings {
  readonly logLevel: "debug" | "info" | "warn" | "error" | "fatal";
  readonly logFormat: "json" | "console";
  readonly logTargets: readonly LogTarget[];
  /** Outputs of the audit log; empty if it is off. */
  readonly auditTargets: readonly LogTarget[];
  /** Rotation of the one file among the outputs; undefined if it is off. */
  readonly logRotation: LogRotation | undefined;
}

/** Throws `ConfigError`. Adds warnings for unknown rotation settings. */
export function logOf(values: Values, warnings: string[]): LogSettings {
  const level = values.choice("log-level", LOG_LEVELS);
  const targets = targetsOf("log-outputs", values);
  const rotates = values.boolean("enable-log-rotation");
  if (rotates && targets.filter(({ kind }) => kind === "file").length !== 1) {
    throw new ConfigError(
      "--log-outputs requires a single file path when --enable-log-rotation is set",
    );
  }
  return {
    logLevel: level === "dpanic" || level === "panic" ? "fatal" : level,
    logFormat: values.choice("log-format", ["json", "console"]),
    logTargets: targets,
    auditTargets:
      values.text("audit-log-outputs") === "" ? [] : targetsOf("audit-log-outputs", values),
    logRotation: rotates
      ? rotationOf(values.text("log-rotation-config-json"), warnings)
      : undefined,
  };
}

/**
 * Names of standard streams. Their device paths can't be opened when they are sockets, as under
 * systemd.
 */
const STREAMS: ReadonlyMap<string, Exclude<LogTarget["kind"], "file">> = new Map([
  ["default", "stderr"],
  ["stderr", "stderr"],
  ["/dev/stderr", "stderr"],
  ["stdout", "stdout"],
  ["/dev/stdout", "stdout"],
  ["systemd/journal", "journal"],
]);

function targetsOf(flag: string, values: Values): LogTarget[] {
  const names = values.urls(flag);
  const unique = [...new Set(names.length === 0 ? ["default"] : names)];
  if (unique.length > 1 && unique.includes("default")) {
    throw new ConfigError(
      `--${flag}: "default" can't be combined with other outputs; use "stderr"`,
    );
  }
  return unique.map((name) => {
    const stream = STREAMS.get(name);
    if (stream !== undefined) return { kind: stream };
    try {
      return { kind: "file", path: literalPathOf(name) };
    } catch (cause) {
      throw new ConfigError(`--${flag}: ${(cause as URIError).message}`, { cause });
    }
  });
}

const DAY_MILLISECONDS = 24 * 60 * 60 * 1000;
const MIB = 1024 * 1024;
const DEFAULT_MEGABYTES = 100;

function rotationOf(text: string, warnings: string[]): LogRotation {
  const name = "--log-rotation-config-json";
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (cause) {
    throw new ConfigError(`${name} is not valid JSON: ${(cause as Error).message}`, { cause });
  }
  if (typeof parsed !== "object" || parsed === null || Array.isArray(parsed)) {
    throw new ConfigError(`${name} must be a JSON object such as {"maxsize": 100}`);
  }
  // Go matches JSON fields case-insensitively, and "maxSize" is common.
  const fields = new Map(
    Object.entries(parsed).map(([key, value]) => [key.toLowerCase(), value as unknown]),
  );
  const take = <Value extends number | boolean>(
    key: string,
    isRight: (value: unknown) => value is Value,
    fallback: Value,
  ): Value => {
    const value = fields.get(key) ?? fallback;
    fields.delete(key);
    if (isRight(value)) return value;
    const wanted = typeof fallback === "number" ? "a non-negative integer" : "true or false";
    throw new ConfigError(`${name}: ${key} is ${JSON.stringify(value)}: it must be ${wanted}`);
  };
  const rotation = {
    bytesMax: (take("maxsize", isCount, 0) || DEFAULT_MEGABYTES) * MIB,
    keptMilliseconds: take("maxage", isCount, 0) * DAY_MILLISECONDS,
    keptFiles: take("maxbackups", isCount, 0),
    localTime: take("localtime", isBoolean, false),
    compress: take("compress", isBoolean, false),
  };
  for (const key of fields.keys()) warnings.push(`${name}: ${key} has no effect`);
  return rotation;
}

const isCount = (value: unknown): value is number =>
  typeof value === "number" && Number.isInteger(value) && value >= 0 && value <= 1e6;

const isBoolean = (value: unknown): value is boolean => typeof value === "boolean";
