/** When the edge repeats a dial to a voter, and what becomes of the dials that lose. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { HealthRecord } from "../../../../../worker/upstream/members/member-health.ts";
import { VoterDial } from "../../../../../worker/upstream/members/voter-dial.ts";
import { untyped } from "../../../../support/untyped.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** Returns a voter whose dials wait until the test settles them. */
function slowVoter({ count = 1, isCrowded = true } = {}) {
  const health = new HealthRecord();
  const dials: (PromiseWithResolvers<unknown> & { signal: AbortSignal; at: number })[] = [];
  const began = Date.now();
  const dial = (signal: AbortSignal) => {
    const outcome = Promise.withResolvers<unknown>();
    dials.push({ ...outcome, signal, at: Date.now() - began });
    return outcome.promise;
  };
  const open = () => {
    const waiter = { isClosed: vi.fn(() => false), stillQueued: vi.fn() };
    const aborter = new AbortController();
    const parts = { members: { count }, member: { dial }, health, window: { isCrowded } };
    const socket = new VoterDial(untyped(parts), waiter).dial(aborter.signal);
    return { ...waiter, aborter, socket };
  };
  return { health, dials, open };
}

test("a lone dial is neither reported nor repeated", async () => {
  const { dials, open } = slowVoter({ isCrowded: false });
  const { stillQueued } = open();
  await vi.advanceTimersByTimeAsync(10_000);
  expect(dials).toHaveLength(1);
  expect(stillQueued).not.toHaveBeenCalled();
});

test.for([
  { count: 1, probes: 10 },
  { count: 3, probes: 0 },
])(
  "a crowd at a silent voter of $count sends $probes probes in 10 s",
  async ({ count, probes }) => {
    const { dials, open } = slowVoter({ count });
    const crowd = Array.from({ length: 20 }, open);
    await vi.advanceTimersByTimeAsync(10_000);
    expect(dials).toHaveLength(20 + probes);
    for (const { stillQueued } of crowd) expect(stillQueued).toHaveBeenCalledTimes(1 + 10);
  },
);

test("a dial that is overtaken again and again is repeated with backoff, one spare at a time", async () => {
  const { health, dials, open } = slowVoter({ count: 3 });
  open();
  setInterval(() => health.dialAccepted(Date.now()), 100);
  await vi.advanceTimersByTimeAsync(19_000);
  expect(dials.map(({ at }) => at)).toEqual([0, 1000, 3000, 7000, 15_000]);
  expect(dials.map(({ signal }) => signal.aborted)).toEqual([false, true, true, true, false]);
});

test.for([0, 1])("if dial %i wins, the other is aborted and its socket closed", async (winner) => {
  const { dials, open } = slowVoter();
  const { socket, stillQueued } = open();
  await vi.advanceTimersByTimeAsync(1000);
  const [won, lost] = [{ close: vi.fn() }, { close: vi.fn() }];
  dials[winner]?.resolve(won);
  expect(await socket).toBe(won);
  expect(dials.map(({ signal }) => signal.aborted)).toEqual([winner !== 0, winner !== 1]);
  dials[1 - winner]?.resolve(lost);
  await vi.advanceTimersByTimeAsync(10_000);
  expect(lost.close).toHaveBeenCalled();
  expect(won.close).not.toHaveBeenCalled();
  expect(stillQueued).toHaveBeenCalledTimes(3);
});

test("only the first dial's failure fails the socket", async () => {
  const { dials, open } = slowVoter();
  const { socket } = open();
  await vi.advanceTimersByTimeAsync(1000);
  dials[1]?.reject(new Error("the spare"));
  await vi.advanceTimersByTimeAsync(10);
  dials[0]?.reject(new Error("the first"));
  await expect(socket).rejects.toThrow("the first");
  expect(vi.getTimerCount()).toBe(0);
});

test("nothing is repeated after a timeout, or for a client that has left", async () => {
  const { dials, open } = slowVoter();
  open().aborter.abort();
  open().isClosed.mockReturnValue(true);
  await vi.advanceTimersByTimeAsync(10_000);
  expect(dials.map(({ signal }) => signal.aborted)).toEqual([true, false]);
});
