/**
 * Reads the SQLite file of Deno KV for `import`, with the expiries that Deno's API doesn't reveal.
 * Its table `kv` holds keys and values in the encodings of KV Connect, so the edge serves them as
 * they are. The file is opened read-only, and SQLite applies its write-ahead log.
 */
import { closeSync, openSync, readSync, statSync } from "node:fs";
import type * as Sqlite from "node:sqlite";
import type { Encoding } from "../../../../shared/api/gen/denokv/datapath_pb.js";
import { type Bytes, concatBytes, utf8 } from "../../../../shared/base/bytes.ts";
import { DATABASE_NAME, prefixOf, storedValue } from "../../../../worker/api/deno-kv/entries.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { ImportedKey } from "./import-formats.ts";

const SQLITE_SIGNATURE = "SQLite format 3\0";
/** The most keys that one atomic operation can have written. */
const GROUP_KEYS_MAX = 1000;
const GROUP_BYTES_MAX = 1024 * 1024;

/** The keys of one atomic operation have equal expiries, so this order keeps them together. */
const ENTRIES = "SELECT k, v, v_encoding, expiration_ms FROM kv ORDER BY expiration_ms";
const MESSAGES = "SELECT (SELECT count(*) FROM queue) + (SELECT count(*) FROM queue_running) AS n";

/** Keys that expire together, and so are written in one transaction if they fit. */
export interface KeyGroup {
  readonly group: readonly ImportedKey[];
}

interface Row {
  readonly k: Bytes;
  readonly v: Bytes;
  readonly v_encoding: Encoding;
  /** -1 for a key that doesn't expire. */
  readonly expiration_ms: number;
}

/** Only a regular file is looked at, because a pipe would lose the bytes. */
export function isSqliteFile(path: string): boolean {
  if (!statSync(path).isFile()) return false;
  const head = Buffer.alloc(SQLITE_SIGNATURE.length);
  const file = openSync(path, "r");
  try {
    readSync(file, head);
  } finally {
    closeSync(file);
  }
  return head.toString("latin1") === SQLITE_SIGNATURE;
}

/** Yields the keys of one snapshot. Throws `CommandFailure`. */
export function* denoKvItems(
  path: string,
  { database, warn }: { readonly database: string; readonly warn: (text: string) => void },
): Generator<ImportedKey | KeyGroup, void, undefined> {
  if (!new RegExp(`^${DATABASE_NAME}$`).test(database)) {
    throw new CommandFailure(
      '--deno-kv-database must be a name of letters, digits, ".", "_" and "-", as in the URL /deno-kv/NAME',
    );
  }
  const prefix = utf8(prefixOf(database));
  let file: Sqlite.DatabaseSync | undefined;
  try {
    const { DatabaseSync } = process.getBuiltinModule("node:sqlite");
    file = new DatabaseSync(path, { readOnly: true });
    const messages = Number(file.prepare(MESSAGES).get()?.["n"]);
    if (messages > 0) {
      warn(
        `Warning: ${messages} queue messages are not imported: let the old app deliver them first\n`,
      );
    }
    const statement = file.prepare(ENTRIES);
    yield* inGroups(statement.iterate() as Iterable<unknown> as Iterable<Row>, prefix);
  } catch (cause) {
    if ((cause as { code?: unknown }).code !== "ERR_SQLITE_ERROR") throw cause;
    const text = `${path} can't be read as a database of Deno KV: ${(cause as Error).message}`;
    throw new CommandFailure(text, EXIT.badInput, { cause });
  } finally {
    file?.close();
  }
}

function* inGroups(rows: Iterable<Row>, prefix: Bytes): Generator<ImportedKey | KeyGroup> {
  let group: ImportedKey[] = [];
  let expiry = -1;
  let bytes = 0;
  for (const row of rows) {
    const item = keyOf(row, prefix);
    const isFull = group.length === GROUP_KEYS_MAX || bytes > GROUP_BYTES_MAX;
    if (group.length > 0 && (isFull || row.expiration_ms !== expiry)) {
      yield { group };
      [group, bytes] = [[], 0];
    }
    expiry = row.expiration_ms;
    if (expiry < 0) yield item;
    else {
      group.push({ ...item, expiresAt: Math.ceil(expiry / 1000) });
      bytes += item.value.length;
    }
  }
  if (group.length > 0) yield { group };
}

function keyOf({ k, v, v_encoding: encoding }: Row, prefix: Bytes): ImportedKey {
  const isBlobs = k instanceof Uint8Array && v instanceof Uint8Array;
  const value = isBlobs ? storedValue({ encoding, data: v }) : undefined;
  if (value !== undefined) return { key: concatBytes(prefix, k), value, lease: 0n };
  const text = `the table kv has a row that is not an entry of Deno KV (its encoding is ${encoding})`;
  throw new CommandFailure(text, EXIT.badInput);
}
