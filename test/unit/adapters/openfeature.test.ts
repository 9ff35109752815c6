/** The OpenFeature provider: flags that follow the store, on an in-memory cluster. */
import { setTimeout as sleep } from "node:timers/promises";
import { OpenFeature, ProviderEvents } from "@openfeature/server-sdk";
import { expect, test, vi } from "vitest";
import { QuorateProvider } from "../../../shared/sdk/adapters/openfeature.ts";
import { takeSlot } from "../../../shared/sdk/client/store/cache/slots.ts";
import { RpcError } from "../../../shared/sdk/client/index.ts";
import { simulate, startTestCluster } from "../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

test("flags are JSON values that follow the store; a missing or invalid flag yields the default", async () => {
  await using cluster = await startTestCluster();
  const store = cluster.connect();
  const provider = new QuorateProvider(cluster.connect());
  const isOn = async (): Promise<unknown> => provider.resolveBooleanEvaluation("on", false);
  expect(await isOn()).toMatchObject({ value: false, errorCode: "PROVIDER_NOT_READY" });
  await store.put("flags/size", "5");
  await store.put("flags/limits", `{ "cart": 3 }`);
  await store.put("flags/color", `"blue"`);
  await store.put("flags/broken", "{");
  await store.put("flags/none", "null");
  await provider.initialize();
  expect((await provider.resolveObjectEvaluation("none", {})).errorCode).toBe("TYPE_MISMATCH");
  expect(await isOn()).toMatchObject({ value: false, errorCode: "FLAG_NOT_FOUND" });
  await store.put("flags/on", "true");
  await expect.poll(isOn).toEqual({ value: true, reason: "STATIC" });
  expect(await provider.resolveNumberEvaluation("size", 1)).toMatchObject({ value: 5 });
  expect(await provider.resolveStringEvaluation("color", "")).toMatchObject({ value: "blue" });
  expect(await provider.resolveObjectEvaluation("limits", {})).toMatchObject({
    value: { cart: 3 },
  });
  expect(await provider.resolveStringEvaluation("size", "small")).toEqual({
    value: "small",
    reason: "ERROR",
    errorCode: "TYPE_MISMATCH",
    errorMessage: "the flag size is not of type string: 5",
  });
  const broken = await provider.resolveNumberEvaluation("broken", 7);
  expect(broken).toMatchObject({ value: 7, errorCode: "PARSE_ERROR" });
  await provider.onClose();
  expect(await isOn()).toMatchObject({ errorCode: "PROVIDER_NOT_READY" });
});

test("OpenFeature sees a failed start, the recovery, changed flags and an outage", async () => {
  await using cluster = await startTestCluster();
  const member = cluster.member(0);
  await cluster.connect().put("flags/on", "true");
  member.kill();
  const flags = OpenFeature.getClient();
  const events: unknown[] = [];
  for (const type of Object.values(ProviderEvents)) {
    OpenFeature.addHandler(type, (details) => {
      events.push(details && "flagsChanged" in details ? details.flagsChanged : type);
    });
  }
  const provider = new QuorateProvider(cluster.connect({ timeoutMilliseconds: 500 }));
  await expect(OpenFeature.setProviderAndWait(provider)).rejects.toThrow("endpoint");
  expect((await flags.getBooleanDetails("on", false)).errorCode).toBe("PROVIDER_NOT_READY");

  member.start();
  await expect.poll(() => flags.providerStatus).toBe("READY");
  await cluster.connect().put("flags/size", "5");
  await expect.poll(() => events.at(-1)).toEqual(["size"]);
  member.kill();
  await expect.poll(() => flags.providerStatus).toBe("STALE");
  expect(await flags.getBooleanValue("on", false)).toBe(true);
  member.start();
  await expect.poll(() => flags.providerStatus).toBe("READY");
  expect(events.slice(0, 4)).toEqual([
    "PROVIDER_ERROR",
    "PROVIDER_READY",
    ["size"],
    "PROVIDER_STALE",
  ]);
  OpenFeature.clearHandlers();
  await OpenFeature.close();
});

