/**
 * Benchmark of how a member's cost grows with keys, clients, watchers, leases, value size and
 * members. Each row is one size. Costs are the CPU time of all members per call, so they also hold
 * on a busy machine.
 */
import { Maintenance } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import type { Prng } from "../../../shared/base/prng.ts";
import type { Cluster, Member } from "../../support/processes/cluster.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { putAll, restart } from "./big-store.ts";
import type { CompareOptions } from "./compare.ts";
import { drive, runLoad, type LoadOptions } from "../load/load.ts";
import {
  grantRequest,
  keepAliveRequest,
  KEY_BYTES,
  KEY_OFFSET,
  putTemplate,
  rangeReply,
  rangeTemplate,
  remainingTtl,
  revisionOfReply,
  VALUE_BYTES,
  writeKey,
} from "../load/messages.ts";
import { usageOfAll, type Usage } from "../process-usage.ts";
import { Run, sleep } from "../load/run.ts";
import type { Script } from "../load/scripts.ts";
import { startMembers, type Side } from "./sides.ts";

/** What `--growth all` runs. */
export const DEFAULT_DIMENSIONS = [
  "keys",
  "clients",
  "watchers",
  "leases",
  "bytes",
  "members",
] as const;
export const DIMENSIONS = [...DEFAULT_DIMENSIONS, "mebibytes"] as const;
export type Dimension = (typeof DIMENSIONS)[number];

export interface GrowthTable {
  readonly dimension: Dimension;
  readonly heads: readonly string[];
  /** Each row has the size, then one figure per column. */
  readonly rows: readonly (readonly [number, ...number[]])[];
}

const SIZES: Readonly<Record<Dimension, readonly number[]>> = {
  keys: [1000, 10_000, 100_000, 1_000_000, 10_000_000],
  clients: [1, 10, 100, 1000, 10_000],
  watchers: [1, 10, 100, 1000, 10_000],
  leases: [100, 1000, 10_000, 100_000, 1_000_000],
  bytes: [16, 256, 4096, 65_536, 1_000_000],
  members: [1, 3, 5],
  mebibytes: [100, 1000, 10_000],
};

const DEFAULT_CLIENTS = 100;
const CONNECTIONS_MAX = 10_000;
const WINDOW = { waitMilliseconds: 1500, measureMilliseconds: 2000 };
const PAGE = 10;
const PUTS_PER_TXN = 100;
const BYTES_PER_TXN = 100_000;
const TXNS_AT_ONCE = 20;
const PROGRESS_MILLISECONDS = 30_000;
const LEASE_TTL_SECONDS = 3600;
const MIB = 1024 * 1024;
/** The size of the values that fill a database. */
const FILLING_BYTES = 65_536;
/** The timeout for a defragmentation. */
const PATIENTLY = { timeoutMilliseconds: 600_000 };
/** A quota for the largest sizes: ten million keys take 5 GB. */
const ROOM = ["--quota-backend-bytes=64000000000"];

interface Place {
  readonly addresses: readonly string[];
  readonly pids: readonly number[];
  readonly members: readonly Member[];
}

export interface GrowthOptions extends Pick<CompareOptions, "sides" | "etcd"> {
  /** Larger sizes are left out. */
  readonly largest: number;
}

async function onMembers<T>(count: number, use: (place: Place) => Promise<T>): Promise<T> {
  return onCluster(await startMembers("quorate", count, { flags: ROOM }), use);
}

async function onCluster<T>(cluster: Cluster, use: (place: Place) => Promise<T>): Promise<T> {
  const { addresses, members } = cluster;
  try {
    return await use({ addresses, members, pids: members.map(({ child }) => child.pid) });
  } finally {
    await cluster.stop();
  }
}

interface Load {
  readonly clients?: number;
  readonly script: (run: Run) => Script;
  readonly onShed?: () => void;
}

