/** What `--against` measures: each kind of deployment with default settings, and the loads that it gets. */
import { runLoad } from "../load/load.ts";
import { usageOfAll } from "../process-usage.ts";
import { BenchWorker, type Operation } from "../serverless/serverless-worker.ts";
import { startCheckout, type Server } from "../comparison/sides.ts";
import type { Checkout } from "./checkout.ts";
import { functionsFor, prepare, USES, type Use } from "./uses.ts";

const CALLERS = [1, 5, 20, 200];
const GRPC_CONNECTIONS_MAX = 10;
const WAKES_PER_TURN = 3;

export interface Deployment {
  readonly name: string;
  /** The number of Node members, if it has any. */
  readonly members?: number;
  /** The number of voters in Durable Objects, if it has any. */
  readonly voters?: number;
  readonly hasWorker: boolean;
  readonly loads: readonly Load[];
}

export interface Running {
  readonly checkout: Checkout;
  readonly server: Server | undefined;
  readonly worker: BenchWorker | undefined;
}

export interface Turn {
  readonly steps: number;
  readonly seconds: number;
  /** The CPU time of the members and of workerd. */
  readonly cpuSeconds: number;
}

export interface Load {
  readonly name: string;
  /** Returns false for a commit that lacks the feature. */
  readonly isOffered?: (checkout: Checkout) => boolean;
  readonly run: (running: Running, milliseconds: number) => Promise<Turn>;
}

function connect({ checkout: { client }, server, worker }: Running) {
  if (worker !== undefined) return client.connect({ edge: worker.url });
  return client.connect({ endpoints: [`http://${server?.addresses[0]}`] });
}

/** Starts a deployment on new data. The stack stops it. */
export async function start(
  { members, voters, hasWorker }: Deployment,
  checkout: Checkout,
  stack: AsyncDisposableStack,
): Promise<Running> {
  const server =
    members === undefined ? undefined : await startCheckout(checkout.executable, members);
  stack.defer(() => server?.stop());
  const peers = server?.addresses.map((address) => `http://${address}`);
  const subject = { voters, peers, metered: false, script: checkout.script };
  const worker = hasWorker ? stack.use(await BenchWorker.start(subject)) : undefined;
  const running = { checkout, server, worker };
  await using store = connect(running);
  await prepare(store);
  return running;
}

function cpuSecondsOf({ server, worker }: Running): number {
  return usageOfAll(server?.pids ?? []).cpuSeconds + (worker?.cpuSeconds ?? 0);
}

/** Times callers, each of which resolves with its number of steps. */
async function timed(running: Running, startCallers: () => Promise<number>[]): Promise<Turn> {
  const cpuBefore = cpuSecondsOf(running);
  const began = performance.now();
  const steps = (await Promise.all(startCallers())).reduce((sum, each) => sum + each);
  const seconds = (performance.now() - began) / 1000;
  return { steps, seconds, cpuSeconds: cpuSecondsOf(running) - cpuBefore };
}

export function sumOf(turns: readonly Turn[]): Turn {
  const sum = (field: keyof Turn): number => turns.reduce((total, turn) => total + turn[field], 0);
  return { steps: sum("steps"), seconds: sum("seconds"), cpuSeconds: sum("cpuSeconds") };
}

/** Each caller is a request of its own, since the calls of one request would travel together. */
function byOpenStore(use: Use, callers = 1): Load {
  return {
    name: `openStore ${use} x${callers}`,
    isOffered: ({ client }) => use !== "function" || functionsFor(client) !== undefined,
    run(running, milliseconds) {
      const worker = running.worker as BenchWorker;
      const caller = async (number: number): Promise<number> =>
        Number(await worker.get(`/uses/${use}/${number}/${milliseconds}`));
      return timed(running, () => Array.from({ length: callers }, (_, number) => caller(number)));
    },
  };
}

