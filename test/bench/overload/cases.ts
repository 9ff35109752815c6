/** What `--overload` measures: a deployment with default settings, the calls of its peak, and its bystanders. */
import { errorText } from "../../../shared/api/errors.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { outcomeOf, termOf, type CallOutcome, type StartCall } from "../../support/open-loop.ts";
import { EtcdClient } from "../../support/clients/etcd-client.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import type { Checkout } from "../against/checkout.ts";
import { compareAll } from "../against/uses.ts";
import { GrpcConnection } from "../load/grpc-connection.ts";
import {
  grantRequest,
  keepAliveRequest,
  KEY_OFFSET,
  putTemplate,
  remainingTtl,
  VALUE_BYTES,
  writeKey,
} from "../load/messages.ts";
import { BenchWorker } from "../serverless/serverless-worker.ts";
import { startCheckout, startSide, type Server } from "../comparison/sides.ts";

const CLIENTS = 10;
export const BYSTANDERS = 10;
const LEASE_SECONDS = 10;
const KEYS = 2000;
/** With fewer, a server that is paused between its time slices runs dry, and its capacity seems too low. */
const PUT_CALLERS = 500;
const VALUE = "v".repeat(VALUE_BYTES);
/** The usual timeout of etcd's clients. */
const GRPC_TIMEOUT_MILLISECONDS = 5000;
/** The default timeout of `openStore`, and a second for the request around it. */
const WORKER_TIMEOUT_MILLISECONDS = 11_000;

export interface Subject {
  readonly pids: readonly number[];
  readonly start: StartCall;
  /** This many callers in a loop saturate it without timing out, and so measure its capacity. */
  readonly callers: number;
  /** Gives each bystander a lease that it renews. The returned function counts those that were lost. */
  holdLeases(): Promise<() => number>;
  term(): Promise<number>;
}

export interface Setup {
  readonly checkout: Checkout;
  readonly etcd: string | undefined;
  readonly stack: AsyncDisposableStack;
}

type Target = { readonly edge: string } | { readonly endpoints: string[] };
type SdkCall = (
  store: Store<string>,
  index: number,
  checkout: Checkout,
  target: Target,
) => Promise<unknown>;

interface Calls {
  readonly call: SdkCall;
  readonly transport?: "post";
}

const put: SdkCall = (store, index) => store.put(`k/${index % KEYS}`, VALUE);
const list: SdkCall = (store) => store.list({ prefix: "k/" });
const transact: SdkCall = (store, _, { client }) => compareAll(store, client);
/** Like a process of its own, it shares no window with the other clients. */
const transactAsNewClient: SdkCall = async (_store, _index, { client }, target) => {
  await using store = client.connect({ ...target, transport: "post", share: false });
  return await compareAll(store, client);
};
const transactInWorker: SdkCall = async (_store, _index, _checkout, target) => {
  if (!("edge" in target)) throw new Error("openStore needs a Worker");
  const response = await fetch(`${target.edge}/compare`, {
    signal: AbortSignal.timeout(WORKER_TIMEOUT_MILLISECONDS),
  });
  const outcome = await response.text();
  if (!response.ok) throw Object.assign(new Error("the transaction has failed"), { outcome });
};

async function bySdk(
  { checkout, stack }: Setup,
  pids: readonly number[],
  target: Target,
  { call, transport }: Calls,
): Promise<Subject> {
  const connect = () => stack.use(checkout.client.connect(target));
  const observer = connect();
  const clients = Array.from({ length: CLIENTS }, () =>
    stack.use(checkout.client.connect({ ...target, ...(transport && { transport }) })),
  );
  await Promise.all(
    Array.from({ length: KEYS }, (_, index) => put(observer, index, checkout, target)),
  );
  return {
    pids,
    callers: call === put ? PUT_CALLERS : CLIENTS,
    start: (index, ended) =>
      void outcomeOf(call(clients[index % CLIENTS] as Store<string>, index, checkout, target)).then(
        ended,
      ),
    async holdLeases() {
      const grants = Array.from({ length: BYSTANDERS }, () => connect().lease(LEASE_SECONDS));
      const leases = await Promise.all(grants);
      return () => leases.filter(({ signal }) => signal.aborted).length;
    },
    term: () => termOf(observer),
  };
}

async function startMembers({ checkout, stack }: Setup, members: number): Promise<Server> {
  return stack.adopt(await startCheckout(checkout.executable, members), (server) => server.stop());
}

function atMembers(members: number, calls: Calls) {
  return async (setup: Setup): Promise<Subject> => {
    const { pids, addresses } = await startMembers(setup, members);
    return bySdk(setup, pids, { endpoints: addresses.map((each) => `http://${each}`) }, calls);
  };
}

