/**
 * `npm run bench -- bill [--past N] [--voters N] [--backup] [--only CALL]`: what Cloudflare bills
 * for each common call of a serverless store that has a past, awake and woken. It counts in local
 * workerd, and prices by Cloudflare's list.
 */
import { parseArgs } from "node:util";
import type { Bill } from "../../worker/platform/rules.ts";
import { CALLS, type CallName, MeteredStore, dollarsPerMillion } from "./metered-store.ts";

const ITEMS = [
  "calls",
  "rowsRead",
  "rowsWritten",
  "awakeMilliseconds",
  "r2ClassA",
  "r2ClassB",
] as const;
const WAKES = 3;

const { values } = parseArgs({
  options: {
    past: { type: "string", default: "100000" },
    voters: { type: "string", default: "1" },
    backup: { type: "boolean", default: false },
    only: { type: "string", multiple: true },
  },
});
const all = Object.keys(CALLS) as CallName[];
const names = all.filter((name) => values.only?.some((part) => name.includes(part)) ?? true);
const [past, voters] = [Number(values.past), Number(values.voters)];
if (!(Number.isSafeInteger(past) && past > 0)) throw new Error("--past must be a positive integer");
if (names.length === 0) throw new Error(`--only must name some of: ${all.join("; ")}`);

await using metered = await MeteredStore.start({ voters, hasBackup: values.backup });
await metered.age(past, (step) => console.error(`writing ${past} ${step}`));
console.log(`| Call | Store | ${ITEMS.join(" | ")} | $ a million |`);
console.log(`|---|---|${"---:|".repeat(ITEMS.length + 1)}`);
function print(name: CallName, state: string, bill: Bill): void {
  const counts = ITEMS.map((item) => Number(bill[item].toFixed(2)));
  console.log(
    `| ${name} | ${state} | ${counts.join(" | ")} | ${dollarsPerMillion(bill).toFixed(2)} |`,
  );
}
// The first wake after a TTL was set moves the alarm, which the call that set it is billed for.
await metered.woken("get", 1);
for (const name of names) {
  print(name, "awake", await metered.awake(name));
  print(name, "woken", await metered.woken(name, WAKES));
}
for (const name of names.filter((each) => each.startsWith("overwrite"))) {
  print(name, "awake, with its compaction", await metered.awake(name, { compacts: true }));
}
