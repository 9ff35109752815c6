/** A second Worker, written as an app would be, that calls the store over service bindings. */
import { watched } from "../../../shared/sdk/client/index.ts";
import type { StoreEntrypoint } from "../../../worker/api/binding/store-entrypoint.ts";

interface AppEnv {
  readonly STORE: Service<typeof StoreEntrypoint>;
  /** A binding whose props restrict its permissions. */
  readonly LIMITED: Service<typeof StoreEntrypoint>;
  readonly MISTYPED: Service<typeof StoreEntrypoint>;
}

export default {
  async fetch(request: Request, env: AppEnv): Promise<Response> {
    const { pathname } = new URL(request.url);
    if (pathname === "/limited") return Response.json(await limited(env));
    if (pathname === "/helpers") return Response.json(await helpers(env));
    if (pathname === "/mistakes") return Response.json(await mistakes(env));
    if (pathname === "/watch") return Response.json(await watching(env));
    if (pathname === "/watch-left") return Response.json(await watchingLeft(env));
    if (pathname === "/watch-many") return Response.json(await watchingMany(env));
    const missing = await env.STORE.get("app/none");
    const { revision } = await env.STORE.put("app/greeting", "hello");
    using entry = await env.STORE.get("app/greeting", { consistency: "session" });
    const taken = await env.STORE.compareAndSet("app/greeting", 0, "lost");
    const set = await env.STORE.compareAndSet("app/greeting", entry?.modRevision ?? 0, "changed");
    using listing = await env.STORE.list({ prefix: "app/" });
    using lease = await env.STORE.grantLease(30);
    await env.STORE.put("app/leased", "x", { lease: lease.id });
    const ttl = await env.STORE.keepAlive(lease.id);
    await env.STORE.revokeLease(lease.id);
    const gone = await env.STORE.get("app/leased");
    await env.STORE.put("app/count", "40", { ttl: 60 });
    const counted = await env.STORE.increment("app/count", 2);
    const { deleted } = await env.STORE.delete({ prefix: "app/" });
    return Response.json({
      counted,
      missing: missing === undefined,
      value: entry?.value,
      modRevision: entry?.modRevision === revision,
      taken: taken.succeeded,
      set: set.succeeded,
      listed: listing.entries.map(({ key, value }) => [key, value]),
      ttl,
      gone: gone === undefined,
      deleted,
    });
  },
};

function refusal(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => "it was allowed",
    (error: unknown) => (error instanceof Error ? error.message : String(error)),
  );
}

async function helpers({ STORE }: AppEnv): Promise<object> {
  await STORE.putMany([
    ["h/a", "1"],
    ["h/b", new Uint8Array([50])],
  ]);
  using lease = await STORE.grantLease(600);
  await STORE.create("h/c", "3", { lease: lease.id });
  const left = await STORE.secondsLeft("h/c");
  const [seen, missing] = await STORE.getMany(["h/c", "h/none"]);
  if (seen === undefined) throw new Error("h/c was not created");
  await STORE.replace(seen, "4");
  const first = await STORE.listPage({ prefix: "h/" }, { limit: 2, consistency: "session" });
  const second = await STORE.listPage({ prefix: "h/" }, { cursor: first.cursor });
  const descending = [
    await STORE.list({ prefix: "h/" }, { reverse: true }),
    await STORE.listPage({ prefix: "h/" }, { sort: { by: "key", order: "descend" } }),
  ];
  return {
    descending: descending.map(({ entries }) => entries.map(({ value }) => value).join("")),
    missing: missing === undefined,
    pages: [first, second].map(({ entries }) => entries.map(({ value }) => value)),
    created: await refusal(STORE.create("h/c", "lost")),
    code: await STORE.create("h/c", "lost").catch((error: unknown) => Object(error).code),
    replaced: await refusal(STORE.replace(seen, "lost")),
    left,
    stays: (await STORE.secondsLeft("h/a")) === Infinity,
    taken: [(await STORE.getAndDelete("h/a"))?.value, (await STORE.getAndDelete("h/a"))?.value],
    deleted: (await STORE.delete({ prefix: "h/" })).deleted,
  };
}

