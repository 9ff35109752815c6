/**
 * Benchmark of thousands of watchers on one replica object in local workerd. It measures how much
 * of the isolate's 128 MB they take, and how long an event takes to reach the last of them.
 *
 *     npm run bench -- watchers [--watchers 5000] [--puts 10]
 *
 * Links go straight to the object, so that its isolate holds nothing else, as in a deployment. They
 * run with small values, and with large ones for a fifth of the watchers. Server-sent events go
 * through the Worker, which shares the object's isolate in local workerd.
 *
 * Memory is V8's heap and array buffers by the inspector, with and without a garbage collection
 * (local workerd has no limit that would trigger one), and the anonymous memory of the workerd
 * process. The run fails if a watcher misses an event or gets one twice or out of order, if the
 * members have more than one watch, or if an isolate holds more than 128 MB.
 */
import { parseArgs } from "node:util";
import { loadLine, machineLine } from "../report.ts";
import { startMembers } from "../comparison/sides.ts";
import { Near } from "../wan/wan-calls.ts";
import { WatchedEdge } from "./watched-edge.ts";
import type { Memory } from "./watched-edge.ts";
import { PREFIX, Watchers } from "./watcher-clients.ts";
import type { Kind } from "./watcher-clients.ts";

const MIB = 1024 * 1024;
const ISOLATE_BYTES_MAX = 128 * MIB;

interface Load {
  readonly kind: Kind;
  readonly watchers: number;
  readonly puts: number;
  readonly bytes: number;
}

interface Measured {
  readonly before: Memory;
  readonly opened: Memory;
  /** The peak memory while events were in flight, with and without a garbage collection. */
  readonly held: Memory;
  readonly seen: Memory;
  readonly after: Memory;
  /** Milliseconds from a put until the last watcher had its event, ascending. */
  readonly spans: readonly number[];
}

/** Returns the total number of watchers at the members. */
async function watchersAtMembers(addresses: readonly string[]): Promise<number> {
  let watchers = 0;
  for (const address of addresses) {
    const text = await (await fetch(`http://${address}/metrics`)).text();
    watchers += Number(/^etcd_debugging_mvcc_watcher_total (\d+)$/m.exec(text)?.[1]);
  }
  return watchers;
}

const larger = (one: Memory, other: Memory): Memory => ({
  isolateBytes: Math.max(one.isolateBytes, other.isolateBytes),
  processBytes: Math.max(one.processBytes, other.processBytes),
});

async function measure(
  load: Load,
  cluster: { readonly addresses: readonly string[]; readonly near: Near },
): Promise<Measured> {
  const { addresses, near } = cluster;
  const { kind } = load;
  const peers = addresses.map((address) => `http://${address}`);
  const edge = await WatchedEdge.start(peers, kind === "links");
  try {
    const before = await edge.memory(true);
    const watchers = await Watchers.open(edge.url, kind, load.watchers);
    const opened = await edge.memory(true);
    const upstream = await watchersAtMembers(addresses);
    if (upstream !== 1) throw new Error(`the members have ${upstream} watches, not one`);
    let [held, seen] = [opened, opened];
    const spans: number[] = [];
    for (let number = 0; number < load.puts; number += 1) {
      const began = performance.now();
      const revision = await near.put(`${PREFIX}${number % 10}`, load.bytes);
      const heard = watchers.hear(revision);
      // Memory is sampled while the event is being delivered.
      const isCollected = number % 2 === 0;
      const looked = edge.memory(isCollected);
      await heard;
      spans.push(performance.now() - began);
      if (isCollected) held = larger(held, await looked);
      seen = larger(seen, larger(await looked, await edge.memory(false)));
    }
    const after = await edge.memory(true);
    watchers.close();
    return { before, opened, held, seen, after, spans: spans.toSorted((a, b) => a - b) };
  } finally {
    await edge.stop();
  }
}

const mib = (bytes: number): string => (bytes / MIB).toFixed(1);

function rowOf({ kind, watchers, bytes }: Load, measured: Measured): string {
  const { before, opened, held, seen, after, spans } = measured;
  const each = (key: keyof Memory): string =>
    ((opened[key] - before[key]) / watchers / 1024).toFixed(1);
  const cells = [
    kind === "links" ? "links to the object" : "server-sent events through the Worker",
    watchers,
    bytes,
    mib(before.isolateBytes),
    mib(opened.isolateBytes),
    each("isolateBytes"),
    mib(held.isolateBytes),
    mib(seen.isolateBytes),
    mib(after.isolateBytes),
    each("processBytes"),
    mib(seen.processBytes),
    (spans[Math.floor(spans.length / 2)] ?? 0).toFixed(0),
  ];
  return `| ${cells.join(" | ")} |`;
}

const HEADS =
  "watchers, number, bytes of a value, isolate MiB before, open, KiB each, held at most, with garbage, " +
  "afterwards, process KiB each, MiB at most, latency of the last watcher: ms (median)";

const { values } = parseArgs({
  options: {
    watchers: { type: "string", default: "5000" },
    puts: { type: "string", default: "10" },
  },
});
const watchers = Number(values.watchers);
const puts = Number(values.puts);
const LOADS: readonly Load[] = [
  { kind: "links", watchers, puts, bytes: 256 },
  { kind: "links", watchers: Math.ceil(watchers / 5), puts, bytes: 64 * 1024 },
  { kind: "events", watchers, puts, bytes: 256 },
];
console.log(`${machineLine()}; ${loadLine()}`);
const cluster = await startMembers("quorate", 1);
const near = new Near(cluster.addresses[0] ?? "");
try {
  const rows: string[] = [];
  const exceeded: string[] = [];
  for (const load of LOADS) {
    const measured = await measure(load, { addresses: cluster.addresses, near });
    const row = rowOf(load, measured);
    console.log(row);
    rows.push(row);
    if (measured.held.isolateBytes > ISOLATE_BYTES_MAX) exceeded.push(row);
  }
  const heads = HEADS.split(", ");
  const text = [
    `${puts} puts per row, one watch at the members, ${loadLine()}.`,
    "",
    `| ${heads.join(" | ")} |`,
    `| ${heads.map(() => "---").join(" | ")} |`,
    ...rows,
  ].join("\n");
  console.log(`\n${text}`);
  if (exceeded.length > 0) throw new Error(`more than 128 MB is held:\n${exceeded.join("\n")}`);
} finally {
  near.close();
  await cluster.stop();
}
