/** What a soak run writes down as it goes, as lines of JSON. Its verdicts and its plot need nothing else. */
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import type { Kind, Size } from "./options.ts";

/** The state of one server process. It lacks the figures that don't apply to it. */
export interface Gauges {
  /** The heap and its buffers, after a full garbage collection. */
  readonly heapBytes: number;
  /** Resident memory that no file backs, so a mapped database doesn't count. */
  readonly residentBytes: number;
  readonly descriptors: number;
  readonly cpuSeconds: number;
  /** The database's pages in use. */
  readonly storageBytes?: number;
  readonly revision?: number;
  readonly rowsWritten?: number;
  readonly rowsRead?: number;
}

export interface Sample {
  readonly type: "sample";
  /** The processes that responded, by name. */
  readonly processes: Readonly<Record<string, Gauges>>;
  readonly connected: number;
  /** The remaining fields cover the time since the previous sample. */
  readonly calls: number;
  /** The number of failed calls for each error. */
  readonly failures: Readonly<Record<string, number>>;
  readonly p50Milliseconds: number | undefined;
  readonly p99Milliseconds: number | undefined;
}

export interface Verdict {
  readonly name: string;
  readonly isOk: boolean;
  readonly text: string;
}

export type Entry =
  | { readonly type: "start"; readonly kind: Kind; readonly size: Size; readonly machine: string }
  | Sample
  | { readonly type: "fault"; readonly name: string }
  /** The half without faults begins, it ends, and the whole run ends. */
  | { readonly type: "calm" | "audit" | "end" }
  | ({ readonly type: "verdict" } & Verdict);

/** `seconds` counts from the start of the load. */
export type Timed<Each = Entry> = Each & { readonly seconds: number };

export class RunRecord {
  readonly #file: string;
  #beganAt: number | undefined;

  constructor(file: string) {
    this.#file = file;
    writeFileSync(file, "");
  }

  get seconds(): number {
    return this.#beganAt === undefined ? 0 : (performance.now() - this.#beganAt) / 1000;
  }

  startClock(): void {
    this.#beganAt = performance.now();
  }

  add(entry: Entry): void {
    const seconds = Number(this.seconds.toFixed(1));
    appendFileSync(this.#file, `${JSON.stringify({ seconds, ...entry })}\n`);
    if (entry.type === "verdict") console.log(`${seconds} s: ${verdictLine(entry)}`);
  }

  /** Records what a step returns or throws, so that one failure doesn't end the run. */
  async check(name: string, step: () => Promise<string>): Promise<void> {
    try {
      this.add({ type: "verdict", name, isOk: true, text: await step() });
    } catch (error) {
      this.add({ type: "verdict", name, isOk: false, text: String(error) });
    }
  }
}

export function verdictLine({ name, isOk, text }: Verdict): string {
  return `${isOk ? "ok    " : "FAILED"} ${name}: ${text}`;
}

export function readRecord(file: string): Timed[] {
  const lines = readFileSync(file, "utf8").trimEnd().split("\n");
  return lines.map((line) => JSON.parse(line) as Timed);
}
