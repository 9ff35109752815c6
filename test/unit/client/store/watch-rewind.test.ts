/** A watch ends if its store's revision has gone back, but not because a member lags. */
import * as fc from "fast-check";
import { afterEach, expect, test, vi } from "vitest";
import { RpcError } from "../../../../shared/api/errors.ts";
import type { Caller, WatchListener } from "../../../../shared/transport/caller.ts";
import { Connection } from "../../../../shared/transport/connection.ts";
import { SessionMark } from "../../../../shared/sdk/client/data/consistency.ts";
import { KeySpace } from "../../../../shared/sdk/client/data/keys.ts";
import { text } from "../../../../shared/sdk/client/data/values.ts";
import { Watch } from "../../../../shared/sdk/client/store/watch.ts";

afterEach(() => void vi.useRealTimers());

const SEEN = 20;

test("a resumed watch fails exactly if the store is behind what it has seen", async () => {
  vi.useFakeTimers();
  const cases = fc.record({
    storeRevision: fc.integer({ min: SEEN - 3, max: SEEN + 3 }),
    lag: fc.nat(4),
    failedReads: fc.nat(2),
    fromRevision: fc.constantFrom(undefined, 5, 1000),
  });
  const property = fc.property(cases, async ({ storeRevision, lag, failedReads, fromRevision }) => {
    const streams: WatchListener[] = [];
    let reads = 0;
    const caller = {
      async watch(_create: unknown, listener: WatchListener) {
        const revision = streams.length === 0 ? SEEN : storeRevision - lag;
        streams.push(listener);
        listener.response({ created: true, events: [], header: { revision } } as never);
        return { close: () => undefined };
      },
      async call({ serializable }: { serializable: boolean }) {
        reads += 1;
        if (reads <= failedReads) throw new RpcError("deadlineExceeded", "no leader");
        return { header: { revision: storeRevision - (serializable ? lag : 0) } };
      },
    } as unknown as Caller;
    const core = { caller, session: new SessionMark(), endpoints: new Connection() };
    const space = new KeySpace();
    const watch = new Watch(core, { space, codec: text }, space.range("a"), { fromRevision });
    const ended = watch[Symbol.asyncIterator]()
      .next()
      .then(() => "closed", String);
    await vi.advanceTimersByTimeAsync(1);
    streams[0]?.end(new RpcError("unavailable", "the member has restarted"));
    await vi.advanceTimersByTimeAsync(60_000);
    watch.close();
    expect(await ended).toContain(
      storeRevision < SEEN ? `back from ${SEEN} to ${storeRevision}` : "closed",
    );
    expect(reads).toBe(storeRevision - lag < SEEN ? failedReads + 1 : 0);
  });
  await fc.assert(property);
});
