/** What a page's live views cost, and what happens when one of them lags or fails. */
import { expect, test } from "vitest";
import { pause } from "../../../../shared/base/time/timers.ts";
import { LiveRange, LiveValue, collection, json } from "../../../../shared/sdk/client/index.ts";
import { fixedWindow, querySource } from "../../../../shared/sdk/client/live/live-query.ts";
import { joinViews } from "../../../../shared/sdk/client/live/view-group.ts";
import { WindowFeed, type FeedParts } from "../../../../shared/sdk/client/live/window-feed.ts";
import { inVirtualTime, PageNetwork } from "../../../support/clients/page-network.ts";

const cards = collection("cards/", {
  codec: json<{ rank: number | string | null; text?: string }>(),
  indexes: { byRank: ({ rank }) => rank },
});

test("a collection's live query receives only what has changed", () =>
  inVirtualTime(async (cluster) => {
    const records = cards.in(cluster.connect());
    const text = "x".repeat(200);
    for (let rank = 0; rank < 50; rank += 1) await records.put(`c${rank}`, { rank, text });
    const network = new PageNetwork(cluster);
    const live = cards
      .in(network.connect({ ordered: true }))
      .query("byRank", { limit: 40 })
      .live();
    await live.ready;
    const untouched = live.current.get("c9");
    const changes = [
      () => records.put("c1", { rank: 1, text: text.toUpperCase() }),
      () => records.put("c45", { rank: 46, text }),
      () => records.put("c49", { rank: -1, text }),
      () => records.delete("c2"),
    ];
    for (const change of changes) {
      network.receivedBytes = 0;
      await change();
      await pause(300);
      expect(network.receivedBytes).toBeLessThan(500);
      const { entries } = await records.query("byRank", { limit: 40 }).list();
      expect([...live.current.values()]).toEqual(entries);
    }
    expect(live.current.get("c9")).toBe(untouched);
  }));

test("a live query skips keys of another type than its bound, and fails when its index is dropped", () =>
  inVirtualTime(async (cluster) => {
    const records = cards.in(cluster.connect({ ordered: true }));
    const live = records.query("byRank", { lt: "m" }).live();
    const failure = new Promise((resolve) => live.subscribe(() => undefined, resolve));
    await live.ready;
    for (const rank of [null, 5, "a", "z"]) await records.put(`${rank}`, { rank });
    expect([...live.current.keys()]).toEqual(["null", "a"]);
    await records.dropIndex("byRank");
    expect(await failure).toMatchObject({ status: "failedPrecondition" });
  }));

test("a write is shown after one round trip, and the other views ask for nothing", () =>
  inVirtualTime(async (cluster) => {
    const network = new PageNetwork(cluster);
    const store = network.connect({ ordered: true });
    const views = ["a", "b"].map((key) => new LiveValue(store, key));
    await pause(300);
    const start = performance.now();
    await store.put("a", "own");
    expect(views[0]?.current).toBe("own");
    await store.put("unwatched", "");
    expect(performance.now() - start).toBeLessThan(5 * network.oneWayMilliseconds);
    await cluster.connect().put("b", "other");
    await pause(1.5 * network.oneWayMilliseconds);
    expect(views[1]?.current).toBe("other");
    await pause(1000);
    expect(network.sent.filter(({ kind }) => kind === "watchProgress")).toEqual([]);
  }));

