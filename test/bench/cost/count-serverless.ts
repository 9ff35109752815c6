/**
 * Counts the uses of a serverless store, and writes `costs.json`. The production Worker runs on the
 * simulated platform, because workerd's clock can't be stopped. Three voters also cover replication.
 *
 * `--against` runs this file beside an older commit's simulator, so only `story.ts` may be loaded from there.
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Store } from "../../../shared/sdk/client/index.ts";
import type { Edge } from "../../sim/serverless/platform/platform.ts";
import type { SimSocket } from "../../sim/serverless/platform/sockets.ts";
import { playStory } from "../../sim/serverless/story.ts";
import type { Costs } from "./counts.ts";
import { countWork } from "./meter.ts";
import { clientUses, fill, get, list, newKey, put, READ_KEY, use, VALUE } from "./uses.ts";
import { type Use, type UseCall, WARM_UP_CALLS } from "./uses.ts";

const LEG = { milliseconds: 1 };
/** The followers finish a write in this pause, so that no call overlaps the next. */
const PAUSE_MILLISECONDS = 10;
/** A simulated call takes several times the CPU of a member's, so fewer are made. */
const CALLS_SHARE = 0.4;
/** These precede all uses, because an isolate probes its clock once, with a long loop, under its first writes. */
const FIRST_PUTS = 150;
/** The simulator's event queue causes most of this file's blocks. */
const EVENT_QUEUE = "shared/base/heap.ts";

const costs: Costs = {};

async function repeat(call: UseCall, count: number): Promise<void> {
  for (let made = 0; made < count; made += 1) {
    await call();
    await sleep(PAUSE_MILLISECONDS);
  }
}

async function countUses(entry: string, uses: readonly Use[]): Promise<void> {
  for (const each of uses) {
    const call = await each.prepare();
    await repeat(call, WARM_UP_CALLS);
    const calls = Math.ceil(each.calls * CALLS_SHARE);
    const cost = await countWork(calls, () => repeat(call, calls), EVENT_QUEUE);
    costs[`serverless ${entry} ${each.name}`] = cost;
  }
}

function workerUses(edge: Edge): Use[] {
  return [
    use("get", () => () => edge.withStore(undefined, get)),
    use("put", () => () => edge.withStore(undefined, put)),
    use("listing", () => () => edge.withStore(undefined, list)),
  ];
}

function httpUses(edge: Edge): Use[] {
  const request = async (method: string, key: string, body?: string): Promise<void> => {
    const response = await edge.fetch(method, `/kv/${key}`, body);
    assert(response.ok, await response.text());
  };
  return [
    use("get", () => () => request("GET", READ_KEY)),
    use("put", () => () => request("PUT", newKey(), VALUE)),
  ];
}

await playStory(async ({ faults, platform, world }) => {
  // With random delays, an unrelated change that draws one more number would shift the counts.
  faults.fateOf = () => ({ request: LEG, response: LEG });
  faults.flushMilliseconds = () => LEG.milliseconds;
  // The trace's checksum would count as the product's work.
  world.note = () => undefined;
  platform.deploy({ QUORATE_VOTERS: "3" });
  const edge = platform.edge(0);
  await edge.withStore(undefined, fill);
  await repeat(() => edge.withStore(undefined, put), FIRST_PUTS);
  await countUses("Worker", workerUses(edge));
  await countUses("HTTP", httpUses(edge));

  const isolate = platform.newIsolate("client");
  const fetch = async (url: string, init: object): Promise<Response> => {
    const response = await edge.serve(new Request(url, init));
    (response as { webSocket?: SimSocket }).webSocket?.attach(world, isolate);
    return response;
  };
  // The client's code runs in that isolate and in the scenario's process, whose clocks have different origins.
  const now = (): number => world.now;
  const { QUORATE_SECRET: token } = platform.envOf(isolate) as { QUORATE_SECRET: string };
  const open = (): Store<string> =>
    connect({ fetcher: { fetch }, transport: "socket", token, platform: { now } });
  const store = open();
  await countUses("link", clientUses(store, open));
  store.close();
});
writeFileSync("costs.json", JSON.stringify(costs));
