/** The checks of `doctor`: pure functions from what the members reported to findings with advice. */
import { errorText } from "../../../../shared/api/errors.ts";
import type { VotersReport } from "../../../../shared/api/voters.ts";
import type { MemberMetrics } from "../../../network/client/member-metrics.ts";
import { ALARMS } from "../../../network/client/messages.ts";
import type { ReplyOf } from "../../../network/client/messages.ts";
import type { ListedQuota } from "../../../network/client/quota-usage.ts";
import { durationText, quote } from "../../output/go-text.ts";
import { sizeText } from "../../output/show.ts";
import { STORAGE_PROBLEM } from "../../../../shared/peer/repair/storage-state.ts";
import { verdictOf } from "../../../../shared/peer/service/maintenance/hash-verdict.ts";
import { PREVIOUS_RELEASE, SINCE } from "../../../../shared/wire/versions.ts";

export interface Finding {
  readonly level: "ok" | "warning" | "problem";
  readonly text: string;
  readonly advice?: string;
}

export interface MemberReport {
  readonly endpoint: string;
  readonly status?: ReplyOf<"status">;
  /** The latency of the status request. */
  readonly milliseconds?: number;
  /** Why there is no status. */
  readonly problem?: string;
  /** The reason that `/health` gives, if there is no status. */
  readonly health?: string | undefined;
  readonly metrics?: MemberMetrics | undefined;
  /** Quorate's version; undefined for etcd. */
  readonly release?: string | undefined;
  /** Absent if there is no other voter to compare with. */
  readonly hash?: ReplyOf<"hashKv"> | { readonly problem: string };
  /** It has applied nothing from its status until after its hash, so the whole report describes one index. */
  readonly isAtRest?: boolean;
}

export interface ClusterReport {
  /** Why an edge can't use some of its listed members. Each text includes its advice. */
  readonly edgeProblems?: readonly string[];
  /** Advice names only what exists in this mode. "edge" is an edge whose store isn't known to be serverless. */
  readonly mode: "members" | "edge" | "serverless";
  readonly members: ReplyOf<"memberList">["members"];
  readonly alarms: ReplyOf<"alarm">["alarms"];
  /** Why the cluster as a whole doesn't respond. */
  readonly problem?: string;
  readonly reports: readonly MemberReport[];
  /** The edge's report on a serverless store. */
  readonly voters?: VotersReport | undefined;
  /** The quotas per prefix, if they could be read. */
  readonly quotas?: readonly ListedQuota[];
  readonly now: Date;
}

/** Half of what the clocks of a lease's holder and of the cluster may differ by without harm. */
const CLOCK_MILLISECONDS_MAX = 1000;
/** etcd's own advice for the 99th percentile of fsync. */
const SYNC_SECONDS_MAX = 0.016;
const SYNC_SHARE = 0.99;
const QUOTA_SHARE_MAX = 0.8;
const FULL_PREFIXES_SHOWN = 10;
const OPEN_FILES_SHARE_MAX = 0.8;
const DISK_SHARE_MAX = 0.9;
/** The write-ahead log allocates whole segments, so a member stops before its disk is quite full. */
const DISK_FREE_BYTES_MIN = 256 * 1024 * 1024;
const CERTIFICATE_DAYS_MIN = 30;
const DAY_MILLISECONDS = 86_400_000;
/** A lag of more log entries than this isn't a moment's delay. */
const LAG_ENTRIES_MAX = 5000n;
/** A backup promises 10 s. The rest allows for an election or a retry. */
const BACKUP_LAG_SECONDS_MAX = 30;
const SLOW_RESPONSE_MILLISECONDS = 500;

const PREVIOUS = `Quorate ${PREVIOUS_RELEASE.name}`;
const DISASTERS = "docs/operate/disasters.md";
const NO_MAJORITY_ADVICE = `No hash has a majority, so delete nothing. Start the members that are down, or see ${DISASTERS}.`;

export function findingsOf(cluster: ClusterReport): Finding[] {
  const absent = absentStore(cluster);
  if (absent !== undefined) return [absent];
  return [
    edgeFindings,
    voterFindings,
    reachability,
    storage,
    leadership,
    membership,
    hashes,
    comparisons,
    checksums,
    versions,
    rollback,
    clocks,
    diskLatency,
    diskSpace,
    openFiles,
    quota,
    uncompactedHistory,
    prefixQuotas,
    alarmFindings,
    readLeases,
    billedRows,
    backup,
    certificates,
    unenforcedSecret,
  ].flatMap((check) => check(cluster));
}

const ok = (text: string): Finding => ({ level: "ok", text });
const percent = (share: number): string => `${Math.ceil(share * 100)}%`;

