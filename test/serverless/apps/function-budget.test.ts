/** What one careless caller's functions can cost the others, in a voter and at an edge in front of a member. */
import { join } from "node:path";
import { SignJWT } from "jose";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { LiveFunction, connect, functionsOf } from "../../../shared/sdk/client/index.ts";
import type { ConnectOptions } from "../../../shared/sdk/client/index.ts";
import { PATIENT, problemOf, startEvictable, startServerless, type Edge } from "../../edge/edge.ts";
import { SIX_MEGABYTES, fillGreedy, type greedy } from "../../support/greedy-functions.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const entry = join(import.meta.dirname, "..", "..", "worker", "apps", "greedy-app.ts");
const SECRET = "the secret of the greedy edge";
const KEY = Buffer.from("a key of at least thirty-two bytes");
const RATE = 20;
const variables = {
  ...PATIENT,
  QUORATE_SECRET: SECRET,
  QUORATE_RATE_PER_SECOND: `${RATE}`,
  QUORATE_JWT_KEYS: JSON.stringify({ kty: "oct", k: KEY.toString("base64url") }),
};
const WAIT = { timeout: 120_000, interval: 100 };

function tokenOf(sub: string): Promise<string> {
  const quorate = { functions: ["listAll", "repeat", "saveTask", "wait"] };
  const jwt = new SignJWT({ sub, quorate }).setProtectedHeader({ alg: "HS256" });
  return jwt.setExpirationTime("1h").sign(KEY);
}

describe.each(["in a voter", "at an edge"])("functions %s", (place) => {
  const dataDir = makeTempDir("function-budget");
  let cluster: Awaited<ReturnType<typeof startQuorate>> | undefined;
  let edge: Edge;

  beforeAll(async () => {
    if (place === "in a voter") {
      edge = await startServerless(dataDir, { ...variables, QUORATE_VOTERS: "1" }, { entry });
      return;
    }
    cluster = await startQuorate();
    const peers = [`http://${cluster.addresses[0]}`];
    edge = await startEvictable({ peers, dataDir, variables, entry });
  });
  afterAll(async () => {
    await edge?.stop();
    await cluster?.stop();
    removeTempDir(dataDir);
  });

  function open(options: ConnectOptions = {}) {
    const store = connect({
      edge: edge.url,
      token: SECRET,
      timeoutMilliseconds: 60_000,
      ...options,
    });
    onTestFinished(() => store.close());
    return store;
  }
  const apiOf = async (subject: string, options: ConnectOptions = {}) =>
    functionsOf<typeof greedy>(open({ token: await tokenOf(subject), ...options }));
  const post = async (subject: string, name: string, args: unknown[], signal?: AbortSignal) => {
    const headers = { authorization: `Bearer ${await tokenOf(subject)}` };
    const init = { method: "POST", headers, body: JSON.stringify(args), signal: signal ?? null };
    return edge.fetch(`/functions/${name}`, init);
  };

  test("a record with 10 000 tags is refused, by socket, POST and HTTP", async () => {
    const task = { owner: "ada", tags: Array.from({ length: 10_000 }, (_, at) => `t${at}`) };
    for (const transport of ["socket", "post"] as const) {
      const api = await apiOf("tagger", { transport });
      await expect(api.saveTask(task)).rejects.toThrow("10001 index keys");
    }
    const { title } = await problemOf(await post("tagger", "saveTask", [task]), 413);
    expect(title).toContain("10001 index keys");
  });

  test("calls that read 6 MB each all finish, whichever socket or request they come by", async () => {
    await fillGreedy(open());
    const calls = Array.from({ length: 12 }, async (_, caller) => {
      const transport = caller % 2 === 0 ? "socket" : "post";
      return (await apiOf(`reader-${caller % 3}`, { transport })).listAll(SIX_MEGABYTES);
    });
    expect(await Promise.all(calls)).toEqual(Array(12).fill(1500));
  });

  test("40 live results of 900 KB all arrive on one socket, which stays open", async () => {
    const staff = open();
    await staff.put("large", "a");
    let sockets = 0;
    const openSocket = (url: string) => {
      sockets += 1;
      return new WebSocket(url) as never;
    };
    const { repeat } = await apiOf("viewer", { platform: { openSocket } });
    const views = Array.from(
      { length: 40 },
      (_, view) => new LiveFunction(repeat, "large", 1000, view),
    );
    await Promise.all(views.map(({ ready }) => ready));
    await staff.put("large", "b".repeat(900));
    const lengths = () => new Set(views.map(({ current }) => current.value?.length));
    await expect.poll(lengths, WAIT).toEqual(new Set([900_000]));
    expect(sockets).toBe(1);
  });

  test("reruns count against their viewer's rate, and leave it its calls", async () => {
    const staff = open();
    const api = await apiOf("hasty");
    const views = Array.from(
      { length: 60 },
      (_, view) => new LiveFunction(api.repeat, "rated", 1, view),
    );
    await Promise.all(views.map(({ ready }) => ready));
    const began = performance.now();
    for (const value of ["a", "b", "c"]) {
      await staff.put("rated", value);
      await expect
        .poll(() => views.every(({ current }) => current.value === value), WAIT)
        .toBe(true);
      expect((await post("hasty", "wait", [0])).status).toBe(200);
    }
    // The third round waits until the runs of the first two are paid, beyond a burst of twice the rate.
    expect(performance.now() - began).toBeGreaterThan((0.9 * (2 * 60 - 2 * RATE) * 1000) / RATE);
  });

  // Its calls go on waiting after the test, so it is the last.
  test("a caller's waiting calls of 1 MiB leave room for another's", async () => {
    const ballast = "x".repeat(1_048_000);
    const done = new AbortController();
    onTestFinished(() => done.abort());
    const api = await apiOf("greedy");
    for (let call = 0; call < 6; call += 1) api.wait(55_000, ballast).catch(() => undefined);
    const isRefused = async (): Promise<boolean> => {
      const probe = functionsOf<typeof greedy>(open({ token: await tokenOf("greedy") }), {
        timeoutMilliseconds: 1500,
      });
      return probe.wait(0, ballast).then(
        () => false,
        (error: Error) => /too many functions/.test(error.message),
      );
    };
    await expect.poll(isRefused, WAIT).toBe(true);
    expect((await post("modest", "wait", [0, ballast], done.signal)).status).toBe(200);
  });
});
