/**
 * `reset`: deletes an app's data and jobs. It keeps the store's own keys, such as quotas, and what running code has
 * registered, because schedules and workers register only when they start.
 */
import { compareBytes, keyAfter, prefixEnd, utf8 } from "../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { RESERVED } from "../../../../shared/base/key-value.ts";
import { OPEN_END } from "../../../../shared/sdk/client/data/keys.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { ALL_KEYS, pagesOf } from "../../../network/client/store-of.ts";
import type { KeyRange } from "../../../network/client/store-of.ts";
import { TxnBatcher } from "../../../network/client/txn-batcher.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput, ParsedArgs } from "../../command.ts";
import { confirmDeletion } from "../../target/confirm.ts";
import { ProgressLine } from "../../output/progress.ts";
import { withClient } from "../../target/target.ts";
import { queueKeyOf } from "../../../../shared/app-health/queue-keys.ts";

/** This is etcd's default limit. A store with dozens of schedules or workers needs several transactions. */
const TXN_RANGES_MAX = 128;
/** A schedule's tick may move among these folders during the reset. */
const TICK_FOLDERS = ["later", "ready", "held"];

export const reset: Action = async (parsed, output) => {
  if (parsed.positionals.length > 0) {
    throw new CommandFailure("reset takes no argument: `quorate del KEY --prefix` deletes a part");
  }
  await withClient(parsed, (client) => deleteAppData(client, parsed, output));
  return EXIT.done;
};

/** Asks first, and prints how to get the keys back. */
export async function deleteAppData(
  client: ClusterClient,
  parsed: ParsedArgs,
  output: CommandOutput,
): Promise<void> {
  const { count } = await client.call("range", { ...ALL_KEYS, count_only: true });
  await confirmDeletion(parsed, output, `all data and jobs of the store with ${count} keys`);
  const { kept, revision } = await findKept(client, output);
  const deletes = gapsBetween(kept).map((range) => ({ request_delete_range: range }));
  const responses = await new TxnBatcher(client, TXN_RANGES_MAX).run(deletes);
  let deleted = 0n;
  for (const response of responses) deleted += response.response_delete_range?.deleted ?? 0n;
  output.out(`${deleted} keys deleted\n`);
  if (deleted === 0n) return;
  output.err(`Until the history is compacted, \`quorate export --rev=${revision}\` has them.\n`);
}

async function findKept(
  client: ClusterClient,
  output: CommandOutput,
): Promise<{ kept: KeyRange[]; revision: number }> {
  const kept = [rangeBelow(RESERVED)];
  const progress = new ProgressLine(output);
  let revision = 0;
  let read = 0;
  for await (const page of pagesOf(client, ALL_KEYS)) {
    for (const entry of page.kvs) {
      const { kind, queue } = queueKeyOf(entry) ?? {};
      if (kind !== "schedule" && kind !== "registration") continue;
      kept.push({ key: entry.key, range_end: keyAfter(entry.key) });
      if (kind !== "schedule") continue;
      for (const folder of TICK_FOLDERS) kept.push(rangeBelow(`${queue}/${folder}/`));
    }
    ({ revision } = page);
    read += page.kvs.length;
    progress.show(() => `${read} keys read`);
  }
  progress.end();
  return { kept, revision };
}

/** The folder's name ends with a slash, so some key follows it. */
function rangeBelow(folder: string): KeyRange {
  return { key: utf8(folder), range_end: prefixEnd(utf8(folder)) as Bytes };
}

/** Returns the ranges of all other keys. */
function gapsBetween(ranges: readonly KeyRange[]): KeyRange[] {
  const gaps: KeyRange[] = [];
  let from = ALL_KEYS.key;
  for (const { key, range_end } of ranges.toSorted((a, b) => compareBytes(a.key, b.key))) {
    if (compareBytes(from, key) < 0) gaps.push({ key: from, range_end: key });
    if (compareBytes(from, range_end) < 0) from = range_end;
  }
  return [...gaps, { key: from, range_end: OPEN_END }];
}
