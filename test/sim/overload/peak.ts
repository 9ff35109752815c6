/** One simulated peak of two and then four times a store's capacity, beside bystanders that hold leases. */
import { assert } from "../../../shared/base/assert.ts";
import type { connect } from "../../../shared/sdk/client/index.ts";
import {
  offerPeak,
  outcomeOf,
  termOf,
  type CallOutcome,
  type PeakFigures,
} from "../../support/open-loop.ts";
import { runScenario, type Run } from "../serverless/run.ts";
import { DEPLOYMENTS, type Deployment } from "./deployments.ts";
import { chargeMembers, type Costs } from "./processor.ts";

const BUSY_CLIENTS = 10;
export const BYSTANDERS = 5;
/** A put's whole cost. It is high, so that a few thousand calls make a peak. */
const PUT_MILLISECONDS = 20;

export interface Setting {
  readonly servers: keyof typeof DEPLOYMENTS;
  readonly count: number;
  /** A few busy clients, a new client for each call, or the deployment's calls without a client. */
  readonly callers: "socket" | "post" | "one post each" | "gRPC" | "openStore";
  /** The share of a put's cost that the server has paid before it can refuse it. */
  readonly readShare: number;
  readonly putMilliseconds?: number;
  /** The busy clients' `connect`, if they are of another release. */
  readonly sdk?: typeof connect;
  /** The timeout of the busy clients' calls, if it isn't the default one. */
  readonly timeoutMilliseconds?: number;
  /** A steady load of functions beside the peak, in calls per second. */
  readonly functionRate?: number;
  /** By default, a handshake costs its member as much as a put. */
  readonly socketCosts?: Omit<Costs, "call" | "entry">;
}

export interface PeakResult extends PeakFigures {
  readonly leasesLost: number;
  readonly elections: number;
  /** The sockets that were opened during the peak. */
  readonly dials: number;
}

export interface CostlyStore extends Deployment {
  /** In puts per second, if they are spread over all servers that take calls. */
  readonly capacity: number;
}

/** Runs `play` on a new store whose work takes time. */
export async function onCostlyStore<Result>(
  {
    servers,
    count,
    readShare,
    socketCosts,
    putMilliseconds = PUT_MILLISECONDS,
  }: Omit<Setting, "callers">,
  seed: number,
  play: (store: CostlyStore) => Promise<Result>,
): Promise<Result> {
  const call = putMilliseconds * readShare;
  const costs = {
    call,
    entry: putMilliseconds - call,
    handshake: putMilliseconds,
    ...socketCosts,
  };
  const capacity = 1000 / (costs.entry + call / (servers === "members" ? count : 1));
  let result: Result | undefined;
  const scenario = {
    faultMilliseconds: 0,
    async play(run: Run) {
      run.undo.push(chargeMembers(costs));
      const store = await DEPLOYMENTS[servers](run, count, costs);
      result = await play({ ...store, capacity });
      store.stop();
    },
  };
  const { failure } = await runScenario(scenario, { seed });
  if (failure !== undefined) throw new Error(`seed ${seed}: ${failure}`);
  return result as Result;
}

/** Starts calls at three times the capacity. Returns a function that stops them, and waits for their outcomes. */
export function overload({ capacity }: CostlyStore, call: () => Promise<unknown>) {
  const outcomes: Promise<string>[] = [];
  const interval = setInterval(() => outcomes.push(outcomeOf(call())), 1000 / (3 * capacity));
  return () => {
    clearInterval(interval);
    return Promise.all(outcomes);
  };
}

/** Starts `rate` functions a second. Returns a function that stops this, and waits for those in flight. */
function startFunctions(store: CostlyStore, rate: number | undefined): () => Promise<unknown> {
  const calls: Promise<unknown>[] = [];
  const start = (): void => {
    assert(store.runFunction !== undefined, "the deployment has functions");
    calls.push(outcomeOf(store.runFunction(`f${calls.length}`)));
  };
  const interval = rate === undefined ? undefined : setInterval(start, 1000 / rate);
  return () => {
    clearInterval(interval);
    return Promise.all(calls);
  };
}

export function simulatePeak(setting: Setting, seed: number): Promise<PeakResult> {
  return onCostlyStore(setting, seed, async (store) => {
    const { callers, timeoutMilliseconds } = setting;
    const observer = store.connect("socket");
    const bystanders = Array.from({ length: BYSTANDERS }, () => store.connect("socket"));
    const leases = await Promise.all(bystanders.map((each) => each.lease(10)));
    const hasClients = callers === "socket" || callers === "post";
    const busy = hasClients
      ? Array.from({ length: BUSY_CLIENTS }, () => store.connect(callers, setting.sdk))
      : [];
    await Promise.all(busy.map((each) => each.get("k")));
    const bounds = timeoutMilliseconds === undefined ? {} : { timeoutMilliseconds };
    const put = async (index: number): Promise<unknown> => {
      const key = `k${index % 100}`;
      if (callers !== "one post each")
        return busy[index % BUSY_CLIENTS]?.put(key, "v", bounds) ?? store.put(key);
      await using client = store.connect("post");
      return await client.put(key, "v");
    };
    const termBefore = await termOf(observer);
    const dialsBefore = store.dials();
    const stopFunctions = startFunctions(store, setting.functionRate);
    const outcomes: Promise<CallOutcome>[] = [];
    const { calls, phases } = await offerPeak(store.capacity, (index, ended) => {
      const outcome = outcomeOf(put(index));
      outcomes.push(outcome);
      void outcome.then(ended);
    });
    await stopFunctions();
    // An ordered client's backlog can outlast the time for which `offerPeak` waits.
    const figures = { calls, phases, succeeded: 0, refused: 0, unknown: 0 };
    for (const outcome of await Promise.all(outcomes)) figures[outcome] += 1;
    const leasesLost = leases.filter(({ signal }) => signal.aborted).length;
    const dials = store.dials() - dialsBefore;
    const elections = (await termOf(observer)) - termBefore;
    for (const each of [observer, ...bystanders, ...busy]) each.close();
    return { ...figures, leasesLost, dials, elections };
  });
}
