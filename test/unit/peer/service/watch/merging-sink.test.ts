/** A busy gRPC watch stream gets several revisions per response; any other gets one, at once. */
import { expect, test } from "vitest";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import { OWN_CALL, type WatchResponse } from "../../../../../shared/peer/services.ts";
import { watchRequest } from "../../../../support/clients/watch-request.ts";
import { put, startDriven } from "../../driven-cluster.ts";

/** Opens a stream with that many watches, alternately of the key `a` and of `a` and `b`. */
async function start(watches: number) {
  const driven = await startDriven();
  const member = driven.cluster.member(0);
  const sink = { hasRoom: true, responses: [] as WatchResponse[] };
  const sendRow = (row: readonly WatchResponse[]): boolean => {
    sink.responses.push(...row);
    return sink.hasRoom;
  };
  const stream = member.peer.services.watch.open(
    { send: (response) => sendRow([response]), sendRow, end: () => undefined },
    OWN_CALL,
  );
  for (let id = 0; id < watches; id += 1) {
    stream.create(watchRequest({ key: utf8("a"), rangeEnd: utf8(id % 2 === 0 ? "" : "c") }));
  }
  sink.responses.length = 0;
  /** Writes `a` at the even revisions and `b` at the odd ones, all at once. */
  const write = (count: number, value = "") =>
    driven.settled(
      Promise.all(Array.from({ length: count }, (_, at) => put(member, "ab"[at % 2] ?? "", value))),
    );
  const revisionsOf = (id: bigint): number[][] =>
    sink.responses
      .filter(({ watchId, events }) => watchId === id && events.length > 0)
      .map(({ events }) => events.map(({ kv }) => kv.modRevision));
  const until = (revision: number) =>
    driven.clock.until(() =>
      revisionsOf(BigInt(watches - 1))
        .flat()
        .includes(revision),
    );
  return { sink, stream, write, revisionsOf, until };
}

const upTo = (last: number, step = 1): number[] =>
  Array.from({ length: Math.floor((last - 2) / step) + 1 }, (_, at) => 2 + at * step);

test("a stream within its rate gets each revision in a response of its own, without delay", async () => {
  const { write, revisionsOf } = await start(10);
  await write(100);
  expect(revisionsOf(1n)).toEqual(upTo(101).map((revision) => [revision]));
});

test("a stream above its rate gets one response per revision while writes don't queue up", async () => {
  const { write, revisionsOf } = await start(200);
  for (let count = 0; count < 30; count += 1) await write(1);
  expect(revisionsOf(1n)).toEqual(upTo(31).map((revision) => [revision]));
});

test("a busy stream gets every event once and in order, in far fewer responses", async () => {
  const { sink, write, revisionsOf, until } = await start(50);
  await write(400);
  await until(401);
  expect([revisionsOf(48n).flat(), revisionsOf(1n).flat()]).toEqual([upTo(401, 2), upTo(401)]);
  expect(revisionsOf(1n).length).toBeLessThan(60);
  for (const { header, events } of sink.responses) {
    expect(header.revision).toBe(events.at(-1)?.kv.modRevision);
  }
  const [first, second] = [1n, 3n].map((id) =>
    sink.responses.findLast(({ watchId }) => watchId === id),
  );
  expect(first?.encoded).toBe(second?.encoded);
});

test("a progress response follows the events that were held", async () => {
  const { sink, stream, write, revisionsOf } = await start(50);
  await write(100);
  expect(revisionsOf(1n).flat()).not.toEqual(upTo(101));
  stream.progress();
  expect(revisionsOf(1n).flat()).toEqual(upTo(101));
  expect(sink.responses.at(-1)).toMatchObject({ watchId: -1n, header: { revision: 101 } });
});

test("a busy stream keeps large events apart, and stops at backpressure", async () => {
  const { sink, stream, write, revisionsOf, until } = await start(50);
  await write(100);
  await write(2, "v".repeat(200_000));
  expect(revisionsOf(1n).slice(-2)).toEqual([[102], [103]]);
  sink.hasRoom = false;
  await write(400);
  expect(revisionsOf(1n).flat().length).toBeLessThan(300);
  sink.hasRoom = true;
  stream.resume();
  await until(503);
  expect(revisionsOf(1n).flat()).toEqual(upTo(503));
});
