/** What a client must see under any neutral options: order, call counts, permissions and the reserve. */
import { expect, onTestFinished, test, vi } from "vitest";
import { openLinkSocket } from "../../../node-runner/network/link-socket.ts";
import { connect, JobQueue, Mutex, remove } from "../../../shared/sdk/client/index.ts";
import type { ConnectOptions, Store } from "../../../shared/sdk/client/index.ts";
import type { SocketLike } from "../../../shared/transport/platform.ts";
import { decodeCallBatch } from "../../../shared/wire/link-codec.ts";
import { failureOf } from "../../support/failure-of.ts";

/** The quota that `reserveSuite` needs. */
export const QUOTA_BYTES = 2_000_000;
/** The permissions that `permissionSuite` needs. */
export const GUEST = { read: ["guest/"], write: ["guest/"] };

const TRANSPORTS = ["socket", "post"] as const;

export function open(options: ConnectOptions): Store<string> {
  const store = connect({ timeoutMilliseconds: 60_000, ...options });
  onTestFinished(() => store.close());
  return store;
}

export function orderSuite(target: () => ConnectOptions): void {
  const clears: Record<string, (store: Store<string>) => Promise<unknown>> = {
    "a delete that returns its entries": (store) =>
      store.delete({ prefix: "cart/" }, { previous: true }),
    "a transaction of three deletes": (store) =>
      store.txn({ do: ["cart/", "x/", "y/"].map((prefix) => remove({ prefix })) }),
  };

  test.for(Object.entries(clears))("order: no put passes %s", async ([, clear]) => {
    const store = open({ ...target(), transport: "socket" });
    for (let round = 0; round < 5; round += 1) {
      await Promise.all([clear(store), store.put(`cart/${round}`, "")]);
      const { entries } = await store.list({ prefix: "cart/" });
      expect(entries.map(({ key }) => key)).toEqual([`cart/${round}`]);
    }
  });

  test.for(TRANSPORTS)(
    "order: an ordered client keeps that of all its writes (%s)",
    async (transport) => {
      const store = open({ ...target(), transport, ordered: true });
      await Promise.all([
        store.put("log", "lost"),
        store.delete({ prefix: "log" }, { previous: true }),
        store.increment("log", 7),
        ...["a", "b", "c"].map((letter) => store.update("log", (log) => `${log}${letter}`)),
      ]);
      expect((await store.get("log"))?.value).toBe("7abc");
    },
  );

  test("call counts: an ordered client's writes leave in one message, and apply once", async () => {
    const writesPerMessage: number[] = [];
    const openSocket = (url: string): SocketLike => {
      const socket = openLinkSocket(url);
      const send = socket.send.bind(socket);
      socket.send = (data) => {
        const frames = typeof data === "string" ? [] : decodeCallBatch(data);
        const writes = frames.filter((frame) => frame.kind === "call" && frame.identity);
        if (writes.length > 0) writesPerMessage.push(writes.length);
        send(data);
      };
      return socket;
    };
    const store = open({
      ...target(),
      transport: "socket",
      ordered: true,
      platform: { openSocket },
    });
    const key = crypto.randomUUID();
    await store.get(key);
    const sums = await Promise.all(Array.from({ length: 20 }, () => store.increment(key)));
    expect(sums).toEqual(sums.map((_, position) => position + 1));
    expect(writesPerMessage[0]).toBe(20);
  });

  test.for(TRANSPORTS)(
    "call counts: a free lock takes two, and a cached read one (%s)",
    async (transport) => {
      const store = open({ ...target(), transport });
      const name = crypto.randomUUID();
      const calls = vi.spyOn(store.scope.client, "call");
      for (let count = 0; count < 5; count += 1) {
        await store.get(name, { consistency: { maxAgeMilliseconds: 600_000 } });
      }
      await using _lock = await new Mutex(store, name, { ttl: 600 }).lock();
      expect(calls.mock.calls.map(([{ method }]) => method)).toEqual([
        "range",
        "leaseGrant",
        "txn",
      ]);
    },
  );
}

export function permissionSuite(guest: () => ConnectOptions): void {
  test.for(TRANSPORTS)("permissions: a guest reaches only its own keys (%s)", async (transport) => {
    const store = open({ ...guest(), transport });
    await store.put("guest/a", transport);
    expect((await store.get("guest/a"))?.value).toBe(transport);
    const calls = [store.get("cart/1"), store.put("cart/1", ""), store.delete({ prefix: "g" })];
    for (const error of await Promise.all(calls.map((call) => failureOf(call)))) {
      expect(error).toMatchObject({ status: "permissionDenied", outcome: "none" });
    }
  });
}

/** It leaves the store full, so it comes last. */
export function reserveSuite(target: () => ConnectOptions): void {
  test("reserve: a full store serves locks and jobs", async () => {
    const store = open(target());
    const queue = new JobQueue(store, "queue");
    await queue.add("one");
    const fill = async (): Promise<void> => {
      for (let count = 0; count < 1000; count += 1)
        await store.put(`fill/${count}`, "f".repeat(30_000));
    };
    await expect(fill()).rejects.toMatchObject({ code: "noSpace" });
    for (const transport of TRANSPORTS) {
      expect(await new Mutex(open({ ...target(), transport }), "nightly").run(() => "ran")).toBe(
        "ran",
      );
    }
    const done: string[] = [];
    await queue.work(({ value }) => void done.push(value), { untilEmpty: true }).done;
    expect(done).toEqual(["one"]);
  });
}
