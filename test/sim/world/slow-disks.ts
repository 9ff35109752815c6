/**
 * Slow and hung disks, beside doing nothing. A seed draws a trouble for each of one to three voters. That
 * is played twice with the ordinary checkers: once as it is, and once with disks that hide their writes in
 * flight, so that no member reacts. The reaction must not be worse. Leases and TTLs expire in every run.
 */
import { EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import { Prng } from "../../../shared/base/prng.ts";
import { wholeRange } from "../../../shared/mvcc/types.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type { SimulationResult } from "../simulation.ts";
import { renew } from "../workloads/lease-clients.ts";
import type { Race, Stage } from "./races.ts";
import type { SimMember } from "./sim-cluster.ts";

/** A number is the milliseconds that each flush takes. */
type Trouble = number | "hung" | "hung database" | "down";

const TROUBLES: readonly Trouble[] = [0, 0, 150, 700, 1200, 2500, "hung", "hung database"];
/** Each names the leader's trouble first. The even seeds take these in turn, and the others draw theirs. */
const KNOWN_CASES: readonly (readonly Trouble[])[] = [
  [2500, 1200, 1200],
  ["hung", "hung", "hung"],
  ["hung"],
  ["hung", 0, 0],
  [0, "hung", 0],
  ["hung database", "hung database", "hung database"],
  ["hung", 0, "down"],
  ["hung database", 0],
  ["down", 2500, 2500],
  [2500, 650, 650],
  ["hung", "hung database", 0],
  ["down", 0, 2500],
  ["down", 0, 4000],
];
/** Seeds that cover each known case, and as many drawn ones. */
export const SLOW_DISK_SEEDS = 2 * KNOWN_CASES.length;

const TROUBLE_MILLISECONDS = 20_000;
const ROUND_MILLISECONDS = 1000;
/** The two runs differ in their timing, and a hand-over fails the requests in flight. */
const LOST_REQUESTS_MAX = 2;
/** The requests of later rounds aren't counted, because timing decides whether they end before the trouble. */
const COUNTED_ROUNDS = 14;
/** It is longer than the members' own timeout. */
const PATIENT = { timeoutMilliseconds: 9000 };
const RENEWED = { lease: 1n, ttlSeconds: 5 };
const ABANDONED = { lease: 2n, ttlSeconds: 3 };

interface Tally {
  puts: number;
  gets: number;
  elections: number;
  transfers: number;
  hasLeader: boolean;
  hasLostLease: boolean;
  /** The members that have refused a serializable read or ended a watch, by their place among the troubles. */
  readonly shedders: Set<number>;
}

export async function runSlowDisks(
  seed: number,
  run: (race: Race) => Promise<SimulationResult>,
): Promise<SimulationResult> {
  const troubles = troublesOf(seed);
  const play = async (reacts: boolean) => {
    let tally: Tally | undefined;
    const result = await run({
      cluster: {
        size: troubles.length,
        electionTicks: 10,
        compactLogEvery: 1000,
        hasBadDisks: true,
      },
      async play(stage, leader) {
        for (const { disk } of stage.cluster.members) if (!reacts) disk.hideWritesInFlight();
        tally = await endure(stage, [leader, ...stage.allExcept(leader)], troubles);
      },
    });
    return { result, tally };
  };
  const { result, tally } = await play(true);
  const passive = await play(false);
  const failure =
    result.failure ??
    passive.result.failure ??
    (tally && passive.tally ? violationOf(troubles, tally, passive.tally) : "a run has not ended");
  return { ...result, failure: failure && `with the disks [${troubles.join(", ")}]: ${failure}` };
}

function troublesOf(seed: number): readonly Trouble[] {
  if (seed % 2 === 0) return KNOWN_CASES[(seed / 2) % KNOWN_CASES.length] as readonly Trouble[];
  const prng = new Prng(seed);
  const troubles = Array.from({ length: prng.pick([1, 2, 3, 3, 3]) }, () => prng.pick(TROUBLES));
  // Only two working disks can replace a leader that crashes.
  const canFailOver = troubles.length === 3 && troubles.slice(1).every(works);
  if (canFailOver && prng.chance(0.4)) return troubles.with(0, "down");
  return troubles.length === 3 && prng.chance(0.25) ? troubles.with(2, "down") : troubles;
}

function violationOf(
  troubles: readonly Trouble[],
  tally: Tally,
  passive: Tally,
): string | undefined {
  const [leader, ...followers] = troubles;
  if (!tally.hasLeader) return "expected a leader";
  // The survivors may split their votes, and no client can renew until they have a leader.
  if (leader === "down") return tally.elections > 3 ? `${tally.elections} elections` : undefined;

  const isStalled = typeof leader === "string" || leader === 2500;
  const logsAreQuick = followers.every((each) => [0, 150, "hung database"].includes(each));
  const hasBetter = isStalled && followers.length === 2 && logsAreQuick && followers.some(works);
  if (tally.transfers > Number(hasBetter)) return `${tally.transfers} useless transfers`;
  if (tally.elections > tally.transfers) return `${tally.elections} elections`;
  if (hasBetter && tally.elections === 0) return "expected another leader";
  if (tally.hasLostLease) return "a renewed lease has expired";

  const logs = troubles.filter((each) => works(each) || each === "hung database").length;
  for (const [place, trouble] of troubles.entries()) {
    const isHung = trouble === "hung" || trouble === "hung database";
    const mayShed = isHung && troubles.some(works) && logs > troubles.length / 2;
    const mustShed = mayShed && troubles.toSpliced(place, 1).every(works);
    if (!mayShed && tally.shedders.has(place))
      return "a member sheds clients that have no better one";
    if (mustShed && !tally.shedders.has(place)) return "expected a refusal";
  }
  for (const kind of ["puts", "gets"] as const) {
    if (tally[kind] < passive[kind] - LOST_REQUESTS_MAX) {
      return `${tally[kind]} ${kind} succeed, and ${passive[kind]} without a reaction`;
    }
  }
  return undefined;
}

function works(trouble: Trouble): boolean {
  return typeof trouble === "number";
}

async function endure(
  stage: Stage,
  members: readonly SimMember[],
  troubles: readonly Trouble[],
): Promise<Tally> {
  const { cluster, clients } = stage;
  const tally: Tally = {
    puts: 0,
    gets: 0,
    elections: 0,
    transfers: 0,
    hasLeader: false,
    hasLostLease: false,
    shedders: new Set(),
  };
  for (const { lease, ttlSeconds } of [RENEWED, ABANDONED]) {
    await clients.ask(members[0] as SimMember, { kind: "grant", lease }, { ttlSeconds });
  }
  const statuses = () => members.flatMap(({ peer }) => peer?.raftStatus() ?? []);
  const newestTerm = (): number => Math.max(...statuses().map(({ term }) => term));
  const term = newestTerm();
  const transfers = new Set<string>();
  cluster.sent = ({ type, from, to }) => {
    if (type === "timeoutNow") transfers.add(`${from}>${to}`);
  };
  for (const [place, trouble] of troubles.entries())
    inflict(stage, members[place] as SimMember, trouble);
  const running = members.filter(({ peer }) => peer !== undefined);
  const shed = (member: SimMember): void => void tally.shedders.add(members.indexOf(member));
  for (const member of running) {
    member.peer?.services.watch.open({ send: () => true, end: () => shed(member) }, OWN_CALL);
  }

  /** Like a client, it goes on to the next member after a failure. Returns whether a success counts. */
  const succeeds = async (
    round: number,
    ask: (member: SimMember) => Promise<{ outcome: unknown }>,
  ) => {
    for (const attempt of running.keys()) {
      const { outcome } = await ask(running[(round + attempt) % running.length] as SimMember);
      if (typeof outcome === "object") return round < COUNTED_ROUNDS;
    }
    return false;
  };
  let writes = 0;
  const put = (member: SimMember) => {
    writes += 1;
    return clients.ask(member, { kind: "put", key: "a", value: `s${writes}`, lease: 0n }, PATIENT);
  };
  const get = (member: SimMember) =>
    clients.ask(
      member,
      {
        kind: "range",
        key: "a",
        end: undefined,
        serializable: false,
        atRevision: 0,
      },
      PATIENT,
    );
  for (let round = 0; round < TROUBLE_MILLISECONDS / ROUND_MILLISECONDS; round += 1) {
    stage.spawn(1, async () => {
      if (await succeeds(round, put)) tally.puts += 1;
    });
    stage.spawn(1, async () => {
      if (await succeeds(round, get)) tally.gets += 1;
    });
    stage.spawn(1, async () => {
      await renew(cluster, running[round % running.length] as SimMember, RENEWED.lease);
    });
    for (const member of running) {
      const query = wholeRange(utf8("a"), EMPTY);
      member.peer?.services.kv
        .range(query, { serializable: true }, OWN_CALL)
        .catch(() => shed(member));
    }
    await stage.sleep(ROUND_MILLISECONDS, ROUND_MILLISECONDS);
  }
  const during = {
    ...tally,
    elections: newestTerm() - term,
    transfers: transfers.size,
    hasLeader: statuses().some(({ role }) => role === "leader"),
    shedders: new Set(tally.shedders),
  };
  const ttlSeconds = await renew(cluster, running[0] as SimMember, RENEWED.lease);
  for (const { disk } of members) disk.repair();
  await stage.sleep(ROUND_MILLISECONDS, ROUND_MILLISECONDS);
  return { ...during, hasLostLease: ttlSeconds !== RENEWED.ttlSeconds };
}

/** The trouble lasts until the disk is repaired. */
function inflict({ cluster }: Stage, member: SimMember, trouble: Trouble): void {
  if (trouble === "down") cluster.crash(member);
  else if (typeof trouble === "number") member.disk.addedMilliseconds = trouble;
  else member.disk.hang(2 * TROUBLE_MILLISECONDS, trouble === "hung" ? "all" : "database");
}