test("a view that hangs holds up the others for five seconds, and later rejoins them", () =>
  inVirtualTime(async (cluster) => {
    const store = cluster.connect({ ordered: true });
    let readMilliseconds = 0;
    const read = () => pause(readMilliseconds).then(() => store.list("a"));
    // This view reads after each change, as an app's own query does, but is in the group.
    const own = querySource({ store, name: "slow", watched: "a", read });
    const source = { watched: own.watched, read: own.read.bind(own) };
    const empty = fixedWindow<string>(new Map(), { revision: 0, more: false });
    const openFeed = (parts: FeedParts<string>) => new WindowFeed({ ...parts, source }, empty);
    const slow = new LiveRange({ store, name: "slow", openFeed });
    const fast = new LiveValue(store, "a");
    const shown = () => [fast.current, slow.current.get("a")?.value];
    await store.put("a", "1");
    readMilliseconds = 8000;
    const writing = store.put("a", "2");
    await pause(4900);
    expect(shown()).toEqual(["1", "1"]);
    await writing;
    expect(shown()).toEqual(["2", "1"]);
    await pause(4000);
    readMilliseconds = 500;
    await cluster.connect().put("a", "3");
    await pause(400);
    expect(shown()).toEqual(["2", "2"]);
    await pause(200);
    expect(shown()).toEqual(["3", "3"]);
  }));

test("a new view shows nothing older than a view that has left, and is asked to catch up", () =>
  inVirtualTime(async (cluster) => {
    const store = cluster.connect({ ordered: true });
    const shown: string[] = [];
    const asked: number[] = [];
    const leaving = joinViews(store, () => undefined);
    const added = joinViews(store, (revision) => asked.push(revision));
    leaving.stage(9, () => shown.push("leaving at 9"));
    await pause(100);
    leaving.leave();
    added.stage(7, () => shown.push("added at 7"));
    await pause(100);
    expect(shown).toEqual(["leaving at 9"]);
    expect(asked.at(-1)).toBe(9);
    added.stage(9, () => shown.push("added at 9"));
    await pause(100);
    expect(shown.at(-1)).toBe("added at 9");
  }));

test("views that are apart rejoin before the next change, even if one gets no progress unasked", () =>
  inVirtualTime(async (cluster) => {
    const store = cluster.connect({ ordered: true });
    // A lag counts only while the client is connected.
    await store.get("a");
    const shown: number[] = [];
    let isHung = true;
    let asks = 0;
    const busy = joinViews(store, () => undefined);
    const quiet = joinViews(store, (revision) => {
      asks += 1;
      if (!isHung) quiet.reached(revision);
    });
    quiet.stage(1, () => undefined);
    for (const revision of [1, 2]) busy.stage(revision, () => shown.push(revision));
    await pause(6000);
    expect(shown).toEqual([1, 2]);
    isHung = false;
    await pause(1000);
    asks = 0;
    await pause(10_000);
    expect(asks).toBe(0);
    busy.stage(3, () => shown.push(3));
    await pause(10);
    expect(shown).toEqual([1, 2]);
    await pause(100);
    expect(shown).toEqual([1, 2, 3]);
  }));

test("beside a view that hangs, a write waits for the others, and an idle page stops asking", () =>
  inVirtualTime(async (cluster) => {
    const store = cluster.connect({ ordered: true });
    await store.get("a");
    let asks = 0;
    const healthy = joinViews(store, () => undefined);
    joinViews(store, () => (asks += 1)).stage(1, () => undefined);
    for (const revision of [1, 2]) healthy.stage(revision, () => undefined);
    await pause(9950);
    let isResolved = false;
    const write = store.put("a", "1").then(() => (isResolved = true));
    await pause(1000);
    expect(isResolved).toBe(false);
    await write;
    asks = 0;
    await pause(300_000);
    expect(asks).toBeLessThan(12);
  }));

test.for([5, 60])(
  "a view that hangs is asked a few times a second beside a change every %i ms",
  (gap) =>
    inVirtualTime(async (cluster) => {
      const store = cluster.connect({ ordered: true });
      await store.get("a");
      let asks = 0;
      const busy = joinViews(store, () => undefined);
      joinViews(store, () => (asks += 1)).stage(1, () => undefined);
      for (const revision of [1, 2]) busy.stage(revision, () => undefined);
      await pause(8000);
      asks = 0;
      for (let change = 1; change <= 2000 / gap; change += 1) {
        busy.stage(2 + change, () => undefined);
        await pause(gap);
      }
      expect(asks).toBeGreaterThanOrEqual(3);
      expect(asks).toBeLessThanOrEqual(10);
    }),
);
