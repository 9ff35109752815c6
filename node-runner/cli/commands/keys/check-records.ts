/**
 * `collection check --records-only`: says whether code that is not deployed yet can read and index a store's records.
 * It ignores the stored indexes, because the deploy brings those up to date.
 */
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { messageOf } from "../../../../shared/base/message-of.ts";
import type { IndexProblem } from "../../../../shared/sdk/client/collections/check.ts";
import type { Declaration } from "../../../../shared/sdk/client/collections/declaration.ts";
import { RECORDS } from "../../../../shared/sdk/client/collections/layout.ts";
import type { Entry } from "../../../../shared/sdk/client/data/values.ts";
import type { Store } from "../../../../shared/sdk/client/store/store.ts";
import { storeOf } from "../../../network/client/store-of.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, ParsedArgs } from "../../command.ts";
import { printable } from "../../output/escaped-output.ts";
import { ProgressLine } from "../../output/progress.ts";
import { show } from "../../output/show.ts";
import { withClient } from "../../target/target.ts";
import { declarationOf, exportedCollection, exportedDefinitions } from "./collection-code.ts";

/** One wrong field fails every record alike, so a few of each collection are enough. */
const PROBLEMS_MAX = 10;
/** Duplicates are found among this many unique keys of a collection, which are held in memory. */
const UNIQUE_KEYS_MAX = 2_000_000;

interface CheckedPlace {
  readonly prefix: string;
  records: number;
  problemCount: number;
  readonly problems: IndexProblem[];
}

export const checkRecords: Action = async (parsed, output) => {
  if (!parsed.has("module") || parsed.positionals.length > 1) {
    throw new CommandFailure("a check of the records needs --module, and at most one prefix");
  }
  const progress = new ProgressLine(output);
  const collections: CheckedPlace[] = [];
  await withClient(parsed, async (client) => {
    const store = await storeOf(client);
    for (const [prefix, declared] of await placesToCheck(store, parsed)) {
      const checked: CheckedPlace = { prefix, records: 0, problemCount: 0, problems: [] };
      const holders = new Map<string, string>();
      for await (const record of store.namespace(prefix + RECORDS).entries({ all: true })) {
        checked.records += 1;
        progress.show(() => `${prefix}: ${checked.records} records checked`);
        const problem = problemOf(record, declared, holders);
        if (problem === undefined) continue;
        checked.problemCount += 1;
        if (checked.problems.length < PROBLEMS_MAX) checked.problems.push(problem);
      }
      collections.push(checked);
      if (holders.size < UNIQUE_KEYS_MAX) continue;
      output.err(
        `Warning: only the first ${holders.size} unique keys of ${prefix} were compared.\n`,
      );
    }
  }).finally(() => progress.end());
  show(parsed, output, {
    simple: () => collections.map(reportOf).join(""),
    json: () => `${JSON.stringify({ collections })}\n`,
  });
  // A mistyped store must not let a deploy pass.
  if (collections.every(({ records }) => records === 0)) {
    const remedy = "check --edge and --store, or pass the whole prefix of one in a namespace";
    throw new CommandFailure(`no collection has a record to check: ${remedy}`, EXIT.failed);
  }
  return collections.some(({ problemCount }) => problemCount > 0) ? EXIT.failed : EXIT.done;
};

async function placesToCheck(
  store: Store<Bytes>,
  parsed: ParsedArgs,
): Promise<Map<string, Declaration<unknown>>> {
  const [wanted] = parsed.positionals;
  const found = new Map<string, Declaration<unknown>>();
  if (wanted !== undefined) {
    const { collection, namespace } = await exportedCollection(parsed.text("module"), wanted);
    return found.set(namespace + collection.prefix, declarationOf(collection));
  }
  for (const { declared, places } of await exportedDefinitions(parsed.text("module"))) {
    const all = places.hasWildcard
      ? await places.find(store, { limit: Infinity })
      : [places.pattern];
    for (const place of all) found.set(place, declared);
  }
  return found;
}

/** `holders` has the record of each unique key so far, and gets this record's keys. */
function problemOf(
  { key: id, bytes }: Entry<Bytes>,
  declared: Declaration<unknown>,
  holders: Map<string, string>,
): IndexProblem | undefined {
  const record = `the record ${JSON.stringify(id)}`;
  try {
    declared.codec.decode(bytes);
  } catch (error) {
    return { kind: "invalid", id, message: `${record} is invalid: ${messageOf(error)}` };
  }
  try {
    for (const { index, exclusive } of declared.entriesOf(id, bytes, declared.indexes)) {
      if (exclusive === undefined) continue;
      const holder = holders.get(exclusive);
      if (holder !== undefined) {
        const message = `${record} has the same key as ${JSON.stringify(holder)} in ${declared.describe(index)}`;
        return { kind: "duplicate", id, message };
      }
      if (holders.size < UNIQUE_KEYS_MAX) holders.set(exclusive, id);
    }
    return undefined;
  } catch (error) {
    return { kind: "invalid", id, message: messageOf(error) };
  }
}

function reportOf({ prefix, records, problemCount, problems }: CheckedPlace): string {
  const lines = problems.map(({ message }) => `  ${printable(message)}\n`);
  if (problemCount > problems.length) lines.push(`  and ${problemCount - problems.length} more\n`);
  return `${printable(prefix)} records: ${records}, problems: ${problemCount}\n${lines.join("")}`;
}
