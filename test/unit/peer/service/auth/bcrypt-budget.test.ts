/** The share of a Durable Object's thread that wrong passwords get, on a clock that CPU work doesn't advance. */
import { expect, test } from "vitest";
import { BcryptBudget } from "../../../../../shared/peer/service/auth/bcrypt-budget.ts";

function start() {
  const counts = { now: 0, comparisons: 0 };
  const budget = new BcryptBudget({ now: () => counts.now });
  const attempt = (address: string, isRight: boolean, hash = "$2b$10$") => {
    const matches = async (): Promise<boolean> => {
      counts.comparisons += 1;
      return isRight;
    };
    return budget.compare({ address, hash }, matches).catch(() => "refused");
  };
  return { counts, attempt };
}

test("ten addresses that keep guessing get under a tenth of the time, and keep nobody else out", async () => {
  const { counts, attempt } = start();
  for (let second = 0; second < 600; second += 1) {
    counts.now = second * 1000;
    for (let address = 0; address < 10; address += 1) await attempt(`guesser ${address}`, false);
    if (second < 10) continue;
    expect(await attempt("user", true)).toBe(true);
    counts.comparisons -= 1;
  }
  expect(counts.comparisons * 200).toBeLessThan(counts.now / 10);
});

test("a new address for every guess gets no more than the burst", async () => {
  const { counts, attempt } = start();
  await Promise.all(Array.from({ length: 100 }, (_, address) => attempt(`${address}`, false)));
  expect(counts.comparisons).toBe(14);
});

test("right passwords are free, also if they arrive together", async () => {
  const { attempt } = start();
  const results = await Promise.all(Array.from({ length: 100 }, () => attempt("fleet", true)));
  expect(new Set(results)).toEqual(new Set([true]));
});

test("a stored hash of a high cost still opens, and guesses at it keep no other user out", async () => {
  const { counts, attempt } = start();
  expect(await attempt("owner", true, "$2a$15$")).toBe(true);
  expect(await attempt("guesser", false, "$2a$15$")).toBe(false);
  counts.now += 60_000;
  expect(await attempt("another guesser", false, "$2a$15$")).toBe("refused");
  expect(await attempt("user", true)).toBe(true);
});

test("refused attempts leave the allowance of an address without failures alone", async () => {
  const { counts, attempt } = start();
  for (let address = 0; address < 14; address += 1) await attempt(`${address}`, false);
  for (let retry = 0; retry < 5; retry += 1) expect(await attempt("user", true)).toBe("refused");
  counts.now += 4000;
  expect(await attempt("guesser", false, "$2a$13$")).toBe("refused");
  counts.now += 4000;
  // This guess empties the bucket of persistent guessers.
  expect(await attempt("guesser", false, "$2a$13$")).toBe(false);
  expect(await attempt("user", true)).toBe(true);
});
