/**
 * `top` shows the whole cluster on one screen, refreshed every second: the members, their request
 * rates and disks, and the callers and keys behind their load. Without a terminal it prints one screen
 * and exits. If no member reports its activity, as in etcd, a watch finds the prefixes that change most.
 */
import { once } from "node:events";
import { setTimeout as pause } from "node:timers/promises";
import { activityTables, spaceTables } from "../../../../shared/api/activity-tables.ts";
import type { ReportTable } from "../../../../shared/api/activity-tables.ts";
import { MEASURES, RANKS_MAX, mergeActivity } from "../../../../shared/api/activity.ts";
import type { Measure, MemberActivity } from "../../../../shared/api/activity.ts";
import { RpcError } from "../../../../shared/api/errors.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { readActivity, readSpace } from "../../../network/client/reports.ts";
import type { NoReport } from "../../../network/client/reports.ts";
import { watchOf } from "../../../network/client/store-of.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { readMetrics } from "../../../network/client/member-metrics.ts";
import type { MemberMetrics } from "../../../network/client/member-metrics.ts";
import type { ReplyOf, WatchReply } from "../../../network/client/messages.ts";
import { targetOf, withClient } from "../../target/target.ts";
import type { Address, Target } from "../../target/target.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput, ParsedArgs } from "../../command.ts";
import { printable } from "../../output/escaped-output.ts";
import { quote } from "../../output/go-text.ts";
import { sizeText } from "../../output/show.ts";
import { holderTable } from "../leases/locks.ts";

const PREFIXES_SHOWN = 10;
/** The live screen shortens its tables, so that all of them fit a tall terminal. */
const LIVE_RANKS = 4;
/** Measuring the space reads the whole store. */
const SPACE_MILLISECONDS = 600_000;
/** The limit of prefixes that are counted between two screens. */
const PREFIXES_MAX = 10_000;

/** The size of a terminal that doesn't report one. */
const TERMINAL_ROWS = 24;
const TERMINAL_COLUMNS = 80;

const ENTER_ALTERNATE_SCREEN = "\u001b[?1049h\u001b[?25l";
const LEAVE_ALTERNATE_SCREEN = "\u001b[?25h\u001b[?1049l";
const TO_TOP = "\u001b[H";
const CLEAR_LINE = "\u001b[K";
const CLEAR_BELOW = "\u001b[J";

/** The state of a member at one moment. */
export interface MemberSample {
  readonly endpoint: string;
  readonly name: string;
  readonly at: number;
  readonly status?: ReplyOf<"status">;
  readonly milliseconds?: number;
  readonly metrics?: MemberMetrics | undefined;
  readonly activity?: MemberActivity | NoReport;
}

export const top: Action = (parsed, output) => {
  const interval = parsed.milliseconds("interval");
  if (interval < 100) throw new CommandFailure("--interval must be at least 100ms");
  const by = MEASURES.find((measure) => measure === parsed.text("by"));
  if (by === undefined) throw new CommandFailure(`--by must be one of ${MEASURES.join(", ")}`);
  return withClient(parsed, async (client) => {
    const stop = new AbortController();
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => stop.abort());
    const changes = new BusyPrefixes();
    let watch: ReturnType<typeof watchOf> | undefined;
    const isOnce = ["once", "space", "locks"].some((flag) => parsed.boolean(flag));
    const isLive = process.stdout.isTTY && !isOnce;
    if (isLive) quitOnKey(stop);
    const members = new Members(await targetOf(parsed), client);
    try {
      if (isLive) output.draw("out", ENTER_ALTERNATE_SCREEN);
      let before = await members.sample();
      if (reportsOf(before).length === 0) {
        watch = watchOf(await client.transport(), { key: Buffer.of(0), range_end: Buffer.of(0) });
      }
      const counted = watch === undefined ? Promise.resolve() : changes.count(watch);
      /** Only a failure ends `top`. The watch of a user who may not read every key just ends. */
      const failed = counted.then(() => new Promise<never>(() => undefined));
      failed.catch(() => undefined);
      while (!stop.signal.aborted) {
        await Promise.race([
          pause(interval, undefined, { signal: stop.signal }).catch(() => undefined),
          failed,
        ]);
        if (stop.signal.aborted) break;
        const now = await members.sample();
        const load = loadText(now, by, isLive ? LIVE_RANKS : RANKS_MAX);
        const frame = frameOf(before, now, watch && changes.busiest()) + load;
        if (!isLive) {
          output.out(frame);
          await printSurveys(parsed, output, client);
          break;
        }
        const { rows, columns } = process.stdout;
        const size = { rows: rows || TERMINAL_ROWS, columns: columns || TERMINAL_COLUMNS };
        const lines = fitted(frame, size).map(printable);
        output.draw("out", `${TO_TOP}${lines.join(`${CLEAR_LINE}\n`)}${CLEAR_BELOW}`);
        before = now;
      }
      return EXIT.done;
    } finally {
      watch?.close();
      members.close();
      if (isLive) output.draw("out", LEAVE_ALTERNATE_SCREEN);
    }
  });
};

