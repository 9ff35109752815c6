/** The parts of a tree of relays in virtual time: its shape, a relay's queue, its size, and its failures. */
import { describe, expect, test } from "vitest";
import { packOutcomes, type Outcome } from "../../../../worker/cluster/call-group.ts";
import * as tree from "../../../../worker/cluster/relay-tree.ts";
import { addressOf } from "../../../../worker/cluster/roster.ts";
import { controlledStore } from "../../../../worker/cluster/store-entry.ts";
import { RelayCore, type RelayRequest } from "../../../../worker/objects/relay/relay-core.ts";
import { TreeSizer } from "../../../../worker/objects/relay/tree-sizer.ts";
import { GroupSender } from "../../../../worker/upstream/group-sender.ts";
import { ManualClock } from "../../../support/peers/clocks.ts";

const hostOf = (clock: ManualClock) => ({
  now: () => clock.now(),
  after: (milliseconds: number, run: () => void) => clock.schedule(milliseconds, run),
});

describe("the tree", () => {
  test.each([1, 2, 13, 14, 169, 170, 2197])(
    "of width %i lies within the relays for it",
    (width) => {
      const relays = tree.relaysFor(width);
      const placed = new Set(
        Array.from({ length: relays }, (_, at) => JSON.stringify(tree.placeAt(at))),
      );
      const path: string[] = [];
      let relay: tree.RelayPlace | undefined = tree.leafOf(width, 0.999_999);
      for (; relay !== undefined; relay = tree.parentOf(relay)) path.push(JSON.stringify(relay));
      expect(path.filter((each) => placed.has(each))).toHaveLength(tree.levelsOf(width));
      expect([tree.widthWithin(relays - 1), tree.widthWithin(relays)]).toEqual([width - 1, width]);
    },
  );

  test("has names that lead back to their voter, and that are no voter's or controller's", () => {
    const voter = { cluster: "~shop~2~eu", number: 4, jurisdiction: "eu" };
    const place = { level: 2, index: 31 };
    const name = tree.relayName(voter, place);
    expect(tree.parseRelayName(name)).toEqual({ voter, place });
    expect([addressOf(name), controlledStore(name)]).toEqual([undefined, undefined]);
    expect(tree.parseRelayName("relay/0")).toBeUndefined();
  });
});

describe("a relay's queue", () => {
  function start() {
    const clock = new ManualClock();
    const batches: { keys: unknown[]; respond: (result: string) => void }[] = [];
    const core = new RelayCore<RelayRequest, string>({
      ...hostOf(clock),
      forward: (requests, settle) =>
        new Promise((resolve) => {
          const respond = (result: string): void => {
            for (const position of requests.keys()) settle(position, result);
            resolve();
          };
          batches.push({ keys: requests.map(({ key }) => key), respond });
        }),
    });
    const results: string[] = [];
    const add = (key: string, tenant = 0, bytes = 50): boolean => {
      const isTaken = core.add({ key, tenant, bytes }, (result) =>
        results.push(`${key} ${result}`),
      );
      core.flush();
      return isTaken;
    };
    /** Takes every connection with a batch that gets no response. */
    const block = async (): Promise<void> => {
      for (const key of "wxyz") await clock.advance(add(key) ? 20 : 0);
    };
    return { clock, batches, results, add, block };
  }

  test("sends at once after a pause, merges what waits, and joins nothing in flight", async () => {
    const { clock, batches, results, add } = start();
    for (const key of "aaba") add(key);
    await clock.advance(19);
    expect(batches.map(({ keys }) => keys)).toEqual([["a"]]);
    await clock.advance(1);
    batches[0]?.respond("old");
    batches[1]?.respond("new");
    expect(results).toEqual(["a old", "a new", "a new", "b new"]);
  });

  test("refuses a careless tenant first, and gives a modest one the next batch", async () => {
    const { clock, batches, add, block } = start();
    await block();
    const taken = Array.from({ length: 5000 }, (_, at) => add(`careless ${at}`, 1)).filter(Boolean);
    expect(taken.length).toBeLessThan(4096);
    expect(add("modest", 2)).toBe(true);
    expect(batches).toHaveLength(4);
    batches[0]?.respond("");
    await clock.settle();
    expect(batches[4]?.keys).toHaveLength(512);
    expect(batches[4]?.keys.slice(0, 3)).toEqual(["careless 0", "modest", "careless 1"]);
  });

  test("bounds a batch's bytes", async () => {
    const { clock, batches, add, block } = start();
    await block();
    for (let at = 0; at < 40; at += 1) add(`large ${at}`, 0, 16 * 1024);
    batches[0]?.respond("");
    await clock.settle();
    expect(batches[4]?.keys).toHaveLength(32);
  });
});

