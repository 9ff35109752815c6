/**
 * Socket clients watch, write and read through regional relays and trunks, beside compactions. Relays
 * crash, run twice or still run a release without this role, and their sockets stall and break.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { LIMITS } from "../../../../shared/base/limits.ts";
import { WINDOW_LIMITS } from "../../../../shared/replica/event-window.ts";
import { LinkRoom } from "../../../../worker/host/link/link-room.ts";
import { VOTER_SOCKETS_MAX } from "../../../../worker/host/link/occupancy.ts";
import { ownRegion } from "../../../../worker/upstream/voters/own-region.ts";
import { drawStore, partlyDeployed, reportLoad } from "./relays.ts";
import type { Run, Scenario } from "../run.ts";
import type { SimObject } from "../platform/sim-object.ts";
import { type Crowd, SOCKET_EDGES, SocketClient } from "../socket-client.ts";
import { StoreClients } from "../store-clients.ts";
import { VoterHistory } from "../voter-history.ts";

/** Calls a second at which a voter is busy, so that it takes no socket, and stale gets go to relays. */
const BUSY_LOAD = 700;
/** A relay ends within two reviews of 10 s, and then its trunk does. */
const IDLE_MILLISECONDS = 45_000;

export const REGIONS: Scenario = { faultMilliseconds: 12_000, play };

const isRegional = (name: string): boolean => name.startsWith("region:");

export function regionalRelays({ platform }: Run): SimObject[] {
  return [...platform.objects.values()].filter(({ name }) => isRegional(name));
}

/** Changes properties of a module's object until the run ends. */
function override(run: Run, owner: object, changes: object): void {
  const before = Object.getOwnPropertyDescriptors(owner);
  Object.defineProperties(owner, Object.getOwnPropertyDescriptors(changes));
  run.undo.push(() => Object.defineProperties(owner, before));
}

/** Lowers the limits of sockets, so that a few clients reach them. Returns a voter's limit. */
export function shrinkRooms(run: Run): number {
  const voterSockets = run.prng.pick([1, 2]);
  const size = Object.getOwnPropertyDescriptor(LinkRoom.prototype, "size");
  override(run, LinkRoom.prototype, {
    // Each socket counts as hundreds, so a relay has room for 3 or 5.
    get size(): number {
      return ((size?.get?.call(this) as number) * VOTER_SOCKETS_MAX) / voterSockets;
    },
  });
  return voterSockets;
}

/** Lowers the limits of a relay's window, so that a few events reach them. */
function shrinkWindows(run: Run): void {
  const { prng } = run;
  // The window holds about 4, 10 or 40 events.
  const bytesMax = prng.pick([2500, 6000, 25_000]);
  override(run, WINDOW_LIMITS, { bytesMax, backfillRevisions: prng.pick([0, 3, 10, 40]) });
  // A revision of several keys then comes in fragments.
  if (prng.chance(0.5)) override(run, LIMITS, { streamedBytesMax: 300 });
}

/** Crashes the edges of sockets, and disturbs relays and their sockets. `share` scales how often. */
export async function disturbSockets(run: Run, share = 1): Promise<void> {
  const { prng, faults, platform, world } = run;
  while (faults.isActive) {
    await run.pause(Math.round(1000 / share));
    const edge = platform.edge(prng.pick(SOCKET_EDGES)).isolate;
    if (faults.strike(`crash of ${edge.name}`, 0.1)) edge.kill();
    const running = regionalRelays(run).flatMap(({ instance }) => instance ?? []);
    if (running.length === 0) continue;
    const relay = prng.pick(running);
    if (faults.strike(`second instance of ${relay.name}`, 0.05)) relay.supersede();
    // A relay's first socket is its feed, unless that has broken.
    const [first, ...others] = relay.openSockets;
    const socket = prng.chance(0.6) || others.length === 0 ? first : prng.pick(others);
    if (socket?.other === undefined) continue;
    const until = world.now + prng.below(prng.pick([1000, 7000]));
    if (faults.strike(`cut socket of ${relay.name}`, 0.15)) socket.cut();
    else if (faults.strike(`stalled socket of ${relay.name}`, 0.5)) {
      socket.other.stalledUntil = Math.max(socket.other.stalledUntil, until);
    }
  }
}

