/** Reads what the console shows from a member's `/metrics`, which is in Prometheus' text format. */

/** Cumulative counts, by the bucket's upper bound in seconds. */
export type Histogram = ReadonlyMap<number, number>;

export interface Scrape {
  /** The member's id in hexadecimal. */
  readonly member: string;
  /** The ranges that the member has served since it started. */
  readonly reads: number;
  readonly keys: number;
  readonly watchers: number;
  /** Undefined without a backup. */
  readonly backupLagSeconds: number | undefined;
  /** Undefined while the member's storage is healthy. */
  readonly storage?: "stalled" | "refilling" | "unrepairable" | undefined;
  /** The billed rows of a serverless store's voter, and for how long they have been counted. */
  readonly rows?:
    | { readonly read: number; readonly written: number; readonly seconds: number }
    | undefined;
  /** Request durations of all kinds. A member in a Durable Object has none. */
  readonly durations: Histogram;
  /** Whether each other member is connected. A member in a Durable Object reports none. */
  readonly connections: ReadonlyMap<string, boolean>;
}

/** Returns undefined if the text is not a member's metrics. */
export function parseScrape(text: string): Scrape | undefined {
  const values = new Map<string, number>();
  const durations = new Map<number, number>();
  const connections = new Map<string, boolean>();
  let member: string | undefined;
  for (const [, name = "", labels = "", number] of text.matchAll(/^(\w+)(\{.*\})? (\S+)$/gm)) {
    const label = (key: string): string => labels.split(`${key}="`)[1]?.split('"')[0] ?? "";
    const value = Number(number);
    if (name === "etcd_server_id") member = label("server_id");
    else if (name === "etcd_network_active_peers") connections.set(label("Remote"), value === 1);
    else if (name === "etcd_server_request_duration_seconds_bucket") {
      const bound = Number(label("le").replace("+Inf", "Infinity"));
      durations.set(bound, (durations.get(bound) ?? 0) + value);
    } else values.set(name, value);
  }
  if (member === undefined) return undefined;
  const seconds = values.get("quorate_sql_rows_counted_seconds");
  const read = values.get("quorate_sql_rows_read_total") ?? 0;
  const written = values.get("quorate_sql_rows_written_total") ?? 0;
  return {
    member,
    reads: values.get("etcd_mvcc_range_total") ?? 0,
    keys: values.get("etcd_debugging_mvcc_keys_total") ?? 0,
    watchers: values.get("etcd_debugging_mvcc_watcher_total") ?? 0,
    backupLagSeconds: values.get("quorate_backup_lag_seconds"),
    storage: storageOf(values),
    rows: seconds === undefined ? undefined : { read, written, seconds },
    durations,
    connections,
  };
}

function storageOf(values: ReadonlyMap<string, number>): Scrape["storage"] {
  if (values.get("quorate_storage_refilling") === 1) return "refilling";
  if (values.get("quorate_storage_unrepairable") === 1) return "unrepairable";
  return (values.get("quorate_storage_stalled_seconds") ?? 0) > 0 ? "stalled" : undefined;
}

/** What members have served between two rounds of scrapes. */
export interface Activity {
  readonly reads: number;
  readonly durations: Histogram;
}

/** Sums over the members that are in both rounds. Returns undefined if there is none. */
export function activityBetween(
  before: readonly Scrape[],
  after: readonly Scrape[],
): Activity | undefined {
  const durations = new Map<number, number>();
  let reads: number | undefined;
  for (const now of after) {
    const last = before.find(({ member }) => member === now.member);
    if (last === undefined) continue;
    // A member's counters begin at zero again when it restarts.
    const hasRestarted =
      now.reads < last.reads ||
      [...last.durations].some(([bound, count]) => (now.durations.get(bound) ?? 0) < count);
    const base = hasRestarted ? undefined : last;
    reads = (reads ?? 0) + now.reads - (base?.reads ?? 0);
    for (const [bound, count] of now.durations) {
      const added = count - (base?.durations.get(bound) ?? 0);
      durations.set(bound, (durations.get(bound) ?? 0) + added);
    }
  }
  return reads === undefined ? undefined : { reads, durations };
}

/**
 * Estimates a quantile in seconds, by linear interpolation within its bucket. Returns undefined for
 * an empty histogram.
 */
export function quantile(histogram: Histogram, share: number): number | undefined {
  const rank = share * (histogram.get(Infinity) ?? 0);
  if (rank === 0) return undefined;
  let lower = 0;
  let below = 0;
  for (const [bound, count] of [...histogram].sort(([one], [other]) => one - other)) {
    if (bound === Infinity) break;
    if (count >= rank) return lower + ((bound - lower) * (rank - below)) / (count - below);
    [lower, below] = [bound, count];
  }
  return lower;
}
