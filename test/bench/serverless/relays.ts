/**
 * `npm run bench -- --workload relays`: what one serverless store takes behind its relays. Local workerd
 * has one thread, so it counts the voter's events and measures CPU time. The rates come from a queueing
 * model with those costs (`test/sim/load-models/relay-model.ts`).
 */
import { connect } from "../../../shared/sdk/client/index.ts";
import { RELAY_SOCKETS_MAX } from "../../../worker/host/link/occupancy.ts";
import { platformAt } from "../../edge/strict-platform.ts";
import type { Costs } from "../../sim/load-models/modelled-store.ts";
import { modelRelays, type Load, type Modelled } from "../../sim/load-models/relay-model.ts";
import { modelWatchers, type Crowd } from "../../sim/load-models/watcher-model.ts";
import { PRICES } from "./metered-store.ts";
import { machineLine } from "../report.ts";
import { BenchWorker } from "./serverless-worker.ts";
import { PREFIX, Watchers } from "../edge/watcher-clients.ts";

const GROUP = 100;
const CALLERS = 1000;
const WRITES_PER_CALLER = 5;
/** An object that needs this share of its time has none left for its relays' events. */
const SATURATED = 0.95;
const CROWD = 4000;
const DELIVERED_PUTS = 10;
const MONTH_MILLISECONDS = 30 * 86_400_000;

/** The groups of one turn: each kind takes a few tenths of a second, since the kernel's CPU clock is coarse. */
const KINDS = {
  put: "/groups?kind=put&size=1&count=200",
  get: "/groups?kind=get&size=1&count=500",
  puts: `/groups?kind=put&size=${GROUP}&count=30`,
  gets: `/groups?kind=get&size=${GROUP}&count=40`,
  relayed: `/relayed?size=${GROUP}&count=1000`,
};
type Kind = keyof typeof KINDS;

/** Returns the microseconds of CPU for each call. The first turn warms up. */
async function measureCpu(turns: number): Promise<Record<Kind, number>> {
  const entry = "test/worker/measured/group-costs.ts";
  await using worker = await BenchWorker.start({ voters: 1, metered: false, entry });
  const cpu = { put: 0, get: 0, puts: 0, gets: 0, relayed: 0 };
  for (let turn = 0; turn <= turns; turn += 1) {
    console.log(`  CPU, turn ${turn + 1} of ${turns + 1}`);
    for (const [kind, path] of Object.entries(KINDS) as [Kind, string][]) {
      const before = worker.cpuSeconds;
      await worker.get(path);
      const parameters = new URL(path, worker.url).searchParams;
      const calls = Number(parameters.get("size")) * Number(parameters.get("count"));
      if (turn > 0) cpu[kind] += (1e6 * (worker.cpuSeconds - before)) / (calls * turns);
    }
  }
  return cpu;
}

/** Returns the voter's events for a crowd's increments: from a quiet store, and once the tree has grown. */
async function countEvents(): Promise<number[]> {
  const entry = "test/worker/apps/crowd-app.ts";
  await using worker = await BenchWorker.start({ voters: 1, metered: true, entry });
  const platform = platformAt(worker.url);
  const events: number[] = [];
  for (const round of ["cold", "grown"]) {
    console.log(`  events, ${round}`);
    await platform.clear();
    await Promise.all(
      Array.from({ length: CALLERS }, () => worker.get(`/crowd/increments/${WRITES_PER_CALLER}`)),
    );
    const calls = Object.entries((await platform.report()).attempts);
    events.push(
      calls.reduce((sum, [call, count]) => sum + (call.startsWith("quorate/0 ") ? count : 0), 0),
    );
  }
  return events;
}

/** Opens links that watch, and returns the microseconds of CPU that a put takes for each. */
async function deliver(worker: BenchWorker, path: string, sockets: number): Promise<number> {
  const watchers = await Watchers.open(worker.url + path, "links", sockets);
  const store = connect({ edge: worker.url, transport: "post" });
  let before = 0;
  // The first puts warm up.
  for (let count = -2; count < DELIVERED_PUTS; count += 1) {
    if (count === 0) before = worker.cpuSeconds;
    await watchers.hear((await store.put(`${PREFIX}key`, `${count}`.padEnd(100))).revision);
  }
  const microseconds = (1e6 * (worker.cpuSeconds - before)) / (DELIVERED_PUTS * sockets);
  watchers.close();
  return microseconds;
}

/** Returns the CPU of one delivery at a full relay, and the sockets that the voter gets of a crowd. */
async function measureWatchers(): Promise<{ delivery: number; atVoter: number }> {
  console.log("  watchers");
  const entry = "test/worker/measured/group-costs.ts";
  await using worker = await BenchWorker.start({ voters: 1, metered: false, entry });
  const watchers = await Watchers.open(`${worker.url}/link`, "links", CROWD);
  const metrics = await (await fetch(`${worker.url}/metrics`)).text();
  watchers.close();
  await worker.restart();
  const atVoter = Number(/^etcd_debugging_mvcc_watcher_total (\d+)$/m.exec(metrics)?.[1]);
  return { delivery: await deliver(worker, "/regional", RELAY_SOCKETS_MAX), atVoter };
}

