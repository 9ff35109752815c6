/**
 * Benchmark of continuous backup to a directory: what it costs puts, and how long a restore takes.
 *
 *     npm run bench -- backup puts [--pairs 4] [--rounds 10] [--seconds 4] [--control]
 *     npm run bench -- backup restore [--keys 1000000] [--log 864000]
 *
 * With `--control` neither member has a backup, which shows the method's own error.
 */
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { join } from "node:path";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { FileBucket } from "../../../node-runner/storage/backup/file-bucket.ts";
import { openEngine } from "../../../node-runner/storage/data-dir/engine.ts";
import { NodeFiles } from "../../../node-runner/system/files/node-files.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import { createStore } from "../../../shared/mvcc/mvcc-store.ts";
import { Archive } from "../../../shared/peer/backup/archive.ts";
import { writeBase } from "../../../shared/peer/backup/base-format.ts";
import { segmentName } from "../../../shared/peer/backup/names.ts";
import { encodeSegment } from "../../../shared/peer/backup/segment-format.ts";
import { BACKUP_SIZES } from "../../../shared/peer/backup/settings.ts";
import type { Entry } from "../../../shared/raft/types.ts";
import { encodeCommand } from "../../../shared/wire/command-codec.ts";
import { MAIN, startQuorate } from "../../support/processes/cluster.ts";
import type { Child } from "../../support/processes/child.ts";
import type { Cluster, Member } from "../../support/processes/cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { runLoad } from "../load/load.ts";
import { usageOfAll } from "../process-usage.ts";

const VALUE = new Uint8Array(100).fill(118);
const PUTS_PER_BATCH = 1000;
/** A day of uploads every five seconds. */
const SEGMENTS = 17_280;
/** V8 compiles during this time, which doesn't count. */
const WARM_UP_MILLISECONDS = 6000;
/** Shorter than most of a machine's noise, and much longer than a put or a sync. */
const TURN_MILLISECONDS = 125;

const text = (fallback: string) => ({ type: "string", default: fallback }) as const;
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    pairs: text("4"),
    rounds: text("10"),
    seconds: text("4"),
    control: { type: "boolean", default: false },
    keys: text("1000000"),
    log: text("864000"),
  },
});
const work = makeTempDir("bench-backup");

interface Cost {
  /** Puts per second. */
  readonly rate: number;
  /** The member's CPU time per put, in microseconds. */
  readonly cpu: number;
}

interface Round {
  readonly off: Cost;
  readonly on: Cost;
}

