/**
 * Finds out how a serverless store's voters are by asking each of them. Voters hibernate and send no
 * heartbeats, so silence between them means nothing.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { parseStoreCluster } from "../../../shared/api/stores.ts";
import type { VoterReport, VotersReport } from "../../../shared/api/voters.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { newestOf, voterLabel, voterName, type Roster } from "../../cluster/roster.ts";
import { CONTROL_MILLISECONDS, type StoreObjects } from "../../upstream/voters/store-objects.ts";
import type { Confirmed, MemberSeat, VoterStatus } from "../../cluster/voter-control.ts";
import { voterId } from "../../cluster/voter-ids.ts";
import type { VoterRing } from "../../upstream/voters/voter-ring.ts";

export interface SurveyedSeat extends MemberSeat {
  readonly status: VoterStatus;
}

export interface Survey {
  /** The members as a quorum confirmed them, or else the newest stored roster. */
  readonly roster: Roster;
  readonly seats: readonly SurveyedSeat[];
  /** Whether a quorum confirmed them. */
  readonly available: boolean;
}

/** A stale ring leads to a stale roster, which leads to the members. Each is one round of calls. */
const ROUNDS_MAX = 4;

/**
 * A voter that has not responded after `milliseconds` in all counts as unreachable. Throws `RpcError` if no object can
 * name the voters.
 */
export async function survey(
  ring: VoterRing,
  milliseconds = Number.POSITIVE_INFINITY,
): Promise<Survey> {
  const deadline = Date.now() + milliseconds;
  const budget = (): number => Math.max(1, Math.min(CONTROL_MILLISECONDS, deadline - Date.now()));
  const { objects } = ring;
  const statuses = new Map<number, VoterStatus>();
  let wanted = ring.numbers;
  let stored: Roster | undefined;
  let confirmed: Confirmed | undefined;
  for (let round = 0; round < ROUNDS_MAX; round += 1) {
    const missing = wanted.filter((number) => !statuses.has(number));
    if (missing.length === 0) break;
    await Promise.all(
      missing.map(async (each) => statuses.set(each, await statusAt(objects, each, budget()))),
    );
    const all = [...statuses.values()];
    [confirmed] = all
      .flatMap((each) => (each.state === "up" && each.confirmed ? [each.confirmed] : []))
      .toSorted((a, b) => b.index - a.index);
    const witnessed = confirmed === undefined ? (await objects.lookUp(budget())).roster : undefined;
    stored = newestOf([...all.map(({ roster }) => roster), witnessed, stored]);
    // Voter 0 creates a store that doesn't exist.
    wanted = (confirmed ?? stored)?.seats.map(({ number }) => number) ?? [0];
    // The founder has responded, so it has enlisted those that were still empty a moment ago.
    if (round === 0 && stored?.index === 0 && statuses.size > 1) {
      for (const [number, { state }] of statuses) if (state === "empty") statuses.delete(number);
    }
  }
  if (stored === undefined || stored.jurisdiction !== objects.settings.jurisdiction) {
    const reasons = [...statuses.values()].flatMap((each) =>
      "reason" in each ? [each.reason] : [],
    );
    const status = stored === undefined ? "unavailable" : "failedPrecondition";
    throw new RpcError(status, [...new Set(reasons)].join("; "), { code: "unreachable" });
  }
  const members = confirmed?.seats ?? stored.seats.map((seat) => ({ ...seat, hasStarted: true }));
  const roster = confirmed === undefined ? stored : updated(stored, confirmed);
  ring.learn(roster);
  return {
    roster,
    seats: members.map((seat) => ({ ...seat, status: statuses.get(seat.number) ?? NOT_ASKED })),
    available: confirmed !== undefined,
  };
}

const NOT_ASKED: VoterStatus = {
  state: "unreachable",
  reason: "it joined during this request",
  roster: undefined,
};

async function statusAt(
  objects: StoreObjects,
  number: number,
  milliseconds: number,
): Promise<VoterStatus> {
  try {
    return await objects.call(objects.voter(number), { kind: "status" }, milliseconds);
  } catch (error) {
    return { state: "unreachable", reason: messageOf(error), roster: undefined };
  }
}

function updated(stored: Roster, { index, seats, nextNumber }: Confirmed): Roster {
  return {
    ...stored,
    index,
    nextNumber: nextNumber ?? Math.max(stored.nextNumber, ...seats.map(({ number }) => number + 1)),
    seats: seats.map(({ number, region, isLearner }) => ({ number, region, isLearner })),
  };
}

/** Whether the member can never take part again. An empty learner that has not started can still be enlisted. */
export function isLost({ status, isLearner, hasStarted }: SurveyedSeat): boolean {
  if (status.state === "empty") return isLearner !== true || hasStarted;
  return status.state === "lost";
}