function watchersRow(name: string, delivery: number, crowd: Crowd): string {
  const { relays, feeds, milliseconds } = modelWatchers(delivery, crowd);
  const dollars = (relays * MONTH_MILLISECONDS * PRICES.awakeMilliseconds) / 1e6;
  return `| ${name} | ${relays} | ${feeds} | ${milliseconds.toFixed(0)} ms | $${dollars.toFixed(0)} |`;
}

/** Splits the CPU of a lone call and of one in a group into that of an event and that of a call. */
function costsOf(alone: number, grouped: number, relayCall: number): Costs {
  const voterCall = (GROUP * grouped - alone) / (GROUP - 1);
  return { event: alone - voterCall, voterCall, relayCall };
}

function latencyOf({ failures, utilization, p50, p99 }: Modelled): string {
  if (failures > 0) return "calls fail";
  return utilization >= SATURATED ? "saturated" : `${p50.toFixed(0)}, ${p99.toFixed(0)} ms`;
}

async function modelRow(name: string, costs: Costs, load: Load): Promise<string> {
  console.log(`  model, ${name}`);
  const modelled = await modelRelays(costs, load);
  const doubled = {
    event: 2 * costs.event,
    voterCall: 2 * costs.voterCall,
    relayCall: 2 * costs.relayCall,
  };
  const latencies = [modelled, await modelRelays(doubled, load)].map(latencyOf).join(" | ");
  const { relays, objectCalls, utilization } = modelled;
  const awakeMilliseconds = (1000 * (relays + 1)) / load.perSecond;
  const dollars = objectCalls * PRICES.calls + awakeMilliseconds * PRICES.awakeMilliseconds;
  return `| ${name} | ${relays} | ${(100 * utilization).toFixed(0)} % | ${latencies} | $${dollars.toFixed(2)} |`;
}

/** Returns the tables, after a line that gives the method. */
export async function measureRelays({ quick }: { readonly quick: boolean }): Promise<string> {
  const turns = quick ? 1 : 3;
  const [cold, grown] = await countEvents();
  const cpu = await measureCpu(turns);
  const { delivery, atVoter } = await measureWatchers();
  const puts = costsOf(cpu.put, cpu.puts, cpu.relayed);
  const gets = costsOf(cpu.get, cpu.gets, cpu.relayed);
  const long = { milliseconds: quick ? 200 : 1000 };
  const hot = { keys: 100, milliseconds: quick ? 20 : 50 };
  const rows = [
    await modelRow("300 puts", puts, { ...long, perSecond: 300 }),
    await modelRow("2000 puts", puts, { ...long, perSecond: 2000 }),
    await modelRow("8000 puts", puts, { ...long, perSecond: 8000 }),
    await modelRow("15 000 gets of different keys", gets, { ...long, perSecond: 15_000 }),
    await modelRow("100 000 gets of 100 keys", gets, { ...hot, perSecond: 100_000 }),
    await modelRow("100 000 gets of 1000 keys", gets, { ...long, keys: 1000, perSecond: 100_000 }),
    ...(quick
      ? []
      : [await modelRow("1 000 000 gets of 100 keys", gets, { ...hot, perSecond: 1e6 })]),
  ];
  const pair = (alone: number, grouped: number): string =>
    `${alone.toFixed(0)}, ${grouped.toFixed(0)} µs (**${(grouped / alone).toFixed(2)}** times)`;
  return [
    `${machineLine()}. Local workerd, one voter, 100 keys with values of 100 bytes. CPU is the mean of ${turns} turn(s).`,
    "",
    "| Counted and measured | |",
    "| --- | --- |",
    `| counted: the voter's events for ${CALLERS * WRITES_PER_CALLER} writes of ${CALLERS} callers, from a quiet store | ${cold} |`,
    `| counted: the same once the tree has grown | **${grown}** |`,
    `| measured: CPU of a put alone, in a batch of ${GROUP} | ${pair(cpu.put, cpu.puts)} |`,
    `| measured: CPU of a linearizable get alone, in a batch of ${GROUP} | ${pair(cpu.get, cpu.gets)} |`,
    `| measured: CPU of a relay's code for a get in a batch of ${GROUP} | ${cpu.relayed.toFixed(1)} µs |`,
    `| counted: the voter's sockets for ${CROWD} watchers | ${atVoter} |`,
    `| measured: CPU of an event for each of a regional relay's ${RELAY_SOCKETS_MAX} sockets | ${delivery.toFixed(0)} µs |`,
    "",
    "| Modelled, a second | Relays | Busiest object | Latency: p50, p99 | The same at twice the CPU | A million: objects' calls and duration |",
    "| --- | --- | --- | --- | --- | --- |",
    ...rows,
    "",
    "| Modelled watchers of one key | Relays and trunks | Feeds at the voter | The last one hears of a write after | A month: duration alone |",
    "| --- | --- | --- | --- | --- |",
    watchersRow("1000", delivery, { watchers: 1000, regions: 1 }),
    watchersRow("10 000 in one region", delivery, { watchers: 10_000, regions: 1 }),
    watchersRow("1 000 000 in one region", delivery, { watchers: 1e6, regions: 1 }),
    watchersRow("1 000 000 in nine regions", delivery, { watchers: 1e6, regions: 9 }),
  ].join("\n");
}
