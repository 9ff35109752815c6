/**
 * Stores the results of the comparison with etcd in `speed.json`, from which the table and the
 * chart are generated. So one workload can be measured again without the others, as long as the
 * conditions are the same.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { median, type Cell, type CellResult, type Measured } from "./compare.ts";
import type { Workload } from "../load/load.ts";
import { LISTED_KEYS, SHARED_KEYS } from "../load/scripts.ts";
import { WATCHED_KEYS } from "../load/watch-load.ts";

/** The medians of one side's rounds. A figure that the generator doesn't report is null. */
export interface Figures {
  readonly callsPerSecond: number;
  readonly p99Milliseconds: number | null;
  readonly serverMicroseconds: number;
  readonly rssMebibytes: number;
  /** The part of the resident memory that no file backs. */
  readonly anonymousMebibytes: number;
}

export interface Comparison {
  readonly etcd: Figures;
  readonly quorate: Figures;
  /** The ratio of requests/s over the rounds: median, minimum and maximum. */
  readonly ratio: readonly [number, number, number];
}

export interface SpeedRow extends Cell {
  readonly rounds: number;
  readonly seconds: number;
  readonly warm: Comparison;
  /** The first seconds after the start. */
  readonly cold: Comparison;
}

export interface Speed {
  /** Machine, versions and generator, as sentences. */
  readonly conditions: string;
  readonly rows: readonly SpeedRow[];
}

const MIB = 1024 * 1024;

const rounded = (value: number): number => Number(value.toPrecision(4));

function figuresOf(runs: readonly Measured[]): Figures {
  const middle = (pick: (measured: Measured) => number) => rounded(median(runs.map(pick)));
  const p99 = middle((one) => one.p99Milliseconds);
  return {
    callsPerSecond: middle((one) => one.callsPerSecond),
    p99Milliseconds: Number.isNaN(p99) ? null : p99,
    serverMicroseconds: middle((one) => one.serverMicroseconds),
    rssMebibytes: middle((one) => one.rssBytes / MIB),
    anonymousMebibytes: middle((one) => one.anonymousBytes / MIB),
  };
}

function comparisonOf(etcd: readonly Measured[], quorate: readonly Measured[]): Comparison {
  const ratios = quorate.map((own, round) =>
    rounded(own.callsPerSecond / (etcd[round]?.callsPerSecond ?? Number.NaN)),
  );
  return {
    etcd: figuresOf(etcd),
    quorate: figuresOf(quorate),
    ratio: [rounded(median(ratios)), Math.min(...ratios), Math.max(...ratios)],
  };
}

/** Undefined unless both sides ran. */
export function rowOf({ cell, rounds }: CellResult): SpeedRow | undefined {
  const [etcd = [], quorate = []] = [rounds.get("etcd"), rounds.get("quorate")];
  if (etcd.length === 0 || quorate.length === 0) return undefined;
  const compare = (pick: "cold" | "warm") =>
    comparisonOf(
      etcd.map((run) => run[pick]),
      quorate.map((run) => run[pick]),
    );
  return {
    ...cell,
    rounds: etcd.length,
    seconds: Math.round(etcd[0]?.warm.seconds ?? 0),
    warm: compare("warm"),
    cold: compare("cold"),
  };
}

const LABELS: Readonly<Record<Workload, string>> = {
  put: "put",
  range: "linearizable get",
  serializable: "serializable get",
  list: `range of ${LISTED_KEYS} keys`,
  txn: "compare-and-set",
  txn8: "transaction of 8 puts",
  mixed: "transactions: half put, half list 10 of all keys",
  stm: `read-modify-write on ${SHARED_KEYS} keys`,
  keepalive: "lease renewal",
  watch: `event to a watcher of ${WATCHED_KEYS} keys`,
};

export function labelOf({ workload, clients }: Omit<Cell, "members">): string {
  const who = workload === "watch" ? "watcher" : "client";
  return `${LABELS[workload]}, ${clients} ${who}${clients === 1 ? "" : "s"}`;
}

