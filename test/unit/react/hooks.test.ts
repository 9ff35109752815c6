/**
 * The React hooks on an in-memory cluster, in happy-dom and in server rendering.
 * It runs in real time, because React delays the end of a Suspense with a timer that it took when it was
 * loaded.
 */
import { Window } from "happy-dom";
import { StrictMode, Suspense, createElement, useState } from "react";
import { flushSync } from "react-dom";
import { renderToString } from "react-dom/server";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import {
  RpcError,
  bytes,
  collection,
  defineFunction,
  defineFunctions,
  functionsOf,
  json,
  plain,
  schema,
  text,
} from "../../../shared/sdk/client/index.ts";
import type { FunctionTx, LiveQuery, Store } from "../../../shared/sdk/client/index.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import {
  StoreProvider,
  skip,
  useConnection,
  usePendingCalls,
  useLive,
  useLiveValue,
  usePresence,
  useQuery,
  useStore,
} from "../../../shared/sdk/react/index.ts";
import type { Live, LiveEntries, Present } from "../../../shared/sdk/react/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { TestCluster } from "../../../shared/sdk/testing/index.ts";
import { club } from "../../support/club-functions.ts";
import { LINGER_MILLISECONDS } from "../../../shared/sdk/react/shared-range.ts";

let cluster: TestCluster;
let store: Store<string>;
let unmounts: (() => void)[];

const window = new Window();
// React looks for a DOM when it is loaded.
Object.assign(globalThis, { window, document: window.document });
const { createRoot } = await import("react-dom/client");

beforeEach(async () => {
  cluster = await startTestCluster({ members: 1 });
  store = cluster.connect();
  unmounts = [];
});
afterEach(async () => {
  for (const unmount of unmounts) unmount();
  await cluster.stop();
});

/** Renders one component per hook, and records its results and render count. */
function render<Shown>(...hooks: readonly (() => Shown)[]): {
  readonly shown: Shown[];
  readonly renders: number[];
  readonly unmount: () => void;
} {
  const shown: Shown[] = [];
  const renders = hooks.map(() => 0);
  const components = hooks.map((hook, place) => {
    const Shows = (): null => {
      shown[place] = hook();
      renders[place] = (renders[place] ?? 0) + 1;
      return null;
    };
    return createElement(Shows, null);
  });
  const root = createRoot(window.document.createElement("div"));
  flushSync(() => root.render(createElement(StrictMode, null, ...components)));
  const unmount = (): void => flushSync(() => root.unmount());
  unmounts.push(unmount);
  return { shown, renders, unmount };
}

test.for([undefined, true])("useQuery skips, shares and clears (keep: %s)", async (keep) => {
  await using clubs = await startTestCluster({ functions: club });
  const page = clubs.connect({ caller: { subject: "ada" } });
  await page.put("chess/members/ada", "");
  await page.put("chess/notes/1", "one");
  let choose = (_name: string): void => undefined;
  const { shown } = render(
    () => {
      const [name, setName] = useState("");
      choose = setName;
      const query = functionsOf<typeof club>(page).clubNotes;
      return useQuery(keep ? { query, keepPreviousValue: true } : query, name || skip);
    },
    () => useQuery(functionsOf<typeof club>(page).clubNotes, "chess"),
  );
  expect(shown).toEqual([{ isLoading: false }, { isLoading: true }]);
  await expect.poll(() => shown[1]?.value).toEqual(["one"]);
  flushSync(() => choose("chess"));
  expect(shown[0]?.value).toBe(shown[1]?.value);
  flushSync(() => choose("golf"));
  expect(shown[0]).toEqual({ value: keep && ["one"], isLoading: true });
  const denied = { value: undefined, isLoading: false, error: { message: "not a member" } };
  await expect.poll(() => shown[0], { timeout: 10_000 }).toMatchObject(denied);
  flushSync(() => choose("go"));
  expect(shown[0]).toEqual({ value: undefined, isLoading: true, error: undefined });
  flushSync(() => choose("chess"));
  flushSync(() => choose(""));
  expect(shown[0]).toEqual({ isLoading: false });
  await page.delete("chess/members/ada");
  await expect.poll(() => shown[1], { timeout: 10_000 }).toMatchObject(denied);
});