/** Returns one finding for each item, or the text `healthy` if there is none. */
function orOk<Item>(
  items: readonly Item[],
  finding: (item: Item) => Finding,
  healthy: string,
): Finding[] {
  return items.length === 0 ? [ok(healthy)] : items.map(finding);
}

/** A named store that doesn't exist has no voters, so no other check applies to it. */
function absentStore({ reports }: ClusterReport): Finding | undefined {
  for (const { problem = "" } of reports) {
    const [text, name] = /^the store "([^"]+)" (?:doesn't exist|was deleted)/.exec(problem) ?? [];
    if (text === undefined) continue;
    const advice = `Check the name with \`quorate stores list\`, or run \`quorate stores create ${name}\`.`;
    return { level: "problem", text, advice };
  }
  return undefined;
}

function edgeFindings({ edgeProblems = [] }: ClusterReport): Finding[] {
  return edgeProblems.map((problem) => ({ level: "problem", text: `at the edge, ${problem}` }));
}

const responding = ({ reports }: ClusterReport) =>
  reports.flatMap(({ status, milliseconds = 0, ...rest }) =>
    status === undefined ? [] : [{ ...rest, status, milliseconds }],
  );

/** The advice if the server did respond, but refused this caller. */
function accessAdvice({ mode }: ClusterReport, problem = ""): string | undefined {
  const refusals = ["userEmpty", "permissionDenied", "authFailed", "invalidAuthToken"] as const;
  const isRefused = refusals.some((code) => problem.includes(errorText(code)));
  if (mode === "members") {
    if (problem.includes("QUORATE_SECRET")) return "Pass the members' secret with --token.";
    return isRefused ? "Sign in with --user=NAME, as a user that has the role root." : undefined;
  }
  if (!isRefused && !/secret|token/.test(problem)) return undefined;
  return "Pass the edge's secret with --token. If authentication is enabled, the edge's user needs the role root.";
}

const VOTERS_ADVICE =
  "`quorate voters list` shows the state of each voter, and the Worker's log says why.";

function unreachableAdvice(cluster: ClusterReport, problem = ""): string {
  const { mode, members } = cluster;
  if (mode === "serverless") return VOTERS_ADVICE;
  if (mode === "edge") {
    return members.length === 0
      ? "Check the URL of --edge, and the Worker's log."
      : "Start the member if it is down. If it runs, check that the edge's QUORATE_PEERS lists it.";
  }
  return /certificate/i.test(problem)
    ? "Renew or correct the member's --cert-file, which it reloads without a restart, or this command's --cacert, --cert and --key."
    : `Start the member if it is down. If it runs, check its --advertise-client-urls and the network.${releaseAdvice(cluster)}`;
}

/** Each of the edge's sentences includes its remedy. */
function voterFindings({ voters }: ClusterReport): Finding[] {
  if (voters === undefined) return [];
  return [
    ...orOk(voters.problems, (text) => ({ level: "problem", text }), "every voter confirms a read"),
    ...voters.notes.map((text): Finding => ({ level: "warning", text })),
  ];
}

function reachability(cluster: ClusterReport): Finding[] {
  const all = responding(cluster);
  const slowest = Math.max(0, ...all.map(({ milliseconds }) => milliseconds));
  // Through an edge, the time is mostly network latency, and waking a member that hibernates.
  const slow = all.filter(
    ({ milliseconds }) => cluster.mode === "members" && milliseconds > SLOW_RESPONSE_MILLISECONDS,
  );
  return [
    ...orOk(
      cluster.reports.filter(
        (each) => each.status === undefined && storageProblem(each) === undefined,
      ),
      ({ endpoint, problem }) => ({
        level: "problem",
        text: `${endpoint} doesn't respond: ${problem}`,
        advice: accessAdvice(cluster, problem) ?? unreachableAdvice(cluster, problem),
      }),
      cluster.mode === "edge" && cluster.members.length === 0
        ? "the edge responds"
        : `${all.length} of ${cluster.reports.length} members respond, the slowest in ${Math.ceil(slowest)} ms`,
    ),
    ...slow.map(({ endpoint, milliseconds }): Finding => ({
      level: "warning",
      text: `${endpoint} took ${Math.ceil(milliseconds)} ms to respond`,
      advice: "Check its load and the network.",
    })),
  ];
}

/** Whether two processes run under one member id. Equal flags give equal ids to separate clusters. */
export function areTwins(one: MemberReport, other: MemberReport): boolean {
  // Behind a load balancer, the status may be another member's than the metrics.
  const [a, b] = [one, other].map(({ metrics }) => ({
    id: metrics?.samples("etcd_server_id")[0]?.labels["server_id"],
    start: metrics?.sum("process_start_time_seconds"),
  }));
  if (a?.id === undefined || a.start === undefined || b?.start === undefined) return false;
  return a.id === b.id && a.start !== b.start;
}

