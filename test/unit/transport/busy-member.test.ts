/** A client keeps its socket to a member that is busy, and leaves one that is stuck or silent. */
import { expect, onTestFinished, test, vi } from "vitest";
import { rpcError } from "../../../shared/api/errors.ts";
import { pause } from "../../../shared/base/time/timers.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { interceptEvents } from "../../support/clients/socket-events.ts";
import { Endpoint, memoryPlatform } from "../../support/peers/memory-link.ts";
import { MemoryServices } from "../../support/peers/memory-services.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";

useVirtualTime();

/** Each event of a socket waits for `queue.milliseconds`. */
function open(endpoints: string) {
  const services = new MemoryServices();
  const first = new Endpoint(services);
  const near = memoryPlatform({ "http://a": first, "http://b": new Endpoint(services) });
  const queue = { milliseconds: 0 };
  const openSocket = vi.fn(async (url: string) => {
    const socket = await near.openSocket(url);
    return interceptEvents(socket, (_, deliver) => void setTimeout(deliver, queue.milliseconds));
  });
  const store = connect({ endpoints, platform: { ...near, openSocket } });
  onTestFinished(() => store.close());
  return { store, services, first, queue, openSocket };
}

test.for([
  { member: "completes writes", sockets: 1 },
  { member: "completes nothing", sockets: 2 },
])(
  "after a timeout at a member that $member, the client has opened $sockets",
  async ({ member, sockets }) => {
    const { store, services, openSocket } = open("http://a,http://b");
    await store.put("k", "v");
    services.fault.before = async () => {
      services.fault = {};
      await pause(7000);
      throw rpcError("timeout");
    };
    const read = store.get("k");
    await pause(6500);
    if (member === "completes writes") await store.put("other", "v");
    expect(await read).toMatchObject({ value: "v" });
    expect(openSocket).toHaveBeenCalledTimes(sockets);
  },
);

test("a member whose handshake was slow gets no probe while its responses are as slow", async () => {
  const { store, queue, openSocket } = open("http://a");
  queue.milliseconds = 1500;
  const written = store.put("k", "v");
  await pause(2000);
  queue.milliseconds = 3000;
  await written;
  expect(openSocket).toHaveBeenCalledTimes(1);
});

test("once such a member has recovered, a call leaves it within three seconds of its death", async () => {
  const { store, first, queue } = open("http://a,http://b");
  queue.milliseconds = 1200;
  const written = store.put("k", "v");
  await pause(1000);
  queue.milliseconds = 0;
  await written;
  await pause(6000);
  first.state = "silent";
  await expect(store.put("k", "v", { timeoutMilliseconds: 3000 })).resolves.toMatchObject({
    revision: 3,
  });
});
