/** An app's health on an in-memory cluster, as `doctor` and the metrics report it, and what it costs. */
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { findingsOfApp } from "../../../node-runner/cli/commands/diagnostics/app-findings.ts";
import { examineApp } from "../../../shared/app-health/app-health.ts";
import {
  JobQueue,
  bytes,
  collection,
  defineFunctions,
  put,
  schema,
} from "../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { appMetricsText } from "../../../worker/api/operate/app-metrics-route.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

const links = collection("links/", { codec: schema(z.object({ owner: z.string() })), indexes: {} });
const functions = defineFunctions({ teamLinks: links.inEach("teams/*/"), links });
const READABLE = '{"owner":"ada"}';

async function start() {
  const cluster = await startTestCluster({ functions });
  onTestFinished(() => cluster.stop());
  const store = cluster.connect();
  const fill = async (
    count: number,
    keyOf: (at: number) => string,
    value: string,
  ): Promise<void> => {
    const puts = Array.from({ length: count }, (_, at) => put(keyOf(at), value));
    while (puts.length > 0) await store.txn({ do: puts.splice(0, 100) });
  };
  const examine = () => examineApp(store.as(bytes));
  const doctor = async () =>
    findingsOfApp(await examine()).map(({ level, text }) => `${level}: ${text}`);
  return { cluster, store, fill, examine, doctor };
}

test("a healthy app is ok, and its examination writes nothing", async () => {
  const { store, doctor } = await start();
  await store.put("links/records/a", READABLE);
  await new JobQueue(store, "mails").add("1");
  const { revision } = await store.put("mails/dead/a key of the app", "");
  expect(await doctor()).toEqual([
    "ok: the deployed code can read all records (1)",
    "ok: no job queue has dead letters or lacks a worker (1 checked)",
  ]);
  expect((await store.status()).header.revision).toBe(revision);
});

test("unreadable records, dead letters and a dead worker are warnings and metrics, with names escaped", async () => {
  const { store, fill, examine, doctor } = await start();
  await fill(130, (at) => `links/records/${at}`, "{}");
  await store.put("teams/a/links/records/1", READABLE);
  await store.put("teams/b\u001b/links/records/1", "no JSON");
  await store.put('a"\n/dead/1000000000000000-job-1', "");
  await store.put("mails/held/0123456789abcdef/1000000000000000-job-1", "");
  expect(await doctor()).toEqual([
    expect.stringMatching(
      /^warning: .* 1 of 2 records .* "teamLinks"; in "teams\/b\\x1b\/links\/"/,
    ),
    expect.stringMatching(/^warning: .* 130 of 130 records .* "links"; .*owner/),
    String.raw`warning: the queue "a"\x0a" has 1 dead letter`,
    'warning: the queue "mails" has no worker, and its last one died during a job',
  ]);
  expect(appMetricsText(await examine()).split("\n")).toEqual(
    expect.arrayContaining([
      String.raw`quorate_app_dead_letters{queue="a\"\\x0a"} 1`,
      'quorate_app_queue_unattended{queue="mails"} 1',
      'quorate_app_records_unreadable{collection="links"} 130',
      'quorate_app_check_complete{part="records"} 1',
    ]),
  );
});

test("a large app is sampled, and a collection in many namespaces leaves calls for the next", async () => {
  const { store, fill, examine } = await start();
  await fill(200, (at) => `teams/${at}/other`, "");
  await fill(600, (at) => `links/records/${at}`, "{}");
  await fill(2002, (at) => `q/dead/1000000000000000-${at >> 1}-1${at % 2 ? "/error" : ""}`, "");
  using calls = vi.spyOn(store.scope.client, "call");
  const { records, jobs } = await examine();
  expect(records.collections).toMatchObject([
    { checked: 0, isComplete: false },
    { checked: 500, unreadable: 500, isComplete: false },
  ]);
  expect(jobs.queues).toMatchObject([{ dead: 1000, hasMoreDead: true }]);
  expect(calls.mock.calls.length).toBeLessThan(80);
});

test("records that are too large for one run make a small sample", async () => {
  const { store, doctor } = await start();
  for (let at = 0; at < 10; at += 1) await store.put(`links/records/${at}`, `"${"x".repeat(1e6)}"`);
  expect(await doctor()).toEqual([expect.stringContaining("3 of the first 3 records")]);
});

test("an empty store gets no call of a function, which would create a named one", async () => {
  const { store, doctor } = await start();
  using calls = vi.spyOn(store.scope.client, "call");
  expect(await doctor()).toEqual([]);
  expect(calls.mock.calls.map(([{ method }]) => method)).toEqual(["range", "range"]);
});

test("a caller who is no administrator learns nothing of the records", async () => {
  const { cluster, store } = await start();
  await store.put("links/records/a", "{}");
  const { records } = await examineApp(cluster.connect({ caller: { subject: "ada" } }).as(bytes));
  expect(records).toEqual({ collections: [], isComplete: false });
});
