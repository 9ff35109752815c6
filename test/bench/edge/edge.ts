/**
 * Benchmark of workerd's CPU time for a get and a put through the edge, by HTTP and by the link.
 * The baselines are a hello-world Worker, a plain proxy to a member, and a minimal edge that makes
 * the same call and sets the same headers.
 *
 * The Workers share one workerd and take turns under 20 callers. Every response is checked. Callers
 * and members use the same processors, so requests per second would mean little.
 */
import { join } from "node:path";
import { Log, LogLevel, Miniflare, convertV4MiniflareOptions } from "miniflare";
import { unstable_getMiniflareWorkerOptions as miniflareWorkerOptions } from "wrangler";
import { bundle } from "../../../node-runner/cli/dev/edge.ts";
import { EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { wholeRange } from "../../../shared/mvcc/types.ts";
import { encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../shared/wire/link.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { median } from "../comparison/compare.ts";
import { usageOfAll } from "../process-usage.ts";
import { machineLine } from "../report.ts";
import { startMembers } from "../comparison/sides.ts";
import { workerdPids } from "./watched-edge.ts";

const CONFIG = join(import.meta.dirname, "..", "..", "..", "wrangler.toml");
const MEMBERS = 3;
const CALLERS = 20;
const KEY = "bench";
const VALUE = "v".repeat(256);

const HELLO = `export default { fetch: () => new Response("hello") };`;
const PROXY = `export default {
  fetch(request, env) {
    const { pathname, search } = new URL(request.url);
    return fetch(env.PEER + pathname + search, request);
  },
};`;

/** The bytes that the edge sends a member for a get. */
function getFrames(): Bytes {
  const op = { ...wholeRange(utf8(KEY), EMPTY), kind: "range", limit: 1 } as const;
  const request = { method: "range", op, serializable: false } as const;
  const call = { kind: "call", id: 1, timeoutMilliseconds: 5000, requireLeader: true } as const;
  const hello = { kind: "hello", version: LINK_VERSION, role: "edge", token: "" } as const;
  return joinFrames([encodeCallFrame(hello), encodeCallFrame({ ...call, request })]);
}

/** The minimal edge: no validation, no hedging and no failover. */
const LEAST = `const body = new Uint8Array([${getFrames().join()}]);
const type = { "content-type": "application/cbor" };
const headers = ${JSON.stringify({
  etag: '"5"',
  "cache-control": "no-store",
  "content-security-policy": "sandbox",
  "content-type": "application/octet-stream",
  "x-content-type-options": "nosniff",
  "x-quorate-age": "0",
  "x-quorate-consistency": "linearizable",
  "x-quorate-create-revision": "5",
  "x-quorate-revision": "5",
  "x-quorate-served-by": "peer 123456789abcdef0",
  "x-quorate-session": "123456789abcdef0-5",
  "x-quorate-term": "2",
  "x-quorate-version": "1",
})};
export default {
  async fetch(request, env) {
    const aborter = new AbortController();
    const timer = setTimeout(() => aborter.abort(), 5000);
    const asked = { method: "POST", headers: type, body, signal: aborter.signal };
    const answer = await (await fetch(env.PEER + "/link", asked)).arrayBuffer();
    clearTimeout(timer);
    return new Response(answer, { headers });
  },
};`;

interface Workers {
  readonly hello: string;
  readonly proxy: string;
  readonly least: string;
  readonly edge: string;
  readonly pid: number;
  stop(): Promise<void>;
}

/** Gives each Worker its own port, because miniflare's router costs more than the smallest of them. */
async function startWorkers(peers: readonly string[]): Promise<Workers> {
  process.env["WRANGLER_SEND_METRICS"] = "false";
  const { workerOptions, main = "" } = miniflareWorkerOptions(CONFIG);
  const [port = 0, ...ports] = await freePorts(5);
  const [hello = 0, proxy = 0, least = 0, edge = 0] = ports;
  const worker = (name: string, contents: string, at: number) => ({
    name,
    modules: [{ type: "ESModule" as const, path: "index.js", contents }],
    compatibilityDate: "2026-11-02",
    bindings: { PEER: peers[0] ?? "" },
    unsafeDirectSockets: [{ host: "127.0.0.1", port: at }],
  });
  const bindings = {
    ...(workerOptions.bindings as Readonly<Record<string, string>>),
    QUORATE_PEERS: peers.join(","),
  };
  const before = new Set(workerdPids());
  const runtime = new Miniflare(
    convertV4MiniflareOptions({
      host: "127.0.0.1",
      port,
      cf: false,
      log: new Log(LogLevel.ERROR),
      workers: [
        worker("hello", HELLO, hello),
        worker("proxy", PROXY, proxy),
        worker("least", LEAST, least),
        { ...workerOptions, ...worker("edge", await bundle(main), edge), bindings },
      ],
    }),
  );
  await runtime.ready;
  const pid = workerdPids().find((each) => !before.has(each));
  if (pid === undefined) throw new Error("workerd can't be found in /proc");
  const at = (one: number): string => `http://127.0.0.1:${one}`;
  const urls = { hello: at(hello), proxy: at(proxy), least: at(least), edge: at(edge) };
  return { ...urls, pid, stop: () => runtime.dispose() };
}

interface Load {
  readonly name: string;
  /** The baseline for this load. */
  readonly like: "proxied: get" | "proxied: put";
  readonly call: () => Promise<boolean>;
}

async function answers(text: string, url: string, init?: RequestInit): Promise<boolean> {
  const response = await fetch(url, init);
  return (await response.text()).includes(text) && response.ok;
}

function loadsOf({ hello, proxy, least, edge }: Workers): {
  loads: readonly Load[];
  close: () => void;
} {
  const link = connect({ edge });
  const posts = connect({ edge, transport: "post" });
  const [get, put] = ["proxied: get", "proxied: put"] as const;
  const keyUrl = `${edge}/kv?key=${KEY}`;
  const gateway = JSON.stringify({ key: btoa(KEY), value: btoa(VALUE) });
  const loads: Load[] = [
    { name: "hello", like: get, call: () => answers("hello", hello) },
    { name: get, like: get, call: () => answers("etcdserver", `${proxy}/version`) },
    {
      name: put,
      like: put,
      call: () => answers("revision", `${proxy}/v3/kv/put`, { method: "POST", body: gateway }),
    },
    { name: "minimal get", like: get, call: () => answers(VALUE, least) },
    { name: "HTTP: get", like: get, call: () => answers(VALUE, keyUrl) },
    {
      name: "HTTP: put",
      like: put,
      call: () => answers("revision", keyUrl, { method: "PUT", body: VALUE }),
    },
    ...([["link", link] as const, ["link by POST", posts] as const] as const).flatMap(
      ([name, store]): Load[] => [
        {
          name: `${name}: get`,
          like: get,
          call: async () => (await store.get(KEY))?.value === VALUE,
        },
        {
          name: `${name}: put`,
          like: put,
          call: async () => (await store.put(KEY, VALUE)).revision > 0,
        },
      ],
    ),
  ];
  const close = (): void => {
    link.close();
    posts.close();
  };
  return { loads, close };
}

/** Returns workerd's CPU time per call, in microseconds. */
async function costOf({ name, call }: Load, pid: number, seconds: number): Promise<number> {
  const before = usageOfAll([pid]).cpuSeconds;
  const until = performance.now() + 1000 * seconds;
  let calls = 0;
  const caller = async (): Promise<void> => {
    while (performance.now() < until) {
      if (!(await call())) throw new Error(`a wrong answer: ${name}`);
      calls += 1;
    }
  };
  await Promise.all(Array.from({ length: CALLERS }, caller));
  return (1e6 * (usageOfAll([pid]).cpuSeconds - before)) / calls;
}

interface Rounds {
  readonly rounds: number;
  readonly seconds: number;
}

/** Returns each load's cost in every round, by the load's name. */
async function costsOf(
  loads: readonly Load[],
  pid: number,
  { rounds, seconds }: Rounds,
): Promise<ReadonlyMap<string, readonly number[]>> {
  const costs = new Map(loads.map(({ name }) => [name, [] as number[]]));
  // A warm-up compiles the code, and its puts create the key that the gets read.
  const puts = loads.filter(({ like }) => like.endsWith("put"));
  for (const load of [...puts, ...loads]) await costOf(load, pid, seconds / 2);
  for (let round = 0; round < rounds; round += 1) {
    console.log(`  round ${round + 1}`);
    for (const load of round % 2 === 0 ? loads : loads.toReversed()) {
      costs.get(load.name)?.push(await costOf(load, pid, seconds));
    }
  }
  return costs;
}

function tableOf(loads: readonly Load[], costs: ReadonlyMap<string, readonly number[]>): string {
  const rows = loads.map(({ name, like }) => {
    const own = costs.get(name) ?? [];
    const ratios = own.map((cost, round) => cost / (costs.get(like)?.[round] ?? Number.NaN));
    const spread = `${Math.min(...ratios).toFixed(2)}-${Math.max(...ratios).toFixed(2)}`;
    return `| ${name} | ${median(own).toFixed(0)} | **${median(ratios).toFixed(2)}** (${spread}) |`;
  });
  return [
    "| request | CPU of workerd, us | relative to proxied (min-max) |",
    "| --- | --- | --- |",
    ...rows,
  ].join("\n");
}

/** Returns the table, after a line that gives the method. */
export async function measureEdge({ rounds, seconds }: Rounds): Promise<string> {
  await using ends = new AsyncDisposableStack();
  const cluster = await startMembers("quorate", MEMBERS);
  ends.defer(() => cluster.stop());
  const workers = await startWorkers(cluster.addresses.map((address) => `http://${address}`));
  ends.defer(() => workers.stop());
  const { loads, close } = loadsOf(workers);
  ends.defer(close);
  const table = tableOf(loads, await costsOf(loads, workers.pid, { rounds, seconds }));
  const method = `${rounds} rounds of ${seconds} s, ${CALLERS} callers, ${MEMBERS} members.`;
  return `${machineLine()}. ${method}\n\n${table}`;
}
