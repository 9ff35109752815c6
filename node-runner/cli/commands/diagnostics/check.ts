/**
 * `check perf` tests whether the cluster sustains a load, and `check datascale` measures how much
 * memory keys take. Both use etcdctl's loads and thresholds, write below a prefix of their own, and
 * delete their keys at the end.
 */
import { randomBytes } from "node:crypto";
import { RpcError } from "../../../../shared/api/errors.ts";
import { prefixEnd } from "../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { pause } from "../../../../shared/base/time/timers.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { readMetrics } from "../../../network/client/member-metrics.ts";
import { targetOf, withClient, withClientAt } from "../../target/target.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput, ParsedArgs } from "../../command.ts";
import { defragment } from "../cluster/endpoints.ts";
import { bytesOfArgument } from "../../input/raw-text.ts";
import { ProgressLine } from "../../output/progress.ts";
import { shellWord } from "../../../system/shell-word.ts";

const SECONDS = 60;
/** The number of concurrent writers and the target rate of each load. */
const PERFORMANCE = {
  s: { writers: 50, perSecond: 150 },
  m: { writers: 200, perSecond: 1000 },
  l: { writers: 500, perSecond: 8000 },
  xl: { writers: 1000, perSecond: 15_000 },
} as const;
const SCALE = {
  s: { writers: 50, keys: 10_000 },
  m: { writers: 200, keys: 100_000 },
  l: { writers: 500, keys: 1_000_000 },
  xl: { writers: 1000, keys: 3_000_000 },
} as const;

const SHARE_MIN = 0.9;
const SLOWEST_SECONDS_MAX = 0.5;
const DEVIATION_SECONDS_MAX = 0.1;

type Load = keyof typeof PERFORMANCE;
const LOADS: Readonly<Record<string, Load>> = {
  s: "s",
  small: "s",
  m: "m",
  medium: "m",
  l: "l",
  large: "l",
  xl: "xl",
  xLarge: "xl",
};

function loadOf(parsed: ParsedArgs): Load {
  const text = parsed.text("load");
  const load = LOADS[text];
  if (load !== undefined) return load;
  throw new CommandFailure(`--load is "${text}": it must be s, m, l or xl`, EXIT.badFeature);
}

/** Latency statistics, in constant memory. */
class Durations {
  count = 0;
  slowest = 0;
  readonly failures = new Map<string, number>();
  #sum = 0;
  #squares = 0;

  add(seconds: number): void {
    this.count += 1;
    this.slowest = Math.max(this.slowest, seconds);
    this.#sum += seconds;
    this.#squares += seconds * seconds;
  }

