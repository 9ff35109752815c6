/** The client's failure detector, on a page's line to a serverless store with one endpoint. Times are virtual. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import {
  LiveFunction,
  LiveValue,
  connect,
  functionsOf,
} from "../../../../shared/sdk/client/index.ts";
import { FailureDetector } from "../../../../shared/transport/failure-detector.ts";
import { releaseOf, type Release } from "../pages/page-app.ts";
import type { LineShape } from "../pages/page-line.ts";
import type { Run } from "../run.ts";
import { playStory, worker } from "../story.ts";

const { SECRET } = await import("../platform/platform.ts");
const { PageLine, browserEvents } = await import("../pages/page-line.ts");

/** A round trip of 300 ms, and 10 Mbit/s. */
const DISTANT: LineShape = { latencyMilliseconds: 150, bytesPerMillisecond: 1250 };
/** A megabyte takes 62 s, which is longer than any first patience. */
const SLOW: LineShape = { latencyMilliseconds: 50, bytesPerMillisecond: 16 };
const MEGABYTE = "x".repeat(1_000_000);
const TARGET_MILLISECONDS = 5000;

async function openPage(run: Run, shape: LineShape, timeoutMilliseconds?: number) {
  const { platform, world } = run;
  platform.objectClass = worker.withFunctions(releaseOf(1).functions);
  platform.deploy({ QUORATE_VOTERS: "1" });
  const putElsewhere = (key: string, value: string) =>
    platform.edge(0).withStore(undefined, (other) => other.put(key, value));
  await putElsewhere("title", "old");
  const fire = browserEvents(run);
  const line = new PageLine(run, platform.newIsolate("page"), shape);
  const options = { token: SECRET, platform: line.platform, timeoutMilliseconds };
  const store = connect({ edge: "http://localhost", ...options });
  const api = functionsOf<Release["functions"]>(store);
  const title = new LiveValue(store, "title");
  const corners = new LiveFunction(api.corners);
  await Promise.all([title.ready, corners.ready]);
  await sleep(1000);

  /** The socket dies silently, and the store changes meanwhile. */
  async function fallAsleep(): Promise<void> {
    for (const connection of line.connections) connection.die(60_000);
    await putElsewhere("title", "new");
    await putElsewhere("c.corner", "new");
  }

  async function millisecondsUntil(holds: () => boolean): Promise<number> {
    const start = world.now;
    while (!holds() && world.now - start < 600_000) await sleep(50);
    return world.now - start;
  }

  const isCurrent = (): boolean => title.current === "new" && corners.current.value === "new";
  return { store, api, line, title, fire, putElsewhere, fallAsleep, millisecondsUntil, isCurrent };
}

test.for(["online", "visibilitychange"] as const)(
  "after a sleep, %s makes a page current within 5 s",
  (event) =>
    playStory(async (run) => {
      const page = await openPage(run, DISTANT);
      await page.fallAsleep();
      page.fire(event);
      expect(await page.millisecondsUntil(page.isCurrent)).toBeLessThan(TARGET_MILLISECONDS);
      page.store.close();
    }),
);

test.for([
  { write: "put", isWoken: true, shape: DISTANT },
  { write: "function", isWoken: true, shape: DISTANT },
  { write: "update", isWoken: true, shape: DISTANT },
  { write: "function", isWoken: false, shape: { ...DISTANT, latencyMilliseconds: 50 } },
  {
    write: "update",
    isWoken: false,
    shape: { ...DISTANT, latencyMilliseconds: 50, showsBytes: true },
  },
] as const)(
  "a first $write on a dead socket succeeds and shows within 5 s (with an event: $isWoken)",
  ({ write, isWoken, shape }) =>
    playStory(async (run) => {
      const { store, api, fire, fallAsleep, isCurrent, line } = await openPage(run, shape);
      await fallAsleep();
      const start = run.world.now;
      if (isWoken) fire("online");
      if (write === "put") await store.put("note", "mine");
      else if (write === "update") await store.update("note", () => "mine");
      else await api.remove("1", "mine");
      expect(run.world.now - start).toBeLessThan(TARGET_MILLISECONDS);
      expect(isCurrent()).toBe(true);
      expect(line.connections.size).toBe(1);
      store.close();
    }),
);

test("without any event or call, a page notices a dead socket within 45 s, and is then current", () =>
  playStory(async (run) => {
    const page = await openPage(run, DISTANT);
    await page.fallAsleep();
    const [dead] = page.line.connections;
    const isLeft = (): boolean => dead !== undefined && !page.line.connections.has(dead);
    expect(await page.millisecondsUntil(isLeft)).toBeLessThan(45_000);
    expect(await page.millisecondsUntil(page.isCurrent)).toBeLessThan(TARGET_MILLISECONDS);
    page.store.close();
  }));

