/** A Worker with the store inside, and a client of it in another time zone. */
import { writeFileSync } from "node:fs";
import { collection, connect, json } from "quorate/client";
import { SECRET, Wrong, runCommand, show, startWorker, until } from "./kit.js";

const worker = await startWorker({
  objects: { ROOM: "Room" },
  entrypoints: { KV: "KVEntrypoint", STORE: "StoreEntrypoint" },
});
const visit = async (path) => (await fetch(worker.url + path)).json();
const store = connect({ edge: worker.url, token: SECRET });

await show("openStore", () => visit("/count"));
await show("Workers KV and its limits", () => visit("/workers-kv"));
await show("an entry's buffer over a service binding", async () => {
  const text = await visit("/binding");
  if (text.includes("draft")) throw new Wrong("the buffer holds another entry");
  return text;
});
await show("an index on Date.parse", async () => {
  const indexes = { byStart: (event) => Date.parse(event.start) };
  const events = collection("events/", { codec: json(), indexes }).in(store);
  await until(async () => (await store.get("events/catalog"))?.value.includes("ready"));
  await events.put("1", { start: "2026-03-01T10:00:00Z" });
  return events.query("byStart", { gte: 0 }).count();
});
await show("an import of a table", async () => {
  writeFileSync("people.csv", "id,height,active,zip\n1,1.8,t,01234\n2,1.80,f,NULL\n");
  const target = `--edge=${worker.url} --token=${SECRET}`;
  const [code] = await runCommand(`import people.csv --collection=people ${target}`);
  if (code !== 0) throw new Error(`the import exited with ${code}`);
  const { entries } = await store.list({ prefix: "people/records/" });
  return entries.map(({ value }) => JSON.parse(value));
});
store.close();
await show("a flag changes in a Durable Object", () => visit("/flags"));
await show("a voter is reset during a large function", () => visit("/reset"));
await worker.stop();