test.for([false, true])(
  "a query's entries stay while a longer list loads (idsOnly: %s)",
  async (idsOnly) => {
    const tasks = collection("tasks/", {
      codec: json<{ tags: string[] }>(),
      indexes: { byTag: { keys: (task) => task.tags, idsOnly } },
    }).in(store);
    for (const id of ["a", "b", "c"]) await tasks.put(id, { tags: ["x"] });
    let choose = (_limit: number): void => undefined;
    const { shown } = render(() => {
      const [limit, setLimit] = useState(2);
      choose = setLimit;
      return useLive(tasks.query("byTag", { equals: "x", limit })).entries.size;
    });
    await expect.poll(() => shown[0]).toBe(2);
    flushSync(() => choose(9));
    expect(shown[0]).toBe(2);
    await expect.poll(() => shown[0]).toBe(3);
  },
);

test("useQuery keeps its value while the store is busy, but not after a denial or for another user", async () => {
  const read = async (tx: FunctionTx): Promise<string | undefined> => {
    const text = await tx.get("text");
    if (text === "unavailable" || text === "permissionDenied") throw new RpcError(text, text);
    return text;
  };
  const functions = defineFunctions({ read: defineFunction({ readOnly: true, run: read }) });
  await using own = await startTestCluster({ functions });
  const ada = own.connect({ caller: { subject: "ada" } });
  let choose = (_page: Store<string>): void => undefined;
  const { shown } = render(() => {
    const [page, setPage] = useState(ada);
    choose = setPage;
    return useQuery(functionsOf<typeof functions>(page).read);
  });
  const steps = [
    ["one", "one", undefined],
    ["unavailable", "one", "unavailable"],
    ["permissionDenied", undefined, "permissionDenied"],
    ["unavailable", undefined, "unavailable"],
    ["two", "two", undefined],
  ] as const;
  for (const [text, ...expected] of steps) {
    await ada.put("text", text);
    await expect
      .poll(() => [shown[0]?.value, shown[0]?.error?.status], { timeout: 10_000 })
      .toEqual(expected);
  }
  await ada.put("text", "unavailable");
  await expect.poll(() => shown[0]?.error?.status, { timeout: 10_000 }).toBe("unavailable");
  ada.signIn();
  await expect.poll(() => shown[0]?.value, { timeout: 10_000 }).toBeUndefined();
  await ada.put("text", "three");
  await expect.poll(() => shown[0]?.value, { timeout: 10_000 }).toBe("three");
  flushSync(() => choose(own.connect({ caller: { subject: "bob" } })));
  expect(shown[0]).toEqual({ isLoading: true });
});

test("usePresence joins after an outage in which its lease may have been granted", async () => {
  const lost = new RpcError("unavailable", "the response was lost", { outcome: "unknown" });
  let isDown = true;
  const lease = () => (isDown ? Promise.reject(lost) : store.lease(60));
  const { shown } = render(() => usePresence(store, "room/", "ada", { lease }));
  await expect.poll(() => shown[0]?.error, { timeout: 10_000 }).toBe(lost);
  isDown = false;
  await expect.poll(() => shown[0]?.present, { timeout: 10_000 }).toEqual(["ada"]);
});

describe("useLiveValue", () => {
  test("loads, follows the value, and returns the fallback after a delete", async () => {
    await store.put("flag", "on");
    const { shown } = render(() => useLiveValue(store, "flag", "off"));
    expect(shown[0]).toEqual({ value: "off", isLoading: true, error: undefined });
    await expect.poll(() => shown[0]).toEqual({ value: "on", isLoading: false, error: undefined });
    await store.put("flag", "maybe");
    await expect.poll(() => shown[0]?.value).toBe("maybe");
    await store.delete("flag");
    await expect.poll(() => shown[0]?.value).toBe("off");
  });

  test("skips an invalid value, and reports why", async () => {
    await store.put("limits", '{"size":1}');
    const limits = () => useLiveValue(store.as(json<{ size: number }>()), "limits");
    const { shown } = render<Live<{ size: number } | undefined>>(limits);
    await expect.poll(() => shown[0]?.value).toEqual({ size: 1 });
    const before = shown[0]?.value;
    await store.put("limits", "{");
    await expect.poll(() => shown[0]?.error?.message).toContain("not valid JSON");
    expect(shown[0]?.value).toBe(before);
    await store.put("limits", '{"size":2}');
    await expect
      .poll(() => shown[0])
      .toEqual({ value: { size: 2 }, isLoading: false, error: undefined });
  });
});