/** A member under load that runs only during its turns, and is stopped by a signal in between. */
class SlicedMember {
  readonly #cluster: Cluster;
  readonly #child: Child;
  #runMilliseconds = 0;
  #turnStartedAt: number | undefined;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#child = (cluster.members[0] as Member).child;
    this.#child.kill("SIGSTOP");
  }

  async takeTurn(): Promise<void> {
    this.#turnStartedAt = performance.now();
    this.#child.kill("SIGCONT");
    await sleep(TURN_MILLISECONDS);
    this.#child.kill("SIGSTOP");
    this.#runMilliseconds = this.#clock();
    this.#turnStartedAt = undefined;
  }

  /** Returns the cost in each round, under 100 clients. */
  async measure(): Promise<Cost[]> {
    const samples: { readonly seconds: number; readonly cpu: number }[] = [];
    const { windows, errors, firstError } = await runLoad({
      addresses: this.#cluster.addresses,
      clients: 100,
      connections: 10,
      workload: "put",
      seed: 1,
      windows: Array.from({ length: Number(values.rounds) }, (_, round) => ({
        waitMilliseconds: round === 0 ? WARM_UP_MILLISECONDS : 0,
        measureMilliseconds: 1000 * Number(values.seconds),
      })),
      onWindow: () => {
        const cpu = usageOfAll([this.#child.pid]).cpuSeconds;
        samples.push({ seconds: this.#clock() / 1000, cpu });
      },
    });
    if (errors > 0) throw new Error(firstError);
    return windows.map(({ calls }, round) => {
      const spent = (what: "seconds" | "cpu"): number =>
        (samples[2 * round + 1]?.[what] ?? NaN) - (samples[2 * round]?.[what] ?? NaN);
      return { rate: calls / spent("seconds"), cpu: (1e6 * spent("cpu")) / calls };
    });
  }

  stop(): Promise<void> {
    this.#child.kill("SIGCONT");
    return this.#cluster.stop();
  }

  /** How long the member has run. */
  #clock(): number {
    const now = performance.now();
    return this.#runMilliseconds + now - (this.#turnStartedAt ?? now);
  }
}

/** Starts a member with backup and one without, which take short turns so that both meet the same noise. */
async function measurePair(pair: number): Promise<Round[]> {
  const url = pathToFileURL(join(work, `bucket-${pair}`)).href;
  const flags = values.control ? [] : [`--backup-url=${url}`];
  const clusters = await Promise.all([startQuorate({}), startQuorate({ flags })]);
  const [off, on] = [new SlicedMember(clusters[0]), new SlicedMember(clusters[1])];
  const load = { isRunning: true };
  const costs = Promise.all([off.measure(), on.measure()]);
  // An error is thrown below, once no member is left stopped.
  void Promise.allSettled([costs]).then(() => (load.isRunning = false));
  while (load.isRunning) for (const member of [off, on]) await member.takeTurn();
  await Promise.all([off.stop(), on.stop()]);
  const [without, withBackup] = await costs;
  return without.map((cost, round) => ({ off: cost, on: withBackup[round] as Cost }));
}

function mean(numbers: readonly number[]): number {
  return numbers.reduce((sum, each) => sum + each, 0) / numbers.length;
}

/** Compares the means, and gives the standard error of the rounds' differences. */
function comparison(rounds: readonly Round[], figure: keyof Cost): string {
  const off = mean(rounds.map((round) => round.off[figure]));
  const differences = rounds.map((round) => round.on[figure] - round.off[figure]);
  const change = mean(differences);
  const variance = mean(differences.map((each) => (each - change) ** 2));
  const percent = (part: number): string => ((100 * part) / off).toFixed(1);
  const error = percent(Math.sqrt(variance / (rounds.length - 1)));
  return `${off.toFixed(1)} without, ${(off + change).toFixed(1)} with: ${percent(change)} ± ${error} %`;
}

async function comparePuts(): Promise<void> {
  const all: Round[] = [];
  const print = (title: string, rounds: readonly Round[]): void =>
    console.log(
      `${title}: puts/s ${comparison(rounds, "rate")}; µs of CPU per put ${comparison(rounds, "cpu")}`,
    );
  for (let pair = 1; pair <= Number(values.pairs); pair += 1) {
    const rounds = await measurePair(pair);
    print(`pair ${pair}`, rounds);
    all.push(...rounds);
  }
  print("all", all);
}

/** The stride visits each key once, out of key order. */
function keyAt(number: number): Uint8Array {
  return utf8(
    `/registry/pods/${String((number * 7_919_993) % Number(values.keys)).padStart(12, "0")}`,
  );
}

/** Writes the backup of a store that got all keys, then a base, then a day of overwrites. */
async function writeBackup(directory: string): Promise<void> {
  const archive = new Archive({
    bucket: new FileBucket(directory),
    sha256: () => createHash("sha256"),
  });
  const backend = openEngine({ files: new NodeFiles(), directory: join(work, "db") });
  const store = createStore(backend);
  for (let from = 0; from < Number(values.keys); from += PUTS_PER_BATCH) {
    backend.apply(1, (writer) => {
      for (let at = from; at < Math.min(Number(values.keys), from + PUTS_PER_BATCH); at += 1) {
        const transaction = store.begin(writer);
        transaction.put(keyAt(at), VALUE, 0n);
        transaction.end();
      }
      store.finishBatch(writer);
    });
    while (backend.congested) await nextTurn();
  }
  const timeline = "20260101T000000Z-00000000";
  let upload = { timeline, index: 1, revision: store.revision, time: 0, digest: 0, id: "0" };
  const view = backend.pin();
  await writeBase(archive, { upload, view, partBytes: BACKUP_SIZES.objectBytes, nextTurn });
  view.release();
  await backend.close();
  const count = Math.ceil(Number(values.log) / SEGMENTS);
  const plain = { lease: 0n, previousKv: false, ignoreValue: false, ignoreLease: false };
  const writes: Promise<number>[] = [];
  for (let segment = 0; segment < SEGMENTS; segment += 1) {
    const { index, revision, time, digest: digestBefore } = upload;
    const entries = Array.from({ length: count }, (_, place): Entry => {
      const command = {
        kind: "put",
        key: keyAt(3 * (index + place)),
        value: VALUE,
        ...plain,
      } as const;
      const data = encodeCommand({ request: undefined, identity: undefined, command });
      return { index: index + place + 1, term: 1, kind: "normal", data };
    });
    const marks = entries.map((entry, place) => ({
      index: entry.index,
      revision: revision + place + 1,
      time: time + Math.floor((5000 * (place + 1)) / count),
    }));
    const { pieces, digest } = encodeSegment({ digestBefore, entries, marks });
    upload = { ...upload, ...marks.at(-1), digest };
    writes.push(archive.write(segmentName({ ...upload, first: index + 1 }), ...pieces));
    if (writes.length === 64) await Promise.all(writes.splice(0));
  }
  await Promise.all(writes);
}

async function measureRestore(): Promise<void> {
  const directory = join(work, "bucket");
  await writeBackup(directory);
  const args = ["backup", "restore", pathToFileURL(directory).href, `--data-dir=${work}/restored`];
  const startedAt = performance.now();
  const child = spawn(process.execPath, [MAIN, ...args], { stdio: "inherit" });
  let [memory, cpu] = [0, 0];
  const sampler = setInterval(() => {
    const { anonymousBytes, cpuSeconds } = usageOfAll([child.pid ?? 0]);
    [memory, cpu] = [Math.max(memory, anonymousBytes), cpuSeconds];
  }, 250);
  const [code] = await once(child, "exit");
  clearInterval(sampler);
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(0);
  console.log(
    `${seconds} s, ${cpu.toFixed(0)} s of CPU, ${(memory / 2 ** 20).toFixed(0)} MiB of memory`,
  );
  process.exitCode = code;
}

await (positionals[0] === "restore" ? measureRestore() : comparePuts());
removeTempDir(work);
