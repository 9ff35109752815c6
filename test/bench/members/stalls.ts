/**
 * Benchmark of a member's longest event-loop stalls: first under the largest possible reads, and
 * then under large atomic writes. The stall is the longest iteration of any member's event loop
 * (`metered-member.ts`). Meanwhile a probe thread repeats a serializable read of one key at the
 * leader; its slowest response also includes the waits for a processor. It also renews a lease of two
 * seconds. CPU time is that of the leader's whole process, including the garbage collector and
 * LMDB's writer. The term shows whether the leader was deposed.
 *
 *     npm run bench -- stalls [--members 3] [--keys 1000000] [--lease-keys 100000] [--heap 256] [--reads | --writes]
 *
 * `--heap` limits the members' heap, in MiB. `--reads` and `--writes` measure only those.
 */
import { cpus, loadavg } from "node:os";
import { parseArgs } from "node:util";
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
import { create, toBinary } from "@bufbuild/protobuf";
import {
  Compare_CompareResult as CompareResult,
  Compare_CompareTarget as CompareTarget,
  Lease,
  Maintenance,
  RangeRequestSchema,
  TxnRequestSchema,
} from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { utf8 } from "../../../shared/base/bytes.ts";
import { startQuorate, type Member } from "../../support/processes/cluster.ts";
import { METERED_MEMBER, type Stall, takeLongestStall } from "./metered-stalls.ts";
import { usageOfAll } from "../process-usage.ts";
import { EtcdClient, type TxnInit } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";

const PATIENCE_MILLISECONDS = 300_000;
const PUTS_PER_TXN = 1000;
const TXNS_AT_ONCE = 8;
const VALUE = utf8("v".repeat(16));
const ALL = { key: utf8("k"), rangeEnd: utf8("l") };

interface Probed {
  readonly slowestMilliseconds: number;
  readonly isLeaseLost: boolean;
}

/**
 * The probe thread: it reads continuously, and on request reports the slowest read since the last
 * report.
 */
