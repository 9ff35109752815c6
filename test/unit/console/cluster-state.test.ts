/** Tests what the console makes of samples of a cluster: its health, and the points of its charts. */
import { describe, expect, test } from "vitest";
import { findProblems } from "../../../shared/console/page/cluster/cluster-state.ts";
import type { ClusterState } from "../../../shared/console/page/cluster/cluster-state.ts";
import { parseScrape } from "../../../shared/console/page/cluster/scrape.ts";
import type { Scrape } from "../../../shared/console/page/cluster/scrape.ts";
import { KEPT_MILLISECONDS, Timeline } from "../../../shared/console/page/cluster/timeline.ts";

const STATUS = {
  method: "status" as const,
  header: { revision: 0, raftTerm: 1 },
  leader: 1n,
  raftIndex: 9,
  raftAppliedIndex: 9,
  dbSize: 200,
  dbSizeInUse: 100,
  dbSizeQuota: 1000,
  isLearner: false,
  errors: [],
};

function sample(changes: Partial<ClusterState> = {}): ClusterState {
  const members = [1n, 2n].map((id) => {
    return { id, name: `m${id}`, peerUrls: [], clientUrls: [], isLearner: false };
  });
  return { status: STATUS, members, progress: undefined, scrapes: [], ...changes };
}

const scrape = (member: string, ...lines: string[]): Scrape =>
  parseScrape(
    ["# HELP a b", `etcd_server_id{server_id="${member}"} 1`, ...lines].join("\n"),
  ) as Scrape;

describe("health", () => {
  const peer = (isActive: number) => `etcd_network_active_peers{Local="1",Remote="2"} ${isActive}`;
  const progress = { lag: { "2": 9000 }, readLeases: 0, writesHeldBack: 0 };

  test("a healthy cluster has no findings", () => {
    const scrapes = [scrape("1", peer(1), "quorate_backup_lag_seconds 9")];
    expect(findProblems(sample({ scrapes }), undefined)).toEqual([]);
  });

  test.each<[string, string, Partial<ClusterState>]>([
    ["bad", "no leader", { status: { ...STATUS, leader: 0n, errors: ["etcdserver: no leader"] } }],
    ["bad", "store is full", { status: { ...STATUS, errors: ["memberID:1 alarm:NOSPACE "] } }],
    ["bad", "CORRUPT", { status: { ...STATUS, errors: ["memberID:1 alarm:CORRUPT "] } }],
    [
      "warn",
      "m2 had damaged storage, and refills from the others. It lacks 9,000",
      { scrapes: [scrape("2", "quorate_storage_refilling 1")], progress },
    ],
    ["warn", "member m2 hangs", { scrapes: [scrape("2", "quorate_storage_stalled_seconds 3")] }],
    ["warn", "85% of its quota", { status: { ...STATUS, dbSizeInUse: 850 } }],
    ["warn", "m2 is unreachable", { scrapes: [scrape("1", peer(0))] }],
    ["warn", "m2 is 9,000 log entries behind", { scrapes: [scrape("1", peer(1))], progress }],
    ["warn", "backup is 5m behind", { scrapes: [scrape("1", "quorate_backup_lag_seconds 300")] }],
  ])("%s: %s", (tone, text, changes) => {
    expect(findProblems(sample(changes), undefined)).toEqual([
      { tone, text: expect.stringContaining(text) },
    ]);
  });
});

describe("timeline", () => {
  const at = (revision: number) => ({ ...STATUS, header: { revision, raftTerm: 1 } });
  const reads = (member: string, count: number) => scrape(member, `etcd_mvcc_range_total ${count}`);

  test("rates sum over members, and survive a restart and a member that appears", () => {
    const timeline = new Timeline();
    timeline.add(0, sample({ status: at(10), scrapes: [reads("1", 100), reads("2", 500)] }), 3);
    const scrapes = [reads("1", 120), reads("2", 4), reads("3", 9999)];
    timeline.add(2000, sample({ status: at(16), scrapes }), 4);
    expect(timeline.points).toMatchObject([
      { roundTrip: 3, bytesInUse: 100 },
      { writes: 3, reads: 12, median: undefined },
    ]);
  });

  test("quantiles count only the requests since the last sample, of all kinds", () => {
    const durations = (type: string, ...counts: number[]): string[] =>
      ["0.002", "0.004", "+Inf"].map(
        (le, n) =>
          `etcd_server_request_duration_seconds_bucket{type="${type}",le="${le}"} ${counts[n]}`,
      );
    const timeline = new Timeline();
    timeline.add(0, sample({ scrapes: [scrape("1", ...durations("Put", 0, 0, 500))] }), 1);
    const later = scrape("1", ...durations("Put", 0, 50, 550), ...durations("Range", 50, 50, 50));
    timeline.add(2000, sample({ scrapes: [later] }), 1);
    expect(timeline.points[1]?.median).toBeCloseTo(2);
    expect(timeline.points[1]?.p99).toBeCloseTo(3.96);
  });

  test("a pause is a gap, old points are dropped, and time never runs backwards", () => {
    const timeline = new Timeline();
    timeline.add(0, sample(), 1);
    timeline.add(60_000, sample({ status: at(600) }), 2);
    expect(timeline.points.map(({ roundTrip }) => roundTrip)).toEqual([1, undefined, 2]);
    expect(timeline.points.at(-1)?.writes).toBeUndefined();
    timeline.add(60_000 + KEPT_MILLISECONDS, sample(), 3);
    expect(timeline.points).toHaveLength(1);
    timeline.add(5, sample(), 4);
    expect(timeline.points).toMatchObject([{ time: 5 }]);
  });
});
