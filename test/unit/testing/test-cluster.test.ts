/**
 * The in-memory test cluster, and the faults that it offers.
 * It runs in real time, because that is how an app's tests use the cluster.
 *
 * @module-tag slow
 */
import { expect, onTestFinished, test, vi } from "vitest";
import { NOT_STARTED } from "../../../shared/peer/host.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { MemoryNetwork } from "../../../shared/sdk/testing/memory-network.ts";
import { RealClock } from "../../../shared/sdk/testing/real-clock.ts";
import { untyped } from "../../support/untyped.ts";

test("one member serves at once: keys, watches, leases", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect({ namespace: "app/" });
  const watch = store.watch({ prefix: "" });
  await watch.ready;
  await store.put("k", "v");
  for await (const event of watch) {
    expect(event).toMatchObject({ type: "put", key: "k", entry: { value: "v" } });
    break;
  }
  const lease = await store.lease(10);
  await store.put("mine", "1", { lease });
  await cluster.expireLease(lease);
  expect(await store.get("mine")).toBeUndefined();
});

test("a range may be bounded by revisions", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect();
  const { revision } = await store.put("a", "1");
  for (const name of ["b", "c"]) await store.put(name, "1");
  await store.put("a", "2");
  const early = await store.list({ prefix: "" }, { created: { to: revision + 1 }, limit: 10 });
  expect(early.entries.map((entry) => entry.key)).toEqual(["a", "b"]);
  const late = await store.list({ prefix: "" }, { modified: { from: revision + 2 } });
  expect(late.entries.map((entry) => entry.key)).toEqual(["a", "c"]);
});

test("three members: a leader's crash loses nothing, and it restarts with its data", async () => {
  await using cluster = await startTestCluster({ members: 3 });
  const store = cluster.connect();
  for (let n = 0; n < 20; n += 1) await store.put(`k${n}`, `${n}`);
  const { leader } = cluster;
  leader?.kill();
  await store.put("after", "1");
  expect(await store.count({ prefix: "k" })).toBe(20);
  leader?.start();
  await cluster.ready();
  expect(cluster.members.every((member) => member.running)).toBe(true);
});

test("a member's crash fails the peer requests in flight to it", async () => {
  const network = new MemoryNetwork(setImmediate);
  const [one, two] = [network.attach("1"), network.attach("2")];
  const never = (): Promise<never> => new Promise(() => undefined);
  two.inbox = { ...NOT_STARTED, call: never, snapshot: never };
  const chunks = (async function* () {})();
  const asked = [
    one.call("2", { kind: "members" }, 60_000),
    one.sendSnapshot("2", { index: 1, term: 1 } as never, chunks),
  ];
  const broken = Promise.all(asked.map((each) => expect(each).rejects.toThrow("2 has ended")));
  network.detach("2");
  await broken;
});

test("a cluster runs under fake timers, whose advance expires TTLs, and after them", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  await using cluster = await startTestCluster({ members: 3 });
  const store = cluster.connect();
  await store.put("code", "4711", { ttl: 600 });
  expect(await store.count("code")).toBe(1);
  await vi.advanceTimersByTimeAsync(602_000);
  vi.useRealTimers();
  await expect.poll(() => store.count("code"), { timeout: 10_000 }).toBe(0);
});

test("a closed clock accepts no more timers", async () => {
  const [closed, open] = [new RealClock(), new RealClock()];
  let calls = 0;
  closed.close();
  closed.schedule(1, () => (calls += 1));
  await new Promise<void>((resolve) => open.schedule(10, resolve));
  expect(calls).toBe(0);
});

test("a lease can be expired while a member is partitioned", async () => {
  await using cluster = await startTestCluster({ members: 3 });
  cluster.isolate(0);
  await expect.poll(() => cluster.leader?.id).toBeOneOf([2n, 3n]);
  const store = cluster.connect({ to: [1, 2] });
  const lease = await store.lease(60);
  await store.put("mine", "1", { lease });
  await cluster.expireLease(lease);
  expect(await store.get("mine")).toBeUndefined();
});

test("a member that is still stopping can't be started", async () => {
  await using cluster = await startTestCluster();
  const member = cluster.member(0);
  const stopped = Promise.all([member.stop(), member.stop()]);
  expect(() => member.start()).toThrow("member 1 is still stopping: await its stop()");
  await stopped;
  member.start();
  await cluster.ready();
  await cluster.connect().put("a", "1");
});

test("ready doesn't wait for a member that was killed before it could serve", async () => {
  await using cluster = await startTestCluster();
  const member = cluster.member(0);
  member.kill();
  member.start();
  const ready = cluster.ready();
  member.kill();
  await ready;
});