function atVoters(voters: number, calls: Calls) {
  return async (setup: Setup): Promise<Subject> => {
    const subject = { voters, metered: false, isDirect: true, script: setup.checkout.script };
    const worker = setup.stack.use(await BenchWorker.start(subject));
    return bySdk(setup, [worker.pid], { edge: worker.url }, calls);
  };
}

/** A response after the timeout counts as unknown, since a real client would have left by then. */
function grpcCall(
  connection: GrpcConnection,
  path: string,
  message: Buffer,
  ended: (outcome: CallOutcome) => void,
  onMessage: (source: Buffer, start: number, end: number) => void = () => undefined,
): void {
  const deadline = performance.now() + GRPC_TIMEOUT_MILLISECONDS;
  const onEnd = (status: number, text: string): void => {
    if (performance.now() > deadline) ended("unknown");
    else if (status === 0) ended("succeeded");
    else ended(text === errorText("requestTooManyRequests") ? "refused" : "unknown");
  };
  connection.start({ path: `/etcdserverpb.${path}`, message, unary: true, onMessage, onEnd });
  queueMicrotask(() => connection.flush());
}

async function byGrpc({ stack }: Setup, { addresses, pids }: Server): Promise<Subject> {
  const open = async (_: unknown, index: number): Promise<GrpcConnection> => {
    const address = addresses[index % addresses.length] as string;
    return stack.adopt(await GrpcConnection.open(address, GRPC_TIMEOUT_MILLISECONDS), (each) =>
      each.close(),
    );
  };
  const connections = await Promise.all(Array.from({ length: CLIENTS }, open));
  const puts = Array.from({ length: KEYS }, (_, index) => {
    const message = putTemplate(Buffer.from(VALUE));
    writeKey(message, KEY_OFFSET, 1, index);
    return message;
  });
  const lost = new Set<bigint>();
  /** Like etcd's client, it gives a lease up once its TTL has passed without a renewal. */
  const hold = async (connection: GrpcConnection, id: bigint): Promise<void> => {
    await new Promise((ended) =>
      grpcCall(connection, "Lease/LeaseGrant", grantRequest(id, LEASE_SECONDS), ended),
    );
    const expiry = setTimeout(() => lost.add(id), LEASE_SECONDS * 1000).unref();
    const renewed = (source: Buffer, start: number, end: number): void => {
      if (remainingTtl(source, start, end) > 0) expiry.refresh();
    };
    const renew = (): void =>
      grpcCall(connection, "Lease/LeaseKeepAlive", keepAliveRequest(id), () => undefined, renewed);
    stack.use(setInterval(renew, (LEASE_SECONDS * 1000) / 3));
  };
  return {
    pids,
    callers: PUT_CALLERS,
    start: (index, ended) =>
      grpcCall(
        connections[index % CLIENTS] as GrpcConnection,
        "KV/Put",
        puts[index % KEYS] as Buffer,
        ended,
      ),
    async holdLeases() {
      const own = await Promise.all(Array.from({ length: BYSTANDERS }, open));
      await Promise.all(own.map((connection, index) => hold(connection, BigInt(index + 1))));
      return () => lost.size;
    },
    async term() {
      const client = stack.adopt(new EtcdClient(new GrpcChannel(addresses[0] as string)), (each) =>
        each.close(),
      );
      return Number((await client.status()).raftTerm);
    },
  };
}

async function atEtcd(setup: Setup): Promise<Subject> {
  const server = await startSide("etcd", 1, setup.etcd);
  setup.stack.defer(() => server.stop());
  return byGrpc(setup, server);
}

export const CASES: Readonly<Record<string, (setup: Setup) => Promise<Subject>>> = {
  "1 voter, socket puts": atVoters(1, { call: put }),
  "1 voter, POST puts": atVoters(1, { call: put, transport: "post" }),
  "1 voter, openStore transactions": atVoters(1, { call: transactInWorker }),
  "3 voters, socket puts": atVoters(3, { call: put }),
  "1 member, socket puts": atMembers(1, { call: put }),
  "1 member, POST puts": atMembers(1, { call: put, transport: "post" }),
  "1 member, socket listings": atMembers(1, { call: list }),
  "1 member, socket transactions": atMembers(1, { call: transact }),
  "1 member, one-call clients": atMembers(1, { call: transactAsNewClient }),
  "1 member, gRPC puts": async (setup) => byGrpc(setup, await startMembers(setup, 1)),
  "3 members, gRPC puts": async (setup) => byGrpc(setup, await startMembers(setup, 3)),
  "etcd, gRPC puts": atEtcd,
};
