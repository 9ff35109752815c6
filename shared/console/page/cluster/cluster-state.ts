/** One sample of the cluster's state, and the findings about its health that follow from it. */
import type { VotersReport } from "../../../api/voters.ts";
import type { Member, Status } from "../../../sdk/client/index.ts";
import { formatCount, formatDuration, formatId, formatPercent } from "../ui/format.ts";
import type { Scrape } from "./scrape.ts";

export interface Progress {
  /** Log entries that each member lacks, by its id in hexadecimal. */
  readonly lag: Readonly<Record<string, number>>;
  /** The number of ranges that replicas read under a read lease. */
  readonly readLeases: number;
  readonly writesHeldBack: number;
  /**
   * Read leases revoked for a write, and those whose holders didn't respond. An older leader omits
   * both.
   */
  readonly readLeasesRevoked?: number;
  readonly readLeasesUnanswered?: number;
}

export interface ClusterState {
  readonly status: Status;
  /** Undefined if the user may not list them. */
  readonly members: readonly Member[] | undefined;
  /** Undefined if the leader is unreachable. */
  readonly progress: Progress | undefined;
  /** At a member only its own; at an edge those of all members that responded. */
  readonly scrapes: readonly Scrape[];
}

export interface MemberRow {
  readonly id: string;
  readonly name: string;
  readonly role: "leader" | "follower" | "learner";
  readonly state: "up" | "unreachable" | "lost" | "unknown";
  /** Why the member is not up. */
  readonly reason: string | undefined;
  readonly lag: number | undefined;
  readonly region: string | undefined;
  readonly clientUrls: readonly string[];
}

/** Joins what the member list, the leader, the metrics and a serverless store's report say. */
export function memberRows(cluster: ClusterState, report: VotersReport | undefined): MemberRow[] {
  const { status, members = [], progress, scrapes } = cluster;
  const rows = members.map(({ id: number, name, isLearner, clientUrls }): MemberRow => {
    const id = formatId(number);
    const voter = report?.voters.find((each) => each.id === id);
    const seen = scrapes.map(({ member, connections }) => member === id || connections.get(id));
    const state = seen.includes(true) ? "up" : seen.includes(false) ? "unreachable" : "unknown";
    return {
      id,
      name: name || "not started",
      role: number === status.leader ? "leader" : isLearner ? "learner" : "follower",
      state: voter?.state ?? state,
      reason: voter?.reason,
      lag: progress?.lag[id],
      region: voter?.region,
      clientUrls,
    };
  });
  return rows.sort((one, other) => one.name.localeCompare(other.name, "en", { numeric: true }));
}

/** Returns undefined without a backup. */
export function backupLagSeconds({ scrapes }: ClusterState): number | undefined {
  const lags = scrapes.flatMap((scrape) => scrape.backupLagSeconds ?? []);
  return lags.length === 0 ? undefined : Math.max(...lags);
}

export interface Finding {
  /** "bad" means that requests fail now, and "warn" that they may soon. */
  readonly tone: "bad" | "warn";
  readonly text: string;
  /** The view with the details. */
  readonly href?: string;
}

/** From this share on, a quota counts as almost full. */
export const ALMOST_FULL = 0.8;
/** A healthy follower of a busy leader lacks fewer entries. */
const LAG_ENTRIES_MAX = 5000;
/** A healthy backup uploads within 10 seconds; this leaves time for a few retries. */
export const BACKUP_LAG_SECONDS_MAX = 60;

/** Lists what an operator has to act on, worst first. An empty list means healthy. */
export function findProblems(cluster: ClusterState, report: VotersReport | undefined): Finding[] {
  const { status } = cluster;
  const findings: Finding[] = [];
  const add = (tone: Finding["tone"], text: string): number => findings.push({ tone, text });
  if (status.leader === 0n) {
    add("bad", "The cluster has no leader. Bring a majority of its members back.");
  }
  for (const error of status.errors) {
    if (error.includes("NOSPACE")) {
      add(
        "bad",
        "The store is full and refuses writes. Delete keys, compact, and disarm the alarm.",
      );
    } else if (error.startsWith("storage: ")) {
      add("warn", `The member that serves this page reports on its ${error}`);
    } else if (!error.endsWith("no leader")) add("bad", `An alarm is raised: ${error}`);
  }
  for (const text of report?.problems ?? []) add(report?.available === true ? "warn" : "bad", text);
  for (const { id, name, state, lag = 0 } of memberRows(cluster, report)) {
    const storage = cluster.scrapes.find(({ member }) => member === id)?.storage;
    if (storage === "refilling") {
      const progress = lag > 0 ? ` It lacks ${formatCount(lag)} log entries.` : "";
      add("warn", `Member ${name} had damaged storage, and refills from the others.${progress}`);
    } else if (storage === "unrepairable") {
      add("bad", `Member ${name} has damaged storage, and no intact member to refill from.`);
    } else if (storage === "stalled") {
      add("warn", `A disk write of member ${name} hangs. Check its disk.`);
    } else if (state === "up" && lag > LAG_ENTRIES_MAX) {
      add("warn", `Member ${name} is ${formatCount(lag)} log entries behind the leader.`);
    } else if (state === "unreachable" && report === undefined) {
      add("warn", `Member ${name} is unreachable. Check its process and its network.`);
    }
  }
  const share = status.dbSizeInUse / status.dbSizeQuota;
  if (share >= ALMOST_FULL) {
    add("warn", `The store uses ${formatPercent(share)} of its quota. Compact, or delete keys.`);
  }
  const lag = backupLagSeconds(cluster) ?? 0;
  if (lag > BACKUP_LAG_SECONDS_MAX) {
    add("warn", `The backup is ${formatDuration(lag)} behind. The leader's log says why.`);
  }
  return findings;
}