function reportsOf(samples: readonly (MemberSample | undefined)[]): MemberActivity[] {
  const all = samples.flatMap((sample) => sample?.activity ?? []);
  return all.filter((activity) => "member" in activity);
}

const NO_CALLS = "No calls. A restart or a sleep clears the counts, so run this during the load.\n";

/** Adds up the members' reports, and names the members that have none. */
function loadText(samples: readonly MemberSample[], by: Measure, ranks: number): string {
  const gaps = samples.flatMap(({ name, activity }) =>
    activity && "problem" in activity ? [`\n${name} names no callers: ${activity.problem}\n`] : [],
  );
  const reports = reportsOf(samples);
  if (reports.length === 0) return gaps.join("");
  const merged = mergeActivity(reports);
  const tables = tablesText(activityTables(merged, by, sizeText), ranks);
  return `${gaps.join("")}\nthe last ${merged.seconds} s, by ${by}\n${tables || NO_CALLS}`;
}

/** Prints the tables that cost too much to refresh. */
async function printSurveys(
  parsed: ParsedArgs,
  output: CommandOutput,
  client: ClusterClient,
): Promise<void> {
  if (parsed.boolean("locks")) output.out(`\n${textTable(await holderTable(client, RANKS_MAX))}`);
  if (!parsed.boolean("space")) return;
  const space = await readSpace(client, SPACE_MILLISECONDS);
  if ("problem" in space) throw new CommandFailure(`--space: ${space.problem}`, EXIT.failed);
  output.out(tablesText(spaceTables(space, sizeText), RANKS_MAX));
}

function tablesText(tables: readonly ReportTable[], ranks: number): string {
  const texts = tables.map(({ columns, rows }) => {
    const titles = columns.map((column) => column.toUpperCase());
    return `\n${textTable([titles, ...rows.slice(0, ranks)])}`;
  });
  return texts.join("");
}

/** Crops a frame to the terminal. A line that wrapped would scroll the first ones out. */
export function fitted(frame: string, size: { rows: number; columns: number }): string[] {
  const lines = frame.split("\n").slice(0, size.rows - 1);
  // A full row leaves the cursor on its last character, which the erase sequence would delete.
  return lines.map((line) => line.slice(0, size.columns - 1));
}

/** Quits on q, Escape and Ctrl-C. */
function quitOnKey(stop: AbortController): void {
  const { stdin } = process;
  if (!stdin.isTTY) return;
  stdin.setRawMode(true);
  const ending = { signal: stop.signal };
  const read = async (): Promise<void> => {
    for (;;) {
      const [key] = (await once(stdin, "data", ending)) as [Buffer];
      if (["q", "\u001b", "\u0003"].includes(key.toString())) return stop.abort();
    }
  };
  read()
    .catch(() => undefined)
    .finally(() => {
      stdin.setRawMode(false);
      stdin.pause();
    });
}

