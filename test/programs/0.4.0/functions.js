/** Functions at their documented limits. */
import { collection, defineFunction, defineFunctions, functionsOf, json } from "quorate/client";
import { startTestCluster } from "quorate/testing";
import { z } from "zod";
import { refusal, show, showLargest, showLimit, times } from "./kit.js";

const PATIENT = { timeoutMilliseconds: 60_000 };
const writing = (run, more) => defineFunction({ ...PATIENT, run, ...more });
const reading = (run) => writing(run, { readOnly: true });
const rows = collection("rows/", { codec: json(), indexes: {} });
const functions = defineFunctions({
  lengthOf: reading((_tx, list) => list.length),
  route: writing((_tx, points) => points.length, {
    args: [z.array(z.tuple([z.number(), z.number()]))],
  }),
  result: writing((_tx, bytes) => "x".repeat(bytes)),
  readOnlyResult: reading((_tx, bytes) => "x".repeat(bytes)),
  rewrite: writing(async (tx, count) => {
    const values = await Promise.all(times(count, (at) => tx.get(`k/${at}`)));
    for (const [at, value] of values.entries()) tx.put(`k/${at}`, `${value}!`);
    return values.length;
  }),
  addRows: writing(
    async (tx, count) =>
      (await Promise.all(times(count, (at) => rows.in(tx).put(`${at}`, { at })))).length,
  ),
  list: reading(async (tx, prefix, limit) => (await tx.list({ prefix }, { limit })).entries.length),
  use: writing((tx, count) => void times(count, () => tx.put("used", ""))),
  append: writing(async (tx) => {
    tx.put("log", "x".repeat(300_000));
    for (let line = 0; line < 1000; line += 1) tx.put("log", `${await tx.get("log")}.`);
    return (await tx.get("log")).length;
  }),
  countIn: (tx, prefix) => tx.as(json(), prefix).count({ prefix: "big/" }),
  fail: (tx) => {
    tx.put("failed", "");
    throw new Error("sold out");
  },
});

const cluster = await startTestCluster({ functions });
const store = cluster.connect(PATIENT);
const api = functionsOf(store);
await store.putMany(times(60_000, (at) => [`k/${at}`, "1"]));
await store.putMany(times(9, (at) => [`big/${at}`, "x".repeat(2 ** 20 - 10)]));

await show("an error writes nothing", async () => [
  await api.fail().catch(({ message }) => message),
  await store.get("failed"),
]);
await show("17 000 points", () => api.route(times(17_000, (at) => [at % 90, 1])));
await show("half a million numbers", () => api.lengthOf(times(500_000, () => 1)));
await show("16 000 keys", () => api.rewrite(16_000));
await show("7500 records", () => api.addRows(7500));
await show("60 000 entries", () => api.list("k/"));
await show("1000 appends to 300 KB", () => api.append());
await show("an optional namespace", () => api.countIn());
await show("a missing namespace of a user", () =>
  refusal(() => functionsOf(cluster.connect({ caller: { subject: "ada" } })).countIn()),
);
await showLimit("the arguments' bytes", (bytes) => api.lengthOf("x".repeat(bytes)), 2 ** 20 - 4);
await showLargest("a result's bytes", api.result, 3888, 3900);
await showLimit("a read-only result's bytes", api.readOnlyResult, 2 ** 20 - 12);
await showLimit("the bytes read", (limit) => api.list("big/", limit), 7, 9);
await showLimit("the uses of tx", api.use, 100_000);
await cluster.stop();
