/** Draws soak runs as an SVG, with a column for each run and a row for each figure. Dashed lines mark the faults. */
import type { Gauges, Sample, Timed } from "./record.ts";
import { GAUGES, processesOf, samplesOf } from "./verdicts.ts";

const WIDTH = 270;
const HEIGHT = 76;
const LEFT = 54;
const TOP = 70;
const ROW_HEIGHT = HEIGHT + 46;
const COLORS = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#555555"];
const STYLE =
  "text{font:11px sans-serif}.title{font-weight:bold}.end{text-anchor:end}" +
  "polyline{fill:none;stroke-width:1.4}.fault{stroke:#999;stroke-dasharray:2 3}";

type Line = (sample: Timed<Sample>, previous: Timed<Sample> | undefined) => number | undefined;

interface Panel {
  readonly title: string;
  readonly lines: readonly Line[];
  readonly isLogarithmic?: boolean;
}

/** Returns a counter's increase, or NaN if a restart has reset it. */
function increase(
  process: string,
  field: keyof Gauges,
  sample: Sample,
  previous: Sample | undefined,
): number {
  const difference =
    (sample.processes[process]?.[field] ?? NaN) - (previous?.processes[process]?.[field] ?? NaN);
  return difference >= 0 ? difference : NaN;
}

function panelsOf(processes: readonly string[]): Panel[] {
  const gauges = GAUGES.map(({ field, title, unit }) => ({
    title,
    lines: processes.map(
      (name): Line =>
        (sample) =>
          (sample.processes[name]?.[field] ?? NaN) / unit,
    ),
  }));
  const cores =
    (name: string): Line =>
    (sample, previous) =>
      increase(name, "cpuSeconds", sample, previous) / (sample.seconds - (previous?.seconds ?? 0));
  const rows =
    (field: keyof Gauges): Line =>
    (sample, previous) =>
      increase("workerd", field, sample, previous) /
      increase("workerd", "revision", sample, previous);
  return [
    ...gauges,
    { title: "CPU, cores", lines: processes.map(cores) },
    {
      title: "p99 (blue) and median, ms",
      lines: [(sample) => sample.p99Milliseconds, (sample) => sample.p50Milliseconds],
      isLogarithmic: true,
    },
    {
      title: "rows written (blue) and read, for each write",
      lines: [rows("rowsWritten"), rows("rowsRead")],
    },
  ];
}

function text(x: number, y: number, words: string | number, kind = ""): string {
  return `<text x="${x}" y="${y}" class="${kind}">${words}</text>`;
}

/** Returns the label at the top of an axis, and the one in its middle. */
function axisOf(largest: number, isLogarithmic: boolean): { top: number; middle: number } {
  if (isLogarithmic) {
    const middle = 10 ** Math.max(2, Math.ceil(Math.log10(largest) / 2));
    return { top: middle ** 2, middle };
  }
  const step = 10 ** Math.floor(Math.log10(largest || 1));
  const top = Number((Math.floor(largest / step + 1) * step).toPrecision(2));
  return { top, middle: top / 2 };
}

function drawPanel(
  { title, lines, isLogarithmic = false }: Panel,
  record: readonly Timed[],
): string[] {
  const samples = samplesOf(record);
  const series = lines.map((pick) =>
    samples
      .map((sample, position) => ({
        seconds: sample.seconds,
        value: pick(sample, samples[position - 1]) ?? NaN,
      }))
      .filter(({ value }) => Number.isFinite(value)),
  );
  const values = series.flat().map(({ value }) => value);
  if (values.length === 0) return [];
  const { top, middle } = axisOf(Math.max(...values), isLogarithmic);
  const length = samples.at(-1)?.seconds ?? 1;
  const x = (seconds: number): string => ((seconds / length) * WIDTH).toFixed(1);
  const y = (value: number): string => {
    const share = isLogarithmic ? Math.log(Math.max(1, value)) / Math.log(top) : value / top;
    return (HEIGHT * (1 - share)).toFixed(1);
  };
  const faults = record.filter(({ type }) => type === "fault");
  return [
    text(0, -6, title),
    `<rect width="${WIDTH}" height="${HEIGHT}" fill="#f4f4f4"/>`,
    text(-4, 8, top, "end"),
    text(-4, HEIGHT / 2 + 4, middle, "end"),
    text(-4, HEIGHT, isLogarithmic ? 1 : 0, "end"),
    text(WIDTH, HEIGHT + 13, `${Math.round(length / 60)} min`, "end"),
    ...faults.map(({ seconds }) => `<path class="fault" d="M${x(seconds)} 0v${HEIGHT}"/>`),
    ...series.map((points, position) => {
      const path = points.map(({ seconds, value }) => `${x(seconds)},${y(value)}`).join(" ");
      return `<polyline stroke="${COLORS[position % COLORS.length]}" points="${path}"/>`;
    }),
  ];
}

function drawRun(whole: readonly Timed[], column: number): string[] {
  const audit = whole.findIndex(({ type }) => type === "audit");
  const record = audit === -1 ? whole : whole.slice(0, audit);
  const start = record.find((entry) => entry.type === "start");
  const processes = processesOf(samplesOf(record));
  const left = LEFT + column * (WIDTH + LEFT);
  const legend = processes.map(
    (name, position) => `<tspan fill="${COLORS[position % COLORS.length]}">${name}</tspan>`,
  );
  return [
    text(
      left,
      20,
      `${start?.kind}: ${start?.size.clients} clients, ${start?.size.keys} keys`,
      "title",
    ),
    text(left, 38, legend.join(" "), "title"),
    ...panelsOf(processes).flatMap((panel, row) => [
      `<g transform="translate(${left} ${TOP + row * ROW_HEIGHT})">`,
      ...drawPanel(panel, record),
      "</g>",
    ]),
  ];
}

export function plotOf(records: readonly (readonly Timed[])[]): string {
  const width = records.length * (WIDTH + LEFT) + 20;
  const height = TOP + panelsOf([]).length * ROW_HEIGHT - 20;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}">`,
    `<style>${STYLE}</style>`,
    '<rect width="100%" height="100%" fill="#fff"/>',
    ...records.flatMap(drawRun),
    "</svg>\n",
  ].join("\n");
}