describe("useLive", () => {
  test("skips a value that fails its schema, and reports it until it is mended", async () => {
    const tasks = store.as(schema(z.object({ title: z.string() })));
    await tasks.put("t/1", { title: "one" });
    const { shown } = render(() => {
      const { entries, error } = useLive(tasks, "t/");
      return [[...entries.values()].map(({ value }) => value.title), error?.message];
    });
    await expect.poll(() => shown[0]).toEqual([["one"], undefined]);
    await store.putMany(Object.entries({ "t/1": '{"title":1}', "t/2": '{"title":"two"}' }));
    await expect.poll(() => shown[0]).toEqual([["two"], expect.stringContaining('"t/1": title')]);
    await tasks.put("t/1", { title: "uno" });
    await expect.poll(() => shown[0]).toEqual([["uno", "two"], undefined]);
  });

  test("takes a range, an order and a limit, which may change", async () => {
    for (const key of "dbcaz") await store.put(key, "");
    let showMore = (): void => undefined;
    const { shown } = render(() => {
      const [limit, setLimit] = useState(2);
      showMore = () => setLimit(9);
      const sort = { by: "create", order: "descend" } as const;
      const { entries, more } = useLive(store, { from: "a", to: "y" }, { sort, limit });
      return [[...entries.keys()].join(""), more];
    });
    await expect.poll(() => shown[0]).toEqual(["ac", true]);
    await store.put("e", "");
    await expect.poll(() => shown[0]).toEqual(["ea", true]);
    showMore();
    await expect.poll(() => shown[0]).toEqual(["eacbd", false]);
  });

  test("keeps a reversed range apart from the same range in ascending order", async () => {
    for (const key of "bca") await store.put(key, "");
    const { shown } = render(() => {
      const ascending = useLive(store, { from: "a", to: "y" });
      const descending = useLive(store, { from: "a", to: "y" }, { reverse: true });
      return [...ascending.entries.keys(), ...descending.entries.keys()].join("");
    });
    await expect.poll(() => shown[0]).toBe("abccba");
  });

  test("takes an inline query, or none yet", async () => {
    const numbers = store.as(json<number>());
    const query = (): LiveQuery<number> => ({
      store: numbers,
      name: "all",
      watched: { all: true },
      read: (options) => numbers.list({ all: true }, options),
    });
    const { shown } = render(
      () => useLive(query()),
      () => useLive(query()),
      () => useLive<number>(undefined),
    );
    await store.putMany(Object.entries({ a: "1", b: "{" }));
    await expect
      .poll(() => shown.map(({ entries }) => [...entries.values()].map(({ value }) => value)))
      .toEqual([[1], [1], []]);
    expect(shown[2]?.isLoading).toBe(false);
    await expect.poll(() => cluster.member(0).watches).toBe(1);
  });

  test("an entry stays the same object until its key changes, and others don't render", async () => {
    await store.put("a/1", "one");
    await store.put("a/2", "two");
    const all = (): LiveEntries<string> => useLive(store, "a/");
    const { shown, renders } = render<unknown>(all, () => useLiveValue(store, "a/1"));
    const entries = (): LiveEntries<string>["entries"] => (shown[0] as LiveEntries<string>).entries;
    await expect.poll(() => [...entries().keys()]).toEqual(["a/1", "a/2"]);
    await expect.poll(() => (shown[1] as Live<string>).value).toBe("one");
    const first = entries().get("a/1");
    const rendered = renders[1];
    await store.put("a/2", "2");
    await expect.poll(() => entries().get("a/2")?.value).toBe("2");
    expect(entries().get("a/1")).toBe(first);
    expect(renders[1]).toBe(rendered);
  });

  test("many components that show the same keys share one watch, which ends after the last", async () => {
    let watches = 0;
    // Each hook creates its own view.
    const view = cluster.connect().as(bytes);
    const watch = view.watch.bind(view);
    view.watch = (...args) => {
      watches += 1;
      return watch(...args);
    };
    Object.assign(store, { as: () => view });
    const { shown, unmount } = render(
      ...Array.from({ length: 5 }, () => () => useLive(store, "a/")),
    );
    await expect.poll(() => shown.every(({ isLoading }) => !isLoading)).toBe(true);
    expect(watches).toBe(1);
    unmount();
    const again = render(() => useLive(store, "a/"));
    expect(again.shown[0]?.isLoading).toBe(false);
    expect(watches).toBe(1);
    expect(LINGER_MILLISECONDS).toBeGreaterThan(0);
  });

  test("a component that mounts after a denial retries, for all that show the same keys", async () => {
    const other = await startTestCluster({ users: { web: { password: "p" } } });
    try {
      const web = other.connect({ user: "web", password: "p" });
      const first = render(() => useLiveValue(web, "flag", "off"));
      await expect.poll(() => first.shown[0]?.error?.status).toBe("permissionDenied");
      const permission = { type: "read", key: utf8("flag"), rangeEnd: EMPTY } as const;
      const { auth } = other.member(0).services;
      await auth.change({ kind: "roleGrant", role: "web", permission }, OWN_CALL);
      const second = render(() => useLiveValue(web, "flag", "off"));
      for (const { shown } of [first, second]) {
        const read = { value: "off", isLoading: false, error: undefined };
        await expect.poll(() => shown[0]).toEqual(read);
      }
    } finally {
      await other.stop();
    }
  });

  test("a denial is reported with its message", async () => {
    const other = await startTestCluster({
      members: 1,
      users: { web: { password: "p", read: ["mine/"] } },
    });
    try {
      const web = other.connect({ user: "web", password: "p" });
      const { shown } = render(() => useLive(web, "theirs/"));
      await expect.poll(() => shown[0]?.error?.status).toBe("permissionDenied");
      expect(shown[0]?.isLoading).toBe(false);
    } finally {
      await other.stop();
    }
  });
});

