/**
 * `npm run bench -- --against COMMIT`: this checkout's speed in ordinary uses, beside that of another commit.
 *
 * Both sides run at once and get each load in alternating turns, so a machine whose speed drifts slows both
 * alike. Each round starts them again, because V8 doesn't compile a program the same way twice.
 */
import { readOrExit } from "../../support/usage.ts";
import { folderOf, loadCheckout, ROOT, type Checkout } from "./checkout.ts";
import { DEPLOYMENTS, start, sumOf } from "./deployments.ts";
import type { Deployment, Load, Turn } from "./deployments.ts";
import { verdictOf } from "./verdict.ts";

/** Each side goes first equally often. */
const ORDER = [0, 1, 1, 0, 0, 1, 1, 0] as const;
const TURN_MILLISECONDS = 180;
const WARM_UP_MILLISECONDS = 250;
const USAGE = "npm run bench -- --help lists the options";

export interface AgainstOptions {
  /** A commit, or the folder of a checkout. */
  readonly other: string;
  /** Selects rows by their names. */
  readonly only: RegExp;
  readonly rounds: number;
}

type Sides<Each> = Readonly<Record<"own" | "other", Each>>;

interface Row extends Sides<Turn[]> {
  readonly name: string;
  readonly load: Load;
}

function rowsOf({ name, loads }: Deployment, only: RegExp): Row[] {
  const rows = loads.map((load) => ({ name: `${name}, ${load.name}`, load, own: [], other: [] }));
  return rows.filter((row) => only.test(row.name));
}

async function addRound(
  deployment: Deployment,
  checkouts: Sides<Checkout>,
  rows: readonly Row[],
  round: number,
): Promise<void> {
  // Rounds swap sides, so that neither side always warms up first.
  const sides = round % 2 === 0 ? (["own", "other"] as const) : (["other", "own"] as const);
  await using stack = new AsyncDisposableStack();
  const running = {
    own: await start(deployment, checkouts.own, stack),
    other: await start(deployment, checkouts.other, stack),
  };
  for (const row of rows) {
    const turn = (side: keyof typeof running, milliseconds: number): Promise<Turn> =>
      row.load.run(running[side], milliseconds).catch((cause: unknown) => {
        throw new Error(`"${row.name}" has failed on the ${side} side`, { cause });
      });
    for (const side of sides) await turn(side, WARM_UP_MILLISECONDS);
    for (const side of ORDER.map((place) => sides[place]))
      row[side].push(await turn(side, TURN_MILLISECONDS));
  }
}

const rateOf = ({ steps, seconds }: Turn): number => steps / seconds;
const cpuOf = ({ steps, cpuSeconds }: Turn): number => cpuSeconds / steps;

/** Prints a row, and returns whether it is slower. */
function report({ name, own, other }: Row): boolean {
  const ratios = own.map((turn, position) => rateOf(turn) / rateOf(other[position] as Turn));
  const { ratio, low, high, change } = verdictOf(ratios);
  const cells = [
    name,
    rateOf(sumOf(own)).toFixed(0),
    rateOf(sumOf(other)).toFixed(0),
    `${ratio.toFixed(2)} (${low.toFixed(2)} to ${high.toFixed(2)})`,
    (cpuOf(sumOf(own)) / cpuOf(sumOf(other))).toFixed(2),
    { slower: "**SLOWER**", faster: "faster", none: "" }[change],
  ];
  console.log(`| ${cells.join(" | ")} |`);
  return change === "slower";
}

/** Prints the table as it is measured, and returns the number of rows that are slower. */
export async function compareAgainst({ other, only, rounds }: AgainstOptions): Promise<number> {
  using stack = new DisposableStack();
  const folder = readOrExit(() => {
    if (DEPLOYMENTS.some((each) => rowsOf(each, only).length > 0)) return folderOf(other, stack);
    throw new Error('--only matches no row; their names are like "1 voter, HTTP put x20"');
  }, USAGE);
  const checkouts = { own: await loadCheckout(ROOT), other: await loadCheckout(folder) };
  console.log(
    `\n| Use, x callers | Steps/s | ${other} | Ratio (noise) | Ratio of CPU per step | |`,
  );
  console.log("| --- | --- | --- | --- | --- | --- |");
  let slower = 0;
  for (const deployment of DEPLOYMENTS) {
    const rows = rowsOf(deployment, only);
    const offered = rows.filter(({ load }) => load.isOffered?.(checkouts.other) ?? true);
    for (let round = 0; round < rounds && offered.length > 0; round += 1) {
      console.error(`${deployment.name}: round ${round + 1} of ${rounds}`);
      await addRound(deployment, checkouts, offered, round);
    }
    for (const row of rows) {
      if (!offered.includes(row)) console.log(`| ${row.name} | | lacks it | | | |`);
      else if (report(row)) slower += 1;
    }
  }
  console.log(
    `\n${slower} row(s) slower than ${other}. --only and more --rounds narrow a row's noise.`,
  );
  return slower;
}
