/** New clients each make one call at once, and the dials of their edge are slow, lost, or reach a partitioned voter. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { runScenario, type Run } from "../serverless/run.ts";
import { startVoters } from "./deployments.ts";

/** A lost dial fails only after the edge and the call have given up. */
const LOST = { milliseconds: 30_000, isLost: true };

/** Loses every `interval`th dial for so long. */
function loseDials({ faults, world }: Run, interval: number, milliseconds: number): void {
  const until = world.now + milliseconds;
  const fateOf = faults.fateOf.bind(faults);
  let dials = 0;
  faults.fateOf = (call) => {
    const fate = fateOf(call);
    if (call.method !== "fetch" || world.now >= until) return fate;
    dials += 1;
    return dials % interval === 0 ? { ...fate, request: LOST } : fate;
  };
}

test.for([
  { voters: 1, writers: 0, clients: 150, handshake: 20, interval: 1, loss: 0 },
  { voters: 1, writers: 0, clients: 400, handshake: 15, interval: 1, loss: 0 },
  { voters: 1, writers: 0, clients: 300, handshake: 8, interval: 1, loss: 500 },
  { voters: 1, writers: 0, clients: 300, handshake: 1, interval: 1, loss: 7000 },
  { voters: 1, writers: 0, clients: 100, handshake: 1, interval: 1, loss: 8300 },
  { voters: 1, writers: 0, clients: 600, handshake: 5, interval: 10, loss: 500 },
  // The writers' sockets hear the voter that loses the dials.
  { voters: 3, writers: 9, clients: 100, handshake: 1, interval: 1, loss: 500 },
  // These dials silence whichever voter gets them.
  { voters: 3, writers: 0, clients: 150, handshake: 30, interval: 1, loss: 0 },
])(
  "$clients calls succeed on one socket each, if a dial takes $handshake ms and 1 in $interval is lost for $loss ms",
  async ({ voters, writers, clients, handshake, interval, loss }) => {
    const figures = { succeeded: 0, dials: 0 };
    const play = async (run: Run): Promise<void> => {
      const voter = await startVoters(run, voters, { call: 1, entry: 1, handshake });
      const busy = Array.from({ length: writers }, () => voter.connect("socket"));
      const write = () => Promise.allSettled(busy.map((store) => store.put("other", "v")));
      await write();
      const writing = setInterval(() => void write(), 200);
      loseDials(run, interval, loss);
      const stores = Array.from({ length: clients }, () => voter.connect("socket"));
      const outcomes = await Promise.allSettled(stores.map((store) => store.get("k")));
      figures.succeeded = outcomes.filter(({ status }) => status === "fulfilled").length;
      figures.dials = voter.dials() - writers;
      clearInterval(writing);
      for (const store of [...stores, ...busy]) store.close();
      await sleep(LOST.milliseconds);
    };
    const { failure } = await runScenario({ faultMilliseconds: 0, play }, { seed: 1 });
    expect(failure).toBeUndefined();
    expect(figures).toEqual({ succeeded: clients, dials: clients });
  },
);

/** Cuts the voter that the edge tries first off from the others, and delays all dials. Returns the end of both. */
function partitionFirstVoter({ faults, platform }: Run, dial: number, loss: number): () => void {
  const [first] = [...platform.objects.keys()].sort();
  const fateOf = faults.fateOf.bind(faults);
  faults.fateOf = (call) => {
    const { from, to, method } = call;
    const fate = fateOf(call);
    if (!platform.objects.has(from.name))
      return method === "fetch" ? { ...fate, request: { milliseconds: dial } } : fate;
    const isCut = from.name === first || to.name === first;
    return isCut ? { ...fate, request: { milliseconds: loss, isLost: true } } : fate;
  };
  return () => void (faults.fateOf = fateOf);
}

test.for([
  { dial: 200, loss: 5 },
  { dial: 1800, loss: 5 },
  // The other voters notice only after an election timeout, so the first hedges wait too.
  { dial: 1800, loss: 20_000 },
])(
  "a crowd's gets leave a partitioned voter, if a dial takes $dial ms and its messages fail after $loss ms",
  async ({ dial, loss }) => {
    const clients = 300;
    const figures = { succeeded: 0, dials: 0 };
    const play = async (run: Run): Promise<void> => {
      const voters = await startVoters(run, 3, { call: 1, entry: 1, handshake: 0 });
      const heal = partitionFirstVoter(run, dial, loss);
      const stores = Array.from({ length: clients }, () => voters.connect("socket"));
      const outcomes = await Promise.allSettled(stores.map((store) => store.get("k")));
      figures.succeeded = outcomes.filter(({ status }) => status === "fulfilled").length;
      figures.dials = voters.dials();
      for (const store of stores) store.close();
      heal();
      await sleep(LOST.milliseconds);
    };
    const { failure } = await runScenario({ faultMilliseconds: 0, play }, { seed: 1 });
    expect(failure).toBeUndefined();
    expect(figures).toEqual({ succeeded: clients, dials: clients });
  },
);
