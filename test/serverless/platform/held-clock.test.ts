/** An app's own timers hold back the clock of a voter or of a request. `clock.test.ts` has the long cases. */
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { connect, functionsOf, type Store } from "../../../shared/sdk/client/index.ts";
import type { FunctionDefinition } from "../../../shared/sdk/client/functions/definitions.ts";
import type { LinkRequestOf } from "../../../shared/wire/link.ts";
import { PATIENT, startServerless, type StrictEdge, untilHealthy } from "../../edge/edge.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

type Crunching = {
  definitions: Record<"crunch" | "race", FunctionDefinition<[steps: number], void>>;
};

const entry = join(import.meta.dirname, "..", "..", "worker", "runtime", "timers-app.ts");
const STEPS = 60;
const STEP_MILLISECONDS = 10;

describe.each([true, false])("SQLite's clock is held: %s", (isSqlClockHeld) => {
  const dataDir = makeTempDir("held-clock");
  let edge: StrictEdge;

  beforeAll(async () => {
    const rules = { isSqlClockHeld, timerMilliseconds: STEP_MILLISECONDS };
    edge = await startServerless(dataDir, { ...PATIENT, QUORATE_VOTERS: "1" }, { entry, rules });
    await untilHealthy(edge);
  });
  afterAll(async () => {
    await edge.stop();
    removeTempDir(dataDir);
  });

  function open(transport: "socket" | "post"): Store<string> {
    const store = connect({ edge: edge.url, transport, timeoutMilliseconds: 60_000 });
    onTestFinished(() => store.close());
    return store;
  }

  async function beaconCalls(): Promise<number> {
    const { attempts } = await edge.platform.report();
    const calls = Object.entries(attempts).filter(([name]) => name.startsWith("beacon:clock:"));
    return calls.reduce((sum, [, count]) => sum + count, 0);
  }

  test("the voter reports the kind, and a function without timers needs no beacon", async () => {
    const before = await beaconCalls();
    await functionsOf<Crunching>(open("post")).crunch(0);
    expect(await beaconCalls()).toBe(before);
    const metrics = await (await edge.fetch("/metrics")).text();
    expect(metrics).toContain(`quorate_sql_clock_held ${Number(isSqlClockHeld)}\n`);
  });

  test.each(["socket", "post"] as const)(
    "no call by %s is stamped before it was sent",
    async (transport) => {
      const store = open(transport);
      const progress = { isDone: false };
      const working = functionsOf<Crunching>(open("post"))
        .crunch(STEPS)
        .finally(() => (progress.isDone = true));
      while (!progress.isDone) {
        const sentAt = Date.now();
        expect((await store.status()).timeMilliseconds).toBeGreaterThanOrEqual(sentAt);
        await pause(20);
      }
      await working;
      expect((await beaconCalls()) > 0).toBe(isSqlClockHeld);
    },
  );

  // The strict platform fails the test if an input meets a clock that is held.
  test.runIf(isSqlClockHeld)("many reads that race a timeout shorten no TTL", async () => {
    const store = open("socket");
    await store.status();
    // The doubt of the tests before must have ended.
    await pause(2500);
    const before = await beaconCalls();
    const progress = { isDone: false };
    const working = functionsOf<Crunching>(open("post"))
      .race(200)
      .finally(() => (progress.isDone = true));
    while (!progress.isDone) {
      await store.put("session", "", { ttl: 7 });
      await pause(20);
    }
    await working;
    expect(await beaconCalls()).toBeGreaterThan(before);
  });

  test("a function's own TTL counts from its commit", async () => {
    const store = open("post");
    const sentAt = Date.now();
    await functionsOf<Crunching>(store).crunch(STEPS);
    // The client has no public way to read an expiry, so this repeats a get with the link's option.
    const calls = vi.spyOn(store.scope.client, "call");
    await store.get("crunched");
    const read = calls.mock.lastCall?.[0] as LinkRequestOf<"range">;
    const { expiries } = await store.scope.client.call({
      ...read,
      op: { ...read.op, withExpiries: true },
    });
    expect(expiries?.[0]).toBeGreaterThanOrEqual(sentAt + (STEPS - 1) * STEP_MILLISECONDS + 60_000);
  });

  test.runIf(isSqlClockHeld)(
    "a request's clock stands still in its timers, until it confirms its lock",
    async () => {
      const response = await edge.fetch("/compute");
      expect(await response.json()).toEqual({ duringWork: 0, hasCaughtUp: true });
    },
  );
});