/** Samples every member, over connections that stay open. */
class Members {
  readonly #target: Target;
  readonly #cluster: ClusterClient;
  readonly #clients = new Map<string, ClusterClient>();

  constructor(target: Target, cluster: ClusterClient) {
    this.#target = target;
    this.#cluster = cluster;
  }

  async sample(): Promise<MemberSample[]> {
    const { members } = await this.#cluster.call("memberList", { linearizable: false });
    const samples = members.flatMap((member) =>
      this.#target
        .addressesOf(member)
        .slice(0, 1)
        .map((address) => this.#sampleOne(address, member.name)),
    );
    return Promise.all(samples);
  }

  async #sampleOne(address: Address, name: string): Promise<MemberSample> {
    const endpoint = address.name;
    const client = this.#clients.get(endpoint) ?? (await address.connect());
    this.#clients.set(endpoint, client);
    const start = performance.now();
    try {
      const status = await client.call("status", {});
      const at = performance.now();
      const [metrics, activity] = await Promise.all([readMetrics(client), readActivity(client)]);
      return { endpoint, name, at, milliseconds: at - start, status, metrics, activity };
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      return { endpoint, name, at: performance.now() };
    }
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
  }
}

/** Counts changes by the first two segments of their keys. */
export class BusyPrefixes {
  #counts = new Map<string, number>();

  /** Resolves when the watch ends. */
  async count(watch: AsyncIterable<WatchReply>): Promise<void> {
    for await (const { events } of watch) {
      for (const { kv } of events) if (kv !== undefined) this.#add(prefixOf(kv.key));
    }
  }

  #add(prefix: string): void {
    // A prefix beyond the limit isn't counted until the next screen.
    if (this.#counts.size >= PREFIXES_MAX && !this.#counts.has(prefix)) return;
    this.#counts.set(prefix, (this.#counts.get(prefix) ?? 0) + 1);
  }

