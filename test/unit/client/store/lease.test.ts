/** Client leases: batched renewals and the holder's deadline, with fake timers. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { rpcError } from "../../../../shared/api/errors.ts";
import { connect } from "../../../../shared/sdk/client/index.ts";
import type { Lease, Store } from "../../../../shared/sdk/client/index.ts";
import { Endpoint, memoryPlatform } from "../../../support/peers/memory-link.ts";
import { MemoryServices } from "../../../support/peers/memory-services.ts";

let services: MemoryServices;
let endpoint: Endpoint;
let store: Store<string>;

beforeEach(() => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  services = new MemoryServices();
  endpoint = new Endpoint(services);
  store = connect({
    endpoints: ["http://a"],
    platform: memoryPlatform({ "http://a": endpoint }),
  });
});
afterEach(() => {
  store.close();
  vi.useRealTimers();
});

/** Advances the clock, and delivers the messages that become due. */
async function pass(milliseconds: number): Promise<void> {
  for (let left = milliseconds; left > 0; left -= 100) {
    await vi.advanceTimersByTimeAsync(Math.min(100, left));
    for (let turn = 0; turn < 6; turn += 1) await new Promise((done) => setImmediate(done));
  }
}

test("a lease is renewed at a third of its ttl for as long as its client lives", async () => {
  const lease = await store.lease(9);
  await store.put("k", "v", { lease });
  expect((await store.get("k"))?.lease).toBe(lease.id);
  await pass(30_000);
  expect(lease.signal.aborted).toBe(false);
  expect(lease.remainingMilliseconds()).toBeGreaterThan(5000);
  expect(services.keepAliveBatches.length).toBeGreaterThanOrEqual(9);
  expect(services.keepAliveBatches.length).toBeLessThanOrEqual(11);
});

test("a lease of a hundred days stays idle, although that exceeds the timer limit", async () => {
  await store.lease(100 * 86_400);
  const timers = vi.spyOn(globalThis, "setTimeout");
  await pass(1000);
  expect(timers.mock.calls.length).toBeLessThan(10);
  timers.mockRestore();
});

test("renewals that wait for a leader overlap, but don't pile up as the lease runs out", async () => {
  const lease = await store.lease(5);
  let renewals = 0;
  services.fault = {
    before: (method) => {
      if (method === "status") return undefined;
      renewals += 1;
      return new Promise(() => undefined);
    },
  };
  await pass(5000);
  expect(lease.signal.aborted).toBe(true);
  expect(renewals).toBe(5);
});

test("many leases are renewed in few messages", async () => {
  await Promise.all(Array.from({ length: 200 }, () => store.lease(30)));
  await pass(31_000);
  expect(services.keepAliveBatches).toEqual([200, 200, 200]);
});

test("a lease is held until the last renewal's send time plus TTL, minus the margin", async () => {
  const lease = await store.lease(10);
  endpoint.state = "silent";
  await pass(9_800);
  expect(lease.signal.aborted).toBe(false);
  await pass(200);
  expect(lease.signal.aborted).toBe(true);
  expect(lease.remainingMilliseconds()).toBe(0);
});

test("a slow renewal counts from when it was sent", async () => {
  const lease = await store.lease(10);
  let free = (): void => undefined;
  services.fault = { before: () => new Promise<void>((resolve) => (free = resolve)) };
  await pass(3_400);
  services.fault = {};
  await pass(2_000);
  free();
  await pass(100);
  expect(lease.remainingMilliseconds()).toBeLessThan(10_000 - 2_000);
});

test("a lease that the member doesn't know is lost at once", async () => {
  const lease = await store.lease(9);
  const lost = vi.fn();
  lease.signal.addEventListener("abort", lost);
  services.expire(lease.id);
  await pass(3_100);
  expect(lost).toHaveBeenCalledOnce();
  expect(lease.signal.reason).toMatchObject({ code: "leaseNotFound" });
});

test("failed renewals are retried, and a success extends the deadline", async () => {
  const lease = await store.lease(9);
  services.fault = {
    before: () => {
      throw rpcError("requestTooManyRequests");
    },
  };
  await pass(6_000);
  services.fault = {};
  await pass(6_000);
  expect(lease.signal.aborted).toBe(false);
});

test("revoke deletes the lease; one that is already gone is no error", async () => {
  const lease = await store.lease(9);
  await store.put("k", "v", { lease });
  await lease.revoke();
  expect(lease.signal.aborted).toBe(true);
  expect(await store.get("k")).toBeUndefined();
  await lease.revoke();
});

test("a TTL is an integer of at least 1", async () => {
  await expect(store.lease(0.5)).rejects.toThrow("ttl must be an integer, not 0.5");
});

test("`await using` revokes at the end of the scope; `lost` gives the reason", async () => {
  let id = 0n;
  let lost: Promise<Error> | undefined;
  {
    await using lease = await store.lease({ ttl: 9 });
    ({ id, lost } = lease);
    await store.put("k", "v", { lease });
  }
  expect(services.leaseIds).not.toContain(id);
  expect(await store.get("k")).toBeUndefined();
  expect((await lost)?.message).toContain("the lease was revoked");
});

test("a short lease's margin is 100 ms, not 1%", async () => {
  const lease = await store.lease(2);
  endpoint.state = "silent";
  await pass(1_800);
  expect(lease.signal.aborted).toBe(false);
  await pass(100);
  expect(lease.signal.aborted).toBe(true);
  expect(await lease.lost).toMatchObject({ code: "leaseNotFound" });
});

test("an aborted signal stops a grant", async () => {
  const signal = AbortSignal.abort("no longer wanted");
  await expect(store.lease({ ttl: 9, signal })).rejects.toMatchObject({ status: "canceled" });
});

test.each([
  ["its client is closed", (): void => store.close()],
  ["it is closed", (lease: Lease): void => lease.close()],
  ["it is revoked while the peers are silent", (lease: Lease): void => void lease.revoke()],
])("a lease counts as lost at once when %s", async (_, end) => {
  const lease = await store.lease(9);
  const { lost } = lease;
  endpoint.state = "silent";
  end(lease);
  expect(lease.signal.aborted).toBe(true);
  expect(lease.remainingMilliseconds()).toBe(0);
  expect(await lost).toMatchObject({ status: "canceled" });
});

test("revoking after the client was closed succeeds, and the lease expires", async () => {
  const lease = await store.lease(9);
  store.close();
  await lease.revoke();
  expect(services.leaseIds).toContain(lease.id);
});
