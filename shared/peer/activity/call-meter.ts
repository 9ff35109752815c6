/**
 * Counts a member's recent calls by caller, key, prefix and function, and logs the slow ones. It keeps the
 * current period and the one before in memory. Calls and reports turn the periods, so it needs no timer.
 *
 * Every call is timed and measured. Under load only a random sample is attributed to callers and keys, and each
 * sampled call also counts for those that were skipped.
 */
import { RANKS_MAX, leading, mergeActivity } from "../../api/activity.ts";
import type { Activity, Load, NotableCall } from "../../api/activity.ts";
import type { Op } from "../../wire/command.ts";
import type { CallOrigin } from "../../wire/link.ts";
import type { Host } from "../host.ts";
import type { CallContext } from "../services.ts";
import { keyName, oneLine, prefixesOf, rangeName, readable } from "./key-names.ts";
import type { Touched } from "./key-names.ts";
import { LoadTable } from "./load-table.ts";

const PERIOD_MILLISECONDS = 60_000;
/** The sampling rate falls within each second: it is 1 for the first 64 calls, 1/2 for the next 64, then 1/3. */
const SAMPLE_STEP = 64;
/** A call of this size is always sampled, because a few such calls can outweigh all others. */
const LARGE_BYTES = 64 * 1024;
const TXN_KEYS_MAX = 8;
/** When a member is overloaded, all of its calls are slow. */
const LINES_PER_SECOND_MAX = 10;
/** A Durable Object stores a larger value in rows of its own, and deletes those when it compacts. */
const INLINE_BYTES_MAX = 2048;
const ROW_BYTES_MAX = 768 * 1024;

export interface MeasuredCall {
  readonly method: string;
  readonly call: CallContext;
  /** It is undefined for a call without keys. */
  readonly target: Op | Touched | undefined;
  readonly startedAt: number;
  readonly requestBytes: number;
  readonly responseBytes: number;
  readonly hasWritten: boolean;
  readonly outcome: "done" | "conflict" | "refused";
}

export interface MeterOptions {
  readonly host: Pick<Host, "now" | "wallClock" | "report">;
  /** Returns the authenticated user, while authentication is enabled. */
  readonly userOf: (call: CallContext) => string | undefined;
  readonly slowMilliseconds: number;
  readonly logsKeys: boolean;
  readonly billsRows: boolean;
}

class Period {
  readonly startedAt: number;
  readonly callers = new LoadTable();
  readonly keys = new LoadTable();
  readonly prefixes = new LoadTable();
  readonly functions = new LoadTable();
  slowest: NotableCall[] = [];
  largest: NotableCall[] = [];

  constructor(startedAt: number) {
    this.startedAt = startedAt;
  }

  report(now: number): Activity {
    return {
      seconds: Math.ceil((now - this.startedAt) / 1000),
      callers: this.callers.list(oneLine),
      keys: this.keys.list(readable),
      prefixes: this.prefixes.list(readable),
      functions: this.functions.list(oneLine),
      slowest: this.slowest,
      largest: this.largest,
    };
  }
}

export class CallMeter {
  callsTotal = 0;
  readonly #options: MeterOptions;
  #current: Period;
  #previous: Period | undefined;
  #second = { endsAt: -Infinity, calls: 0, lines: 0 };
  #omittedLines = 0;
  /** The sample has its own generator, so that it takes no numbers from a simulation's. */
  #random = 1;

  constructor(options: MeterOptions) {
    this.#options = options;
    this.#current = new Period(this.now());
  }

  now(): number {
    return this.#options.host.now();
  }

