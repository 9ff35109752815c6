/** A Worker's request ends when its visitor leaves. Its calls then report nothing to their isolate's window. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { assert } from "../../../shared/base/assert.ts";
import { connect, type ClientPlatform, type Store } from "../../../shared/sdk/client/index.ts";
import {
  currentProcess,
  ProgramProcess,
} from "../../../shared/sdk/testing/simulation/virtual-globals.ts";
import { outcomeOf } from "../../support/open-loop.ts";
import { onCostlyStore } from "./peak.ts";

const MEMBER = { servers: "members", count: 1, readShare: 0.5, putMilliseconds: 12 } as const;

/** Returns a platform with the isolate's clock, on which a request that has ended does no I/O. */
function inIsolate(isolate: ProgramProcess, { fetch }: Partial<ClientPlatform> = {}) {
  assert(fetch !== undefined, "a deployment has its own fetch");
  const stopIfEnded = () => (currentProcess()?.alive ? undefined : new Promise(() => {}));
  return {
    now: () => isolate.now(),
    async fetch(url, init) {
      await stopIfEnded();
      return fetch(url, init).finally(stopIfEnded);
    },
  } satisfies Partial<ClientPlatform>;
}

/** Runs `play` in the isolate of an import that has just been stopped, with so many calls in flight or waiting. */
function afterImport(lanes: number, play: (store: Store<string>) => Promise<Promise<string>[]>) {
  return onCostlyStore(MEMBER, 1, async (deployment) => {
    const isolate = currentProcess();
    assert(isolate instanceof ProgramProcess, "a scenario runs as a program");
    await using store = deployment.connect("post", (given) =>
      connect({ ...given, platform: inIsolate(isolate, given.platform) }),
    );
    await store.put("k", "v");
    const request = new ProgramProcess(isolate.world, { name: "import", clockRate: 1 });
    const importKeys = async (): Promise<void> => {
      for (let index = 0; index < 1000; index += 1) await store.put("k", "v");
    };
    request.enter(() => void Promise.allSettled(Array.from({ length: lanes }, importKeys)));
    await sleep(3000);
    request.kill();
    expect(new Set(await Promise.all(await play(store)))).toEqual(new Set(["succeeded"]));
  });
}

// Ten calls leave the window open until they are stopped. With 150, some are stopped while they wait.
test.for([10, 150])("an import that is stopped with %i calls fails no later call", (lanes) =>
  afterImport(lanes, async (store) => {
    await sleep(1500);
    const outcomes: Promise<string>[] = [];
    for (let index = 0; index < 10; index += 1) {
      outcomes.push(outcomeOf(store.put("later", "v", { timeoutMilliseconds: 5000 })));
      await sleep(500);
    }
    return outcomes;
  }),
);

test("calls that were stopped while they waited fail none of a burst a minute later", () =>
  afterImport(150, async (store) => {
    await sleep(60_000);
    return Array.from({ length: 780 }, () => outcomeOf(store.put("later", "v")));
  }));
