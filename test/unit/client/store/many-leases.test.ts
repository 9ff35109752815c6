/** A client that holds thousands of leases. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { LeaseKeeper } from "../../../../shared/sdk/client/store/lease.ts";
import { untyped } from "../../../support/untyped.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

function holding(count: number) {
  const renewed: bigint[] = [];
  const call = async ({ ids }: { ids: bigint[] }) => {
    renewed.push(...ids);
    return { ttlSeconds: ids.map(() => 9) };
  };
  const now = vi.fn<() => number>(() => Date.now());
  const keeper = new LeaseKeeper(untyped({ call }), untyped({ now }));
  const leases = Array.from({ length: count }, (_, id) =>
    keeper.keepAlive({ id: BigInt(id), ttlSeconds: 9 }, Date.now()),
  );
  return { keeper, leases, now, renewed };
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

test("only the leases that remain are renewed", async () => {
  const { keeper, leases, renewed } = holding(3);
  leases[0]?.close();
  await sleep(4000);
  expect(renewed).toEqual([1n, 2n]);
  keeper.close();
});
