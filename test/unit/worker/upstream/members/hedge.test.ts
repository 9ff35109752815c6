/** worker/upstream/hedge: when and how often reads are hedged, and which response wins. */
import { array, assert, property, nat } from "fast-check";
import { describe, expect, test } from "vitest";
import {
  HEDGE_BURST,
  HEDGE_SAMPLES,
  HEDGE_SHARE,
  HEDGE_UNKNOWN_MILLISECONDS,
  Hedges,
} from "../../../../../worker/upstream/members/hedge.ts";
import type { Hedged } from "../../../../../worker/upstream/members/hedge.ts";

/** A manual clock with timers. */
class Clock {
  now = 0;
  readonly #timers = new Set<{ until: number; run: () => void }>();

  readonly after = (milliseconds: number, run: () => void): (() => void) => {
    const entry = { until: this.now + milliseconds, run };
    this.#timers.add(entry);
    return () => this.#timers.delete(entry);
  };

  async advance(milliseconds: number): Promise<void> {
    await settled();
    this.now += milliseconds;
    for (const entry of this.#timers) {
      if (entry.until > this.now) continue;
      this.#timers.delete(entry);
      entry.run();
    }
    await settled();
  }
}

/** Lets all pending promise callbacks run. */
const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** A member whose responses the test triggers. It counts the requests, and those that were aborted. */
class Peer {
  asked = 0;
  aborted = 0;
  #settle: { resolve: (value: string) => void; reject: (error: Error) => void }[] = [];

  readonly ask = ({ signal }: { signal: AbortSignal }): Promise<string> => {
    this.asked += 1;
    return new Promise((resolve, reject) => {
      const waiting = { resolve, reject };
      this.#settle.push(waiting);
      signal.addEventListener("abort", () => {
        if (!this.#settle.includes(waiting)) return;
        this.aborted += 1;
        this.#settle = this.#settle.filter((each) => each !== waiting);
        reject(new Error("cancelled"));
      });
    });
  };

  answer(value: string): void {
    for (const { resolve } of this.#settle.splice(0)) resolve(value);
  }

  /** Rejects the pending request. */
  fail(text: string): void {
    for (const { reject } of this.#settle.splice(0)) reject(new Error(text));
  }
}

const FLOOR = 30;
const LATE = HEDGE_UNKNOWN_MILLISECONDS;
/** The timeout of the first attempt. */
const TIME = 100 * LATE;

interface Setting {
  readonly clock: Clock;
  readonly hedges: Hedges;
  readonly near: Peer;
  readonly far: Peer;
  readonly read: () => Promise<Hedged<string>>;
}

function start(): Setting {
  const clock = new Clock();
  const hedges = new Hedges({ floorMilliseconds: FLOOR, now: () => clock.now, after: clock.after });
  const [near, far] = [new Peer(), new Peer()];
  const read = (): Promise<Hedged<string>> =>
    hedges.read({ first: near.ask, second: far.ask, signal: undefined, milliseconds: TIME });
  return { clock, hedges, near, far, read };
}

describe("a hedged read", () => {
  test("doesn't hedge while the first member is in time", async () => {
    const { clock, near, far, read } = start();
    const reading = read();
    await clock.advance(LATE - 1);
    near.answer("near");
    expect(await reading).toEqual({ response: "near", by: "first" });
    await clock.advance(10 * LATE);
    expect(far.asked).toBe(0);
  });

  test("hedges a late read; the first response wins, and the other is aborted", async () => {
    const { clock, near, far, read } = start();
    const reading = read();
    await clock.advance(LATE);
    expect([near.asked, far.asked]).toEqual([1, 1]);
    far.answer("far");
    expect(await reading).toEqual({ response: "far", by: "second" });
    expect([near.aborted, far.aborted]).toEqual([1, 0]);
    const again = read();
    await clock.advance(LATE);
    near.answer("near");
    expect(await again).toEqual({ response: "near", by: "first" });
    await settled();
    expect([near.aborted, far.aborted]).toEqual([1, 1]);
  });

  test("fails with the first attempt's error, never with the hedge's", async () => {
    const { clock, near, far, read } = start();
    const answered = read();
    await clock.advance(LATE);
    far.fail("far broke");
    await settled();
    near.answer("near");
    expect(await answered).toMatchObject({ response: "near", by: "first" });
    const refused = read();
    refused.catch(() => undefined);
    await clock.advance(LATE);
    near.fail("near refuses");
    await expect(refused).rejects.toThrow("near refuses");
    const early = read();
    early.catch(() => undefined);
    await clock.advance(1);
    near.fail("refused at once");
    await expect(early).rejects.toThrow("refused at once");
    expect(far.asked).toBe(2);
  });

  test("late follows what recent reads took, down to the floor and up with a slow cluster", async () => {
    const { clock, hedges, near, read } = start();
    const reads = async (milliseconds: number): Promise<void> => {
      for (let each = 0; each < HEDGE_SAMPLES; each += 1) {
        const reading = read();
        await clock.advance(milliseconds);
        near.answer("near");
        await reading;
      }
    };
    await reads(2);
    expect(hedges.lateMilliseconds).toBe(FLOOR);
    await reads(200);
    expect(hedges.lateMilliseconds).toBe(200);
  });

  test("gives the first up when its time is over, hedged or not, and however short the time", async () => {
    const { clock, hedges, near, far, read } = start();
    const hung = read();
    hung.catch(() => undefined);
    await clock.advance(LATE);
    far.fail("far broke");
    await clock.advance(TIME - LATE - 1);
    expect(near.aborted).toBe(0);
    await clock.advance(1);
    await expect(hung).rejects.toThrow("cancelled");
    const short = { first: near.ask, second: far.ask, signal: undefined, milliseconds: 1 };
    const cut = hedges.read(short);
    cut.catch(() => undefined);
    await clock.advance(1);
    await clock.advance(1);
    await expect(cut).rejects.toThrow("cancelled");
    expect(near.aborted).toBe(2);
  });

  test("canceling aborts both attempts", async () => {
    const { clock, hedges, near, far } = start();
    const caller = new AbortController();
    const reading = hedges.read({
      first: near.ask,
      second: far.ask,
      signal: caller.signal,
      milliseconds: TIME,
    });
    reading.catch(() => undefined);
    await clock.advance(LATE);
    caller.abort();
    expect([near.aborted, far.aborted]).toEqual([1, 1]);
    await expect(reading).rejects.toThrow("cancelled");
  });
});

test("however slow the members, hedges stay within a tenth of the reads plus the burst", async () => {
  await assert(
    property(array(nat(2), { maxLength: 120 }), async (fates) => {
      const { clock, near, far, read } = start();
      const readings: Promise<unknown>[] = [];
      for (const fate of fates) {
        readings.push(read());
        // The response comes in time, late, or together with later ones.
        if (fate > 0) await clock.advance(fate === 1 ? 1 : LATE);
        if (fate > 0) near.answer("near");
      }
      await clock.advance(LATE);
      near.answer("near");
      await Promise.all(readings);
      expect(near.asked).toBe(fates.length);
      expect(far.asked).toBeLessThanOrEqual(HEDGE_BURST + HEDGE_SHARE * fates.length);
    }),
    { numRuns: 30 },
  );
});
