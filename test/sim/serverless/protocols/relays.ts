/**
 * Clients call a store through its voters' relays, while the trees grow and shrink, and relays crash, run
 * twice or still run a release without relays. Empty groups report the load that makes the trees grow.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { storeCluster } from "../../../../shared/api/stores.ts";
import { packCalls } from "../../../../worker/cluster/call-group.ts";
import { Instance } from "../platform/isolates.ts";
import type { Run, Scenario } from "../run.ts";
import { StoreClients } from "../store-clients.ts";
import { VoterHistory } from "../voter-history.ts";
import { worker, type ObjectClass } from "../platform/worker-module.ts";

/** Calls a second for trees of one, two and three levels. */
const LOADS = [450, 1500, 7000];
/** The last report of load may be 25 s late. Then the tree goes, and each isolate needs a call to hear of it. */
const SHRINK_MILLISECONDS = 35_000;

export const RELAYS: Scenario = { faultMilliseconds: 12_000, play };

const isRelay = (name: string): boolean => name.startsWith("relay:");

/** Returns the class `PeerObject`, in which the chosen objects lack the roles of relays. */
export function partlyDeployed(isOld: (name: string) => boolean): ObjectClass {
  return new Proxy(worker.PeerObject, {
    construct(Current, [context, env]: [{ id: { name: string } }, object]) {
      const linkGroup = (): never => {
        throw new TypeError('The RPC receiver does not implement the method "linkGroup".');
      };
      const fetch = (): Response => Response.json({ title: "no voter's name" }, { status: 503 });
      return isOld(context.id.name) ? { linkGroup, fetch } : new Current(context, env);
    },
  });
}

/** Draws a store, and returns the names of its voters and the variables that deploy it. */
export function drawStore({ prng }: Run) {
  const store = prng.chance(0.3) ? "named" : undefined;
  const jurisdiction = prng.pick(["", "eu"]);
  const count = prng.pick([1, 1, 3]);
  const named = { generation: 1, jurisdiction: jurisdiction || undefined };
  const cluster = store === undefined ? "quorate" : storeCluster({ ...named, name: store });
  const voters = Array.from(
    { length: count },
    (_, number) => `${cluster}/${number}${jurisdiction && `@${jurisdiction}`}`,
  );
  const variables = { QUORATE_VOTERS: String(count), QUORATE_JURISDICTION: jurisdiction };
  return { store, voters, variables };
}

/** Tells the voters of these loads, in calls a second, until the faults are over. */
export async function reportLoad(
  run: Run,
  voters: readonly string[],
  loads: readonly number[],
): Promise<void> {
  while (run.faults.isActive) {
    const group = { calls: packCalls([]), origins: run.prng.pick(loads), width: 0 };
    for (const voter of voters) {
      run
        .edge()
        .callObject(voter, "linkGroup", group)
        .catch(() => undefined);
    }
    await sleep(1100);
  }
}

async function play(run: Run): Promise<void> {
  const { prng, faults, platform } = run;
  const { store, voters, variables } = drawStore(run);
  const clients = new StoreClients(run, store);
  const oldShare = prng.pick([0, 0, 0.3]);

  platform.objectClass = partlyDeployed(
    (name) => isRelay(name) && faults.strike(`an older release: ${name}`, oldShare),
  );
  platform.deploy(variables);
  await run.eventually("a write", () => clients.put());

  const created = new Set<string>();
  platform.onCall = ({ from, to, label }) => {
    if (label === "rest") run.count("laterParts");
    if (!isRelay(to.name)) return;
    run.count(isRelay(from.name) ? "innerCalls" : "relayedCalls");
    const isOwn = voters.some((voter) => to.name.startsWith(`relay:${voter}:`));
    run.check(isOwn, () => `${to.name} is the relay of no voter`);
    const isNear = voters.includes(from.name) || created.has(from.name);
    run.check(
      created.has(to.name) || (from instanceof Instance && isNear),
      () => `${from.name} creates ${to.name}, which may be far from its voter`,
    );
    created.add(to.name);
  };
  faults.isFavored = ({ label }) => ["linkGroup", "rest"].includes(label) && prng.chance(0.03);

  const client = (): Promise<void> => clients.keepBusy(0.3, 100);
  await run.withFaults([
    () => reportLoad(run, voters, LOADS.slice(0, prng.between(1, LOADS.length))),
    ...Array.from({ length: run.options.clients ?? 10 }, () => client),
  ]);

  const edge = platform.edge(0);
  await run.eventually("a write", () => clients.put(edge));
  await sleep(SHRINK_MILLISECONDS);
  await run.eventually("a write that learns the width", () => clients.put(edge));
  platform.onCall = ({ to }) => run.check(!isRelay(to.name), () => "the tree never shrinks");
  const { revision } = await run.eventually("a read", () => clients.read(edge));
  // A crashed relay leaves many puts with an unknown outcome. Their events spare the checker a search
  // of all their orders.
  const history = new VoterHistory(run, voters);
  await history.reach(revision);
  history.close();
  await sleep(SHRINK_MILLISECONDS);
  clients.checkHistory({ events: history.byRevision });
  await run.checkHashes(voters, revision);
  for (const { name, storage } of platform.objects.values()) {
    run.check(!isRelay(name) || storage.isEmpty, () => `${name} has stored something`);
  }
}
