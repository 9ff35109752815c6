/** worker/api/outflow: what ends a long-lived response, and what it leaves behind. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { Outflow } from "../../../../worker/api/outflow.ts";
import { Readers } from "../../../../worker/http/slow-readers.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function started(expiresIn = Infinity) {
  const limits = { bytesMax: 1000, readerBytesMax: 100, stallMilliseconds: 10_000 };
  const readers = new Readers({ ...limits, now: () => Date.now() });
  const outflow = new Outflow(readers);
  const events: string[] = [];
  const endWith = (event: string): void => {
    events.push(event);
    outflow.close();
  };
  outflow.onClose(() => events.push("released"));
  outflow.expireWith({ expiresAt: Date.now() + expiresIn });
  outflow.start(
    {
      tooSlow: () => endWith("too slow"),
      expired: ({ status }) => endWith(`expired ${status}`),
      keepalive: () => events.push("keepalive"),
    },
    4000,
  );
  return { readers, outflow, events };
}

test("an idle reader gets keepalives until the moment its token expires", () => {
  const { events } = started(9000);
  vi.advanceTimersByTime(8999);
  expect(events).toEqual(["keepalive", "keepalive"]);
  vi.advanceTimersByTime(1);
  expect(events.slice(2)).toEqual(["expired 401", "released"]);
  expect(vi.getTimerCount()).toBe(0);
});

test("a stalled reader is ended without another message for it, and its bytes are released", () => {
  const { readers, outflow, events } = started(60_000);
  outflow.reader.hold(50);
  vi.advanceTimersByTime(12_000);
  expect(events).toEqual(["keepalive", "keepalive", "too slow", "released"]);
  expect([readers.bytes, vi.getTimerCount()]).toEqual([0, 0]);
});

test("it releases its resources once, and immediately those that are added after its end", () => {
  const { outflow, events } = started();
  outflow.close();
  outflow.close();
  outflow.expireWith({ expiresAt: Date.now() + 1000 });
  expect([events, vi.getTimerCount()]).toEqual([["released"], 0]);
});
