/** The checks of `doctor` and the screen of `top`, on made-up reports. */
import { expect, test } from "vitest";
import { MemberMetrics } from "../../../../../../node-runner/network/client/member-metrics.ts";
import { STATUS_REPLY } from "../../../../../../node-runner/network/client/messages.ts";
import { decodeMessage } from "../../../../../../node-runner/network/client/protobuf.ts";
import { findingsOf } from "../../../../../../node-runner/cli/commands/diagnostics/doctor-checks.ts";
import type {
  ClusterReport,
  MemberReport,
} from "../../../../../../node-runner/cli/commands/diagnostics/doctor-checks.ts";
import { errorText } from "../../../../../../shared/api/errors.ts";
import {
  fitted,
  frameOf,
  prefixOf,
} from "../../../../../../node-runner/cli/commands/diagnostics/top.ts";

const NOW = new Date("2026-01-01T00:00:00Z");
const DAY = 86_400_000;

function metrics(options: { slow?: number; clock?: number; days?: number; text?: string } = {}) {
  const { slow = 0, clock = 0, days = 100, text = "" } = options;
  const bucket = (bound: string, count: number) =>
    `etcd_disk_wal_fsync_duration_seconds_bucket{le="${bound}"} ${count}\n`;
  return new MemberMetrics({
    text: bucket("0.008", 100 - slow) + bucket("0.5", 100) + bucket("+Inf", 100) + text,
    date: new Date(NOW.getTime() + clock).toUTCString(),
    sentAt: NOW.getTime(),
    receivedAt: NOW.getTime(),
    certificateEnd: new Date(NOW.getTime() + days * DAY),
  });
}

const EMPTY_STATUS = decodeMessage(STATUS_REPLY, new Uint8Array());
const status = { ...EMPTY_STATUS, version: "3.7.0", leader: 1n, raftAppliedIndex: 9000n };
const member = { ID: 1n, peerURLs: ["http://a"], clientURLs: ["http://a"], isLearner: false };

function found(change: Partial<ClusterReport>): string[] {
  const reports = ["a", "b", "c"].map((endpoint): MemberReport => ({
    endpoint,
    status,
    metrics: metrics(),
  }));
  const members = reports.map(({ endpoint }) => ({ ...member, name: endpoint }));
  const cluster = { members, alarms: [], reports, now: NOW, mode: "members" as const, ...change };
  const findings = findingsOf(cluster).filter(({ level }) => level !== "ok");
  for (const { advice } of findings) expect(advice).toBeDefined();
  return findings.map(({ level, text }) => `${level}: ${text}`);
}

const one = (change: Partial<MemberReport>): Partial<ClusterReport> => ({
  reports: [
    { endpoint: "a", status, metrics: metrics() },
    { endpoint: "b", status, metrics: metrics(), ...change },
  ],
});

test("nothing is wrong with three members that agree", () => {
  expect(found({})).toEqual([]);
});

test.each([
  { revision: 6n, compacted: -1n, index: 9n, isAtRest: true, problems: 1 },
  { revision: 5n, compacted: 4n, index: 9n, isAtRest: true, problems: 1 },
  { revision: 5n, compacted: -1n, index: 9n, isAtRest: true, problems: 0 },
  { revision: 6n, compacted: 4n, index: 11n, isAtRest: true, problems: 0 },
  { revision: 5n, compacted: 4n, index: 9n, isAtRest: false, problems: 0 },
])("revisions must be equal at one applied index (%#)", ({ problems, ...other }) => {
  const usual = { revision: 5n, compacted: -1n, index: 9n, isAtRest: true };
  const reports = [usual, usual, other].map(({ revision, compacted, index, isAtRest }, id) => {
    const header = { cluster_id: 1n, member_id: BigInt(id), revision, raft_term: 1n };
    // Healthy members may respond with hashes from before different compactions.
    const hash = { header, hash: id, hash_revision: 5n, compact_revision: BigInt(id) };
    const text = `etcd_server_proposals_applied_total ${index}\netcd_debugging_mvcc_compact_revision ${compacted}\n`;
    return {
      release: "0.5.0",
      metrics: metrics({ text }),
      endpoint: `m${id}`,
      status: { ...status, header, raftAppliedIndex: index },
      hash,
      isAtRest,
    };
  });
  const lines = found({ reports }).filter((line) =>
    line.startsWith("problem: the members hold different data"),
  );
  expect(lines).toHaveLength(problems);
});

