/** A tree's height is logarithmic and its size linear, however long its keys are. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Row } from "../../../../shared/backend/backend.ts";
import { DELETED } from "../../../../shared/backend/overlay.ts";
import { ByteWriter } from "../../../../shared/base/byte-writer.ts";
import { type Bytes, compareBytes, EMPTY, textOf, utf8 } from "../../../../shared/base/bytes.ts";
import { keyRow } from "../../../../shared/mvcc/key-layout.ts";
import { PageStore } from "../../../../worker/sql/page-store.ts";
import {
  type Child,
  type LeafRules,
  NO_ROOT,
  PageTree,
  PLAIN_ROWS,
} from "../../../../worker/sql/page-tree.ts";
import { PageBuilder } from "../../../../worker/sql/page.ts";
import { KEY_ROWS } from "../../../../worker/sql/paged-keys.ts";
import { SqlValues } from "../../../../worker/sql/sql-values.ts";
import { oneRow } from "../../../../worker/sql/sql.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";

const VALUE = utf8("v");

function emptyTree(rules: LeafRules) {
  const sql = new NodeSql();
  const pages = new PageStore(sql, "pages", new SqlValues(sql, "large", Infinity));
  pages.create();
  const tree = new PageTree(pages, { root: NO_ROOT, rules, pageBytes: 256 });
  const storedBytes = (): number =>
    Number(oneRow(sql.exec("SELECT total(length(v)) AS bytes FROM pages"))["bytes"]);
  return { tree, pages, storedBytes };
}

function keysOf(tree: PageTree): Bytes[] {
  const keys: Bytes[] = [];
  tree.scan({}, (key) => {
    keys.push(key);
    return true;
  });
  return keys;
}

const ORDERS = {
  ascending: (step: number) => step,
  descending: (step: number) => 999 - step,
  inwards: (step: number) => (step % 2 === 0 ? step : 999 - step),
  scattered: (step: number) => (step * 377) % 1000,
};

test("any order of long keys, with or without deletes, gives a flat tree", async () => {
  const workload = fc.record({
    lengths: fc.array(fc.constantFrom(0, 60, 100, 130, 700), { minLength: 1, maxLength: 3 }),
    order: fc.constantFrom("ascending", "descending", "inwards", "scattered"),
    kept: fc.constantFrom(5, 30, Infinity),
    batch: fc.constantFrom(1, 1, 4),
  });
  const property = fc.property(workload, ({ lengths, order, kept, batch }) => {
    const { tree, storedBytes } = emptyTree(PLAIN_ROWS);
    const keys: string[] = [];
    let changes: Row[] = [];
    for (let step = 1; step <= 100; step += 1) {
      const key = `${"k".repeat(lengths[step % lengths.length] ?? 0)}${1000 + ORDERS[order](step)}`;
      keys.push(key);
      changes.push([utf8(key), VALUE]);
      if (keys.length > kept) changes.push([utf8(keys.shift() ?? ""), DELETED]);
      if (step % batch !== 0) continue;
      tree.merge(changes.sort(([one], [other]) => compareBytes(one, other)));
      changes = [];
      expect(tree.root.height).toBeLessThanOrEqual(Math.log2(keys.length) + 1);
    }
    expect(storedBytes()).toBeLessThan(4 * keys.join("").length + 40 * keys.length);
    expect(keysOf(tree).map(textOf)).toEqual(keys.toSorted());
    expect(keys.filter((key) => tree.get(utf8(key)) === undefined)).toEqual([]);
    tree.merge(keysOf(tree).map((key) => [key, DELETED]));
    expect(storedBytes()).toBe(0);
  });
  await fc.assert(property, { numRuns: Number(process.env["COUNT"] ?? 30) });
});

const version = (main: number): Bytes =>
  keyRow(utf8("k".repeat(700)), { main, sub: 0, tombstone: false });

/** Builds what release 0.2.0 made of a long key's versions: each older leaf hangs on a chain of its own. */
function tallTree(height: number): ReturnType<typeof emptyTree> {
  const made = emptyTree(KEY_ROWS);
  const write = (rows: readonly Row[]): number => {
    const page = new PageBuilder();
    for (const [key, value] of rows) page.add(key, value);
    return made.pages.write(page.finish(), undefined);
  };
  const entry = (fence: Bytes, { id, live, newest }: Child): Row => {
    const writer = new ByteWriter();
    for (const number of [id, live, newest]) writer.varint(number);
    return [fence, writer.finish()];
  };
  const root = { id: write([[version(height + 1), VALUE]]), live: 1, newest: height + 1, height };
  for (let level = 0; level < height; level += 1) {
    const row = version(height - level);
    const chain = { id: write([[row, VALUE]]), live: 0, newest: height - level };
    for (let link = 0; link < level; link += 1) chain.id = write([entry(row, chain)]);
    root.id = write([entry(EMPTY, root), entry(row, chain)]);
  }
  made.tree.root = root;
  return made;
}

test.each([5, 6, 7, 8, 17, 30, 63])(
  "a tree that has grown to height %i recovers at its next merge",
  (height) => {
    const { tree, storedBytes } = tallTree(height);
    const rows = [version(100), ...keysOf(tree)];
    tree.merge([[version(100), VALUE]]);
    expect(tree.root).toMatchObject({ live: 1, newest: 100 });
    expect(tree.root.height).toBeLessThanOrEqual(Math.log2(rows.length));
    expect(storedBytes()).toBeLessThan(3 * 750 * rows.length);
    expect(keysOf(tree)).toEqual(rows);
    tree.merge(rows.map((row) => [row, DELETED]));
    expect(storedBytes()).toBe(0);
  },
);
