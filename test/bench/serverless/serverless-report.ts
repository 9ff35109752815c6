/** The table of the serverless benchmark. `bill.ts` has the prices of calls. */

/** The measurements that `--rows` selects. */
export const ROWS = ["idle", "restart", "cpu", "rate"] as const;
export type Row = (typeof ROWS)[number];

export interface Pair<Value> {
  readonly put: Value;
  readonly get: Value;
}

export interface Idle {
  /** Object calls and rows written, per second. */
  readonly calls: number;
  readonly rows: number;
  /** Latency of the first request after an eviction. Undefined: the object was not evicted. */
  readonly wakeMilliseconds: number | undefined;
}

export interface Speed {
  readonly cpuMicroseconds: number;
  readonly perSecond: number;
}

/** What was measured for one subject. */
export interface Figures {
  /** Undefined: the plain Durable Object. */
  readonly voters: number | undefined;
  idle?: Idle;
  restartMilliseconds?: number;
  alone?: Pair<Speed>;
  concurrent?: Pair<Speed>;
}

export function subjectName({ voters }: Pick<Figures, "voters">): string {
  if (voters === undefined) return "plain object";
  return voters === 1 ? "1 voter" : `${voters} voters`;
}

const rounded = (value: number): string => `${Number(value.toFixed(1))}`;
const milliseconds = (value: number | undefined): string | undefined =>
  value === undefined ? undefined : `${value.toFixed(0)} ms`;

function both<Value>(pair: Pair<Value> | undefined, text: (value: Value) => string) {
  return pair && `${text(pair.put)}, ${text(pair.get)}`;
}

/** The first subject is the baseline for ratios. Rows that were not measured are left out. */
export function serverlessTable(all: readonly Figures[], callers: number): string {
  const [plain] = all;
  const speed = (load: "alone" | "concurrent", field: keyof Speed) => (figures: Figures) => {
    const [own, base] = [figures[load], plain?.[load]];
    if (own === undefined || base === undefined) return undefined;
    const values = both(own, (each) => each[field].toFixed(0));
    if (figures === plain) return values;
    const ratios = { put: own.put[field] / base.put[field], get: own.get[field] / base.get[field] };
    return `${values} (**${both(ratios, (ratio) => ratio.toFixed(2))}** times)`;
  };
  const cells: Record<string, (figures: Figures) => string | undefined> = {
    "idle: object calls, rows written per second": ({ idle }) =>
      idle && `${rounded(idle.calls)}, ${rounded(idle.rows)}`,
    "idle: evicted": ({ idle }) => idle && (idle.wakeMilliseconds === undefined ? "no" : "yes"),
    "first response after an eviction": ({ idle }) => milliseconds(idle?.wakeMilliseconds),
    "first response after a restart of workerd": (each) => milliseconds(each.restartMilliseconds),
    "CPU per put, get with 1 caller, µs": speed("alone", "cpuMicroseconds"),
    [`CPU per put, get with ${callers} callers, µs`]: speed("concurrent", "cpuMicroseconds"),
    [`puts, gets per second with ${callers} callers`]: speed("concurrent", "perSecond"),
  };
  const lines = Object.entries(cells).flatMap(([name, cell]) => {
    const texts = all.map(cell);
    return texts.some((text) => text !== undefined)
      ? [[name, ...texts.map((text) => text ?? "-")]]
      : [];
  });
  return [["", ...all.map(subjectName)], ["---", ...all.map(() => "---")], ...lines]
    .map((line) => `| ${line.join(" | ")} |`)
    .join("\n");
}
