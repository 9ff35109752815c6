/** An app changes the indexes of collections that it builds by itself. */
import { atomically, collection, connect } from "quorate/client";
import { signToken } from "quorate/proxy";
import { serveProxy } from "quorate/proxy/node";
import { Wrong, refusal, show, startMember, times } from "./kit.js";

const member = await startMember();
const store = connect({ endpoints: member.url });
const indexed = (prefix, index, where = store) =>
  collection(prefix, { indexes: { index } }).in(where);
const exact = (version) => ({ key: (user) => user.mail, version, unique: true });
const lower = (version) => ({ key: (user) => user.mail.toLowerCase(), version, unique: true });

await show("an index that loops over a number", async () => {
  let longest = 0;
  const keys = ({ room, firstDay, nights }) => {
    if (nights > longest) longest = nights;
    return times(Math.min(nights, 10_000), (night) => [room, firstDay + night]);
  };
  const bookings = indexed("bookings/", { keys, unique: true });
  await bookings.put("1", { room: 7, firstDay: 10, nights: 3 });
  const { status } = await refusal(() => bookings.put("2", { room: 7, firstDay: 12, nights: 1 }));
  return { status, isShort: longest < 10_000 };
});
await show("other fields before a build", async () => {
  await indexed("tasks/", { fields: ["owner"] }).put("1", { owner: "ada", assignee: "bob" });
  const query = indexed("tasks/", { fields: ["assignee"] }).query("index", { equals: "ada" });
  const found = await query.first().catch((error) => error);
  if (!(found instanceof Error)) throw new Wrong("Ada gets Bob's task");
  return found.code;
});
await show("a put between a change of fields and its build", async () => {
  await indexed("cards/", { fields: ["owner"] }).put("1", { owner: "ada", assignee: "bob" });
  const cards = indexed("cards/", { fields: ["assignee"] });
  await cards.put("2", { owner: "bob", assignee: "ada" });
  await cards.build();
  const { entries } = await cards.query("index").list();
  return entries.map(({ key }) => key);
});
await show("a raised version with other keys", async () => {
  await indexed("users/", exact(1)).put("1", { mail: "Ada" });
  const error = await indexed("users/", lower(2))
    .put("2", { mail: "Ada" })
    .catch((each) => each);
  if (error === undefined) throw new Wrong("two users have one address");
  return error.code;
});
await show(
  "a raised version with equal keys, also for a token that can't read all records",
  async () => {
    await indexed("staff/", exact(1)).put("ada", { mail: "ada" });
    const keys = [{ kty: "oct", alg: "HS256", k: "A".repeat(43) }];
    const settings = { QUORATE_PEERS: member.url, QUORATE_JWT_KEYS: JSON.stringify({ keys }) };
    const own = ["catalog", "index/", "records/bob", "manifests/bob"].map((key) => `staff/${key}`);
    const token = await signToken(settings, { subject: "bob", read: own, write: own, ttl: 600 });
    const proxy = await serveProxy(settings, { port: 0 });
    const page = connect({ edge: `http://127.0.0.1:${proxy.port}`, token });
    try {
      await indexed("staff/", exact(2)).put("eve", { mail: "eve" });
      await indexed("staff/", exact(2), page).put("bob", { mail: "bob" });
      const count = (where) => indexed("staff/", exact(2), where).query("index").count();
      return [
        await count(page),
        (await atomically(page, count)).result,
        await indexed("staff/", exact(2)).build(),
      ];
    } finally {
      page.close();
      await proxy.stop();
    }
  },
);
await show("a build's error for a duplicate", async () => {
  for (const mail of ["ada", "Bob", "bob"])
    await collection("guests/").in(store).put(mail, { mail });
  return refusal(() => indexed("guests/", lower(1)).build());
});
await show("a lookup beside a duplicate", async () => {
  const query = indexed("guests/", lower(1)).query("index", { equals: "ada" });
  return query.count().catch(() => Promise.reject(new Wrong("Ada can't sign in")));
});
await show("text that is cut inside an emoji", async () => {
  const index = (note) => note.title.slice(0, 3);
  const put = (tx) => indexed("notes/", index, tx).put("1", { title: "Hi😀" });
  const { result: error } = await atomically(store, (tx) => refusal(() => put(tx)));
  if ((await store.count({ prefix: "notes/" })) > 0) throw new Wrong("a failed put has written");
  return error;
});
store.close();
await member.stop();