const SEPARATE_ADVICE =
  "They were bootstrapped separately, by a restore or with different flags. " +
  "Decide whose data to keep, and replace the other members.";

function twinsFinding({ reports }: ClusterReport): Finding | undefined {
  const twins = reports.filter((one) => reports.some((other) => areTwins(one, other)));
  if (twins.length === 0) return undefined;
  const list = twins.map(({ endpoint }) => endpoint).join(", ");
  return {
    level: "problem",
    text: `separate processes have the same member id, so they aren't one cluster: ${list}`,
    advice: SEPARATE_ADVICE,
  };
}

/** Members of different clusters can't share a leader or a log. */
function differentClusters(cluster: ClusterReport): Finding | undefined {
  const members = responding(cluster).map(({ endpoint, status }) => {
    return { endpoint, id: status.header?.cluster_id.toString(16) };
  });
  if (new Set(members.map(({ id }) => id)).size <= 1) return twinsFinding(cluster);
  const list = members.map(({ endpoint, id }) => `${endpoint} to ${id}`).join(", ");
  return {
    level: "problem",
    text: `the members belong to different clusters: ${list}`,
    advice: SEPARATE_ADVICE,
  };
}

function quorumAdvice({ mode, members }: ClusterReport): string {
  if (mode === "serverless") return VOTERS_ADVICE;
  if (mode === "edge" && members.length === 0)
    return "The edge's /healthz says whether it reaches its store.";
  return "A majority of the voters must run and reach each other on their peer URLs. Their logs say why they don't.";
}

function leadership(cluster: ClusterReport): Finding[] {
  const split = differentClusters(cluster);
  if (split !== undefined) return [split];
  const { problem, mode } = cluster;
  if (problem !== undefined) {
    const advice = accessAdvice(cluster, problem) ?? quorumAdvice(cluster);
    return [{ level: "problem", text: `the cluster doesn't respond: ${problem}`, advice }];
  }
  const all = responding(cluster);
  if (all.length === 0) return [];
  const newest = all.reduce((most, { status }) => {
    return status.raftAppliedIndex > most ? status.raftAppliedIndex : most;
  }, 0n);
  const findings = orOk(
    all.filter(
      ({ status }) => newest - status.raftAppliedIndex > LAG_ENTRIES_MAX && !status.isLearner,
    ),
    ({ endpoint, status }) => ({
      level: "warning",
      text: `${endpoint} is ${newest - status.raftAppliedIndex} log entries behind`,
      advice:
        mode === "serverless"
          ? VOTERS_ADVICE
          : "Its disk, CPU or network is slower than the others'.",
    }),
    "all members keep up with the log",
  );
  const leaders = new Set(all.map(({ status }) => status.leader));
  if (leaders.size === 1 && !leaders.has(0n)) return findings;
  const text = leaders.has(0n) ? "a member has no leader" : "members follow different leaders";
  const advice = `Run this again: an election takes seconds. If it stays: ${mode === "serverless" ? VOTERS_ADVICE : "check the members' logs and the peer network."}`;
  return [{ level: "problem", text, advice }, ...findings];
}

function membership({ members, mode }: ClusterReport): Finding[] {
  if (members.length === 0) return [];
  const voters = members.filter(({ isLearner }) => !isLearner).length;
  const count = voters === 1 ? "1 member votes" : `${voters} members vote`;
  // The platform replicates a Durable Object's storage, so one voter is a sound setup.
  if (mode === "serverless") return [ok(count)];
  const unstarted = members.filter(({ name }) => name === "");
  const findings = unstarted.map(({ ID, peerURLs }): Finding => ({
    level: "warning",
    text: `member ${ID.toString(16)} (${peerURLs.join(",")}) has never started`,
    advice: `Start it, or run \`quorate member remove ${ID.toString(16)}\`. If it runs, its log says why it can't join.`,
  }));
  if (voters === 1) {
    const text = `${count}, so the cluster stops when it does`;
    return [...findings, { level: "warning", text, advice: "Add two for production." }];
  }
  if (voters % 2 === 1) return [...findings, ok(count)];
  const text = `${count}, which tolerates no more failures than ${voters - 1}`;
  return [...findings, { level: "warning", text, advice: "Add one, or remove one." }];
}

