/** The serverless benchmarks' arithmetic, against amounts worked out by hand from the list prices. */
import { expect, test } from "vitest";
import { dollarsPerMillion } from "../../bench/serverless/metered-store.ts";
import { serverlessTable } from "../../bench/serverless/serverless-report.ts";

test("a bill has calls, rows, duration and requests to R2", () => {
  const rows = { rowsRead: 100, rowsWritten: 13 };
  const bill = { ...rows, calls: 1, awakeMilliseconds: 500, r2ClassA: 2, r2ClassB: 1 };
  expect(dollarsPerMillion(bill)).toBeCloseTo(0.15 + 0.1 + 13 + 0.8 + 9 + 0.36);
});

test("the table has the measured rows only, with ratios to the plain object", () => {
  const speed = (put: number, get: number) => ({
    put: { cpuMicroseconds: put, perSecond: 1 },
    get: { cpuMicroseconds: get, perSecond: 1 },
  });
  const all = [
    { voters: undefined, alone: speed(100, 50) },
    { voters: 1, alone: speed(170, 75) },
  ];
  expect(serverlessTable(all, 20).split("\n").slice(2)).toEqual([
    "| CPU per put, get with 1 caller, µs | 100, 50 | 170, 75 (**1.70, 1.50** times) |",
  ]);
});
