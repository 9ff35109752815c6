/** The pace at which a client repeats a renewal that fails without delay. */
import { expect, test } from "vitest";
import { rpcError } from "../../../../shared/api/errors.ts";
import { LeaseKeeper } from "../../../../shared/sdk/client/store/lease.ts";
import type { ClientPlatform } from "../../../../shared/transport/platform.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

test("a refused renewal is repeated after a pause, also in the lease's last second", async () => {
  let renewals = 0;
  const call = async (): Promise<never> => {
    renewals += 1;
    if (renewals === 1000) keeper.close();
    throw rpcError("permissionDenied");
  };
  const keeper = new LeaseKeeper({ call }, { now: () => Date.now() } as ClientPlatform);
  const lease = keeper.keepAlive({ id: 1n, ttlSeconds: 3 }, Date.now());
  expect(await lease.lost).toMatchObject({ code: "leaseNotFound" });
  expect(renewals).toBeGreaterThan(5);
  expect(renewals).toBeLessThan(20);
});