test("with a maximum age, flags follow in time, cost few calls, and outlast an outage and their provider", () =>
  simulate({ seed: 1, faults: [] }, async ({ start, store }) => {
    const events: string[] = [];
    const isOn = async () => {
      const provider = new QuorateProvider(store, { maxAgeMilliseconds: 5000 });
      await provider.initialize();
      provider.events.addHandler("PROVIDER_STALE", () => void events.push("stale"));
      return provider.resolveBooleanEvaluation("on", false);
    };
    await store.put("flags/on", "false");
    const calls = vi.spyOn(store.scope.client, "call");
    for (let each = 0; each < 50; each += 1) expect((await isOn()).value).toBe(false);
    expect(calls).toHaveBeenCalledTimes(1);
    await start("admin", (own) => own.store.put("flags/on", "true")).done;
    await sleep(5000);
    const cancelled = store.withDefaults({ signal: AbortSignal.abort() });
    await new QuorateProvider(cancelled, { maxAgeMilliseconds: 5000 }).resolveBooleanEvaluation(
      "on",
      false,
    );
    expect(await isOn()).toEqual({ value: true, reason: "STATIC" });

    calls.mockClear().mockRejectedValue(new RpcError("deadlineExceeded", "silence"));
    await sleep(5000);
    for (let each = 0; each < 50; each += 1) {
      expect(await isOn()).toMatchObject({ value: true, flagMetadata: { stale: true } });
    }
    expect(calls.mock.calls).toMatchObject([[{}, { timeoutMilliseconds: 1000 }]]);
    expect(events).toHaveLength(50);
    calls.mockRestore();
    await sleep(5001);
    expect(await isOn()).toEqual({ value: true, reason: "STATIC" });
  }));

test("a provider keeps its last flags in an outage, although other reads have evicted them from the cache", () =>
  simulate({ seed: 1, faults: [] }, async ({ store }) => {
    await store.put("flags/on", "true");
    const provider = new QuorateProvider(store, { maxAgeMilliseconds: 5000 });
    await provider.initialize();
    const isOn = () => provider.resolveBooleanEvaluation("on", false);
    expect((await isOn()).value).toBe(true);
    // This stands for 17 MiB of other cached reads in the isolate.
    for (let each = 0; each < 17; each += 1)
      takeSlot({ key: `other ${each}` }, "").store(0, 2 ** 20);
    vi.spyOn(store.scope.client, "call").mockRejectedValue(new RpcError("unavailable", "down"));
    await sleep(5001);
    expect(await isOn()).toMatchObject({ value: true, flagMetadata: { stale: true } });
  }));

test("after an eviction, a provider doesn't go back to flags older than those it has served", () =>
  simulate({ seed: 1, faults: [] }, async ({ store }) => {
    await store.put("flags/on", "true");
    const first = new QuorateProvider(store, { maxAgeMilliseconds: 5000 });
    const second = new QuorateProvider(store, { maxAgeMilliseconds: 5000 });
    const isOn = async (provider: QuorateProvider) =>
      (await provider.resolveBooleanEvaluation("on", false)).value;
    await first.initialize();
    await second.initialize();
    expect(await isOn(first)).toBe(true);
    await store.put("flags/on", "false");
    await sleep(5001);
    expect([await isOn(second), await isOn(first)]).toEqual([false, false]);
    for (let each = 0; each < 17; each += 1)
      takeSlot({ key: `other ${each}` }, "").store(0, 2 ** 20);
    vi.spyOn(store.scope.client, "call").mockRejectedValue(new RpcError("unavailable", "down"));
    await sleep(5001);
    expect([await isOn(first), await isOn(second)]).toEqual([false, false]);
  }));

const CHANGED = ProviderEvents.ConfigurationChanged;
const LISTENERS = {
  "the SDK": () => OpenFeature,
  "a client": () => OpenFeature.getClient("room"),
  "the provider": (provider: QuorateProvider) => provider.events,
};

test.each(Object.entries(LISTENERS))(
  "a Durable Object keeps no watch until %s has a handler of changes",
  async (_, emitterOf) => {
    await using cluster = await startTestCluster({ members: 1 });
    const store = cluster.connect();
    const watch = vi.spyOn(store.scope.client, "watch");
    vi.stubGlobal("navigator", { userAgent: "Cloudflare-Workers" });
    const provider = new QuorateProvider(store);
    vi.unstubAllGlobals();
    await OpenFeature.setProviderAndWait("room", provider);
    const evaluate = () => OpenFeature.getClient("room").getBooleanValue("on", false);
    await sleep(5000);
    await evaluate();
    await sleep(5000);
    expect(watch).not.toHaveBeenCalled();

    const handler = vi.fn<() => void>();
    emitterOf(provider).addHandler(CHANGED, handler);
    await evaluate();
    await store.put("flags/on", "true");
    await sleep(1000);
    expect(watch).toHaveBeenCalledOnce();
    expect(handler).toHaveBeenCalled();
    emitterOf(provider).removeHandler(CHANGED, handler);
    await OpenFeature.clearProviders();
  },
);
