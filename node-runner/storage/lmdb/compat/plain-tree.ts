/** A tree without checksums, as releases up to 0.4.0 wrote it. It serves until `checked-copy.ts` has replaced it. */
import type { Transaction } from "lmdb";
import { type Bytes, EMPTY } from "../../../../shared/base/bytes.ts";
import { lookUp, nextOf, TREE_OPTIONS, TreeScans } from "../tree.ts";
import type { Database, Root, Tree, TreeRange, TreeScan } from "../tree.ts";

export class PlainTree implements Tree {
  readonly database: Database;
  readonly #rowScans: TreeScans;
  readonly #keyScans: TreeScans;

  constructor(root: Root, name: string) {
    this.database = root.openDB<Bytes, Bytes>(name, TREE_OPTIONS);
    this.#rowScans = new TreeScans(this.database, { values: true });
    this.#keyScans = new TreeScans(this.database, { values: false });
  }

  get(key: Bytes, transaction?: Transaction): Bytes | undefined {
    return lookUp(this.database, key, transaction);
  }

  scan(range: TreeRange, keysOnly: boolean): TreeScan {
    // Large values have their own pages, so reading each would fault in a cold page.
    const scans = keysOnly ? this.#keyScans : this.#rowScans;
    const rows = scans.open(range);
    return {
      next(lent) {
        const row = nextOf(rows, lent);
        return row instanceof Uint8Array ? { key: row, value: EMPTY } : row;
      },
      close: () => scans.close(rows),
    };
  }

  put(key: Bytes, value: Bytes): void {
    void this.database.put(key, value);
  }

  remove(key: Bytes): void {
    void this.database.remove(key);
  }
}