/** Returns the members' CPU time per successful call, in microseconds. */
async function costOf({ addresses, pids }: Place, load: Load): Promise<number> {
  const { clients = DEFAULT_CLIENTS, script } = load;
  const run = new Run(1);
  run.onShed = load.onShed;
  const usages: Usage[] = [];
  const scripts = Array.from({ length: clients }, () => script(run));
  const connections = Math.min(clients, CONNECTIONS_MAX);
  const windows = { windows: [WINDOW], onWindow: () => usages.push(usageOfAll(pids)) };
  await drive(run, { addresses, connections }, scripts, () => run.measure(windows));
  const { windows: results, errors, firstError } = run.result();
  if (errors > 0) throw new Error(`${errors} calls failed: ${firstError}`);
  const [begin, end] = usages as [Usage, Usage];
  return ((end.cpuSeconds - begin.cpuSeconds) * 1e6) / (results[0]?.calls ?? 0);
}

/** Puts a random one of the first `keys` keys. */
function puts(keys: number, valueBytes: number = VALUE_BYTES): Load["script"] {
  return (run) => {
    const message = putTemplate(new Uint8Array(valueBytes).fill(7));
    return {
      path: "/etcdserverpb.KV/Put",
      message,
      prepare: () => writeKey(message, KEY_OFFSET, run.seed, run.prng.below(keys)),
      check: (source, start, end) => revisionOfReply(source, start, end) > 0,
    };
  };
}

/** Reads one of the first `keys` keys, or the whole store if `options` says so. */
function ranges(keys: number, options: Parameters<typeof rangeTemplate>[0]): Load["script"] {
  return (run) => {
    const message = rangeTemplate(options);
    const expected = options.countOnly === true ? 0 : (options.limit ?? 1);
    return {
      path: "/etcdserverpb.KV/Range",
      message,
      prepare() {
        if (options.all !== true) writeKey(message, KEY_OFFSET, run.seed, run.prng.below(keys));
      },
      check(source, start, end) {
        const { kvs, count } = rangeReply(source, start, end);
        return kvs.length === expected && count === (options.all === true ? keys : 1);
      },
    };
  };
}

const anonymousMebibytes = (pids: readonly number[]): number =>
  usageOfAll(pids).anonymousBytes / MIB;

/**
 * Writes the same keys and values as `putAll`, batched in transactions. This is setup and is not
 * timed.
 */
async function putMany(
  address: string,
  { from = 0, to, bytes = VALUE_BYTES }: { from?: number; to: number; bytes?: number },
): Promise<void> {
  const client = new EtcdClient(new GrpcChannel(address));
  const value = new Uint8Array(bytes).fill(1);
  const together = Math.min(PUTS_PER_TXN, Math.ceil(BYTES_PER_TXN / bytes));
  let next = from;
  const write = async (): Promise<void> => {
    while (next < to) {
      const numbers = Array.from({ length: Math.min(together, to - next) }, (_, at) => next + at);
      next += numbers.length;
      const success = numbers.map((number) => {
        const key = Buffer.alloc(KEY_BYTES, "0");
        writeKey(key, 0, 1, number);
        return { request: { case: "requestPut" as const, value: { key, value } } };
      });
      await client.txn({ success });
    }
  };
  using _progress = setInterval(
    () => console.log(`  ${next} of ${to} keys`),
    PROGRESS_MILLISECONDS,
  );
  await Promise.all(Array.from({ length: TXNS_AT_ONCE }, write));
  client.close();
}

type Row = readonly [number, ...number[]];

/** One member whose store grows from size to size. */
function growKeys(sizes: readonly number[], onRow: (row: Row) => void): Promise<void> {
  return onMembers(1, async ({ addresses, members }) => {
    const member = members[0] as Member;
    const address = addresses[0] as string;
    let before = 0;
    for (const keys of sizes) {
      await putMany(address, { from: before, to: keys });
      before = keys;
      const place = { addresses, members, pids: [member.child.pid] };
      const costs = [
        await costOf(place, { script: puts(keys) }),
        await costOf(place, { script: ranges(keys, {}) }),
        await costOf(place, { script: ranges(keys, { all: true, limit: PAGE }) }),
        await costOf(place, { script: ranges(keys, { all: true, countOnly: true }) }),
      ];
      const anonymous = anonymousMebibytes(place.pids);
      const { milliseconds } = await restart(member, 1);
      const client = new EtcdClient(new GrpcChannel(address));
      const { dbSize } = await client.status();
      client.close();
      onRow([keys, ...costs, milliseconds, anonymous, Number(dbSize) / MIB]);
    }
  });
}