test("a dropped connection is redialled, and a watch resumes", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect();
  const watch = store.watch({ prefix: "w/" });
  await watch.ready;
  const seen: string[] = [];
  const watching = (async () => {
    for await (const event of watch) {
      seen.push(event.key);
      if (seen.length === 10) return;
    }
  })();
  for (let n = 0; n < 10; n += 1) {
    await store.put(`w/${n}`, "x");
    if (n % 3 === 1) cluster.member(0).cutClients();
  }
  await watching;
  expect(seen).toEqual(Array.from({ length: 10 }, (_, n) => `w/${n}`));
});

test("session reads see the client's own writes on a member that lags, serializable ones don't", async () => {
  await using cluster = await startTestCluster({ members: 3 });
  const behind = cluster.members.findIndex((member) => !member.leads);
  const writer = cluster.connect({ to: [0, 1, 2].filter((place) => place !== behind) });
  const reader = cluster.connect({ to: [behind] });
  await writer.put("k", "old");
  expect((await reader.get("k"))?.value).toBe("old");
  const before = writer.sessionToken;
  cluster.isolate(behind);
  await writer.put("k", "new");
  expect((await reader.get("k", { consistency: "serializable" }))?.value).toBe("old");
  reader.observe(before);
  expect((await reader.get("k", { consistency: "session" }))?.value).toBe("old");
  reader.observe(writer.sessionToken);
  const late = reader.get("k", { consistency: "session", timeoutMilliseconds: 300 });
  await expect(late).rejects.toMatchObject({ outcome: "none" });
  cluster.heal();
  expect((await reader.get("k", { consistency: "session" }))?.value).toBe("new");
  expect(() => reader.observe("x")).toThrow("not a session token");
});

test.each(["socket", "post"] as const)(
  "users sign in by name and password (%s)",
  async (transport) => {
    const users = {
      ann: { password: "pässword", read: [""], write: ["a/"] },
      root: { password: "r" },
    };
    await using cluster = await startTestCluster({ users });
    const ann = cluster.connect({ user: "ann", password: "pässword", transport });
    const root = cluster.connect({ user: "root", password: "r", transport });
    await root.put("b", "1");
    await Promise.all([ann.put("a/1", "1"), ann.put("a/2", "2")]);
    expect((await ann.get("b"))?.value).toBe("1");
    await expect(ann.put("b", "2")).rejects.toMatchObject({ code: "permissionDenied" });
    for await (const event of ann.watch({ prefix: "a/" }, { fromRevision: 1 })) {
      expect(event.key).toBe("a/1");
      break;
    }
    const wrong = cluster.connect({ user: "ann", password: "password", transport });
    await expect(wrong.get("b")).rejects.toMatchObject({ code: "authFailed" });
    const nobody = cluster.connect({ transport });
    await expect(nobody.get("b")).rejects.toMatchObject({ code: "invalidAuthToken" });
    const { auth } = cluster.member(0).services;
    await auth.changePassword({ name: "ann", password: "new" }, OWN_CALL);
    await expect(ann.get("b")).rejects.toMatchObject({ code: "authFailed" });
  },
);

test("a password must be a string, and a user excludes a token function", async () => {
  await using cluster = await startTestCluster();
  const options = { user: "ann", password: "p", token: () => "t" };
  expect(() => cluster.connect(options)).toThrow("token must be a string when a user is given");
  await expect(cluster.connect({ user: "ann" }).get("a")).rejects.toThrow("password is no text");
  await cluster
    .connect({ user: "ann", password: "p" })
    .put("a", "users count once they are enabled");
});

test("a misspelt option, or zero members, is rejected", async () => {
  await expect(startTestCluster(untyped({ member: 3 }))).rejects.toThrow('unknown option "member"');
  await expect(startTestCluster({ members: 0 })).rejects.toThrow(
    "members must be 1 or more, not 0",
  );
});

test("under fake timers, calls outlast a restart during which they have dialed often", async () => {
  await using cluster = await startTestCluster();
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const store = cluster.connect();
  await store.put("k", "v");
  cluster.member(0).kill();
  const values: Promise<string | undefined>[] = [];
  for (let calls = 0; calls < 40; calls += 1) {
    values.push(store.get("k").then((entry) => entry?.value, String));
    await vi.advanceTimersByTimeAsync(10);
  }
  cluster.member(0).start();
  await cluster.ready();
  await vi.advanceTimersByTimeAsync(12_000);
  expect(new Set(await Promise.all(values))).toEqual(new Set(["v"]));
});