/** Returns what a member says about its storage, unless that is healthy. */
export function storageProblem({ status, health = "" }: MemberReport): string | undefined {
  const line = (status?.errors ?? [health]).find((error) => error.startsWith(STORAGE_PROBLEM));
  return line?.slice(STORAGE_PROBLEM.length);
}

function storage({ reports }: ClusterReport): Finding[] {
  return reports.flatMap((report): Finding[] => {
    const { endpoint, metrics } = report;
    const problem = storageProblem(report);
    if (problem !== undefined) {
      const advice = problem.startsWith("stalled")
        ? "Check its disk. The member continues by itself once the write ends."
        : `It repairs itself if the other members are intact, so keep them running. Otherwise see ${DISASTERS}.`;
      return [{ level: "problem", text: `${endpoint} has a storage problem: ${problem}`, advice }];
    }
    // The count never falls, so a warning would stay for good.
    const repairs = metrics?.sum("quorate_storage_repairs_total") ?? 0;
    const text = `${endpoint} has repaired damaged storage (repairs so far: ${repairs})`;
    return repairs === 0 ? [] : [ok(text)];
  });
}

interface MemberHash {
  readonly endpoint: string;
  readonly id: bigint;
  readonly hash: number | string;
}

function differentData(
  cluster: ClusterReport,
  group: readonly MemberHash[],
  evidence: string,
): Finding {
  const list = group.map(({ endpoint, hash }) => `${endpoint} has ${hash}`).join(", ");
  const text = `the members hold different data, ${evidence}: ${list}`;
  const voters = cluster.members.filter(({ isLearner }) => !isLearner).map(({ ID }) => ID);
  const verdict = verdictOf(new Map(group.map(({ id, hash }) => [id, hash])), voters);
  if (verdict.kind !== "majority") return { level: "problem", text, advice: NO_MAJORITY_ADVICE };
  const odd = group.filter(({ id }) => verdict.odd.includes(id)).map(({ endpoint }) => endpoint);
  const advice = `The majority outvotes ${odd.join(", ")}, which refills at its next background check. If that can't wait: ${replaceAdvice(cluster)}`;
  return { level: "problem", text, advice };
}

/**
 * Returns the members at one applied index, if their revisions or compacted revisions differ there. The latter
 * come from Quorate's metrics, because HashKV may return a result that it has kept from before a compaction.
 */
function divergedAtOneIndex({ reports }: ClusterReport): readonly MemberHash[] | undefined {
  const resting = reports.flatMap(({ endpoint, status, metrics, release, isAtRest }) => {
    if (isAtRest !== true || status?.header === undefined) return [];
    const { revision, member_id: id } = status.header;
    const index = Number(status.raftAppliedIndex);
    const areMetricsExact =
      release !== undefined && metrics?.sum("etcd_server_proposals_applied_total") === index;
    const compacted = areMetricsExact
      ? metrics.sum("etcd_debugging_mvcc_compact_revision")
      : undefined;
    return [{ endpoint, id, index, revision, compacted }];
  });
  const knowsCompacted = resting.every(({ compacted }) => compacted !== undefined);
  const members = resting.map(({ revision, compacted, ...member }) => ({
    ...member,
    hash: `revision ${revision}${knowsCompacted ? ` (compacted: ${compacted})` : ""}`,
  }));
  return members
    .map(({ index }) => members.filter((each) => each.index === index))
    .find((group) => new Set(group.map(({ hash }) => hash)).size > 1);
}

/** Two hashes are comparable if they cover the same revisions. */
function hashes(cluster: ClusterReport): Finding[] {
  if (differentClusters(cluster) !== undefined) return [];
  const findings: Finding[] = [];
  const groups = new Map<string, MemberHash[]>();
  for (const report of cluster.reports) {
    const { endpoint, hash, status } = report;
    if (hash === undefined) continue;
    if ("problem" in hash) {
      if (storageProblem(report) !== undefined || status === undefined) continue;
      const text = `the data of ${endpoint} wasn't compared: ${hash.problem}`;
      const advice =
        accessAdvice(cluster, hash.problem) ??
        "Hashing a large database needs a higher --command-timeout.";
      findings.push({ level: "warning", text, advice });
      continue;
    }
    const span = `${hash.compact_revision} ${hash.hash_revision}`;
    const id = status?.header?.member_id ?? 0n;
    groups.set(span, [...(groups.get(span) ?? []), { endpoint, id, hash: hash.hash }]);
  }
  const diverged = divergedAtOneIndex(cluster);
  if (diverged !== undefined)
    return [differentData(cluster, diverged, "at one applied index"), ...findings];
  const differing = [...groups.values()].find(
    (group) => new Set(group.map(({ hash }) => hash)).size > 1,
  );
  if (differing !== undefined)
    return [differentData(cluster, differing, "by their hashes"), ...findings];
  if (groups.size > 1) {
    const text = "the members' data wasn't compared: they have compacted different revisions";
    const advice =
      "Run this again when the compaction has finished. If it stays, they may have been restored from different snapshots.";
    return [{ level: "warning", text, advice }, ...findings];
  }
  const [same = []] = groups.values();
  return same.length > 1
    ? [ok(`${same.length} members hold the same data`), ...findings]
    : findings;
}