test("useConnection: all components and the app's listeners get each change", async () => {
  const heard: string[] = [];
  const listener = () => void heard.push(store.connection.state);
  store.connection.listeners.add(listener);
  const connection = () => useConnection(store);
  const { shown } = render(connection, connection);
  // The app may assign `changed` at any time.
  store.connection.changed = listener;
  expect(shown).toEqual(["idle", "idle"]);
  await store.get("a");
  await expect.poll(() => shown).toEqual(["connected", "connected"]);
  store.connection.become("disconnected");
  await expect.poll(() => shown).toEqual(["disconnected", "disconnected"]);
  expect(heard).toEqual(["connected", "connected", "disconnected", "disconnected"]);
});

test("usePendingCalls: counts the calls until they have ended", async () => {
  await using page = cluster.connect({ ordered: true });
  const { shown } = render(() => usePendingCalls(page));
  expect(shown).toEqual([0]);
  const { promise: typed, resolve: type } = Promise.withResolvers<string>();
  const update = page.update("a", () => typed);
  await expect.poll(() => shown).toEqual([1]);
  type("done");
  await update;
  await expect.poll(() => shown).toEqual([0]);
});

test("usePresence: participants see each other until they leave", async () => {
  const join = (name: string) => () => usePresence(store, "lobby/", name);
  const ada = render<Present<string>>(join("Ada"));
  await expect.poll(() => ada.shown[0]?.present).toEqual(["Ada"]);
  const grace = render<Present<string>>(join("Grace"));
  await expect.poll(() => ada.shown[0]?.present).toEqual(["Ada", "Grace"]);
  grace.unmount();
  await expect.poll(() => ada.shown[0]?.present).toEqual(["Ada"]);
});

