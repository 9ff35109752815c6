/** A listing of several pages that a compaction interrupts. */
import { expect, test, vi } from "vitest";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

test("starts again, unless it names its revision, and not for ever", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect();
  const other = cluster.connect();
  const { revision } = await other.putMany(
    Array.from({ length: 1001 }, (_, at) => [`k/${at}`, ""] as const),
  );
  const { client } = store.scope;
  const call = client.call.bind(client);
  let compactions = 1;
  vi.spyOn(client, "call").mockImplementation(async (request, options) => {
    const response = await call(request, options);
    compactions -= 1;
    if (compactions >= 0) await other.compact((await other.put("other", "")).revision);
    return response;
  });
  await expect(store.list({ prefix: "k/" }, { revision })).rejects.toMatchObject({
    code: "compacted",
  });
  compactions = 4;
  expect((await store.list({ prefix: "k/" })).entries).toHaveLength(1001);
  compactions = 5;
  await expect(store.list({ prefix: "k/" })).rejects.toMatchObject({ code: "compacted" });
});