test("a member without checksums is named, and one whose comparisons stay incomplete", () => {
  const text =
    "quorate_storage_checksums 0\nquorate_hash_comparisons_incomplete 3\nquorate_hash_comparison_age_seconds 200\n";
  expect(found(one({ metrics: metrics({ text }) }))).toEqual([
    "warning: b hasn't compared its data with all other members for 3m20s",
    "warning: b stores rows without checksums, so it may serve a damaged value",
  ]);
});

test("a member that refills is named with its step, and its refused hash is no finding", () => {
  const errors = ["storage: refilling from the other members (catching up): a wrong checksum"];
  expect(found(one({ status: { ...status, errors }, hash: { problem: "unavailable" } }))).toEqual([
    "problem: b has a storage problem: refilling from the other members (catching up): a wrong checksum",
  ]);
});

test.each([
  [[7, 8, 7], "The majority outvotes m1,"],
  [[7, 8], "delete nothing"],
])("of three voters with the hashes %j, only one that is outvoted is accused", (hashes, advice) => {
  const members = [0n, 1n, 2n].map((ID) => ({ ...member, ID, name: `m${ID}` }));
  const reports = hashes.map((hash, id): MemberReport => {
    const header = { cluster_id: 1n, member_id: BigInt(id), revision: 5n, raft_term: 1n };
    const reply = { header, hash, compact_revision: 0n, hash_revision: 5n };
    return { endpoint: `m${id}`, status: { ...status, header }, hash: reply };
  });
  const findings = findingsOf({ members, alarms: [], reports, now: NOW, mode: "members" });
  expect(findings.find(({ level }) => level === "problem")?.advice).toContain(advice);
});

test.each([
  "certificate has expired",
  "Hostname/IP does not match certificate's altnames: Host: b. is not in the cert's altnames: DNS:c",
  "unable to verify the first certificate",
])("a member with a wrong certificate isn't down: %s", (problem) => {
  const findings = findingsOf({
    members: [],
    alarms: [],
    reports: [{ endpoint: "b", problem }],
    now: NOW,
    mode: "members" as const,
  });
  expect(findings[0]?.advice).toContain("--cert-file");
});

test("a member that refuses the user isn't down", () => {
  const problem = errorText("userEmpty");
  const reports = [{ endpoint: "a", problem }];
  const findings = findingsOf({
    members: [],
    alarms: [],
    problem,
    reports,
    now: NOW,
    mode: "members" as const,
  });
  const advice = findings.flatMap(({ level, advice }) => (level === "problem" ? [advice] : []));
  expect(advice).toEqual(Array(2).fill(expect.stringContaining("--user")));
});

test("members of several clusters are not told to wait for a leader", () => {
  const of = (cluster_id: bigint) => {
    return { ...status, header: { cluster_id, member_id: 1n, revision: 1n, raft_term: 1n } };
  };
  const reports = [
    { endpoint: "a", status: of(10n) },
    { endpoint: "b", status: { ...of(11n), leader: 0n } },
  ];
  expect(found({ reports })).toEqual([
    "problem: the members belong to different clusters: a to a, b to b",
  ]);
});

test("the advice against a full database is a command that can be run", () => {
  const header = { cluster_id: 1n, member_id: 1n, revision: 42n, raft_term: 1n };
  const reports = [{ endpoint: "a", status: { ...status, header } }];
  const alarms = [{ memberID: 1n, alarm: 1 }];
  const findings = findingsOf({ members: [], alarms, reports, now: NOW, mode: "members" as const });
  const advice = findings.find(({ text }) => text.includes("NOSPACE"))?.advice;
  expect(advice).toContain("`quorate compaction 42`");
});

const hashed = (...hashes: readonly (readonly [hash: number, compacted: bigint])[]) => ({
  reports: hashes.map(([hash, compact_revision], at) => ({
    endpoint: `m${at}`,
    status,
    hash: { hash, compact_revision, hash_revision: 9n },
  })),
});

