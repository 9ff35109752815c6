/**
 * Decides from its record whether a run has passed.
 *
 * For growth, the calm half is cut into quarters, of which the first is left to warm up. Each other quarter
 * is represented by its lowest sample, because garbage and history come and go above that. A gauge fails if it
 * rises by more than its allowance twice in a row. So a single step passes, and so does a very slow leak.
 *
 * A Node member also grows when clients move to it from another, or when its pages split after a refill has
 * packed them. So its growth counts only if the cluster's gauge rises by that allowance too.
 */
import type { Sample, Timed, Verdict } from "./record.ts";

export const MIB = 1024 * 1024;
export const CALM_SAMPLES_MIN = 12;
/** In a shorter calm half, V8 still compiles code and sizes its heap, so only a gross leak can show. */
const WARM_SECONDS = 300;
const COLD_ALLOWANCE_FACTOR = 4;
/** In a short run, many clients are between two tokens. */
const CONNECTED_SHARE_MIN = 0.9;
const FAILED_CALLS_SHARE_MAX = 0.001;
const MEMBER_NAME = /^m\d+$/;

/** From one quarter to the next, a gauge may rise by `share` of itself, or by `least` units if that is more. */
export const GAUGES = [
  { field: "heapBytes", title: "heap after GC, MiB", unit: MIB, share: 0.01, least: 1 },
  { field: "residentBytes", title: "resident memory, MiB", unit: MIB, share: 0.03, least: 16 },
  { field: "descriptors", title: "descriptors", unit: 1, share: 0.01, least: 20 },
  { field: "storageBytes", title: "storage, MiB", unit: MIB, share: 0.01, least: 1 },
] as const;

type Field = (typeof GAUGES)[number]["field"];
type Levels = [early: number, middle: number, late: number];

export function samplesOf(record: readonly Timed[]): Timed<Sample>[] {
  return record.filter((entry) => entry.type === "sample");
}

export function calmSamplesOf(record: readonly Timed[]): Timed<Sample>[] {
  const from = record.findIndex(({ type }) => type === "calm");
  const to = record.findIndex(({ type }) => type === "audit");
  return from === -1 ? [] : samplesOf(record.slice(from, to === -1 ? undefined : to));
}

export function processesOf(samples: readonly Sample[]): string[] {
  return [...new Set(samples.flatMap(({ processes }) => Object.keys(processes)))].sort();
}

function lowestOfQuarter(values: readonly number[], quarter: number): number {
  return Math.min(
    ...values.slice((values.length * quarter) / 4, (values.length * (quarter + 1)) / 4),
  );
}

function levelsOf(values: readonly number[], unit: number): Levels {
  return [1, 2, 3].map((quarter) => lowestOfQuarter(values, quarter) / unit) as Levels;
}

function risesTwice([early, middle, late]: Levels, allowance: number): boolean {
  return middle - early > allowance && late - middle > allowance;
}

/** Members share the clients, so their gauges add up. But each has all data, so the largest storage counts. */
function clusterValues(calm: readonly Sample[], field: Field): number[] {
  const members = processesOf(calm).filter((name) => MEMBER_NAME.test(name));
  return calm.flatMap(({ processes }) => {
    const values = members.flatMap((name) => processes[name]?.[field] ?? []);
    if (values.length < members.length) return [];
    return field === "storageBytes"
      ? Math.max(...values)
      : values.reduce((sum, each) => sum + each);
  });
}

function growthVerdicts(calm: readonly Timed<Sample>[], process: string): Verdict[] {
  const states = calm.flatMap(({ processes }) => processes[process] ?? []);
  if (states.length < 0.75 * Math.max(calm.length, CALM_SAMPLES_MIN)) {
    return [{ name: process, isOk: false, text: `only ${states.length} samples in the calm half` }];
  }
  const seconds = (calm.at(-1)?.seconds ?? 0) - (calm[0]?.seconds ?? 0);
  const factor = seconds < WARM_SECONDS ? COLD_ALLOWANCE_FACTOR : 1;
  return GAUGES.flatMap(({ field, title, unit, share, least }) => {
    const values = states.flatMap((state) => state[field] ?? []);
    if (values.length === 0) return [];
    const levels = levelsOf(values, unit);
    const allowance = factor * Math.max(share * levels[0], least);
    const name = `${process}, ${title}`;
    const shown = levels.map((level) => Number(level.toFixed(1))).join(", ");
    if (!risesTwice(levels, allowance)) return { name, isOk: true, text: shown };
    const whole = MEMBER_NAME.test(process) ? levelsOf(clusterValues(calm, field), unit) : levels;
    const isOk = whole.every(Number.isFinite) && !risesTwice(whole, allowance);
    return {
      name,
      isOk,
      text: `${shown}: ${isOk ? "the cluster's is level" : "it keeps growing"}`,
    };
  });
}

/** A store that refuses its calls would have flat gauges too. */
function callsVerdict(calm: readonly Sample[]): Verdict {
  // In the first quarter, sockets may still return to a member that had failed.
  const settled = calm.slice(calm.length / 4);
  const calls = settled.reduce((sum, sample) => sum + sample.calls, 0);
  const failures = settled.flatMap((sample) => Object.entries(sample.failures));
  const failed = failures.reduce((sum, [, count]) => sum + count, 0);
  const example = failures[0] === undefined ? "" : `, the first with ${failures[0][0]}`;
  const isOk = calls > 0 && failed <= calls * FAILED_CALLS_SHARE_MAX;
  return { name: "calls without faults", isOk, text: `${failed} of ${calls} failed${example}` };
}

function connectedVerdict(record: readonly Timed[], calm: readonly Sample[]): Verdict {
  const clients = record.find((entry) => entry.type === "start")?.size.clients ?? Infinity;
  const late = calm.slice(0.75 * calm.length);
  const connected = Math.max(0, ...late.map((sample) => sample.connected));
  const isOk = connected >= clients * CONNECTED_SHARE_MIN;
  return { name: "connected", isOk, text: `${connected} of ${clients} clients near the end` };
}

export function verdictsOf(record: readonly Timed[]): Verdict[] {
  const calm = calmSamplesOf(record);
  const processes = processesOf(samplesOf(record));
  const isComplete = record.some(({ type }) => type === "end") && processes.length > 0;
  return [
    ...record.filter((entry) => entry.type === "verdict"),
    ...processes.flatMap((process) => growthVerdicts(calm, process)),
    callsVerdict(calm),
    connectedVerdict(record, calm),
    { name: "record", isOk: isComplete, text: isComplete ? "complete" : "incomplete" },
  ];
}
