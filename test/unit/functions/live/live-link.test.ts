/** What passes a `LiveLink` in each direction, with a scripted member. */
import { expect, onTestFinished, test, vi } from "vitest";
import { EMPTY, utf8 } from "../../../../shared/base/bytes.ts";
import { LiveLink } from "../../../../shared/functions/live/live-link.ts";
import { RUNTIME_TIMERS } from "../../../../shared/functions/timers.ts";
import {
  decodeReplyBatch,
  encodeReplyFrame,
  joinFrames,
} from "../../../../shared/wire/link-codec.ts";
import type { LinkCallFrame, LinkReplyFrame } from "../../../../shared/wire/link.ts";

const WAIT = { timeout: 10_000, interval: 5 };
const call = { method: "run", name: "board", args: utf8("[]") } as const;
const RAN = { method: "run", header: { revision: 5, raftTerm: 1 }, outcome: utf8("{}") } as const;

/** Subscribes on stream 1, and waits for its first run. */
async function subscribe() {
  const toMember: LinkCallFrame[] = [];
  const toClient: LinkReplyFrame[] = [];
  const link = new LiveLink(
    {
      toMember: (frames) => void toMember.push(...frames),
      toClient: (batch) => void toClient.push(...decodeReplyBatch(batch)),
    },
    { timers: RUNTIME_TIMERS, admit: (each) => each, release: () => undefined },
  );
  onTestFinished(() => link.close());
  link.fromClient([{ kind: "subscribe", stream: 1, call }]);
  await expect.poll(() => toMember.length, WAIT).toBe(1);
  const { id } = toMember[0] as { id: number };
  const respond = (frame: LinkReplyFrame) => link.fromMember(joinFrames([encodeReplyFrame(frame)]));
  return { link, toMember, toClient, id, respond };
}

test("the client can't use the link's own numbers, and gets no late response to them", async () => {
  const { link, id, respond } = await subscribe();
  expect(() => link.fromClient([{ kind: "cancel", id }])).toThrow(/are below/);
  expect(() => link.fromClient([{ kind: "watchClose", stream: id + 1 }])).toThrow(/are below/);
  link.fromClient([{ kind: "watchClose", stream: 1 }]);
  const response = { ...RAN, reads: [{ key: utf8("private"), rangeEnd: EMPTY }] };
  expect(respond({ kind: "result", id, response })).toBeUndefined();
  expect(respond({ kind: "result", id: 2, response: RAN })).toBeDefined();
});

test("a store of release 0.2.0 gives no result that would never change", async () => {
  const { toClient, id, respond } = await subscribe();
  respond({ kind: "result", id, response: RAN });
  await expect.poll(() => toClient, WAIT).toMatchObject([{ failure: { status: "unavailable" } }]);
});

test("a run is repeated with backoff for as long as it gets backpressure, and the client isn't told", async () => {
  const { toMember, toClient, respond } = await subscribe();
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const refusal = { message: "", outcome: "none", retryable: true } as const;
  const busy = { ...refusal, status: "resourceExhausted", code: "requestTooManyRequests" };
  const compacted = { ...refusal, status: "outOfRange", code: "compacted" };
  for (let refused = 0, ticks = 0; ticks < 600; ticks += 1) {
    const run = toMember[refused];
    if (run?.kind === "call") {
      // A compaction may overtake any run, and the refusals before it must not count.
      const failure = refused === 20 ? compacted : busy;
      respond({ kind: "error", id: run.id, failure });
      refused += 1;
    }
    await vi.advanceTimersByTimeAsync(100);
  }
  expect(toClient).toEqual([]);
  expect(toMember.length).toBeGreaterThan(25);
  expect(toMember.length).toBeLessThan(70);
});

test("a link has at most 100 live functions", async () => {
  const { link, toClient } = await subscribe();
  for (let stream = 2; stream <= 101; stream += 1)
    link.fromClient([{ kind: "subscribe", stream, call }]);
  await expect.poll(() => toClient, WAIT).toMatchObject([{ kind: "watchEnd", stream: 101 }]);
});
