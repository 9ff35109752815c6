/** Clients that are made for each request share their failover, and return to the preferred endpoint. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { connect } from "../../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import type { FetchLike } from "../../../../shared/transport/platform.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

test("one client in a minute waits for a silent endpoint, and all return once it responds", async () => {
  await using cluster = await startTestCluster({ members: 3 });
  let isSilent = true;
  let attempts = 0;
  const fetch: FetchLike = (url, init) => {
    const isFirst = url.startsWith("http://a");
    if (isFirst) attempts += 1;
    return isFirst && isSilent ? new Promise(() => undefined) : cluster.member(0).fetch(init);
  };
  const attemptsOfFive = async (share: boolean | undefined): Promise<number> => {
    attempts = 0;
    for (let user = 0; user < 5; user += 1) {
      const endpoints = "http://a,http://b,http://c";
      await connect({
        endpoints,
        token: `${user}`,
        transport: "post",
        platform: { fetch },
        share,
      }).get("k");
    }
    return attempts;
  };
  expect(await attemptsOfFive(true)).toBe(1);
  expect(await attemptsOfFive(undefined)).toBe(5);
  await sleep(60_000);
  expect(await attemptsOfFive(true)).toBe(1);
  isSilent = false;
  expect(await attemptsOfFive(true)).toBe(0);
  await sleep(60_000);
  expect(await attemptsOfFive(true)).toBe(5);
});

test.for([
  { other: "is silent", respond: () => new Promise<Response>(() => undefined) },
  { other: "refuses them", respond: () => Promise.resolve(new Response("", { status: 401 })) },
])("one lost request moves no new clients to an endpoint that $other", async ({ respond }) => {
  await using cluster = await startTestCluster({ members: 3 });
  let losses = 1;
  const fetch: FetchLike = (url, init) => {
    if (url.startsWith("http://b")) return respond();
    return losses-- > 0 ? Promise.reject(new Error("reset")) : cluster.member(0).fetch(init);
  };
  const get = (): Promise<unknown> => {
    const aborter = new AbortController();
    void sleep(2000).then(() => aborter.abort());
    const endpoints = "http://a,http://b";
    const store = connect({ endpoints, transport: "post", platform: { fetch }, share: true });
    return store.get("k", { signal: aborter.signal });
  };
  await expect(get()).rejects.toThrow();
  await expect(get()).resolves.toBeUndefined();
});

test("new clients return to the first endpoint if their own goes silent, although they give up before a failover", async () => {
  await using cluster = await startTestCluster({ members: 3 });
  let working = "http://b";
  let attemptsAtFirst = 0;
  const fetch: FetchLike = (url, init) => {
    if (url.startsWith("http://a")) attemptsAtFirst += 1;
    if (url.startsWith(working)) return cluster.member(0).fetch(init);
    if (url.startsWith("http://a")) return Promise.reject(new Error("refused"));
    return new Promise(() => undefined);
  };
  const get = (): Promise<unknown> => {
    const aborter = new AbortController();
    void sleep(1000).then(() => aborter.abort());
    const endpoints = "http://a,http://b";
    const store = connect({ endpoints, transport: "post", platform: { fetch }, share: true });
    return store.get("k", { signal: aborter.signal });
  };
  for (let count = 0; count < 5; count += 1) await get().then(() => sleep(2000));
  expect(attemptsAtFirst).toBe(1);
  working = "http://a";
  await expect(get()).rejects.toThrow();
  await expect(get()).resolves.toBeUndefined();
  await expect(get()).resolves.toBeUndefined();
});
