/**
 * The entry point of `npm run bench`, which compares Quorate with etcd on this machine. `--help`
 * lists the options, and docs/reference/measurements.md explains the figures. It exits with 1 if a call failed
 * or a write was lost, or if `--against` finds a use that has become slower.
 */
import { parseArgs } from "node:util";
import { writeFileSync } from "node:fs";
import { etcdVersion, findTool } from "../support/processes/tools.ts";
import { readOrExit } from "../support/usage.ts";
import { measureBigStore } from "./comparison/big-store.ts";
import {
  compareCell,
  type Cell,
  type CellResult,
  type CompareOptions,
} from "./comparison/compare.ts";
import { FLOORS, measureFloor } from "./comparison/floor.ts";
import {
  DIMENSIONS,
  growthText,
  measureGrowth,
  DEFAULT_DIMENSIONS,
  type Dimension,
} from "./comparison/growth.ts";
import { measureIdle } from "./comparison/idle.ts";
import { WORKLOADS, type Workload } from "./load/load.ts";
import { measureMemory } from "./comparison/memory.ts";
import {
  bigStoreTable,
  floorTable,
  idleTable,
  loadLine,
  machineLine,
  runLine,
  type BigStoreRow,
  type FloorRow,
  type IdleRow,
} from "./report.ts";
import { PROGRAMS_HELP, runProgram } from "./programs.ts";
import { replaceTables, writeSection } from "./results-file.ts";
import { ROWS } from "./serverless/serverless-report.ts";
import { SIDES, type Side } from "./comparison/sides.ts";
import { keepSpeed, rowOf, speedConditions, speedTable, type Speed } from "./comparison/speed.ts";
import { speedChart } from "./comparison/speed-chart.ts";

const HELP = `npm run bench -- [options]
Compares Quorate with etcd, load by load: requests/s, p99, CPU and memory, in the first two seconds after a start and
warm. The loads are those of etcd's own load tool, with keys of 32 bytes and values of 256.

  --members 1,3         cluster sizes
  --workload LIST       of
                        put, range (linearizable get), list (a range of 63 keys), txn8 (a transaction of 8 puts),
                        mixed (transactions: half put, half read the first 10 of 10 000 keys), stm (read-modify-write
                        on 100 keys), keepalive, watch (clients watch 10 keys in 20 streams; a call is one event
                        delivered): all of these by default
                        serializable (a get from a member's own data), txn (compare-and-set of an own key)
                        idle (memory and CPU of connections), floor (h2load's view, one member),
                        bigstore (a million keys: memory, size, restart; one member),
                        memory (at the peak of bursts and at rest, also with a limit of 256 MiB; one member),
                        edge (CPU of a request through the edge, beside a Worker that only passes it on),
                        serverless (the store in Durable Objects, beside a plain SQLite Durable Object),
                        relays (what one serverless store takes behind its relays: counts, CPU and a queueing model)
  --rows LIST           for serverless, the measurements to run: idle, restart, cpu, rate (all by default)
  --voters 1,3          for serverless, the store sizes
  --profile DIR         for serverless, writes a V8 CPU profile of each load of cpu and rate into this folder
  --clients 1,100,1000  clients, each with one call in flight; by default put runs with all three, range with 1 and
                        100, watch with 1000 and the others with 100
  --connections 10      connections for all clients
  --to members|leader   connections are spread over all members (default) or to the leader only
  --growth [LIST]       instead of the comparison: how Quorate's cost grows with keys, clients, watchers, leases, bytes
                        (of a value, beside etcd) and members; all, or no list: these six, ten minutes. Not among them:
                        mebibytes (of a database), which writes up to 20 GB
  --largest N           the largest size of --growth (1000000); 10000000 keys take 5 GB of disk and ten minutes more
  --against COMMIT      instead of the comparison: ordinary uses beside a commit of this repository, in turns: serverless,
                        through the edge and on Node. It marks what is slower by more than the noise, and then exits with 1.
                        The commit uses this checkout's dependencies; to compare those too, name an installed checkout's folder
  --only REGEXP         for --against, the rows to measure, such as "1 voter.*put"; --rounds is its only other option
  --soak LIST           instead of the comparison: an hour of many clients, with faults; --soak --help has its options
  --reconnect           instead of the comparison: a crowd loses all its sockets at once; --reconnect --help has its options
  --overload            instead of the comparison: goodput at up to four times the capacity; --overload --help has its options
  --sides etcd,quorate  which sides run
  --etcd PATH           the etcd to compare with, instead of the one in PATH
  --tool PATH           etcd's own load tool (benchmark, a name in PATH or a path) makes the load; it doesn't check responses
  --rounds 2            rounds per load; each runs both sides on fresh data
  --seconds 3           measured seconds of a warm run, after two cold and two to warm up
  --idle-connections N  connections of the idle measurement (1000)
  --keys N              of bigstore (1000000)
  --seed N              of keys and values; printed
  --quick               one round of one second, hardly warmed up, 100 clients unless --clients is given
  --write               puts the tables into docs/reference/measurements.md, in place of the last ones (--tool: and the chart); loads
                        that weren't measured keep their rows, if machine, versions and generator are the same
`;