test("usePresence: a participant that changes its value keeps its key", async () => {
  const changes: string[] = [];
  const watch = store.watch({ prefix: "lobby/" });
  await watch.ready;
  void (async () => {
    for await (const { type, key, entry } of watch) changes.push(`${type} ${key} ${entry.value}`);
  })();
  let say = (_text: string): void => undefined;
  const { shown } = render(() => {
    const [text, setText] = useState("Ada");
    say = (next) => flushSync(() => setText(next));
    return usePresence(store, "lobby/", text);
  });
  await expect.poll(() => shown[0]?.present).toEqual(["Ada"]);
  const [first = ""] = changes;
  for (const text of ["A", "Ad", "Ada is typing"]) say(text);
  await expect.poll(() => shown[0]?.present).toEqual(["Ada is typing"]);
  expect(changes.at(-1)).toBe(`${first} is typing`);
  expect(changes.filter((change) => change.startsWith("delete"))).toEqual([]);
});

test("usePresence: a participant that joins during an outage appears after it", async () => {
  cluster.member(0).kill();
  const late = cluster.connect({ timeoutMilliseconds: 100 });
  const { shown } = render(() => usePresence(late, "lobby/", "Ada"));
  await expect.poll(() => shown[0]?.error?.retryable).toBe(true);
  // No earlier request is in flight any more.
  await new Promise((done) => setTimeout(done, 300));
  cluster.member(0).start();
  await expect.poll(() => shown[0]?.present, { timeout: 8000 }).toEqual(["Ada"]);
  await expect.poll(() => shown[0]?.error).toBeUndefined();
});

describe("mistakes", () => {
  const html = (hook: () => unknown): string =>
    renderToString(createElement(() => JSON.stringify(hook()), null));

  test("a server renders the loading state, and opens nothing", () => {
    expect(html(() => useLiveValue(store, "flag", "off"))).toContain("off");
    expect(html(() => useLive(store).isLoading)).toBe("true");
  });

  test("without a store, the hook says what it expects", () => {
    const none = undefined as unknown as Store<string>;
    const ofACall = { timeoutMilliseconds: 1 };
    expect(() => html(() => useLive(store, "a/", ofACall as never))).toThrow("unknown option");
    expect(() => html(() => useLive(none, "a/"))).toThrow(
      "the first argument of useLive must be a store, as connect() makes it, not undefined",
    );
    expect(() => html(() => useLiveValue(none, "a"))).toThrow("useLiveValue");
    expect(() => html(() => usePresence(none, "a/", "me"))).toThrow("usePresence");
  });
});

test("results keep their identity when every argument is written inline", async () => {
  await store.put("todos/1", '{"tags":["a"]}');
  let rerender = (): void => undefined;
  let leases = 0;
  const { shown } = render(() => {
    const [, setCount] = useState({});
    rerender = () => flushSync(() => setCount({}));
    const codec = { ...json<object>() };
    return [
      useLiveValue(store.as(codec), "missing", { list: [] }),
      useLiveValue(store.namespace("todos/").as(codec), "1"),
      useLive(store.as(codec), "todos/"),
      usePresence(
        store.as(codec),
        "room/",
        { name: "Ada" },
        {
          lease: (any, options) => {
            leases += 1;
            return any.as(text).lease(options);
          },
        },
      ),
    ] as const;
  });
  await expect.poll(() => shown[0]?.[3].present).toEqual([{ name: "Ada" }]);
  await expect.poll(() => shown[0]?.some(({ isLoading }) => isLoading)).toBe(false);
  const [before = [], leasesBefore] = [shown[0], leases];
  rerender();
  for (const [position, result] of before.entries()) expect(shown[0]?.[position]).toBe(result);
  expect(leases).toBe(leasesBefore);
});

