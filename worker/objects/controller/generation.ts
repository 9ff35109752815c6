/** A controller's calls to the voters and replicas of one generation. All are idempotent. */
import { storeCluster } from "../../../shared/api/stores.ts";
import type { StoreInfo } from "../../../shared/api/stores.ts";
import { within } from "../../../shared/base/time/timers.ts";
import type { EdgeEnv } from "../../upstream/bindings.ts";
import { voterLabel, type Roster } from "../../cluster/roster.ts";
import { acrossRestart, failuresOf, StoreObjects } from "../../upstream/voters/store-objects.ts";
import { replicaStub } from "../../upstream/replicas/followed-ranges.ts";
import type { StoreEntry } from "../../cluster/store-entry.ts";

/** The deadline for deleting one object's data. */
const ERASE_MILLISECONDS = 15_000;

export async function enlistVoters(objects: StoreObjects, roster: Roster): Promise<void> {
  await all(
    roster.seats.map(async ({ number, region }) => {
      const target = { ...objects.voter(number), region };
      const held = await objects.publish(target, roster, true);
      if (held !== undefined) return;
      throw new Error(`${voterLabel(objects.cluster, number)} did not take its seat`);
    }),
  );
}

export async function spreadQuota(objects: StoreObjects, entry: StoreEntry): Promise<void> {
  const { quotaBytes, sequence, roster } = entry;
  if (quotaBytes === undefined) return;
  await all(
    roster.seats.map(({ number }) => {
      const call = { kind: "quota", quotaBytes, sequence } as const;
      return acrossRestart(() => objects.call(objects.voter(number), call));
    }),
  );
}

/** Erases every object that has ever been a voter, then the replicas. */
export async function eraseObjects(
  env: EdgeEnv,
  entry: StoreEntry,
  replicas: readonly string[],
): Promise<void> {
  const objects = new StoreObjects(env, storeCluster(entry));
  await all([
    ...Array.from({ length: entry.roster.nextNumber }, (_, number) =>
      acrossRestart(() =>
        objects.call(objects.voter(number), { kind: "erase" }, ERASE_MILLISECONDS),
      ),
    ),
    ...replicas.map((name) =>
      acrossRestart(async () =>
        within(replicaStub(env, name).erase(), { milliseconds: ERASE_MILLISECONDS }),
      ),
    ),
  ]);
}

/** Asks all voters, because each knows only of the requests that it has served. */
export async function readUsage(
  objects: StoreObjects,
  { seats }: Roster,
): Promise<Pick<StoreInfo, "bytes" | "lastUsedAt">> {
  const results = await Promise.allSettled(
    seats.map(({ number }) => objects.call(objects.voter(number), { kind: "usage" })),
  );
  const usages = results.flatMap((each) => (each.status === "fulfilled" ? (each.value ?? []) : []));
  if (usages.length === 0) return {};
  const usedAt = Math.max(...usages.map((each) => each.usedAt));
  return {
    bytes: Math.max(...usages.map(({ bytes }) => bytes)),
    lastUsedAt: usedAt === 0 ? undefined : new Date(usedAt).toISOString(),
  };
}

async function all(calls: readonly Promise<unknown>[]): Promise<void> {
  const failures = failuresOf(await Promise.allSettled(calls));
  if (failures.length > 0) throw new Error(failures.join("; "));
}
