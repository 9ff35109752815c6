/**
 * Draws the comparison with etcd as an SVG, with a row per workload and a panel per cluster size. A
 * bar shows Quorate's requests/s as a multiple of etcd's, on a logarithmic scale. Latency, CPU and
 * memory appear beside it as multiples.
 */
import { median } from "./compare.ts";
import { CPU, labelOf, MEMORY, multiple, P99, short, type Speed, type SpeedRow } from "./speed.ts";

const LABELS_WIDTH = 370;
const BARS_WIDTH = 190;
const NUMBER_WIDTH = 56;
const GAP = 30;
const TOP = 74;
const ROW_HEIGHT = 22;
const BAR_HEIGHT = 12;
const NOTE_HEIGHT = 17;
/** Space for the label after the longest bar. */
const BAR_NUMBER_WIDTH = 30;

const COLUMNS = [
  { title: "p99", pick: P99 },
  { title: "CPU", pick: CPU },
  { title: "memory", pick: MEMORY },
];
const PANEL_WIDTH = BARS_WIDTH + COLUMNS.length * NUMBER_WIDTH + GAP;

interface Scale {
  readonly ticks: readonly number[];
  x(ratio: number): number;
}

/** Returns the powers of two that enclose all bars. */
function scaleOf(ratios: readonly number[]): Scale {
  const known = ratios.filter((ratio) => ratio > 0);
  const least = Math.min(-1, Math.floor(Math.log2(Math.min(...known))));
  const most = Math.max(1, Math.ceil(Math.log2(Math.max(...known))));
  const unit = (BARS_WIDTH - BAR_NUMBER_WIDTH) / (most - least);
  return {
    ticks: Array.from({ length: most - least + 1 }, (_, index) => 2 ** (least + index)),
    x: (ratio) => (Math.log2(ratio) - least) * unit,
  };
}

interface Attributes {
  readonly anchor?: "end" | "middle";
  readonly kind?: string;
}

function text(x: number, y: number, words: string, { anchor, kind }: Attributes = {}): string {
  const how = [
    anchor === undefined ? "" : ` text-anchor="${anchor}"`,
    kind === undefined ? "" : ` class="${kind}"`,
  ];
  return `<text x="${x.toFixed(1)}" y="${y.toFixed(1)}"${how.join("")}>${words}</text>`;
}

function rowParts(row: SpeedRow, left: number, y: number, scale: Scale): string[] {
  const [ratio] = row.warm.ratio;
  const [from, to] = [scale.x(1), scale.x(ratio)];
  const kind = ratio >= 1 ? "good" : "bad";
  const start = (left + Math.min(from, to)).toFixed(1);
  const width = Math.abs(to - from).toFixed(1);
  const cold = scale.x(row.cold.ratio[0]);
  const middle = y + ROW_HEIGHT / 2;
  const parts = [
    `<rect class="${kind}" x="${start}" y="${middle - BAR_HEIGHT / 2}" width="${width}" height="${BAR_HEIGHT}" rx="1.5"/>`,
    `<circle class="cold" cx="${(left + cold).toFixed(1)}" cy="${middle}" r="3"/>`,
    text(left + Math.max(from, to, cold) + 6, middle + 4, short(ratio), { kind: "strong" }),
  ];
  for (const [place, { pick }] of COLUMNS.entries()) {
    const value = multiple(row.warm, pick);
    const x = left + BARS_WIDTH + (place + 1) * NUMBER_WIDTH;
    const verdict = Number.isNaN(value) ? "" : value <= 1 ? "better" : "worse";
    parts.push(text(x, middle + 4, short(value), { anchor: "end", kind: verdict }));
  }
  return parts;
}

function panel(rows: readonly SpeedRow[], labels: readonly string[], place: number, scale: Scale) {
  const left = LABELS_WIDTH + place * PANEL_WIDTH;
  const members = rows[0]?.members ?? 0;
  const bottom = TOP + labels.length * ROW_HEIGHT;
  const parts = [
    text(left, 18, `${members} member${members === 1 ? "" : "s"}`, { kind: "strong" }),
  ];
  for (const tick of scale.ticks) {
    const x = left + scale.x(tick);
    const kind = tick === 1 ? "etcd" : "axis";
    parts.push(
      `<line class="${kind}" x1="${x.toFixed(1)}" y1="${TOP - 4}" x2="${x.toFixed(1)}" y2="${bottom}"/>`,
      text(x, TOP - 10, tick === 1 ? "etcd" : String(tick), { anchor: "middle" }),
    );
  }
  for (const [column, { title }] of COLUMNS.entries()) {
    const x = left + BARS_WIDTH + (column + 1) * NUMBER_WIDTH;
    parts.push(text(x, TOP - 10, title, { anchor: "end" }));
  }
  for (const row of rows) {
    parts.push(...rowParts(row, left, TOP + labels.indexOf(labelOf(row)) * ROW_HEIGHT, scale));
  }
  return parts;
}

export function speedChart({ rows }: Speed): string {
  const sizes = [...new Set(rows.map(({ members }) => members))];
  const labels = [...new Set(rows.map((row) => labelOf(row)))];
  const scale = scaleOf(rows.flatMap(({ warm, cold }) => [warm.ratio[0], cold.ratio[0]]));
  const [width, height] = [
    LABELS_WIDTH + sizes.length * PANEL_WIDTH,
    TOP + labels.length * ROW_HEIGHT + 64,
  ];
  const warm = short(median(rows.map((row) => row.warm.ratio[0])));
  const cold = short(median(rows.map((row) => row.cold.ratio[0])));
  const notes = [
    `Bars: requests/s as a multiple of etcd's; the median is ${warm}.`,
    `Circles: the same in the first two seconds after a start; the median is ${cold}.`,
    "Numbers: multiples of etcd's; below 1 is better.",
  ];
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" role="img">`,
    `<title>Quorate's speed as a multiple of etcd's: the median is ${warm}</title>`,
    "<style>",
    "  text { font: 12px system-ui, sans-serif; fill: #57606a }",
    "  .strong { font-weight: 600 } .axis { stroke: #8c959f; stroke-width: 0.3 }",
    "  .etcd { stroke: #8c959f; stroke-width: 1.5 } .cold { fill: none; stroke: #8c959f; stroke-width: 1.5 }",
    "  .good { fill: #2da44e } .bad { fill: #d9622b } .better { fill: #1a7f37 } .worse { fill: #bc4c00 }",
    "  @media (prefers-color-scheme: dark) {",
    "    text { fill: #9da7b3 } .better { fill: #3fb950 } .worse { fill: #f0883e }",
    "  }",
    "</style>",
    ...labels.map((label, place) =>
      text(LABELS_WIDTH - 12, TOP + (place + 0.5) * ROW_HEIGHT + 4, label, { anchor: "end" }),
    ),
    ...sizes.flatMap((members, place) =>
      panel(
        rows.filter((row) => row.members === members),
        labels,
        place,
        scale,
      ),
    ),
    ...notes.map((note, place) =>
      text(LABELS_WIDTH, height - 8 - (notes.length - 1 - place) * NOTE_HEIGHT, note),
    ),
    "</svg>",
    "",
  ].join("\n");
}