  get deviation(): number {
    if (this.count === 0) return 0;
    const mean = this.#sum / this.count;
    return Math.sqrt(Math.max(0, this.#squares / this.count - mean * mean));
  }
}

/** `next` resolves with false when nothing is left to write. */
async function write(
  client: ClusterClient,
  prefix: Bytes,
  sizes: { readonly writers: number; readonly keyBytes: number; readonly valueBytes: number },
  next: () => Promise<boolean>,
): Promise<Durations> {
  const durations = new Durations();
  const value = Buffer.alloc(sizes.valueBytes);
  const writer = async (): Promise<void> => {
    while (await next()) {
      const key = Buffer.concat([
        prefix,
        Buffer.from(randomBytes(sizes.keyBytes / 2).toString("hex")),
      ]);
      const start = performance.now();
      try {
        await client.call("put", { key, value });
        durations.add((performance.now() - start) / 1000);
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
        const { message } = error;
        durations.failures.set(message, (durations.failures.get(message) ?? 0) + 1);
      }
    }
  };
  await Promise.all(Array.from({ length: sizes.writers }, writer));
  return durations;
}

/** Runs `body` below an empty prefix, and deletes its keys afterwards, also after an interrupt. */
async function withPrefix(
  parsed: ParsedArgs,
  output: CommandOutput,
  body: (client: ClusterClient, prefix: Bytes, stop: AbortSignal) => Promise<boolean>,
): Promise<number> {
  const name = parsed.text("prefix");
  const prefix = bytesOfArgument(name);
  if (prefix.length === 0) throw new CommandFailure("--prefix must not be empty");
  const range = { key: prefix, range_end: prefixEnd(prefix) };
  const stop = new AbortController();
  const interrupt = (): void => stop.abort();
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, interrupt);
  const passed = await withClient(parsed, async (client) => {
    const { count } = await client.call("range", { ...range, count_only: true });
    if (count > 0n) {
      const text = `there are keys below ${name}: \`quorate del --prefix ${shellWord(name)}\` deletes them`;
      throw new CommandFailure(text, EXIT.badInput);
    }
    try {
      return await body(client, prefix, stop.signal);
    } finally {
      const { header } = await client.call("deleteRange", range);
      const revision = header?.revision ?? 0n;
      if (parsed.boolean("auto-compact"))
        await client.call("compact", { revision, physical: true });
    }
  });
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.off(signal, interrupt);
  if (parsed.boolean("auto-defrag")) await defragment(output, (await targetOf(parsed)).endpoints);
  if (stop.signal.aborted) throw new CommandFailure("interrupted", EXIT.interrupted);
  return passed ? EXIT.done : EXIT.failed;
}

function reportFailures(output: CommandOutput, { failures }: Durations): boolean {
  if (failures.size === 0) return true;
  output.out("FAIL: too many errors\n");
  for (const [text, count] of failures) output.out(`FAIL: ERROR(${text}) -> ${count}\n`);
  return false;
}

export const performanceCheck: Action = (parsed, output) => {
  const { writers, perSecond } = PERFORMANCE[loadOf(parsed)];
  return withPrefix(parsed, output, async (client, prefix, stop) => {
    const start = performance.now();
    const progress = new ProgressLine(output);
    let sent = 0;
    const next = async (): Promise<boolean> => {
      const at = start + (sent * 1000) / perSecond;
      sent += 1;
      const wait = at - performance.now();
      if (wait > 0) await pause(wait);
      const seconds = (performance.now() - start) / 1000;
      progress.show(() => `${Math.floor(seconds)} of ${SECONDS} s`);
      return seconds < SECONDS && !stop.aborted;
    };
    const durations = await write(
      client,
      prefix,
      { writers, keyBytes: 256, valueBytes: 1024 },
      next,
    );
    progress.end();
    const rate = durations.count / ((performance.now() - start) / 1000);
    const results: (readonly [passed: boolean, pass: string, fail: string])[] = [
      [
        rate / perSecond > SHARE_MIN,
        `PASS: Throughput is ${Math.floor(rate) + 1} writes/s`,
        `FAIL: Throughput too low: ${Math.floor(rate) + 1} writes/s`,
      ],
      [
        durations.slowest <= SLOWEST_SECONDS_MAX,
        `PASS: Slowest request took ${durations.slowest.toFixed(6)}s`,
        `Slowest request took too long: ${durations.slowest.toFixed(6)}s`,
      ],
      [
        durations.deviation <= DEVIATION_SECONDS_MAX,
        `PASS: Stddev is ${durations.deviation.toFixed(6)}s`,
        `Stddev too high: ${durations.deviation.toFixed(6)}s`,
      ],
    ];
    let passed = reportFailures(output, durations);
    for (const [isMet, pass, fail] of results) {
      output.out(`${isMet ? pass : fail}\n`);
      passed &&= isMet;
    }
    output.out(passed ? "PASS\n" : "FAIL\n");
    return passed;
  });
};

export const scaleCheck: Action = async (parsed, output) => {
  const { writers, keys } = SCALE[loadOf(parsed)];
  const target = await targetOf(parsed);
  const [endpoint = target] = target.endpoints;
  const name = "process_resident_memory_bytes";
  const memory = async (): Promise<number | undefined> =>
    (await withClientAt(endpoint, readMetrics))?.sum(name);
  const unread = (when: string): false => {
    output.out(`FAIL: Could not read ${name} ${when} the put operations.\n`);
    return false;
  };
  return withPrefix(parsed, output, async (_client, prefix, stop) => {
    const before = await memory();
    if (before === undefined) return unread("before");
    output.out(
      `Start data scale check for work load [${keys} key-value pairs, 1024 bytes per key-value, ${writers} concurrent clients].\n`,
    );
    const progress = new ProgressLine(output);
    let sent = 0;
    const next = (): Promise<boolean> => {
      sent += 1;
      progress.show(() => `${sent} of ${keys} keys`);
      return Promise.resolve(sent <= keys && !stop.aborted);
    };
    const client = await endpoint.connect();
    const durations = await write(
      client,
      prefix,
      { writers, keyBytes: 512, valueBytes: 512 },
      next,
    );
    client.close();
    progress.end();
    const after = await memory();
    if (after === undefined) return unread("after");
    const used = (after - before) / (1024 * 1024);
    if (!reportFailures(output, durations)) return false;
    output.out(`PASS: Approximate system memory used : ${used.toFixed(2)} MB.\n`);
    return true;
  });
};
