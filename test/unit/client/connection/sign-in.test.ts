/** `Store.signIn`: after a change of user, nothing runs with the previous user's credentials. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { connect, LiveValue, Mutex } from "../../../../shared/sdk/client/index.ts";
import { replicate } from "../../../../shared/sdk/replica/index.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import type { TestCluster } from "../../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const ANN = { user: "ann", password: "a" };
const BOB = { user: "bob", password: "b" };
let cluster: TestCluster;

beforeAll(async () => {
  const users = {
    ann: { password: "a", read: ["ann/", "both/"], write: ["ann/", "both/"] },
    bob: { password: "b", read: ["bob/", "both/"], write: ["bob/", "both/"] },
  };
  cluster = await startTestCluster({ users });
});
afterAll(() => cluster.stop());

describe.each(["socket", "post"] as const)("over %s", (transport) => {
  test("all views get the new user's permissions and lose the old ones", async () => {
    const store = cluster.connect({ ...ANN, transport });
    const anns = store.namespace("ann/");
    await anns.put("secret", "1");
    store.signIn(BOB);
    await expect(anns.get("secret")).rejects.toMatchObject({ code: "permissionDenied" });
    await store.put("bob/own", "2");
    store.signIn({});
    await expect(store.get("bob/own")).rejects.toMatchObject({ status: "unauthenticated" });
  });

  test("the previous user's watches, live values and locks end", async () => {
    const store = cluster.connect({ ...ANN, transport });
    const watch = store.watch("both/key");
    const live = new LiveValue(store, "both/key");
    const lock = await new Mutex(store, `both/${transport}`).lock();
    await Promise.all([watch.ready, live.ready]);
    const before = live.current;
    store.signIn(BOB);
    expect(lock.signal.aborted).toBe(true);
    await store.put("both/key", transport);
    for await (const event of watch) expect.unreachable(event.key);
    for await (const value of live) expect(value).toBe(before);
    await expect.poll(() => cluster.member(0).watches).toBe(0);
  });

  test("a write that was not sent yet is cancelled, not sent as the new user", async () => {
    const store = cluster.connect({ ...ANN, transport });
    cluster.member(0).cutClients();
    const write = store.put(`bob/from-ann-${transport}`, "1");
    store.signIn(BOB);
    await expect(write).rejects.toMatchObject({ outcome: "none" });
    expect(await store.get(`bob/from-ann-${transport}`)).toBeUndefined();
  });
});

test("without credentials it calls the token function again", async () => {
  await using open = await startTestCluster();
  let calls = 0;
  const store = open.connect({ token: () => `token ${(calls += 1)}` });
  await store.get("a");
  store.signIn();
  expect(store.connection.state).toBe("idle");
  await store.get("a");
  expect(calls).toBe(2);
});

test.for([
  { end: "signIn", tokens: ["ann"] },
  { end: "close", tokens: ["ann", "next"] },
] as const)("a POST that is rejected after $end is sent with $tokens", async ({ end, tokens }) => {
  let token = "ann";
  const sent: (string | null)[] = [];
  const store = connect({
    endpoints: ["http://a.invalid"],
    transport: "post",
    token: () => token,
    platform: {
      fetch(_url, init) {
        sent.push(new Headers(init.headers).get("authorization"));
        token = "next";
        if (sent.length === 1) store[end]();
        return Promise.resolve(new Response(null, { status: 401 }));
      },
    },
  });
  await expect(store.get("k")).rejects.toMatchObject({ status: "unauthenticated" });
  expect(sent).toEqual(tokens.map((each) => `Bearer ${each}`));
});

test("invalid credentials leave the client as it was, and a closed client stays closed", async () => {
  const store = cluster.connect(ANN);
  expect(() => store.signIn({ name: "bob" } as object)).toThrow('unknown option "name"');
  expect(() => store.signIn({ ...BOB, token: () => "t" })).toThrow("token must be a string");
  await store.put("ann/still", "1");
  store.close();
  expect(() => store.signIn(BOB)).toThrow("the client was closed");
});

test("the previous user's replica serves nothing, and the new user can open one", async () => {
  const store = cluster.connect(ANN);
  await store.put("ann/copied", "1");
  const anns = await replicate(store, { prefix: "ann/", offlineReads: true });
  store.signIn(BOB);
  const stale = anns.get("ann/copied", { consistency: "serializable" });
  await expect(stale).rejects.toMatchObject({ status: "canceled" });
  await store.put("bob/copied", "2");
  await using bobs = await replicate(store, { prefix: "bob/" });
  expect((await bobs.get("bob/copied"))?.value).toBe("2");
});
