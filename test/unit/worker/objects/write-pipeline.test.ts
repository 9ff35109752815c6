/** A socket's writes at a regional relay, when a batch is lost or too large. */
import { expect, onTestFinished, test } from "vitest";
import { putOp } from "../../../../shared/sdk/client/data/operations.ts";
import type { Endpoint } from "../../../../shared/transport/platform.ts";
import { unaryCall } from "../../../../shared/transport/unary-call.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { WritePipeline } from "../../../../worker/objects/relay/write-pipeline.ts";
import { failureOf } from "../../../support/failure-of.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const MEBIBYTE = "x".repeat(1024 * 1024);
const HOW = {
  greeting: { role: "edge", token: "" },
  timeoutMilliseconds: 30_000,
  requireLeader: true,
  write: true,
  heard: () => undefined,
} as const;

async function start() {
  const cluster = await startTestCluster();
  onTestFinished(() => cluster.stop());
  const store = cluster.connect();
  const member = store.scope.core.dialer?.endpoints.ring.current as Endpoint;
  const pipeline = new WritePipeline();
  const put = (key: string, value: string, endpoint = member) => {
    const request = {
      method: "put",
      op: putOp(store.view, key, value, { previous: true }),
    } as const;
    return pipeline.send((inOrder) => unaryCall<"put">(inOrder(endpoint), { request }, HOW));
  };
  return { store, member, put };
}

test("no write passes a lost one, which its client will send again", async () => {
  const { store, member, put } = await start();
  const broken = { ...member, link: () => Promise.reject(new Error("the connection broke")) };
  expect(await failureOf(put("a", "old", broken))).toMatchObject({ outcome: "unknown" });
  expect(await failureOf(put("a", "new"))).toMatchObject({
    status: "unavailable",
    outcome: "none",
  });
  expect(await store.get("a")).toBeUndefined();
});

test("writes whose responses don't fit together all succeed", async () => {
  const { store, put } = await start();
  const keys = Array.from({ length: 20 }, (_, key) => `${key}`);
  await store.putMany(keys.map((key) => [key, MEBIBYTE]));
  const responses = await Promise.all(keys.map((key) => put(key, "")));
  for (const { previous } of responses) expect(previous?.value.length).toBe(MEBIBYTE.length);
});

test("a write whose response doesn't fit is never applied after a later one", async () => {
  const { store, put } = await start();
  const keys = Array.from({ length: 20 }, (_, key) => `${key}`);
  await store.putMany(keys.map((key) => [key, MEBIBYTE]));
  const results = await Promise.allSettled([...keys, "small"].map((key) => put(key, "")));
  const revisions = results.flatMap((each) =>
    each.status === "fulfilled" ? each.value.header.revision : [],
  );
  expect(results.at(-1)?.status).toBe("fulfilled");
  expect(revisions).toEqual(revisions.toSorted((a, b) => a - b));
});

test("a socket with too much waiting gets backpressure, until that has left", async () => {
  const { put } = await start();
  const waiting = ["a", "b", "c", "d"].map((key) => put(key, MEBIBYTE));
  expect(await failureOf(put("e", ""))).toMatchObject({ code: "requestTooManyRequests" });
  await Promise.all(waiting);
  await put("e", "");
});
