/**
 * Benchmark of a large store on one member. It puts keys of 32 bytes with values of 256, then
 * measures memory, database size, and the time from a process start after kill -9 to its first
 * linearizable read.
 */
import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import type { Member } from "../../support/processes/cluster.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { GrpcConnection, type Call } from "../load/grpc-connection.ts";
import {
  KEY_OFFSET,
  putTemplate,
  rangeTemplate,
  revisionOfReply,
  VALUE_BYTES,
  writeKey,
} from "../load/messages.ts";
import { usageOfAll, type Usage } from "../process-usage.ts";
import { sleep } from "../load/run.ts";
import { startMembers, type Side } from "./sides.ts";

export interface BigStoreResult {
  readonly keys: number;
  readonly putsPerSecond: number;
  readonly databaseBytes: number;
  readonly loaded: Usage;
  readonly restarted: Usage;
  /** The time from process start to the first response. */
  readonly firstReadMilliseconds: number;
  /** The same after a second crash, which makes Quorate check all pages, and with a cold page cache. */
  readonly coldReadMilliseconds: number;
  /** The CPU time that the process used until the first of these. */
  readonly startCpuSeconds: number;
}

const CLIENTS = 200;
const CONNECTIONS = 20;
const SETTLE_MILLISECONDS = 3000;
const RETRY_MILLISECONDS = 5;
const FIRST_READ_MILLISECONDS_MAX = 60_000;

/** One of the clients that fill the store. */
class Putter implements Call {
  readonly path = "/etcdserverpb.KV/Put";
  readonly message: Buffer;
  readonly unary = true;
  readonly #load: Load;
  readonly #connection: GrpcConnection;

  constructor(load: Load, connection: GrpcConnection) {
    this.#load = load;
    this.#connection = connection;
    this.message = putTemplate(new Uint8Array(VALUE_BYTES).fill(load.seed & 0xff));
  }

  begin(): void {
    const load = this.#load;
    if (load.next >= load.keys) return load.clientEnded();
    writeKey(this.message, KEY_OFFSET, load.seed, load.next);
    load.next += 1;
    this.#connection.start(this);
  }

  onMessage(source: Buffer, start: number, end: number): void {
    if (revisionOfReply(source, start, end) > 0) this.#load.done += 1;
  }

  onEnd(status: number, text: string): void {
    if (status === 0) return this.begin();
    this.#load.fail(new Error(`a put failed: status ${status} ${text}`));
  }
}

interface Load {
  readonly seed: number;
  readonly keys: number;
  next: number;
  done: number;
  clientEnded(): void;
  fail(error: Error): void;
}

/** Puts the keys numbered from `from` up to `keys`. Keys and values are derived from the seed. */
export async function putAll(
  address: string,
  {
    from = 0,
    keys,
    seed,
  }: { readonly from?: number; readonly keys: number; readonly seed: number },
): Promise<void> {
  const connections: GrpcConnection[] = [];
  for (let index = 0; index < CONNECTIONS; index += 1) {
    connections.push(await GrpcConnection.open(address));
  }
  await new Promise<void>((resolve, reject) => {
    let active = CLIENTS;
    const clientEnded = () => {
      active -= 1;
      if (active === 0) resolve();
    };
    const load: Load = { seed, keys, next: from, done: from, clientEnded, fail: reject };
    const progress = setInterval(() => {
      if (load.done >= keys) return clearInterval(progress);
      console.log(`  ${load.done} of ${keys} keys`);
    }, 10_000);
    progress.unref();
    for (let index = 0; index < CLIENTS; index += 1) {
      new Putter(load, connections[index % CONNECTIONS] as GrpcConnection).begin();
    }
    for (const connection of connections) connection.flush();
  });
  for (const connection of connections) connection.close();
}

/**
 * Resolves with true if the key was read with its whole value, and false if the server is not up
 * yet.
 */
async function readOnce(address: string, message: Buffer): Promise<boolean> {
  try {
    const connection = await GrpcConnection.open(address);
    const read = await new Promise<boolean>((resolve) => {
      let whole = false;
      const call: Call = {
        path: "/etcdserverpb.KV/Range",
        message,
        unary: true,
        onMessage: (_source, start, end) => (whole = end - start > VALUE_BYTES),
        onEnd: (status) => resolve(status === 0 && whole),
      };
      connection.start(call);
      connection.flush();
    });
    connection.close();
    return read;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ECONNREFUSED") return false;
    // During a long check of its pages, a member accepts connections only for health probes.
    if (String(error).includes("hung up before its settings")) return false;
    throw error;
  }
}

/** Drops a directory's files from the page cache, as a reboot would. It needs GNU dd. */
function evict(directory: string): void {
  for (const entry of readdirSync(directory, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const path = join(entry.parentPath, entry.name);
    execFileSync("dd", [
      `of=${path}`,
      "oflag=nocache",
      "conv=notrunc,fdatasync",
      "count=0",
      "status=none",
    ]);
  }
}

/** Kills the member, and times its restart until the first linearizable read. */
export async function restart(
  member: Member,
  seed: number,
  cache: "warm" | "cold" = "warm",
): Promise<{ milliseconds: number; cpu: number }> {
  await member.kill();
  if (cache === "cold") evict(member.dataDir);
  const message = rangeTemplate({});
  writeKey(message, KEY_OFFSET, seed, 1);
  const began = performance.now();
  await member.launch();
  while (!(await readOnce(member.address, message))) {
    if (performance.now() - began > FIRST_READ_MILLISECONDS_MAX) {
      throw new Error("no read after a restart");
    }
    await sleep(RETRY_MILLISECONDS);
  }
  const milliseconds = performance.now() - began;
  return { milliseconds, cpu: usageOfAll([member.child.pid]).cpuSeconds };
}

export async function measureBigStore(
  side: Side,
  options: { readonly keys: number; readonly seed: number; readonly etcd?: string | undefined },
): Promise<BigStoreResult> {
  const { keys, seed } = options;
  const cluster = await startMembers(side, 1, options);
  try {
    const member = cluster.members[0] as Member;
    const began = performance.now();
    await putAll(member.address, { keys, seed });
    const seconds = (performance.now() - began) / 1000;
    await sleep(SETTLE_MILLISECONDS);
    const loaded = usageOfAll([member.child.pid]);
    const { milliseconds, cpu } = await restart(member, seed);
    await sleep(SETTLE_MILLISECONDS);
    const client = new EtcdClient(new GrpcChannel(member.address));
    const { dbSize } = await client.status();
    const { count } = await client.range({
      key: Uint8Array.of(0),
      rangeEnd: Uint8Array.of(0),
      countOnly: true,
    });
    client.close();
    if (Number(count) !== keys) throw new Error(`${count} of ${keys} keys are there`);
    const restarted = usageOfAll([member.child.pid]);
    const cold = await restart(member, seed, "cold");
    return {
      keys,
      putsPerSecond: keys / seconds,
      databaseBytes: Number(dbSize),
      loaded,
      restarted,
      coldReadMilliseconds: cold.milliseconds,
      firstReadMilliseconds: milliseconds,
      startCpuSeconds: cpu,
    };
  } finally {
    await cluster.stop();
  }
}
