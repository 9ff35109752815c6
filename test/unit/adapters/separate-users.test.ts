/** An adapter with a memory of its own keeps apart the users whom its client keeps apart. */
import { expect, onTestFinished, test, vi } from "vitest";
import { QuorateProvider } from "../../../shared/sdk/adapters/openfeature.ts";
import { connect, type ConnectOptions, type Store } from "../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../shared/sdk/testing/index.ts";
import type { FetchLike } from "../../../shared/transport/platform.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

/** A static import would need the Workers' global types, which conflict with Node's. */
const KV_MODULE = "../../../worker/api/workers-kv/store-namespace.ts";
const { kvNamespace } = (await import(KV_MODULE)) as {
  kvNamespace: (store: Store<string>) => { get(key: string, options: object): Promise<unknown> };
};

useVirtualTime();

const KEY = "flags/tenant";
const CACHED = { cacheTtl: 60 };

async function startTenant(number: number): Promise<FetchLike> {
  const cluster = await startTestCluster({ members: 1 });
  onTestFinished(() => cluster.stop());
  await cluster.connect().put(KEY, `${number}`);
  return (_, init) => cluster.member(0).fetch(init);
}

/** Returns one client of two tenants' stores, which have equal revisions. */
async function startApp(options: ConnectOptions = {}) {
  const fetch = vi.fn(await startTenant(1));
  const second = await startTenant(2);
  const store = connect({ fetcher: { fetch }, transport: "post", ...options });
  return { store, fetch, switchTenant: () => fetch.mockImplementation(second) };
}

test.for<[string, ConnectOptions]>([
  ["its own fetch", {}],
  ["a token function", { share: true, token: () => "" }],
])("a KV namespace caches nothing for a client with %s", async ([, options]) => {
  const { store, switchTenant } = await startApp(options);
  expect(await kvNamespace(store).get(KEY, CACHED)).toBe("1");
  switchTenant();
  expect(await kvNamespace(store).get(KEY, CACHED)).toBe("2");
});

test("a KV namespace caches for a client that shares, until another user signs in", async () => {
  const { store, fetch, switchTenant } = await startApp({ share: true, token: "ada" });
  const kv = kvNamespace(store);
  for (const each of [kv, kvNamespace(store)]) expect(await each.get(KEY, CACHED)).toBe("1");
  expect(fetch).toHaveBeenCalledOnce();
  switchTenant();
  store.signIn({ token: "bob" });
  expect(await kv.get(KEY, CACHED)).toBe("2");
});

test("a provider of flags returns those that it has just read", async () => {
  const { store, switchTenant } = await startApp();
  const provider = new QuorateProvider(store, { maxAgeMilliseconds: 5000 });
  expect(await provider.resolveNumberEvaluation("tenant", 0)).toMatchObject({ value: 1 });
  switchTenant();
  expect(await provider.resolveNumberEvaluation("tenant", 0)).toMatchObject({ value: 2 });
});
