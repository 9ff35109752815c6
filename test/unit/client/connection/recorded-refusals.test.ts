/** Refusals that look transient, but that the store records under a write's idempotency key. */
import { afterEach, expect, test, vi } from "vitest";
import { RpcError, rpcError } from "../../../../shared/api/errors.ts";
import { pause } from "../../../../shared/base/time/timers.ts";
import { ServiceContext } from "../../../../shared/peer/service/context.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { Quotas, defineFunctions, functionsOf } from "../../../../shared/sdk/client/index.ts";
import type { TestCluster } from "../../../../shared/sdk/testing/index.ts";
import { interpose, oldRelease } from "../../../support/clients/hops.ts";
import { inVirtualTime, muteLater, PageNetwork } from "../../../support/clients/page-network.ts";

const USERS = { users: { ann: { password: "a", read: ["ann/"], write: ["ann/"] } } };
const ANN = { user: "ann", password: "a" };
const functions = defineFunctions({
  async set(tx, text: string) {
    tx.put("ann/a", text);
  },
});

afterEach(() => void vi.restoreAllMocks());

// oxlint-disable-next-line typescript/unbound-method -- it is called with its receiver
const { author } = ServiceContext.prototype;

/** An unrelated role enters the log between the authentication of the nth next write and its entry. */
function addRoleBefore(cluster: TestCluster, nth: number): void {
  const spy = vi.spyOn(ServiceContext.prototype, "author");
  let left = nth;
  spy.mockImplementation(async function (this: ServiceContext, call) {
    const isNth = (left -= 1) === 0;
    const found = await author.call(this, call);
    if (isNth) {
      await pause(5);
      await cluster.member(0).services.auth.change({ kind: "roleAdd", role: "other" }, OWN_CALL);
    }
    return found;
  });
}

test.each([true, false])(
  "an applied write doesn't get the quota refusal of a later one after a reconnect (ordered: %s)",
  (ordered) =>
    inVirtualTime(async (cluster) => {
      const mute = muteLater(cluster.member(0));
      const network = new PageNetwork(cluster);
      const store = network.connect({ ordered });
      await new Quotas(store).set("full/", { bytesMax: 100 });
      mute();
      const writes = Promise.allSettled([
        store.increment("visits"),
        store.put("full/a", "x".repeat(20_000)),
      ]);
      await pause(200);
      network.fail(100);
      const outcomes = await writes;
      expect((await store.get("visits"))?.value).toBe("1");
      expect(outcomes).toMatchObject([
        { status: "fulfilled" },
        { reason: { code: "quotaExceeded" } },
      ]);
    }),
);

test.each(["socket", "post"] as const)(
  "a write succeeds although a role is added while it is in flight, by %s",
  (transport) =>
    inVirtualTime(async (cluster) => {
      const store = cluster.connect({ ...ANN, transport });
      await store.put("ann/a", "0");
      addRoleBefore(cluster, 1);
      await store.put("ann/a", "1");
      expect(await store.get("ann/a")).toMatchObject({ value: "1", version: 2 });
    }, USERS),
);

test.each([0, 50])(
  "at 0.3.0, a refusal that is %i ms late isn't retried behind a later write",
  (late) =>
    inVirtualTime(async (cluster) => {
      interpose(cluster.member(0), oldRelease);
      const store = new PageNetwork(cluster).connect({ ordered: false });
      await store.get("a");
      vi.spyOn(cluster.member(0).services.kv, "put").mockImplementationOnce(async () => {
        if (late > 0) await pause(late);
        throw rpcError("authOldRevision");
      });
      await Promise.allSettled([store.put("a", "old"), store.put("a", "new")]);
      expect((await store.get("a"))?.value).toBe("new");
    }),
);

test("a write whose seal has found the refusal succeeds under a new key", () =>
  inVirtualTime(async (cluster) => {
    const mute = muteLater(cluster.member(0));
    const network = new PageNetwork(cluster);
    const store = network.connect(ANN);
    await store.put("ann/a", "0");
    mute();
    addRoleBefore(cluster, 2);
    const writes = Promise.allSettled([store.put("ann/a", "1"), store.put("ann/b", "2")]);
    await pause(300);
    network.fail(100);
    expect(await writes).toMatchObject([{ status: "fulfilled" }, { status: "fulfilled" }]);
    expect(await store.get("ann/b")).toMatchObject({ value: "2", version: 1 });
  }, USERS));

test("a seal that fails before the log is not taken for the record of its write", () =>
  inVirtualTime(async (cluster) => {
    const { kv } = cluster.member(0).services;
    const mute = muteLater(cluster.member(0));
    const network = new PageNetwork(cluster);
    const store = network.connect({ ordered: false });
    await store.put("a", "0");
    mute();
    vi.spyOn(kv, "put").mockRejectedValueOnce(rpcError("timeout", { outcome: "unknown" }));
    const seals = vi.spyOn(kv, "txn");
    seals.mockRejectedValue(new RpcError("internal", "the member failed", { code: "internal" }));
    const writes = Promise.allSettled([store.put("a", "old"), store.put("a", "new")]);
    await pause(200);
    network.fail(100);
    const outcomes = await writes;
    expect(seals).toHaveBeenCalled();
    expect(outcomes[0]).toMatchObject({ reason: { code: "internal", outcome: "unknown" } });
  }));

test("a function that a new role has refused is not retried behind a later write", () =>
  inVirtualTime(
    async (cluster) => {
      const store = new PageNetwork(cluster).connect({ ...ANN, ordered: true });
      await store.put("ann/a", "0");
      addRoleBefore(cluster, 1);
      const older = functionsOf<typeof functions>(store)
        .set("1")
        .catch(() => undefined);
      await pause(20);
      await Promise.all([older, store.put("ann/a", "2")]);
      expect((await store.get("ann/a"))?.value).toBe("2");
    },
    { ...USERS, functions },
  ));

test("a refused write is not retried behind a later one through a hop of 0.3.0", () =>
  inVirtualTime(async (cluster) => {
    const store = new PageNetwork(cluster).connect(ANN);
    await store.put("ann/a", "0");
    interpose(cluster.member(0), oldRelease);
    addRoleBefore(cluster, 1);
    const { kv } = cluster.member(0).services;
    const kvPut = kv.put.bind(kv);
    vi.spyOn(kv, "put")
      .mockImplementationOnce(kvPut)
      .mockImplementationOnce(
        async (...args) => (await Promise.all([kvPut(...args), pause(500)]))[0],
      );
    const older = store.put("ann/a", "1").catch(() => undefined);
    await pause(20);
    await Promise.all([older, store.put("ann/a", "2")]);
    expect((await store.get("ann/a"))?.value).toBe("2");
  }, USERS));