/** Merges `fresh` into `old`, in workload order. If the conditions differ, all old rows are dropped. */
export function merged(old: Speed | undefined, fresh: Speed, order: readonly Workload[]): Speed {
  const key = ({ members, clients, workload }: Cell) => `${members} ${clients} ${workload}`;
  const measured = new Set(fresh.rows.map(key));
  const kept = old?.conditions === fresh.conditions ? old.rows : [];
  const rows = [...kept.filter((row) => !measured.has(key(row))), ...fresh.rows];
  const place = (row: SpeedRow) => order.indexOf(row.workload);
  return {
    conditions: fresh.conditions,
    rows: rows.toSorted(
      (a, b) => a.members - b.members || place(a) - place(b) || a.clients - b.clients,
    ),
  };
}

type Pick = (figures: Figures) => number | null;

/** Quorate's figure as a multiple of etcd's. */
export function multiple({ etcd, quorate }: Comparison, pick: Pick): number {
  const [theirs, own] = [pick(etcd), pick(quorate)];
  return theirs === null || own === null ? Number.NaN : own / theirs;
}

export const P99: Pick = (one) => one.p99Milliseconds;
export const CPU: Pick = (one) => one.serverMicroseconds;
export const MEMORY: Pick = (one) => one.rssMebibytes;

function geometricMean(values: readonly number[]): number {
  return Math.exp(values.reduce((sum, value) => sum + Math.log(value), 0) / values.length);
}

export const short = (value: number): string =>
  Number.isNaN(value) ? "-" : value.toFixed(value < 9.95 ? 2 : 1);

function tableRow(cells: readonly string[]): string {
  return `| ${cells.join(" | ")} |`;
}

/** The columns that show Quorate's figure as a multiple of etcd's. */
const MULTIPLES: Readonly<Record<string, (row: SpeedRow) => number>> = {
  "× requests/s": ({ warm }) => warm.ratio[0],
  "× cold": ({ cold }) => cold.ratio[0],
  "× p99": ({ warm }) => multiple(warm, P99),
  "× CPU": ({ warm }) => multiple(warm, CPU),
  "× memory": ({ warm }) => multiple(warm, MEMORY),
};

/** Each cell has one figure. `speed.json` keeps the others. */
export function speedTable({ rows }: Speed): string {
  const heads = ["members", "load", "etcd, requests/s", "Quorate", ...Object.keys(MULTIPLES)];
  const columns = Object.values(MULTIPLES);
  const lines = rows.map((row) => [
    String(row.members),
    labelOf(row),
    row.warm.etcd.callsPerSecond.toFixed(0),
    row.warm.quorate.callsPerSecond.toFixed(0),
    ...columns.map((column) => short(column(row))),
  ]);
  const known = columns.map((column) => rows.map(column).filter((value) => !Number.isNaN(value)));
  const medians = ["", "median", "", "", ...known.map((values) => `**${short(median(values))}**`)];
  const means = [
    "",
    "geometric mean",
    "",
    "",
    ...known.map((values) => short(geometricMean(values))),
  ];
  return [heads, heads.map(() => "---"), ...lines, medians, means].map(tableRow).join("\n");
}

/** "1" or "1 to 3". */
function span(values: readonly number[]): string {
  const [least, most] = [Math.min(...values), Math.max(...values)];
  return least === most ? String(least) : `${least} to ${most}`;
}

/** Describes how the rows were measured. */
export function speedConditions({ conditions, rows }: Speed): string {
  const rounds = span(rows.map((row) => row.rounds));
  const seconds = span(rows.map((row) => row.seconds));
  return `${conditions} Rounds per row: ${rounds}, of ${seconds} s each.`;
}

const FILE = new URL("speed.json", import.meta.url);

/** The results, by load generator. */
type SpeedFile = Record<string, Speed>;

/** Saves the new rows, and returns all rows of this generator. */
export function keepSpeed(generator: string, fresh: Speed, order: readonly Workload[]): Speed {
  const file = JSON.parse(readFileSync(FILE, "utf8")) as SpeedFile;
  const speed = merged(file[generator], fresh, order);
  writeFileSync(FILE, `${JSON.stringify({ ...file, [generator]: speed }, undefined, 1)}\n`);
  return speed;
}
