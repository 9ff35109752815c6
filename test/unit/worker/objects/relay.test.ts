/** The parts of a tree of relays in virtual time: its shape, a relay's queue, its size, and its failures. */
import { describe, expect, test } from "vitest";
import { packOutcomes, type CallOutcome } from "../../../../worker/cluster/call-group.ts";
import * as tree from "../../../../worker/cluster/relay-tree.ts";
import { addressOf } from "../../../../worker/cluster/roster.ts";
import { controlledStore } from "../../../../worker/cluster/store-entry.ts";
import { CallRelay } from "../../../../worker/objects/relay/call-relay.ts";
import { RelayCore, type RelayRequest } from "../../../../worker/objects/relay/relay-core.ts";
import { delegateRange } from "../../../../worker/objects/relay/relay-placement.ts";
import { TreeSizer } from "../../../../worker/objects/relay/tree-sizer.ts";
import { GroupSender, type SenderHost } from "../../../../worker/upstream/batching/group-sender.ts";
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

  test("sends at once with nothing in flight, and sends what has waited with the response", async () => {
    const { clock, batches, add } = start();
    for (const key of "abc") add(key);
    for (const position of [0, 1]) {
      batches[position]?.respond("");
      await clock.settle();
    }
    add("d");
    expect(batches.map(({ keys }) => keys)).toEqual([["a"], ["b", "c"], ["d"]]);
  });

  test("waits 20 ms for a slow response, merges what waits, and joins nothing in flight", async () => {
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
    const placed: tree.RelayRange[] = [];
    const sizer = new TreeSizer({
      now: () => clock.now(),
      isAlone: () => isAlone,
      place: async (range) => placed.push(range),
    });
    /** Returns the width after some seconds of this many calls each. */
    const after = async (
      seconds: number,
      origins: number,
      { callers = origins, width = 0 } = {},
    ) => {
      for (let second = 0; second < seconds; second += 1) {
        await clock.advance(1000);
        sizer.count({ origins, callers, width });
      }
      await clock.settle();
      return sizer.width;
    };
    return { after, placed };
  }

  test("is 0 for up to 400 callers at any rate", async () => {
    const { after, placed } = start();
    expect([await after(5, 8000, { callers: 400 }), placed]).toEqual([0, []]);
  });

  test("grows at once with a crowd's rate, and shrinks within half a minute", async () => {
    const { after, placed } = start();
    expect([await after(5, 401), await after(1, 8000)]).toEqual([1, 16]);
    expect(placed).toEqual([
      { first: 0, end: 14 },
      { first: 14, end: 30 },
    ]);
    expect([await after(14, 900), await after(16, 900)]).toEqual([16, 2]);
  });

  test.each([
    { calls: 8000, callers: 41, width: 16 },
    { calls: 8000, callers: 40, width: 0 },
    { calls: 400, callers: 400, width: 0 },
  ])(
    "is $width two seconds after a crowd, at $calls calls of $callers callers",
    async ({ calls, callers, width }) => {
      const { after } = start();
      await after(5, 8000);
      const rest = { callers, width: 16 };
      expect([await after(1, calls, rest), await after(1, calls, rest)]).toEqual([16, width]);
    },
  );

  test("leaves several voters a level's depth for their own calls", async () => {
    const levels = async (isAlone: boolean): Promise<number> =>
      tree.levelsOf((await start(isAlone).after(20, 1e8)) ?? 0);
    expect([await levels(true), await levels(false)]).toEqual([4, 3]);
  });

  test("is left to the callers while a voter starts, which creates no relay again", async () => {
    const { after, placed } = start();
    const used = { width: 16 };
    expect([await after(1, 20, used), await after(1, 8000, used), placed]).toEqual([
      undefined,
      16,
      [],
    ]);
  });
});

test("the first relay of a range that works, and whose release can, creates the rest", async () => {
  const calls: string[] = [];
  const hostAt = (caller: string): SenderHost => ({
    ...hostOf(new ManualClock()),
    stubAt: (place) => ({
      async linkGroup(group) {
        const name = `${place?.level}.${place?.index}`;
        calls.push(`${caller} > ${name}`);
        if (name === "1.0") throw new Error("Network connection lost.");
        if (name === "1.1") return { outcomes: packOutcomes([]) };
        return new CallRelay(undefined, hostAt(name)).serve(group);
      },
    }),
  });
  await delegateRange(hostAt("voter"), { first: 1, end: 6 });
  expect(calls).toEqual(["voter > 1.0", "voter > 1.1", "voter > 1.2", "1.2 > 1.3", "1.2 > 1.4"]);
});

describe("a relay that fails", () => {
  const leaf = { level: 1, index: 0 };

  function start(failure: () => Promise<never>) {
    const clock = new ManualClock();
    const state = { isBroken: true, outcomes: [] as CallOutcome[] };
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