test("an undefined key reads nothing, and a later key or codec takes effect", async () => {
  const view = cluster.connect();
  await store.put("n", "5");
  let choose: (choice: { key?: string; isJson?: boolean }) => void = () => undefined;
  const { shown } = render(() => {
    const [{ key, isJson }, set] = useState<Parameters<typeof choose>[0]>({});
    choose = set;
    const typed = (isJson ? view.as(json()) : view) as Store<unknown>;
    return [
      useLiveValue(typed, key, "none"),
      useLive(typed, key),
      usePresence(view, undefined, "me"),
    ] as const;
  });
  expect(shown[0]).toMatchObject([
    { value: "none", isLoading: false },
    { entries: new Map() },
    { present: [] },
  ]);
  expect(view.connection.state).toBe("idle");
  const values = () => [shown[0]?.[0].value, shown[0]?.[1].entries.get("n")?.value];
  choose({ key: "n" });
  await expect.poll(values).toEqual(["5", "5"]);
  choose({ key: "n", isJson: true });
  await expect.poll(values).toEqual([5, 5]);
});

test("with suspense a component renders only once it has data, and a server sends the fallback", async () => {
  await store.put("greeting", "hello");
  const seen = new Set<string>();
  const Greeting = (): string => {
    const { value } = useLiveValue(store, "greeting", "none", { suspense: true });
    seen.add(value);
    return value;
  };
  const page = createElement(Suspense, { fallback: "waiting" }, createElement(Greeting, null));
  expect(renderToString(page)).toContain("waiting");
  const root = createRoot(window.document.createElement("div"));
  unmounts.push(() => root.unmount());
  root.render(page);
  await expect.poll(() => [...seen]).toEqual(["hello"]);
  await store.put("greeting", "hi");
  await expect.poll(() => [...seen]).toEqual(["hello", "hi"]);
  expect(cluster.member(0).watches).toBe(1);
});

test("after signIn the previous user's data is gone, and a denied hook reads again", async () => {
  const user = (name: string) => ({ password: name, read: [`${name}/`], write: [`${name}/`] });
  await using guarded = await startTestCluster({
    users: { ann: user("ann"), bob: user("bob"), root: { password: "r" } },
  });
  await guarded.connect({ user: "root", password: "r" }).putMany([
    ["ann/k", "A"],
    ["bob/k", "B"],
  ]);
  const page = guarded.connect({ user: "ann", password: "ann" });
  const { shown } = render(
    () => useLiveValue(page, "ann/k"),
    () => useLiveValue(page, "bob/k"),
  );
  const results = () => shown.map(({ value, error }) => value ?? error?.status);
  await expect.poll(results).toEqual(["A", "permissionDenied"]);
  page.signIn({ user: "bob", password: "bob" });
  await expect.poll(results).toEqual(["permissionDenied", "B"]);
  // A permission that is granted later needs no sign-in.
  await guarded
    .member(0)
    .services.auth.change({ kind: "userGrant", user: "bob", role: "ann" }, OWN_CALL);
  await expect.poll(results).toEqual(["A", "B"]);
});

test("a denied hook gets a new token, and the others keep their data", async () => {
  const password = "p";
  await using guarded = await startTestCluster({
    users: {
      guest: { password, read: ["a"] },
      member: { password, read: ["a", "b"], write: ["a", "b"] },
    },
  });
  const { auth } = guarded.member(0).services;
  const tokenOf = async (name: string) =>
    (await auth.authenticate({ name, password }, OWN_CALL)).token;
  // Like an identity provider's library, it keeps its token until that is refused.
  let cached = await tokenOf("guest");
  let renewals = 0;
  const page = guarded.connect({
    token: async (refused) => {
      if (refused === undefined) return cached;
      renewals += 1;
      cached = await tokenOf("member");
      return cached;
    },
  });
  const errors = new Set<unknown>();
  const hook = (key: string) => () => {
    const { value, isLoading, error } = useLiveValue(page, key, "empty");
    errors.add(error);
    return isLoading ? "loading" : value;
  };
  const before = render(hook("a"));
  await expect.poll(() => before.shown).toEqual(["empty"]);
  const rendersBefore = [...before.renders];
  const gained = render(hook("b1"), hook("b2"));
  await expect.poll(() => gained.shown).toEqual(["empty", "empty"]);
  expect([[...errors], renewals, before.renders]).toEqual([[undefined], 1, rendersBefore]);
  await page.putMany(Object.entries({ a: "new", b1: "new" }));
  expect([...before.shown, ...gained.shown]).toEqual(["new", "new", "empty"]);
  const denied = render(() => useLiveValue(page, "c").error?.status);
  await expect.poll(() => denied.shown).toEqual(["permissionDenied"]);
});