describe("the tree's width", () => {
  function start(isAlone = true) {
    const clock = new ManualClock();
    const placed: tree.RelayPlace[] = [];
    const sizer = new TreeSizer({
      now: () => clock.now(),
      isAlone: () => isAlone,
      place: async (relay) => placed.push(relay),
    });
    /** Returns the width after some seconds of this many calls each. */
    const after = async (
      seconds: number,
      calls: number,
      width = 0,
    ): Promise<number | undefined> => {
      for (let second = 0; second < seconds; second += 1) {
        await clock.advance(1000);
        sizer.count(calls, width);
      }
      await clock.settle();
      return sizer.width;
    };
    return { after, placed, clock, sizer };
  }

  test("is 0 up to 400 calls a second, grows at once, and shrinks within half a minute", async () => {
    const { after, placed } = start();
    expect([await after(5, 400), placed]).toEqual([0, []]);
    expect([await after(1, 401), await after(1, 8000), placed.length]).toEqual([1, 16, 30]);
    expect([await after(14, 10), await after(16, 10)]).toEqual([16, 0]);
  });

  /** Returns the widths that calls are told, which come at this interval and each take this long. */
  async function widthsOf(calls: number, { interval = 1, takes = 1 }, { clock, sizer } = start()) {
    const widths: number[] = [];
    for (let call = 0; call < calls; call += 1) {
      void sizer.countDirect(new Promise<void>((resolve) => clock.schedule(takes, resolve)));
      widths.push(sizer.width ?? 0);
      await clock.advance(interval);
    }
    return widths;
  }

  test("is 1 from a burst's 101st call on, with no wait for the relay, and 0 a second later", async () => {
    const started = start();
    await started.after(4, 10);
    const widths = await widthsOf(150, { takes: 50 }, started);
    expect([widths.lastIndexOf(0), widths.indexOf(1), await started.after(1, 10)]).toEqual([
      99, 100, 0,
    ]);
  });

  test.each([
    ["a few fast callers make 400 calls", 400, { interval: 1, takes: 8 }],
    ["400 slow calls come in each second", 2000, { interval: 2.5, takes: 500 }],
  ])("stays 0 while %s", async (_, calls, pace) => {
    expect(new Set(await widthsOf(calls, pace))).toEqual(new Set([0]));
  });

  test("leaves several voters a level's depth for their own calls", async () => {
    const levels = async (isAlone: boolean): Promise<number> =>
      tree.levelsOf((await start(isAlone).after(1, 1e8)) ?? 0);
    expect([await levels(true), await levels(false)]).toEqual([4, 3]);
  });

  test("is left to the callers while a voter starts, which creates no relay again", async () => {
    const { after, placed } = start();
    expect([await after(1, 20, 16), await after(1, 8000, 16), placed]).toEqual([undefined, 16, []]);
  });
});

describe("a relay that fails", () => {
  const leaf = { level: 1, index: 0 };

  function start(failure: () => Promise<never>) {
    const clock = new ManualClock();
    const state = { isBroken: true, outcomes: [] as Outcome[] };
    const works = async () => ({ outcomes: packOutcomes([[0, Uint8Array.of(1)]]) });
    const stubAt = () => ({ linkGroup: state.isBroken ? failure : works });
    const sender = new GroupSender({ ...hostOf(clock), stubAt }, () => undefined);
    const send = async (): Promise<void> => {
      void sender.send(leaf, {
        calls: [{ batch: Uint8Array.of(0), tenant: 0 }],
        head: { origins: 1, width: 2, withinMilliseconds: 100 },
        settle: (_, outcome) => state.outcomes.push(outcome),
      });
      await clock.advance(2200);
    };
    return { clock, sender, send, state };
  }

  test.each([
    ["breaks", () => Promise.reject(new Error("Network connection lost."))],
    ["hangs", () => new Promise<never>(() => undefined)],
  ])("is avoided for a while if it %s twice, in favor of a sibling", async (_, failure) => {
    const { clock, sender, send, state } = start(failure);
    await send();
    expect(sender.around(leaf)).toEqual(leaf);
    await send();
    expect(state.outcomes).toMatchObject([{ at: "relay" }, { at: "relay" }]);
    const draws = [0, 0, 0.9];
    expect(sender.entry(2, () => draws.shift() ?? 0)).toEqual({ level: 1, index: 1 });
    expect(sender.around(leaf)).toEqual({ level: 0, index: 0 });
    await clock.advance(5000);
    expect(sender.around(leaf)).toEqual(leaf);
  });

  test("is not avoided if it is overloaded, since its parent would be next", async () => {
    const overloaded = Object.assign(new Error("Durable Object is overloaded."), {
      overloaded: true,
    });
    const { sender, send, state } = start(() => Promise.reject(overloaded));
    for (const _again of [1, 2, 3]) await send();
    expect(sender.around(leaf)).toEqual(leaf);
    expect(state.outcomes[2]).toMatchObject({ at: "relay", isOverloaded: true });
  });
});
