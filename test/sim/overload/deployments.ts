/** Node members and serverless voters whose work takes time (`processor.ts`), and the ways to call them. */
import { setTimeout as sleep } from "node:timers/promises";
import { assert } from "../../../shared/base/assert.ts";
import { within } from "../../../shared/base/time/timers.ts";
import type { PeerInbox } from "../../../shared/peer/host.ts";
import {
  connect,
  defineFunctions,
  functionsOf,
  type Store,
} from "../../../shared/sdk/client/index.ts";
import { MemoryNetwork } from "../../../shared/sdk/testing/memory-network.ts";
import { SimulatedLinks } from "../../../shared/sdk/testing/simulation/simulated-links.ts";
import {
  currentProcess,
  ProgramProcess,
} from "../../../shared/sdk/testing/simulation/virtual-globals.ts";
import { memberAt, TestMember } from "../../../shared/sdk/testing/test-cluster.ts";
import { deadlineError } from "../../../shared/transport/caller.ts";
import type { ClientPlatform, FetchLike } from "../../../shared/transport/platform.ts";
import { untyped } from "../../support/untyped.ts";
import { putOp } from "../../unit/peer/driven-cluster.ts";
import { PageLine } from "../serverless/pages/page-line.ts";
import { Edge, SECRET } from "../serverless/platform/platform.ts";
import { worker } from "../serverless/platform/worker-module.ts";
import type { Run } from "../serverless/run.ts";
import { Processor, type Costs } from "./processor.ts";

/** The usual timeout of etcd's clients. */
const GRPC_TIMEOUT_MILLISECONDS = 5000;

const FUNCTIONS = defineFunctions({
  async create(tx, key: string) {
    if ((await tx.get(key)) === undefined) tx.put(key, "v");
  },
});

/** Each of these starts an outage of all servers, and returns the function that ends it. */
export type Outages = Record<"partitioned" | "down", () => () => void>;

export interface Deployment {
  connect(transport: "socket" | "post", sdk?: typeof connect): Store<string>;
  /** Puts without a client of its own: as etcd's clients do at members, and by `openStore` at voters. */
  put(key: string): Promise<unknown>;
  /** Gives `use` a store from `openStore`, in a request of its own. Only an edge has it. */
  inRequest?(use: (store: Store<string>) => Promise<unknown>): Promise<unknown>;
  /** Runs a function that reads and writes this key. Only an edge before members has it. */
  runFunction?(key: string): Promise<unknown>;
  /** The sockets that clients have opened. */
  dials(): number;
  /** Breaks all of those, as a load balancer does when it restarts. */
  disconnect(): void;
  /** Sets the time that a message takes between the clients and an edge, if there is one. */
  setLatency?(milliseconds: number): void;
  /** Cuts the member at this URL off from the others, but not from its clients. An edge has no such fault. */
  isolate?(url: string): void;
  readonly outages: Outages;
  stop(): void;
}

/** On Node, the clock runs during an event. */
class MemberProcess extends ProgramProcess {
  override now(): number {
    return super.now() + Processor.of(this).spent;
  }

  /** Runs `work` in this process, a network's delay from now. */
  serve<Result>(work: () => Promise<Result>): Promise<Result> {
    return new Promise((resolve) => void this.after(0.5, () => resolve(work())));
  }
}

/** Hands each message and call to its receiver's process. */
class ProcessNetwork extends MemoryNetwork {
  readonly processes = new Map<string, MemberProcess>();

  override attach(id: string) {
    const attached = super.attach(id);
    const transport = this.reach(id, id);
    const serve = <Result>(request: (inbox: PeerInbox) => Promise<Result>) =>
      (this.processes.get(id) as MemberProcess).serve(() => request(attached.inbox));
    return Object.assign(transport ?? attached, { serve });
  }

  override deliver(...[from, to, messages]: Parameters<MemoryNetwork["deliver"]>): void {
    this.processes.get(to)?.after(0.5, () => this.handOver(from, to, messages));
  }
}

/** Starts members, and returns the network by which `program` reaches them. */
async function startCluster({ world }: Run, count: number, costs: Costs, program: ProgramProcess) {
  const network = new ProcessNetwork(setImmediate);
  const around = { network, tickMilliseconds: 100, functions: undefined, report() {} };
  const ids = Array.from({ length: count }, (_, place) => BigInt(place + 1));
  const members = ids.map((id) => new TestMember(id, ids, around));
  const servers = members.map((member) => {
    const process = new MemberProcess(world, { name: member.url, clockRate: 1 });
    network.processes.set(String(member.id), process);
    process.enter(() => member.start());
    return { member, process, links: new SimulatedLinks({ program, cluster: process, members }) };
  });
  await Promise.all(members.map((member) => member.ready()));
  const serverAt = (url: string) =>
    servers[members.indexOf(memberAt(members, url))] as (typeof servers)[0];
  const platform = {
    fetch: (url, init) => serverAt(url).links.fetch(url, init),
    openSocket: (url) => {
      const { process, links } = serverAt(url);
      process.after(0, () => Processor.of(process).spend(costs.handshake));
      return links.openSocket(url);
    },
  } satisfies Partial<ClientPlatform>;
  const putAt = (position: number, key: string): Promise<unknown> => {
    const { member, process } = servers[position] as (typeof servers)[0];
    const cancels: (() => void)[] = [];
    const milliseconds = GRPC_TIMEOUT_MILLISECONDS;
    const onCancel = (cancel: () => void): void => void cancels.push(cancel);
    const call = { timeoutMilliseconds: milliseconds, requireLeader: false, onCancel };
    const response = process.serve(() => member.services.kv.put(putOp(key, "v"), call));
    return within(response, { milliseconds }, () => {
      process.after(0.5, () => cancels.forEach((cancel) => cancel()));
      return deadlineError({ write: true });
    });
  };
  const stop = (): void => servers.forEach(({ process }) => process.kill());
  const outages: Outages = {
    partitioned() {
      for (const id of ids) network.isolate(String(id));
      return () => network.heal();
    },
    down() {
      for (const { member, process } of servers) process.enter(() => member.kill());
      return () => servers.forEach(({ member, process }) => process.enter(() => member.start()));
    },
  };
  const isolate = (url: string): void =>
    network.isolate(String(memberAt(members, `${url}/link`).id));
  return { urls: members.map(({ url }) => url), servers, platform, putAt, isolate, outages, stop };
}

