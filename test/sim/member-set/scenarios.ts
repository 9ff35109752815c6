/**
 * The simulations of a member set's start, which `--memberSet N` selects. Each begins with a whole
 * cluster, stops it, changes its volumes, and starts the pods in any order under stale names. All end
 * with one cluster of all pods, after the operator has done what the waiting members ask for.
 */
import { virtualGlobals } from "../../../shared/sdk/testing/simulation/virtual-globals.ts";
import { World } from "../../../shared/sdk/testing/simulation/virtual-time.ts";
import type { SimulationResult } from "../simulation.ts";
import { SimSet, SimVolume } from "./sim-set.ts";
import type { Pod } from "./sim-set.ts";

/** Pods start, crash and have stale names within this time. */
const TROUBLE_MILLISECONDS = 20_000;
/** Enough for a restore's longest pause in a run, and for four members to join in turn. */
const SETTLE_MILLISECONDS = 90_000;
/** The token of restores whose ids are equal. */
const FIXED_TOKEN = "etcd-cluster";

/** Any mix of old, empty and restored volumes. */
async function mixedVolumes(set: SimSet): Promise<void> {
  const { world, pods } = set;
  const { prng } = world;
  const past = pods[0]?.volume.history;
  const kinds = prng.pick([
    ["old", "old", "restored"],
    ["old", "empty", "empty", "restored"],
    ["old", "empty"],
  ]);
  for (const pod of pods) {
    const kind = prng.pick(kinds);
    if (kind === "empty") pod.volume = new SimVolume();
    if (kind === "restored")
      set.restoreInto(pod, prng.chance(0.5) ? FIXED_TOKEN : `${prng.uint32()}`);
  }
  set.bucket = prng.pick(["empty", "has data"]);
  const withData = pods.filter(({ volume }) => volume.history !== undefined);
  const old = withData.filter(({ volume }) => volume.history === past);
  await trouble(set, pods);
  const hasQuorum = old.length === withData.length && 2 * old.length > pods.length;
  if (hasQuorum || withData.length === 0 || (old.length === 0 && withData.length === 1)) return;
  // The operator decides whose data count, and names a survivor if they have no quorum.
  await world.run(world.now + 8000);
  const chosen = set.leaders[0] ?? prng.pick(withData);
  const { history, identity } = chosen.volume;
  for (const pod of pods) {
    set.kill(pod);
    if (pod.volume.history !== history) pod.volume = new SimVolume();
    pod.recoverFrom = identity?.memberId;
  }
  for (const pod of pods) set.start(pod);
}

/** All volumes are lost, and the bucket may be down for a while. */
async function totalLoss(set: SimSet): Promise<void> {
  const { world, pods } = set;
  for (const pod of pods) pod.volume = new SimVolume();
  set.bucket = world.prng.pick(["has data", "down"]);
  await trouble(set, pods);
  await world.run(world.now + 3000);
  set.bucket = "has data";
}

/** One member is named as the survivor, and lost members return with their data after all. */
async function recovery(set: SimSet): Promise<void> {
  const { world, pods } = set;
  const { prng } = world;
  const survivor = prng.pick(pods);
  const isFlagShared = prng.chance(0.7);
  for (const pod of pods) {
    if (pod !== survivor && prng.chance(0.2)) pod.volume = new SimVolume();
    if (pod === survivor || isFlagShared) pod.recoverFrom = survivor.volume.identity?.memberId;
  }
  // Members without the flag can't tell a survivor that they don't reach from one that is down.
  set.maySplit = !isFlagShared;
  await trouble(set, pods);
}

/** Member 0 is restored and runs alone, and the set then grows onto the old volumes. */
async function setOfOne(set: SimSet): Promise<void> {
  const { world, pods } = set;
  const [first, ...others] = pods as [Pod, ...Pod[]];
  set.restoreInto(first, `${world.prng.uint32()}`);
  set.size = 1;
  set.start(first);
  await world.run(world.now + 5000, () => set.leaders.length > 0);
  set.size = pods.length;
  // Nor can old members tell a set of one that they don't reach for long from a member that is down.
  set.maySplit = world.prng.chance(0.5);
  for (const pod of others) set.staleNames.set(`${pod.ordinal}>0`, undefined);
  for (const pod of others) set.start(pod);
  await world.run(world.now + (set.maySplit ? 15_000 : 4000));
  set.staleNames.clear();
  await world.run(world.now + 10_000);
  if (set.leaders.some((pod) => pod !== first)) world.fail("the old cluster stays beside the new");
  for (const pod of others) {
    set.kill(pod);
    pod.volume = new SimVolume();
    set.start(pod);
  }
}

