/** `collection check` compares a collection's index entries with its records, and `collection repair` corrects them. */
import { messageOf } from "../../../../shared/base/message-of.ts";
import { UPKEEP_QUEUE } from "../../../../shared/sdk/client/functions/index-upkeep.ts";
import { check as checkKeys } from "../../../../shared/sdk/client/collections/check.ts";
import { CATALOG } from "../../../../shared/sdk/client/collections/layout.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { storeOf } from "../../../network/client/store-of.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput } from "../../command.ts";
import { printable } from "../../output/escaped-output.ts";
import { jsonText } from "../../output/go-text.ts";
import { ProgressLine } from "../../output/progress.ts";
import { formatOf, show } from "../../output/show.ts";
import { withClient } from "../../target/target.ts";
import { checkRecords } from "./check-records.ts";
import {
  declaredCollection,
  exportedCollection,
  linkStoreOf,
  noCollectionAt,
  writableCollection,
} from "./collection-code.ts";

export const check: Action = async (parsed, output) => {
  formatOf(parsed);
  const [prefix, ...rest] = parsed.positionals;
  const isWholeModule = prefix === undefined && parsed.has("module");
  if (isWholeModule || parsed.boolean("records-only")) return checkRecords(parsed, output);
  if (!prefix || rest.length > 0)
    throw new CommandFailure("collection check needs one prefix, or --module");
  const declared = parsed.has("module")
    ? await exportedCollection(parsed.text("module"), prefix)
    : undefined;
  const progress = new ProgressLine(output);
  const onProgress = (records: number): void => progress.show(() => `${records} records checked`);
  const result = await withClient(parsed, async (client) => {
    const store = await storeOf(client);
    const keys = store.namespace(prefix);
    const found = await (declared === undefined
      ? checkKeys(undefined, keys, { onProgress })
      : declared.collection.in(store.namespace(declared.namespace)).check({ onProgress }));
    // A mistyped prefix must not pass for a sound collection.
    if (found.records + found.entries > 0 || (await keys.get(CATALOG)) !== undefined) return found;
    throw noCollectionAt(prefix);
  }).finally(() => progress.end());
  const { records, entries, problemCount, problems } = result;
  const lines = problems.map(({ kind, message }) => `${kind}: ${printable(message)}\n`);
  if (problemCount > problems.length) lines.push(`and ${problemCount - problems.length} more\n`);
  lines.push(`records: ${records}, index entries: ${entries}, problems: ${problemCount}\n`);
  show(parsed, output, { simple: () => lines.join(""), json: () => `${jsonText(result)}\n` });
  return problemCount === 0 ? EXIT.done : EXIT.failed;
};

export const repair: Action = async (parsed, output) => {
  const [prefix, ...rest] = parsed.positionals;
  if (!prefix || rest.length > 0) throw new CommandFailure("collection repair needs one prefix");
  return withClient(parsed, async (client) => {
    if (!parsed.has("module")) {
      const { admin, place } = await declaredCollection(client, parsed, prefix);
      await admin["quorate.repair"](place);
      output.out(
        `The store repairs ${place} as a job of ${UPKEEP_QUEUE}. \`quorate collection check\` shows the result.\n`,
      );
      return EXIT.done;
    }
    const { collection, namespace } = await writableCollection(parsed.text("module"), prefix);
    const store = (await linkStoreOf(client)).namespace(namespace);
    if ((await store.count({ prefix: collection.prefix })) === 0) throw noCollectionAt(prefix);
    const progress = new ProgressLine(output);
    const onProgress = (records: number): void => progress.show(() => `${records} records checked`);
    try {
      const { indexes, repaired = 0 } = await collection
        .in(store)
        .build({ full: true, onProgress });
      progress.end();
      output.out(`indexes built: ${indexes.length}, records repaired: ${repaired}\n`);
      return EXIT.done;
    } catch (cause) {
      progress.end();
      // The module's errors are of its own copy of the client.
      throw new CommandFailure(printable(messageOf(cause)), EXIT.failed, { cause });
    }
  });
};

/** Returns the collections whose entries differ from what their manifests list. */
export async function damagedAmong(
  client: ClusterClient,
  places: Iterable<string>,
  output: CommandOutput,
): Promise<string[]> {
  const store = await storeOf(client);
  const progress = new ProgressLine(output);
  const damaged: string[] = [];
  for (const place of places) {
    const onProgress = (records: number): void =>
      progress.show(() => `${place}: ${records} records checked`);
    const { problemCount } = await checkKeys(undefined, store.namespace(place), { onProgress });
    if (problemCount > 0) damaged.push(place);
  }
  progress.end();
  return damaged;
}
