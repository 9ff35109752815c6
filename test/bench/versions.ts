/**
 * Compares this checkout's speed with that of another one, such as a release.
 *
 *     npx node test/bench/versions.ts --other DIR [--workload put] [--members 3] [--clients 100] [--rounds 8]
 *
 * Both clusters run at once and get the load in alternating slices, so a machine whose speed drifts
 * slows both alike. Each round starts them again, because V8 doesn't compile a program the same way twice.
 */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { readOrExit } from "../support/usage.ts";
import { median } from "./compare.ts";
import { runLoad, type Workload, WORKLOADS } from "./load.ts";
import { type Usage, usageOfAll } from "./process-usage.ts";
import { type Server, startCheckout, startSide } from "./sides.ts";

const USAGE = "versions.ts --other DIR [--workload put] [--members 3] [--clients 100] [--rounds 8]";
/** Both counts are multiples of three, so that a single client meets each member equally often. */
const WARMUP = { slices: 3, milliseconds: 1500 };
const MEASURED = { slices: 12, milliseconds: 400 };
const CONNECTIONS_MAX = 10;

interface Options {
  readonly executable: string;
  readonly workload: Workload;
  readonly members: number;
  readonly clients: number;
  readonly rounds: number;
}

interface Total {
  readonly server: Server;
  calls: number;
  cpuSeconds: number;
}

function readOptions(): Options {
  const { values } = parseArgs({
    options: {
      other: { type: "string" },
      workload: { type: "string", default: "put" },
      members: { type: "string", default: "3" },
      clients: { type: "string", default: "100" },
      rounds: { type: "string", default: "8" },
    },
  });
  const executable = resolve(values.other ?? "", "node-runner/bin/quorate.js");
  if (values.other === undefined || !existsSync(executable)) {
    throw new Error("--other must name a checkout in which `npm ci` has run");
  }
  const workload = WORKLOADS.find((each) => each === values.workload);
  if (workload === undefined) throw new Error(`--workload is one of ${WORKLOADS.join(", ")}`);
  const count = (name: "members" | "clients" | "rounds"): number => {
    if (!/^[1-9]\d*$/.test(values[name])) throw new Error(`--${name} is a positive integer`);
    return Number(values[name]);
  };
  const counts = { members: count("members"), clients: count("clients"), rounds: count("rounds") };
  return { executable, workload, ...counts };
}

/** Runs one slice of the load, with keys of its own, and adds it to the total. */
async function addSlice(
  total: Total,
  { workload, clients }: Options,
  { seed, milliseconds }: { seed: number; milliseconds: number },
): Promise<void> {
  const { addresses, pids } = total.server;
  const turn = seed % addresses.length;
  const usages: Usage[] = [];
  const { windows, errors, firstError } = await runLoad({
    addresses: [...addresses.slice(turn), ...addresses.slice(0, turn)],
    clients,
    connections: Math.min(CONNECTIONS_MAX, clients),
    workload,
    seed,
    windows: [{ waitMilliseconds: 100, measureMilliseconds: milliseconds }],
    onWindow: () => usages.push(usageOfAll(pids)),
  });
  if (errors > 0) throw new Error(`${errors} calls failed, the first with: ${firstError}`);
  const [begin, end] = usages as [Usage, Usage];
  total.calls += windows[0]?.calls ?? 0;
  total.cpuSeconds += end.cpuSeconds - begin.cpuSeconds;
}

/** Returns this checkout's requests per second and CPU per request, in times the other's. */
async function measureRound(options: Options): Promise<{ rate: number; cpu: number }> {
  const servers: Server[] = [];
  try {
    servers.push(await startSide("quorate", options.members));
    servers.push(await startCheckout(options.executable, options.members));
    let seed = 0;
    let totals: Total[] = [];
    for (const { slices, milliseconds } of [WARMUP, MEASURED]) {
      totals = servers.map((server) => ({ server, calls: 0, cpuSeconds: 0 }));
      for (let slice = 0; slice < slices; slice += 1) {
        seed += 1;
        const order = slice % 2 === 0 ? totals : totals.toReversed();
        for (const total of order) await addSlice(total, options, { seed, milliseconds });
      }
    }
    const [own, other] = totals as [Total, Total];
    const rate = own.calls / other.calls;
    return { rate, cpu: own.cpuSeconds / other.cpuSeconds / rate };
  } finally {
    await Promise.all(servers.map((server) => server.stop()));
  }
}

const options = readOrExit(readOptions, USAGE);
const rates: number[] = [];
const cpus: number[] = [];
for (let round = 1; round <= options.rounds; round += 1) {
  const { rate, cpu } = await measureRound(options);
  console.log(`round ${round}: requests/s ${rate.toFixed(2)}, CPU per request ${cpu.toFixed(2)}`);
  rates.push(rate);
  cpus.push(cpu);
}
const spread = `${Math.min(...rates).toFixed(2)}-${Math.max(...rates).toFixed(2)}`;
console.log(
  `medians, in times the other's: requests/s ${median(rates).toFixed(2)} (${spread}), CPU per request ${median(cpus).toFixed(2)}`,
);
