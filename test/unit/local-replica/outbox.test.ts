/** The outbox on an in-memory cluster: storing, sending, conflicts and errors. */
import { readFileSync } from "node:fs";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test, vi } from "vitest";
import { RpcError, bytes, json, key, put, remove } from "../../../shared/sdk/client/index.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { Codec, Store } from "../../../shared/sdk/client/index.ts";
import { memoryOutbox, openOutbox } from "../../../shared/sdk/replica/outbox/outbox.ts";
import type {
  Outbox,
  OutboxOptions,
  OutboxStorage,
} from "../../../shared/sdk/replica/outbox/outbox.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { TestCluster } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

let cluster: TestCluster;
let root: Store<string>;
let store: Store<string>;
let storage: OutboxStorage;
const open: Outbox<string>[] = [];
let count = 0;

beforeAll(async () => {
  cluster = await startTestCluster();
  root = cluster.connect();
});
afterAll(() => cluster.stop());
beforeEach(() => {
  count += 1;
  store = root.namespace(`${count}/`);
  storage = memoryOutbox();
});
afterEach(() => {
  vi.unstubAllGlobals();
  for (const outbox of open.splice(0)) outbox.close();
});

async function openBox(
  options: Partial<OutboxOptions> = {},
  over = store,
): Promise<Outbox<string>> {
  const outbox = await openOutbox(over, { name: "ann", storage, ...options });
  open.push(outbox);
  return outbox;
}

/** Opens an outbox whose cluster is unreachable, so that its writes wait for the next one. */
function openOffline(): Promise<Outbox<string>> {
  return openBox({}, storeOver(unreachable));
}

/** Returns a store whose outbox makes its calls on `keys`. */
function storeOver(keys: object): Store<string> {
  return Object.create(store, {
    as: { value: () => keys },
    connection: { value: store.connection },
    codec: { value: store.codec },
    view: { value: store.view },
  }) as Store<string>;
}
const refuseAll = (): Promise<never> =>
  Promise.reject(new RpcError("unavailable", "no endpoint answers"));
const unreachable = { get: refuseAll, txn: refuseAll };

const valueOf = async (name: string): Promise<string | undefined> => (await store.get(name))?.value;

describe("writes", () => {
  test("that are applied after a time offline clear trouble before listeners run", async () => {
    const wakes: (() => void)[] = [];
    vi.stubGlobal("addEventListener", (_online: string, wake: () => void) => wakes.push(wake));
    vi.stubGlobal("removeEventListener", () => undefined);
    let comeBack = (): unknown => undefined;
    const reach = (codec: Codec<Bytes>): Store<Bytes> => {
      const own = store.as(codec);
      const reads = vi.spyOn(own, "get").mockImplementation(refuseAll);
      comeBack = () => reads.mockRestore();
      return own;
    };
    const away = Object.create(store, {
      view: { value: store.view },
      as: { value: reach },
      connection: { value: store.connection },
      codec: { value: store.codec },
    }) as Store<string>;
    const outbox = await openBox({}, away);
    const write = await outbox.put("a", "1");
    await expect(outbox.flush()).rejects.toThrow("no endpoint answers");
    const heard: unknown[] = [];
    outbox.subscribe(() => outbox.pending.length === 0 && heard.push(outbox.trouble));
    comeBack();
    for (const wake of wakes) wake();
    expect(await outbox.settled(write)).toMatchObject({ state: "applied" });
    expect(heard[0]).toBeUndefined();
    expect(heard).not.toEqual([]);
  });

  test("are applied in their order, and leave the outbox", async () => {
    const outbox = await openBox();
    const first = await outbox.put("a", "1");
    const second = await outbox.delete("a");
    const third = await outbox.txn({
      if: [key("a").isMissing()],
      do: [put("a", "3"), put("b", "3")],
    });
    await outbox.flush();
    const ends = await Promise.all([first, second, third].map((write) => outbox.settled(write)));
    expect(ends.map(({ state }) => state)).toEqual(["applied", "applied", "applied"]);
    const revisions = ends.map(({ revision = 0 }) => revision);
    expect(revisions).toEqual([...revisions].sort((a, b) => a - b));
    expect([await valueOf("a"), await valueOf("b")]).toEqual(["3", "3"]);
    expect((await store.get("b"))?.modRevision).toBe(revisions[2]);
    expect([outbox.pending, outbox.refused, outbox.trouble]).toEqual([[], [], undefined]);
  });

  test("that were made offline are there after a restart, and are sent then", async () => {
    const offline = await openOffline();
    const write = await offline.put("a", "1", { ifRevision: 0 });
    expect(write).toMatchObject({ state: "waiting", do: [{ kind: "put", key: "a", value: "1" }] });
    await expect(offline.flush()).rejects.toMatchObject({ status: "unavailable" });
    expect(offline.trouble?.message).toBe("no endpoint answers");
    offline.close();

    const outbox = await openBox();
    expect(await outbox.settled(write)).toMatchObject({ state: "applied" });
    expect(await valueOf("a")).toBe("1");
  });

  test("support the options of a put: counters and TTLs", async () => {
    const outbox = await openBox();
    for (const by of ["2", "3"]) await outbox.put("n", by, { adds: true });
    await outbox.put("t", "x", { ttl: 3600 });
    await outbox.flush();
    expect(await valueOf("n")).toBe("5");
    expect((await store.get("t"))?.lease).not.toBe(0n);
  });

  test("keep the app's values, through its codec", async () => {
    const typed = await openOutbox(store.as(json<{ n: number }>()), { name: "ann", storage });
    const write = await typed.put("a", { n: 1 });
    expect(write.do).toMatchObject([{ value: { n: 1 } }]);
    await typed.flush();
    expect(await valueOf("a")).toBe('{"n":1}');
    typed.close();
  });
});

