/**
 * Benchmark of many viewers of one live function, in a serverless store with one voter in local workerd.
 * Each viewer has its own token and socket. The function checks a membership, and lists 20 notes.
 *
 *     npm run bench -- viewers [--viewers 1000] [--changes 5] [--watchers] [--apart]
 *
 * With `--watchers`, each page follows the notes' keys instead, which is the cost to compare with. With
 * `--apart`, the viewers share no call, as if each had an isolate of its own.
 *
 * The edge and the store share one process here, so the times and the CPU include the edge's work for every viewer.
 */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { newKeySet } from "../../../node-runner/cli/project/signing-keys.ts";
import { inTurns } from "../../../shared/sdk/client/store/concurrent-map.ts";
import { LiveFunction, LiveRange, connect, functionsOf } from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { signToken } from "../../../worker/auth/sign-token.ts";
import { PATIENT, startServerless } from "../../edge/edge.ts";
import { edits } from "../../edge/strict-platform.ts";
import type { club } from "../../support/club-functions.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { dollarsPerMillion, untilAsleep } from "./metered-store.ts";
import { usageOfAll } from "../process-usage.ts";
import { loadLine, machineLine } from "../report.ts";
import { workerdPids } from "../edge/watched-edge.ts";

const NOTES = 20;
const NOTE_BYTES = 100;
const BURST = 10;
const PATIENCE_MILLISECONDS = 120_000;

const { values } = parseArgs({
  options: {
    viewers: { type: "string", default: "1000" },
    changes: { type: "string", default: "5" },
    watchers: { type: "boolean", default: false },
    apart: { type: "boolean", default: false },
  },
});
const variables = {
  ...PATIENT,
  QUORATE_VOTERS: "1",
  QUORATE_SECRET: "the secret of the viewers' edge",
  QUORATE_JWT_KEYS: newKeySet(),
};
const dataDir = makeTempDir("viewers");
const entry = join(import.meta.dirname, "..", "..", "worker", "apps", "functions-app.ts");
const apart = edits("worker/upstream/live-functions.ts", {
  "SHARED_CALLS.set(voters, calls);": "",
});
const edge = await startServerless(dataDir, variables, {
  entry,
  without: values.apart ? apart : [],
});
const options = { edge: edge.url, timeoutMilliseconds: PATIENCE_MILLISECONDS };
const writer = connect({ ...options, token: variables.QUORATE_SECRET });
const pages: Store<string>[] = [];
/** Each returns the note that its page shows at a position. */
const viewers: ((position: number) => string | undefined)[] = [];
const pids = workerdPids();
let results = 0;
let editCount = 0;

const keyOf = (position: number): string => `club/notes/${String(position).padStart(2, "0")}`;
const noteOf = (edit: number): string => String(edit).padEnd(NOTE_BYTES);

async function addViewer(subject: string): Promise<void> {
  await writer.put(`club/members/${subject}`, "");
  const access = values.watchers ? { read: ["club/notes/"] } : { functions: ["clubNotes"] };
  const token = await signToken(variables, { subject, ...access });
  const page = connect({ ...options, token, ordered: true });
  pages.push(page);
  const count = (): void => {
    results += 1;
  };
  if (values.watchers) {
    const notes = new LiveRange(page, { prefix: "club/notes/" });
    viewers.push((position) => notes.current.get(keyOf(position))?.value);
    notes.subscribe(count);
    return notes.ready;
  }
  const viewer = new LiveFunction(functionsOf<typeof club>(page).clubNotes, "club");
  viewers.push((position) => viewer.current.value?.[position]);
  viewer.subscribe(count);
  return viewer.ready;
}

/** Resolves once every viewer shows the last of these edits. */
async function edit(count: number): Promise<void> {
  for (let done = 0; done < count; done += 1) {
    editCount += 1;
    await writer.put(keyOf(0), noteOf(editCount));
  }
  await untilShown(0);
}

/** Edits several notes without waiting, and resolves once every viewer shows the last. */
async function editAtOnce(count: number): Promise<void> {
  editCount += 1;
  await Promise.all(
    Array.from({ length: count }, (_, at) => writer.put(keyOf(at), noteOf(editCount))),
  );
  await untilShown(count - 1);
}

async function untilShown(position: number): Promise<void> {
  const deadline = performance.now() + PATIENCE_MILLISECONDS;
  while (viewers.some((noteAt) => noteAt(position) !== noteOf(editCount))) {
    if (performance.now() > deadline) throw new Error("a viewer has missed the last edit");
    await sleep(10);
  }
}

/** Prints the means of a step that each time finds the store asleep. */
async function measure(name: string, times: number, step: () => Promise<unknown>): Promise<void> {
  await untilAsleep(edge);
  await edge.platform.clear();
  results = 0;
  let milliseconds = 0;
  let cpuSeconds = 0;
  for (let done = 0; done < times; done += 1) {
    const began = performance.now();
    const before = usageOfAll(pids);
    await step();
    cpuSeconds += usageOfAll(pids).cpuSeconds - before.cpuSeconds;
    milliseconds += performance.now() - began;
    await untilAsleep(edge);
  }
  const { bill } = await edge.platform.report();
  const sums = [results, bill.calls, bill.rowsWritten, milliseconds, 1000 * cpuSeconds];
  const dollars = dollarsPerMillion(bill) / 1000 / times;
  const cells = [name, ...sums.map((sum) => Math.round(sum / times)), `$${dollars.toFixed(3)}`];
  console.log(`| ${cells.join(" | ")} |`);
}

try {
  console.log(
    `${values.viewers} ${values.watchers ? "watchers" : "viewers"}; ${machineLine()}; ${loadLine()}\n`,
  );
  console.log(
    "| Step | Results pushed | Calls | Rows written | Time, ms | CPU, ms | Price of 1000 |",
  );
  console.log("|---|---|---|---|---|---|---|");
  for (let at = 0; at < NOTES; at += 1) await writer.put(keyOf(at), noteOf(0));
  const subjects = Array.from({ length: Number(values.viewers) }, (_, at) => `user-${at}`);
  await inTurns(subjects, 20, addViewer);
  await measure("a write that no viewer has read", 1, () => writer.put("other", ""));
  await measure("a change that all viewers see", Number(values.changes), () => edit(1));
  await measure(`${BURST} such changes at once`, 1, () => editAtOnce(BURST));
  await measure(`${BURST} such changes in a row`, 1, () => edit(BURST));
  await measure(`${BURST} such changes, each after the last is shown`, 1, async () => {
    for (let done = 0; done < BURST; done += 1) await edit(1);
  });
} finally {
  for (const store of [writer, ...pages]) store.close();
  await edge.stop();
  removeTempDir(dataDir);
}
