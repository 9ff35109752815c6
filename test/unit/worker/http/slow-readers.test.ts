/** worker/readers: the memory budget for slow readers, and which reader is disconnected. */
import { AsyncLocalStorage } from "node:async_hooks";
import { array, assert, constantFrom, nat, property, record } from "fast-check";
import { describe, expect, test } from "vitest";
import { Readers } from "../../../../worker/http/slow-readers.ts";
import type { Reader, ReaderLimits } from "../../../../worker/http/slow-readers.ts";

const LIMITS = { bytesMax: 1000, readerBytesMax: 400, stallMilliseconds: 50 };

interface Setting {
  readonly readers: Readers;
  /** The names of the disconnected readers, in order. */
  readonly ended: string[];
  readonly clock: { now: number };
  readonly enter: (name: string) => Reader;
}

function start(limits: Partial<ReaderLimits> = {}): Setting {
  const clock = { now: 0 };
  const readers = new Readers({ ...LIMITS, now: () => clock.now, ...limits });
  const ended: string[] = [];
  return { readers, ended, clock, enter: (name) => readers.enter(() => ended.push(name)) };
}

describe("readers", () => {
  test("over the total budget, the reader that has stalled longest is disconnected", async () => {
    const { readers, ended, enter } = start();
    const [first, second, third] = [enter("first"), enter("second"), enter("third")];
    first.hold(350);
    second.hold(350);
    first.took(50);
    third.hold(350);
    expect([ended, readers.bytes]).toEqual([[], 1000]);
    third.hold(1);
    expect([readers.bytes, second.isOver]).toEqual([651, true]);
    second.hold(1000);
    second.took(10);
    expect(readers.bytes).toBe(651);
    await Promise.resolve();
    expect(ended).toEqual(["second"]);
  });

  test("a reader is disconnected in its own request, whoever evicts it", async () => {
    const { readers } = start();
    const request = new AsyncLocalStorage<string>();
    const ended: string[] = [];
    const enter = (name: string): Reader =>
      request.run(name, () => readers.enter(() => ended.push(`${name} in ${request.getStore()}`)));
    const [slow, gone, quick] = [enter("slow"), enter("gone"), enter("quick")];
    for (const each of [slow, gone]) each.hold(400);
    request.run("quick", () => {
      quick.hold(300);
      quick.took(200);
      quick.hold(300);
      // The reader is disconnected in its own request, and not in the evicting one.
      expect([slow.isOver, gone.isOver, quick.isOver, ended]).toEqual([true, false, false, []]);
    });
    // A reader that leaves before its eviction runs is not notified.
    request.run("quick", () => {
      quick.took(350);
      quick.hold(399);
      enter("last").hold(400);
    });
    expect(gone.isOver).toBe(true);
    gone.leave();
    await Promise.resolve();
    expect([ended, readers.bytes]).toEqual([["slow in slow"], 849]);
  });

  test("a stalled reader is disconnected at the next check, or when more bytes arrive", () => {
    const { ended, clock, enter } = start();
    const [looked, fed, idle] = [enter("looked"), enter("fed"), enter("idle")];
    for (const reader of [looked, fed, idle]) reader.hold(10);
    idle.took(10);
    clock.now = 50;
    looked.check();
    fed.hold(1);
    expect(ended).toEqual([]);
    clock.now = 51;
    looked.check();
    fed.hold(1);
    idle.check();
    expect(ended).toEqual(["looked", "fed"]);
    idle.hold(10);
    idle.check();
    expect(idle.isOver).toBe(false);
  });

  test("the bytes of readers whose requests are gone are released early", () => {
    const { readers, clock, enter } = start();
    const [gone, slow, quick] = [enter("gone"), enter("slow"), enter("quick")];
    gone.hold(300);
    clock.now = 60;
    slow.hold(100);
    clock.now = 100;
    quick.hold(1);
    expect(readers.bytes).toBe(401);
    clock.now = 101;
    quick.hold(1);
    expect([readers.bytes, gone.isOver, slow.isOver]).toEqual([102, true, false]);
  });

  test("a single reader is held to its own bound, whatever the size of one message", () => {
    const { readers, ended, enter } = start();
    const reader = enter("large");
    reader.hold(900);
    reader.took(900);
    reader.hold(401);
    expect(ended).toEqual([]);
    reader.hold(1);
    expect([ended, readers.bytes]).toEqual([["large"], 0]);
  });

  test("a reader that leaves is not notified and holds nothing", () => {
    const { readers, ended, enter } = start();
    const reader = enter("gone");
    reader.hold(100);
    reader.leave();
    reader.end();
    expect([readers.bytes, readers.waiting, ended]).toEqual([0, 0, []]);
  });
});

const steps = array(
  record({
    who: nat(9),
    what: constantFrom("hold", "hold", "hold", "take", "leave", "look"),
    bytes: nat(200),
    passes: nat(20),
  }),
  { minLength: 60, maxLength: 200 },
);

async function mostHeld(limits: Partial<ReaderLimits>): Promise<void> {
  await assert(
    property(steps, (each) => {
      const { readers, clock, enter, ended } = start(limits);
      const all = Array.from({ length: 10 }, (_, n) => enter(`${n}`));
      for (const { who, what, bytes, passes } of each) {
        clock.now += passes;
        const reader = all[who] as Reader;
        if (what === "hold") reader.hold(bytes);
        if (what === "take") reader.took(Math.min(bytes, reader.bytes));
        if (what === "look") reader.check();
        if (what === "leave") {
          reader.leave();
          all[who] = enter(`${who} again`);
        }
        const sum = all.reduce((total, one) => total + one.bytes, 0);
        expect(readers.bytes).toBe(sum);
        expect(sum).toBeLessThanOrEqual(LIMITS.bytesMax);
        expect(new Set(all.filter((one) => one.bytes > 0)).size).toBe(readers.waiting);
      }
      expect(ended.length).toBeLessThanOrEqual(each.length);
    }),
    { numRuns: 60, seed: 7 },
  );
}

test("whatever they do, the bound of all holds and every byte is accounted for", async () => {
  await mostHeld({});
});

test("negative control: without bounds more is held", async () => {
  const none = Number.POSITIVE_INFINITY;
  const limits = { bytesMax: none, readerBytesMax: none, stallMilliseconds: none };
  await expect(mostHeld(limits)).rejects.toThrow("Property failed");
});