async function importExample(): Promise<(parts: object) => Promise<Outbox<string>>> {
  const readme = readFileSync(new URL("../../../docs/client/offline.md", import.meta.url), "utf8");
  const example = /```ts\nimport [^\n]*\n([^]*?)```/.exec(readme)?.[1] ?? "";
  const names = "openOutbox, store, user, note, show, console";
  const module = `export const run = async ({ ${names} }) => { ${example}\n return outbox; }`;
  const { run } = (await import(`data:text/javascript,${encodeURIComponent(module)}`)) as {
    run: (parts: object) => Promise<Outbox<string>>;
  };
  return run;
}

// An import does real I/O, so it must end before virtual time begins.
const runExample = await importExample();

test("the documented example runs as written", async () => {
  await store.put("notes/1", "seen");
  const note = await store.get("notes/1");
  await store.put("notes/1", "their text");
  const logged: unknown[] = [];
  const shown: number[] = [];
  const outbox = await runExample({
    openOutbox: (over: Store<string>, options: OutboxOptions) =>
      openOutbox(over, { ...options, storage }),
    store,
    user: { id: "ann" },
    note,
    show: (pending: readonly unknown[], refused: readonly unknown[]) =>
      shown.push(pending.length, refused.length),
    console: { log: (...words: unknown[]) => logged.push(...words) },
  });
  open.push(outbox);
  expect(logged).toEqual([expect.stringMatching(/nothing was written/), "their text"]);
  expect(shown.slice(-2)).toEqual([0, 0]);
});

test("a page without room for a write says so, and keeps nothing", async () => {
  vi.stubGlobal("indexedDB", { open: () => fullDatabase() });
  const outbox = await openOutbox(store, { name: "ann" });
  open.push(outbox);
  await expect(outbox.put("a", "1")).rejects.toMatchObject({
    status: "resourceExhausted",
    message: "the browser has no room left for this page: nothing was kept",
  });
  expect(outbox.pending).toEqual([]);
});

/** Opens a database whose writes all fail, as IndexedDB's do when the quota is used up. */
function fullDatabase(): object {
  const when = (...types: string[]) => ({
    addEventListener: (type: string, listener: () => void) => {
      // A transaction ends after its requests.
      if (types.includes(type)) setTimeout(listener, type === "success" ? 0 : 5);
    },
  });
  const found = (result?: unknown): object => ({ ...when("success"), result });
  const rows = { get: found, getAll: () => found([]), getAllKeys: () => found([]), put: () => {} };
  const database = {
    ...when(),
    close: () => undefined,
    transaction: (_: string, mode: string) => ({
      ...when(mode === "readonly" ? "complete" : "abort"),
      error: new DOMException("full", "QuotaExceededError"),
      objectStore: () => rows,
    }),
  };
  return found(database);
}

