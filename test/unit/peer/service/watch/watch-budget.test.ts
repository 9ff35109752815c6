/** The limits of watches per connection and per member, and of a stream's unread responses. */
import { expect, test } from "vitest";
import type { RpcError } from "../../../../../shared/api/errors.ts";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import { LockService } from "../../../../../shared/peer/service/lock/lock-service.ts";
import { OWN_CALL, type WatchResponse } from "../../../../../shared/peer/services.ts";
import { watchRequest } from "../../../../support/clients/watch-request.ts";
import { put, startDriven } from "../../driven-cluster.ts";

async function start(total: number, perConnection: number) {
  const watchLimits = { total, perConnection, setting: "--the-flag" };
  const driven = await startDriven({ config: { watchLimits } });
  const member = driven.cluster.member(0);
  const { services } = member.peer;
  const open = (connection?: object, hasRoom = true) => {
    const seen = {
      last: undefined as WatchResponse | undefined,
      error: undefined as RpcError | undefined,
    };
    const stream = services.watch.open(
      {
        send: (response) => {
          seen.last = response;
          return hasRoom;
        },
        end: (error) => (seen.error = error),
      },
      { ...OWN_CALL, connection },
    );
    /** Creates watches until one is refused, and returns how many were created. */
    const fill = (key = "k", startRevision = 0): number => {
      for (let created = 0; created < 1000; created += 1) {
        stream.create(watchRequest({ key: utf8(key), startRevision }));
        if (seen.last?.watchId === -1n) return created;
      }
      return Infinity;
    };
    return { stream, seen, fill };
  };
  return { driven, member, services, open };
}

test("the streams of a connection share its limit, and keep their watches", async () => {
  const { driven, member, open } = await start(1000, 10);
  const connection = {};
  const [first, second] = [open(connection), open(connection)];
  expect([first.fill(), second.fill(), open({}).fill(), open().fill()]).toEqual([10, 0, 10, 10]);
  expect(first.seen.last).toMatchObject({
    created: true,
    canceled: true,
    cancelReason: expect.stringMatching(/10 per connection.*--the-flag/),
  });
  await driven.settled(put(member, "k", "v"));
  expect(first.seen.last?.events).toHaveLength(1);
});

test("a watch that ends in any way makes room", async () => {
  const { driven, member, services, open } = await start(1000, 10);
  const connection = {};
  const first = open(connection);
  first.fill();
  first.stream.cancel(3n);
  first.stream.cancel(3n);
  expect(first.fill()).toBe(1);
  first.stream.close();
  for (const value of "abc") await driven.settled(put(member, "k", value));
  await driven.settled(services.kv.compact({ revision: 3, physical: false }, OWN_CALL));
  const second = open(connection);
  expect(second.fill("k", 1)).toBe(Infinity);
  expect(second.fill()).toBe(10);
});

test("each connection that leaks gets half of what is left, and long keys count more", async () => {
  const { open } = await start(64, 1000);
  expect([open().fill(), open().fill(), open().fill("k".repeat(3072))]).toEqual([32, 16, 2]);
  const last = open();
  expect(last.fill()).toBe(4);
  expect(last.seen.last?.cancelReason).toContain("its share of the 64");
});

test("a lock's waiter and an election's observer are refused too, and leave no key", async () => {
  const { driven, services, open } = await start(1000, 1);
  const call = { ...OWN_CALL, connection: {} };
  open(call.connection).fill();
  const locks = new LockService(services);
  const lock = () => driven.settled(locks.lock({ name: utf8("l"), lease: 0n }, call));
  const { key } = await lock();
  await expect(lock()).rejects.toMatchObject({ status: "resourceExhausted" });
  const observed = new Promise((end) => locks.observe(utf8("l"), { send: () => true, end }, call));
  expect(await driven.settled(observed)).toMatchObject({ status: "resourceExhausted" });
  await driven.settled(locks.unlock(key, call));
  await lock();
});

test("a stream whose client sends requests and reads nothing is ended", async () => {
  const { open } = await start(1000, 10);
  const { stream, seen, fill } = open({}, false);
  fill();
  const ask = (): void => {
    for (let count = 0; count < 60_000; count += 1) stream.progress();
  };
  ask();
  stream.resume();
  ask();
  expect(seen.error).toBeUndefined();
  ask();
  expect(seen.error?.message).toContain("unread");
});

test("watches that differ in one field don't share their request", async () => {
  const { driven, member, services } = await start(1000, 1000);
  const events: string[] = [];
  const stream = services.watch.open(
    {
      send({ watchId, events: [event] }) {
        if (event !== undefined) events.push(`${watchId}${event.previous ? " previous" : ""}`);
        return true;
      },
      end: () => undefined,
    },
    OWN_CALL,
  );
  await driven.settled(put(member, "k", "old"));
  const key = utf8("k");
  const variants = [{}, { noPut: true }, { previousKv: true }, { key: utf8("l") }, {}];
  for (const [place, variant] of variants.entries()) {
    stream.create(watchRequest({ key, watchId: BigInt(2 * place + 1) }));
    stream.create(watchRequest({ key, watchId: BigInt(2 * place + 2), ...variant }));
  }
  // The frame that held the key is reused.
  key.fill(0);
  stream.cancel(1n);
  await driven.settled(put(member, "k", "new"));
  expect(events).toEqual(["2", "3", "5", "6 previous", "7", "9", "10"]);
});
