/** The reports on who causes a member's load and what takes its space, as its JSON routes return them. */

/** These are paths of the JSON gateway, after `/v3/`. */
export const ACTIVITY_METHOD = "quorate/activity";
export const SPACE_METHOD = "quorate/space";

export const MEASURES = ["calls", "bytes", "conflicts", "refusals", "rows"] as const;
export type Measure = (typeof MEASURES)[number];

/**
 * `bytes` are those of requests and responses. A conflict is a transaction whose condition was false, and
 * a refusal is a call that failed. `rows` estimates what each voter of a serverless store has written.
 */
export type Load = Record<Measure, number>;

export interface NamedLoad extends Load {
  readonly name: string;
}

export const SUBJECTS = ["callers", "keys", "prefixes", "functions"] as const;
export type Subject = (typeof SUBJECTS)[number];

export interface NotableCall {
  readonly method: string;
  readonly caller: string;
  /** The key or range; of a transaction, the first one. */
  readonly range: string;
  readonly milliseconds: number;
  readonly bytes: number;
  /** When it ended, in milliseconds since 1970. */
  readonly time: number;
}

/** Each subject's list has its leading names by every measure. */
export interface Activity extends Readonly<Record<Subject, readonly NamedLoad[]>> {
  /** The period that it covers, which ends now. */
  readonly seconds: number;
  readonly slowest: readonly NotableCall[];
  readonly largest: readonly NotableCall[];
}

export interface MemberActivity extends Activity {
  /** The member's id in hexadecimal. */
  readonly member: string;
  /** The exact number of calls since the member started. */
  readonly callsTotal: number;
}

export interface SpaceUse {
  readonly name: string;
  /** The bytes of all stored versions, with their keys. */
  bytes: number;
  /** The part of `bytes` that a compaction would free. */
  historyBytes: number;
  versions: number;
}

export interface SpaceReport {
  readonly bytes: number;
  readonly keys: readonly SpaceUse[];
  readonly prefixes: readonly SpaceUse[];
}

export const RANKS_MAX = 10;

export function noLoad(): Load {
  return { calls: 0, bytes: 0, conflicts: 0, refusals: 0, rows: 0 };
}

/** Returns the items with the highest values of a field, highest first, without those that have 0. */
export function leading<Field extends string, Item extends Readonly<Record<Field, number>>>(
  items: readonly Item[],
  field: Field,
  count = RANKS_MAX,
): Item[] {
  const ranked = items.filter((item) => item[field] > 0);
  return ranked.sort((one, other) => other[field] - one[field]).slice(0, count);
}

/** Adds up the reports of several members or periods. */
export function mergeActivity(reports: readonly Activity[]): Activity {
  const merged = (subject: Subject): NamedLoad[] =>
    sumByName(reports.flatMap((each) => each[subject]));
  const slowest = reports.flatMap((each) => each.slowest);
  const largest = reports.flatMap((each) => each.largest);
  return {
    seconds: Math.max(0, ...reports.map(({ seconds }) => seconds)),
    callers: merged("callers"),
    keys: merged("keys"),
    prefixes: merged("prefixes"),
    functions: merged("functions"),
    slowest: leading(slowest, "milliseconds"),
    largest: leading(largest, "bytes"),
  };
}

function sumByName(loads: readonly NamedLoad[]): NamedLoad[] {
  const sums = new Map<string, NamedLoad>();
  for (const load of loads) {
    const sum = sums.get(load.name) ?? { name: load.name, ...noLoad() };
    for (const measure of MEASURES) sum[measure] += Math.round(load[measure]);
    sums.set(load.name, sum);
  }
  const all = [...sums.values()];
  return [...new Set(MEASURES.flatMap((measure) => leading(all, measure)))];
}