/** One member whose database grows by large values. */
function growDatabase(sizes: readonly number[], onRow: (row: Row) => void): Promise<void> {
  return onMembers(1, async ({ addresses, members }) => {
    const member = members[0] as Member;
    const address = addresses[0] as string;
    let before = 0;
    for (const mebibytes of sizes) {
      const keys = Math.ceil((mebibytes * MIB) / FILLING_BYTES);
      await putMany(address, { from: before, to: keys, bytes: FILLING_BYTES });
      before = keys;
      const place = { addresses, members, pids: [member.child.pid] };
      const get = await costOf(place, { script: ranges(keys, {}) });
      const anonymous = anonymousMebibytes(place.pids);
      const client = new EtcdClient(new GrpcChannel(address));
      const began = performance.now();
      await client.channel.unary(Maintenance.method.defragment, {}, PATIENTLY);
      const seconds = (performance.now() - began) / 1000;
      const { dbSize } = await client.status();
      client.close();
      const { milliseconds } = await restart(member, 1);
      onRow([mebibytes, get, seconds, milliseconds, anonymous, Number(dbSize) / MIB]);
    }
  });
}

async function growClients(sizes: readonly number[], onRow: (row: Row) => void): Promise<void> {
  const keys = 10_000;
  for (const clients of sizes) {
    await onMembers(1, async (place) => {
      await putAll(place.addresses[0] as string, { keys, seed: 1 });
      let shed = 0;
      const put = await costOf(place, { clients, script: puts(keys), onShed: () => (shed += 1) });
      const get = await costOf(place, { clients, script: ranges(keys, {}) });
      onRow([clients, put, shed, get, anonymousMebibytes(place.pids)]);
    });
  }
}

async function growWatchers(sizes: readonly number[], onRow: (row: Row) => void): Promise<void> {
  for (const clients of sizes) {
    await onMembers(1, async ({ addresses, pids }) => {
      const usages: Usage[] = [];
      const load: LoadOptions = {
        addresses,
        clients,
        connections: Math.min(clients, 10),
        workload: "watch",
        seed: 1,
        windows: [WINDOW],
        onWindow: () => usages.push(usageOfAll(pids)),
      };
      const { windows, errors, firstError } = await runLoad(load);
      if (errors > 0) throw new Error(firstError);
      const [begin, end] = usages as [Usage, Usage];
      const cost = ((end.cpuSeconds - begin.cpuSeconds) * 1e6) / (windows[0]?.calls ?? 0);
      onRow([clients, cost, anonymousMebibytes(pids)]);
    });
  }
}

/** One member with a growing number of leases, which 100 clients renew at random. */
function growLeases(sizes: readonly number[], onRow: (row: Row) => void): Promise<void> {
  return onMembers(1, async (place) => {
    /** Lease ids start at 1. */
    let granted = 0;
    const next = (): bigint => BigInt((granted += 1));
    for (const leases of sizes) {
      const [before, had] = [usageOfAll(place.pids), granted];
      const run = new Run(1);
      const clients = Math.min(DEFAULT_CLIENTS, leases / 10);
      const scripts = Array.from({ length: clients }, () => granting(next));
      const isDone = (): boolean => granted >= leases || run.errors > 0;
      await drive(run, { ...place, connections: clients }, scripts, async () => {
        while (!isDone()) await sleep(1);
      });
      if (run.errors > 0) throw new Error(`a grant failed: ${run.firstError}`);
      const grant = usageOfAll(place.pids).cpuSeconds - before.cpuSeconds;
      const renew = await costOf(place, { script: ({ prng }) => renewal(prng, granted) });
      onRow([leases, (grant * 1e6) / (granted - had), renew, anonymousMebibytes(place.pids)]);
    }
  });
}

function granting(next: () => bigint): Script {
  let message: Buffer = Buffer.alloc(0);
  return {
    path: "/etcdserverpb.Lease/LeaseGrant",
    get message() {
      return message;
    },
    prepare: () => (message = grantRequest(next(), LEASE_TTL_SECONDS)),
    check: (source, start, end) => remainingTtl(source, start, end) > 0,
  };
}

/** Renews a random one of the first `leases` leases. */
function renewal(prng: Prng, leases: number): Script {
  let message: Buffer = Buffer.alloc(0);
  return {
    path: "/etcdserverpb.Lease/LeaseKeepAlive",
    get message() {
      return message;
    },
    prepare: () => (message = keepAliveRequest(BigInt(1 + prng.below(leases)))),
    check: (source, start, end) => remainingTtl(source, start, end) > 0,
  };
}

