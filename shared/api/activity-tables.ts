/** The tables in which `quorate top` and the console show the reports of `activity.ts`. */
import { MEASURES, SUBJECTS, leading } from "./activity.ts";
import type { Activity, Measure, NotableCall, SpaceReport, SpaceUse } from "./activity.ts";

export interface ReportTable {
  readonly title: string;
  /** The name is last, so that a long one crowds out no number. */
  readonly columns: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

type SizeText = (bytes: number) => string;

const NOUNS = { callers: "caller", keys: "key", prefixes: "prefix", functions: "function" };

/** Returns the tables that have rows. */
export function activityTables(activity: Activity, by: Measure, sizeText: SizeText): ReportTable[] {
  const hasRows = activity.callers.some(({ rows }) => rows > 0);
  const measures = MEASURES.filter((measure) => hasRows || measure !== "rows");
  const loads = SUBJECTS.map((subject) => ({
    title: `The ${subject} with the most ${by}`,
    columns: [...measures, NOUNS[subject]],
    rows: leading(activity[subject], by).map((load) => [
      ...measures.map((each) => (each === "bytes" ? sizeText(load.bytes) : String(load[each]))),
      load.name,
    ]),
  }));
  const callRow = ({ milliseconds, bytes, method, caller, range }: NotableCall): string[] => [
    `${milliseconds.toFixed(1)} ms`,
    sizeText(bytes),
    method.slice(method.lastIndexOf("/") + 1),
    caller,
    range,
  ];
  const calls = (["slowest", "largest"] as const).map((kind) => ({
    title: `The ${kind} calls`,
    columns: ["time", "bytes", kind, "caller", "range"],
    rows: activity[kind].map(callRow),
  }));
  return [...loads, ...calls].filter(({ rows }) => rows.length > 0);
}

export function spaceTables(space: SpaceReport, sizeText: SizeText): ReportTable[] {
  const rowOf = ({ bytes, historyBytes, versions, name }: SpaceUse): string[] => [
    sizeText(bytes),
    sizeText(historyBytes),
    String(versions),
    name,
  ];
  return (["keys", "prefixes"] as const).map((subject) => ({
    title: `The ${subject} that take the most space`,
    columns: ["space", "history", "versions", NOUNS[subject]],
    rows: space[subject].map(rowOf),
  }));
}