/** A restart or a compaction spoils one background comparison, but hardly this many in a row. */
const INCOMPLETE_COMPARISONS_MIN = 3;

function comparisons(cluster: ClusterReport): Finding[] {
  const all = responding(cluster).map(({ endpoint, metrics }) => ({
    endpoint,
    age: 1000 * Math.ceil(metrics?.sum("quorate_hash_comparison_age_seconds") ?? 0),
    complete: metrics?.sum("quorate_hash_comparisons_total") ?? 0,
    incomplete: metrics?.sum("quorate_hash_comparisons_incomplete") ?? 0,
  }));
  const blind = all.filter(({ incomplete }) => incomplete >= INCOMPLETE_COMPARISONS_MIN);
  const haveCompared = all.length > 1 && all.every(({ complete }) => complete > 0);
  if (blind.length === 0 && !haveCompared) return [];
  const oldest = durationText(Math.max(...all.map(({ age }) => age)));
  return orOk(
    blind,
    ({ endpoint, age }) => ({
      level: "warning",
      text: `${endpoint} hasn't compared its data with all other members for ${durationText(age)}`,
      advice:
        "Start or remove the members that are down. If all keep up, compact less often, so that a hash fits between two compactions.",
    }),
    `each member has compared its data with all others within the last ${oldest}`,
  );
}

function checksums(cluster: ClusterReport): Finding[] {
  const advice =
    cluster.mode === "serverless"
      ? "Set QUORATE_CHECKSUMS=on once you no longer need to roll back to 0.4.0."
      : `It adds them once the upgrade from 0.4.0 is final, if its disk and the quota have room. See its log, and ${DISASTERS}.`;
  return responding(cluster)
    .filter(({ metrics }) => metrics?.sum("quorate_storage_checksums") === 0)
    .map(({ endpoint }) => ({
      level: "warning",
      text: `${endpoint} stores rows without checksums, so it may serve a damaged value`,
      advice,
    }));
}

function replaceAdvice({ mode }: ClusterReport): string {
  return mode === "serverless"
    ? "Replace the voter that differs from the majority: `quorate voters replace NAME`."
    : "Remove the member that differs from the majority, and add it again with an empty data directory.";
}

function versions(cluster: ClusterReport): Finding[] {
  const all = responding(cluster);
  const apis = [...new Set(all.map(({ status }) => status.version))].toSorted();
  const releases = [...new Set(all.flatMap(({ release }) => release ?? []))].toSorted();
  if (all.length === 0) return [];
  // Two builds of one release may still speak different protocols. Older members don't report theirs.
  const protocolOf = ({ metrics }: MemberReport) => metrics?.sum("quorate_protocol_version");
  const protocols = new Set(
    all.filter(({ release, metrics }) => release && metrics).map(protocolOf),
  );
  if (apis.length === 1 && releases.length <= 1 && protocols.size <= 1) {
    const release = releases.length === 0 ? "" : `run Quorate ${releases[0]} and `;
    return [ok(`all members ${release}speak the API of etcd ${apis[0]}`)];
  }
  const list = all.map((member) => {
    const { endpoint, status, release } = member;
    if (release === undefined) return `${endpoint} has ${status.version}`;
    const protocol =
      protocols.size > 1 ? ` (protocol ${protocolOf(member) ?? "not reported"})` : "";
    return `${endpoint} has Quorate ${release}${protocol}`;
  });
  const text = `the members have different versions: ${list.join(", ")}`;
  return [
    {
      level: "warning",
      text,
      advice: "Finish the upgrade: new features wait for the last member.",
    },
  ];
}

/** Says whether the release before can still read the data. */
function rollback(cluster: ClusterReport): Finding[] {
  const version = clusterVersionOf(cluster);
  if (version === 0) return [];
  if (version > PREVIOUS_RELEASE.version) {
    const text = `the upgrade is final: ${PREVIOUS} can't read the data (cluster version ${version})`;
    return [{ level: "ok", text }];
  }
  const text = `a rollback is possible: ${PREVIOUS} can read the data (cluster version ${version})`;
  const canRise = cluster.reports.every(
    ({ metrics }) => (metrics?.sum("quorate_protocol_version") ?? 0) > version,
  );
  if (!canRise) return [{ level: "ok", text }];
  const advice =
    "Once you no longer need it, `quorate upgrade finalize` turns on all new features.";
  return [{ level: "ok", text, advice }];
}

