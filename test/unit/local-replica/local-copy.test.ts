/**
 * Offline reads of a copy that isn't following: it serves stale values only if no member is
 * reachable.
 */
import { expect, test } from "vitest";
import { EMPTY, prefixEnd, textOf, utf8 } from "../../../shared/base/bytes.ts";
import type { Caller } from "../../../shared/transport/caller.ts";
import { LocalCopy } from "../../../shared/sdk/replica/local-copy.ts";
import { machineHost } from "../../../shared/sdk/replica/local-host.ts";
import { wholeRange } from "../../../shared/mvcc/types.ts";
import type { LinkRequest } from "../../../shared/wire/link.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

test("a copy that is being re-copied serves no stale values", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect();
  await store.put("flags/a", "old");
  const members = store.scope.client;
  const connection = { clusterId: 1n };
  const gate = Promise.withResolvers<void>();
  let isHeld = false;
  let held = 0;
  const call: Caller["call"] = async (request, options) => {
    const asked = request as LinkRequest;
    if (isHeld && asked.method === "range" && !asked.op.countOnly) {
      held += 1;
      await gate.promise;
    }
    return members.call(request, options);
  };
  const copy = new LocalCopy({
    key: utf8("flags/"),
    rangeEnd: prefixEnd(utf8("flags/")) ?? EMPTY,
    members: { call, watch: (...how) => members.watch(...how), close: () => undefined },
    connection,
    host: machineHost(),
    readLeases: false,
    offlineReads: true,
    stored: undefined,
    storageTrouble: undefined,
    isStoreClosed: () => false,
  });
  await copy.ready;
  const read = async (): Promise<string | undefined> => {
    const op = { kind: "range", ...wholeRange(utf8("flags/a"), EMPTY) } as const;
    const answer = await copy.range({ method: "range", op, serializable: false }, {});
    return answer?.kvs.map(({ value }) => textOf(value)).join();
  };
  await expect.poll(read).toBe("old");
  isHeld = true;
  // The members belong to another cluster now.
  connection.clusterId = 2n;
  await read();
  await expect.poll(() => held).toBe(1);
  await store.put("flags/a", "new");
  expect([copy.status.state, await read()]).toEqual(["cut", undefined]);
  gate.resolve();
  await expect.poll(read).toBe("new");
  copy.close();
});
