/**
 * Measures the storage engine of a serverless store in local workerd, beside that
 * of another checkout if one is given. Both get the load in alternating turns.
 *
 *     npm run bench -- pages [--other DIR] [--keys 100000]
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { Prng } from "../../../shared/base/prng.ts";
import { connect, type Store } from "../../../shared/sdk/client/index.ts";
import { readOrExit } from "../../support/usage.ts";
import { median } from "../comparison/compare.ts";
import { machineLine } from "../report.ts";
import { BenchWorker, VALUE_BYTES } from "./serverless-worker.ts";

const { other, keys: KEYS } = readOrExit(() => {
  const { values } = parseArgs({
    options: { other: { type: "string" }, keys: { type: "string", default: "100000" } },
  });
  if (!/^[1-9]\d*$/.test(values.keys)) throw new Error("--keys must be a positive integer");
  return { other: values.other, keys: Number(values.keys) };
}, "pages.ts [--other DIR] [--keys N]");
const TURNS = 6;
/** The compiler needs about a thousand requests. */
const WARM_UP_TURNS = 2;
const WAKES = 21;
const BATCH = 100;
const VALUE = "v".repeat(VALUE_BYTES);

const prng = new Prng(1);
const keyOf = (number: number): string => `k/${String(number).padStart(6, "0")}`;
const randomKey = (): string => keyOf(prng.below(KEYS));
const randomKeys = (): string[] => [...new Set(Array.from({ length: BATCH }, randomKey))];

interface Subject {
  readonly worker: BenchWorker;
  readonly store: Store<string>;
  readonly figures: Map<string, number>;
  /** The longest response time so far, in milliseconds. */
  slowest: number;
}

async function send({ worker }: Subject, init: RequestInit = {}): Promise<void> {
  const response = await fetch(`${worker.url}/kv/${randomKey()}`, init);
  const text = await response.text();
  if (!response.ok) throw new Error(`HTTP ${response.status}: ${text}`);
}

const put = (subject: Subject): Promise<void> => send(subject, { method: "PUT", body: VALUE });

/** The puts of all turns include at least one writeback. */
const WORKLOADS = [
  { name: "get", calls: 650, keys: 1, run: (subject: Subject) => send(subject) },
  { name: "put", calls: 650, keys: 1, run: put },
  {
    name: `get in a batch of ${BATCH}`,
    calls: 30,
    keys: BATCH,
    run: ({ store }: Subject) => store.getMany(randomKeys()),
  },
  {
    name: `put in a batch of ${BATCH}`,
    calls: 30,
    keys: BATCH,
    run: ({ store }: Subject) => store.putMany(randomKeys().map((key) => [key, VALUE])),
  },
];

async function measureCpu(subjects: readonly Subject[]): Promise<void> {
  for (const { name, calls, keys, run } of WORKLOADS) {
    const label = `CPU per random ${name}, µs`;
    for (let turn = 1 - WARM_UP_TURNS; turn <= TURNS; turn += 1) {
      for (const subject of subjects) {
        const before = subject.worker.cpuSeconds;
        for (let call = 0; call < calls; call += 1) {
          const began = performance.now();
          await run(subject);
          if (turn > 0) subject.slowest = Math.max(subject.slowest, performance.now() - began);
        }
        const share = (1e6 * (subject.worker.cpuSeconds - before)) / (TURNS * calls * keys);
        subject.figures.set(label, turn <= 0 ? 0 : (subject.figures.get(label) ?? 0) + share);
      }
    }
  }
}

/** The writes between the wakes take the journal through all its lengths. */
async function measureWakes(subject: Subject): Promise<void> {
  const times: number[] = [];
  for (let wake = 0; wake < WAKES; wake += 1) {
    for (let count = 0; count < 190; count += 1) await put(subject);
    await subject.worker.evict();
    const began = performance.now();
    await send(subject);
    times.push(performance.now() - began);
  }
  subject.figures.set("first response after an eviction, median ms", median(times));
  subject.figures.set("the same, slowest ms", Math.max(...times));
}

await using stack = new AsyncDisposableStack();
const subjects: Subject[] = [];
for (const checkout of other === undefined ? [{}] : [{}, { root: resolve(other) }]) {
  const subject = { voters: 1, metered: false, inspected: true, ...checkout };
  const worker = stack.use(await BenchWorker.start(subject));
  const store = connect({ edge: worker.url, timeoutMilliseconds: 60_000 });
  stack.defer(() => store.close());
  await store.putMany(Array.from({ length: KEYS }, (_, number) => [keyOf(number), VALUE]));
  subjects.push({ worker, store, figures: new Map(), slowest: 0 });
}
await measureCpu(subjects);
for (const subject of subjects) {
  const { worker, store, figures } = subject;
  figures.set("slowest response, ms", subject.slowest);
  figures.set("database, MB", (await store.status()).dbSize / 1e6);
  figures.set("the isolate's memory, MB", (await worker.isolateBytes()) / 1e6);
  store.close();
  await measureWakes(subject);
}
console.log(machineLine());
for (const label of subjects[0]?.figures.keys() ?? []) {
  const cells = subjects.map(({ figures }) => figures.get(label)?.toFixed(1));
  console.log(`| ${[label, ...cells].join(" | ")} |`);
}
