/** Carries out the operator's actions on a serverless store: changing its voters, and erasing it. */
import { RpcError } from "../../../shared/api/errors.ts";
import type { VotersProgress } from "../../../shared/api/voters.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { pause } from "../../../shared/base/time/timers.ts";
import { voterLabel, WITNESSES, type Roster } from "../../cluster/roster.ts";
import {
  acrossRestart,
  failuresOf,
  witnessesAnd,
  type StoreObjects,
} from "../../upstream/voters/store-objects.ts";
import type { MemberChange } from "../../cluster/voter-control.ts";
import { HttpError } from "../../http/problem.ts";
import { planStep, type Goal } from "./plan.ts";
import { isCurrent, isLost, reportOf, survey, type Survey } from "./survey.ts";
import type { VoterRing } from "../../upstream/voters/voter-ring.ts";

/** One request stops starting steps after this time or this many rounds; the platform limits its calls. */
const REQUEST_MILLISECONDS = 3000;
const ROUNDS_MAX = 16;
const PAUSE_MILLISECONDS = 100;
/** The deadline of one step, which may include an election, and of deleting one object's data. */
const STEP_MILLISECONDS = 15_000;
/** How many of the latest former voters are told again, at the end of a change, that they were removed. */
const FORMER_VOTERS_MAX = 32;

/** A goal whose count defaults to the store's. */
export type RequestedGoal = Omit<Goal, "count"> & { readonly count: number | undefined };

/** Takes steps toward the goal for a few seconds. Throws `HttpError` if the goal can't be reached. */
export async function changeVoters(ring: VoterRing, goal: RequestedGoal): Promise<VotersProgress> {
  const deadline = Date.now() + REQUEST_MILLISECONDS;
  const steps: string[] = [];
  let waiting: string | undefined;
  for (let round = 0; round < ROUNDS_MAX && Date.now() < deadline; round += 1) {
    try {
      const step = await takeStep(ring, goal);
      if (step === undefined) return { done: true, steps };
      steps.push(step);
      waiting = undefined;
    } catch (error) {
      const isRefusal = error instanceof RpcError && error.status === "failedPrecondition";
      if (isRefusal || error instanceof HttpError) throw error;
      // The step may have happened or not. The next survey shows which.
      waiting = messageOf(error);
      await pause(PAUSE_MILLISECONDS);
    }
  }
  return { done: false, steps, waiting };
}

/** Returns what it did, or undefined if the goal is reached. Throws what it has to wait for. */
async function takeStep(ring: VoterRing, requested: RequestedGoal): Promise<string | undefined> {
  const { objects } = ring;
  const found = await survey(ring);
  const goal = { ...requested, count: requested.count ?? found.roster.size };
  checkGoal(objects, found, goal);
  const leader = found.seats.find(
    (seat) => isCurrent(seat) && seat.status.state === "up" && seat.status.leads,
  );
  if (leader === undefined) throw new Error("the voters have no leader");
  const step = planStep(found, goal);
  await publish(objects, found, { size: goal.count, isFinal: step.kind === "done" });
  const nameOf = ({ number }: { number: number }): string => voterLabel(objects.cluster, number);
  if (step.kind === "done") return undefined;
  if (step.kind === "wait") throw new Error(`${nameOf(step.seat)} is catching up`);
  if (step.kind === "blocked") {
    const names = step.down.map(nameOf).join(", ");
    throw new Error(`the next step would cost the quorum while ${names} is not taking part`);
  }
  const { number, region } = step.seat;
  // The first call creates the object, so it must be one with the right location hint.
  if (step.kind === "add")
    await objects.call({ ...objects.voter(number), region }, { kind: "roster" });
  const change = { kind: step.kind, seat: { number, region } };
  const call = { kind: "change", change, expected: found.roster.seats } as const;
  await objects.call(objects.voter(leader.number), call, STEP_MILLISECONDS);
  return describe(change, nameOf(step.seat));
}

function checkGoal(objects: StoreObjects, found: Survey, goal: Goal): void {
  const unknown = goal.replace.find((number) => number >= found.roster.nextNumber);
  if (unknown !== undefined) {
    const name = voterLabel(objects.cluster, unknown);
    throw new HttpError(404, `the store has no voter ${name}: see "quorate voters list"`);
  }
  const voters = found.seats.filter(({ isLearner }) => isLearner !== true);
  if (voters.filter(isLost).length >= voters.length / 2) {
    throw new HttpError(409, reportOf(objects, found).problems.join("; "));
  }
}

/** Stores the confirmed roster at the witnesses and members, and enlists a learner that has not started. */
async function publish(
  objects: StoreObjects,
  { roster: confirmed, seats }: Survey,
  { size, isFinal }: { readonly size: number; readonly isFinal: boolean },
): Promise<void> {
  // Another edge's clock may be ahead of this one's.
  const sizedAt = Math.max(Date.now(), (confirmed.sizedAt ?? 0) + 1);
  const roster = { ...confirmed, size, sizedAt };
  const former = isFinal ? numbersOf(roster).slice(-FORMER_VOTERS_MAX) : [];
  const numbers = new Set([...seats.map(({ number }) => number), ...former]);
  const newcomer = seats.find(({ isLearner, hasStarted }) => isLearner === true && !hasStarted);
  const isNamed = objects.named !== undefined;
  if (isNamed && (await objects.checkIn({ roster })) === undefined) {
    throw new HttpError(404, "the store was deleted");
  }
  const targets = isNamed
    ? [...numbers].map((number) => objects.voter(number))
    : witnessesAnd(roster, [...numbers]);
  const results = await Promise.allSettled(
    targets.map((target) => objects.publish(target, roster, target.number === newcomer?.number)),
  );
  const failures = isNamed ? [] : failuresOf(results.slice(0, WITNESSES.length));
  if (failures.length > WITNESSES.length / 2) {
    throw new Error(`too few witnesses stored the roster: ${failures.join("; ")}`);
  }
}

function describe({ kind, seat: { region } }: MemberChange, name: string): string {
  if (kind === "add")
    return `added ${name} as a learner${region === undefined ? "" : ` in ${region}`}`;
  if (kind === "promote") return `promoted ${name} to a voter`;
  return kind === "remove" ? `removed ${name}` : `moved the leadership to ${name}`;
}

/** The numbers of all voters that the store has ever had. */
function numbersOf({ nextNumber }: Roster): number[] {
  return Array.from({ length: nextNumber }, (_, number) => number);
}

/**
 * Deletes the data of a store that is not in use, and returns the names of its voters. The witnesses are
 * last, so that a repeated request still finds what an interrupted one left.
 */
export async function eraseStore(objects: StoreObjects): Promise<string[]> {
  const { roster, failures } = await objects.lookUp();
  if (failures.length > 0) throw unfinished(failures);
  if (roster === undefined) throw new HttpError(404, `there is no store "${objects.cluster}"`);
  const targets = witnessesAnd(roster, numbersOf(roster));
  for (const round of [targets.slice(WITNESSES.length), targets.slice(0, WITNESSES.length)]) {
    const erased = round.map((target) =>
      acrossRestart(() => objects.call(target, { kind: "erase" }, STEP_MILLISECONDS)),
    );
    const refused = failuresOf(await Promise.allSettled(erased));
    if (refused.length > 0) throw unfinished(refused);
  }
  return roster.seats.map(({ number }) => voterLabel(objects.cluster, number));
}

function unfinished(failures: readonly string[]): RpcError {
  return new RpcError(
    "unavailable",
    `the store is not erased yet, so repeat the request: ${failures.join("; ")}`,
    { code: "storeNotReady" },
  );
}
