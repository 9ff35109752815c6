/** No watch stays open and silent on a voter that can't serve it. The production Worker runs in virtual time. */
import { expect, test } from "vitest";
import { pause } from "../../../../shared/base/time/timers.ts";
import { connect } from "../../../../shared/sdk/client/index.ts";
import type { Run } from "../run.ts";
import type { SimObject } from "../platform/sim-object.ts";
import type { SimSocket } from "../platform/sockets.ts";
import { playStory } from "../story.ts";

// It loads the Worker, which needs the stand-ins of `story.ts` first.
const { SECRET } = await import("../platform/platform.ts");

const SECOND = 1000;
const HOUR = 3600 * SECOND;
/** Only the watchers use this isolate of the edge, so no other call tells it of a fault. */
const WATCHERS_EDGE = 10;

async function deploy(run: Run, voters: string): Promise<void> {
  run.platform.deploy({ QUORATE_VOTERS: voters });
  await put(run, "first", "quorate/0");
  await pause(60 * SECOND);
}

async function put(run: Run, value: string, member: string): Promise<void> {
  await run.succeed("POST", `/v3/kv/put?member=${member}`, { key: btoa("k"), value: btoa(value) });
}

async function fetchAsWatcher({ platform, world }: Run, url: string, init: object) {
  await pause(1);
  const response = await platform.edge(WATCHERS_EDGE).serve(new Request(url, init));
  const upgraded = response as Response & { readonly webSocket?: SimSocket };
  upgraded.webSocket?.attach(world, platform.newIsolate("watcher"));
  return upgraded;
}

/** Each of these watches the key from its next revision on, and adds its values to `seen`. */
const WATCHERS = {
  async gateway(run: Run, seen: string[]): Promise<void> {
    const headers = { authorization: SECRET, upgrade: "websocket" };
    const { webSocket } = await fetchAsWatcher(run, "http://localhost/v3/watch", { headers });
    webSocket?.addEventListener("message", ({ data }) => {
      const { result } = JSON.parse(data as string) as {
        result?: { events?: { kv: { value: string } }[] };
      };
      for (const { kv } of result?.events ?? []) seen.push(atob(kv.value));
    });
    webSocket?.addEventListener("close", () => void WATCHERS.gateway(run, seen));
    const request = { key: btoa("k"), start_revision: 3 + seen.length };
    webSocket?.send(JSON.stringify({ create_request: request }));
  },
  async link(run: Run, seen: string[]): Promise<void> {
    const fetcher = {
      fetch: (url: string, init: object): Promise<Response> => fetchAsWatcher(run, url, init),
    };
    const store = connect({ fetcher, transport: "socket", token: SECRET });
    for await (const { entry } of store.watch("k")) seen.push(entry.value);
  },
  async openStore({ platform }: Run, seen: string[]): Promise<void> {
    await platform.edge(WATCHERS_EDGE).withStore(undefined, async (store) => {
      for await (const { entry } of store.watch("k")) seen.push(entry.value);
    });
  },
};

const FAULTS = {
  "cut off from the others"({ faults, platform }: Run, voter: SimObject): void {
    const fateOf = faults.fateOf.bind(faults);
    faults.fateOf = (call) => {
      const isBetweenVoters = platform.objects.has(call.from.name);
      const isLost = isBetweenVoters && [call.from.name, call.to.name].includes(voter.name);
      return { ...fateOf(call), ...(isLost && { request: { milliseconds: 5, isLost } }) };
    };
  },
  silent({ world }: Run, voter: SimObject): void {
    voter.downUntil = world.now + HOUR;
    for (const socket of voter.instance?.openSockets ?? []) socket.stalledUntil = voter.downUntil;
  },
};

function watchedVoter({ platform }: Run): SimObject {
  const voters = [...platform.objects.values()].filter(
    ({ instance }) => instance?.openSockets.length,
  );
  expect(voters).toHaveLength(1);
  return voters[0] as SimObject;
}

test.each([
  ["gateway", "cut off from the others", 100, 25],
  ["link", "cut off from the others", 10, 30],
  ["openStore", "cut off from the others", 10, 30],
  ["link", "cut off from the others", 100, 315],
  ["gateway", "silent", 100, 16],
  ["link", "silent", 100, 10],
  ["openStore", "silent", 100, 10],
] as const)(
  "a watch (%s) whose voter is %s, %i s after the last write, moves within %i s",
  (protocol, fault, idleSeconds, seconds) =>
    playStory(async (run) => {
      await deploy(run, "3");
      const seen: string[] = [];
      void WATCHERS[protocol](run, seen);
      await pause(5 * SECOND);
      await put(run, "before", "quorate/0");
      await pause(idleSeconds * SECOND);
      const voter = watchedVoter(run);
      FAULTS[fault](run, voter);
      const other = voter.name === "quorate/1" ? "quorate/2" : "quorate/1";
      await Promise.all([put(run, "after", other), pause(seconds * SECOND)]);
      expect(seen).toEqual(["before", "after"]);
    }),
);

test("a gateway watch leaves an instance that another has replaced", () =>
  playStory(async (run) => {
    await deploy(run, "1");
    const seen: string[] = [];
    await WATCHERS.gateway(run, seen);
    await pause(8 * SECOND);
    watchedVoter(run).instance?.supersede();
    await put(run, "after", "quorate/0");
    await pause(3 * SECOND);
    expect(seen).toEqual(["after"]);
  }));

test("an idle store with a watcher wakes only every five minutes", () =>
  playStory(async (run) => {
    await deploy(run, "3");
    void WATCHERS.link(run, []);
    await put(run, "last", "quorate/0");
    await pause(30 * SECOND);
    const minutes = new Set<number>();
    run.platform.onCall = () => void minutes.add(Math.floor(Date.now() / (60 * SECOND)));
    await pause(HOUR / 2);
    expect(minutes.size).toBe(6);
  }));
