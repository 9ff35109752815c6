/** What an isolate's requests share of a named store that it hasn't found yet. */
import { expect, test } from "vitest";
import { RateLimiter } from "../../../../../shared/sdk/client/index.ts";
import { openStore } from "../../../../../worker/api/binding/open-store.ts";
import type { EdgeEnv } from "../../../../../worker/upstream/bindings.ts";
import { storeConfig } from "../../../../../worker/upstream/named-stores/store-config.ts";
import { useVirtualTime } from "../../../../support/virtual-time.ts";

useVirtualTime();

/** Returns bindings whose objects never respond. */
function silentEnv() {
  const stub = new Proxy({}, { get: () => () => new Promise(() => undefined) });
  return { PEER: { getByName: () => stub } };
}

test("a limit holds while the store's lookup is slow", async () => {
  const env = silentEnv();
  const options = { limit: 3, windowMilliseconds: 60_000, onOutage: "local" } as const;
  const takes = Array.from({ length: 8 }, () =>
    new RateLimiter(openStore(env, { store: "cold" }), "api", options).take("ada"),
  );
  expect((await Promise.all(takes)).filter(({ allowed }) => allowed)).toHaveLength(3);
});

test("requests for arbitrary names don't grow an isolate's memory", () => {
  const env = silentEnv() as unknown as EdgeEnv;
  const { lanes } = storeConfig(env, "first");
  expect(storeConfig(env, "first").lanes).toBe(lanes);
  for (let number = 0; number < 1000; number += 1) storeConfig(env, `guess-${number}`);
  expect(storeConfig(env, "first").lanes).not.toBe(lanes);
});
