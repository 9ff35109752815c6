/** Reads the CPU time, memory and bytes written of server processes from Linux's /proc. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";

/** It is read at its first use, because unit tests import this file, and Windows has no `getconf`. */
let ticksPerSecond: number | undefined;

export interface Usage {
  readonly cpuSeconds: number;
  readonly rssBytes: number;
  /** Memory that no file backs: what the process allocated itself. */
  readonly anonymousBytes: number;
  /** The bytes that it has written to storage. */
  readonly storageBytes: number;
}

function field(text: string, name: string): number {
  const value = new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(text)?.[1];
  if (value === undefined) throw new Error(`no ${name} in /proc: has the process exited?`);
  return Number(value);
}

function usageOf(pid: number): Usage {
  ticksPerSecond ??= Number(execFileSync("getconf", ["CLK_TCK"], { encoding: "utf8" }));
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  // The name in parentheses may contain spaces. utime and stime are the 12th and 13th fields after
  // it.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  const io = readFileSync(`/proc/${pid}/io`, "utf8");
  return {
    cpuSeconds: (Number(fields[11]) + Number(fields[12])) / ticksPerSecond,
    rssBytes: field(status, "VmRSS") * 1024,
    anonymousBytes: field(status, "RssAnon") * 1024,
    storageBytes: field(io, "write_bytes"),
  };
}

/** The sum over these processes. */
export function usageOfAll(pids: readonly number[]): Usage {
  const each = pids.map((pid) => usageOf(pid));
  const sum = (pick: (usage: Usage) => number) => each.reduce((total, one) => total + pick(one), 0);
  return {
    cpuSeconds: sum((one) => one.cpuSeconds),
    rssBytes: sum((one) => one.rssBytes),
    anonymousBytes: sum((one) => one.anonymousBytes),
    storageBytes: sum((one) => one.storageBytes),
  };
}
