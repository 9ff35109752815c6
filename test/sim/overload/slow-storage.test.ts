/** Slow storage raises the latency by seconds at an idle store. Clients that sent less would only fail their calls. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { outcomeOf } from "../../support/open-loop.ts";
import { runScenario } from "../serverless/run.ts";
import { startVoters } from "./deployments.ts";

test.for([
  { flush: 300, perSecond: 400, seconds: 20 },
  { flush: 300, perSecond: 500, seconds: 15 },
  { flush: 1000, perSecond: 130, seconds: 30 },
])(
  "at three voters whose flushes take $flush ms, all of $perSecond puts a second succeed",
  async ({ flush, perSecond, seconds }) => {
    const outcomes: Promise<string>[] = [];
    const { failure } = await runScenario(
      {
        faultMilliseconds: 0,
        async play(run) {
          run.faults.fateOf = () => ({
            request: { milliseconds: 2 },
            response: { milliseconds: 2 },
          });
          run.faults.flushMilliseconds = () => (outcomes.length > 0 ? flush : 2);
          const deployment = await startVoters(run, 3, { call: 0, entry: 0, handshake: 0 });
          const clients = Array.from({ length: 10 }, () => deployment.connect("socket"));
          await Promise.all(clients.map((client) => client.get("k")));
          for (let tenths = 0; tenths < 10 * seconds; tenths += 1) {
            for (let put = 0; put < perSecond / 10; put += 1) {
              const client = clients[outcomes.length % clients.length];
              if (client) outcomes.push(outcomeOf(client.put(`${outcomes.length}`, "v")));
            }
            await sleep(100);
          }
          await Promise.all(outcomes);
          for (const client of clients) client.close();
        },
      },
      { seed: 1 },
    );
    expect(failure).toBeUndefined();
    expect(outcomes).toHaveLength(perSecond * seconds);
    expect(new Set(await Promise.all(outcomes))).toEqual(new Set(["succeeded"]));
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
    const outcomes: Promise<string>[] = [];
    const { failure } = await runScenario(
      {
        faultMilliseconds: 0,
        async play(run) {
          let slowFlushes = 0;
          const deployment = await startVoters(run, 1, { call: 0, entry: 0, handshake: 0 });
          await using client = deployment.connect("socket");
          const put = async (key: string): Promise<unknown> => {
            if (callers === "socket") return client.put(key, "v");
            await using own = deployment.connect("post");
            return await own.put(key, "v");
          };
          const pause = load === "jumps" ? 300 : 20;
          for (let calm = 0; calm < 6000; calm += pause) {
            void outcomeOf(put("k"));
            await sleep(pause);
          }
          run.faults.flushMilliseconds = () => flushes[slowFlushes++ % flushes.length] as number;
          while (outcomes.length < 2000) {
            outcomes.push(outcomeOf(put(`${outcomes.length}`)));
            await sleep(20);
          }
          await Promise.all(outcomes);
        },
      },
      { seed: 1 },
    );
    expect(failure).toBeUndefined();
    expect(new Set(await Promise.all(outcomes))).toEqual(new Set(["succeeded"]));
  },
);

test.for([
  { flush: 600, outage: 4000 },
  { flush: 550, outage: 5000 },
])(
  "if flushes take $flush ms, all puts of a job succeed although its voter is soon down for $outage ms",
  async ({ flush, outage }) => {
    const outcomes: Promise<string>[] = [];
    const { failure } = await runScenario(
      {
        faultMilliseconds: 0,
        async play(run) {
          run.faults.fateOf = () => ({
            request: { milliseconds: 2 },
            response: { milliseconds: 2 },
          });
          run.faults.flushMilliseconds = () => (outcomes.length > 0 ? flush : 2);
          const deployment = await startVoters(run, 1, { call: 0, entry: 0, handshake: 0 });
          await using client = deployment.connect("socket");
          for (let calm = 0; calm < 16; calm += 1) {
            await client.put("k", "v");
            await sleep(500);
          }
          setTimeout(() => setTimeout(deployment.outages.down(), outage), 2000);
          while (outcomes.length < 900) {
            outcomes.push(outcomeOf(client.put(`${outcomes.length}`, "v")));
            await sleep(25);
          }
          await Promise.all(outcomes);
        },
      },
      { seed: 1 },
    );
    expect(failure).toBeUndefined();
    expect(new Set(await Promise.all(outcomes))).toEqual(new Set(["succeeded"]));
  },
);