/** Measures both Quorate and etcd, because the main comparison uses only one value size. */
async function growValues(
  sizes: readonly number[],
  onRow: (row: Row) => void,
  { sides, etcd }: GrowthOptions,
): Promise<void> {
  const keys = 100;
  const figuresOf = async (side: Side, bytes: number): Promise<readonly number[]> => {
    if (!sides.includes(side)) return [Number.NaN, Number.NaN, Number.NaN];
    return onCluster(await startMembers(side, 1, { flags: ROOM, etcd }), async (place) => {
      await putMany(place.addresses[0] as string, { to: keys, bytes });
      const put = await costOf(place, { clients: 10, script: puts(keys, bytes) });
      const get = await costOf(place, { clients: 10, script: ranges(keys, {}) });
      return [put, get, anonymousMebibytes(place.pids)];
    });
  };
  for (const bytes of sizes) {
    onRow([bytes, ...(await figuresOf("quorate", bytes)), ...(await figuresOf("etcd", bytes))]);
  }
}

async function growMembers(sizes: readonly number[], onRow: (row: Row) => void): Promise<void> {
  const keys = 10_000;
  for (const members of sizes) {
    await onMembers(members, async (place) => {
      await putAll(place.addresses[0] as string, { keys, seed: 1 });
      const put = await costOf(place, { script: puts(keys) });
      const get = await costOf(place, { script: ranges(keys, {}) });
      onRow([members, put, get, anonymousMebibytes(place.pids)]);
    });
  }
}

interface Growth {
  readonly heads: readonly string[];
  readonly run: (
    sizes: readonly number[],
    onRow: (row: Row) => void,
    options: GrowthOptions,
  ) => Promise<void>;
}

const PUT = "put, us";
const GET = "get, us";
const MEMORY = "anonymous MiB";

const GROWTHS: Readonly<Record<Dimension, Growth>> = {
  keys: {
    heads: [
      PUT,
      GET,
      `first ${PAGE} of all, us`,
      "count of all, us",
      "restart, ms",
      MEMORY,
      "database MiB",
    ],
    run: growKeys,
  },
  clients: { heads: [PUT, "puts shed", GET, MEMORY], run: growClients },
  watchers: { heads: ["event, us", MEMORY], run: growWatchers },
  leases: { heads: ["grant, us", "renewal, us", MEMORY], run: growLeases },
  bytes: {
    heads: [PUT, GET, MEMORY, `etcd: ${PUT}`, `etcd: ${GET}`, `etcd: ${MEMORY}`],
    run: growValues,
  },
  members: { heads: [PUT, GET, MEMORY], run: growMembers },
  mebibytes: {
    heads: [GET, "defragmentation, s", "restart, ms", MEMORY, "database MiB"],
    run: growDatabase,
  },
};

/** Calls `onRow` after each measured row. */
export async function measureGrowth(
  dimensions: readonly Dimension[],
  options: GrowthOptions,
  onRow: (dimension: Dimension, text: string) => void,
): Promise<GrowthTable[]> {
  const tables: GrowthTable[] = [];
  for (const dimension of dimensions) {
    const { heads, run } = GROWTHS[dimension];
    const rows: Row[] = [];
    const sizes = SIZES[dimension].filter((size) => size <= options.largest);
    const take = (row: Row): void => {
      rows.push(row);
      onRow(dimension, row.map((value) => Number(value.toPrecision(3))).join(", "));
    };
    await run(sizes, take, options);
    tables.push({ dimension, heads, rows });
  }
  return tables;
}

export function growthText(tables: readonly GrowthTable[]): string {
  const line = (cells: readonly string[]) => `| ${cells.join(" | ")} |`;
  const figure = (value: number): string =>
    Number.isNaN(value) ? "-" : value.toFixed(value < 99.5 ? 1 : 0);
  return tables
    .map(({ dimension, heads, rows }) =>
      [
        line([dimension, ...heads]),
        line([dimension, ...heads].map(() => "---")),
        ...rows.map(([size, ...figures]) => line([String(size), ...figures.map(figure)])),
      ].join("\n"),
    )
    .join("\n\n");
}