test("another limit keeps the entries while it loads, and another range doesn't", async () => {
  await store.putMany(["a1", "a2", "b1"].map((key) => [key, ""]));
  let select = (_next: { prefix: string; limit: number }): void => undefined;
  const { shown } = render(() => {
    const [{ prefix, limit }, set] = useState({ prefix: "a", limit: 1 });
    select = (next) => flushSync(() => set(next));
    const { entries, isLoading } = useLive(store, prefix, { limit });
    return [[...entries.keys()].join(), isLoading];
  });
  await expect.poll(() => shown[0]).toEqual(["a1", false]);
  select({ prefix: "a", limit: 2 });
  select({ prefix: "a", limit: 3 });
  expect(shown[0]).toEqual(["a1", false]);
  await expect.poll(() => shown[0]).toEqual(["a1,a2", false]);
  select({ prefix: "b", limit: 3 });
  expect(shown[0]).toEqual(["", true]);
});

test("a range that changes with each render is an error, and stops reading", async () => {
  let now = 0;
  const { shown } = render(() => useLive(store, { from: "a", to: `b${(now += 1)}` }));
  await expect.poll(() => shown[0]?.error?.message).toContain("changes with each render");
  await expect.poll(() => cluster.member(0).watches, { timeout: 5000 }).toBe(0);
});

test("useLive without a prefix, or with an empty one, reads all keys", async () => {
  await store.putMany(Object.entries({ a: "1", "b/c": "2" }));
  const { shown } = render(
    () => useLive(store),
    () => useLive(store, "", { suspense: false }),
  );
  await expect.poll(() => shown.map(({ entries }) => entries.size)).toEqual([2, 2]);
});

describe("StoreProvider", () => {
  test("connects after login, and gives the next user a new client", async () => {
    await store.putMany(Object.entries({ "ann/name": "Ann", "bob/name": "Bob" }));
    const member = cluster.member(0);
    const where = { endpoints: member.url, platform: { openSocket: () => member.openSocket() } };
    const clients = new Set<Store<string>>();
    const tokens: string[] = [];
    const Name = (): string => {
      const { value } = useLiveValue(useStore(), "name", "", { suspense: true });
      clients.add(useStore());
      return value;
    };
    const page = window.document.createElement("div");
    const root = createRoot(page);
    onTestFinished(() => root.unmount());
    const show = (userId: string | null): void => {
      const token = (): string => {
        tokens.push(`${userId}`);
        return "";
      };
      const props = { ...where, userId, token, namespace: `${userId}/`, fallback: "log in" };
      const provider = createElement(StoreProvider, props, createElement(Name, null));
      const app = createElement(Suspense, { fallback: "waiting" }, provider);
      flushSync(() => root.render(createElement(StrictMode, null, app)));
    };
    show(null);
    expect(page.textContent).toBe("log in");
    show("ann");
    await expect.poll(() => page.textContent).toBe("Ann");
    show("ann");
    show("bob");
    expect(page.textContent).not.toContain("Ann");
    await expect.poll(() => page.textContent).toBe("Bob");
    const closed = () => [...clients].map(({ scope }) => scope.client.closed);
    await expect.poll(closed, { timeout: 10_000 }).toEqual([true, false]);
    expect(tokens).toEqual(["ann", "bob"]);
  });

  test("a server's render reads no time and no random number, which Next.js forbids in a build", () => {
    const Page = (): string => {
      const client = useStore();
      useLive(client, "posts/");
      usePresence(client, "lobby/", "Ada");
      useConnection(client);
      usePendingCalls(client);
      useQuery(functionsOf<typeof functions>(client).read);
      return useLiveValue(client, "name", "nobody").value;
    };
    const functions = defineFunctions({ read: defineFunction({ readOnly: true, run: () => 1 }) });
    const page = createElement(
      StoreProvider,
      { userId: 1, edge: "/store" },
      createElement(Page, null),
    );
    using now = vi.spyOn(Date, "now");
    using random = vi.spyOn(Math, "random");
    using randomValues = vi.spyOn(crypto, "getRandomValues");
    const html = renderToString(page);
    const calls = [now, random, randomValues].map(({ mock }) => mock.calls.length);
    expect({ html, calls }).toEqual({ html: "nobody", calls: [0, 0, 0] });
  });

  test("a server renders its children, and mistakes are named", () => {
    const child = createElement(() => useLiveValue(useStore(), "name", "nobody").value, null);
    const html = (props: object): string =>
      renderToString(createElement(StoreProvider, props as never, child));
    const edge = "http://127.0.0.1:1";
    expect(html({ userId: 1, edge })).toBe("nobody");
    expect(() => html({ edge })).toThrow("needs userId");
    expect(() => html({ userId: 1, edge, tokn: "" })).toThrow('unknown option "tokn"');
    expect(() => renderToString(child)).toThrow("needs a StoreProvider");
  });
});

