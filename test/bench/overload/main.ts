/** `npm run bench -- --overload`: goodput under an open-loop peak, on real processes with a share of a core. */
import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { offerPeak } from "../../support/open-loop.ts";
import { findTool } from "../../support/processes/tools.ts";
import { readOrExit } from "../../support/usage.ts";
import { folderOf, loadCheckout, ROOT } from "../against/checkout.ts";
import { loadLine, machineLine } from "../report.ts";
import { writeSection } from "../results-file.ts";
import { CASES, type Subject } from "./cases.ts";
import { limitCpu } from "./cpu-limit.ts";
import { plotOf, rowOf, TABLE_HEAD, type CaseResult } from "./report.ts";

const HELP = `npm run bench -- --overload [options]
Offers each deployment 0.5, 2, 4 and again 0.5 times its capacity, beside bystanders with leases of 10 s. A case takes 80 s.

  --only REGEXP     the cases to run, of: ${Object.keys(CASES).join("; ")}
  --share 0.15      the share of a core that each server process gets
  --commit COMMIT   measures that commit's servers and client instead of this checkout's
  --etcd PATH       the etcd to compare with, instead of the one in PATH
  --write           puts the table into docs/reference/measurements.md, and the plot into docs/images/goodput.svg
`;
const PLOT = new URL("../../../docs/images/goodput.svg", import.meta.url);
const WARMUP_SECONDS = 6;
const CAPACITY_SECONDS = 10;

function readOptions(args: string[]) {
  const string = { type: "string" } as const;
  const boolean = { type: "boolean" } as const;
  const options = {
    overload: boolean,
    only: string,
    share: string,
    commit: string,
    etcd: string,
    write: boolean,
    help: boolean,
  };
  const { values } = parseArgs({ args, options });
  const share = Number(values.share ?? 0.15);
  if (!(share > 0 && share <= 1)) throw new Error("--share must be above 0 and at most 1");
  if (values.write === true && (values.only ?? values.commit) !== undefined) {
    throw new Error("--write needs every case of this checkout: leave --only and --commit out");
  }
  const cases = Object.entries(CASES).filter(([name]) => new RegExp(values.only ?? "").test(name));
  if (cases.length === 0) throw new Error("--only matches no case");
  const needsEtcd = values.help !== true && cases.some(([name]) => name.startsWith("etcd"));
  if (needsEtcd && (values.etcd ?? findTool("etcd")) === undefined) {
    throw new Error('there is no etcd in PATH: install it, give --etcd, or use --only "^[0-9]"');
  }
  return { ...values, share, cases };
}

/** Returns the successful calls per second of a closed loop. */
async function closedLoop({ start, callers }: Subject, seconds: number): Promise<number> {
  const began = performance.now();
  let calls = 0;
  let succeeded = 0;
  const caller = async (): Promise<void> => {
    while (performance.now() - began < seconds * 1000) {
      calls += 1;
      const outcome = await new Promise((ended) => start(calls, ended));
      if (outcome === "succeeded") succeeded += 1;
      else await sleep(100);
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return (1000 * succeeded) / (performance.now() - began);
}

async function underLimit(subject: Subject, share: number, countLost: () => number) {
  await using _ = limitCpu({ pids: subject.pids, share });
  const capacity = await closedLoop(subject, CAPACITY_SECONDS);
  const figures = await offerPeak(capacity, subject.start);
  return { ...figures, capacity, leasesLost: countLost() };
}

export async function overload(args: string[]): Promise<number> {
  const options = readOrExit(
    () => readOptions(args),
    "npm run bench -- --overload --help lists the options",
  );
  if (options.help === true) {
    console.log(HELP);
    return 0;
  }
  using folders = new DisposableStack();
  const checkout = await loadCheckout(options.commit ? folderOf(options.commit, folders) : ROOT);
  const conditions = `${machineLine()}. Each server process has ${options.share} of a core.`;
  console.log(`${conditions} ${loadLine()}\n\n${TABLE_HEAD}`);
  const results: CaseResult[] = [];
  for (const [name, start] of options.cases) {
    await using stack = new AsyncDisposableStack();
    const subject = await start({ checkout, etcd: options.etcd, stack });
    // A new kind of call makes V8 discard hot code. If it recompiled under the limit, the capacity would seem too low.
    const countLost = await subject.holdLeases();
    const term = await subject.term();
    await closedLoop(subject, WARMUP_SECONDS);
    const figures = await underLimit(subject, options.share, countLost);
    const result = { ...figures, name, elections: (await subject.term()) - term };
    results.push(result);
    console.log(rowOf(result));
  }
  if (options.write === true) {
    const table = [TABLE_HEAD, ...results.map(rowOf)].join("\n");
    writeSection("npm run bench -- --overload --write", `${conditions}\n\n${table}`);
    writeFileSync(PLOT, plotOf(results));
  }
  return 0;
}
