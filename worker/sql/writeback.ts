/**
 * One writeback: it merges the rows that the overlay had when it began into the pages, in steps.
 * The merged rows stay in the overlay and the journal until the last step. Merging a row twice changes
 * nothing, so a restart simply begins again.
 *
 * The branches of the table `key` count a key only in the leaf where its rows begin (`paged-keys.ts`).
 * So no step may delete a key's newest row and leave older ones:
 *
 * - A step ends between two keys, unless a key has many changes.
 * - If those changes delete the key's newest row in the pages, that deletion comes after all others.
 */
import { type Bytes, compareBytes } from "../../shared/base/bytes.ts";
import { type Row, type Table, TABLES } from "../../shared/backend/backend.ts";
import { DELETED, Overlay } from "../../shared/backend/overlay.ts";
import { beforeRowsOf, isSameKey, pastRowsOf, SUFFIX_BYTES } from "../../shared/mvcc/key-layout.ts";
import type { PageStore } from "./page-store.ts";
import type { PageTree } from "./page-tree.ts";
import type { KeyProgress } from "./paged-keys.ts";

/** A step that has used up its rows still merges up to this many changes, to complete a key. */
const KEY_CHANGES_MAX = 32;

export interface WritebackParts {
  readonly overlay: Overlay;
  readonly trees: Record<Table, PageTree>;
  readonly pages: PageStore;
  /** Whether an unfinished writeback may have merged some of the rows. */
  readonly isResumed: boolean;
}

/** Sorted changes of one table. */
interface Run {
  readonly table: Table;
  readonly changes: readonly Row[];
  /** The positions before which a step must not end. */
  readonly joints: ReadonlySet<number>;
  /** The number of merged changes. */
  position: number;
}

export class Writeback {
  readonly #overlay: Overlay;
  readonly #trees: Record<Table, PageTree>;
  readonly #pages: PageStore;
  /** The pages had all rows up to this revision, and no later one. It is unknown after a restart. */
  readonly #newestBefore: number | undefined;
  /** The tables that have no runs yet. */
  readonly #tables: Table[];
  /** The unfinished runs of one table. */
  #runs: Run[] = [];
  /** The rows whose deletion was put off to the second run of the table `key`. */
  readonly #putOff: Row[] = [];

  constructor({ overlay, trees, pages, isResumed }: WritebackParts) {
    this.#overlay = new Overlay(overlay);
    this.#trees = trees;
    this.#pages = pages;
    this.#newestBefore = isResumed ? undefined : trees.key.root.newest;
    this.#tables = TABLES.filter((table) => overlay.maps[table].size > 0);
  }

  get isDone(): boolean {
    return this.#tables.length === 0 && this.#runs.length === 0;
  }

  /**
   * Merges changes until it has stored about this many rows. Returns their number.
   * If a step of finite size meets damage, the trees stay as they were after its last complete merge.
   */
  step(rowsMax: number): number {
    const before = this.#pages.storedRows;
    const stored = (): number => this.#pages.storedRows - before;
    while (!this.isDone && stored() < rowsMax) {
      if (this.#runs.length === 0) {
        this.#runs = this.#runsOf(this.#tables[0] as Table);
        this.#tables.shift();
      }
      const run = this.#runs[0] as Run;
      const { changes, joints, position } = run;
      const tree = this.#trees[run.table];
      const merge = (): number =>
        tree.merge(
          changes.slice(position),
          (merged, unstoredPages) =>
            stored() + unstoredPages >= rowsMax && !joints.has(position + merged),
        );
      run.position += rowsMax < Infinity ? tree.atomically(merge) : merge();
      if (run.position < changes.length) break;
      this.#runs.shift();
    }
    return stored();
  }

  /** Tells how far the pages have the changes of the key that this row belongs to. */
  progressOf(row: Bytes): KeyProgress {
    if (this.#tables.includes("key")) return this.#unmerged;
    const [run] = this.#runs;
    const merged = { kind: "merged", changes: this.#overlay.maps.key } as const;
    if (run?.table !== "key") return merged;
    const [next] = run.changes[run.position] as Row;
    const isPutOff = this.#putOff.some(([each]) => isSameKey(row, each));
    if (isPutOff || isSameKey(row, next)) return { kind: "unknown" };
    const isMerged = run.changes === this.#putOff || compareBytes(row, next) < 0;
    return isMerged ? merged : this.#unmerged;
  }

  get #unmerged(): KeyProgress {
    const newest = this.#newestBefore;
    return newest === undefined ? { kind: "unknown" } : { kind: "unmerged", newest };
  }

  #runsOf(table: Table): Run[] {
    const rows: Row[] = [];
    for (const cursor = this.#overlay.maps[table].cursor(); cursor.next();) {
      rows.push([cursor.key, cursor.value]);
    }
    const joints = new Set<number>();
    if (table !== "key") return [{ table, changes: rows, joints, position: 0 }];
    const changes: Row[] = [];
    for (const ofKey of groupByKey(rows)) {
      const isShort = ofKey.length <= KEY_CHANGES_MAX;
      const last = isShort ? undefined : this.#deletionOfNewest(ofKey);
      if (last !== undefined) this.#putOff.push(last);
      for (const change of ofKey) {
        if (isShort && change !== ofKey[0]) joints.add(changes.length);
        if (change !== last) changes.push(change);
      }
    }
    const runs: Run[] = [{ table, changes, joints, position: 0 }];
    if (this.#putOff.length > 0) {
      runs.push({ table, changes: this.#putOff, joints: new Set(), position: 0 });
    }
    return runs;
  }

  /** Returns the change that deletes the key's newest row in the pages, unless a newer row comes first. */
  #deletionOfNewest(ofKey: readonly Row[]): Row | undefined {
    const [row, cell] = ofKey[0] as Row;
    if (cell !== DELETED || row.length <= SUFFIX_BYTES) return undefined;
    let deletion: Row | undefined;
    this.#trees.key.scan({ start: beforeRowsOf(row), end: pastRowsOf(row) }, (newest) => {
      deletion = ofKey.find(([each]) => compareBytes(each, newest) === 0);
      return false;
    });
    return deletion;
  }
}

function* groupByKey(rows: readonly Row[]): Iterable<readonly Row[]> {
  let from = 0;
  for (let to = 1; to <= rows.length; to += 1) {
    const next = rows[to];
    if (next !== undefined && isSameKey(next[0], (rows[from] as Row)[0])) continue;
    yield rows.slice(from, to);
    from = to;
  }
}
