/** New clients each make one call at once, through an edge whose dials to a voter are slow or lost. */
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