async function play(run: Run): Promise<void> {
  const { prng, faults, platform, world } = run;
  const voterSockets = shrinkRooms(run);
  shrinkWindows(run);
  const { store, voters, variables } = drawStore(run);
  // All isolates share the module that remembers the region, and so do later runs.
  ownRegion(variables.QUORATE_JURISDICTION || undefined).saw("weur");
  const oldShare = prng.pick([0, 0, 0.3]);
  const clients = new StoreClients(run, store);

  platform.objectClass = partlyDeployed(
    (name) => isRegional(name) && faults.strike(`an older release: ${name}`, oldShare),
  );
  platform.deploy(variables);
  await run.eventually("a write", () => clients.put());
  platform.onCall = ({ to, label }) => {
    if (!isRegional(to.name)) return;
    if (label === "linkGroup") run.count("groupedGets");
    if (to.name.includes(":trunk.")) run.count("trunkFeeds");
  };

  const history = new VoterHistory(run, voters);
  const crowd: Crowd = { run, store, clients, history, watches: [], gets: [] };
  const members = Array.from(
    { length: run.options.clients ?? 12 },
    (_, number) => new SocketClient(crowd, `client${number}`),
  );
  for (const member of members) member.watch();

  async function compact(revision: number): Promise<void> {
    history.compactions.add(revision);
    world.note(`compact ${revision}`);
    const sent = run.edge().withStore(store, (opened) => opened.compact(revision));
    await sent.catch(() => undefined);
  }

  async function keepCompacting(): Promise<void> {
    const pauseMax = prng.pick([2000, 12_000]);
    while (faults.isActive) {
      await run.pause(pauseMax);
      await compact(Math.max(1, history.revision - prng.below(prng.pick([3, 40]))));
    }
  }

  async function catchUp(): Promise<void> {
    const { revision } = await run.eventually("a write", () => clients.put(platform.edge(0)));
    await history.reach(revision);
    await run.eventually("every watch gets its events", async () => {
      for (const watch of crowd.watches) history.checkWatch(watch);
      const behind = members.findIndex(({ hasCaughtUp }) => !hasCaughtUp);
      if (behind >= 0) throw new Error(`client${behind} is behind`);
    });
  }

  await run.withFaults([
    keepCompacting,
    () => disturbSockets(run),
    ...(prng.chance(0.3) ? [() => reportLoad(run, voters, [BUSY_LOAD])] : []),
    ...members.map((member) => () => member.keepBusy()),
  ]);
  await catchUp();

  // Watchers of the same events share a catch-up, although each starts at another revision.
  const oldest = Math.max(1, ...history.compactions);
  for (const member of members.slice(members.length / 2)) {
    member.watchAllFrom(prng.between(oldest, history.revision));
  }

  // Without faults, the whole crowd comes back at once. The first relay and the trunk follow a voter, and
  // one more socket is the history's.
  if (prng.chance(0.5)) await compact(history.revision);
  platform.deploy();
  const socketsMax = voterSockets + 3;
  platform.onCall = () => {
    for (const voter of voters) {
      const count = platform.object(voter).instance?.openSockets.length ?? 0;
      run.check(count <= socketsMax, () => `${voter} has ${count} sockets, not ${socketsMax}`);
    }
  };
  await Promise.all(members.map((member) => run.eventually("a write", () => member.write())));
  await catchUp();

  for (const each of [...members, history]) each.close();
  await sleep(IDLE_MILLISECONDS);
  for (const get of crowd.gets) history.checkGet(get);
  clients.checkHistory({ events: history.byRevision });
  for (const { name, storage, instance } of regionalRelays(run)) {
    run.check(storage.isEmpty, () => `${name} has stored something`);
    run.check(!instance?.timerCount, () => `${name} is idle, and has a timer`);
    run.check(!instance?.openSockets.length, () => `${name} is idle, and has a socket`);
  }
}
