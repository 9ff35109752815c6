/** Collections across an app's deploys, and their limits. */
import { collection, defineFunctions, json, runJobs } from "quorate/client";
import { startTestCluster } from "quorate/testing";
import { Wrong, refusal, show, showLargest, showLimit, times, until } from "./kit.js";

const cluster = await startTestCluster();
const store = cluster.connect();

/** Declares a collection, and waits until its index `name` serves queries. */
async function deploy(declared, name) {
  const jobs = await runJobs(store, defineFunctions({ declared }));
  await until(() =>
    declared
      .in(store)
      .query(name)
      .list()
      .catch(() => undefined),
  );
  await jobs.stop();
}

const indexes = {
  byOwner: (task) => [task.owner, task.due],
  bySlug: { key: (task) => task.slug, unique: true },
};
await show("queries", async () => {
  const tasks = collection("tasks/", { codec: json(), indexes }).in(store);
  for (const due of [3, 1, 2]) await tasks.put(`${due}`, { owner: "ada", due, slug: `s${due}` });
  const { entries } = await tasks
    .query("byOwner", { equals: ["ada"], reverse: true, limit: 2 })
    .list();
  return [entries.map(({ value }) => value), await refusal(() => tasks.put("4", { slug: "s1" }))];
});
await show("a new version with equal keys", async () => {
  const [older, newer] = [1, 2].map((version) =>
    collection("notes/", { codec: json(), indexes, version }),
  );
  await deploy(older, "byOwner");
  await older.in(store).put("1", { owner: "ada", due: 1 });
  await deploy(newer, "byOwner");
  await older.in(store).put("2", { owner: "ada", due: 2 });
  return newer.in(store).query("byOwner").count();
});
await show("a repair beside the comments of a page named index", async () => {
  const pages = collection("pages/", { codec: json(), indexes }).in(store);
  await pages.put("index", { owner: "ada", due: 1 });
  const comments = collection("pages/index/", { codec: json(), indexes: {} }).in(store);
  await comments.put("1", "first");
  await pages.build({ full: true });
  if ((await comments.get("1")) === undefined) throw new Wrong("the repair deleted a comment");
  return comments.get("1");
});

const tagged = () =>
  collection("tagged/", {
    codec: json(),
    indexes: { byTag: { keys: (tags) => tags, idsOnly: true } },
  }).in(store);
await showLargest(
  "an index key's length",
  (length) => tagged().put("long", ["x".repeat(length)]),
  65_000,
  65_537,
);
await showLimit(
  "a record's index keys",
  (count) => tagged().put("many", times(count, String)),
  4000,
);
await cluster.stop();
