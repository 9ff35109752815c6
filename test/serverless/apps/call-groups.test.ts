/** The calls that one request makes together share one call of the voter, on the strict platform. */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { BEACON_PREFIX } from "../../../worker/upstream/voters/own-region.ts";
import { answered, jsonOf, PATIENT, startServerless, type StrictEdge } from "../../edge/edge.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ENTRY = join(import.meta.dirname, "..", "..", "worker", "apps", "crowd-app.ts");
const VALUES = Array.from({ length: 50 }, (_, at) => `value ${at}`);

describe.each([
  { voters: "1", query: "" },
  { voters: "3", query: "?store=named" },
])("$voters voters $query", ({ voters, query }) => {
  const dataDir = makeTempDir("call-groups");
  let edge: StrictEdge;

  beforeAll(async () => {
    // On a slow machine, hedges would add calls.
    const variables = { ...PATIENT, QUORATE_VOTERS: voters, QUORATE_HEDGE_MS: "off" };
    edge = await startServerless(dataDir, variables, { entry: ENTRY });
    await jsonOf(await answered(() => edge.fetch(`/crowd/puts/50${query}`)));
  });
  afterAll(async () => {
    await edge?.stop();
    removeTempDir(dataDir);
  });

  /** Returns the route's result, and the methods of the link calls that it has made of objects. */
  async function run(route: string): Promise<[result: unknown, methods: string[]]> {
    await edge.platform.clear();
    const result = await jsonOf(await edge.fetch(`/crowd/${route}${query}`));
    const methods = Object.entries((await edge.platform.report()).attempts)
      // While a function waits on timers of its own, the voter asks a beacon for the time.
      .filter(([call]) => !call.includes(`${BEACON_PREFIX}clock:`))
      .flatMap(([call, count]) => Array<string>(count).fill(call.replace(/.* /, "")));
    return [result, methods.filter((method) => /^link|^fetch/.test(method))];
  }

  test("50 gets or 50 puts are one call, and a lone get needs no group", async () => {
    expect(await run("gets/50")).toEqual([VALUES, ["linkGroup"]]);
    expect((await run("puts/50"))[1]).toEqual(["linkGroup"]);
    expect(await run("gets/1")).toEqual([["value 0"], ["link"]]);
  });

  test("different methods share a call, and each gets its own result or error", async () => {
    const results = ["value 0", 1, 1, expect.stringContaining("lease not found")];
    expect(await run("mixed/0")).toEqual([results, ["linkGroup"]]);
  });

  test("a slow function doesn't hold up the calls of its group", async () => {
    expect(await run("besideSlow/10")).toEqual([[10, "released"], ["linkGroup"]]);
  });

  test("large results leave in parts, since one response couldn't carry them", async () => {
    expect((await run("large/40"))[0]).toEqual(Array(40).fill(1_000_000));
  });

  test("the writes of a group whose response is lost apply once", async () => {
    const revision = async (): Promise<number> => {
      const puts = (await run("puts/20"))[0] as { revision: number }[];
      return Math.max(...puts.map((put) => put.revision));
    };
    const before = await revision();
    await edge.platform.set({ faults: [{ kind: "lostResponse", methods: "linkGroup", count: 1 }] });
    expect(await revision()).toBe(before + 20);
    expect((await edge.platform.report()).enforced.faults).toBe(1);
  });
});
