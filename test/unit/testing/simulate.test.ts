/**
 * `simulate`: virtual time and randomness for an app's programs, faults, and failure reports.
 *
 * @module-tag slow
 */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { simulate } from "../../../shared/sdk/testing/index.ts";
import type { SimulatedWorld, SimulationError } from "../../../shared/sdk/testing/index.ts";

const HOUR_MILLISECONDS = 3_600_000;

test("an hour passes instantly for the programs, and only for them", async () => {
  const before = Date.now();
  const seen: number[] = [];
  const outside = setInterval(() => seen.push(Date.now()), 1);
  let passed = 0;
  await simulate(
    1,
    async ({ heal }) => {
      await heal();
      const [wall, steady] = [Date.now(), performance.now()];
      await sleep(HOUR_MILLISECONDS);
      passed = Math.min(Date.now() - wall, performance.now() - steady);
      expect(new Date().getTime()).toBe(Date.now());
    },
    { seconds: 4000, members: 1 },
  );
  clearInterval(outside);
  expect(passed).toBeGreaterThanOrEqual(HOUR_MILLISECONDS);
  expect(Date.now() - before).toBeLessThan(HOUR_MILLISECONDS);
  expect(seen.every((time) => time >= before && time < before + HOUR_MILLISECONDS)).toBe(true);
});

test("the seed determines time, randomness and faults", async () => {
  const run = async (seed: number) => {
    const drawn: unknown[] = [];
    const { trace } = await simulate(seed, async ({ store, start, heal }) => {
      const { done } = start("program", async (own) => {
        for (let n = 0; n < 20; n += 1) {
          await own.store.put(`${n}`, randomUUID());
          drawn.push(Math.random(), crypto.randomUUID(), performance.now());
          await sleep(1000 * Math.random());
        }
      });
      await done;
      await heal();
      drawn.push(...(await store.list({ all: true })).entries.map(({ value }) => value));
    });
    return { trace, drawn };
  };
  const first = await run(5);
  expect(await run(5)).toEqual(first);
  expect((await run(6)).trace).not.toBe(first.trace);
});

test("every kind of timer is virtual, can be cancelled, and keeps its order", async () => {
  const order: string[] = [];
  await simulate(1, async () => {
    const off = setTimeout(() => order.push("never"), 10);
    setTimeout((text) => order.push(text), 30, "timeout").unref();
    setImmediate(() => order.push("immediate"));
    const interval = setInterval(() => order.push("interval"), 20);
    clearTimeout(off);
    await sleep(50);
    clearInterval(interval);
    const signal = AbortSignal.timeout(20);
    await expect(sleep(100, undefined, { signal })).rejects.toThrow("aborted");
    expect(signal.reason).toMatchObject({ name: "TimeoutError" });
    const aborted = sleep(100, undefined, { signal });
    await expect(aborted).rejects.toMatchObject({ code: "ABORT_ERR", cause: signal.reason });
  });
  expect(order).toEqual(["immediate", "interval", "timeout", "interval"]);
});

test("a timer of more than 24 days runs at once, as it does on the platform", async () => {
  await simulate(1, async () => {
    const start = performance.now();
    await sleep(30 * 24 * HOUR_MILLISECONDS);
    expect(performance.now() - start).toBeLessThan(10);
  });
});

test("what a callback throws is a failure like any other", async () => {
  const scenario = async ({ start }: SimulatedWorld) => {
    await start("program", async () => {
      setTimeout(() => {
        throw new TypeError("nobody catches this");
      }, 50);
      await sleep(100);
    }).done;
  };
  await expect(simulate(1, scenario)).rejects.toThrow(
    /^seed 1 fails at [\d.]+ ms: program: TypeError: nobody catches this\n/,
  );
});

test("a killed program doesn't finish when its pending promise settles", async () => {
  let lives = 0;
  await simulate(3, async ({ start, heal }) => {
    const [first, second] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const { done } = start("program", async () => {
      lives += 1;
      await (lives === 1 ? first : second).promise;
    });
    const hasDied = (): boolean => lives > 1;
    while (!hasDied()) await sleep(100);
    await heal();
    first.resolve();
    let isDone = false;
    void done.then(() => (isDone = true));
    await sleep(100);
    expect(isDone).toBe(false);
    second.resolve();
    await done;
  });
});

test("a program that was killed runs nothing more, and is started again until it is done", async () => {
  let starts = 0;
  let beats = 0;
  const { faults } = await simulate(3, async ({ start, heal }) => {
    const { done } = start("program", async ({ store }) => {
      starts += 1;
      const self = starts;
      setInterval(() => {
        beats += 1;
        expect(self).toBe(starts);
      }, 100);
      for (let n = 0; n < 60; n += 1) {
        await store.put("step", `${n}`);
        await sleep(1000);
      }
    });
    await done;
    await heal();
  });
  expect(faults).toBeGreaterThan(0);
  expect(starts).toBeGreaterThan(1);
  expect(beats).toBeGreaterThan(600);
});

test("a failure reports its seed, its faults and how to replay it", async () => {
  const scenario = async ({ start }: SimulatedWorld) => {
    let lives = 0;
    await start("program", async () => {
      lives += 1;
      if (lives === 2) throw new TypeError("two lives");
      await sleep(100_000);
    }).done;
  };
  const thrown = await simulate({ seeds: 100 }, scenario).catch((error) => error);
  const failure = thrown as SimulationError;
  expect(failure.message).toMatch(/^seed \d+ fails at [\d.]+ ms: program: TypeError: two lives\n/);
  expect(failure.message).toMatch(/Faults before.*:\n.*program is killed/);
  expect(failure.faults).toHaveLength(1);
  expect(failure.cause).toBeInstanceOf(TypeError);
  const faults = failure.faults.map(({ number }) => number);
  expect(failure.message).toContain(
    `simulate({ seed: ${failure.seed}, faults: [${faults.join(", ")}] }`,
  );
});

test("nondeterminism, an endless scenario and an invalid seed are reported", async () => {
  let runs = 0;
  const once = async () => {
    runs += 1;
    if (runs === 1) throw new Error("only once");
  };
  await expect(simulate(1, once)).rejects.toThrow("A second run didn't fail");
  const endless = simulate(1, () => new Promise(() => {}), { seconds: 5 });
  await expect(endless).rejects.toThrow("isn't over after 5 virtual seconds");
  for (const seeds of [-1, 1.5, Number.NaN, { seeds: 0 }, { seeds: 5, from: -1 }]) {
    await expect(simulate(seeds, once)).rejects.toThrow(RangeError);
  }
});

test("the platform's functions are restored afterwards", async () => {
  const now = (): unknown[] =>
    [globalThis, Math, performance, AbortSignal, crypto].flatMap((owner) => {
      const found = Object.getOwnPropertyDescriptors(owner) as Record<string, PropertyDescriptor>;
      return ["setTimeout", "Date", "random", "now", "timeout", "randomUUID"].map(
        (name) => found[name]?.value,
      );
    });
  const before = now();
  await simulate(1, async () => {
    expect(now()).not.toEqual(before);
  });
  expect(now()).toEqual(before);
});
