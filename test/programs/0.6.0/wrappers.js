/** Tracing, a local copy and a sender's own body change no result. */
import { JobQueue, confirmHeld, connect } from "quorate/client";
import { serveProxy } from "quorate/proxy/node";
import { replicate } from "quorate/replica";
import { Wrong, show, startMember } from "./kit.js";

// No call is sampled, so the member sends no trace. The address is its own.
const [port] = process.env.PROGRAM_PORTS.split(",");
const member = await startMember(
  "--enable-distributed-tracing",
  `--distributed-tracing-address=127.0.0.1:${port}`,
);
const proxy = await serveProxy({ QUORATE_PEERS: member.url }, { port: 0 });
const store = connect({ endpoints: member.url });

await show("a put after a delete, with tracing", async () => {
  await store.put("cart/old", "");
  await Promise.all([
    store.delete({ prefix: "cart/" }, { previous: true }),
    store.put("cart/new", "kept"),
  ]);
  const entry = await store.get("cart/new");
  if (entry === undefined) throw new Wrong("the earlier delete has erased the put");
  return entry.value;
});

await show("a cached read after a write through a local copy", async () => {
  const original = connect({ endpoints: member.url });
  const near = await replicate(original, { prefix: "flags/" });
  const cached = () => original.get("flags/a", { consistency: { maxAgeMilliseconds: 600_000 } });
  await original.put("flags/a", "old");
  await cached();
  await near.put("flags/a", "new");
  const { value } = await cached();
  near.close();
  if (value !== "new") throw new Wrong("the cache is older than the client's own write");
  return value;
});

async function count(key, fields) {
  const init = { method: "POST", body: JSON.stringify(fields) };
  const response = await fetch(`http://127.0.0.1:${proxy.port}/increment?key=${key}`, init);
  await response.arrayBuffer();
  const entry = await store.get(key);
  if (entry === undefined) throw new Wrong(`the event got a ${response.status}`);
  return { value: entry.value, expires: Boolean(entry.lease) };
}

await show("an event with an amount", () => count("paid", { event: "paid", amount: 1999 }));
await show("an event with a TTL", async () => {
  const counter = await count("records", { domain: "example.com", ttl: 300 });
  if (counter.expires) throw new Wrong("the counter has the event's TTL");
  return counter;
});
await show("parameters with a comment", () => count("own", { by: 2, ttl: 300, reason: "x" }));

async function inJob(name, use) {
  const queue = new JobQueue(store, name);
  await queue.add("one");
  let result;
  const handler = async (job) => {
    result = use(job);
    await result.catch(() => undefined);
  };
  await queue.work(handler, { untilEmpty: true, onError() {} }).done;
  return result;
}

await show("the clone of a job", () =>
  inJob("cloned", async ({ signal, ...job }) => {
    signal.throwIfAborted();
    try {
      return structuredClone(job).value;
    } catch (error) {
      throw new Wrong(error.name);
    }
  }),
);
await show("the copy of a lost job", () =>
  inJob("lost", async (job) => {
    await store.delete({ prefix: "lost/" });
    return confirmHeld({ ...job }).catch((error) => error.code);
  }),
);

store.close();
await proxy.stop();
await member.stop();
