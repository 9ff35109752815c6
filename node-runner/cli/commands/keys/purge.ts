/** `purge TEXT...` removes what the members still store of data that was deleted, such as a user's address. */
import { setTimeout as sleep } from "node:timers/promises";
import { RpcError } from "../../../../shared/api/errors.ts";
import { textOf } from "../../../../shared/base/bytes.ts";
import { PURGE_TEXTS } from "../../../../shared/wire/peer-call.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { ALL_KEYS, pagesOf } from "../../../network/client/store-of.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput } from "../../command.ts";
import { confirmDeletion } from "../../target/confirm.ts";
import { printable } from "../../output/escaped-output.ts";
import { ProgressLine } from "../../output/progress.ts";
import { withClient } from "../../target/target.ts";

const POLL_MILLISECONDS = 200;
const LISTED_KEYS_MAX = 20;

export const purge: Action = async (parsed, output) => {
  const texts = spellingsOf(parsed.positionals);
  await withClient(parsed, async (client) => {
    await checkMembers(client);
    await refuseLiveKeys(client, texts, output);
    await confirmDeletion(parsed, output, "the history of all keys");
    const hasOwnRevision = await compactAll(client);
    const progress = new ProgressLine(output);
    let reply = await client.call("purge", { texts });
    while (reply.pending !== "") {
      const { index, pending } = reply;
      progress.show(() => pending);
      await sleep(POLL_MILLISECONDS);
      reply = await client.call("purge", { texts, index });
    }
    progress.end();
    if (hasOwnRevision) return;
    throw new CommandFailure(
      "all members are purged, except for the names of the keys that the last write has deleted, because the store is full. Make room, run `quorate alarm disarm`, and purge again",
      EXIT.failed,
    );
  });
  output.out("Purged all members. Backups, snapshots and replicas keep their copies.\n");
  return EXIT.done;
};

/** Returns each text as it is, and as it stands within a JSON string. */
function spellingsOf(given: readonly string[]): Buffer[] {
  const spellings = new Set(given.flatMap((text) => [text, JSON.stringify(text).slice(1, -1)]));
  const texts = [...spellings].map((text) => Buffer.from(text));
  const { countMax, bytesMin, bytesMax } = PURGE_TEXTS;
  const fit = texts.every(({ length }) => length >= bytesMin && length <= bytesMax);
  if (fit && given.length > 0 && 2 * given.length <= countMax) return texts;
  throw new CommandFailure(
    `purge needs 1 to ${countMax / 2} texts of ${bytesMin} to ${bytesMax} bytes, such as a deleted user's address and name`,
  );
}

/** The history must not be discarded for a purge that can't follow. */
async function checkMembers(client: ClusterClient): Promise<void> {
  await client.call("purge", {}).catch((error: unknown) => {
    const isOlder =
      error instanceof RpcError && ["unimplemented", "notFound"].includes(error.status);
    throw isOlder
      ? new CommandFailure("purge needs a store of Quorate 0.6.0 or later", EXIT.failed)
      : error;
  });
}

async function refuseLiveKeys(
  client: ClusterClient,
  texts: readonly Buffer[],
  output: CommandOutput,
): Promise<void> {
  const holds = ({ buffer, byteOffset, length }: Uint8Array): boolean =>
    texts.some((text) => Buffer.from(buffer, byteOffset, length).includes(text));
  const progress = new ProgressLine(output);
  const listed: string[] = [];
  let found = 0;
  let read = 0;
  for await (const { kvs } of pagesOf(client, ALL_KEYS)) {
    for (const { key } of kvs.filter((each) => holds(each.key) || holds(each.value))) {
      found += 1;
      if (found <= LISTED_KEYS_MAX) listed.push(`  ${printable(textOf(key))}\n`);
    }
    read += kvs.length;
    progress.show(() => `${read} keys searched`);
  }
  progress.end();
  if (found === 0) return;
  output.err(`Keys that still hold such a text: ${found}\n${listed.join("")}`);
  throw new CommandFailure("nothing was changed: delete or change those keys first", EXIT.failed);
}

/**
 * A compaction keeps the names of the keys that its own revision has deleted, so it gets a revision of its own.
 * Returns false if the store was too full for that.
 */
async function compactAll(client: ClusterClient): Promise<boolean> {
  const key = Buffer.from(`quorate-purge/${crypto.randomUUID()}`);
  const created = await client.call("put", { key }).catch((error: unknown) => {
    if (!(error instanceof RpcError) || error.code !== "noSpace") throw error;
  });
  const { header } = await client.call("deleteRange", { key });
  await client.call("compact", { revision: header?.revision ?? 0n }).catch((error: unknown) => {
    // The store has just compacted further by itself.
    if (!(error instanceof RpcError) || error.code !== "compacted") throw error;
  });
  return created !== undefined;
}