describe("initial", () => {
  test("a server renders it, without suspending or connecting", async () => {
    await store.put("a", "1");
    const initial = plain(await store.list({ prefix: "a" }));
    const page = cluster.connect();
    const Page = (): string => {
      const { value, isLoading } = useLiveValue(page, "a", "none", {
        initial: "1",
        suspense: true,
      });
      const { entries } = useLive(page, "a", { initial, suspense: true });
      return `${value} ${isLoading} ${entries.get("a")?.value}`;
    };
    expect(renderToString(createElement(Page, null))).toBe("1 false 1");
    expect(page.connection.state).toBe("idle");
  });

  test("it is gone once the store has been read", async () => {
    const functions = defineFunctions({
      read: defineFunction({ readOnly: true, run: (tx) => tx.get("a") }),
    });
    await cluster.stop();
    cluster = await startTestCluster({ members: 1, functions });
    store = cluster.connect();
    await store.put("a", "1");
    const initial = plain(await store.list({ prefix: "a" }));
    await store.delete("a");
    const { shown } = render<unknown>(
      () => useLiveValue(store, "a", "none", { initial: "1" }).value,
      () => useLive(store, "a", { initial }).entries.size,
      () => useQuery({ query: functionsOf<typeof functions>(store).read, initial: "1" }).value,
    );
    expect(shown).toEqual(["1", 1, "1"]);
    await expect.poll(() => shown).toEqual(["none", 0, undefined]);
  });

  test("a provider's next user doesn't see it, also after a logout", async () => {
    const member = cluster.member(0);
    const where = { endpoints: member.url, platform: { openSocket: () => member.openSocket() } };
    const shown = new Set<string>();
    const Name = ({ userId }: { userId: string | null }): string => {
      const { value } = useLiveValue(useStore(), "name", "none", { initial: "Ann" });
      if (value === "Ann") shown.add(`${userId}`);
      return `${userId}`;
    };
    const page = window.document.createElement("div");
    const root = createRoot(page);
    unmounts.push(() => root.unmount());
    for (const userId of [null, "ann", "bob", null, "eve"]) {
      const app = createElement(
        StoreProvider,
        { ...where, userId },
        createElement(Name, { userId }),
      );
      flushSync(() => root.render(app));
      await expect.poll(() => page.textContent).toBe(userId ?? "");
    }
    expect([...shown]).toEqual(["ann"]);
  });

  test("it isn't shown for another key, unless it changes too", () => {
    const { shown } = render(() => {
      const [{ key, initial }, go] = useState({ key: "a", initial: "of a" });
      return { go, ...useLiveValue(store, key, "none", { initial }) };
    });
    flushSync(() => shown[0]?.go({ key: "b", initial: "of a" }));
    expect(shown[0]).toMatchObject({ value: "none", isLoading: true });
    flushSync(() => shown[0]?.go({ key: "c", initial: "of c" }));
    expect(shown[0]).toMatchObject({ value: "of c", isLoading: false });
  });
});