describe("refused writes", () => {
  test("have a reason and the current entries, and stay until they are discarded", async () => {
    await store.put("a", "theirs");
    const offline = await openOffline();
    const write = await offline.put("a", "mine", { ifRevision: 0 });
    await offline.put("b", "independent");
    offline.close();

    const outbox = await openBox();
    const { state, reason, current } = await outbox.settled(write);
    expect([state, reason?.status, current[0]?.value]).toEqual([
      "refused",
      "failedPrecondition",
      "theirs",
    ]);
    await outbox.flush();
    expect([await valueOf("a"), await valueOf("b")]).toEqual(["theirs", "independent"]);
    outbox.close();

    const later = await openBox();
    expect(later.refused).toMatchObject([{ id: write.id, do: [{ value: "mine" }] }]);
    await later.discard(write);
    expect(later.refused).toEqual([]);
  });

  test("also refuse later unconditional writes to the same keys", async () => {
    await store.put("a", "theirs");
    const offline = await openOffline();
    const first = await offline.put("a", "mine", { ifRevision: 0 });
    const second = await offline.put("a", "mine, again");
    const third = await offline.delete({ prefix: "a" });
    offline.close();
    const outbox = await openBox();
    await outbox.flush();
    expect(outbox.refused).toMatchObject([
      { id: first.id },
      { id: second.id, after: first.id },
      { id: third.id, after: second.id },
    ]);
    expect(await valueOf("a")).toBe("theirs");
    // A write that is made after the refusal is independent.
    await outbox.put("a", "merged");
    await outbox.flush();
    expect(await valueOf("a")).toBe("merged");
  });

  test("that the cluster rejects don't block the others", async () => {
    await store.put("text", "x");
    const outbox = await openBox();
    const write = await outbox.put("text", "1", { adds: true });
    await outbox.put("b", "1");
    expect(await outbox.settled(write)).toMatchObject({
      state: "refused",
      reason: { status: "failedPrecondition", message: expect.stringMatching(/no whole number/) },
    });
    await outbox.flush();
    expect(await valueOf("b")).toBe("1");
  });
});

describe("a second edit of a key whose first one still waits", () => {
  test("may name the revision that its author saw, without a conflict", async () => {
    const { revision } = await store.put("a", "0");
    const offline = await openOffline();
    for (const value of ["1", "2", "3"]) await offline.put("a", value, { ifRevision: revision });
    offline.close();
    const outbox = await openBox();
    await outbox.flush();
    expect([await valueOf("a"), outbox.refused]).toEqual(["3", []]);
    // The page may not have seen the new revision yet.
    await outbox.put("a", "4", { ifRevision: revision });
    await outbox.flush();
    expect([await valueOf("a"), outbox.refused]).toEqual(["4", []]);
  });

  test("is refused if somebody else wrote in between", async () => {
    const { revision } = await store.put("a", "0");
    const outbox = await openBox();
    await outbox.put("a", "1", { ifRevision: revision });
    await outbox.flush();
    await store.put("a", "theirs");
    await outbox.put("a", "2", { ifRevision: revision });
    await outbox.flush();
    expect(await valueOf("a")).toBe("theirs");
    expect(outbox.refused).toMatchObject([{ current: [{ value: "theirs" }] }]);
  });

  test("by another part of the app, which saw an older revision, is refused", async () => {
    const old = await store.put("a", "0");
    const { revision } = await store.put("a", "1");
    const outbox = await openBox();
    await outbox.put("a", "2", { ifRevision: revision });
    await outbox.put("a", "from 0", { ifRevision: old.revision });
    await outbox.flush();
    expect([await valueOf("a"), outbox.refused.length]).toEqual(["2", 1]);
  });

  test("can depend on the first one explicitly", async () => {
    const offline = await openOffline();
    const first = await offline.txn({ do: [put("a", "1"), remove("b")] });
    const second = await offline.put("c", "2", { after: first });
    offline.close();
    const outbox = await openBox();
    expect(await outbox.settled(second)).toMatchObject({ state: "applied" });
    await store.put("b", "theirs");
    const third = await outbox.put("c", "3", { after: first });
    expect(await outbox.settled(third)).toMatchObject({ state: "refused" });
    expect(await valueOf("c")).toBe("2");
  });

  test("takes the place of the first one when that is discarded", async () => {
    const { revision } = await store.put("a", "0");
    const offline = await openOffline();
    const first = await offline.put("a", "1", { ifRevision: revision });
    await offline.put("a", "2", { ifRevision: revision });
    const third = await offline.put("b", "3", { after: first });
    await offline.discard(first);
    expect(await offline.settled(first)).toMatchObject({ state: "discarded" });
    expect(await offline.settled(third)).toMatchObject({ state: "refused", after: first.id });
    offline.close();
    const outbox = await openBox();
    await outbox.flush();
    expect(await valueOf("a")).toBe("2");
  });
});

