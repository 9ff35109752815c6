/**
 * A serverless store sleeps, in local workerd with the production Worker. The evictions are real:
 * workerd refuses one while the object has a timer or a socket that can't hibernate.
 *
 * @module-tag long
 */
import { setTimeout as pause } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { WORKER_NAME } from "../../../node-runner/cli/dev/edge.ts";
import { connect, type Store } from "../../../shared/sdk/client/index.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import {
  jsonOf,
  PATIENT,
  startServerless,
  type StrictEdge,
  untilHealthy,
} from "../../edge/edge.ts";
import { BULK_TIMEOUT_MILLISECONDS } from "../../../shared/transport/failure-detector.ts";

describe.each([1, 3])("a store of %i voters", (voters) => {
  const dataDir = makeTempDir("sleep");
  let edge: StrictEdge;
  let store: Store<string>;

  beforeAll(async () => {
    edge = await startServerless(dataDir, { ...PATIENT, QUORATE_VOTERS: String(voters) });
    await untilHealthy(edge);
    store = connect({ edge: edge.url, timeoutMilliseconds: 30_000 });
  });

  afterAll(async () => {
    store?.close();
    await edge?.stop();
    removeTempDir(dataDir);
  });

  const meter = () => edge.platform.report();
  const statusOf = async (key: string): Promise<number> => (await edge.fetch(`/kv/${key}`)).status;

  async function grant(ttl: number): Promise<string> {
    const response = await edge.fetch("/lease", { method: "POST", body: JSON.stringify({ ttl }) });
    return (await jsonOf<{ id: string }>(response, 201)).id;
  }

  async function evictAll(): Promise<void> {
    for (let number = 0; number < voters; number += 1) {
      const how = { name: `quorate/${number}`, webSockets: "hibernate" } as const;
      await edge.runtime.unsafeEvictDurableObject(WORKER_NAME, "PeerObject", how);
    }
  }

  /** Collects a watch's events in the background. */
  async function watched(prefix: string): Promise<{ seen: string[]; close: () => void }> {
    const watch = store.watch({ prefix });
    const seen: string[] = [];
    await watch.ready;
    void (async () => {
      for await (const { type, key } of watch) seen.push(`${type} ${key}`);
    })();
    return { seen, close: () => watch.close() };
  }

  test("watches miss nothing over evictions, and keep their sockets", async () => {
    const socket = await watched("w/");
    const stream = await edge.fetch("/watch?prefix=w/");
    const { starts } = await meter();
    for (const key of ["w/1", "w/2", "w/3"]) {
      await evictAll();
      await jsonOf(await edge.fetch(`/kv/${key}`, { method: "PUT", body: "x" }));
    }
    await expect.poll(() => socket.seen).toEqual(["put w/1", "put w/2", "put w/3"]);
    expect((await meter()).starts).toBeGreaterThanOrEqual(starts + 3);
    let text = "";
    for await (const chunk of stream.body?.pipeThrough(new TextDecoderStream()) ?? []) {
      text += chunk;
      if (text.includes("w/3")) break;
    }
    expect(text.match(/w\/\d/g)).toEqual(["w/1", "w/2", "w/3"]);
    socket.close();
  });

  test("the alarm expires a key and an abandoned lease, although evictions keep coming", async () => {
    const { seen, close } = await watched("e/");
    const sent = Date.now();
    await store.put("e/ttl", "x", { ttl: 18 });
    const id = await grant(20);
    await jsonOf(await edge.fetch(`/kv/e/leased?lease=${id}`, { method: "PUT", body: "x" }));
    const granted = Date.now();
    // A deadline within ten seconds keeps the store awake.
    while (Date.now() < sent + 5000) {
      await evictAll();
      expect([await statusOf("e/ttl"), await statusOf("e/leased")]).toEqual([200, 200]);
    }
    const left = await store.secondsLeft("e/leased");
    expect(left).toBeLessThanOrEqual(17 + (granted - sent) / 1000);
    expect(await store.secondsLeft("e/ttl")).toBeLessThanOrEqual(15 + (granted - sent) / 1000);
    await evictAll();
    await expect.poll(() => seen.length, { timeout: 40_000, interval: 20 }).toBeGreaterThan(2);
    expect(Date.now() - sent).toBeGreaterThanOrEqual(18_000);
    await expect.poll(() => seen.slice(2).toSorted()).toEqual(["delete e/leased", "delete e/ttl"]);
    close();
  });

  // Three voters with a watcher check on each other every five minutes, which may fall into the test.
  if (voters > 1) return;

  test("with open watches and a long lease it writes nothing and gets no call", async () => {
    const { seen, close } = await watched("i/");
    const stream = await edge.fetch("/watch?prefix=i/", { signal: AbortSignal.timeout(120_000) });
    await grant(3600);
    await evictAll();
    const before = await meter();
    // Long enough for the clients to check their idle links.
    await pause(BULK_TIMEOUT_MILLISECONDS + 3000);
    expect(await meter()).toEqual(before);
    await store.put("i/1", "x");
    await expect.poll(() => seen).toEqual(["put i/1"]);
    await stream.body?.cancel();
    close();
  });
});
