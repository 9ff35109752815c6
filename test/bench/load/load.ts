/**
 * The closed-loop load: N clients over C connections, each with one call in flight. Every response
 * is checked: its status, a write's revision, a range's keys and values, a renewed lease's TTL. A
 * run of writes is valid only if the store's revision grew by exactly their number and no two
 * writes got the same revision.
 */
import { rpcError } from "../../../shared/api/errors.ts";
import type { TxnInit } from "../../support/clients/etcd-client.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { GrpcConnection, type Call } from "./grpc-connection.ts";
import { KEY_BYTES, VALUE_BYTES, writeKey } from "./messages.ts";
import { Run, type LoadResult, type Windows } from "./run.ts";
import {
  CALLS,
  LIST_PREFIX,
  LISTED_KEYS,
  READ_KEYS,
  scriptOf,
  SHARED_KEYS,
  type Script,
} from "./scripts.ts";
import { runWatch } from "./watch-load.ts";

export const WORKLOADS = [...CALLS, "watch"] as const;
export type Workload = (typeof WORKLOADS)[number];

/** Preloading with a few large requests keeps the server's code cold. */
const PUTS_PER_TXN = 100;
const LEASE_TTL_SECONDS = 3600n;

export interface LoadOptions extends Windows {
  /** Connections are spread over these addresses. */
  readonly addresses: readonly string[];
  readonly clients: number;
  readonly connections: number;
  readonly workload: Workload;
  readonly seed: number;
  /** Whether an earlier run with this seed has written the keys that the workload reads. */
  readonly isPreloaded?: boolean;
}

const SHED_TEXT = rpcError("requestTooManyRequests").message;

/** One client. It starts its next call when the previous one ends. */
class LoadClient implements Call {
  readonly unary = true;
  readonly #run: Run;
  readonly #connection: GrpcConnection;
  readonly #script: Script;
  #startedAt = 0;
  #checked: ReturnType<Script["check"]> = false;

  constructor(run: Run, connection: GrpcConnection, script: Script) {
    this.#run = run;
    this.#connection = connection;
    this.#script = script;
  }

  get path(): string {
    return this.#script.path;
  }

  get message(): Buffer {
    return this.#script.message;
  }

  begin(): void {
    this.#startedAt = performance.now();
    this.#ask();
  }

  #ask(): void {
    this.#script.prepare();
    this.#checked = false;
    this.#connection.start(this);
  }

  onMessage(source: Buffer, start: number, end: number): void {
    this.#checked = this.#script.check(source, start, end);
  }

  onEnd(status: number, text: string): void {
    const run = this.#run;
    const good = status === 0 && this.#checked !== false;
    if (good && this.#checked === "further" && !run.stopping) return this.#ask();
    if (good) run.done(this.#startedAt);
    else if (run.onShed !== undefined && text === SHED_TEXT) run.onShed();
    else run.fail(`status ${status}, ${this.#checked ? "a good reply" : "no good reply"}: ${text}`);
    if (!run.stopping && status !== -1) this.begin();
    else run.clientEnded();
  }
}

async function withClient<T>(address: string, use: (client: EtcdClient) => Promise<T>): Promise<T> {
  const client = new EtcdClient(new GrpcChannel(address));
  try {
    return await use(client);
  } finally {
    client.close();
  }
}

const currentRevision = (address: string) =>
  withClient(address, async (client) => {
    const { header } = await client.range({ key: Uint8Array.of(0), countOnly: true });
    return Number(header?.revision ?? 0n);
  });

const grantLeases = (address: string, count: number) =>
  withClient(address, async (client) => {
    const grant = () => client.leaseGrant({ TTL: LEASE_TTL_SECONDS });
    return (await Promise.all(Array.from({ length: count }, grant))).map(({ ID }) => ID);
  });

/** The `number`-th key of a run, as `writeKey` makes it. */
export function keyOf(seed: number, number: number): Buffer {
  const key = Buffer.alloc(KEY_BYTES, "0");
  writeKey(key, 0, seed, number);
  return key;
}

/** Sums the write counters that the shared keys hold. */
const sharedCounts = (address: string, seed: number) =>
  withClient(address, async (client) => {
    const keys = Array.from({ length: SHARED_KEYS }, (_, number) => keyOf(seed, number));
    const replies = await Promise.all(keys.map((key) => client.range({ key })));
    const values = replies.flatMap(({ kvs }) => kvs.map(({ value }) => Buffer.from(value)));
    return values.reduce((sum, value) => sum + value.readUInt32BE(0), 0);
  });

/** Writes the keys that a load reads. */
export async function preload({ workload, addresses, seed }: LoadOptions): Promise<void> {
  const value = Buffer.alloc(VALUE_BYTES, 7);
  const keys: Buffer[] = [];
  if (workload === "list") {
    for (let number = 0; number < LISTED_KEYS; number += 1) {
      keys.push(Buffer.concat([LIST_PREFIX, Buffer.from(String(number).padStart(8, "0"))]));
    }
  } else if (workload === "range" || workload === "serializable" || workload === "mixed") {
    for (let number = 0; number < READ_KEYS; number += 1) keys.push(keyOf(seed, number));
  }
  await withClient(addresses[0] as string, async (client) => {
    for (let at = 0; at < keys.length; at += PUTS_PER_TXN) {
      const puts = keys.slice(at, at + PUTS_PER_TXN).map((key) => ({
        request: { case: "requestPut", value: { key, value } } as const,
      }));
      await client.txn({ success: puts } satisfies TxnInit);
    }
  });
}

/** Runs one client per script until `during` is over and every call has ended. */
export async function drive(
  run: Run,
  options: Pick<LoadOptions, "addresses" | "connections">,
  scripts: readonly Script[],
  during: () => Promise<void>,
): Promise<void> {
  const opened: GrpcConnection[] = [];
  for (let index = 0; index < options.connections; index += 1) {
    const address = options.addresses[index % options.addresses.length] as string;
    opened.push(await GrpcConnection.open(address));
  }
  const ended = new Promise<void>((resolve) => {
    run.finished = resolve;
  });
  run.active = scripts.length;
  for (const [index, script] of scripts.entries()) {
    const connection = opened[index % opened.length] as GrpcConnection;
    new LoadClient(run, connection, script).begin();
  }
  for (const connection of opened) connection.flush();
  await during();
  run.stopping = true;
  await ended;
  for (const connection of opened) connection.close();
}

export async function runLoad(options: LoadOptions): Promise<LoadResult> {
  const { workload, clients, seed } = options;
  if (workload === "watch") return runWatch(options);
  const first = options.addresses[0] as string;
  const run = new Run(seed);
  const value = Uint8Array.from({ length: VALUE_BYTES }, () => run.prng.below(256));
  if (options.isPreloaded !== true) await preload(options);
  const leases = workload === "keepalive" ? await grantLeases(first, clients) : [];
  const scripts = Array.from({ length: clients }, (_, client) =>
    scriptOf(workload, { run, value, lease: leases[client] ?? 0n }),
  );
  const counts = workload === "stm" ? await sharedCounts(first, seed) : 0;
  const before = await currentRevision(first);
  await drive(run, options, scripts, () => run.measure(options));
  run.checkWrites(before, await currentRevision(first));
  if (workload === "stm") {
    run.checkCount("the count in the keys", counts, await sharedCounts(first, seed));
  }
  return run.result();
}