/** Each caller has a socket of its own, which opens before the turn. */
function bySocket(use: Use, callers = 1): Load {
  return {
    name: `socket ${use} x${callers}`,
    async run(running, milliseconds) {
      await using stack = new AsyncDisposableStack();
      const { client } = running.checkout;
      const stores = Array.from({ length: callers }, () => stack.use(connect(running)));
      await Promise.all(stores.map((store) => store.get("absent")));
      return await timed(running, () =>
        stores.map((store, number) => USES[use]({ client, store, number, milliseconds })),
      );
    },
  };
}

function byHttp(operation: Operation, callers: number): Load {
  return {
    name: `HTTP ${operation} x${callers}`,
    run(running, milliseconds) {
      const worker = running.worker as BenchWorker;
      const load = { requests: Infinity, callers, milliseconds };
      return timed(running, () => [worker.load(operation, load).then(({ sent }) => sent)]);
    },
  };
}

function byGrpc(operation: Operation, clients: number): Load {
  const preloaded = new WeakSet<Running>();
  return {
    name: `gRPC ${operation} x${clients}`,
    async run(running, milliseconds) {
      const marks: Turn[] = [];
      const { windows, errors, firstError } = await runLoad({
        addresses: (running.server as Server).addresses,
        clients,
        connections: Math.min(GRPC_CONNECTIONS_MAX, clients),
        workload: operation === "get" ? "range" : "put",
        seed: 1,
        isPreloaded: preloaded.has(running),
        windows: [{ waitMilliseconds: 0, measureMilliseconds: milliseconds }],
        onWindow: () =>
          marks.push({
            steps: 0,
            seconds: performance.now() / 1000,
            cpuSeconds: cpuSecondsOf(running),
          }),
      });
      if (errors > 0) throw new Error(`${errors} calls failed, the first with: ${firstError}`);
      preloaded.add(running);
      const [begin, end] = marks as [Turn, Turn];
      return {
        steps: windows[0]?.calls ?? 0,
        seconds: end.seconds - begin.seconds,
        cpuSeconds: end.cpuSeconds - begin.cpuSeconds,
      };
    },
  };
}

/** A step is the first get after an eviction. */
const WAKE: Load = {
  name: "HTTP wake x1",
  async run(running) {
    const worker = running.worker as BenchWorker;
    const get = () => worker.load("get", { requests: 1, callers: 1 });
    // workerd evicts an idle voter by itself, and then refuses to evict it again.
    await get();
    const wakes: Turn[] = [];
    while (wakes.length < WAKES_PER_TURN) {
      await worker.evict();
      wakes.push({ ...(await get()), steps: 1 });
    }
    return sumOf(wakes);
  },
};

function loops(route: (operation: Operation, callers: number) => Load, counts = CALLERS): Load[] {
  return counts.flatMap((callers) => [route("get", callers), route("put", callers)]);
}

const SERVERLESS = [
  ...loops(byOpenStore),
  ...(["list", "lock", "function"] as const).map((use) => byOpenStore(use)),
  ...loops(byHttp),
  bySocket("watch"),
  ...loops(bySocket),
];
const ONE_SOCKET = (["get", "put", "list", "lock", "watch"] as const).map((use) => bySocket(use));

export const DEPLOYMENTS: readonly Deployment[] = [
  // The wake comes first, while both sides hold the same data.
  { name: "1 voter", voters: 1, hasWorker: true, loads: [WAKE, ...SERVERLESS] },
  { name: "3 voters", voters: 3, hasWorker: true, loads: SERVERLESS },
  { name: "edge", members: 1, hasWorker: true, loads: [...loops(byHttp, [1, 20]), ...ONE_SOCKET] },
  { name: "1 member", members: 1, hasWorker: false, loads: [...loops(byGrpc), ...ONE_SOCKET] },
  { name: "3 members", members: 3, hasWorker: false, loads: loops(byGrpc, [1, 200]) },
];