test("hashes are compared only if they cover the same revisions", () => {
  expect(found(hashed([7, 3n], [7, 3n]))).toEqual([]);
  expect(found(hashed([7, 3n], [8, 3n], [9, 4n]))).toEqual([
    "problem: the members hold different data, by their hashes: m0 has 7, m1 has 8",
  ]);
  expect(found(hashed([7, 3n], [8, 4n]))).toEqual([
    expect.stringMatching(/^warning: .*wasn't compared/),
  ]);
});

test("two releases of Quorate are reported as an unfinished upgrade, though their API version is the same", () => {
  const reports = ["0.1.0", "0.2.0"].map((release, at) => ({
    endpoint: `m${at}`,
    status,
    release,
  }));
  expect(found({ reports })).toEqual([
    "warning: the members have different versions: m0 has Quorate 0.1.0, m1 has Quorate 0.2.0",
  ]);
});

test("a voter's billed rows get a daily rate once they have been counted for a while", () => {
  const reports = [30, 3600].map((seconds, at) => {
    const text = `quorate_sql_rows_read_total 500\nquorate_sql_rows_written_total 20\nquorate_sql_rows_counted_seconds ${seconds}\n`;
    return { endpoint: `m${at}`, status, metrics: metrics({ text }) };
  });
  const cluster = {
    mode: "serverless",
    members: [],
    alarms: [],
    reports,
    now: new Date(),
  } as const;
  expect(findingsOf(cluster).flatMap(({ text }) => (text.includes(" rows ") ? text : []))).toEqual([
    "billed rows of m0 in the last 30s: 500 read, 20 written",
    "billed rows of m1 in the last 1h0m0s: 500 read, 20 written; at that rate 12000 read and 480 written a day",
  ]);
});

test("so are two builds of one release that speak different protocols", () => {
  const reports = ["", "quorate_protocol_version 6\n"].map((text, at) => ({
    endpoint: `m${at}`,
    status,
    release: "0.1.0",
    metrics: metrics({ text }),
  }));
  expect(found({ reports })).toEqual([
    expect.stringContaining("m1 has Quorate 0.1.0 (protocol 6)"),
  ]);
});

test.each([
  [50e9, []],
  [5e9, ["warning: the disk of b (--wal-dir) is 95% full, with 5.0 GB left"]],
  [1e8, ["problem: the disk of b (--wal-dir) is 100% full, with 100 MB left"]],
])("a disk of 100 GB with %d bytes free", (free, findings) => {
  const text = `quorate_disk_available_bytes{directory="wal"} ${free}\nquorate_disk_size_bytes{directory="wal"} 1e11\n`;
  expect(found(one({ metrics: metrics({ text }) }))).toEqual(findings);
});

test("the advice for a serverless store names no flag of a Node member", () => {
  const full = { ...status, dbSizeInUse: 999n, dbSizeQuota: 1000n, leader: 0n };
  const findings = findingsOf({
    mode: "serverless",
    members: [{ ...member, name: "quorate/0" }],
    alarms: [1, 2].map((alarm) => ({ memberID: 1n, alarm })),
    reports: [
      { endpoint: "a", status: full },
      { endpoint: "b", problem: "HTTP status 503" },
    ],
    now: NOW,
  });
  const advice = findings.flatMap((finding) => finding.advice ?? []);
  expect(advice).toHaveLength(5);
  expect(advice.join()).toContain("QUORATE_QUOTA_BYTES");
  expect(advice.join()).not.toMatch(/--|data directory|Add two/);
});

test("read leases are reported if there are any", () => {
  const text = [
    "quorate_read_leases 2",
    "quorate_writes_held_back_total 7",
    "quorate_read_leases_revoked_total 5",
    "quorate_read_leases_unanswered_total 1\n",
  ].join("\n");
  const reports = [{ endpoint: "a", status, metrics: metrics({ text }) }];
  const findings = findingsOf({
    members: [],
    alarms: [],
    reports,
    now: NOW,
    mode: "members" as const,
  });
  expect(findings.map((finding) => finding.text)).toEqual(
    expect.arrayContaining([
      "replicas hold read leases on 2 ranges, which have delayed 7 writes",
      "5 read leases were revoked, 1 of them without an acknowledgment",
    ]),
  );
});

test.each(
  [
    [{ problem: "no leader" }, "problem: the cluster doesn't respond: no leader"],
    [{ alarms: [{ memberID: 10n, alarm: 1 }] }, "problem: member a has the alarm NOSPACE"],
    [
      one({ status: { ...status, version: "3.6.0" } }),
      "warning: the members have different versions",
    ],
    [one({ status: { ...status, leader: 2n } }), "problem: members follow different leaders"],
    [one({ status: { ...status, raftAppliedIndex: 1n } }), "warning: b is 8999 log entries behind"],
    [
      one({ status: { ...status, dbSizeInUse: 900n, dbSizeQuota: 1000n } }),
      "warning: b uses 90% of its quota of 1.0 kB",
    ],
    [one({ metrics: metrics({ slow: 2 }) }), "warning: the disk of b is slow"],
    [one({ metrics: metrics({ clock: -5000 }) }), "warning: the clock of b is 4.5 s behind"],
    [
      one({ metrics: metrics({ text: "os_fd_used 900\nos_fd_limit 1024\n" }) }),
      "warning: b has 900 files and connections open, of at most 1024",
    ],
    [
      one({ metrics: metrics({ days: 10 }) }),
      "warning: the certificate of b is valid for 10 more days",
    ],
    [one({ metrics: metrics({ days: -1 }) }), "problem: the certificate of b has expired"],
    [
      one({
        metrics: metrics({
          text: `quorate_certificate_end_seconds{endpoint="peer"} ${NOW.getTime() / 1000 + 86_400}\n`,
        }),
      }),
      "warning: the peer certificate of b is valid for 1 more days",
    ],
    [
      {
        members: [
          { ...member, name: "a" },
          { ...member, name: "" },
        ],
      },
      "warning: member 1 (http://a) has never started",
    ],
  ].map(([change, text]) => ({ change, text })),
)("$text", ({ change, text }) => {
  expect(found(change as Partial<ClusterReport>).join("\n")).toContain(text);
});

test("a screen of top has rates between two samples", () => {
  const sample = (at: number, puts: number) => ({
    endpoint: "http://a",
    name: "m1",
    at,
    milliseconds: 1,
    status: { ...status, header: { member_id: 1n, cluster_id: 1n, revision: 5n, raft_term: 1n } },
    metrics: metrics({ text: `grpc_server_started_total 7\netcd_mvcc_put_total ${puts}\n` }),
  });
  const frame = frameOf([sample(0, 100)], [sample(2000, 300)], [["/jobs/", 50]]);
  expect(frame).toMatch(/^m1 +leader +3\.7\.0 +0 +100 /m);
  expect(frame).toMatch(/^25 +\/jobs\/$/m);
});

test("top names a member only while calls queue there or are refused", () => {
  const sample = (at: number, seconds: number, refused: number) => {
    const text = `quorate_grpc_queue_delay_seconds ${seconds}\nquorate_write_queue_refused_total ${refused}\n`;
    return [{ endpoint: "http://a", name: "m1", at, status, metrics: metrics({ text }) }];
  };
  expect(frameOf(sample(0, 0, 40), sample(2000, 1.5, 100), undefined)).toContain(
    "m1 is busy: calls queue for 1500 ms, and it refuses 30 a second",
  );
  expect(frameOf(sample(0, 1.5, 100), sample(2000, 0, 100), undefined)).not.toContain("busy");
});

test("a screen is cropped to the terminal, so that no line wraps", () => {
  expect(fitted("a long line\nb\nc\nd\n", { rows: 4, columns: 5 })).toEqual(["a lo", "b", "c"]);
});

test.each([
  ["/registry/pods/default/a", "/registry/pods/"],
  ["config/color", "config/"],
  ["plain", "plain"],
])("%s counts for %s", (key, prefix) => {
  expect(prefixOf(Buffer.from(key))).toBe(prefix);
});

test("a backup that lags is a problem, unless only a partitioned member thinks so", () => {
  const lagging = (...lags: (number | undefined)[]) => ({
    reports: lags.map((lag, at): MemberReport => {
      const text = lag === undefined ? "" : `quorate_backup_lag_seconds ${lag}\n`;
      return { endpoint: `m${at}`, status, metrics: metrics({ text }) };
    }),
  });
  expect(found(lagging(4, 4, 600))).toEqual([]);
  expect(found(lagging(90.2, 91, 92))).toEqual([
    "problem: the backup lacks the writes of the last 91 s",
  ]);
  expect(found(lagging(0, 0, undefined))).toEqual([
    "warning: m2 has no backup configured, so the backup stops while it leads",
  ]);
});