const IDLE_SECONDS = 30;
/**
 * The warm-up after the cold window. V8 optimizes hot code, and a single client makes only a few
 * hundred calls a second.
 */
const WARMUP_MILLISECONDS = 2000;
/** The default workloads and their client counts. */
const DEFAULT_CLIENTS: Partial<Record<Workload, number[]>> = {
  put: [1, 100, 1000],
  range: [1, 100],
  list: [100],
  txn8: [100],
  mixed: [100],
  stm: [100],
  keepalive: [100],
  watch: [1000],
};
const OTHERS = ["idle", "floor", "bigstore", "memory", "edge", "serverless", "relays"] as const;
const BIG_STORE_KEYS = 1_000_000;

function list<Item extends string>(text: string, allowed: readonly Item[], flag: string): Item[] {
  return text.split(",").map((name) => {
    const item = allowed.find((each) => each === name);
    if (item === undefined)
      throw new Error(`--${flag}: ${name} is not one of ${allowed.join(", ")}`);
    return item;
  });
}

function numbers(text: string, flag: string): number[] {
  return text.split(",").map((part) => {
    const value = Number(part);
    if (!(value > 0)) throw new Error(`--${flag}: ${part} is not a positive number`);
    return value;
  });
}

function growthOf(text: string | undefined): readonly Dimension[] {
  if (text === undefined) return [];
  return text === "all" ? DEFAULT_DIMENSIONS : list(text, DIMENSIONS, "growth");
}

/** Expands a bare `--growth` to `--growth=all`, because `parseArgs` has no optional values. */
function withGrowthList(args: readonly string[]): string[] {
  const isAlone = (position: number): boolean => args[position + 1]?.startsWith("--") ?? true;
  return args.map((arg, position) =>
    arg === "--growth" && isAlone(position) ? "--growth=all" : arg,
  );
}

/** Resolves a program by its path or its name in PATH. */
function program(name: string, flag: string): string {
  const path = name.includes("/") ? name : findTool(name);
  if (path === undefined) throw new Error(`--${flag}: there is no ${name} in PATH`);
  return path;
}

/** Refuses the flags that would have no effect with `--against`, or without it. */
function checkAgainst(flags: readonly string[]): void {
  if (flags.includes("against")) {
    const other = flags.find((flag) => !["against", "only", "rounds", "help"].includes(flag));
    if (other !== undefined)
      throw new Error(`--against takes only --only and --rounds: leave --${other} out`);
  } else if (flags.includes("only")) {
    throw new Error("--only needs --against");
  }
}

function readOptions() {
  const string = { type: "string" } as const;
  const boolean = { type: "boolean" } as const;
  const { values } = parseArgs({
    args: withGrowthList(process.argv.slice(2)),
    options: {
      members: string,
      clients: string,
      workload: string,
      sides: string,
      connections: string,
      to: string,
      etcd: string,
      tool: string,
      rounds: string,
      seconds: string,
      "idle-connections": string,
      keys: string,
      seed: string,
      growth: string,
      against: string,
      only: string,
      largest: string,
      rows: string,
      voters: string,
      profile: string,
      quick: boolean,
      write: boolean,
      help: boolean,
    },
  });
  const one = (text: string, flag: string) => numbers(text, flag)[0] as number;
  const quick = values.quick ?? false;
  const seconds = one(values.seconds ?? (quick ? "1" : "3"), "seconds");
  const known = [...WORKLOADS, ...OTHERS] as const;
  const usual = Object.keys(DEFAULT_CLIENTS).join(",");
  const workloads = list(values.workload ?? usual, known, "workload");
  const clients = values.clients ?? (quick ? "100" : undefined);
  const sides = list(values.sides ?? SIDES.join(","), SIDES, "sides");
  if (values.write === true && sides.length < SIDES.length) {
    throw new Error("--write needs both sides: leave --sides out");
  }
  const serverless = {
    quick,
    rows: list(values.rows ?? ROWS.join(","), ROWS, "rows"),
    voters: numbers(values.voters ?? "1,3", "voters"),
    profile: values.profile,
  };
  const isPartial = values.rows !== undefined || values.profile !== undefined;
  if (values.write === true && isPartial) {
    throw new Error("--write needs every row and no profiler: leave --rows and --profile out");
  }
  checkAgainst(Object.keys(values));
  return {
    against: values.against,
    only: new RegExp(values.only ?? ""),
    serverless,
    help: values.help ?? false,
    write: values.write ?? false,
    members: numbers(values.members ?? "1,3", "members"),
    clients: clients === undefined ? undefined : numbers(clients, "clients"),
    workloads: WORKLOADS.filter((name) => workloads.includes(name)),
    others: OTHERS.filter((name) => workloads.includes(name)),
    seconds,
    growth: growthOf(values.growth),
    largest: one(values.largest ?? String(BIG_STORE_KEYS), "largest"),
    keys: one(values.keys ?? String(BIG_STORE_KEYS), "keys"),
    idleConnections: one(values["idle-connections"] ?? "1000", "idle-connections"),
    compare: {
      sides,
      rounds: one(values.rounds ?? (quick ? "1" : "2"), "rounds"),
      seed: one(values.seed ?? String((Date.now() % 1_000_000) + 1), "seed"),
      connections: one(values.connections ?? "10", "connections"),
      to: list(values.to ?? "members", ["members", "leader"] as const, "to")[0] ?? "members",
      warmupMilliseconds: quick ? 0 : WARMUP_MILLISECONDS,
      measureMilliseconds: seconds * 1000,
      etcd: values.etcd === undefined ? undefined : program(values.etcd, "etcd"),
      tool: values.tool === undefined ? undefined : program(values.tool, "tool"),
    } satisfies CompareOptions,
  };
}

