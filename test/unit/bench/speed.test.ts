/** How the comparison with etcd is stored, tabulated and drawn. */
import { expect, test } from "vitest";
import type { Measured, SideRun } from "../../bench/comparison/compare.ts";
import { readReport } from "../../bench/comparison/etcd-tool.ts";
import { WORKLOADS, type Workload } from "../../bench/load/load.ts";
import { merged, rowOf, speedTable, type SpeedRow } from "../../bench/comparison/speed.ts";
import { speedChart } from "../../bench/comparison/speed-chart.ts";

const MIB = 1024 * 1024;

function run(callsPerSecond: number, serverMicroseconds: number): SideRun {
  const window = (rate: number): Measured => ({
    calls: rate,
    seconds: 1,
    callsPerSecond: rate,
    p50Milliseconds: 1,
    p99Milliseconds: 1000 / rate,
    generatorMicroseconds: 5,
    serverMicroseconds,
    rssBytes: 50 * MIB,
    anonymousBytes: MIB,
  });
  const [cold, warm] = [window(callsPerSecond / 2), window(callsPerSecond)];
  return { cold, warm, errors: 0, firstError: "" };
}

function row(workload: Workload, members: number, own = 200): SpeedRow {
  const rounds = new Map([
    ["etcd", [run(100, 40), run(50, 40), run(100, 40)]],
    ["quorate", [run(own, 10), run(own, 10), run(own * 1.5, 10)]],
  ] as const);
  return rowOf({ cell: { members, clients: 100, workload }, rounds }) as SpeedRow;
}

test("a row has medians of both sides, and the ratio of each round", () => {
  const { warm, rounds } = row("put", 1);
  expect([rounds, warm.etcd.callsPerSecond, warm.quorate.callsPerSecond]).toEqual([3, 100, 200]);
  expect(warm.ratio).toEqual([3, 2, 4]);
  const cell = { members: 1, clients: 1, workload: "put" } as const;
  expect(rowOf({ cell, rounds: new Map([["quorate", [run(1, 1)]]]) })).toBeUndefined();
});

test("a new measurement replaces its own row, and all rows measured under other conditions", () => {
  const old = { conditions: "a", rows: [row("put", 1), row("put", 3), row("mixed", 1)] };
  const fresh = { conditions: "a", rows: [row("put", 1, 900), row("list", 1)] };
  const kept = merged(old, fresh, WORKLOADS).rows;
  expect(kept.map(({ members, workload }) => `${workload} ${members}`)).toEqual([
    "put 1",
    "list 1",
    "mixed 1",
    "put 3",
  ]);
  expect(kept[0]?.warm.quorate.callsPerSecond).toBe(900);
  expect(merged(old, { ...fresh, conditions: "b" }, WORKLOADS).rows).toHaveLength(2);
});

test("the table shows multiples of etcd, and - for a missing figure", () => {
  const speed = { conditions: "", rows: [row("put", 1), row("watch", 3)] };
  const [first, second] = speedTable(speed).split("\n").slice(2);
  expect(first).toBe("| 1 | put, 100 clients | 100 | 200 | 3.00 | 3.00 | 0.50 | 0.25 | 1.00 |");
  expect(second).toContain("event to a watcher of 10 keys, 100 watchers");
  const unknown = { ...speed.rows[0]?.warm.etcd, p99Milliseconds: null };
  const [untold] = speed.rows.map((one) => ({ ...one, warm: { ...one.warm, etcd: unknown } }));
  const text = speedTable({ conditions: "", rows: [untold as SpeedRow] });
  expect(text).toContain("| 3.00 | - | 0.25 |");
});

test("one outlier doesn't move the table's median", () => {
  const rows = [row("put", 1), row("watch", 1), row("put", 3, 10)];
  expect(speedTable({ conditions: "", rows })).toContain("| median |  |  | **3.00** |");
});

test("the drawing has a bar for each row, left of etcd's line for the slower", () => {
  const rows = [row("put", 1), row("put", 3, 10), row("list", 3)];
  const chart = speedChart({ conditions: "", rows });
  expect(chart.match(/<rect class="good"/g)).toHaveLength(2);
  expect(chart.match(/<rect class="bad"/g)).toHaveLength(1);
  expect(chart).not.toMatch(/NaN|Infinity|width="-/);
});

test("the report of etcd's load tool is read: the last one, and of mixed transactions both", () => {
  const report = (rate: string, p99: string) =>
    `Summary:\n  Total:\t2.5 secs.\n  Requests/sec:\t${rate}\n  50% in 0.001 secs.\n  99% in ${p99} secs.\n  99.9% in 1 secs.\n`;
  const text = report("1000.5", "2e-05") + report("500", "0.004");
  expect(readReport(text, "put")).toMatchObject({ callsPerSecond: 500, p99Milliseconds: 4 });
  expect(readReport(text, "mixed")).toMatchObject({ callsPerSecond: 1500.5, p99Milliseconds: 4 });
  expect(readReport(text, "watch").p99Milliseconds).toBeNaN();
  expect(() => readReport("dial error", "put")).toThrow("dial error");
});
