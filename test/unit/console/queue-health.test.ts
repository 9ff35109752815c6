/** Tests what the console's health says about job queues, on an in-memory cluster. */
import { afterEach, expect, test, vi } from "vitest";
import type { ReadKeys } from "../../../shared/app-health/key-reader.ts";
import { bytesOf, nameOf } from "../../../shared/console/page/key-name.ts";
import { QueueMonitor } from "../../../shared/app-health/queue-health.ts";
import { findQueueProblems } from "../../../shared/console/page/cluster/app-findings.ts";
import { JobQueue, RpcError, bytes } from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

afterEach(() => void vi.useRealTimers());

/** Returns a function that gives the findings as they are this many seconds from now. */
function watch(store: Store<string>, readable?: string) {
  const monitor = new QueueMonitor(store.as(bytes));
  const read: ReadKeys = async (from, to, limit) => {
    if (!from.startsWith(readable ?? "")) throw new RpcError("permissionDenied", "denied");
    const range = { from: bytesOf(from || "\0"), ...(to !== undefined && { to: bytesOf(to) }) };
    const { entries, more } = await store.list(range, { limit, keysOnly: true });
    return { names: entries.map(({ keyBytes }) => nameOf(keyBytes)), more };
  };
  const start = Date.now();
  return async (seconds: number): Promise<string[]> => {
    vi.useFakeTimers({ toFake: ["Date"], now: start + 1000 * seconds });
    const { queues } = await monitor.survey(read, readable === undefined ? [] : [readable]);
    vi.useRealTimers();
    return findQueueProblems(queues).map(({ text }) => text);
  };
}

const unattended = (name: string) => expect.stringContaining(`The queue ${name} has no worker`);

test("a job counts as without a worker a minute after it fell due, which leaves the alarm its time", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect();
  await new JobQueue(store, "now").add("1");
  await new JobQueue(store, "soon").add("1", { delaySeconds: 600 });
  await new JobQueue(store, "busy").add("1");
  await store.put("busy/alive/0123456789abcdef", "");
  const findingsIn = watch(store);
  expect(await findingsIn(30)).toEqual([]);
  expect(await findingsIn(630)).toEqual([unattended("now")]);
  expect(await findingsIn(700)).toEqual([unattended("now"), unattended("soon")]);
});

test("the job of a dead worker counts a minute after the console has first seen it", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect();
  await store.put("mails/held/0123456789abcdef/1000000000000000-old-1", "");
  const findingsIn = watch(store);
  expect(await findingsIn(0)).toEqual([]);
  expect(await findingsIn(61)).toEqual([unattended("mails")]);
});

test("dead letters are found within a token's prefix, also in a namespace that isn't UTF-8", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect();
  for (const space of ["own/\xff", "other/"]) {
    const queue = new JobQueue(store.namespace(bytesOf(space)), "é");
    await queue.add("1");
    const fail = () => Promise.reject(new Error("no"));
    await queue.work(fail, { attempts: 1, untilEmpty: true, onError: () => undefined }).done;
  }
  expect(await watch(store, "own/")(0)).toEqual([
    String.raw`The queue own/\xffé has 1 dead letter to retry or delete.`,
  ]);
});

test("many troubled queues make a few findings", () => {
  const counts = { dead: 2, hasMoreDead: false, isOrphaned: false };
  const queues = ["a", "b", "c", "d", "e"].map((name) => ({
    name,
    ...counts,
    unattendedSeconds: undefined,
  }));
  const findings = findQueueProblems(queues);
  expect(findings.map(({ href }) => href).join(" ")).toBe(
    "#/queues/a #/queues/b #/queues/c #/queues",
  );
  expect(findings.at(-1)?.text).toContain("2 more queues");
});