type Options = ReturnType<typeof readOptions>;

async function compareAll(options: Options): Promise<CellResult[]> {
  const results: CellResult[] = [];
  for (const members of options.members) {
    for (const workload of options.workloads) {
      for (const clients of options.clients ?? DEFAULT_CLIENTS[workload] ?? [100]) {
        const cell: Cell = { members, clients, workload };
        console.log(`\n${workload}, ${clients} client(s), ${members} member(s)`);
        const result = await compareCell(cell, options.compare, (side, round, run) => {
          console.log(`  round ${round + 1} ${runLine(side, run)}`);
        });
        results.push(result);
      }
    }
  }
  return results;
}

async function measureAllIdle(options: Options): Promise<IdleRow[]> {
  const rows: IdleRow[] = [];
  if (!options.others.includes("idle")) return rows;
  const { sides, etcd } = options.compare;
  for (const members of options.members) {
    for (const side of sides satisfies readonly Side[]) {
      console.log(`\nidle, ${options.idleConnections} connections, ${members} member(s), ${side}`);
      const connections = options.idleConnections;
      const result = await measureIdle(side, { members, connections, seconds: IDLE_SECONDS, etcd });
      rows.push({ side, members, result });
    }
  }
  return rows;
}

async function measureAllFloors(options: Options): Promise<FloorRow[]> {
  const rows: FloorRow[] = [];
  if (!options.others.includes("floor")) return rows;
  for (const floor of FLOORS) {
    for (const side of options.compare.sides) {
      console.log(`\nfloor by h2load, ${floor}, ${side}`);
      const seconds = Math.ceil(options.seconds);
      const result = await measureFloor(side, floor, seconds, options.compare.etcd);
      if (result === undefined) {
        console.log("  skipped: h2load isn't installed (Debian: nghttp2-client)");
        return rows;
      }
      rows.push({ side, floor, result });
    }
  }
  return rows;
}

async function measureBigStores(options: Options): Promise<BigStoreRow[]> {
  const rows: BigStoreRow[] = [];
  if (!options.others.includes("bigstore")) return rows;
  const { keys } = options;
  for (const side of options.compare.sides) {
    console.log(`\nbigstore, ${keys} keys, ${side}`);
    const { seed, etcd } = options.compare;
    rows.push({ side, result: await measureBigStore(side, { keys, seed, etcd }) });
  }
  return rows;
}

/** Describes the machine, the versions and the load generator. */
function conditionsOf({ etcd, tool }: CompareOptions): string {
  const command = etcd ?? findTool("etcd");
  const version = command === undefined ? "" : ` etcd ${etcdVersion(command)}.`;
  const generator = tool === undefined ? "the project's own generator" : "etcd's benchmark";
  return `${machineLine()}.${version} Load by ${generator}.`;
}

const CHART = new URL("../../docs/images/speed.svg", import.meta.url);

/**
 * Prints the comparison. With `--write` it also updates the documents, keeping the rows of earlier
 * runs.
 */
function reportSpeed(options: Options, results: readonly CellResult[]): void {
  const rows = results.flatMap((result) => rowOf(result) ?? []);
  if (rows.length === 0) return;
  const fresh: Speed = { conditions: conditionsOf(options.compare), rows };
  console.log(`\n${speedConditions(fresh)}\n\n${speedTable(fresh)}`);
  if (!options.write) return;
  const byTool = options.compare.tool !== undefined;
  const all = keepSpeed(byTool ? "benchmark" : "own", fresh, WORKLOADS);
  const command = `npm run bench --${byTool ? " --tool benchmark" : ""} --write`;
  writeSection(command, `${speedConditions(all)}\n\n${speedTable(all)}`);
  if (byTool) writeFileSync(CHART, speedChart(all));
}

