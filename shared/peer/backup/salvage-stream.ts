/**
 * What a member sends for `snapshot save --salvage`: its intact rows, the ranges that it can't read, and the
 * log entries that it has not applied. The member only reads, and needs little memory. The command makes a
 * consistent state of these (`node-runner/storage/salvage`). A message is a sequence of items:
 *
 *     0 row, 1 stray   table, 1 byte | key | value
 *     2 gap            table, 1 byte | start | end; an empty bound is an open one
 *     3 entry          index | the packed entry (`wire/raft-codec.ts`)
 *     4 warning        text
 *     5 end            the applied index. It is the last item of a stream that is complete
 *
 * Numbers are varints, and bytes follow their length.
 */
import { type Backend, type Remnant, TABLES } from "../../backend/backend.ts";
import { scannedRemnants } from "../../backend/scanned-remnants.ts";
import { ByteReader, MalformedError } from "../../base/byte-reader.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { type Bytes, EMPTY, textOf, utf8 } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import { findDamage } from "../../base/storage-damage.ts";
import type { LogStore } from "../../raft/log-store.ts";
import type { Entry } from "../../raft/types.ts";
import { packEntries, unpackEntries } from "../../wire/raft-codec.ts";

export type SalvageItem =
  | Remnant
  | { readonly kind: "entry"; readonly entry: Entry }
  | { readonly kind: "warning"; readonly text: string }
  | { readonly kind: "end"; readonly index: number };

export type SalvageSteps = Generator<readonly SalvageItem[], void, undefined>;

const KINDS = ["row", "stray", "gap", "entry", "warning", "end"] as const;

export const UNVERIFIED: SalvageItem = {
  kind: "warning",
  text: "this database lacks checksums, so damaged keys and values may have passed as intact",
};

export function unreadLog(after: number): SalvageItem {
  const text = `the log may have lost writes after entry ${after}: keys that those changed or deleted have their older values`;
  return { kind: "warning", text };
}

/** Yields the items of a running member, as of the first step. */
export function* salvageOf(backend: Backend, log: LogStore): SalvageSteps {
  const view = backend.pin();
  try {
    const remnants =
      view.remnants?.() ??
      scannedRemnants((table, start, visit) => view.scan(table, { start }, visit));
    yield* entriesAfter(view.index, log);
    if (backend.lacksChecksums === true) yield [UNVERIFIED];
    yield* remnants;
    yield [{ kind: "end", index: view.index }];
  } finally {
    view.release();
  }
}

/** As in a forced new cluster, entries that may be uncommitted count, because some may have been acknowledged. */
function* entriesAfter(applied: number, log: LogStore): SalvageSteps {
  const last = log.lastIndex;
  let next = applied + 1;
  try {
    const term = log.termOf(last);
    // Between two steps, the log may be compacted, or a new leader may replace its end.
    while (next <= last && next >= log.firstIndex && log.termOf(last) === term) {
      const entries = log.slice(next, last + 1, LIMITS.snapshotChunkBytes);
      next += entries.length;
      yield entries.map((entry) => ({ kind: "entry", entry }));
    }
  } catch (error) {
    if (findDamage(error) === undefined) throw error;
  }
  if (next <= last) yield [unreadLog(next - 1)];
}

export function encodeSalvage(items: readonly SalvageItem[]): Bytes {
  const writer = new ByteWriter();
  for (const item of items) {
    writer.byte(KINDS.indexOf(item.kind));
    if (item.kind === "end") writer.varint(item.index);
    else if (item.kind === "warning") writer.bytes(utf8(item.text));
    else if (item.kind === "entry") {
      writer.varint(item.entry.index);
      writer.bytes(packEntries([item.entry]));
    } else {
      writer.byte(TABLES.indexOf(item.table));
      const fields = item.kind === "gap" ? [item.start, item.end] : [item.key, item.value];
      for (const field of fields) writer.bytes(field ?? EMPTY);
    }
  }
  return writer.finish();
}

/** Throws `MalformedError`. */
export function decodeSalvage(message: Bytes): SalvageItem[] {
  const reader = new ByteReader(message);
  const items: SalvageItem[] = [];
  while (!reader.atEnd) items.push(readItem(reader));
  return items;
}

function readItem(reader: ByteReader): SalvageItem {
  const kind = known(KINDS[reader.byte()]);
  if (kind === "end") return { kind, index: reader.varint() };
  if (kind === "warning") return { kind, text: textOf(reader.bytes()) };
  if (kind === "entry") {
    const index = reader.varint();
    return { kind, entry: known(unpackEntries(reader.bytes(), index)[0]) };
  }
  const table = known(TABLES[reader.byte()]);
  if (kind !== "gap") return { kind, table, key: reader.bytes(), value: reader.bytes() };
  return { kind, table, start: boundOf(reader.bytes()), end: boundOf(reader.bytes()) };
}

function boundOf(bytes: Bytes): Bytes | undefined {
  return bytes.length === 0 ? undefined : bytes;
}

function known<Value>(value: Value | undefined): Value {
  if (value !== undefined) return value;
  throw new MalformedError("the member sent an unknown item: use the command of its release");
}
