/** The table of `--overload`, and its plot of goodput over offered load. */
import type { PeakFigures } from "../../support/open-loop.ts";
import { BYSTANDERS } from "./cases.ts";

export interface CaseResult extends PeakFigures {
  readonly name: string;
  readonly capacity: number;
  readonly leasesLost: number;
  readonly elections: number;
}

export const TABLE_HEAD = `| Case | Capacity, calls/s | Goodput at 0.5 | at 2 | at 4 | at 0.5 again | Median before, ms | Median after, ms | Unknown outcomes | Leases lost of ${BYSTANDERS} | Elections |
|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|`;

export function rowOf({
  name,
  capacity,
  phases,
  calls,
  unknown,
  leasesLost,
  elections,
}: CaseResult): string {
  const medians = [phases[0], phases.at(-1)].map((phase) => phase?.medianMilliseconds ?? Infinity);
  const cells = [
    name,
    Math.round(capacity),
    ...phases.map(({ goodput }) => goodput.toFixed(2)),
    ...medians.map((median) => (median < Infinity ? Math.round(median) : "")),
    `${((100 * unknown) / calls).toFixed(1)} %`,
    leasesLost,
    elections,
  ];
  return `| ${cells.join(" | ")} |`;
}

/** Paul Tol's muted palette, two greys and black, which colour-blind readers can tell apart. */
const COLOURS = [
  "#332288",
  "#88ccee",
  "#44aa99",
  "#117733",
  "#999933",
  "#ddcc77",
  "#cc6677",
  "#882255",
  "#aa4499",
  "#999999",
  "#555555",
  "#000000",
];
const FRAME = { left: 60, top: 20, width: 400, height: 240 };
const LOAD_MAX = 4;

export function plotOf(results: readonly CaseResult[]): string {
  const goodputs = results.flatMap(({ phases }) => phases.map(({ goodput }) => goodput));
  const halves = Math.ceil(2 * Math.max(1, ...goodputs));
  const x = (load: number): number => FRAME.left + (FRAME.width * load) / LOAD_MAX;
  const y = (goodput: number): number =>
    Math.round(FRAME.top + FRAME.height * (1 - (2 * goodput) / halves));
  const grid = Array.from({ length: halves + 1 }, (_, step) => [
    `<path d="M${x(0)} ${y(step / 2)}H${x(LOAD_MAX)}" stroke="#ddd"/>`,
    `<text x="${x(0) - 8}" y="${y(step / 2) + 4}" text-anchor="end">${step / 2}</text>`,
  ]);
  const ticks = [0, 1, 2, 3, 4].map(
    (load) => `<text x="${x(load)}" y="${y(0) + 18}" text-anchor="middle">${load}</text>`,
  );
  const lines = results.map(({ name, phases }, index) => {
    const colour = COLOURS[index % COLOURS.length];
    const rising = phases.slice(0, -1);
    const points = rising.map(({ load, goodput }) => `${x(load)},${y(goodput)}`);
    return [
      `<polyline points="${points.join(" ")}" fill="none" stroke="${colour}" stroke-width="2"/>`,
      ...rising.map(
        ({ load, goodput }) =>
          `<circle cx="${x(load)}" cy="${y(goodput)}" r="3" fill="${colour}"/>`,
      ),
      `<text x="${x(LOAD_MAX) + 20}" y="${FRAME.top + 12 + 22 * index}" fill="${colour}">${name}</text>`,
    ];
  });
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 700 310" font-family="sans-serif" font-size="13">
<rect width="700" height="310" fill="#fff"/>
${[grid, ticks, lines].flat(2).join("\n")}
<text x="${x(2)}" y="${y(0) + 40}" text-anchor="middle">offered load / capacity</text>
<text transform="translate(16 140) rotate(-90)" text-anchor="middle">goodput / capacity</text>
</svg>
`;
}
