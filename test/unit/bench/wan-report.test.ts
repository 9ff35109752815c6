/** The table and chart of the WAN benchmark. */
import { expect, test } from "vitest";
import { quantile, wanChart, wanTable } from "../../bench/wan/wan-report.ts";
import type { WanCell } from "../../bench/wan/wan-report.ts";

const CELLS: readonly WanCell[] = [
  { delay: 20, operation: "put", way: "etcd", p50: 41, p99: 60 },
  { delay: 20, operation: "put", way: "edge", p50: 42, p99: 61 },
  { delay: 50, operation: "put", way: "etcd", p50: 101, p99: 120 },
  { delay: 50, operation: "put", way: "edge", p50: 102, p99: 9000 },
  { delay: 20, operation: "get, session", way: "edge", p50: 43, p99: 62 },
  { delay: 50, operation: "get, session", way: "edge", p50: 103, p99: 122 },
];

test("a quantile is the smallest sample that covers its fraction, in any order", () => {
  const samples = Array.from({ length: 200 }, (_, number) => (number * 7) % 200).map((n) => n + 1);
  expect(quantile(samples, 0.5)).toBe(100);
  expect(quantile(samples, 0.99)).toBe(198);
  expect(quantile([5], 0.99)).toBe(5);
});

test("the table has a row for each operation and way that was measured", () => {
  expect(wanTable(CELLS).split("\n")).toEqual([
    "| p50 / p99 ms | way | 20 ms each way | 50 ms each way |",
    "| --- | --- | --- | --- |",
    "| get, session | edge | 43 / 62 | 103 / 122 |",
    "| put | etcd | 41 / 60 | 101 / 120 |",
    "| put | edge | 42 / 61 | 102 / 9000 |",
  ]);
});

test("the chart has a labelled bar for each route at the longest delay, to scale", () => {
  const cell = { operation: "put", p99: 900 } as const;
  const chart = wanChart([
    { ...cell, way: "near", delay: 0, p50: 3 },
    { ...cell, way: "slow", delay: 100, p50: 400 },
    { ...cell, way: "fast", delay: 100, p50: 200 },
  ]);
  const bars = chart.matchAll(/>(\w+)<\/text>\n<rect .* width="([\d.]+)".*\n.*>(\d+)</g);
  expect([...bars].map((match) => match.slice(1))).toEqual([
    ["slow", "130.0", "400"],
    ["fast", "65.0", "200"],
  ]);
});
