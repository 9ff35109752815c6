/**
 * What a bad disk does to durable data. The log's files get real damage, which the production reader must
 * find. The backend has no bytes, so it throws `StorageDamage` where an engine's checksums would.
 */
import type { Files } from "../../../node-runner/system/files/files.ts";
import type { BackendReader, Table } from "../../../shared/backend/backend.ts";
import { compareBytes, type Bytes } from "../../../shared/base/bytes.ts";
import type { Prng } from "../../../shared/base/prng.ts";
import { checkStored } from "../../../shared/base/storage-damage.ts";

export const DAMAGE_KINDS = ["flipped bit", "zeroed page", "cut file"] as const;
export type DamageKind = (typeof DAMAGE_KINDS)[number];

/** Segments are small here, and so are their pages. */
const PAGE_BYTES = 512;
const ROWS_PER_PAGE = 10;

/** The unreadable rows of a table, from `first` to `last`, both included. */
export interface BadRows {
  readonly table: Table;
  readonly first: Bytes;
  readonly last: Bytes;
}

export function damageFile(files: Files, path: string, position: number, kind: DamageKind): void {
  const file = files.open(path, { create: false });
  if (kind === "cut file") file.truncate(position);
  else if (kind === "zeroed page")
    file.write(position - (position % PAGE_BYTES), new Uint8Array(PAGE_BYTES));
  else
    file.write(
      position,
      file.read(position, 1).map((byte) => byte ^ 16),
    );
  file.sync();
}

/** Returns undefined if the table that it draws is empty. */
export function drawBadRows(
  backend: BackendReader,
  prng: Prng,
  kind: DamageKind,
): BadRows | undefined {
  const table = prng.pick<Table>(["key", "key", "key", "revision", "lease", "member", "meta"]);
  const keys: Bytes[] = [];
  backend.scan(table, {}, (key) => {
    keys.push(key);
    return true;
  });
  if (keys.length === 0) return undefined;
  const count = { "flipped bit": 1, "zeroed page": ROWS_PER_PAGE, "cut file": Infinity }[kind];
  const bad = keys.slice(prng.below(keys.length)).slice(0, count);
  return { table, first: bad[0] as Bytes, last: bad.at(-1) as Bytes };
}

/** Returns a reader that throws at the rows that are bad at the time of each read. */
export function verifying(
  reader: BackendReader,
  badRows: () => BadRows | undefined,
): BackendReader {
  const verify = (table: Table, key: Bytes): void => {
    const bad = badRows();
    if (bad?.table !== table) return;
    const isOutside = compareBytes(key, bad.first) < 0 || compareBytes(key, bad.last) > 0;
    checkStored(isOutside, `a row of the table "${table}" has a wrong checksum`);
  };
  return {
    get(table, key) {
      verify(table, key);
      return reader.get(table, key);
    },
    scan: (table, options, visit) =>
      reader.scan(table, options, (key, value) => {
        verify(table, key);
        return visit(key, value);
      }),
  };
}