/** Returns a sentence to append to the advice for a member that is down, perhaps because its release is too old. */
function releaseAdvice(cluster: ClusterReport): string {
  const version = clusterVersionOf(cluster);
  if (version > PREVIOUS_RELEASE.version) return ` It needs a release after ${PREVIOUS}.`;
  return version >= SINCE.checksums ? " It needs Quorate 0.5.0 or later." : "";
}

/** Returns 0 if no member reports it, as those up to 0.5.0 don't. */
function clusterVersionOf({ reports }: ClusterReport): number {
  return Math.max(0, ...reports.map(({ metrics }) => metrics?.sum("quorate_cluster_version") ?? 0));
}

function clocks(cluster: ClusterReport): Finding[] {
  // The `Date` header would be the edge's.
  if (cluster.mode !== "members") return [];
  const all = responding(cluster).flatMap(({ endpoint, metrics }) =>
    metrics?.clockMilliseconds === undefined
      ? []
      : [{ endpoint, offset: metrics.clockMilliseconds, error: metrics.clockErrorMilliseconds }],
  );
  if (all.length === 0) return [];
  return orOk(
    all.filter(({ offset, error }) => Math.abs(offset) - error > CLOCK_MILLISECONDS_MAX),
    ({ endpoint, offset }) => ({
      level: "warning",
      text: `the clock of ${endpoint} is ${(Math.abs(offset) / 1000).toFixed(1)} s ${offset > 0 ? "ahead of" : "behind"} this machine's`,
      advice: "Synchronize both with NTP: certificates, tokens and logs depend on the time.",
    }),
    "the clocks agree",
  );
}

function diskLatency(cluster: ClusterReport): Finding[] {
  const all = responding(cluster).flatMap(({ endpoint, metrics }) => {
    const seconds = metrics?.quantile("etcd_disk_wal_fsync_duration_seconds", SYNC_SHARE);
    return seconds === undefined ? [] : [{ endpoint, seconds }];
  });
  if (all.length === 0) return [];
  const slowest = Math.max(...all.map(({ seconds }) => seconds));
  return orOk(
    all.filter(({ seconds }) => seconds > SYNC_SECONDS_MAX),
    ({ endpoint, seconds }) => ({
      level: "warning",
      text: `the disk of ${endpoint} is slow: the 99th percentile of fsync is ${seconds === Infinity ? "more than 8 s" : `up to ${seconds * 1000} ms`}`,
      advice:
        "Give --wal-dir a dedicated local SSD, or raise --heartbeat-interval and --election-timeout.",
    }),
    `the 99th percentile of fsync is at most ${slowest * 1000} ms`,
  );
}

function diskSpace(cluster: ClusterReport): Finding[] {
  const all = responding(cluster).flatMap(({ endpoint, metrics }) =>
    (metrics?.samples("quorate_disk_available_bytes") ?? []).map(({ labels, value: free }) => {
      const { directory } = labels;
      const size = metrics
        ?.samples("quorate_disk_size_bytes")
        .find((each) => each.labels["directory"] === directory);
      return { endpoint, directory, free, share: size?.value ? 1 - free / size.value : 0 };
    }),
  );
  if (all.length === 0) return [];
  return orOk(
    all.filter(({ free, share }) => share > DISK_SHARE_MAX || free < DISK_FREE_BYTES_MIN),
    ({ endpoint, directory, free, share }) => ({
      level: share > DISK_SHARE_MAX && free < DISK_FREE_BYTES_MIN ? "problem" : "warning",
      text: `the disk of ${endpoint} (--${directory}-dir) is ${percent(share)} full, with ${sizeText(free)} left`,
      advice:
        "A member stops when its disk is full. Free space or grow the volume; `quorate defrag` needs room for a copy of the database.",
    }),
    `every disk has at least ${sizeText(Math.min(...all.map(({ free }) => free)))} free`,
  );
}

/** Connections count as files. A member that reaches the limit refuses new clients. */
function openFiles(cluster: ClusterReport): Finding[] {
  return responding(cluster).flatMap(({ endpoint, metrics }): Finding[] => {
    const used = metrics?.sum("os_fd_used") ?? 0;
    const limit = metrics?.sum("os_fd_limit") ?? 0;
    if (used <= OPEN_FILES_SHARE_MAX * limit || limit <= 0) return [];
    const text = `${endpoint} has ${used} files and connections open, of at most ${limit}`;
    const advice = "Raise its limit (LimitNOFILE=, ulimit -n), or spread the clients.";
    return [{ level: "warning", text, advice }];
  });
}

