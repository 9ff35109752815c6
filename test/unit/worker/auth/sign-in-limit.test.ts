/** The edge's budget for wrong passwords refuses no right one without a guesser, and is fair to stores. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { SignInLimit, StoreRefusedError } from "../../../../worker/auth/sign-in-limit.ts";

vi.mock("../../../../shared/base/time/real-time.ts", () => ({
  realTimer: (milliseconds: number, run: () => void) => {
    const timer = setTimeout(run, milliseconds);
    return () => clearTimeout(timer);
  },
}));

const ATTEMPT = { address: "192.0.2.1", store: undefined, name: "app", password: "p" };
const REFUSED = "too many sign-ins have failed: try again later";

type Check = () => Promise<string | undefined>;
const right: Check = async () => "ok";
const wrong: Check = async () => undefined;

let limit: SignInLimit;
beforeEach(() => {
  vi.useFakeTimers();
  limit = new SignInLimit();
});
afterEach(() => void vi.useRealTimers());

function slow(check: Check): Check {
  return () => new Promise((resolve) => void setTimeout(resolve, 1500)).then(check);
}

/** Makes the attempts at once, and returns their results or their errors' messages. */
async function attempts(count: number, check: Check, vary = (_each: number) => ({})) {
  const all = Array.from({ length: count }, (_, each) =>
    limit.try({ ...ATTEMPT, ...vary(each) }, check).catch((error: Error) => error.message),
  );
  await vi.runAllTimersAsync();
  return Promise.all(all);
}

test("guesses at a store that is down or overloaded cause a bounded number of calls", async () => {
  const check = vi.fn<Check>(() => Promise.reject(new Error("overloaded")));
  await attempts(500, check, (each) => ({ password: `${each}`, address: `10.0.${each}` }));
  await attempts(500, check, (each) => ({ password: `${each}`, address: `10.1.${each}` }));
  expect(check.mock.calls.length).toBeLessThanOrEqual(110);
});

test("attempts during an outage cost their address nothing", async () => {
  const down = () => Promise.reject(new Error("down"));
  for (let each = 0; each < 30; each += 1) expect(await attempts(1, down)).toEqual(["down"]);
  expect(await attempts(1, right)).toEqual(["ok"]);
});

test("guesses that the store refuses stay paid", async () => {
  const check = vi.fn<Check>(() => Promise.reject(new StoreRefusedError("unavailable", "busy")));
  for (let each = 0; each < 30; each += 1)
    await attempts(1, check, () => ({ password: `${each}` }));
  expect(check.mock.calls.length).toBeLessThanOrEqual(25);
});

test("equal attempts in flight pay once, and wrong ones cause one check", async () => {
  expect(new Set(await attempts(40, slow(right)))).toEqual(new Set(["ok"]));
  const check = vi.fn<Check>(slow(wrong));
  const results = await attempts(40, check, () => ({ password: "other" }));
  expect(new Set(results)).toEqual(new Set([undefined]));
  expect(check).toHaveBeenCalledTimes(1);
});

test("an attempt outlives an equal one whose request was canceled", async () => {
  void limit.try(ATTEMPT, () => new Promise(() => undefined));
  expect(await attempts(1, right)).toEqual(["ok"]);
});

test("a password that was wrong a minute ago doesn't compete with persistent guessers", async () => {
  await attempts(1, wrong);
  vi.advanceTimersByTime(60_000);
  await attempts(40, wrong, (each) => ({ address: "192.0.2.2", password: `${each}` }));
  expect(await attempts(1, right)).toEqual(["ok"]);
});

test.each([1, 3])("guesses at %i stores leave room at another", async (stores) => {
  for (let round = 0; round < 100; round += 1) {
    const guess = (each: number) => ({ address: `${round} ${each}`, store: `s${each % stores}` });
    expect(await attempts(round === 0 ? 200 : 10, wrong, guess)).toContain(REFUSED);
    const before = Date.now();
    const user = () => ({ address: `user ${round}`, store: "other" });
    expect(await attempts(1, right, user)).toEqual(["ok"]);
    expect(Date.now()).toBe(before);
  }
});

test("made-up stores share one total", async () => {
  const check = vi.fn<Check>(wrong);
  await attempts(300, check, (each) => ({ address: `${each}`, store: `s${each}` }));
  // These are both bursts, and what is refilled while the others wait.
  expect(check).toHaveBeenCalledTimes(100 + 5 + 1);
});
