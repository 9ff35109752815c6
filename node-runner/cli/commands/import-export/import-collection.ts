/**
 * `import --collection`: writes records with their index entries, once the schema has accepted all of them. It
 * writes only those that differ, so an import that was interrupted resumes when it is run again.
 */
import { RpcError } from "../../../../shared/api/errors.ts";
import { messageOf } from "../../../../shared/base/message-of.ts";
import { shortened } from "../../../../shared/base/shortened.ts";
import { atomically } from "../../../../shared/sdk/client/transactions/stm.ts";
import { applyEdits } from "../../../../shared/sdk/client/collections/edits.ts";
import type { EditResult, Edits } from "../../../../shared/sdk/client/collections/edits.ts";
import { RECORDS } from "../../../../shared/sdk/client/collections/layout.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { storeOf } from "../../../network/client/store-of.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, ParsedArgs } from "../../command.ts";
import { confirmDeletion } from "../../target/confirm.ts";
import { ProgressLine } from "../../output/progress.ts";
import { withClient } from "../../target/target.ts";
import {
  declarationOf,
  declaredCollection,
  writableCollection,
  linkStoreOf,
} from "../keys/collection-code.ts";
import { printable } from "../../output/escaped-output.ts";
import { WAITING_NOTE } from "./input-pieces.ts";
import { RecordError } from "./json-records.ts";
import { readInput, readRecords, recordOptionsOf } from "./record-file.ts";
import type { FileRecord } from "./record-file.ts";
import { EMPTY_REPLACEMENT } from "./replacement.ts";

/** A batch keeps other calls of the store waiting, and its index entries multiply its size. */
const BATCH_RECORDS_MAX = 200;
const BATCH_CHARACTERS_MAX = 256 * 1024;
/** The statuses of an error that one record, or the size of a batch, has caused. */
const RECORD_STATUSES: readonly unknown[] = [
  "invalidArgument",
  "alreadyExists",
  "outOfRange",
  "resourceExhausted",
];

interface Destination {
  readonly place: string;
  readonly hasSchema: boolean;
  apply(edits: Edits): Promise<EditResult>;
}

export const importCollection: Action = async (parsed, output) => {
  const options = recordOptionsOf(parsed);
  const isDryRun = parsed.boolean("dry-run");
  const replaces = parsed.boolean("replace");
  const input = await readInput(parsed.positionals[0] ?? "-", () =>
    output.err(`${WAITING_NOTE}\n`),
  );
  const progress = new ProgressLine(output);
  const note = (text: string): void => {
    progress.end();
    output.err(`${printable(text)}\n`);
  };
  return withClient(parsed, async (client) => {
    const destination = await destinationOf(client, parsed);
    const checker = new RecordImporter(destination, true);
    const importer = isDryRun ? checker : new RecordImporter(destination, false);
    const deleter = new RecordImporter(destination, isDryRun);
    try {
      const records = await readRecords(input, {
        ...options,
        hasSchema: destination.hasSchema,
        note,
        progress: (text) => progress.show(text),
      });
      while (checker.done < records.length) {
        progress.show(() => `${checker.done} of ${records.length} records checked`);
        await checker.tryNextBatch(records);
      }
      const deletions = replaces ? await deletionsFor(records, client, destination) : [];
      if (replaces && !isDryRun) {
        progress.end();
        const what = `the ${deletions.length} records of ${destination.place} that the input lacks`;
        await confirmDeletion(parsed, output, what);
      }
      while (importer.done < records.length) {
        progress.show(
          () => `${importer.done} of ${records.length} records, ${importer.written} written`,
        );
        await importer.tryNextBatch(records);
      }
      // Only the writes find a duplicate in a unique index, so the deletions come last.
      while (deleter.done < deletions.length) {
        progress.show(() => `${deleter.done} of ${deletions.length} records deleted`);
        await deleter.tryNextBatch(deletions);
      }
    } catch (error) {
      if (error instanceof CommandFailure) throw error;
      throw explained(error, isDryRun ? 0 : importer.done);
    } finally {
      progress.end();
    }
    const { done, written, dropped } = importer;
    if (dropped.size > 0) {
      note(`Warning: the collection's schema drops these fields: ${[...dropped].join(", ")}`);
    }
    const verb = isDryRun ? "would be written" : "written";
    output.out(`${written} records ${verb}, ${done - written} as they were\n`);
    if (replaces) output.out(`${deleter.done} records ${isDryRun ? "would be " : ""}deleted\n`);
    return EXIT.done;
  });
};

