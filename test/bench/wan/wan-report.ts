/** Formats the results of `wan.ts` as a table and as a chart. */
import { LEASED_PUT, OPERATIONS } from "./wan-calls.ts";
import type { Operation } from "./wan-calls.ts";

export interface WanCell {
  /** The one-way delay in milliseconds. */
  readonly delay: number;
  readonly operation: Operation | typeof LEASED_PUT;
  /** The protocol and route to the cluster. */
  readonly way: string;
  /** Latencies in milliseconds. */
  readonly p50: number;
  readonly p99: number;
}

/** Returns the quantile by the nearest-rank method. */
export function quantile(samples: readonly number[], share: number): number {
  const sorted = [...samples].sort((left, right) => left - right);
  return sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)] ?? Number.NaN;
}

const distinct = <Thing>(things: readonly Thing[]): Thing[] => [...new Set(things)];

function cellAt(
  cells: readonly WanCell[],
  at: Pick<WanCell, "operation" | "way" | "delay">,
): WanCell | undefined {
  return cells.find(
    ({ operation, way, delay }) =>
      operation === at.operation && way === at.way && delay === at.delay,
  );
}

/** One row per operation and route, and one column per delay, with p50 / p99. */
export function wanTable(cells: readonly WanCell[]): string {
  const delays = distinct(cells.map(({ delay }) => delay));
  const head = ["p50 / p99 ms", "way", ...delays.map((delay) => `${delay} ms each way`)];
  const rows: string[][] = [];
  for (const operation of [...OPERATIONS, LEASED_PUT] as const) {
    for (const way of distinct(cells.map((cell) => cell.way))) {
      const figures = delays.map((delay) => cellAt(cells, { operation, way, delay }));
      if (figures.every((cell) => cell === undefined)) continue;
      const shown = figures.map((cell) =>
        cell === undefined ? "-" : `${cell.p50.toFixed(0)} / ${cell.p99.toFixed(0)}`,
      );
      rows.push([operation, way, ...shown]);
    }
  }
  return markdownTable(head, rows);
}

export function markdownTable(head: readonly string[], rows: readonly string[][]): string {
  const lines = [head, head.map(() => "---"), ...rows];
  return lines.map((row) => `| ${row.join(" | ")} |`).join("\n");
}

const PANEL = { width: 320, labels: 150, bars: 130, title: 28, row: 18, gap: 10 };
const COLUMNS = 3;
const NOTE_HEIGHT = 24;

/** One panel per operation, with a bar for each route's p50 at the longest delay. The table has the rest. */
export function wanChart(cells: readonly WanCell[]): string {
  const longest = Math.max(...cells.map(({ delay }) => delay));
  const far = cells.filter(({ delay }) => delay === longest);
  const panels = OPERATIONS.map((operation) => far.filter((cell) => cell.operation === operation));
  const slowest = Math.max(...panels.flat().map(({ p50 }) => p50));
  const parts: string[] = [];
  let y = NOTE_HEIGHT;
  for (let first = 0; first < panels.length; first += COLUMNS) {
    const row = panels.slice(first, first + COLUMNS);
    for (const [column, panel] of row.entries()) {
      const position = `translate(${column * PANEL.width} ${y})`;
      parts.push(`<g transform="${position}">`, ...barsOf(panel, slowest), "</g>");
    }
    y += PANEL.title + Math.max(...row.map(({ length }) => length)) * PANEL.row + PANEL.gap;
  }
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${COLUMNS * PANEL.width} ${y}" role="img">`,
    "<style>",
    "  text { font: 12px system-ui, sans-serif; fill: #57606a }",
    "  .title { font-weight: 600 } .etcd { fill: #8c959f } .quorate { fill: #0891b2 }",
    "  @media (prefers-color-scheme: dark) { text { fill: #9da7b3 } }",
    "</style>",
    `<text x="4" y="16">Median latency in ms, with ${longest} ms each way to the members. Grey bars are etcd.</text>`,
    ...parts,
    "</svg>",
    "",
  ].join("\n");
}

function barsOf(cells: readonly WanCell[], slowest: number): string[] {
  const { labels, bars, title, row } = PANEL;
  const parts = [`<text class="title" x="${labels}" y="20">${cells[0]?.operation ?? ""}</text>`];
  for (const [place, { way, p50 }] of cells.entries()) {
    const top = title + place * row;
    const width = Math.max(1, (p50 / slowest) * bars);
    const kind = way.endsWith(", etcd") ? "etcd" : "quorate";
    parts.push(
      `<text x="${labels - 6}" y="${top + 10}" text-anchor="end">${way}</text>`,
      `<rect class="${kind}" x="${labels}" y="${top}" width="${width.toFixed(1)}" height="12"/>`,
      `<text x="${(labels + width + 4).toFixed(1)}" y="${top + 10}">${p50.toFixed(0)}</text>`,
    );
  }
  return parts;
}
