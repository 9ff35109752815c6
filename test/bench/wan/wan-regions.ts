/**
 * Benchmark of a cluster with one member in each of three regions, called from each region.
 *
 *     npm run bench -- wan-regions [--leader us] [--samples 5] [--etcd PATH] [--write]
 *
 * The caller is next to the Worker in local workerd. A new Worker starts for each of the six orders
 * of `QUORATE_PEERS`, and a cell shows the worst order's median. etcd's client is given only the
 * member of its own region, which is its best case. Calls run one at a time.
 *
 * Milliseconds are measured at the distances of `WORLD`. For the round trips, all regions are then
 * moved equally far apart, and the latency is divided by that distance. The fraction is local work.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { PINGS_KEPT } from "../../../node-runner/member/peer-transport/round-trip-estimate.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { startWorkerd } from "../../edge/edge.ts";
import { startEtcd, startQuorate } from "../../support/processes/cluster.ts";
import { REGIONS, RegionalCluster, WORLD, roundTrip } from "../../support/processes/regions.ts";
import type { Distances, Region } from "../../support/processes/regions.ts";
import { etcdVersion } from "../../support/processes/tools.ts";
import { loadLine, machineLine } from "../report.ts";
import { writeSection } from "../results-file.ts";
import { READ_KEY, VALUE } from "./wan-calls.ts";
import { EtcdProtocol, HttpProtocol, LinkProtocol } from "./wan-protocols.ts";
import type { Level, Protocol } from "./wan-protocols.ts";
import { markdownTable, quantile } from "./wan-report.ts";

const EQUIDISTANT: Distances = { us: 50, eu: 50, ap: 50 };
const TRIP_MILLISECONDS = roundTrip(EQUIDISTANT, "us", "eu");

/** The proxies add their delay after the start, and the members notice it once their earlier pings are forgotten. */
const SETTLE_MILLISECONDS = (PINGS_KEPT + 5) * LIMITS.peerPingMilliseconds;

const ORDERS: readonly (readonly Region[])[] = [
  ["us", "eu", "ap"],
  ["us", "ap", "eu"],
  ["eu", "us", "ap"],
  ["eu", "ap", "us"],
  ["ap", "us", "eu"],
  ["ap", "eu", "us"],
];

const CALLS = {
  "linearizable get": (protocol: Protocol) => get(protocol, "linearizable"),
  put: (protocol: Protocol) => protocol.put(READ_KEY, VALUE),
  "serializable get": (protocol: Protocol) => get(protocol, "serializable"),
};

/** The medians of one call by one client. */
interface Result {
  readonly route: string;
  readonly call: string;
  readonly milliseconds: number;
  readonly trips: number;
}

const { values } = parseArgs({
  options: {
    leader: { type: "string", default: "us" },
    samples: { type: "string", default: "5" },
    etcd: { type: "string", default: "etcd" },
    write: { type: "boolean", default: false },
  },
});
const leader = REGIONS.find((region) => region === values.leader);
if (leader === undefined) throw new Error(`--leader must be one of ${REGIONS.join(", ")}`);
const samples = Number(values.samples);
if (!(samples >= 1)) throw new Error("--samples must be at least 1");

async function get(protocol: Protocol, level: Level): Promise<void> {
  const value = await protocol.get(READ_KEY, level);
  if (value !== VALUE) throw new Error(`${protocol.name}: a ${level} get returned ${value}`);
}

async function medianOf(call: () => Promise<void>): Promise<number> {
  const times: number[] = [];
  while (times.length < samples) {
    const began = performance.now();
    await call();
    times.push(performance.now() - began);
  }
  return quantile(times, 0.5);
}

/** Measures every call after one put that connects, and closes the client. */
async function measure(cluster: RegionalCluster, protocol: Protocol): Promise<Result[]> {
  const results: Result[] = [];
  await CALLS.put(protocol);
  for (const [call, run] of Object.entries(CALLS)) {
    const milliseconds = await medianOf(() => run(protocol));
    cluster.setDistances(EQUIDISTANT);
    const trips = (await medianOf(() => run(protocol))) / TRIP_MILLISECONDS;
    cluster.setDistances(WORLD);
    results.push({ route: protocol.name, call, milliseconds, trips });
  }
  protocol.close();
  if ((await cluster.leader()) !== leader) throw new Error("the leader changed during the run");
  return results;
}

async function measureEdges(
  cluster: RegionalCluster,
  from: Region,
  suffix = "",
): Promise<Result[]> {
  const results: Result[] = [];
  for (const order of ORDERS) {
    const edge = await startWorkerd(cluster.urls(from, order));
    try {
      // A socket stays with its member, so it goes first, while the edge knows no distances.
      results.push(
        ...(await measure(cluster, new LinkProtocol(`edge, link${suffix}`, edge.url ?? ""))),
      );
      results.push(
        ...(await measure(cluster, new HttpProtocol(`edge, HTTP${suffix}`, edge.url ?? ""))),
      );
    } finally {
      await edge.stop();
    }
  }
  return results;
}

function worstOf(results: readonly Result[]): string {
  const trips = Math.max(...results.map((result) => result.trips));
  const milliseconds = Math.max(...results.map((result) => result.milliseconds));
  return `${trips.toFixed(1)} (${milliseconds.toFixed(0)} ms)`;
}

function rowsOf(from: Region, results: readonly Result[]): string[][] {
  const routes = new Set(results.map(({ route }) => route));
  return [...routes].map((route) => {
    const own = results.filter((result) => result.route === route);
    const cells = Object.keys(CALLS).map((call) =>
      worstOf(own.filter((result) => result.call === call)),
    );
    return [from, route, ...cells];
  });
}

console.log(`${machineLine()}; ${loadLine()}`);
const etcdName = `etcd ${etcdVersion(values.etcd)}, nearest member`;
const etcd = await RegionalCluster.start((options) =>
  startEtcd({ ...options, command: values.etcd }),
);
const quorate = await RegionalCluster.start(startQuorate);
const early = await RegionalCluster.start((options) =>
  startQuorate({ ...options, flags: ["--early-commits"] }),
);
const clusters = [etcd, quorate, early];
try {
  for (const cluster of clusters) await cluster.moveLeader(leader);
  await sleep(SETTLE_MILLISECONDS);
  const rows: string[][] = [];
  for (const from of REGIONS) {
    console.log(`calling from ${from}`);
    const nearest = new EtcdProtocol(etcdName, [etcd.address(from, from)]);
    rows.push(...rowsOf(from, await measure(etcd, nearest)));
    rows.push(...rowsOf(from, await measureEdges(quorate, from)));
    rows.push(...rowsOf(from, await measureEdges(early, from, ", `--early-commits`")));
  }
  const how = `Wide-area round trips (and latency) with the leader in ${leader}: medians of ${samples} calls, in the worst order of the members; ${loadLine()}.`;
  const text = `${how}\n\n${markdownTable(["caller", "route", ...Object.keys(CALLS)], rows)}`;
  console.log(`\n${text}`);
  if (values.write) writeSection("npm run bench -- wan-regions --write", text);
} finally {
  await Promise.all(clusters.map((cluster) => cluster.stop()));
}