  count(measured: MeasuredCall): void {
    const now = this.now();
    if (now >= this.#second.endsAt) {
      this.#second = { endsAt: now + 1000, calls: 0, lines: 0 };
      this.#turn(now);
    }
    this.callsTotal += 1;
    const milliseconds = now - measured.startedAt;
    const bytes = measured.requestBytes + measured.responseBytes;
    if (milliseconds >= this.#options.slowMilliseconds) this.#log(measured, milliseconds);
    this.#noteIfExtreme(measured, milliseconds, bytes);
    const weight = bytes >= LARGE_BYTES ? 1 : this.#drawWeight();
    if (weight > 0) this.#attribute(measured, bytes, weight);
  }

  report(): Activity {
    const now = this.now();
    this.#turn(now);
    const periods = [this.#previous, this.#current];
    return mergeActivity(periods.flatMap((period) => period?.report(now) ?? []));
  }

  #turn(now: number): void {
    const passed = Math.floor((now - this.#current.startedAt) / PERIOD_MILLISECONDS);
    if (passed < 1) return;
    const startedAt = this.#current.startedAt + passed * PERIOD_MILLISECONDS;
    this.#previous = passed === 1 ? this.#current : new Period(startedAt - PERIOD_MILLISECONDS);
    this.#current = new Period(startedAt);
  }

  /** Returns for how many calls this one counts, or 0 if it is passed over. */
  #drawWeight(): number {
    this.#second.calls += 1;
    const weight = Math.ceil(this.#second.calls / SAMPLE_STEP);
    this.#random = (Math.imul(this.#random, 1_664_525) + 1_013_904_223) >>> 0;
    return this.#random * weight < 2 ** 32 ? weight : 0;
  }

  #attribute(measured: MeasuredCall, bytes: number, weight: number): void {
    const { call, outcome } = measured;
    const { callers, functions } = this.#current;
    const load: Load = {
      calls: weight,
      bytes: weight * bytes,
      conflicts: outcome === "conflict" ? weight : 0,
      refusals: outcome === "refused" ? weight : 0,
      rows: this.#options.billsRows ? weight * writtenRows(measured) : 0,
    };
    callers.add(this.#callerOf(call), load);
    if (call.origin?.functionName !== undefined) functions.add(call.origin.functionName, load);
    const ranges = rangesOf(measured.target);
    if (ranges.length > 1) this.#shareAmong(ranges, load);
    else if (ranges[0] !== undefined) this.#chargeTo(ranges[0], load);
  }

  #chargeTo(range: Touched, load: Load): void {
    const { keys, prefixes } = this.#current;
    const start = keyName(range.key);
    keys.add(rangeName(range, start), load);
    for (const name of prefixesOf(start)) prefixes.add(name, load);
  }

  /** The keys of a transaction share its bytes and rows evenly. */
  #shareAmong(ranges: readonly Touched[], load: Load): void {
    const { keys, prefixes } = this.#current;
    const starts = new Map<string, string>();
    for (const range of ranges) {
      const start = keyName(range.key);
      starts.set(rangeName(range, start), start);
    }
    const share = { ...load, bytes: load.bytes / starts.size, rows: load.rows / starts.size };
    for (const name of starts.keys()) keys.add(name, share);
    // However many of its keys have a prefix, it is one call of that prefix.
    const further = { ...share, calls: 0, conflicts: 0, refusals: 0 };
    const names = [...starts.values()].flatMap(prefixesOf);
    for (const [position, name] of names.entries()) {
      prefixes.add(name, names.indexOf(name) === position ? share : further);
    }
  }

  #noteIfExtreme(measured: MeasuredCall, milliseconds: number, bytes: number): void {
    const period = this.#current;
    const isSlow = milliseconds > (period.slowest[RANKS_MAX - 1]?.milliseconds ?? 0);
    const isLarge = bytes > (period.largest[RANKS_MAX - 1]?.bytes ?? 0);
    if (!isSlow && !isLarge) return;
    const notable: NotableCall = {
      method: measured.method,
      caller: oneLine(this.#callerOf(measured.call)),
      range: firstRangeOf(measured),
      milliseconds,
      bytes,
      time: this.#options.host.wallClock(),
    };
    if (isSlow) period.slowest = leading([...period.slowest, notable], "milliseconds");
    if (isLarge) period.largest = leading([...period.largest, notable], "bytes");
  }

  /** The line has a key only on request, because keys can be secrets. */
  #log(measured: MeasuredCall, milliseconds: number): void {
    this.#second.lines += 1;
    if (this.#second.lines > LINES_PER_SECOND_MAX) {
      this.#omittedLines += 1;
      return;
    }
    const { method, call, requestBytes, responseBytes } = measured;
    this.#options.host.report("warn", "request stats", {
      method,
      seconds: milliseconds / 1000,
      caller: oneLine(this.#callerOf(call)),
      ...(this.#options.logsKeys && { range: firstRangeOf(measured) }),
      requestBytes,
      responseBytes,
      ...(this.#omittedLines > 0 && { omitted: this.#omittedLines }),
    });
    this.#omittedLines = 0;
  }

  /**
   * Any link can name a tenant or a label. Without users, whoever may open one is an administrator. With users, the
   * verified name comes first, so that nobody can pass for another.
   */
  #callerOf(call: CallContext): string {
    const user = this.#options.userOf(call);
    const tenant = call.origin?.tenant;
    if (tenant) return user === undefined ? `tenant ${tenant}` : `user ${user} for ${tenant}`;
    const label = call.origin && labelOf(call.origin);
    const suffix = label ? ` (${label})` : "";
    if (user !== undefined) return `user ${user}${suffix}`;
    if (call.from === undefined) return label || "unnamed";
    return `address ${call.from.replace(/:\d+$/, "")}${suffix}`;
  }
}

/** A function's reads and commits count for its caller, if that has a label. */
function labelOf({ label, functionName }: CallOrigin): string | undefined {
  return label ?? (functionName === undefined ? undefined : "functions");
}

function firstRangeOf({ target }: MeasuredCall): string {
  const [first] = rangesOf(target);
  return first === undefined ? "" : readable(rangeName(first));
}

function rangesOf(target: MeasuredCall["target"], found: Touched[] = []): Touched[] {
  if (target === undefined) return found;
  if ("key" in target) {
    found.push(target);
    return found;
  }
  for (const parts of [target.success, target.compares, target.failure]) {
    for (const part of parts) {
      if (found.length >= TXN_KEYS_MAX) return found;
      rangesOf(part, found);
    }
  }
  return found;
}

function writtenRows({ hasWritten, requestBytes }: MeasuredCall): number {
  if (!hasWritten) return 0;
  return requestBytes <= INLINE_BYTES_MAX ? 1 : 1 + 2 * Math.ceil(requestBytes / ROW_BYTES_MAX);
}