export async function startMembers(run: Run, count: number, costs: Costs): Promise<Deployment> {
  const { prng } = run;
  const program = currentProcess();
  assert(program instanceof ProgramProcess, "a scenario runs as a program");
  const cluster = await startCluster(run, count, costs, program);
  const { urls, servers, platform, putAt, isolate, outages, stop } = cluster;
  let dials = 0;
  const openSocket: ClientPlatform["openSocket"] = (url) => {
    dials += 1;
    return platform.openSocket(url);
  };
  return {
    connect: (transport, sdk = connect) => {
      const first = prng.below(count);
      const endpoints = [...urls.slice(first), ...urls.slice(0, first)];
      return sdk({ endpoints, transport, platform: { ...platform, openSocket } });
    },
    put: (key) => putAt(prng.below(count), key),
    dials: () => dials,
    disconnect: () => servers.forEach(({ links }) => links.reset()),
    isolate,
    outages,
    stop,
  };
}

export async function startVoters(run: Run, count: number, costs: Costs): Promise<Deployment> {
  const { platform } = run;
  platform.deploy({ QUORATE_VOTERS: `${count}` });
  platform.onCall = ({ method, to: { instance } }) => {
    if (method === "fetch") instance?.enter(() => Processor.of(instance).spend(costs.handshake));
  };
  return { ...(await throughEdge(run)), outages: outagesOfVoters(run), stop() {} };
}

function outagesOfVoters({ faults, platform }: Run): Outages {
  return {
    partitioned() {
      const fateOf = faults.fateOf.bind(faults);
      faults.fateOf = (call) => ({
        ...fateOf(call),
        ...(platform.objects.has(call.from.name) && { request: { milliseconds: 5, isLost: true } }),
      });
      return () => void (faults.fateOf = fateOf);
    },
    down() {
      const voters = [...platform.objects.values()];
      for (const voter of voters) {
        voter.downUntil = Infinity;
        voter.crash();
      }
      return () => voters.forEach((voter) => (voter.downUntil = 0));
    },
  };
}

/** One isolate of the edge before Node members. It pays for each socket on either side. */
export async function startEdge(run: Run, count: number, costs: Costs): Promise<Deployment> {
  const isolate = run.platform.newIsolate("edge");
  const { urls, platform, putAt, outages, stop } = await startCluster(run, count, costs, isolate);
  const fetch = async (url: string, init: Parameters<FetchLike>[1]): Promise<Response> => {
    if (new Headers(init.headers).has("upgrade")) {
      Processor.of(isolate).spend(costs.edgeDial ?? 0);
      return new Response(null, { webSocket: platform.openSocket(url) } as ResponseInit);
    }
    const body = await (await platform.fetch(url, init)).arrayBuffer();
    return new Response(body, { headers: { "content-length": `${body.byteLength}` } });
  };
  const env = { QUORATE_PEERS: urls.join(), QUORATE_SECRET: SECRET, MEMBER_NETWORK: { fetch } };
  const edge = new Edge(isolate, env);
  const serve = edge.serve.bind(edge);
  edge.serve = (request) => {
    if (request.headers.has("upgrade"))
      isolate.enter(() => Processor.of(isolate).spend(costs.edgeUpgrade ?? 0));
    return serve(request);
  };
  run.platform.edge = () => edge;
  const put = (key: string) => putAt(run.prng.below(count), key);
  const openStore = () => worker.openStore(env, untyped({ functions: FUNCTIONS }));
  const runFunction = (key: string) =>
    edge.withStore(undefined, () => functionsOf<typeof FUNCTIONS>(openStore()).create(key));
  return { ...(await throughEdge(run)), put, runFunction, outages, stop };
}

async function throughEdge(run: Run): Promise<Omit<Deployment, "outages" | "stop">> {
  const { platform, prng } = run;
  const inRequest = (use: (store: Store<string>) => Promise<unknown>) =>
    platform.edge(prng.below(3)).withStore(undefined, use);
  const put = (key: string) => inRequest((store) => store.put(key, "v"));
  await put("first");
  await sleep(2000);
  const shape = { latencyMilliseconds: 10, bytesPerMillisecond: 100_000 };
  const line = new PageLine(run, platform.newIsolate("apps"), shape);
  return {
    inRequest,
    connect: (transport, sdk = connect) =>
      sdk({ edge: "http://localhost", token: SECRET, transport, platform: line.platform }),
    put,
    setLatency: (milliseconds) => void (shape.latencyMilliseconds = milliseconds),
    dials: () => line.dials,
    disconnect: () => line.connections.forEach((connection) => connection.reset()),
  };
}

export const DEPLOYMENTS = {
  members: startMembers,
  voters: startVoters,
  "members behind an edge": startEdge,
};