/** Whether a member is near its space quota, or has exceeded it. */
export function isFilling({ reports, alarms }: ClusterReport): boolean {
  const isNear = ({ status }: MemberReport): boolean =>
    status !== undefined &&
    status.dbSizeQuota > 0n &&
    Number(status.dbSizeInUse) > QUOTA_SHARE_MAX * Number(status.dbSizeQuota);
  return reports.some(isNear) || alarms.some(({ alarm }) => ALARMS[alarm] === "NOSPACE");
}

function quota(cluster: ClusterReport): Finding[] {
  const all = responding(cluster).flatMap(({ endpoint, status }) => {
    const { dbSizeInUse, dbSizeQuota } = status;
    if (dbSizeQuota <= 0n) return [];
    return [{ endpoint, share: Number(dbSizeInUse) / Number(dbSizeQuota), status }];
  });
  if (all.length === 0) return [];
  return orOk(
    all.filter(({ share }) => share > QUOTA_SHARE_MAX),
    ({ endpoint, share, status }) => ({
      level: "warning",
      text: `${endpoint} uses ${percent(share)} of its quota of ${sizeText(Number(status.dbSizeQuota))}`,
      advice: spaceAdvice(cluster),
    }),
    `at most ${percent(Math.max(...all.map(({ share }) => share)))} of the space quota is used`,
  );
}

/** A serverless store compacts itself. Every member has the same history, so one finding is enough. */
function uncompactedHistory(cluster: ClusterReport): Finding[] {
  const member = responding(cluster).find(({ status, metrics }) => {
    const [compacted] = metrics?.samples("etcd_debugging_mvcc_compact_revision") ?? [];
    const { dbSizeInUse, dbSizeQuota } = status;
    return compacted?.value === 0 && dbSizeQuota > 0n && 2n * dbSizeInUse >= dbSizeQuota;
  });
  if (member === undefined || cluster.mode === "serverless") return [];
  const text = `${member.endpoint} has filled half of its quota, and its history has never been compacted`;
  const advice =
    "Every write adds to the history. Start all members with --auto-compaction-retention=1h, or another period.";
  return [{ level: "warning", text, advice }];
}

function prefixQuotas({ quotas = [] }: ClusterReport): Finding[] {
  if (quotas.length === 0) return [];
  const shareOf = (used = 0, limit = Infinity): number =>
    used === 0 ? 0 : used / Math.max(limit, 1);
  const full = quotas
    .map(({ prefix, bytes, bytesMax, keys, keysMax }) => {
      return { prefix, share: Math.max(shareOf(bytes, bytesMax), shareOf(keys, keysMax)) };
    })
    .filter(({ share }) => share > QUOTA_SHARE_MAX)
    .toSorted((a, b) => b.share - a.share);
  return orOk(
    full.slice(0, FULL_PREFIXES_SHOWN),
    ({ prefix, share }) => ({
      level: "warning",
      text: `the prefix ${quote(prefix)} uses ${percent(share)} of its quota`,
      advice:
        "Delete keys below it, or raise it with `quorate quota set`. `quorate quota list` shows all.",
    }),
    "every prefix with a quota has room",
  );
}

function spaceAdvice(cluster: ClusterReport): string {
  if (cluster.mode === "serverless") {
    return "Delete keys, or raise QUORATE_QUOTA_BYTES. The store compacts its history by itself.";
  }
  const revisions = responding(cluster).map(({ status }) => status.header?.revision ?? 0n);
  const newest = revisions.toSorted((a, b) => (a < b ? 1 : -1))[0] ?? "REVISION";
  return `Compact the history (\`quorate compaction ${newest}\`, or --auto-compaction-retention), delete keys, or raise --quota-backend-bytes.`;
}

function alarmFindings(cluster: ClusterReport): Finding[] {
  const { alarms, problem, mode } = cluster;
  if (problem !== undefined) return [];
  const disarm = " Then run `quorate alarm disarm`.";
  return orOk(
    alarms,
    ({ memberID, alarm }) => ({
      level: "problem",
      text: `member ${memberID.toString(16)} has the alarm ${ALARMS[alarm] ?? alarm}`,
      advice:
        ALARMS[alarm] === "NOSPACE"
          ? `Writes are refused. ${spaceAdvice(cluster)}${mode === "serverless" ? "" : disarm}`
          : `${memberID === 0n ? NO_MAJORITY_ADVICE : replaceAdvice(cluster)}${disarm}`,
    }),
    "no alarms",
  );
}

