/** A client retries a refusal only if the retry has a chance. */
import { expect, onTestFinished, test } from "vitest";
import { rpcError } from "../../../shared/api/errors.ts";
import { overloadError } from "../../../shared/api/limit-error.ts";
import { pause } from "../../../shared/base/time/timers.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { Endpoint, memoryPlatform } from "../../support/peers/memory-link.ts";
import { MemoryServices } from "../../support/peers/memory-services.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

/** The attempts of the client's calls first run these steps, one each. */
function open(transport: "socket" | "post", steps: (() => unknown)[], members = ["a"]) {
  const services = new MemoryServices();
  const byUrl = Object.fromEntries(
    members.map((name) => [`http://${name}`, new Endpoint(services)]),
  );
  services.fault.before = async () => {
    await steps.shift()?.();
  };
  const store = connect({
    endpoints: Object.keys(byUrl),
    transport,
    // With a fetch of its own, a client shares no POST by default.
    share: true,
    platform: memoryPlatform(byUrl),
  });
  onTestFinished(() => store.close());
  return store;
}

const refuse = (pushback: number) => () => Promise.reject(overloadError(pushback));

test.for(["socket", "post"] as const)(
  "a refusal is final if the store sheds calls with the time that is left (%s)",
  async (transport) => {
    const store = open(transport, [refuse(12_500.5)]);
    await expect(store.put("k", "v")).rejects.toMatchObject({
      code: "requestTooManyRequests",
      outcome: "none",
      retryable: true,
    });
    expect(await store.get("k")).toBeUndefined();
  },
);

test.for([
  { transport: "socket", pushback: 0 },
  { transport: "socket", pushback: 4000 },
  { transport: "post", pushback: 0 },
  { transport: "post", pushback: 4000 },
] as const)(
  "a call with 10 s is retried after a pushback of $pushback ms ($transport)",
  async ({ transport, pushback }) => {
    const store = open(transport, [refuse(pushback), refuse(pushback)]);
    await store.put("k", "v");
    expect(await store.get("k")).toMatchObject({ version: 1 });
  },
);

test("a write that may have been applied is retried late and despite a pushback, to learn its outcome", async () => {
  const timeOut = () =>
    pause(8000).then(() => Promise.reject(rpcError("timeout", { outcome: "unknown" })));
  const store = open("post", [timeOut, refuse(12_500)]);
  await store.put("k", "v");
  expect(await store.get("k")).toMatchObject({ version: 1 });
});

test("gets that share a POST are not sent again one by one after a pushback", async () => {
  const steps = Array.from({ length: 40 }, () => refuse(12_500));
  const store = open("post", steps);
  await Promise.allSettled(Array.from({ length: 20 }, (_, key) => store.get(`${key}`)));
  expect(steps).toHaveLength(20);
});

test.for(["socket", "post"] as const)(
  "a lock's release is retried despite a pushback (%s)",
  async (transport) => {
    const steps: (() => unknown)[] = [];
    const store = open(transport, steps);
    await store.put("lock", "mine");
    steps.push(refuse(12_500));
    await store.delete("lock");
    expect(await store.get("lock")).toBeUndefined();
  },
);

test("a lease's revocation is retried despite a pushback", async () => {
  const steps: (() => unknown)[] = [];
  const store = open("post", steps);
  const lease = await store.lease(60);
  await store.put("lock", "mine", { lease });
  steps.push(refuse(12_500));
  await lease.revoke();
  expect(steps).toEqual([]);
  expect(await store.get("lock")).toBeUndefined();
});

test("a POST leaves a member that refuses it, and then can't commit its retry", async () => {
  const store = open("post", [refuse(0), () => pause(60_000)], ["a", "b", "c"]);
  await store.put("k", "v");
  expect(await store.get("k")).toMatchObject({ version: 1 });
});
