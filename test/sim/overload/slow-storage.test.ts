/** Slow storage raises the latency by seconds at an idle store. Clients that sent less would only fail their calls. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { outcomeOf } from "../../support/open-loop.ts";
import { runScenario, type Run } from "../serverless/run.ts";
import { startVoters } from "./deployments.ts";

const NO_COSTS = { call: 0, entry: 0, handshake: 0 };

/** Returns the outcomes of the puts that `play` has started. */
async function outcomesOf(play: (run: Run) => Promise<string[]>): Promise<string[]> {
  let outcomes: string[] = [];
  const { failure } = await runScenario(
    { faultMilliseconds: 0, play: async (run) => void (outcomes = await play(run)) },
    { seed: 1 },
  );
  expect(failure).toBeUndefined();
  return outcomes;
}

/** Starts `count` puts at a fixed rate, `group` at a time, and returns their outcomes. */
async function paced(
  { count, pause, group = 1 }: { count: number; pause: number; group?: number },
  put: (index: number) => Promise<unknown>,
): Promise<string[]> {
  const outcomes: Promise<string>[] = [];
  while (outcomes.length < count) {
    outcomes.push(outcomeOf(put(outcomes.length)));
    if (outcomes.length % group === 0) await sleep(pause);
  }
  return Promise.all(outcomes);
}

function shortenNetwork(run: Run): void {
  run.faults.fateOf = () => ({ request: { milliseconds: 2 }, response: { milliseconds: 2 } });
  run.faults.flushMilliseconds = () => 2;
}

test.for([
  { flush: 300, perSecond: 400, seconds: 20 },
  { flush: 300, perSecond: 500, seconds: 15 },
  { flush: 1000, perSecond: 130, seconds: 30 },
])(
  "at three voters whose flushes take $flush ms, all of $perSecond puts a second succeed",
  async ({ flush, perSecond, seconds }) => {
    const outcomes = await outcomesOf(async (run) => {
      shortenNetwork(run);
      const deployment = await startVoters(run, 3, NO_COSTS);
      const clients = Array.from({ length: 10 }, () => deployment.connect("socket"));
      using _ = { [Symbol.dispose]: () => clients.forEach((client) => client.close()) };
      await Promise.all(clients.map((client) => client.get("k")));
      run.faults.flushMilliseconds = () => flush;
      const load = { count: perSecond * seconds, pause: 100, group: perSecond / 10 };
      return await paced(load, (index) =>
        (clients[index % clients.length] as Store<string>).put(`${index}`, "v"),
      );
    });
    expect(outcomes).toHaveLength(perSecond * seconds);
    expect(new Set(outcomes)).toEqual(new Set(["succeeded"]));
  },
);

const CLIMBING = [200, 400, 700, 1200, 2000, ...Array.from({ length: 20 }, () => 3000)];

test.for([
  { callers: "socket", load: "jumps", flushes: [300, 1000, 2600, 2000, 600, 2400] },
  { callers: "one post each", load: "jumps", flushes: [400, 1200, 2600, 600, 2000, 2400, 1000] },
  { callers: "socket", load: "jumps", flushes: CLIMBING },
  { callers: "one post each", load: "jumps", flushes: CLIMBING },
  { callers: "socket", load: "is steady", flushes: CLIMBING },
  { callers: "one post each", load: "is steady", flushes: CLIMBING },
])(
  "if flushes begin to take $flushes.0, $flushes.1, $flushes.2 ms and more while the load $load, all puts by $callers succeed",
  async ({ callers, load, flushes }) => {
    const outcomes = await outcomesOf(async (run) => {
      const deployment = await startVoters(run, 1, NO_COSTS);
      await using client = deployment.connect("socket");
      const put = async (key: string): Promise<unknown> => {
        if (callers === "socket") return client.put(key, "v");
        await using own = deployment.connect("post");
        return await own.put(key, "v");
      };
      const pause = load === "jumps" ? 300 : 20;
      await paced({ count: 6000 / pause, pause }, () => put("k"));
      let slowFlushes = 0;
      run.faults.flushMilliseconds = () => flushes[slowFlushes++ % flushes.length] as number;
      return await paced({ count: 2000, pause: 20 }, (index) => put(`${index}`));
    });
    expect(new Set(outcomes)).toEqual(new Set(["succeeded"]));
  },
);

test.for([
  { flush: 600, outage: 4000 },
  { flush: 550, outage: 5000 },
])(
  "if flushes take $flush ms, all puts of a job succeed although its voter is soon down for $outage ms",
  async ({ flush, outage }) => {
    const outcomes = await outcomesOf(async (run) => {
      shortenNetwork(run);
      const deployment = await startVoters(run, 1, NO_COSTS);
      await using client = deployment.connect("socket");
      for (let calm = 0; calm < 16; calm += 1) {
        await client.put("k", "v");
        await sleep(500);
      }
      run.faults.flushMilliseconds = () => flush;
      setTimeout(() => setTimeout(deployment.outages.down(), outage), 2000);
      return await paced({ count: 900, pause: 25 }, (index) => client.put(`${index}`, "v"));
    });
    expect(new Set(outcomes)).toEqual(new Set(["succeeded"]));
  },
);
