/** The client in an app's surroundings: entries that are copied, and an edge at the page's origin. */
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { Entry, connect, json } from "../../../shared/sdk/client/index.ts";
import { caseStores } from "../../support/peers/case-stores.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

const cases = caseStores();
afterEach(() => void vi.unstubAllGlobals());

test("an entry is a plain object whose copies have its value", async () => {
  const store = cases.connect();
  await store.putMany(Object.entries({ ada: '{"age":36}', blank: "", broken: "{" }));
  const users = store.as(json<{ age: number }>());
  const [ada, blank, broken] = await users.getMany(["ada", "blank", "broken"]);
  expect(ada).toBeInstanceOf(Entry);
  expect(Object.getPrototypeOf(ada)).toBe(Object.prototype);
  expect(structuredClone(ada)).toMatchObject({ key: "ada", value: { age: 36 }, version: 1 });
  expect(structuredClone(ada)).not.toBeInstanceOf(Entry);
  expect(structuredClone(await store.get("blank"))?.value).toBe("");
  expect(structuredClone(blank)).not.toHaveProperty("value");
  expect(() => structuredClone(broken)).toThrow('the value of "broken"');
  expect(JSON.stringify(broken)).toContain('"invalid"');
});

test.each([
  ["/store", undefined, "wss://app.example/store/link"],
  ["/", "acme", "wss://app.example/stores/acme/link"],
])("the edge %s is at the page's origin", async (edge, name, url) => {
  vi.stubGlobal("location", { origin: "https://app.example" });
  const openSocket = vi.fn<(url: string) => never>(() => {
    throw new Error("offline");
  });
  await using store = connect({ edge, store: name, platform: { openSocket } });
  await store.get("a", { timeoutMilliseconds: 1 }).catch(() => undefined);
  await expect.poll(() => openSocket.mock.calls[0]).toEqual([url]);
});

test.each(["socket", "post"] as const)(
  "without a page, only a call by %s fails",
  async (transport) => {
    await using store = connect({ edge: "/store", transport });
    await expect(store.get("a")).rejects.toMatchObject({
      status: "invalidArgument",
      message: expect.stringContaining("needs a web page") as string,
    });
  },
);

test("an upgrade that a binding never answers is dialed again, and closed if it comes late", async () => {
  const upgrades: ((response: never) => void)[] = [];
  const fetch = () => new Promise<never>((resolve) => upgrades.push(resolve));
  const store = connect({ fetcher: { fetch }, transport: "socket" });
  onTestFinished(() => store.close());
  const failure = store.get("a", { timeoutMilliseconds: 15_000 }).catch((error: unknown) => error);
  await sleep(15_000);
  expect(await failure).toMatchObject({ outcome: "none" });
  expect(upgrades).toHaveLength(2);

  const close = vi.fn<() => void>();
  upgrades[0]?.({ status: 101, webSocket: { close } } as never);
  await sleep(0);
  expect(close).toHaveBeenCalledOnce();
});