/** Every member counts all read leases, so the counts aren't summed. */
function readLeases(cluster: ClusterReport): Finding[] {
  const most = (name: string): number =>
    Math.max(0, ...responding(cluster).map(({ metrics }) => metrics?.sum(name) ?? 0));
  const ranges = most("quorate_read_leases");
  const revoked = most("quorate_read_leases_revoked_total");
  if (ranges === 0 && revoked === 0) return [];
  const waits = most("quorate_writes_held_back_total");
  const unacknowledged = most("quorate_read_leases_unanswered_total");
  return [
    ok(`replicas hold read leases on ${ranges} ranges, which have delayed ${waits} writes`),
    ok(`${revoked} read leases were revoked, ${unacknowledged} of them without an acknowledgment`),
  ];
}

/** A shorter time says little about a day. */
const RATE_SECONDS_MIN = 600;

function billedRows(cluster: ClusterReport): Finding[] {
  return responding(cluster).flatMap(({ endpoint, metrics }) => {
    const seconds = metrics?.sum("quorate_sql_rows_counted_seconds");
    if (seconds === undefined) return [];
    const read = metrics?.sum("quorate_sql_rows_read_total") ?? 0;
    const written = metrics?.sum("quorate_sql_rows_written_total") ?? 0;
    const text = `billed rows of ${endpoint} in the last ${durationText(1000 * Math.ceil(seconds))}: ${read} read, ${written} written`;
    if (seconds < RATE_SECONDS_MIN) return [ok(text)];
    const daily = (rows: number): number => Math.round((rows * DAY_MILLISECONDS) / 1000 / seconds);
    return [ok(`${text}; at that rate ${daily(read)} read and ${daily(written)} written a day`)];
  });
}

function backup(cluster: ClusterReport): Finding[] {
  const all = responding(cluster).flatMap(({ endpoint, metrics }) =>
    metrics === undefined ? [] : [{ endpoint, lag: metrics.sum("quorate_backup_lag_seconds") }],
  );
  const lags = all.flatMap(({ lag }) => lag ?? []);
  if (lags.length === 0) return [];
  const without = all
    .filter(({ lag }) => lag === undefined)
    .map(({ endpoint }): Finding => ({
      level: "warning",
      text: `${endpoint} has no backup configured, so the backup stops while it leads`,
      advice: "Give every member the same --backup-url.",
    }));
  // A partitioned member hasn't heard of the last uploads.
  const seconds = Math.ceil(Math.min(...lags));
  if (seconds <= BACKUP_LAG_SECONDS_MAX) return [ok(`the backup lags by ${seconds} s`), ...without];
  const log = cluster.mode === "serverless" ? "The Worker's log" : "The leader's log";
  return [
    {
      level: "problem",
      text: `the backup lacks the writes of the last ${seconds} s`,
      advice: `${log} says why. Check the bucket, its space and the credentials. A large store needs a while for its first base.`,
    },
    ...without,
  ];
}

function unenforcedSecret(cluster: ClusterReport): Finding[] {
  return responding(cluster)
    .filter(({ metrics }) => metrics?.sum("quorate_secret_unenforced") === 1)
    .map(({ endpoint }) => ({
      level: "warning",
      text: `${endpoint} has a QUORATE_SECRET, but serves gRPC and the JSON gateway without it`,
      advice: "Start it with --require-secret, or enable users.",
    }));
}

function certificates(cluster: ClusterReport): Finding[] {
  return responding(cluster).flatMap(({ endpoint, metrics }) => {
    const endOf = (listener: string): Date | undefined => {
      const samples = metrics?.samples("quorate_certificate_end_seconds") ?? [];
      const sample = samples.find(({ labels }) => labels["endpoint"] === listener);
      return sample && new Date(sample.value * 1000);
    };
    // Through an edge, the connection's certificate would be the edge's.
    const served = cluster.mode === "members" ? metrics?.certificateEnd : endOf("client");
    const ends = [
      [`the certificate of ${endpoint}`, served],
      [`the peer certificate of ${endpoint}`, endOf("peer")],
    ] as const;
    return ends.flatMap(([name, end]) =>
      end === undefined ? [] : [certificateFinding(name, end, cluster.now)],
    );
  });
}

export function certificateFinding(name: string, end: Date, now: Date): Finding {
  const days = Math.floor((end.getTime() - now.getTime()) / DAY_MILLISECONDS);
  const advice = "Renew it; members reload the files without a restart.";
  if (days < 0) return { level: "problem", text: `${name} has expired`, advice };
  const text = `${name} is valid for ${days} more days`;
  return days < CERTIFICATE_DAYS_MIN ? { level: "warning", text, advice } : ok(text);
}
