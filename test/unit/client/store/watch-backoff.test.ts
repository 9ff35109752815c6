/** How the watches of one client share their backoff. `test/sim/overload/watch-retries.test.ts` has real outages. */
import { Readable } from "node:stream";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { RpcError } from "../../../../shared/api/errors.ts";
import { textOf, utf8 } from "../../../../shared/base/bytes.ts";
import { SessionMark } from "../../../../shared/sdk/client/data/consistency.ts";
import { KeySpace } from "../../../../shared/sdk/client/data/keys.ts";
import { text } from "../../../../shared/sdk/client/data/values.ts";
import { Watch, type WatchOptions } from "../../../../shared/sdk/client/store/watch.ts";
import type { Caller, WatchListener } from "../../../../shared/transport/caller.ts";
import { Connection } from "../../../../shared/transport/connection.ts";
import type { WatchCreate } from "../../../../shared/wire/link.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** A client whose member refuses the watches of some keys. */
function scriptedClient(refusal = () => new RpcError("unavailable", "no leader")) {
  const refused = new Set<string>();
  const streams = new Map<string, WatchListener>();
  const caller = {
    async watch({ key }: WatchCreate, listener: WatchListener) {
      if (refused.has(textOf(key))) throw refusal();
      streams.set(textOf(key), listener);
      listener.response({ created: true, events: [], header: { revision: 1 } } as never);
      return { close: () => undefined };
    },
  } as unknown as Caller;
  const core = { caller, session: new SessionMark(), endpoints: new Connection() };
  const space = new KeySpace();
  const watch = (key: string, options: WatchOptions = {}): Readable => {
    const started = new Watch(core, { space, codec: text }, space.range(key), options);
    onTestFinished(() => started.close());
    return Readable.from(started).resume();
  };
  return { refused, streams, watch };
}

const KEYS = Array.from({ length: 10 }, (_, key) => `${key}`);

test("once one watch has been created, the others retry within 200 ms", async () => {
  const { refused, streams, watch } = scriptedClient();
  for (const key of KEYS) refused.add(key);
  for (const key of KEYS) watch(key);
  await vi.advanceTimersByTimeAsync(120_000);
  refused.clear();
  watch("new");
  await vi.advanceTimersByTimeAsync(200);
  expect(streams.size).toBe(KEYS.length + 1);
});

test("watches that keep failing don't hold up one that has lost its stream", async () => {
  const { refused, streams, watch } = scriptedClient();
  for (const key of KEYS) refused.add(key);
  for (const key of [...KEYS, "healthy"]) watch(key);
  for (let losses = 0; losses < 10; losses += 1) {
    await vi.advanceTimersByTimeAsync(30_000);
    streams.get("healthy")?.end(new RpcError("unavailable", "the member has restarted"));
    streams.clear();
    await vi.advanceTimersByTimeAsync(100);
    expect([...streams.keys()]).toEqual(["healthy"]);
  }
});

test("a watch adds no backoff to that of its link, which repeats its last error", async () => {
  const lastError = new RpcError("unavailable", "no endpoint is reachable");
  const { refused, streams, watch } = scriptedClient(() => lastError);
  for (const key of KEYS) {
    refused.add(key);
    watch(key);
    await vi.advanceTimersByTimeAsync(30_000);
    refused.clear();
    await vi.advanceTimersByTimeAsync(200);
    expect(streams.has(key)).toBe(true);
  }
});

/** Returns how many streams a watch gets in a minute, if each ends after so many milliseconds. */
async function streamsPerMinute(lifetime: number, events: readonly object[]): Promise<number> {
  const { streams, watch } = scriptedClient();
  watch("k");
  let count = 0;
  for (const end = performance.now() + 60_000; performance.now() < end;) {
    const stream = streams.get("k");
    streams.clear();
    await vi.advanceTimersByTimeAsync(stream ? lifetime : 10);
    if (!stream) continue;
    count += 1;
    stream.response({ events, header: { revision: 1 } } as never);
    // The watch's reader takes the events before the stream ends.
    await vi.advanceTimersByTimeAsync(0);
    stream.end(new RpcError("unavailable", "the socket has closed"));
  }
  return count;
}

test("a stream that ends at once counts as a failure, unless it has delivered events", async () => {
  const event = { type: "put", kv: { key: utf8("k"), value: utf8("v"), modRevision: 1 } };
  expect(await streamsPerMinute(30, [])).toBeLessThan(80);
  expect(await streamsPerMinute(30, [event])).toBeGreaterThan(400);
  expect(await streamsPerMinute(600, [])).toBeGreaterThan(80);
});

test("a watch resumes within seconds after an outage, even while fifty others keep failing", async () => {
  const { refused, streams, watch } = scriptedClient();
  const keys = Array.from({ length: 60 }, (_, key) => `${key}`);
  for (const key of keys) refused.add(key);
  for (const key of keys) watch(key);
  await vi.advanceTimersByTimeAsync(120_000);
  for (const key of KEYS) {
    refused.delete(key);
    await vi.advanceTimersByTimeAsync(7000);
    expect(streams.has(key)).toBe(true);
  }
});

test("the time of an outage counts during the backoff", async () => {
  const { refused, streams, watch } = scriptedClient();
  for (const key of KEYS) refused.add(key);
  for (const key of KEYS) watch(key);
  const limited = watch("limited", { outageMillisecondsMax: 3000 }).on("error", () => undefined);
  for (let losses = 0; losses < 12; losses += 1) {
    for (let ticks = 0; ticks < 1000 && !streams.has("limited"); ticks += 1)
      await vi.advanceTimersByTimeAsync(20);
    expect(streams.has("limited")).toBe(true);
    if (losses === 11) refused.add("limited");
    streams.get("limited")?.end(new RpcError("unavailable", "the socket has closed"));
    streams.clear();
  }
  await vi.advanceTimersByTimeAsync(3100);
  expect(limited.errored).toMatchObject({ status: "unavailable" });
});
