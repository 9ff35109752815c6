/** A take without a timeout of its own waits in an ordered client's queue for as long as that moves. */
import { expect, onTestFinished, test } from "vitest";
import { pause } from "../../../../shared/base/time/timers.ts";
import { RateLimiter, connect } from "../../../../shared/sdk/client/index.ts";
import { Endpoint, memoryPlatform } from "../../../support/peers/memory-link.ts";
import { MemoryServices } from "../../../support/peers/memory-services.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

test("a take behind 15 seconds of writes is allowed", async () => {
  const services = new MemoryServices();
  services.fault.before = () => pause(500);
  const platform = memoryPlatform({ "http://a": new Endpoint(services) });
  const store = connect({ endpoints: "http://a", transport: "post", ordered: true, platform });
  onTestFinished(() => store.close());
  const writes = Promise.all(Array.from({ length: 30 }, () => store.put("k", "v")));
  const limiter = new RateLimiter(store, "api", { limit: 5, windowMilliseconds: 60_000 });
  const [taken] = await Promise.all([limiter.take("ada"), writes]);
  expect(taken.allowed).toBe(true);
});
