/**
 * Formats the benchmark's output: a line per run, Markdown tables, and a description of the
 * machine.
 */
import { cpus, loadavg, release, totalmem } from "node:os";
import { QUORATE_VERSION } from "../../node-runner/system/version.ts";
import type { Measured, SideRun } from "./comparison/compare.ts";
import type { BigStoreResult } from "./comparison/big-store.ts";
import type { Floor, FloorResult } from "./comparison/floor.ts";
import type { IdleResult } from "./comparison/idle.ts";
import type { Side } from "./comparison/sides.ts";

const MIB = 1024 * 1024;

export interface IdleRow {
  readonly side: Side;
  readonly members: number;
  readonly result: IdleResult;
}

export interface FloorRow {
  readonly side: Side;
  readonly floor: Floor;
  readonly result: FloorResult;
}

export interface BigStoreRow {
  readonly side: Side;
  readonly result: BigStoreResult;
}

/** Names the release and the machine that a table was measured on. */
export function machineLine(): string {
  const model = cpus()[0]?.model.trim() ?? "unknown processor";
  const memory = `${Math.round(totalmem() / MIB / 1024)} GiB`;
  return `Quorate ${QUORATE_VERSION}. ${cpus().length} x ${model}, ${memory}, Linux ${release().split("-")[0]}, Node ${process.version}`;
}

export function loadLine(): string {
  return `load average ${loadavg()
    .map((load) => load.toFixed(2))
    .join(" ")}`;
}

function windowText(measured: Measured): string {
  return [
    `${Math.round(measured.callsPerSecond)}/s`,
    `p99 ${measured.p99Milliseconds.toFixed(2)} ms`,
    `server ${measured.serverMicroseconds.toFixed(1)} us/call`,
  ].join(", ");
}

export function runLine(side: Side, { cold, warm, errors, firstError }: SideRun): string {
  const parts = [
    `${windowText(warm)} (cold: ${windowText(cold)})`,
    `generator ${warm.generatorMicroseconds.toFixed(1)} us/call`,
    `rss ${(warm.rssBytes / MIB).toFixed(0)} MiB`,
    `anonymous ${(warm.anonymousBytes / MIB).toFixed(0)}`,
    `load ${(loadavg()[0] ?? 0).toFixed(2)}`,
  ];
  return `${side.padEnd(8)} ${parts.join(", ")}${errors > 0 ? ` ${errors} ERRORS: ${firstError}` : ""}`;
}

function row(cells: readonly string[]): string {
  return `| ${cells.join(" | ")} |`;
}

export function idleTable(rows: readonly IdleRow[]): string {
  const heads = [
    "members",
    "side",
    "connections",
    "KB per connection",
    "CPU % per member",
    "log entries",
    "bytes to storage",
    "seconds",
  ];
  const lines = [row(heads), row(heads.map(() => "---"))];
  for (const { side, members, result } of rows) {
    lines.push(
      row([
        String(members),
        side,
        String(result.connections),
        (result.bytesPerConnection / 1000).toFixed(1),
        result.cpuPercent.toFixed(2),
        String(result.logEntries),
        String(result.storageBytes),
        String(result.seconds),
      ]),
    );
  }
  return lines.join("\n");
}

export function floorTable(rows: readonly FloorRow[]): string {
  const heads = ["h2load, 100 streams", "side", "requests/s", "CPU us/request", "failed"];
  const lines = [row(heads), row(heads.map(() => "---"))];
  for (const { side, floor, result } of rows) {
    const { requestsPerSecond, serverMicroseconds, failed } = result;
    const figures = [requestsPerSecond.toFixed(0), serverMicroseconds.toFixed(1), String(failed)];
    lines.push(row([floor, side, ...figures]));
  }
  return lines.join("\n");
}

export function bigStoreTable(rows: readonly BigStoreRow[]): string {
  const heads = [
    "keys (32 + 256 bytes)",
    "side",
    "puts/s",
    "database MiB",
    "anonymous MiB, loaded",
    "RSS MiB, loaded",
    "anonymous MiB, restarted",
    "first read after kill -9, ms",
    "CPU until then, ms",
    "after a second kill, cold cache, ms",
  ];
  const lines = [row(heads), row(heads.map(() => "---"))];
  const mib = (bytes: number) => (bytes / MIB).toFixed(0);
  for (const { side, result } of rows) {
    lines.push(
      row([
        String(result.keys),
        side,
        result.putsPerSecond.toFixed(0),
        mib(result.databaseBytes),
        mib(result.loaded.anonymousBytes),
        mib(result.loaded.rssBytes),
        mib(result.restarted.anonymousBytes),
        result.firstReadMilliseconds.toFixed(0),
        (1000 * result.startCpuSeconds).toFixed(0),
        result.coldReadMilliseconds.toFixed(0),
      ]),
    );
  }
  return lines.join("\n");
}