describe("bad input and bounds", () => {
  test.each([
    ["no name", () => openOutbox(store, { name: "", storage }), /name must be a non-empty string/],
    ["no storage in Node", () => openOutbox(store, { name: "ann" }), /memoryOutbox\(\)/],
    ["a lease", async () => (await openBox()).put("a", "1", { lease: 1n } as never), /lease/],
    ["nothing to do", async () => (await openBox()).txn({ do: [] }), /puts or deletes something/],
    ["a read", async () => (await openBox()).txn({ do: [{ kind: "get" } as never] }), /put\(\)/],
    ["all keys", async () => (await openBox()).delete({ all: true }), /belong to the outbox/],
    ["a large value", async () => (await openBox()).put("a", "x".repeat(2 ** 21)), /too large/],
    [
      "a revision of a range",
      async () => (await openBox()).delete({ prefix: "a" }, { ifRevision: 1 }),
      /ifRevision/,
    ],
    [
      "two kinds of rest",
      async () => (await openBox()).put("a", "1", { ifRevision: 1, after: "?" }),
      /not both/,
    ],
    ["an unknown write", async () => (await openBox()).settled("?"), /doesn't know this write/],
    [
      "resting on it",
      async () => (await openBox()).put("a", "1", { after: "?" }),
      /no longer knows/,
    ],
  ])("%s is refused with a message", async (_, call, message) => {
    await expect(call()).rejects.toThrow(message);
    expect((await storage.read()).rows.size).toBe(0);
  });

  test("a full outbox says what fills it, and takes writes again when there is room", async () => {
    const offline = await openOffline();
    const value = "x".repeat(999_000);
    for (let n = 0; n < 16; n += 1) await offline.put(`k${n}`, value);
    await expect(offline.put("one more", value)).rejects.toMatchObject({
      status: "resourceExhausted",
      message: expect.stringMatching(/16 writes wait for the cluster, and 0 that were refused/),
    });
    await offline.discard(offline.pending[0] as { id: string });
    await offline.put("one more", "1");
  });

  test("a closed outbox rejects writes and pending waits", async () => {
    const offline = await openOffline();
    const write = await offline.put("a", "1");
    const settled = offline.settled(write);
    offline.close();
    await expect(settled).rejects.toThrow(/was closed/);
    await expect(offline.put("a", "1")).rejects.toThrow(/was closed/);
  });
});

describe("a full storage", () => {
  const VALUE = "x".repeat(2000);

  /** Rejects writes that exceed `quota.bytes`. With `evict` it rejects all of them then, as browsers do. */
  function limited(kind: "counts bytes" | "evicts"): { bytes: number } {
    const inner = storage;
    const quota = { bytes: Infinity };
    const write: OutboxStorage["write"] = async (change) => {
      const { rows } = await inner.read();
      const after =
        kind === "evicts" ? [...rows, ...change.rows] : new Map([...rows, ...change.rows]);
      if (sizeOf(after) > quota.bytes) throw new DOMException("full", "QuotaExceededError");
      return inner.write(change);
    };
    const evict = (version: string, names: readonly string[]): Promise<boolean> =>
      inner.write({
        from: version,
        to: version,
        rows: new Map(names.map((name) => [name, undefined])),
      });
    storage = { read: () => inner.read(), write, ...(kind === "evicts" && { evict }) };
    return quota;
  }

  const sizeOf = (rows: Iterable<readonly [string, Bytes | undefined]>): number =>
    [...rows].reduce((sum, [, row]) => sum + (row?.length ?? 0), 0);

  test.each(["counts bytes", "evicts"] as const)(
    "that %s still discards and sends",
    async (kind) => {
      const quota = limited(kind);
      const offline = await openOffline();
      const unwanted = await offline.put("unwanted", VALUE);
      await offline.put("a", VALUE, { ifRevision: 0 });
      await offline.put("a", `${VALUE}!`, { ifRevision: 0 });
      for (let n = 0; n < 3; n += 1) await offline.put("count", "1", { adds: true });
      // Another part of the page has taken more than the discard frees.
      quota.bytes = sizeOf((await storage.read()).rows) - (kind === "evicts" ? 3000 : 1990);
      await expect(offline.put("more", "1")).rejects.toThrow("full");
      await offline.discard(unwanted);
      offline.close();
      quota.bytes = Math.min(quota.bytes, sizeOf((await storage.read()).rows));

      const outbox = await openBox();
      await outbox.flush();
      expect(await Promise.all(["unwanted", "a", "count"].map(valueOf))).toEqual([
        undefined,
        `${VALUE}!`,
        "3",
      ]);
      expect((await outbox.settled(await outbox.put("more", "1"))).state).toBe("applied");
      outbox.close();
      const { pending, refused } = await openBox();
      expect([pending, refused]).toEqual([[], []]);
    },
  );

  test.each(["counts bytes", "evicts"] as const)(
    "that %s never reports a write as discarded that was in flight at a crash",
    async (kind) => {
      const quota = limited(kind);
      const offline = await openOffline();
      // Create the marker first, so that only the next write's progress is lost.
      const first = await openBox();
      await first.settled(await first.put("first", "1"));
      first.close();
      const write = await offline.put("a", VALUE);
      offline.close();
      quota.bytes = sizeOf((await storage.read()).rows);

      const keys = store.as(bytes);
      const neverResponds = {
        get: keys.get.bind(keys),
        txn: (txn: Parameters<typeof keys.txn>[0]) =>
          keys.txn(txn).then(() => new Promise(() => undefined)),
      };
      const crashing = await openBox({}, storeOver(neverResponds));
      await expect.poll(() => valueOf("a")).toBe(VALUE);
      crashing.close();

      quota.bytes = Infinity;
      const reloaded = await openOffline();
      await reloaded.discard(write);
      expect(reloaded.pending).toHaveLength(1);
      reloaded.close();
      expect((await (await openBox()).settled(write)).state).toBe("applied");
    },
  );

  test("that can delete nothing fails a discard, which would not survive a reload", async () => {
    const quota = limited("counts bytes");
    const offline = await openOffline();
    const write = await offline.put("a", "1");
    quota.bytes = 0;
    await expect(offline.discard(write)).rejects.toThrow("full");
    expect(offline.pending).toHaveLength(1);
  });
});

test("unseen shows an applied write until a view has reached its revision", async () => {
  const outbox = await openBox();
  const { revision = 0 } = await outbox.settled(await outbox.put("a", "milk"));
  expect(outbox.pending).toEqual([]);
  expect(outbox.unseen(revision - 1).flatMap((write) => write.do)).toMatchObject([
    { value: "milk" },
  ]);
  expect(outbox.unseen(revision)).toEqual([]);
});

test("a page asks the browser for persistent storage, unless it opts out", async () => {
  const persist = vi.fn(() => Promise.resolve(true));
  vi.stubGlobal("indexedDB", { open: () => fullDatabase() });
  vi.stubGlobal("navigator", { storage: { persist } });
  open.push(await openOutbox(store, { name: "ann", persist: false }));
  expect(persist).not.toHaveBeenCalled();
  const outbox = await openOutbox(store, { name: "ann" });
  open.push(outbox);
  await expect.poll(() => outbox.isPersistent).toBe(true);
});

test("after a change of user, the previous user's writes stay unsent in their storage", async () => {
  const client = cluster.connect({ namespace: `${count}/` });
  const outbox = await openBox({}, client);
  const kept = outbox.put("a", "of ann");
  client.signIn({});
  await kept;
  await expect(outbox.flush()).rejects.toThrow("closed");
  await expect(outbox.put("b", "of bob")).rejects.toThrow("closed");
  expect(await valueOf("a")).toBeUndefined();
  expect((await openOffline()).pending).toHaveLength(1);
});

describe("call options", () => {
  test("a signal closes the outbox, and keeps a write from being stored", async () => {
    const stop = new AbortController();
    const outbox = await openBox({ signal: stop.signal });
    const aborted = { signal: AbortSignal.abort() };
    await expect(outbox.put("a", "1", aborted)).rejects.toMatchObject({
      code: "canceled",
      outcome: "none",
    });
    expect(outbox.pending).toEqual([]);
    const write = await outbox.put("b", "2", { signal: stop.signal });
    expect((await outbox.settled(write)).state).toBe("applied");
    stop.abort();
    await expect(outbox.put("c", "3")).rejects.toThrow("closed");
    await expect(openBox(aborted)).rejects.toMatchObject({ code: "canceled" });
  });

  test("a timeout ends the wait for the cluster, and for a storage that hangs", async () => {
    const soon = { timeoutMilliseconds: 20 };
    const outbox = await openOffline();
    const write = await outbox.put("a", "1");
    await expect(outbox.settled(write, soon)).rejects.toMatchObject({ code: "deadlineExceeded" });
    storage.write = () => new Promise(() => undefined);
    await expect(outbox.put("b", "2", soon)).rejects.toMatchObject({
      code: "deadlineExceeded",
      outcome: "unknown",
    });
  });
});