/** Makes the mistakes of an untyped app. Returns each error, and the keys that remain. */
async function mistakes(env: AppEnv): Promise<object> {
  const untyped = (value: unknown): never => value as never;
  await env.STORE.put("m/\uFEFF", "\uFEFFtext");
  const selectors: readonly unknown[] = [
    ["m/a"],
    { prefx: "m/" },
    { all: false },
    { prefix: undefined },
    { prefix: "m/", from: "m/a" },
    undefined,
  ];
  const told: string[] = [];
  for (const selector of selectors) {
    told.push(await refusal(env.STORE.delete(untyped(selector))));
    told.push(await refusal(env.STORE.list(untyped(selector))));
    told.push(await refusal(env.STORE.watch(untyped(selector))));
  }
  told.push(await refusal(env.STORE.delete({ prefix: "" })));
  told.push(await refusal(env.STORE.get(untyped({ prefix: "m/" }))));
  told.push(await refusal(env.STORE.put("m/a", untyped({ a: 1 }))));
  told.push(await refusal(env.STORE.put("m/a", "x", { ttl: 0 })));
  told.push(await refusal(env.STORE.compareAndSet(untyped({ prefix: "m/" }), 0, "x")));
  told.push(await refusal(env.STORE.watch({ all: true }, untyped({ revision: 2 }))));
  told.push(await refusal(env.STORE.keepAlive(untyped(5))));
  using listing = await env.STORE.list({ prefix: "m/" });
  const left = listing.entries.map(({ key, keyBytes, value }) => [key, keyBytes.length, value]);
  const { deleted } = await env.STORE.delete("m/\uFEFF");
  return { told, left, deleted };
}

async function limited(env: AppEnv): Promise<object> {
  await env.LIMITED.put("mine/a", "x");
  const read = await env.LIMITED.get("mine/a");
  return {
    read: read?.value,
    foreignRead: await refusal(env.LIMITED.get("theirs/a")),
    foreignWrite: await refusal(env.LIMITED.put("theirs/a", "x")),
    mistyped: await refusal(env.MISTYPED.get("mine/a")),
    everything: await refusal(env.LIMITED.list({ all: true })),
  };
}

/** A watch that is closed and resumed, one from a past revision, and one that is not allowed. */
async function watching(env: AppEnv): Promise<object> {
  const seen: (string | undefined)[][] = [];
  const ids: string[] = [];
  for await (const { type, id, entry } of watched(env.STORE.watch({ prefix: "w/" }))) {
    if (type === "ready") {
      await env.STORE.put("w/a", "1");
      await env.STORE.put("other", "x");
      await env.STORE.put("w/b", "2");
      await env.STORE.delete("w/a");
    }
    seen.push([type, entry?.key, entry?.value]);
    ids.push(id);
    if (seen.length === 4) break;
  }
  const resumed: (string | undefined)[][] = [];
  const after = ids[1] ?? "";
  for await (const { type, entry } of watched(env.STORE.watch({ prefix: "w/" }, { after }))) {
    resumed.push([type, entry?.key]);
    if (resumed.length === 3) break;
  }
  const refused = await refusal(watched(env.LIMITED.watch({ prefix: "theirs/" })).next());
  return { seen, resumed, refused };
}

/** Loops that exit while they wait for an event, in a request that lasts until the watch has ended. */
async function watchingLeft(env: AppEnv): Promise<object> {
  const loop = watched(env.STORE.watch({ prefix: "left/" }));
  await loop.next();
  const waiting = loop.next();
  await loop.return();
  const { done } = await waiting;
  await new Promise((resolve) => setTimeout(resolve, 3000));
  return { done };
}

/** More large events than a reader's buffer holds at once. */
async function watchingMany(env: AppEnv): Promise<object> {
  const count = 40;
  const revisions: number[] = [];
  const seen: number[] = [];
  for await (const { type, revision } of watched(env.STORE.watch({ prefix: "many/" }))) {
    if (type !== "ready") seen.push(revision);
    else {
      for (let each = 0; each < count; each += 1) {
        revisions.push((await env.STORE.put("many/key", "x".repeat(10_000))).revision);
      }
    }
    if (seen.length === count) break;
  }
  return { same: JSON.stringify(seen) === JSON.stringify(revisions), count: seen.length };
}
