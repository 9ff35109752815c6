/** Results pass through proxies and serializers, and live views continue from a server's result. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { z } from "zod";
import { utf8 } from "../../../shared/base/bytes.ts";
import quorate from "../../../shared/sdk/adapters/unstorage.ts";
import {
  DeadLetter,
  Entry,
  LiveFunction,
  LiveRange,
  LiveValue,
  Services,
  connect,
  defineFunction,
  defineFunctions,
  functionsOf,
  plain,
  schema,
} from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { Outbox } from "../../../shared/sdk/replica/outbox/outbox.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { TestCluster } from "../../../shared/sdk/testing/index.ts";
import { ResponseError } from "../../../shared/transport/unary-call.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

const functions = defineFunctions({
  read: defineFunction({ readOnly: true, run: (tx) => tx.get("a") }),
});
let cluster: TestCluster;
let store: Store<string>;

beforeEach(async () => {
  cluster = await startTestCluster({ members: 1, functions });
  store = cluster.connect();
  await store.put("a", "1", { ttl: 600 });
});
afterEach(() => cluster.stop());

test("an entry works behind a proxy", async () => {
  const entry = (await store.get("a")) as Entry<string>;
  const proxy = new Proxy(entry, {});
  expect(proxy.value).toBe("1");
  expect(JSON.stringify(proxy)).toBe(JSON.stringify(entry));
  expect(proxy instanceof Entry).toBe(true);
});

test("equal entries have equal symbols, which some test runners compare even if they are hidden", async () => {
  const symbolsOf = (entry: object = {}): unknown[] =>
    Object.getOwnPropertySymbols(entry).map((symbol): unknown => Reflect.get(entry, symbol));
  expect(symbolsOf(await store.get("a"))).toEqual(symbolsOf(await store.get("a")));
});

test.for([Outbox, Services, DeadLetter])("Vue doesn't wrap an instance of %o", ({ prototype }) => {
  expect(Reflect.get(prototype, "__v_skip")).toBe(true);
});

test("plain results survive JSON, also after a structured clone", async () => {
  const listing = await store.list({ prefix: "a" });
  const sent = plain(structuredClone(listing));
  expect(JSON.parse(JSON.stringify(sent))).toStrictEqual(sent);
  expect(sent.entries).toEqual([listing.entries[0]?.toJSON()]);
  expect(plain(await store.getMany(["a", "b"]))).toEqual([sent.entries[0], null]);
  expect(() => plain("a" as never)).toThrow("an entry");
});

test("a server renders views with initial, and connects for none", async () => {
  const openSocket = vi.fn(() => Promise.reject(new Error("connected")));
  await using page = connect({ edge: "/store", transport: "socket", platform: { openSocket } });
  const listing = await store.list({ prefix: "a" });
  const views = [
    new LiveValue(page, "a", { initial: "1", fallback: "none" }),
    new LiveValue(page, "b", { initial: undefined, fallback: "none" }),
    new LiveRange(page, { prefix: "a" }, { initial: plain(listing) }),
    new LiveFunction({ query: functionsOf<typeof functions>(page).read, initial: "1" }),
  ];
  const shown: unknown[] = [];
  for (const view of views) view.subscribe((state: unknown) => shown.push(state))();
  expect(shown).toEqual(["1", "none", new Map([["a", listing.entries[0]]]), { value: "1" }]);
  expect(views.map((view) => view.current)).toEqual(shown);
  await store.put("a", "2");
  expect(openSocket).not.toHaveBeenCalled();
  views[0]?.subscribe(
    () => undefined,
    () => undefined,
  );
  await expect.poll(() => openSocket).toHaveBeenCalled();
});

test("the first read replaces initial, even if it finds nothing", async () => {
  const initial = plain(await store.list({ prefix: "a" }));
  const value = new LiveValue(store, "a", { initial: "1", fallback: "none" });
  const range = new LiveRange(store, { prefix: "a" }, { initial });
  const call = new LiveFunction({ query: functionsOf<typeof functions>(store).read, initial: "1" });
  await store.delete("a");
  const sizes: number[] = [];
  range.subscribe(({ size }) => sizes.push(size));
  await Promise.all([value.ready, call.ready]);
  expect([value.current, call.current.value]).toEqual(["none", undefined]);
  await expect.poll(() => sizes).toEqual([1, 0]);
});

test("a schema doesn't transform the server's values again", async () => {
  const prices = store.as(schema(z.number().transform((count) => `${count} EUR`)));
  const initial = plain(await prices.list({ prefix: "a" }));
  expect(new LiveRange(prices, { prefix: "a" }, { initial }).current.get("a")?.value).toBe("1 EUR");
});

test("an error repeats a line of plain text, and no page", () => {
  const message = (body: string): string => new ResponseError("it", 503, utf8(body)).message;
  expect(message('Worker "shop-store" not found.\n')).toMatch(
    /503: Worker "shop-store" not found.$/,
  );
  expect(message("<html></html>")).toMatch(/503$/);
});

test("unstorage's driver takes Nitro's options, and closes the client of a named store", async () => {
  const driver = quorate({
    driver: "quorate/unstorage",
    binding: "STORE",
    store: "acme",
    timeoutMilliseconds: 200,
  });
  await expect(driver.getItem("a")).rejects.toThrow("npx quorate init");
  driver.dispose();
  expect(driver.getInstance().scope.client.closed).toBe(true);
});

test.for(["post", "socket"] as const)(
  "a local store that is down gets advice (%s)",
  async (transport) => {
    const refuse = (url: string): Promise<never> => Promise.reject(new Error(`${url}: refused`));
    const platform = { fetch: refuse, openSocket: refuse };
    await using client = connect({
      edge: "http://localhost:1",
      transport,
      platform,
      timeoutMilliseconds: 300,
    });
    await expect(client.get("a")).rejects.toThrow("npm run store:dev");
  },
);

test("a binding to a local store that is down gets that advice too", async () => {
  const text = 'Worker "shop-store" not found. Make sure it is running locally.';
  const fetcher = { fetch: () => Promise.resolve(new Response(text, { status: 503 })) };
  await using client = connect({ fetcher, transport: "post", timeoutMilliseconds: 300 });
  await expect(client.get("a")).rejects.toThrow(/shop-store.*npm run store:dev/);
  await expect(client.put("a", "1")).rejects.toThrow(/shop-store.*npm run store:dev/);
});
