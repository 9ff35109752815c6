/** When a member tries again to add checksums. */
import { expect, test, vi } from "vitest";
import { GrowthError } from "../../../../../shared/backend/backend.ts";
import type { ServiceContext } from "../../../../../shared/peer/service/context.ts";
import { ChecksumUpgrade } from "../../../../../shared/peer/service/maintenance/checksum-upgrade.ts";

test("a database whose copy didn't fit the quota is copied again only after it has shrunk", async () => {
  let [now, inUseBytes] = [0, 0];
  // Writes add 50 bytes during each copy.
  const addChecksums = vi.fn<() => Promise<void>>(() =>
    Promise.reject(new GrowthError(inUseBytes + 50)),
  );
  const backend = { lacksChecksums: true, addChecksums, sizes: () => ({ inUseBytes }) };
  const upgrade = new ChecksumUpgrade({
    config: { quotaBytes: 1000 },
    host: { now: () => now, report: () => undefined },
    state: { backend, members: { supports: () => true } },
  } as unknown as ServiceContext);
  const copies = [];
  for (inUseBytes of [700, 700, 800, 680, 670, 670]) {
    now += 60_000;
    upgrade.ticked();
    await Promise.resolve();
    copies.push(addChecksums.mock.calls.length);
  }
  expect(copies).toEqual([1, 1, 1, 1, 2, 2]);
  expect(addChecksums).toHaveBeenCalledWith(750);
});