/** One volume is left, and its pod's name leads to an empty pod. */
async function lastVolume(set: SimSet): Promise<void> {
  const { world, pods } = set;
  const { prng } = world;
  const survivor = prng.pick(pods.slice(1));
  const lost = pods.filter((pod) => pod !== survivor);
  for (const pod of lost) pod.volume = new SimVolume();
  for (const { ordinal } of lost) {
    set.staleNames.set(`${ordinal}>${survivor.ordinal}`, prng.pick(lost).ordinal);
  }
  for (const pod of pods) world.schedule(prng.below(3000), () => set.start(pod));
  await world.run(world.now + 10_000);
  set.staleNames.clear();
  set.kill(survivor);
  survivor.recoverFrom = survivor.volume.identity?.memberId;
  set.start(survivor);
}

/** Member 0 is restored, perhaps with the old cluster's ids, and the other volumes are forgotten. */
async function forgottenVolumes(set: SimSet): Promise<void> {
  const { world, pods } = set;
  const [first, ...others] = pods as [Pod, ...Pod[]];
  set.restoreInto(first, world.prng.pick([FIXED_TOKEN, "another"]));
  await trouble(set, pods);
  for (const pod of pods) set.kill(pod);
  for (const pod of others) pod.volume = new SimVolume();
  for (const pod of pods) set.start(pod);
}

/** Member 0 is restored, perhaps with the old cluster's ids, and starts once the others have a leader. */
async function lateRestore(set: SimSet): Promise<void> {
  const { world, pods } = set;
  const [first, ...others] = pods as [Pod, ...Pod[]];
  for (const pod of others) set.start(pod);
  await world.run(world.now + SETTLE_MILLISECONDS, () => set.leaders.length > 0);
  set.restoreInto(first, FIXED_TOKEN);
  // The member must not run at all. If it does, the run continues, to show whether admission stops it.
  set.maySplit = true;
  set.start(first);
  await world.run(world.now + 10_000);
  const hasRun = first.volume.disk.record.read() !== undefined;
  if (hasRun) world.fail("a restored member has run beside the old cluster");
  set.kill(first);
  set.maySplit = false;
  first.volume = new SimVolume();
  set.start(first);
}

const SCENARIOS = [
  mixedVolumes,
  totalLoss,
  recovery,
  setOfOne,
  lastVolume,
  forgottenVolumes,
  lateRestore,
];

/** Starts the pods at any time, crashes some, and makes names lead nowhere or to other pods. */
async function trouble(set: SimSet, pods: readonly Pod[]): Promise<void> {
  const { world } = set;
  const { prng } = world;
  const end = world.now + TROUBLE_MILLISECONDS;
  const spread = prng.pick([1, 1000, 15_000]);
  const staleShare = prng.pick([0, 0.3, 0.6]);
  for (const pod of pods) {
    world.schedule(prng.below(spread), () => set.start(pod));
    for (const { ordinal } of pods) {
      const name = `${pod.ordinal}>${ordinal}`;
      if (ordinal === pod.ordinal || !prng.chance(staleShare)) continue;
      set.staleNames.set(name, prng.chance(0.5) ? prng.below(pods.length) : undefined);
      world.schedule(prng.below(TROUBLE_MILLISECONDS), () => set.staleNames.delete(name));
    }
    if (!prng.chance(0.3)) continue;
    world.schedule(prng.below(TROUBLE_MILLISECONDS - 2000), () => {
      set.kill(pod);
      world.schedule(prng.below(2000), () => set.start(pod));
    });
  }
  await world.run(end);
}

async function untilWhole(set: SimSet): Promise<void> {
  const { world } = set;
  const end = world.now + SETTLE_MILLISECONDS;
  while (!set.isWhole && world.now < end && world.failure === undefined) {
    await world.run(world.now + 250);
  }
  if (!set.isWhole) world.fail("the pods don't become one cluster");
}

export async function runMemberSet(
  { seed, scenario }: { readonly seed: number; readonly scenario: number },
  print?: (line: string) => void,
): Promise<SimulationResult> {
  const play = SCENARIOS[scenario - 1];
  if (play === undefined) throw new Error(`--memberSet must be from 1 to ${SCENARIOS.length}`);
  const world = new World(seed, print);
  const set = new SimSet(world, world.prng.pick([3, 3, 3, 5]));
  const restoreGlobals = virtualGlobals();
  try {
    if (world.prng.chance(0.5)) set.restoreInto(set.pods[0] as Pod, FIXED_TOKEN);
    for (const pod of set.pods) set.start(pod);
    await untilWhole(set);
    await world.run(world.now + 500);
    for (const pod of set.pods) set.kill(pod);
    await play(set);
    await untilWhole(set);
  } finally {
    restoreGlobals();
  }
  const { failure, trace, now: ended } = world;
  return { seed, failure, trace, ended, strikes: [], figures: set.figures };
}
