/** The steps of a membership change, from every small membership toward every goal. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { VoterStatus } from "../../../../../worker/cluster/voter-control.ts";
import { planStep, type Goal, type Step } from "../../../../../worker/api/voters/plan.ts";
import type { SurveyedSeat } from "../../../../../worker/api/voters/survey.ts";

type State = "up" | "lost" | "unreachable";

function seatOf(number: number, state: State, more: Partial<SurveyedSeat> = {}): SurveyedSeat {
  const up = { leads: false, appliedIndex: 1, revision: 1, raftTerm: 1, alarms: [] };
  const status: VoterStatus =
    state === "up"
      ? { state, roster: undefined, ...up, confirmed: { index: 1, seats: [] } }
      : { state, roster: undefined, reason: "" };
  return { number, hasStarted: true, status, ...more };
}

function plan(seats: readonly SurveyedSeat[], goal: Partial<Goal>, nextNumber = 3): Step {
  const roster = { clusterId: "1", index: 1, size: 3, nextNumber, seats };
  return planStep(
    { roster, seats, available: true },
    { count: 3, replace: [], regions: ["weur"], ...goal },
  );
}

const hasQuorum = (seats: readonly SurveyedSeat[]): boolean => {
  const voters = seats.filter(({ isLearner }) => isLearner !== true);
  return voters.filter(({ status }) => status.state === "up").length > voters.length / 2;
};

test("every step keeps a quorum, and the steps reach the goal unless a voter that stays is down", async () => {
  const state = fc.constantFrom<State>("up", "up", "lost", "unreachable");
  const voter = fc.record({ state, isReplaced: fc.boolean() });
  const counts = fc.integer({ min: 1, max: 7 });
  await fc.assert(
    fc.property(fc.array(voter, { minLength: 1, maxLength: 7 }), counts, (voters, count) => {
      let seats = voters.map((each, number) => seatOf(number, each.state));
      fc.pre(hasQuorum(seats));
      const replace = voters.flatMap(({ isReplaced }, number) => (isReplaced ? [number] : []));
      let nextNumber = voters.length;
      let step = plan(seats, { count, replace }, nextNumber);
      for (let taken = 0; "seat" in step && taken < 40; taken += 1) {
        const { number } = step.seat;
        seats = seats.filter((seat) => seat.number !== number);
        if (step.kind !== "remove")
          seats.push(seatOf(number, "up", { isLearner: step.kind === "add" }));
        nextNumber = Math.max(nextNumber, number + 1);
        expect(hasQuorum(seats)).toBe(true);
        step = plan(seats, { count, replace }, nextNumber);
      }
      if (step.kind === "blocked") {
        expect(voters.some((each) => each.state === "unreachable" && !each.isReplaced)).toBe(true);
        return;
      }
      expect([step.kind, seats.length]).toEqual(["done", count]);
      const gone = seats.filter(
        ({ number, status }) => replace.includes(number) || status.state === "lost",
      );
      expect(gone).toEqual([]);
    }),
    { numRuns: 1000 },
  );
});

test("a learner is waited for until it has caught up, and removed if it is lost", () => {
  const voter = seatOf(0, "up");
  const learner = (state: State, hasStarted = true): SurveyedSeat =>
    seatOf(3, state, { isLearner: true, hasStarted });
  expect(plan([voter, learner("up", false)], {}).kind).toBe("wait");
  expect(plan([voter, learner("unreachable")], {}).kind).toBe("wait");
  expect(plan([voter, learner("up")], {}).kind).toBe("promote");
  expect(plan([voter, learner("lost")], {})).toMatchObject({ kind: "remove", seat: { number: 3 } });
});

test("a replacement goes to the region that the lost voter leaves empty", () => {
  const regions = ["enam", "wnam", "weur"];
  const seats = regions.map((region, number) =>
    seatOf(number, number === 1 ? "lost" : "up", { region }),
  );
  expect(plan(seats, { regions })).toEqual({ kind: "add", seat: { number: 3, region: "wnam" } });
});
