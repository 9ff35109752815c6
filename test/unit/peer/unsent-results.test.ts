/** In a small container, a huge read waits for the result before it, but not for long. */
import { expect, test } from "vitest";
import { NODE_BUDGETS } from "../../../shared/peer/budgets.ts";
import { ReadScheduler } from "../../../shared/peer/service/kv/read-scheduler.ts";
import { UnsentResults } from "../../../shared/peer/service/kv/unsent-results.ts";

test.each([
  { client: "is fast", rate: 100, heldBytes: 2000, waited: 90 },
  { client: "is slow", rate: 1, heldBytes: 2000, waited: 5010 },
  { client: "has stalled", rate: 0, heldBytes: 2000, waited: 1010 },
  { client: "has stalled", rate: 0, heldBytes: 500, waited: 0 },
])("a read of $heldBytes waits $waited ms if a client $client", ({ rate, heldBytes, waited }) => {
  let now = 0;
  const connection = { unsentBytes: 10_000 };
  const host = {
    now: () => now,
    defer: (run: () => void) => run(),
    schedule(milliseconds: number, run: () => void) {
      now += milliseconds;
      connection.unsentBytes -= rate * milliseconds;
      run();
      return () => {};
    },
  };
  const budgets = { ...NODE_BUDGETS, readsBytes: 1000 };
  const turns = new ReadScheduler(host, budgets, new UnsentResults(host, 1000));
  const times: number[] = [];
  const first = (): void => void times.push(now);
  turns.deferRead(first, 10_000);
  turns.ended(first, connection);
  turns.deferRead(() => void times.push(now), heldBytes);
  expect(times).toEqual([0, waited]);
});