/** Prints a table. With `--write` it also replaces the table in the documents. */
function reportTable(
  options: Options,
  workload: string,
  rows: readonly unknown[],
  table: string,
): void {
  if (rows.length === 0) return;
  const text = `${conditionsOf({ ...options.compare, tool: undefined })}\n\n${table}`;
  console.log(`\n${text}`);
  if (options.write) writeSection(`npm run bench -- --workload ${workload} --write`, text);
}

/** Returns false if a member has exceeded its memory limit. */
async function reportMemory(options: Options): Promise<boolean> {
  if (!options.others.includes("memory")) return true;
  console.log("\nmemory");
  const { lines, fits } = await measureMemory(options.compare.sides, options.compare.etcd);
  reportTable(options, "memory", lines, lines.join("\n"));
  if (!fits) console.log("\nThe limited member has exceeded its limit.");
  return fits;
}

async function reportEdge({ others, compare, seconds, write }: Options): Promise<void> {
  if (!others.includes("edge")) return;
  console.log("\nedge");
  // Only this part needs wrangler, which takes a second to load.
  const { measureEdge } = await import("./edge/edge.ts");
  const text = await measureEdge({ rounds: compare.rounds, seconds });
  console.log(`\n${text}`);
  if (write) writeSection("npm run bench -- --workload edge --write", text);
}

async function reportServerless({ others, serverless, write }: Options): Promise<void> {
  if (!others.includes("serverless")) return;
  console.log("\nserverless");
  const { measureServerless } = await import("./serverless/serverless.ts");
  const text = await measureServerless(serverless);
  console.log(`\n${text}`);
  if (write) writeSection("npm run bench -- --workload serverless --write", text);
}

async function reportRelays({ others, serverless, write }: Options): Promise<void> {
  if (!others.includes("relays")) return;
  console.log("\nrelays");
  const { measureRelays } = await import("./serverless/relays.ts");
  const text = await measureRelays(serverless);
  console.log(`\n${text}`);
  if (write) writeSection("npm run bench -- --workload relays --write", text);
}

async function reportGrowth({ growth, largest, write, compare }: Options): Promise<void> {
  const tables = await measureGrowth(growth, { ...compare, largest }, (dimension, text) =>
    console.log(`  ${dimension}: ${text}`),
  );
  const text = `${conditionsOf({ ...compare, tool: undefined })}\n\n${growthText(tables)}`;
  console.log(`\n${text}`);
  if (write) writeSection("npm run bench -- --growth all --write", text, replaceTables);
}

async function main(): Promise<number> {
  const args = process.argv.slice(2);
  const [name, ...rest] = args;
  if (name !== undefined && !name.startsWith("-")) return runProgram(name, rest);
  if (args.some((arg) => /^--soak(=|$)/.test(arg))) {
    const { soak } = await import("./soak/main.ts");
    return soak(args);
  }
  if (args.includes("--reconnect")) {
    const { reconnect } = await import("./overload/reconnect.ts");
    return reconnect(args);
  }
  if (args.includes("--overload")) {
    const { overload } = await import("./overload/main.ts");
    return overload(args);
  }
  const options = readOrExit(readOptions, "npm run bench -- --help lists the options");
  if (options.help) {
    console.log(`${HELP}\n${PROGRAMS_HELP}`);
    return 0;
  }
  if (options.against !== undefined) {
    console.log(`${machineLine()}, ${loadLine()}`);
    const { compareAgainst } = await import("./against/against.ts");
    const { against: other, only, compare } = options;
    const slower = await compareAgainst({ other, only, rounds: compare.rounds });
    return slower > 0 ? 1 : 0;
  }
  console.log(`${conditionsOf(options.compare)}\nseed ${options.compare.seed}, ${loadLine()}`);
  if (options.growth.length > 0) {
    await reportGrowth(options);
    return 0;
  }
  const results = await compareAll(options);
  reportSpeed(options, results);
  const floors = await measureAllFloors(options);
  reportTable(options, "floor", floors, floorTable(floors));
  const idleRows = await measureAllIdle(options);
  reportTable(options, "idle", idleRows, idleTable(idleRows));
  const stores = await measureBigStores(options);
  reportTable(options, "bigstore", stores, bigStoreTable(stores));
  const fits = await reportMemory(options);
  await reportEdge(options);
  await reportServerless(options);
  await reportRelays(options);
  const runs = results.flatMap((result) => [...result.rounds.values()].flat());
  const failed = floors.some(({ result }) => result.failed > 0);
  return failed || !fits || runs.some((run) => run.errors > 0) ? 1 : 0;
}

process.exitCode = await main();
