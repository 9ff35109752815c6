/** A regional relay must not hide a voter's restart from live functions, whose code may have changed. */
import { expect, onTestFinished, test, vi } from "vitest";
import { LiveFunction, LiveValue, functionsOf } from "../../../shared/sdk/client/index.ts";
import { defineFunction, defineFunctions, json } from "../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { putRelayBefore } from "../../support/peers/memory-relay.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

const WAIT = { timeout: 10_000, interval: 10 };

async function behindRelays(count: number, onRun: () => unknown = () => undefined) {
  let release = "old";
  const view = defineFunction({
    readOnly: true,
    async run(tx) {
      await onRun();
      return `${release} ${await tx.get("key")}`;
    },
  });
  const functions = defineFunctions({ view });
  const cluster = await startTestCluster({ functions, members: 1 });
  onTestFinished(() => cluster.stop());
  const member = cluster.member(0);
  const cutFeed = member.cutClients.bind(member);
  const posts = vi.spyOn(member, "fetch");
  for (let added = 0; added < count; added += 1) {
    const relay = await putRelayBefore(member);
    onTestFinished(() => relay.stop());
  }
  const store = cluster.connect();
  await store.put("key", "one");
  const deploy = (name: string): void => {
    release = name;
    cutFeed();
  };
  const page = cluster.connect();
  return { store, page, api: functionsOf<typeof functions>(page), deploy, posts };
}

test.for([1, 2])("each deploy reaches a viewer behind %i relays", async (count) => {
  const { api, deploy } = await behindRelays(count);
  const live = new LiveFunction(api.view);
  await live.ready;
  for (const release of ["new", "newer"]) {
    deploy(release);
    await expect.poll(() => live.current.value, WAIT).toBe(`${release} one`);
  }
});

test("a viewer outlasts a deploy during its first run", async () => {
  const onRun = vi.fn().mockReturnValueOnce(new Promise(() => undefined));
  const { api, deploy } = await behindRelays(1, onRun);
  const live = new LiveFunction(api.view);
  await expect.poll(() => onRun, WAIT).toHaveBeenCalled();
  deploy("new");
  await live.ready;
  await expect.poll(() => live.current.value, WAIT).toBe("new one");
});

test("a watcher beside a viewer keeps its connection through a deploy", async () => {
  const { store, api, deploy } = await behindRelays(1);
  const watched = new LiveValue(store, "key");
  const live = new LiveFunction(api.view);
  await Promise.all([watched.ready, live.ready]);
  const connectionChanged = vi.fn();
  store.connection.listeners.add(connectionChanged);
  deploy("new");
  await expect.poll(() => live.current.value, WAIT).toBe("new one");
  await store.put("key", "two");
  await expect.poll(() => watched.current, WAIT).toBe("two");
  expect(connectionChanged).not.toHaveBeenCalled();
});

test("only the first run takes the feed's connection, and a watch after a deploy is refused", async () => {
  const { store, page, deploy, posts } = await behindRelays(1);
  const { client } = page.scope;
  const run = { method: "run", name: "view", args: json().encode([]), liveAt: 0 } as const;
  posts.mockClear();
  for (let runs = 0; runs < 3; runs += 1) await client.call(run);
  expect(posts).toHaveBeenCalledTimes(2);

  const watched = new LiveValue(store, "key");
  await watched.ready;
  deploy("new");
  await store.put("key", "two");
  await expect.poll(() => watched.current, WAIT).toBe("two");
  const connectionChanged = vi.fn();
  page.connection.listeners.add(connectionChanged);
  await page.watch("key").ready;
  expect(connectionChanged).toHaveBeenCalled();
});