  /** Returns the prefixes with the most changes since the last call. */
  busiest(): (readonly [prefix: string, changes: number])[] {
    const all = [...this.#counts].toSorted(([, one], [, other]) => other - one);
    this.#counts = new Map();
    return all.slice(0, PREFIXES_SHOWN);
  }
}

/** Maps `/registry/pods/default/a` to `/registry/pods/`. */
export function prefixOf(key: Bytes): string {
  const text = quote(key).slice(1, -1);
  return /^\/?[^/]*\/(?:[^/]*\/)?/.exec(text)?.[0] ?? text;
}

/** For a member without a report, these counters include the calls that gRPC has not carried. */
const STORE_COUNTERS = ["range", "put", "delete", "txn"].map((op) => `etcd_mvcc_${op}_total`);

const TITLES = [
  "MEMBER",
  "ROLE",
  "VERSION",
  "LAG",
  "CALLS/S",
  "PUTS/S",
  "LATENCY",
  "DISK",
  "DB",
  "",
];

/** `changes` holds each prefix's count between the two samples. */
export function frameOf(
  before: readonly MemberSample[],
  now: readonly MemberSample[],
  changes: readonly (readonly [string, number])[] | undefined,
): string {
  const applied = now.map(({ status }) => status?.raftAppliedIndex ?? 0n);
  const newest = applied.reduce((most, each) => (each > most ? each : most), 0n);
  const rows = now.map((sample) => {
    const earlier = before.find(({ endpoint }) => endpoint === sample.endpoint);
    return rowOf(sample, earlier, newest);
  });
  const revision = now.reduce((most, { status }) => {
    const own = status?.header?.revision ?? 0n;
    return own > most ? own : most;
  }, 0n);
  const seconds = Math.max(0.001, ((now[0]?.at ?? 0) - (before[0]?.at ?? 0)) / 1000);
  const busy = changes?.map(([prefix, count]) => [rate(count / seconds), prefix]);
  return [
    `revision ${revision}, ${now.filter(({ status }) => status !== undefined).length} of ${now.length} members respond\n`,
    textTable([TITLES, ...rows]),
    ...now.flatMap((sample) =>
      overloadLine(
        sample,
        before.find(({ endpoint }) => endpoint === sample.endpoint),
      ),
    ),
    ...(busy === undefined ? [] : [textTable([["CHANGES/S", "PREFIX"], ...busy])]),
  ].join("\n");
}

const QUEUES = ["quorate_grpc_queue", "quorate_write_queue"];

/** Returns a line if calls wait in the member's queues, or have been refused there since the earlier sample. */
function overloadLine(
  { name, at, metrics }: MemberSample,
  before: MemberSample | undefined,
): string[] {
  let milliseconds = 0;
  let refused = 0;
  for (const queue of QUEUES) {
    const counter = `${queue}_refused_total`;
    milliseconds += 1000 * (metrics?.sum(`${queue}_delay_seconds`) ?? 0);
    refused += increase(before?.metrics?.sum(counter), metrics?.sum(counter))[0] ?? 0;
  }
  if (milliseconds < 1 && refused === 0) return [];
  const perSecond = rate((1000 * refused) / (at - (before?.at ?? 0)));
  return [
    `${name} is busy: calls queue for ${milliseconds.toFixed(0)} ms, and it refuses ${perSecond} a second\n`,
  ];
}

function rowOf(sample: MemberSample, before: MemberSample | undefined, newest: bigint): string[] {
  const { endpoint, name, status, metrics, milliseconds = 0 } = sample;
  if (status === undefined) return [name, "down", "", "", "", "", "", "", "", endpoint];
  const seconds = (sample.at - (before?.at ?? 0)) / 1000;
  const growth = (...names: readonly string[]): number[] => {
    const changes = names.flatMap((name) =>
      increase(before?.metrics?.sum(name), metrics?.sum(name)),
    );
    return changes.length === 0 ? [] : [changes.reduce((sum, each) => sum + each)];
  };
  const perSecond = (counts: readonly number[]): string =>
    counts.length === 0 ? "" : rate(Math.max(...counts) / seconds);
  const [earlier, later] = reportsOf([before, sample]);
  const reported = increase(earlier?.callsTotal, later?.callsTotal);
  const leads = status.leader === status.header?.member_id;
  const sync = metrics?.quantile("etcd_disk_wal_fsync_duration_seconds", 0.99, before?.metrics);
  return [
    name,
    leads ? "leader" : status.isLearner ? "learner" : "follower",
    status.version,
    String(newest - status.raftAppliedIndex),
    perSecond(
      reported.length > 0
        ? reported
        : [...growth("grpc_server_started_total"), ...growth(...STORE_COUNTERS)],
    ),
    perSecond(growth("etcd_mvcc_put_total")),
    `${milliseconds.toFixed(1)} ms`,
    sync === undefined ? "" : `${sync * 1000} ms`,
    sizeText(Number(status.dbSizeInUse)),
    endpoint,
  ];
}

/** The list is empty unless both values are known. A counter starts again at 0 when its member restarts. */
function increase(from: number | undefined, to: number | undefined): number[] {
  return from === undefined || to === undefined ? [] : [to < from ? to : to - from];
}

const rate = (perSecond: number): string =>
  perSecond >= 10 ? perSecond.toFixed(0) : perSecond.toFixed(1);

/** Formats columns with two spaces between them. */
function textTable(rows: readonly (readonly string[])[]): string {
  const widths = (rows[0] ?? []).map((_, column) =>
    Math.max(...rows.map((row) => row[column]?.length ?? 0)),
  );
  return rows
    .map(
      (row) =>
        `${row
          .map((text, column) => text.padEnd(widths[column] ?? 0))
          .join("  ")
          .trimEnd()}\n`,
    )
    .join("");
}
