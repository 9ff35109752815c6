/**
 * Benchmark of idle clients: N connections, each with a LeaseKeepAlive stream that has renewed its
 * lease once. It measures anonymous memory per connection, and then the members' CPU time, log
 * entries and bytes written while nothing happens.
 */
import { readFileSync, readdirSync } from "node:fs";
import { GrpcConnection, type Call } from "../load/grpc-connection.ts";
import { keepAliveRequest } from "../load/messages.ts";
import { usageOfAll } from "../process-usage.ts";
import { sleep } from "../load/run.ts";
import { logEntries, startSide, type Side } from "./sides.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";

export interface IdleResult {
  readonly connections: number;
  readonly bytesPerConnection: number;
  /** Percent of one core, per member. */
  readonly cpuPercent: number;
  readonly logEntries: number;
  readonly storageBytes: number;
  readonly seconds: number;
}

export interface IdleOptions {
  readonly members: number;
  readonly connections: number;
  readonly seconds: number;
  readonly etcd?: string | undefined;
}

const SETTLE_MILLISECONDS = 3000;
/** After any load, V8 goes on compiling and shrinking its heap for about this long. */
const CALM_MILLISECONDS = 25_000;
const LEASE_TTL_SECONDS = 3600n;

/** The CPU time of the processes' threads. `usageOfAll` counts ticks of 10 ms, too coarse for idleness. */
function scheduledSeconds(pids: readonly number[]): number {
  const threads = pids.flatMap((pid) =>
    readdirSync(`/proc/${pid}/task`).map((thread) => `/proc/${pid}/task/${thread}/schedstat`),
  );
  return threads.reduce((sum, path) => sum + parseInt(readFileSync(path, "utf8"), 10) / 1e9, 0);
}

/** Opens a connection with one keepalive stream, and waits for its first response. */
async function openKeepAlive(address: string, id: bigint): Promise<GrpcConnection> {
  const connection = await GrpcConnection.open(address);
  await new Promise<void>((resolve, reject) => {
    const call: Call = {
      path: "/etcdserverpb.Lease/LeaseKeepAlive",
      message: keepAliveRequest(id),
      unary: false,
      onMessage: () => resolve(),
      onEnd: (status, text) => reject(new Error(`keepalive ended: ${status} ${text}`)),
    };
    connection.start(call);
    connection.flush();
  });
  return connection;
}

export async function measureIdle(side: Side, options: IdleOptions): Promise<IdleResult> {
  const server = await startSide(side, options.members, options.etcd);
  const opened: GrpcConnection[] = [];
  const client = new EtcdClient(new GrpcChannel(server.addresses[0] as string));
  try {
    const leases: bigint[] = [];
    for (let index = 0; index < options.connections; index += 1) {
      leases.push((await client.leaseGrant({ TTL: LEASE_TTL_SECONDS })).ID);
    }
    await sleep(SETTLE_MILLISECONDS);
    const before = usageOfAll(server.pids);
    for (const [index, id] of leases.entries()) {
      const address = server.addresses[index % server.addresses.length] as string;
      opened.push(await openKeepAlive(address, id));
    }
    await sleep(SETTLE_MILLISECONDS);
    const { anonymousBytes } = usageOfAll(server.pids);
    const entries = await logEntries(server);
    await sleep(CALM_MILLISECONDS);
    const connected = usageOfAll(server.pids);
    const cpuBefore = scheduledSeconds(server.pids);
    await sleep(options.seconds * 1000);
    const after = usageOfAll(server.pids);
    const cpuSeconds = scheduledSeconds(server.pids) - cpuBefore;
    return {
      connections: options.connections,
      bytesPerConnection: (anonymousBytes - before.anonymousBytes) / options.connections,
      cpuPercent: (100 * cpuSeconds) / options.seconds / options.members,
      logEntries: (await logEntries(server)) - entries,
      storageBytes: after.storageBytes - connected.storageBytes,
      seconds: options.seconds,
    };
  } finally {
    for (const connection of opened) connection.close();
    client.close();
    await server.stop();
  }
}
