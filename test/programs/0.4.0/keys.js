/** Keys, transactions, watches, leases and local replicas on a Node member, with their limits. */
import { atomically, connect, get, json, key, nested, put } from "quorate/client";
import { cbor } from "quorate/client/cbor";
import { replicate } from "quorate/replica";
import { Wrong, refusal, show, showLargest, showLimit, startMember, times } from "./kit.js";

const member = await startMember();
for (const transport of ["socket", "post"]) {
  const store = connect({ endpoints: [member.url], transport }).namespace(`${transport}/`);
  await show(`one key by ${transport}`, async () => [
    await store.create("a", "1"),
    await refusal(() => store.create("a", "2")),
    await store.replace(await store.get("a"), "3"),
    await store.update("a", (value) => `${value}0`),
    await store.increment("a", -5),
    await store.put("a", "\ufeffé", { previous: true }),
    await store.getAndDelete("a"),
    await store.get("a"),
  ]);
  await show(`ranges by ${transport}`, async () => {
    await store.putMany(times(5, (at) => [`r/${at}`, `${5 - at}`]));
    const { cursor } = await store.listPage({ prefix: "r/" }, { limit: 2, reverse: true });
    return [
      await store.list({ prefix: "r/" }, { limit: 2, sort: { by: "value", order: "ascend" } }),
      (await store.listPage({ prefix: "r/" }, { limit: 2, reverse: true, cursor })).entries,
      await store.getMany(["r/4", "missing"]),
      await store.count({ from: "r/1", to: "r/3" }),
      await store.txn({ if: [key("r/0").isMissing()], do: [put("r/0", "")], else: [get("r/0")] }),
      await refusal(() => store.delete({ prefix: "" })),
      await store.delete({ prefix: "r/" }),
    ];
  });
  store.close();
}

const store = connect({ endpoints: [member.url] });
await show("a watch sees a lease end", async () => {
  const lease = await store.lease(60);
  const { revision } = await store.put("leased", "1", { lease });
  await lease.revoke();
  const types = [];
  for await (const { type } of store.watch("leased", { fromRevision: revision })) {
    if (types.push(type) === 2) break;
  }
  await store.compact(revision + 1);
  return [types, await refusal(() => store.get("leased", { revision }))];
});
await show("codecs", async () => {
  await store.as(cbor()).put("cbor", [new Date(0), 2n ** 60n, Uint8Array.of(1)]);
  return [
    await store.as(cbor()).get("cbor"),
    await refusal(() => store.as(json()).put("map", new Map())),
  ];
});
await show("a local replica", async () => {
  await store.put("flags/new", "on");
  const near = await replicate(connect({ endpoints: [member.url] }), { prefix: "flags/" });
  const entry = await near.get("flags/new");
  near.close();
  return entry;
});
await show("a clone of an entry", async () => {
  await store.putMany(Object.entries({ "posts/1": "published", "posts/2": "draft" }));
  const { entries } = await store.list({ prefix: "posts/" });
  const text = Buffer.from(structuredClone(entries[0]).bytes.buffer).toString();
  if (text.includes("draft")) throw new Wrong("the clone holds another entry");
  return text;
});
await show("a race of two reads in a transaction", async () => {
  const { result } = await atomically(store, async (tx) => {
    await tx.get("posts/1");
    const first = await Promise.any([tx.get("posts/1"), tx.get("posts/2")]);
    tx.put("first", first);
    return first;
  });
  return [result, (await store.get("first")).value];
});

const nest = (depth) => (depth === 1 ? { do: [get("a")] } : { do: [nested(nest(depth - 1))] });
const MIB = 2 ** 20;
await showLargest(
  "a request's bytes",
  (bytes) => store.put("large", "x".repeat(bytes)),
  1.5 * MIB - 64,
  1.5 * MIB,
);
await showLimit(
  "a transaction's operations",
  (count) => store.txn({ do: times(count, (at) => put(`t/${at}`, "")) }),
  128,
);
await showLargest("a transaction's depth", (depth) => store.txn(nest(depth)), 30, 33);
await showLimit("a counter's range", (by) => store.increment("counter", by), 2n ** 63n - 1n, 1n);
await showLimit("a lease's TTL", async (ttl) => (await store.lease(ttl)).revoke(), 9_000_000_000);
await store.putMany(times(17, (at) => [`big/${at}`, "x".repeat(1_000_000)]));
await showLimit(
  "a response's bytes",
  (limit) => store.txn({ do: [get({ prefix: "big/" }, { limit })] }),
  16,
);
await show(
  "a list beyond one response",
  async () => (await store.list({ prefix: "big/" })).entries.length,
);
store.close();
await member.stop();
