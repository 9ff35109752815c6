/**
 * `export --collection`: writes a collection's records as JSON lines, at one revision. Without `--module`, they are
 * written as stored, so those that the schema rejects can be exported, corrected and imported again.
 */
import { isDeepStrictEqual } from "node:util";
import { kindOf } from "../../../../shared/api/arguments.ts";
import { textOf } from "../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { messageOf } from "../../../../shared/base/message-of.ts";
import { CATALOG, RECORDS } from "../../../../shared/sdk/client/collections/layout.ts";
import { encodeValue, json } from "../../../../shared/sdk/client/data/values.ts";
import type { Codec } from "../../../../shared/sdk/client/data/values.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { pagesOf, storeOf } from "../../../network/client/store-of.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, ParsedArgs } from "../../command.ts";
import { rangeOf, revisionOf } from "../../input/values.ts";
import { ProgressLine } from "../../output/progress.ts";
import { targetOf, withClient } from "../../target/target.ts";
import {
  declarationOf,
  declaredCollection,
  exportedCollection,
  noCollectionAt,
} from "../keys/collection-code.ts";
import { EXPORTED_ID } from "./record-file.ts";

interface RecordSource {
  readonly place: string;
  readonly codec: Codec<unknown>;
}

export const exportCollection: Action = (parsed, output) => {
  if (parsed.positionals.length > 0 || parsed.isFlag("prefix")) {
    throw new CommandFailure("export takes a range of keys or --collection, not both");
  }
  const at = { revision: revisionOf(parsed.integer("rev")) };
  const progress = new ProgressLine(output);
  return withClient(parsed, async (client) => {
    const source = await sourceOf(client, parsed, at.revision);
    const prefix = source.place + RECORDS;
    let count = 0;
    let expiring = 0;
    let revision = 0;
    const altered = { count: 0, example: "" };
    for await (const page of pagesOf(client, rangeOf([prefix], { isPrefix: true }), at)) {
      const lines = page.kvs.map(({ key, value }) => {
        const id = textOf(key).slice(prefix.length);
        if (parsed.has("module") && !survivesJson(value, source.codec)) {
          altered.count += 1;
          altered.example ||= JSON.stringify(id);
        }
        return lineOf(id, value, source);
      });
      output.out(lines.join(""));
      await output.drained?.();
      count += lines.length;
      expiring += page.kvs.filter(({ lease }) => lease !== 0n).length;
      ({ revision } = page);
      progress.show(() => `${count} records`);
    }
    progress.end();
    output.err(`${count} records of revision ${revision}\n`);
    if (expiring > 0)
      output.err(`Warning: ${expiring} have a TTL or lease, which isn't exported.\n`);
    if (altered.count > 0) {
      output.err(
        `Warning: an import wouldn't restore ${altered.count} of them, such as ${altered.example}, because JSON lacks ` +
          `types such as dates and bytes. \`quorate export ${source.place} --prefix\` makes an exact copy.\n`,
      );
    }
    return EXIT.done;
  }).finally(() => progress.end());
};

async function sourceOf(
  client: ClusterClient,
  parsed: ParsedArgs,
  revision: number,
): Promise<RecordSource> {
  const wanted = parsed.text("collection");
  if (parsed.has("module")) {
    const { collection, namespace } = await exportedCollection(parsed.text("module"), wanted);
    return { place: namespace + collection.prefix, codec: declarationOf(collection).codec };
  }
  const store = await storeOf(client);
  const at = revision > 0 ? { revision } : {};
  const records = await store.count({ prefix: wanted + RECORDS }, at);
  const isPrefix = records > 0 || (await store.count(wanted + CATALOG, at)) > 0;
  if (isPrefix) return { place: wanted, codec: json() };
  if (!(await targetOf(parsed)).isEdge) throw noCollectionAt(wanted);
  const { place } = await declaredCollection(client, parsed, wanted);
  return { place, codec: json() };
}

/** Whether the app would read the same record after an export and an import. */
function survivesJson(stored: Bytes, codec: Codec<unknown>): boolean {
  try {
    const record = codec.decode(stored);
    const imported = encodeValue(codec, JSON.parse(JSON.stringify(record)));
    return isDeepStrictEqual(codec.decode(imported), record);
  } catch {
    // The schema rejects the record's JSON form, so the import would too.
    return false;
  }
}

function lineOf(id: string, stored: Bytes, { place, codec }: RecordSource): string {
  try {
    const record = codec.decode(stored) as object;
    if (kindOf(record) !== "Object") throw new TypeError("it is not an object");
    if (EXPORTED_ID in record) throw new TypeError(`it has a field ${EXPORTED_ID}`);
    return `${textOf(encodeValue(json(), { [EXPORTED_ID]: id, ...record }))}\n`;
  } catch (cause) {
    const fault = `the record ${JSON.stringify(id)} can't be exported as JSON: ${messageOf(cause)}`;
    const remedy = `--module decodes records with your codec, and \`quorate export ${place} --prefix\` exports their bytes.`;
    throw new CommandFailure(`${fault}\n${remedy}`, EXIT.failed);
  }
}
