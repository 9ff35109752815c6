/**
 * Finds the keys and prefixes whose versions take the most space, in one pass over the table `key`. Its rows
 * are sorted by key, so only one key and its prefixes are open at a time. It pins nothing, because a pin
 * would make a full store grow. Writes during the pass may therefore be missed.
 */
import { RANKS_MAX, leading } from "../../api/activity.ts";
import type { SpaceReport, SpaceUse } from "../../api/activity.ts";
import type { BackendReader } from "../../backend/backend.ts";
import { keyAfter } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { isSameKey, isTombstoneRow, keyOfRow } from "../../mvcc/key-layout.ts";
import type { Cursor, StepBudget } from "../../mvcc/store.ts";
import { keyName, prefixesOf, readable } from "./key-names.ts";

export class SpaceSurvey implements Cursor<SpaceReport> {
  readonly #reader: BackendReader;
  #lastRow: Bytes | undefined;
  #bytes = 0;
  /** The current key comes first, and then its prefixes. */
  #open: SpaceUse[] = [];
  #keys: SpaceUse[] = [];
  #prefixes: SpaceUse[] = [];

  constructor(reader: BackendReader) {
    this.#reader = reader;
  }

  advance(budget: StepBudget): boolean {
    let { rows, bytes } = budget;
    const hasBudget = (): boolean => rows > 0 && bytes > 0;
    this.#reader.scan("key", { start: this.#lastRow && keyAfter(this.#lastRow) }, (row, value) => {
      this.#add(row, row.length + value.length);
      rows -= 1;
      bytes -= row.length + value.length;
      return hasBudget();
    });
    return hasBudget();
  }

  result(): SpaceReport {
    this.#moveTo("");
    const shown = (use: SpaceUse): SpaceUse => ({ ...use, name: readable(use.name) });
    return { bytes: this.#bytes, keys: this.#keys.map(shown), prefixes: this.#prefixes.map(shown) };
  }

  close(): void {
    this.#lastRow = undefined;
  }

  #add(row: Bytes, bytes: number): void {
    const isNewest = this.#lastRow === undefined || !isSameKey(row, this.#lastRow);
    if (isNewest) this.#moveTo(keyName(keyOfRow(row)));
    this.#lastRow = row;
    this.#bytes += bytes;
    for (const use of this.#open) {
      use.bytes += bytes;
      use.versions += 1;
      if (!isNewest || isTombstoneRow(row)) use.historyBytes += bytes;
    }
  }

  /** Ranks the last key, and those of its prefixes that the next key lacks. */
  #moveTo(name: string): void {
    const [key, ...prefixes] = this.#open;
    const next = prefixesOf(name).map(
      (each) => prefixes.find((use) => use.name === each) ?? unused(each),
    );
    if (key !== undefined) this.#keys = ranked(this.#keys, key);
    for (const use of prefixes) {
      if (!next.includes(use)) this.#prefixes = ranked(this.#prefixes, use);
    }
    this.#open = [unused(name), ...next];
  }
}

function unused(name: string): SpaceUse {
  return { name, bytes: 0, historyBytes: 0, versions: 0 };
}

function ranked(largest: SpaceUse[], use: SpaceUse): SpaceUse[] {
  const isAmong = use.bytes > (largest[RANKS_MAX - 1]?.bytes ?? 0);
  return isAmong ? leading([...largest, use], "bytes") : largest;
}
