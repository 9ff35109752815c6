/** The cases of the reaction to a stall, and for each of its rules a mutant that a case must catch. */
import { readFileSync } from "node:fs";
import { transformSync } from "esbuild";
import { expect, test } from "vitest";
import * as rules from "../../../../shared/peer/stall/stall-rules.ts";
import type {
  OtherVoter,
  OwnDisk,
  StallReaction,
} from "../../../../shared/peer/stall/stall-rules.ts";

const SOURCE = readFileSync(
  new URL("../../../../shared/peer/stall/stall-rules.ts", import.meta.url),
  "utf8",
);
const HEALTHY: OwnDisk = {
  isLogStalled: false,
  isDatabaseStalled: false,
  blocksRequests: false,
  wasSlow: false,
  flushMilliseconds: 0,
  commitMilliseconds: 0,
};
const STALLED = { isLogStalled: true };
const HUNG = { isLogStalled: true, blocksRequests: true };
const HUNG_DATABASE = { isDatabaseStalled: true, blocksRequests: true };
const HALT = { milliseconds: 100, healthier: ["0"] };
const DOWN = { acknowledgeMilliseconds: Infinity, goodReports: 0 };

interface Case {
  readonly rule: string;
  readonly own: Partial<OwnDisk>;
  readonly others: readonly Partial<OtherVoter>[];
  readonly isVoter?: boolean;
  readonly halt?: rules.StallFacts["halt"];
  readonly expected: Partial<StallReaction>;
  readonly mutant: readonly [find: string, replace: string];
}

const CASES: readonly Case[] = [
  {
    rule: "a healthy leader stays",
    own: {},
    others: [{}, {}],
    expected: { successors: [] },
    mutant: ["!own.isLogStalled && !own.isDatabaseStalled", "false"],
  },
  {
    rule: "a stalled log hands over",
    own: STALLED,
    others: [{}, {}],
    expected: { successors: ["0", "1"] },
    mutant: ["!own.isLogStalled && ", ""],
  },
  {
    rule: "a stalled database hands over",
    own: HUNG_DATABASE,
    others: [{}, {}],
    expected: { successors: ["0", "1"] },
    mutant: [" && !own.isDatabaseStalled", ""],
  },
  {
    rule: "slow voters can't win",
    own: STALLED,
    others: [{}, { acknowledgeMilliseconds: 600 }],
    expected: { successors: [] },
    mutant: ["< limit", "< Infinity"],
  },
  {
    rule: "the leader's vote isn't counted on",
    own: STALLED,
    others: [{}, DOWN],
    expected: { successors: [] },
    mutant: ["prompt.length", "prompt.length + 1"],
  },
  {
    rule: "a voter that would decline isn't asked",
    own: STALLED,
    others: [{ declines: true }, {}],
    expected: { successors: ["1"] },
    mutant: ["!other.declines", "true"],
  },
  {
    rule: "a halted leader hands over to a healthier member",
    own: {},
    others: [{}, {}],
    halt: HALT,
    expected: { successors: ["0"] },
    mutant: ["halt.healthier.includes(id)", "true"],
  },
  {
    rule: "a halted leader's prompt vote counts",
    own: {},
    others: [{}],
    halt: HALT,
    expected: { successors: ["0"] },
    mutant: ["limit > own.flushMilliseconds", "false"],
  },
  {
    rule: "a halted leader stays while most votes are slow",
    own: { flushMilliseconds: 2500 },
    others: [{}, { declines: true }],
    halt: HALT,
    expected: { successors: [] },
    mutant: ["isMajority(votes, facts)", "true"],
  },
  {
    rule: "a long halt is worth a slow election",
    own: { flushMilliseconds: 2500 },
    others: [{}, DOWN],
    halt: { ...HALT, milliseconds: 8000 },
    expected: { successors: ["0"] },
    mutant: ["isOverdue ?", "false ?"],
  },
  {
    rule: "a disk that was slow declines",
    own: { wasSlow: true },
    others: [{}, {}],
    expected: { declinesLeadership: true },
    mutant: ["= own.wasSlow", "= false"],
  },
  {
    rule: "a member with slow flushes doesn't volunteer, but accepts an operator's transfer",
    own: { flushMilliseconds: 1200 },
    others: [{}, {}],
    expected: { volunteers: false, declinesLeadership: false },
    mutant: [" && !mayLose", ""],
  },
  {
    rule: "a member that declines says so",
    own: { wasSlow: true },
    others: [{}, {}],
    expected: { volunteers: false },
    mutant: ["!declinesLeadership && ", ""],
  },
  {
    rule: "a database that may hang doesn't volunteer",
    own: { commitMilliseconds: 1400 },
    others: [{}, {}],
    expected: { volunteers: false, declinesLeadership: false },
    mutant: [" && !mayHang", ""],
  },
  {
    rule: "clients stay while their requests can finish",
    own: STALLED,
    others: [{}, {}],
    expected: { shedsClients: false },
    mutant: ["own.blocksRequests && ", ""],
  },
  {
    rule: "clients leave a member that hangs alone",
    own: HUNG,
    others: [{}, {}],
    expected: { shedsClients: true },
    mutant: ["othersCanServe(facts),", "false,"],
  },
  {
    rule: "clients stay if no write can commit elsewhere",
    own: HUNG,
    others: [{}, DOWN],
    expected: { shedsClients: false },
    mutant: ["working + ownLog", "working + 1"],
  },
  {
    rule: "a working log counts for the quorum",
    own: HUNG_DATABASE,
    others: [{}],
    expected: { shedsClients: true },
    mutant: ["working + ownLog", "working"],
  },
  {
    rule: "a learner's log doesn't",
    own: HUNG_DATABASE,
    isVoter: false,
    others: [{}, DOWN, DOWN],
    expected: { shedsClients: false },
    mutant: ["facts.isVoter && ", ""],
  },
  {
    rule: "clients stay at a sole member",
    own: HUNG_DATABASE,
    others: [],
    expected: { shedsClients: false },
    mutant: ["working > 0 && ", ""],
  },
  {
    rule: "one good report isn't enough",
    own: HUNG,
    others: [{}, { goodReports: 1 }],
    expected: { shedsClients: false },
    mutant: [">= GOOD_REPORTS_MIN", "> 0"],
  },
];

test.for(CASES)("$rule", async ({ own, others, halt, isVoter = true, expected, mutant }) => {
  const facts = {
    electionMilliseconds: 1000,
    isVoter,
    halt,
    own: { ...HEALTHY, ...own },
    others: others.map((other, id) => ({
      id: String(id),
      acknowledgeMilliseconds: 100,
      declines: false,
      goodReports: 2,
      ...other,
    })),
  };
  expect(rules.reactToStall(facts)).toMatchObject(expected);
  const { code } = transformSync(SOURCE.replace(...mutant), { loader: "ts" });
  const mutated = (await import(`data:text/javascript;base64,${btoa(code)}`)) as typeof rules;
  expect(mutated.reactToStall(facts)).not.toMatchObject(expected);
});