test("a page that wakes without a network says so, and is current soon after that is back", () =>
  playStory(async (run) => {
    const page = await openPage(run, DISTANT);
    await page.fallAsleep();
    page.line.downUntil = run.world.now + 30_000;
    page.fire("visibilitychange");
    const isDisconnected = (): boolean => page.store.connection.state === "disconnected";
    expect(await page.millisecondsUntil(isDisconnected)).toBeLessThan(11_000);
    await sleep(page.line.downUntil - run.world.now);
    expect(await page.millisecondsUntil(page.isCurrent)).toBeLessThan(TARGET_MILLISECONDS);
    page.store.close();
  }));

test("an idle page whose user switches tabs keeps its socket, and lets the store sleep", () =>
  playStory(async (run) => {
    const { store, line, fire } = await openPage(run, DISTANT);
    await sleep(120_000);
    const voter = run.platform.object("quorate/0").instance;
    if (voter === undefined) throw new Error("the voter is not running");
    voter.inputArrived = () => run.world.fail("the page has woken the voter");
    for (let minute = 0; minute < 5; minute += 1) {
      fire("visibilitychange");
      await sleep(60_000);
    }
    expect([line.dials, voter.timerCount]).toEqual([1, 0]);
    Reflect.deleteProperty(voter, "inputArrived");
    store.close();
  }));

test("a hiccup of 1.5 s during a write, or a slow read, opens no other socket", () =>
  playStory(async (run) => {
    const { store, line } = await openPage(run, DISTANT);
    const stall = (milliseconds: number): void => {
      for (const each of line.connections) each.stalledUntil = run.world.now + milliseconds;
    };
    stall(1500);
    await store.put("note", "mine");
    stall(8000);
    await store.get("note");
    expect(line.dials).toBe(1);
    store.close();
  }));

test("at a round trip of 5 s, a page keeps its socket, and soon stops opening others", () =>
  playStory(async (run) => {
    const far = { ...DISTANT, latencyMilliseconds: 2500 };
    const { store, line } = await openPage(run, far, 60_000);
    await store.put("note", "first");
    const { dials } = line;
    const [socket] = line.connections;
    for (let count = 0; count < 20; count += 1) {
      await store.put("note", `${count}`);
      await sleep(count * 700);
    }
    expect([...line.connections]).toEqual([socket]);
    expect(line.dials).toBe(dials);
    store.close();
  }));

test.for([
  { runtime: "a browser", showsBytes: false, announces: true, reconnectsMax: 0 },
  { runtime: "Node with an old edge", showsBytes: true, announces: false, reconnectsMax: 0 },
  // The client gives up four times. The edge closes the fifth socket behind the event, as a slow reader's.
  { runtime: "a browser with an old edge", showsBytes: false, announces: false, reconnectsMax: 5 },
])(
  "in $runtime, an event that takes a minute arrives beside writes, after at most $reconnectsMax reconnects",
  ({ showsBytes, announces, reconnectsMax }) =>
    playStory(async (run) => {
      if (!announces) {
        const ignored = vi.spyOn(FailureDetector.prototype, "announced").mockReturnValue();
        run.undo.push(() => ignored.mockRestore());
      }
      const page = await openPage(run, { ...SLOW, showsBytes });
      let reconnects = 0;
      page.store.connection.listeners.add(() => {
        if (page.store.connection.state === "disconnected") reconnects += 1;
      });
      await page.putElsewhere("title", MEGABYTE);
      const write = (): void =>
        void page.store.put("note", "", { timeoutMilliseconds: 600_000 }).catch(() => undefined);
      const writing = setInterval(write, 5000);
      const milliseconds = await page.millisecondsUntil(() => page.title.current === MEGABYTE);
      clearInterval(writing);
      expect(reconnects).toBeLessThanOrEqual(reconnectsMax);
      // This line also carries what is left of each abandoned copy.
      expect(milliseconds).toBeLessThan((reconnects + 1) * 70_000);
      page.store.close();
    }),
);

test.for(["upload", "download"] as const)(
  "in a browser, one %s of 30 s keeps its socket, although the user returns to the tab",
  (direction) =>
    playStory(async (run) => {
      const { store, line, fire, putElsewhere } = await openPage(run, SLOW, 60_000);
      const value = MEGABYTE.slice(0, 480_000);
      await putElsewhere("file", value);
      const [socket] = line.connections;
      setTimeout(() => fire("visibilitychange"), 5000);
      await (direction === "upload" ? store.put("file", value) : store.get("file"));
      expect([...line.connections][0]).toBe(socket);
      store.close();
    }),
);

test("many small writes that leave together on a slow line keep their socket", () =>
  playStory(async (run) => {
    const { store, line } = await openPage(run, SLOW);
    const value = MEGABYTE.slice(0, 10_000);
    await Promise.all(Array.from({ length: 12 }, (_, number) => store.put(`${number}`, value)));
    expect(line.dials).toBe(1);
    store.close();
  }));

test("a second event, with a read in flight, doesn't make a woken page patient", () =>
  playStory(async (run) => {
    const { store, fire, fallAsleep } = await openPage(run, DISTANT);
    await fallAsleep();
    const start = run.world.now;
    fire("visibilitychange");
    setTimeout(() => fire("online"), 800);
    await store.get("title");
    expect(run.world.now - start).toBeLessThan(TARGET_MILLISECONDS);
    store.close();
  }));
