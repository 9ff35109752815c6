/** Tests the sizes of the console's folders, on an in-memory cluster. */
import { expect, test, vi } from "vitest";
import { formatFolderSize, readFolderSize } from "../../../shared/console/page/keys/folder-size.ts";
import { Quotas, bytes } from "../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

const keysOf = (prefix: string, length: number, size: number) =>
  Array.from({ length }, (_, n) => [`${prefix}${1000 + n}`, new Uint8Array(size)] as const);

test("a small folder is measured, and a large one gets a lower bound unless it has a quota", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect().as(bytes);
  await store.putMany([...keysOf("s/", 3, 4), ...keysOf("l/", 600, 94), ...keysOf("x/", 4, 2e5)]);
  expect(await readFolderSize(store, "s/", {})).toEqual({ count: 3, bytes: 30, accuracy: "exact" });
  expect(formatFolderSize(await readFolderSize(store, "x/", {}))).toMatch(/^> \d+ KiB$/);
  const large = await readFolderSize(store, "l/", {});
  expect(large).toEqual({ count: 600, bytes: 50_000, accuracy: "lowerBound" });

  await store.put("l/last", new Uint8Array(994));
  const list = vi.spyOn(store, "list");
  expect(formatFolderSize(await readFolderSize(store, "l/", {}, large))).toBe("> 48.8 KiB");
  expect(list).not.toHaveBeenCalled();
  await new Quotas(store).set("l/", {});
  const exact = { count: 601, bytes: 61_000, accuracy: "exact" };
  expect(await readFolderSize(store, "l/", {}, large)).toEqual(exact);
  expect(await readFolderSize(store, "l/", {})).toEqual(exact);
});