async function probe(address: string): Promise<void> {
  const client = new EtcdClient(new GrpcChannel(address));
  const { ID } = await client.leaseGrant({ TTL: 2n });
  const renewals = client.leaseKeepAlive();
  let isLeaseLost = false;
  const renew = async (): Promise<void> => {
    for (;;) {
      renewals.send({ ID });
      // As etcd's clients do, it gives the lease up if no response comes within its TTL.
      if ((await renewals.next(2000)).TTL <= 0n) return;
      await new Promise((resolve) => setTimeout(resolve, 500));
    }
  };
  const lost = (): void => void (isLeaseLost = true);
  renew().then(lost, lost);
  let slowest = 0;
  let started = performance.now();
  parentPort?.on("message", () => {
    const slowestMilliseconds = Math.max(slowest, performance.now() - started);
    parentPort?.postMessage({ slowestMilliseconds, isLeaseLost } satisfies Probed);
    slowest = 0;
  });
  for (;;) {
    started = performance.now();
    const request = { key: utf8("probe"), serializable: true };
    await client
      .range(request, { timeoutMilliseconds: PATIENCE_MILLISECONDS })
      .catch(() => undefined);
    slowest = Math.max(slowest, performance.now() - started);
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
}

async function fill(client: EtcdClient, prefix: string, count: number, lease = 0n): Promise<void> {
  let next = 0;
  const write = async (): Promise<void> => {
    while (next < count) {
      const from = next;
      next = Math.min(count, next + PUTS_PER_TXN);
      const success = Array.from({ length: next - from }, (_, at) => {
        const key = utf8(prefix + String(from + at).padStart(9, "0"));
        return { request: { case: "requestPut" as const, value: { key, value: VALUE, lease } } };
      });
      await client.txn({ success });
    }
  };
  await Promise.all(Array.from({ length: TXNS_AT_ONCE }, write));
}

async function measureAll(options: {
  members: number;
  keys: number;
  leaseKeys: number;
  heapMebibytes: string | undefined;
  onlyReads: boolean;
  onlyWrites: boolean;
}): Promise<void> {
  const flags = ["--max-txn-ops=1000"];
  const { heapMebibytes: heap } = options;
  const env = heap === undefined ? {} : { NODE_OPTIONS: `--max-old-space-size=${heap}` };
  const cluster = await startQuorate({
    members: options.members,
    program: METERED_MEMBER,
    flags,
    env,
  });
  const statuses = await Promise.all(
    cluster.addresses.map((address) => new EtcdClient(new GrpcChannel(address)).status()),
  );
  const leads = statuses.findIndex(({ leader, header }) => leader === header?.memberId);
  const address = cluster.addresses[leads] as string;
  const pid = (cluster.members[leads] as Member).child.pid;
  const channel = new GrpcChannel(address);
  const client = new EtcdClient(channel);
  const others = cluster.addresses
    .filter((each) => each !== address)
    .map((each) => new EtcdClient(new GrpcChannel(each)));
  const patience = { timeoutMilliseconds: PATIENCE_MILLISECONDS };
  const thread = new Worker(new URL(import.meta.url), { workerData: { probe: address } });
  const slowest = (): Promise<Probed> =>
    new Promise((resolve) => {
      thread.once("message", resolve);
      thread.postMessage("slowest");
    });
  const measure = async (what: string, run: () => Promise<unknown>): Promise<void> => {
    const term = (await client.status()).raftTerm;
    await Promise.all([slowest(), ...cluster.members.map(takeLongestStall)]);
    const cpu = usageOfAll([pid]).cpuSeconds;
    const started = performance.now();
    await run();
    const milliseconds = performance.now() - started;
    // A linearizable read returns once its member has applied the write too.
    await Promise.all(others.map((other) => other.range({ key: utf8("probe") }, patience)));
    await new Promise((resolve) => setTimeout(resolve, 500));
    const stalls = await Promise.all(cluster.members.map(takeLongestStall));
    const longest = (figure: keyof Stall): string =>
      Math.max(...stalls.map((each) => each[figure])).toFixed(0);
    const { slowestMilliseconds, isLeaseLost } = await slowest();
    const cpuMilliseconds = (usageOfAll([pid]).cpuSeconds - cpu) * 1000;
    const leaderChanged = (await client.status()).raftTerm !== term;
    console.log(
      `${what}: ${milliseconds.toFixed(0)} ms, ` +
        `longest stall ${longest("blockedMilliseconds")} ms (${longest("cpuMilliseconds")} of CPU), ` +
        `slowest read ${slowestMilliseconds.toFixed(0)} ms, ` +
        `CPU ${cpuMilliseconds.toFixed(0)} ms${leaderChanged ? ", leader changed" : ""}` +
        (isLeaseLost ? ", lease lost" : ""),
    );
  };
  const raw = (path: string, message: Uint8Array): Promise<Uint8Array> =>
    channel.unaryBytes(path, message, { timeoutMilliseconds: PATIENCE_MILLISECONDS });
  const txn = (request: TxnInit): Promise<Uint8Array> =>
    raw("/etcdserverpb.KV/Txn", toBinary(TxnRequestSchema, create(TxnRequestSchema, request)));
  const range = { request: { case: "requestRange" as const, value: ALL } };
  const count = { request: { case: "requestRange" as const, value: { ...ALL, countOnly: true } } };
  const put = { request: { case: "requestPut" as const, value: { key: utf8("p") } } };
  try {
    const { keys, leaseKeys } = options;
    await measure(`fill ${keys} keys, ${PUTS_PER_TXN} a transaction`, () =>
      fill(client, "k", keys),
    );
    if (!options.onlyWrites) {
      const all = toBinary(RangeRequestSchema, create(RangeRequestSchema, ALL));
      await measure("range of all of them", () => raw("/etcdserverpb.KV/Range", all));
      await measure("HashKV", () => channel.unary(Maintenance.method.hashKV, {}, patience));
      await measure("snapshot", async () => {
        const snapshot = channel.serverStream(Maintenance.method.snapshot, {}, patience);
        while ((await snapshot.next()).remainingBytes > 0n);
        snapshot.cancel();
      });
      await measure("transaction that reads all of them", () => txn({ success: [range] }));
    }
    if (options.onlyReads) return;
    await measure("transaction that counts them and puts", () => txn({ success: [count, put] }));
    const compare = {
      ...ALL,
      target: CompareTarget.VERSION,
      result: CompareResult.GREATER,
      targetUnion: { case: "version" as const, value: 0n },
    };
    await measure("transaction that compares all of them and puts", () =>
      txn({ compare: [compare], success: [put] }),
    );
    const lease = (await client.leaseGrant({ TTL: 3600n })).ID;
    await fill(client, "z", leaseKeys, lease);
    await measure(`revoke of a lease with ${leaseKeys} keys`, () =>
      channel.unary(Lease.method.leaseRevoke, { ID: lease }, patience),
    );
    const { header } = await client.status();
    await measure("delete of all of them in one range", () => client.deleteRange(ALL, patience));
    await measure("watch of that revision", async () => {
      const watch = client.watch();
      await watch.created({ ...ALL, startRevision: (header?.revision ?? 0n) + 1n });
      let events = 0;
      while (events < keys) events += (await watch.next(PATIENCE_MILLISECONDS)).events.length;
      watch.cancel();
    });
  } finally {
    await thread.terminate();
    for (const each of [client, ...others]) each.close();
    await cluster.stop();
  }
}

if (isMainThread) {
  const { values } = parseArgs({
    options: {
      members: { type: "string", default: "1" },
      keys: { type: "string", default: "1000000" },
      "lease-keys": { type: "string", default: "100000" },
      heap: { type: "string" },
      reads: { type: "boolean", default: false },
      writes: { type: "boolean", default: false },
    },
  });
  console.log(`${cpus().length} cores, load ${loadavg()[0]?.toFixed(1)}`);
  await measureAll({
    members: Number(values.members),
    keys: Number(values.keys),
    leaseKeys: Number(values["lease-keys"]),
    heapMebibytes: values.heap,
    onlyReads: values.reads,
    onlyWrites: values.writes,
  });
  process.exit(0);
} else {
  await probe((workerData as { probe: string }).probe);
}
