/** Tests how the console streams a key's past and live changes through the client. */
import { expect, test } from "vitest";
import { bytes } from "../../../shared/sdk/client/index.ts";
import { follow } from "../../../shared/console/page/changes/changes.ts";
import type { Change } from "../../../shared/console/page/changes/changes.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

const shown = ({ kind, name, value }: Change): string =>
  `${kind} ${name} ${new TextDecoder().decode(value)}`.trim();

async function take(changes: AsyncIterable<Change>, count: number): Promise<string[]> {
  const taken: string[] = [];
  for await (const change of changes) {
    taken.push(shown(change));
    if (taken.length === count) break;
  }
  return taken;
}

test("shows every generation of a key, and then its new changes", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect();
  await store.put("k", "1");
  await store.put("k", "2");
  await store.put("other", "x");
  await store.delete("k");
  await store.put("k", "3");
  const { signal } = new AbortController();
  const changes = follow(store.as(bytes), { key: "k" }, { start: "oldest", signal });
  const taken = take(changes, 5);
  await store.put("k", "4");
  expect(await taken).toEqual([
    "created k 1",
    "changed k 2",
    "deleted k",
    "created k 3",
    "changed k 4",
  ]);
});

test("after a compaction it starts with the value that was kept", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect();
  await store.put("k", "1");
  const { revision } = await store.put("k", "2");
  await store.put("k", "3");
  await store.compact(revision);
  const { signal } = new AbortController();
  const from = { start: "oldest", signal } as const;
  expect(await take(follow(store.as(bytes), { key: "k" }, from), 2)).toEqual([
    "kept k 2",
    "changed k 3",
  ]);
  expect(await take(follow(store.as(bytes), { prefix: "" }, from), 1)).toEqual(["changed k 3"]);
});