async function destinationOf(client: ClusterClient, parsed: ParsedArgs): Promise<Destination> {
  const wanted = parsed.text("collection");
  if (!parsed.has("module")) {
    const { admin, info, place } = await declaredCollection(client, parsed, wanted);
    return {
      place,
      hasSchema: info.hasSchema,
      apply: (edits) => admin["quorate.edit"](place, edits),
    };
  }
  const { collection, namespace } = await writableCollection(parsed.text("module"), wanted);
  const declared = declarationOf(collection);
  const store = await linkStoreOf(client);
  const place = namespace + declared.prefix;
  const keys = store.namespace(place);
  return {
    place,
    hasSchema: declared.codec.schema !== undefined,
    async apply(edits) {
      const { result } = await atomically(keys, (run) => applyEdits(declared, run, edits));
      return result;
    },
  };
}

/** Returns an edit that deletes each stored record that is not among `records`. */
async function deletionsFor(
  records: readonly FileRecord[],
  client: ClusterClient,
  { place }: Destination,
): Promise<FileRecord[]> {
  if (records.length === 0) throw new CommandFailure(EMPTY_REPLACEMENT, EXIT.badInput);
  const kept = new Set(records.map(({ edit }) => edit.id));
  const stored = (await storeOf(client)).namespace(place + RECORDS);
  const deletions: FileRecord[] = [];
  for await (const { key: id } of stored.entries({ all: true }, { keysOnly: true })) {
    if (!kept.has(id)) deletions.push({ edit: { id }, line: undefined, hints: undefined });
  }
  return deletions;
}

function explained(cause: unknown, imported: number): unknown {
  const state =
    imported === 0
      ? "Nothing was written."
      : `${imported} records were imported. Run the import again: it resumes where it stopped.`;
  if (cause instanceof RecordError) {
    const place = cause.line === undefined ? "the input" : `line ${cause.line}`;
    const text = `${place} can't be imported: ${printable(cause.message)}\n${state}`;
    return new CommandFailure(text, EXIT.badInput, { cause });
  }
  if (cause instanceof RpcError && imported === 0) return cause;
  return new CommandFailure(`${messageOf(cause)}\n${state}`, EXIT.failed, { cause });
}

class RecordImporter {
  /** The first `done` records are stored, and `written` of them were not before. */
  done = 0;
  written = 0;
  readonly dropped = new Set<string>();
  readonly #destination: Destination;
  readonly #isDryRun: boolean;
  #size = BATCH_RECORDS_MAX;

  constructor(destination: Destination, isDryRun: boolean) {
    this.#destination = destination;
    this.#isDryRun = isDryRun;
  }

  /** A refused batch halves the next one, until that fits or is the record at fault. */
  async tryNextBatch(records: readonly FileRecord[]): Promise<void> {
    const batch = withinSize(records.slice(this.done, this.done + this.#size));
    const edits = batch.map(({ edit }) => edit);
    try {
      const { written, dropped } = await this.#destination.apply({
        edits,
        isDryRun: this.#isDryRun,
      });
      this.done += batch.length;
      this.written += written;
      for (const field of dropped) this.dropped.add(field);
      this.#size = Math.min(this.#size + 1, BATCH_RECORDS_MAX);
    } catch (cause) {
      if (!RECORD_STATUSES.includes(Object(cause).status)) throw cause;
      if (batch.length === 1) throw refusalOf(batch[0] as FileRecord, cause);
      this.#size = Math.floor(batch.length / 2);
    }
  }
}

/** Returns the first records that fit a batch, and at least one. */
function withinSize(records: readonly FileRecord[]): readonly FileRecord[] {
  let characters = 0;
  for (const [position, { edit }] of records.entries()) {
    characters += JSON.stringify(edit).length;
    if (position > 0 && characters > BATCH_CHARACTERS_MAX) return records.slice(0, position);
  }
  return records;
}

function refusalOf({ line, edit, hints = {} }: FileRecord, cause: unknown): RecordError {
  const message = messageOf(cause);
  // A schema's message begins with its field.
  const hint = Object.entries(hints).find(([field]) => message.startsWith(`${field}:`))?.[1];
  const record = shortened(JSON.stringify(edit.value ?? edit.id));
  return new RecordError(`${message}. ${hint ?? `The record is ${record}`}`, { line, cause });
}