/** Whether the member has applied everything that was committed when it was asked. */
export function isCurrent({ status }: SurveyedSeat): boolean {
  return status.state === "up" && status.confirmed !== undefined;
}

export function reportOf(objects: StoreObjects, found: Survey): VotersReport {
  const { cluster, settings } = objects;
  const { roster, seats, available } = found;
  const voters = seats.map((seat) => voterReportOf(cluster, seat));
  const isOverruled = settings.given.has("voters") && settings.voters !== roster.size;
  const overruled = `QUORATE_VOTERS is ${settings.voters}, but it applies only to a new store and this one has ${roster.size}: run "quorate voters set ${settings.voters}", or change the setting`;
  return {
    cluster,
    clusterId: roster.clusterId,
    jurisdiction: roster.jurisdiction,
    available,
    voters,
    problems: [...problemsOf(voters, found, cluster), ...damagesOf(found, cluster)],
    notes: [
      ...(isOverruled ? [overruled] : []),
      ...seats.flatMap((seat) => layoutNotes(cluster, seat)),
      ...appProblemsOf(found),
    ],
  };
}

/** Describes the damage that running voters have found in their storage. */
export function damagesOf({ seats }: Survey, cluster: string): string[] {
  return seats.flatMap(({ number, status }) => {
    if (status.state !== "up" || status.damage === undefined) return [];
    return [`voter ${voterLabel(cluster, number)}: ${status.damage}`];
  });
}

/** Describes the app's work that can't proceed. Every voter follows all of it, so one speaks for them. */
export function appProblemsOf({ seats }: Survey): readonly string[] {
  const status = seats.find(isCurrent)?.status;
  return status?.state === "up" ? (status.appProblems ?? []) : [];
}

/** Returns what a command needs to reach this store, and not the default one. */
function storeFlag(cluster: string): string {
  const store = parseStoreCluster(cluster)?.name;
  return store === undefined ? "" : ` --store=${store}`;
}

function layoutNotes(cluster: string, { number, status }: SurveyedSeat): string[] {
  if (status.state !== "up" || status.hasOlderLayout !== true) return [];
  const name = voterLabel(cluster, number);
  if (status.migratesAtBytes === undefined) {
    return [
      `voter ${name} is migrating to a storage layout that costs fewer rows: each write copies up to 1 MiB, and reads copy nothing`,
    ];
  }
  const megabytes = Math.floor(status.migratesAtBytes / 1e6);
  return [
    `voter ${name} keeps an older storage layout, which costs more rows, because it has no room to migrate: shrink the store to ${megabytes} MB, or run "quorate voters replace ${name}${storeFlag(cluster)}"`,
  ];
}

function voterReportOf(cluster: string, seat: SurveyedSeat): VoterReport {
  const { number, region, isLearner, status } = seat;
  const name = voterLabel(cluster, number);
  const leads = status.state === "up" && status.leads;
  const role = isLearner === true ? "learner" : leads ? "leader" : "follower";
  const common = {
    name,
    id: voterId(voterName(cluster, number)).toString(16),
    role,
    region,
  } as const;
  if (status.state === "empty" && !isLost(seat)) {
    return { ...common, state: "unreachable", reason: "it has not started yet" };
  }
  if (status.state !== "up") {
    return { ...common, state: isLost(seat) ? "lost" : "unreachable", reason: status.reason };
  }
  const reason = isCurrent(seat) ? undefined : "it could not confirm a read with a quorum";
  return { ...common, state: "up", appliedIndex: status.appliedIndex, reason };
}

function problemsOf(
  members: readonly VoterReport[],
  { roster, available }: Survey,
  cluster: string,
): string[] {
  const flag = storeFlag(cluster);
  const voters = members.filter(({ role }) => role !== "learner");
  const lost = voters.filter(({ state }) => state === "lost");
  if (lost.length >= voters.length / 2) {
    const names = lost.map(({ name }) => name).join(", ");
    return [
      `the store has lost the data of ${names}, and with it its quorum: restore a snapshot into a new ${flag === "" ? "QUORATE_CLUSTER" : "store"}`,
    ];
  }
  const problems = voters.flatMap(({ name, state, reason }) => {
    const replace = `run "quorate voters replace ${name}${flag}"`;
    if (state === "lost") return [`voter ${name} has lost its data: ${replace}`];
    if (reason === undefined || (state === "up" && !available)) return [];
    return [`voter ${name} is not taking part (${reason}): if that lasts, ${replace}`];
  });
  if (!available) problems.unshift("no quorum of the voters confirmed a read in time");
  if (members.length !== roster.size || voters.length !== roster.size) {
    const command = `"quorate voters set ${roster.size}${flag}"`;
    problems.push(
      `a change of the voters is unfinished: unless it is still running, run ${command}`,
    );
  }
  return problems;
}
