/** `export`: writes all keys, or a range, as JSON lines (`export-lines.ts`), at one revision. */
import { ExportLines } from "../../../../shared/api/export-lines.ts";
import { pagesOf } from "../../../network/client/store-of.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action } from "../../command.ts";
import { ProgressLine } from "../../output/progress.ts";
import { sizeText } from "../../output/show.ts";
import { withClient } from "../../target/target.ts";
import { rangeOf, revisionOf } from "../../input/values.ts";
import { queueKeyOf } from "../../../../shared/app-health/queue-keys.ts";

export const exportKeys: Action = async (parsed, output) => {
  if (parsed.has("collection")) {
    const { exportCollection } = await import("./export-collection.ts");
    return exportCollection(parsed, output);
  }
  if (parsed.has("module")) throw new CommandFailure("--module needs --collection");
  const { positionals } = parsed;
  if (positionals.length > 2) throw new CommandFailure("export takes a key and the end of a range");
  const isPrefix = parsed.boolean("prefix") || positionals.length === 0;
  const range = rangeOf(positionals, { isPrefix });
  const at = { revision: revisionOf(parsed.integer("rev")) };
  return withClient(parsed, async (client) => {
    const progress = new ProgressLine(output);
    const lines = new ExportLines(async (ID) => {
      const { TTL, grantedTTL } = await client.call("leaseTimeToLive", { ID });
      return [TTL, grantedTTL];
    });
    let bytes = 0;
    let revision = 0;
    for await (const page of pagesOf(client, range, at)) {
      const kvs = parsed.boolean("without-jobs")
        ? page.kvs.filter((entry) => queueKeyOf(entry) === undefined)
        : page.kvs;
      for (const { key, value } of kvs) bytes += key.length + value.length;
      output.out(Buffer.from(await lines.of(kvs)));
      await output.drained?.();
      ({ revision } = page);
      progress.show(() => `${lines.count} keys, ${sizeText(bytes)}`);
    }
    progress.end();
    const { count, expired } = lines;
    output.err(`${count} keys of revision ${revision}\n`);
    if (expired > 0) output.err(`${expired} more were skipped: their leases have expired since\n`);
    return EXIT.done;
  });
};
