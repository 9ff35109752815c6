/** When the edge repeats a dial to a member, and what becomes of the attempts that lose. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { DialHistory } from "../../../../../worker/upstream/members/dial-history.ts";
import { MemberDial } from "../../../../../worker/upstream/members/member-dial.ts";
import { untyped } from "../../../../support/untyped.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const openSocket = () => ({ readyState: 1, addEventListener() {}, close: vi.fn() });

/** Dials a member whose attempts wait until the test settles them. */
function slowDial() {
  const history = new DialHistory();
  const attempts: (PromiseWithResolvers<unknown> & { signal: AbortSignal; at: number })[] = [];
  const began = Date.now();
  const member = {
    dial(signal: AbortSignal) {
      const outcome = Promise.withResolvers<unknown>();
      attempts.push({ ...outcome, signal, at: Date.now() - began });
      return outcome.promise;
    },
  };
  const dial = new MemberDial(untyped(member), history);
  const waitOneSecond = async ({ isOvertaken = true } = {}) => {
    await vi.advanceTimersByTimeAsync(1000);
    history.accepted(isOvertaken ? Date.now() : began);
    dial.retryIfOvertaken();
  };
  return { dial, history, attempts, socket: dial.open(), waitOneSecond };
}

test("a dial is not repeated while its member accepts only dials that began with it", async () => {
  const { attempts, waitOneSecond } = slowDial();
  for (let second = 0; second < 10; second += 1) await waitOneSecond({ isOvertaken: false });
  expect(attempts).toHaveLength(1);
});

test("an overtaken dial is repeated each second while others are accepted, one spare at a time", async () => {
  const { attempts, waitOneSecond } = slowDial();
  for (let second = 0; second < 4; second += 1) await waitOneSecond();
  expect(attempts.map(({ at }) => at)).toEqual([0, 1000, 2000, 3000, 4000]);
  expect(attempts.map(({ signal }) => signal.aborted)).toEqual([false, true, true, true, false]);
});

test("an overtaken dial has a second, because it may only be at a slower relay", async () => {
  const { dial, history, attempts } = slowDial();
  await vi.advanceTimersByTimeAsync(900);
  history.accepted(Date.now());
  dial.retryIfOvertaken();
  expect(attempts).toHaveLength(1);
});

test("a dial that was aborted is not repeated", async () => {
  const { dial, attempts, waitOneSecond } = slowDial();
  dial.abort();
  await waitOneSecond();
  expect(attempts).toHaveLength(1);
});

test("a spare is not replaced while its member works through a backlog", async () => {
  const { attempts, waitOneSecond } = slowDial();
  await waitOneSecond();
  for (let second = 0; second < 6; second += 1) await waitOneSecond({ isOvertaken: false });
  expect(attempts).toHaveLength(2);
});

test("a spare is not replaced while its member is silent", async () => {
  const { dial, attempts, waitOneSecond } = slowDial();
  await waitOneSecond();
  await vi.advanceTimersByTimeAsync(1250);
  dial.retryIfOvertaken();
  expect(attempts).toHaveLength(2);
});

test.for([0, 1])(
  "if attempt %i wins, the other is aborted and its socket closed",
  async (winner) => {
    const { attempts, socket, waitOneSecond } = slowDial();
    await waitOneSecond();
    const [won, lost] = [openSocket(), openSocket()];
    attempts[winner]?.resolve(won);
    expect(await socket).toBe(won);
    expect(attempts.map(({ signal }) => signal.aborted)).toEqual([winner !== 0, winner !== 1]);
    attempts[1 - winner]?.resolve(lost);
    await vi.advanceTimersByTimeAsync(0);
    expect(lost.close).toHaveBeenCalled();
    expect(won.close).not.toHaveBeenCalled();
  },
);

test.for([0, 1])("if attempt %i fails, the other may still open", async (failed) => {
  const { attempts, socket, waitOneSecond } = slowDial();
  await waitOneSecond();
  attempts[failed]?.reject(new Error("lost"));
  await vi.advanceTimersByTimeAsync(10);
  const opened = openSocket();
  attempts[1 - failed]?.resolve(opened);
  expect(await socket).toBe(opened);
});

test("a dial fails with its last attempt", async () => {
  const { attempts, socket, waitOneSecond } = slowDial();
  await waitOneSecond();
  attempts[0]?.reject(new Error("the first"));
  await vi.advanceTimersByTimeAsync(10);
  attempts[1]?.reject(new Error("the spare"));
  await expect(socket).rejects.toThrow("the spare");
});

test("a dial that has opened, but lost to another member's, closes its socket", async () => {
  const { dial, attempts, socket } = slowDial();
  const opened = openSocket();
  attempts[0]?.resolve(opened);
  await socket;
  dial.abort();
  expect(opened.close).toHaveBeenCalledTimes(1);
});
