/** The rounds of a `LiveSession`, with a scripted store. */
import { expect, test } from "vitest";
import { EMPTY, utf8 } from "../../../../shared/base/bytes.ts";
import { LiveSession, type StoreLink } from "../../../../shared/functions/live/live-session.ts";
import { RUNTIME_TIMERS } from "../../../../shared/functions/timers.ts";
import type { WatchListener } from "../../../../shared/transport/caller.ts";
import type { LinkRequestOf, LinkWatchResponse } from "../../../../shared/wire/link.ts";

const WAIT = { timeout: 10_000, interval: 5 };

test("a run that widens its reads is repeated for a change that had arrived before it", async () => {
  const runs: number[] = [];
  const watches: WatchListener[] = [];
  const link = {
    async call({ liveAt }: LinkRequestOf<"run">) {
      const revision = liveAt || 1;
      runs.push(revision);
      // The page is short at revision 2. The watch of "z" lags, and so keeps each round back.
      const page = { key: utf8("a"), rangeEnd: utf8(revision === 2 ? "b" : "d") };
      const reads = [page, { key: utf8("z"), rangeEnd: EMPTY }];
      return { header: { revision }, outcome: utf8(`${revision}`), reads };
    },
    async watch(_create: unknown, listener: WatchListener) {
      watches.push(listener);
      return { close() {} };
    },
  };
  const change = (key: string, modRevision: number) => {
    const response = { events: [{ kv: { key: utf8(key), modRevision } }] };
    watches[0]?.response(response as unknown as LinkWatchResponse);
  };
  const host = {
    timers: RUNTIME_TIMERS,
    admit: (call: LinkRequestOf<"run">) => call,
    release() {},
  };
  const session = new LiveSession(link as unknown as StoreLink, host);
  session.subscribe({ method: "run", name: "page", args: EMPTY }, { response() {}, end() {} });
  await expect.poll(() => watches, WAIT).toHaveLength(2);
  change("a", 2);
  await expect.poll(() => runs, WAIT).toEqual([1, 2]);
  change("a", 3);
  change("c", 4);
  await expect.poll(() => runs, WAIT).toEqual([1, 2, 3, 4]);
});
