/** A client retries a refusal only if the retry has a chance, and then gives it all the time that is left. */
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
  services.fault.before = async () => void (await steps.shift()?.());
  const store = connect({
    endpoints: Object.keys(byUrl),
    transport,
    platform: memoryPlatform(byUrl),
  });
  onTestFinished(() => store.close());
  return { store, first: byUrl["http://a"] as Endpoint };
}

const refuse = (pushback: number) => () => Promise.reject(overloadError(pushback));

test.for(["socket", "post"] as const)(
  "a refusal is final if the store sheds calls with the time that is left (%s)",
  async (transport) => {
    const { store } = open(transport, [refuse(12_500.5)]);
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
    const { store } = open(transport, [refuse(pushback), refuse(pushback)]);
    await store.put("k", "v");
    expect(await store.get("k")).toMatchObject({ version: 1 });
  },
);

test("a write that may have been applied is retried despite a pushback, to learn its outcome", async () => {
  const timeOut = () => Promise.reject(rpcError("timeout", { outcome: "unknown" }));
  const { store } = open("post", [timeOut, refuse(12_500)]);
  await store.put("k", "v");
  expect(await store.get("k")).toMatchObject({ version: 1 });
});

test("after a refusal, a POST waits at that member for longer than its share", async () => {
  const steps = [refuse(0), () => pause(8000), refuse(0)];
  const { store } = open("post", steps, ["a", "b", "c"]);
  await store.put("k", "v");
  expect(steps, "no third attempt").toHaveLength(1);
});

test("a POST still leaves a member that goes silent after its refusal", async () => {
  const die = () => {
    first.state = "silent";
    return refuse(0)();
  };
  const { store, first } = open("post", [die], ["a", "b", "c"]);
  const start = Date.now();
  await store.put("k", "v");
  expect(Date.now() - start).toBeLessThan(6000);
});
