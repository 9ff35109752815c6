/**
 * Benchmark of latency over a WAN. Traffic between the edge and the members is delayed by 20, 50,
 * 100 and 150 ms each way, and the client is next to the edge in local workerd. The edge runs
 * without a replica, with one, and with one that has a read lease. A plain etcd client has the same
 * delay to etcd's members and to Quorate's.
 *
 *     npm run bench -- wan [--delays 0,20,50,100,150] [--samples 100] [--write]
 *
 * Each cluster has three members with no delay between them. A proxy adds the delay
 * (`../../support/processes/tcp-proxy.ts`), without jitter, loss or TLS; a new connection costs a
 * round trip. The load is open-loop: calls start a few milliseconds apart, alternating between the
 * routes, so all routes see the same background load. `--write` updates docs/reference/measurements.md and
 * wan.svg. A wrong or late response fails the run.
 */
import { writeFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { startWorkerd } from "../../edge/edge.ts";
import { TcpProxy } from "../../support/processes/tcp-proxy.ts";
import { loadLine, machineLine } from "../report.ts";
import { writeSection } from "../results-file.ts";
import { sleep } from "../load/run.ts";
import { startMembers } from "../comparison/sides.ts";
import { LEASED_PUT, Near, OPERATIONS, READ_KEY, VALUE, prepareCalls } from "./wan-calls.ts";
import type { Call, Operation } from "./wan-calls.ts";
import { EtcdProtocol, HttpProtocol, LinkProtocol } from "./wan-protocols.ts";
import type { Protocol } from "./wan-protocols.ts";
import { quantile, wanChart, wanTable } from "./wan-report.ts";
import type { WanCell } from "./wan-report.ts";

const MEMBERS = 3;
/** Each is read under a lease of its own. */
const LEASED_KEYS = Array.from({ length: 10 }, (_, number) => `wan/leased/${number}`);
const WARM_KEY = "wan/warm";
const PACE_MILLISECONDS = 8;
const WARMUP_CALLS = 10;
const REPLICA_MILLISECONDS_MAX = 60_000;
const CHART = new URL("../../../docs/images/wan.svg", import.meta.url);

/** Cleanups, which run in reverse order. */
const open: (() => unknown)[] = [];

interface Way {
  readonly protocol: Protocol;
  readonly near: Near;
  /** Only these operations differ from another route's, so only they are measured. */
  readonly differsIn?: RegExp;
}

/** Starts delaying proxies in front of one side's members, and a client next to the members. */
async function startFar(side: "etcd" | "quorate") {
  const cluster = await startMembers(side, MEMBERS);
  open.push(() => cluster.stop());
  const proxies: TcpProxy[] = [];
  for (const address of cluster.addresses) {
    const proxy = await TcpProxy.start(address);
    open.push(() => proxy.stop());
    proxies.push(proxy);
  }
  const near = new Near(cluster.addresses[0] ?? "");
  open.push(() => near.close());
  return { near, proxies, addresses: proxies.map(({ port }) => `127.0.0.1:${port}`) };
}

/** Returns the latencies of each route's calls, in milliseconds. */
async function measure(
  ways: readonly Way[],
  operation: Operation,
  { name, samples }: { readonly name: string; readonly samples: number },
): Promise<Map<string, number[]>> {
  const count = WARMUP_CALLS + samples;
  const calls: { name: string; call: Call; times: number[] }[] = [];
  for (const [place, way] of ways.entries()) {
    if (way.differsIn?.test(operation) === false) continue;
    const call = await prepareCalls(way, operation, { name: `${name}/${place}`, count });
    if (call !== undefined) calls.push({ name: way.protocol.name, call, times: [] });
  }
  const each = async (number: number, call: Call, times: number[]): Promise<void> => {
    const began = performance.now();
    await call(number);
    if (number >= WARMUP_CALLS) times.push(performance.now() - began);
  };
  const under: Promise<void>[] = [];
  for (let number = 0; number < count; number += 1) {
    if (number === WARMUP_CALLS) await Promise.all(under.splice(0));
    for (const { call, times } of calls) {
      const asked = each(number, call, times);
      // `Promise.all` reports the failure later; this keeps it from being unhandled until then.
      asked.catch(() => undefined);
      under.push(asked);
      await sleep(PACE_MILLISECONDS);
    }
  }
  await Promise.all(under);
  return new Map(calls.map(({ name, times }) => [name, times]));
}

/**
 * Times puts to keys under a read lease, one put per key, since each put ends the lease and the
 * replica backs off. A put to another key first warms the connection, as it is warm for the table's
 * plain puts.
 */
async function leasedPuts(protocol: HttpProtocol): Promise<number[]> {
  const times: number[] = [];
  for (const key of LEASED_KEYS) {
    await until("lease", protocol, key);
    await protocol.put(WARM_KEY, VALUE);
    const began = performance.now();
    await protocol.put(key, VALUE);
    times.push(performance.now() - began);
  }
  return times;
}

/** Starts the edge and returns its URL. */
async function startEdge(
  peers: readonly string[],
  settings: Readonly<Record<string, string>> = {},
): Promise<string> {
  const urls = peers.map((address) => `http://${address}`);
  const edge = await startWorkerd(urls, settings);
  open.push(() => edge.stop());
  return edge.url ?? "";
}

/** Polls until a matching response arrives. */
async function until(
  by: "replica" | "lease",
  protocol: HttpProtocol,
  key = READ_KEY,
): Promise<void> {
  const deadline = performance.now() + REPLICA_MILLISECONDS_MAX;
  const before = protocol.served[by];
  while (protocol.served[by] === before) {
    if (performance.now() > deadline) throw new Error(`no answer by a ${by}`);
    await protocol.get(key, "linearizable");
    await sleep(50);
  }
}

async function run(
  delays: readonly number[],
  samples: number,
): Promise<{ cells: WanCell[]; served: HttpProtocol["served"] }> {
  const [etcd, quorate] = [await startFar("etcd"), await startFar("quorate")];
  const url = await startEdge(quorate.addresses);
  const copied = await startEdge(quorate.addresses, { QUORATE_REPLICAS: "*" });
  const replicated = new HttpProtocol("edge with a replica", copied);
  const some = [READ_KEY, ...LEASED_KEYS].join(",");
  const settings = { QUORATE_REPLICAS: some, QUORATE_READ_LEASES: some };
  const leasedUrl = await startEdge(quorate.addresses, settings);
  const leased = new HttpProtocol("edge with a read lease", leasedUrl);
  for (const { near } of [etcd, quorate]) await near.put(READ_KEY);
  for (const key of LEASED_KEYS) await quorate.near.put(key);
  await until("replica", replicated);
  const ways: Way[] = [
    { protocol: new EtcdProtocol("etcd client, etcd", etcd.addresses), near: etcd.near },
    { protocol: new EtcdProtocol("etcd client, Quorate", quorate.addresses), near: quorate.near },
    { protocol: new HttpProtocol("edge, HTTP", url), near: quorate.near },
    { protocol: replicated, near: quorate.near, differsIn: /^(get|watch)/ },
    { protocol: leased, near: quorate.near, differsIn: /^get, linearizable/ },
    { protocol: new LinkProtocol("edge, link", url), near: quorate.near },
  ];
  for (const { protocol } of ways) open.push(() => protocol.close());
  const cells: WanCell[] = [];
  const note = (
    operation: WanCell["operation"],
    delay: number,
    ways: ReadonlyMap<string, readonly number[]>,
  ): void => {
    const shown = [...ways].map(([way, times]) => {
      const [p50, p99] = [quantile(times, 0.5), quantile(times, 0.99)];
      cells.push({ delay, operation, way, p50, p99 });
      return `${way} ${p50.toFixed(0)} / ${p99.toFixed(0)}`;
    });
    console.log(`${delay} ms each way, ${operation}: ${shown.join(", ")}`);
  };
  for (const delay of delays) {
    for (const proxy of [...etcd.proxies, ...quorate.proxies]) proxy.delayMilliseconds = delay;
    await until("lease", leased);
    for (const operation of OPERATIONS) {
      const name = `${delay}/${OPERATIONS.indexOf(operation)}`;
      note(operation, delay, await measure(ways, operation, { name, samples }));
    }
    note(LEASED_PUT, delay, new Map([[leased.name, await leasedPuts(leased)]]));
  }
  return { cells, served: replicated.served };
}

const { values } = parseArgs({
  options: {
    delays: { type: "string", default: "0,20,50,100,150" },
    samples: { type: "string", default: "100" },
    write: { type: "boolean", default: false },
  },
});
const delays = values.delays.split(",").map(Number);
const samples = Number(values.samples);
console.log(`${machineLine()}; ${loadLine()}`);
try {
  const { cells, served } = await run(delays, samples);
  const how =
    `${machineLine()}. ${samples} calls per cell, ${MEMBERS} members each, ${loadLine()}. Of ${served.peer + served.replica} reads ` +
    `through the edge with a replica the replica served ${served.replica}.`;
  const text = `${how}\n\n${wanTable(cells)}`;
  console.log(`\n${text}`);
  if (values.write) {
    writeSection("npm run bench -- wan --write", text);
    writeFileSync(CHART, wanChart(cells));
  }
} finally {
  for (const close of open.toReversed()) await close();
}
