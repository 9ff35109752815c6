/** A client that holds thousands of leases. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { confirmHeld } from "../../../../shared/sdk/client/store/confirm.ts";
import { LeaseKeeper, type Lease } from "../../../../shared/sdk/client/store/lease.ts";
import { untyped } from "../../../support/untyped.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

function holding(count: number) {
  const renewed: bigint[] = [];
  const gone = new Set<bigint>();
  const call = async ({ ids }: { ids: bigint[] }) => {
    renewed.push(...ids);
    return { ttlSeconds: ids.map((id) => (gone.has(id) ? 0 : 9)) };
  };
  const now = vi.fn<() => number>(() => Date.now());
  const keeper = new LeaseKeeper(untyped({ call }), untyped({ now }));
  const leases = Array.from({ length: count }, (_, id) =>
    keeper.keepAlive({ id: BigInt(id), ttlSeconds: 9 }, Date.now()),
  );
  return { keeper, leases, now, renewed, gone };
}

test("ending a lease aborts its signal at once, and doesn't visit the others", () => {
  const { leases, now } = holding(1000);
  const held = leases.map((lease) => ({ lease, signal: lease.signal }));
  now.mockClear();
  for (const { lease, signal } of held) {
    expect(signal.aborted).toBe(false);
    lease.close();
    expect(signal.reason).toMatchObject({ code: "closed" });
  }
  expect(now.mock.calls.length).toBeLessThan(3 * leases.length);
});

test("confirming a lease doesn't visit the others, and aborts its signal at once if it is gone", async () => {
  const { keeper, leases, now, gone } = holding(1000);
  const first = leases[0] as Lease;
  const { signal } = first;
  gone.add(first.id);
  now.mockClear();
  await expect(confirmHeld(first)).rejects.toMatchObject({ code: "leaseNotFound" });
  expect(signal.reason).toMatchObject({ code: "leaseNotFound" });
  for (const lease of leases.slice(1)) await confirmHeld(lease);
  expect(now.mock.calls.length).toBeLessThan(10 * leases.length);
  keeper.close();
});

test("a confirmation fails if its response is read after a pause of a whole TTL, before any timer has fired", async () => {
  const { keeper, leases, now } = holding(2);
  const confirmed = confirmHeld(leases[0] as Lease);
  now.mockImplementation(() => Date.now() + 9000);
  await expect(confirmed).rejects.toMatchObject({ code: "leaseNotFound" });
  keeper.close();
});

test("only the leases that remain are renewed", async () => {
  const { keeper, leases, renewed } = holding(3);
  leases[0]?.close();
  await sleep(4000);
  expect(renewed).toEqual([1n, 2n]);
  keeper.close();
});
