/** A store with local copies and the store that it was made from are one client. */
import { expect, test } from "vitest";
import { replicate } from "../../../shared/sdk/replica/index.ts";
import { inVirtualTime } from "../../support/clients/page-network.ts";

test.each(["copied/a", "other"])("a write of %s invalidates the original store's cache", (key) =>
  inVirtualTime(async (cluster) => {
    const store = cluster.connect();
    const cached = () => store.get(key, { consistency: { maxAgeMilliseconds: 60_000 } });
    await using near = await replicate(store, { prefix: "copied/" });
    await store.put(key, "old");
    await cached();
    await near.put(key, "new");
    expect((await cached())?.value).toBe("new");
  }),
);
