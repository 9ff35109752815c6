/** Many large live results on one link, with a real runner and a client that reads when it likes. */
import { expect, onTestFinished, test } from "vitest";
import { utf8 } from "../../../../shared/base/bytes.ts";
import { LiveLink } from "../../../../shared/functions/live/live-link.ts";
import type { LiveHost } from "../../../../shared/functions/live/live-session.ts";
import { WINDOW_BYTES } from "../../../../shared/functions/live/result-window.ts";
import { RUNTIME_TIMERS } from "../../../../shared/functions/timers.ts";
import { linkFailure } from "../../../../shared/peer/link/link-calls.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import {
  decodeReplyBatch,
  encodeReplyFrame,
  joinFrames,
} from "../../../../shared/wire/link-codec.ts";
import type {
  LinkCallFrame,
  LinkReplyFrame,
  LinkResponse,
  LinkWatchResponse,
} from "../../../../shared/wire/link.ts";
import { greedy } from "../../../support/greedy-functions.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const VIEWS = 20;
const TIMES = 1000;
/** What the client's socket takes before it counts as backlogged. */
const SOCKET_BYTES = 1024 * 1024;

async function follow(host: Partial<LiveHost>) {
  const cluster = await startTestCluster({ members: 1, functions: greedy });
  onTestFinished(() => cluster.stop());
  const store = cluster.connect();
  await store.put("text", "");
  const member = store.scope.client;
  const respond = (frame: LinkReplyFrame) =>
    void link.fromMember(joinFrames([encodeReplyFrame(frame)]));
  const perform = (frame: LinkCallFrame): void => {
    if (frame.kind === "call") {
      const { id } = frame;
      member.call(frame.request).then(
        (response) => respond({ kind: "result", id, response: response as LinkResponse }),
        (error: unknown) => respond({ kind: "error", id, failure: linkFailure(error, false) }),
      );
    } else if (frame.kind === "watchCreate") {
      const { stream } = frame;
      const response = (response: LinkWatchResponse) =>
        respond({ kind: "watchResponse", stream, response });
      void member.watch(frame.create, { response, end() {} });
    }
  };
  const toMember = (frames: readonly LinkCallFrame[]) => frames.forEach(perform);
  const client = { messages: [] as number[], results: new Map<number, number>(), unread: 0 };
  const toClient = (batch: Uint8Array): void => {
    client.messages.push(batch.length);
    client.unread += batch.length;
    for (const frame of decodeReplyBatch(batch)) {
      if (frame.kind !== "watchResponse") continue;
      for (const { kv } of frame.response.events) client.results.set(frame.stream, kv.value.length);
    }
  };
  const isBacklogged = (): boolean => client.unread > SOCKET_BYTES;
  const usual = { timers: RUNTIME_TIMERS, release() {}, isBacklogged };
  const link: LiveLink = new LiveLink(
    { toMember, toClient },
    { admit: (call) => call, ...usual, ...host },
  );
  onTestFinished(() => link.close());
  const frames = Array.from({ length: VIEWS }, (_, view): LinkCallFrame => {
    const args = utf8(JSON.stringify(["text", TIMES, view]));
    return { kind: "subscribe", stream: view + 1, call: { method: "run", name: "repeat", args } };
  });
  link.fromClient(frames);
  await expect.poll(() => client.results.size).toBe(VIEWS);
  const changed = (): number =>
    [...client.results.values()].filter((bytes) => bytes >= TIMES).length;
  return { store, client, changed };
}

test("results that all grow at once leave in bounded messages, as the client reads them", async () => {
  const { store, client, changed } = await follow({});
  await store.put("text", "x".repeat(900));
  const readOn = (): number => {
    // A whole window may start just before the socket is full, while the round holds back 1 MiB.
    expect(client.unread).toBeLessThanOrEqual(SOCKET_BYTES + WINDOW_BYTES + 1024 * 1024);
    client.unread = 0;
    return changed();
  };
  await new Promise((resolve) => setTimeout(resolve, 2000));
  expect(client.unread).toBeGreaterThan(SOCKET_BYTES);
  await store.put("a write is not held up", "");
  expect(changed()).toBeLessThan(VIEWS);
  await expect.poll(readOn, { interval: 1000 }).toBe(VIEWS);
  expect(Math.max(...client.messages)).toBeLessThan(2 * 1024 * 1024);
});

test("every rerun is charged, and a viewer in debt gets one run for all changes once it has paid", async () => {
  const HOUR = 3_600_000;
  let skipped = 0;
  const charged: number[] = [];
  const timers = { ...RUNTIME_TIMERS, now: () => performance.now() + skipped };
  const chargeReruns = (count: number): number => {
    charged.push(count);
    return HOUR;
  };
  const { store, client, changed } = await follow({ timers, chargeReruns });
  await store.put("text", "a");
  await expect.poll(changed).toBe(VIEWS);
  await store.put("text", "bb");
  await store.put("text", "ccc");
  await new Promise((resolve) => setTimeout(resolve, 300));
  expect(charged).toEqual([VIEWS]);
  skipped = HOUR;
  await expect.poll(() => Math.min(...client.results.values())).toBeGreaterThan(3 * TIMES);
  expect(charged).toEqual([VIEWS, VIEWS]);
});
