/** Starts members with the event-loop meter of `metered-member.ts`, and reads it. */
import { fileURLToPath } from "node:url";
import { tuning } from "../../../node-runner/bin/tuning.js";
import type { Member, Program } from "../../support/processes/cluster.ts";

const nodeMajor = Number.parseInt(process.versions.node);
const { flags, env } = tuning({ nodeMajor, execArgv: [], env: {} });

export const METERED_MEMBER: Program = {
  label: "quorate",
  command: process.execPath,
  args: [...flags, fileURLToPath(new URL("metered-member.ts", import.meta.url))],
  env,
};

export interface Stall {
  readonly cpuMilliseconds: number;
  /** The elapsed time, less what the main thread waited for a processor. */
  readonly blockedMilliseconds: number;
}

const reports = new WeakMap<Member, number>();

/** Returns the member's longest event-loop iteration since the previous call. */
export async function takeLongestStall(member: Member): Promise<Stall> {
  const report = (reports.get(member) ?? 0) + 1;
  reports.set(member, report);
  const text = `stall ${report}: `;
  member.child.kill("SIGUSR2");
  await member.child.logged(text, 10_000);
  const [cpu, blocked] = (member.child.log.split(text)[1] ?? "").split(" ", 2);
  return { cpuMilliseconds: Number(cpu), blockedMilliseconds: Number(blocked) };
}
