/** What a socket does with its member's replies while hedged reads are in flight. */
import { expect, test } from "vitest";
import {
  decodeReplyBatch,
  encodeReplyFrame,
  joinFrames,
} from "../../../../../shared/wire/link-codec.ts";
import type { LinkReplyFrame } from "../../../../../shared/wire/link.ts";
import { HedgedCalls } from "../../../../../worker/api/link/hedged-calls.ts";

const header = { revision: 1, raftTerm: 1 };
const failure = {
  status: "unknown",
  message: "",
  code: undefined,
  outcome: "none",
  retryable: false,
} as const;
const result = (id: number): LinkReplyFrame => ({
  kind: "result",
  id,
  response: { method: "leaseKeepAlive", header, ttlSeconds: [5] },
});
const batchOf = (...frames: LinkReplyFrame[]) => joinFrames(frames.map(encodeReplyFrame));

test("a member's results and errors end their reads, and pass as they are", async () => {
  const reads = new HedgedCalls();
  const ended: number[] = [];
  for (const id of [1, 2, 70_000]) void reads.whenReplied(id).then(() => ended.push(id));
  const batch = batchOf({ kind: "watchEnd", stream: 1, failure }, result(70_000), {
    kind: "error",
    id: 2,
    failure,
  });
  expect(reads.withoutSuperseded(batch)).toBe(batch);
  await Promise.resolve();
  expect(ended).toEqual([70_000, 2]);
});

test("a client never gets a second reply to a read that the other member has served", () => {
  const reads = new HedgedCalls();
  for (const id of [1, 2]) {
    void reads.whenReplied(id);
    reads.supersede(id);
  }
  const left = reads.withoutSuperseded(batchOf(result(1), result(3)));
  expect(left && decodeReplyBatch(left)).toEqual([result(3)]);
  expect(reads.withoutSuperseded(batchOf(result(2)))).toBeUndefined();
});
