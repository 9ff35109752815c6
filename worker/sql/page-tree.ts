/**
 * One table as a B+tree of pages, which changes only by merging a sorted batch. Pages are rewritten
 * in place, so a merge relies on its turn being atomic (`sql.ts`).
 *
 * A leaf's entries are the table's rows. A branch has an entry for each child:
 *
 *     separator  ->  varint id | varint live | varint newest
 *
 * The separator is at most every key below that child, and above every key below the one before. The
 * other two numbers are the child's `Summary`. No page is empty, and all leaves have one depth.
 *
 * **The height is logarithmic and the size linear, however long the keys are.** For that, a split
 * leaves each branch at least two children, even if they overfill its page, and a branch that deletes
 * have left with one child is joined with a sibling.
 */
import { ByteReader } from "../../shared/base/byte-reader.ts";
import { ByteWriter } from "../../shared/base/byte-writer.ts";
import { type Bytes, compareBytes, EMPTY } from "../../shared/base/bytes.ts";
import { sharedBytes } from "../../shared/base/key-run.ts";
import { findDamage } from "../../shared/base/storage-damage.ts";
import type { KeyRange, Row, ScanOptions } from "../../shared/backend/backend.ts";
import { DELETED, type Visit } from "../../shared/backend/overlay.ts";
import type { StoredPage } from "./page-cache.ts";
import type { PageStore } from "./page-store.ts";
import { ENTRY_BYTES, type Page, PageBuilder } from "./page.ts";

/** What the rows below an entry of a branch amount to. Only the table `key` uses it. */
export interface Summary {
  /** The keys whose newest row is there, and is no tombstone. */
  readonly live: number;
  /** The highest revision of a row. */
  readonly newest: number;
}

export interface Child extends Summary {
  readonly id: number;
}

/** An empty tree has the id 0. A leaf has the height 0. */
export interface Root extends Child {
  readonly height: number;
}

export const NO_ROOT: Root = { id: 0, live: 0, newest: 0, height: 0 };

/** What depends on the meaning of a table's rows. */
export interface LeafRules {
  summarize(leaf: Page, separator: Bytes): Summary;
  /** Returns a separator between two neighbouring rows. */
  separatorBetween(before: Bytes, after: Bytes): Bytes;
}

export const PLAIN_ROWS: LeafRules = {
  summarize: () => NO_ROOT,
  separatorBetween: (before, after) => after.subarray(0, sharedBytes(before, after, Infinity) + 1),
};

/** The entries [from, to) of a leaf. */
export interface LeafPart {
  readonly leaf: Page;
  readonly separator: Bytes;
  readonly from: number;
  readonly to: number;
}

export interface Walker {
  /** Returns false to pass over a subtree. `isWithin`: all of it lies in the range. */
  enters?(child: Summary, isWithin: boolean): boolean;
  /** Returns false to end the walk. */
  visit(part: LeafPart): boolean;
}

/** New entries that are not stored yet, and the pages whose place they take. */
interface Draft {
  readonly content: Page;
  readonly separator: Bytes;
  readonly replaced: readonly StoredPage[];
}

/**
 * Returns true to end a merge after this many changes. `unstoredPages` estimates the pages that those
 * changes fill, and that aren't stored yet.
 */
export type EndsMerge = (merged: number, unstoredPages: number) => boolean;

/** The keys that belong to a page: from `separator` on, and before `bound` if there is one. */
interface Span {
  readonly separator: Bytes;
  readonly bound: Bytes | undefined;
}

/** A page below this part of the full size is joined with the next one. */
const THIN = 1 / 4;
/** Entries that need several pages fill this part of each, so that the next change splits none. */
const FILL = 7 / 8;
const CHILDREN_MIN = 2;
/** Only long keys make a tree higher than this. */
const USUAL_HEIGHT_MAX = 4;
/** The branches that the first merge examines in a higher tree, beyond one path from its root. */
const SAMPLED_BRANCHES = 32;
const NO_ENTRIES = new PageBuilder().finish();
const writer = new ByteWriter();

export class PageTree {
  root: Root;
  readonly #pages: PageStore;
  readonly #rules: LeafRules;
  readonly #pageBytes: number;
  #hasMerged = false;

  constructor(
    pages: PageStore,
    options: { readonly root: Root; readonly rules: LeafRules; readonly pageBytes: number },
  ) {
    this.#pages = pages;
    this.root = options.root;
    this.#rules = options.rules;
    this.#pageBytes = options.pageBytes;
  }

  /** Returns a view of a page. */
  get(key: Bytes): Bytes | undefined {
    if (this.root.id === 0) return undefined;
    let { page } = this.#pages.read(this.root.id);
    for (let height = this.root.height; height > 0; height -= 1) {
      ({ page } = this.#pages.read(childAt(page, positionFor(page, key)).id));
    }
    const position = page.countBefore(key);
    return page.has(position, key) ? page.value(position) : undefined;
  }

  /** Visits views of pages. Returns false if the visitor ended the scan. */
  scan(options: ScanOptions, visit: Visit): boolean {
    const reverse = options.reverse === true;
    return this.walk(options, {
      visit({ leaf, from, to }) {
        for (let step = 0; step < to - from; step += 1) {
          const position = reverse ? to - 1 - step : from + step;
          if (!visit(leaf.key(position), leaf.value(position))) return false;
        }
        return true;
      },
    });
  }

  /** Like `scan` from `start` on, but passes the range of each damaged page to `skip`. */
  scanIntact(start: Bytes, visit: Visit, skip: (range: KeyRange) => void): boolean {
    const descend = (id: number, height: number, range: KeyRange): boolean => {
      let page: Page;
      try {
        ({ page } = this.#pages.read(id));
      } catch (error) {
        if (findDamage(error) === undefined) throw error;
        skip(range);
        return true;
      }
      const from = height === 0 ? page.countBefore(start) : positionFor(page, start);
      for (let position = from; position < page.count; position += 1) {
        const key = page.key(position);
        const end = position + 1 < page.count ? page.key(position + 1) : range.end;
        const isWanted =
          height === 0
            ? visit(key, page.value(position))
            : descend(childAt(page, position).id, height - 1, { start: key, end });
        if (!isWanted) return false;
      }
      return true;
    };
    return this.root.id === 0 || descend(this.root.id, this.root.height, {});
  }

  /** Visits the leaves of a range in order. Returns false if the walker ended the walk. */
  walk({ start, end, reverse = false }: ScanOptions, walker: Walker): boolean {
    const descend = (child: Child, height: number, separator: Bytes, range: KeyRange): boolean => {
      const isWithin = range.start === undefined && range.end === undefined;
      if (walker.enters?.(child, isWithin) === false) return true;
      const { page } = this.#pages.read(child.id);
      const to = range.end === undefined ? page.count : page.countBefore(range.end);
      if (height === 0) {
        const from = range.start === undefined ? 0 : page.countBefore(range.start);
        return walker.visit({ leaf: page, separator, from, to });
      }
      const from = range.start === undefined ? 0 : positionFor(page, range.start);
      for (let step = 0; step < to - from; step += 1) {
        const position = reverse ? to - 1 - step : from + step;
        const below = {
          start: position === from ? range.start : undefined,
          end: position === to - 1 ? range.end : undefined,
        };
        if (!descend(childAt(page, position), height - 1, page.key(position), below)) return false;
      }
      return true;
    };
    return this.root.id === 0 || descend(this.root, this.root.height, EMPTY, { start, end });
  }

  /**
   * Applies changes, which are sorted by key. The value `DELETED` deletes a row if it exists. Returns
   * how many it has applied, which is at least the first one.
   */
  merge(changes: readonly Row[], ends: EndsMerge = () => false): number {
    if (!this.#hasMerged && this.#isDegenerate()) this.#rebuildBranches();
    this.#hasMerged = true;
    let { height } = this.root;
    const replaced = this.root.id === 0 ? [] : [this.#pages.read(this.root.id)];
    const batch = new MergeBatch(changes, ends);
    const all = { separator: EMPTY, bound: undefined };
    let content = this.#merged(replaced[0]?.page ?? NO_ENTRIES, height, all, batch);
    for (; height > 0 && content.count === 1; height -= 1) {
      const only = this.#pages.read(childAt(content, 0).id);
      replaced.push(only);
      content = only.page;
    }
    this.#storeRoot(content, height, replaced);
    return batch.merged;
  }

  /** Runs `work`, and leaves the tree as it was if that meets damage. */
  atomically<Result>(work: () => Result): Result {
    const { root } = this;
    try {
      return this.#pages.atomically(work);
    } catch (error) {
      this.root = root;
      throw error;
    }
  }

  /** Stores the entries of the top level, and as many levels above them as they need. */
  #storeRoot(entries: Page, heightOfEntries: number, replaced: StoredPage[]): void {
    let content = entries;
    let height = heightOfEntries;
    for (; ; height += 1) {
      const parent = new PageBuilder();
      // The levels above are new, and replace no page.
      const replacedHere = height === heightOfEntries ? replaced : [];
      this.#store({ content, separator: EMPTY, replaced: replacedHere }, height, parent);
      content = parent.finish();
      if (content.count <= 1) break;
    }
    this.root = content.count === 0 ? NO_ROOT : { ...childAt(content, 0), height };
  }

  /**
   * Release 0.2.0 split off branches with one child, so a long key added a level at each merge. Most
   * upper branches of such a tree have one child, so a sample finds one.
   */
  #isDegenerate(): boolean {
    if (this.root.height <= USUAL_HEIGHT_MAX) return false;
    let sampled = 0;
    for (const { stored } of this.#branches(USUAL_HEIGHT_MAX)) {
      if (stored.page.count < CHILDREN_MIN) return true;
      sampled += 1;
      if (sampled > this.root.height + SAMPLED_BRANCHES) break;
    }
    return false;
  }

  /** Builds new branches over the same leaves. It holds about one page for each new level. */
  #rebuildBranches(): void {
    // These are the entries that no new branch has yet, by that branch's height.
    const pending = [NO_ENTRIES];
    const store = (content: Page, height: number): void => {
      const parent = new PageBuilder();
      this.#store({ content, separator: content.key(0), replaced: [] }, height, parent);
      append(parent.finish(), height + 1);
    };
    const append = (entries: Page, height: number): void => {
      const all = new PageBuilder()
        .copy(pending[height] ?? NO_ENTRIES)
        .copy(entries)
        .finish();
      // Enough entries stay behind for the level's last branch.
      const cut = all.count - CHILDREN_MIN;
      const isFull = cut >= CHILDREN_MIN && all.sizeOf(0, cut) >= this.#pageBytes / 2;
      pending[height] = isFull ? new PageBuilder().copy(all, cut).finish() : all;
      if (isFull) store(new PageBuilder().copy(all, 0, cut).finish(), height);
    };
    for (const branch of this.#branches(1)) {
      this.#pages.remove(branch.stored);
      if (branch.height === 1) append(branch.stored.page, 1);
    }
    let height = 1;
    for (; height < pending.length - 1; height += 1) store(pending[height] as Page, height);
    this.#storeRoot(pending[height] as Page, height, []);
  }

  /** Yields the branches down to a height, depth first and in key order. It holds only their ids. */
  *#branches(heightMin: number): Iterable<{ stored: StoredPage; height: number }> {
    const stack: Pick<Root, "id" | "height">[] = [this.root];
    for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
      const { height } = next;
      const stored = this.#pages.read(next.id);
      yield { stored, height };
      if (height === heightMin) continue;
      // The first child must end up on top.
      for (let position = stored.page.count - 1; position >= 0; position -= 1) {
        stack.push({ id: childAt(stored.page, position).id, height: height - 1 });
      }
    }
  }

  /** Returns a page's new entries, however many they are. The pages below it are stored. */
  #merged(page: Page, height: number, span: Span, batch: MergeBatch): Page {
    if (height === 0) return this.#mergedLeaf(page, span, batch);
    const merged = new PageBuilder();
    let thin: Draft | undefined;
    // This is the first entry that is not in `merged` yet.
    let done = 0;
    for (;;) {
      const change = batch.nextBefore(span.bound, 0);
      if (change === undefined && thin === undefined) break;
      const position = thin === undefined ? positionFor(page, (change as Row)[0]) : done;
      merged.copy(page, done, position);
      done = position + 1;
      const bound = done < page.count ? page.key(done) : undefined;
      const stored = this.#pages.read(childAt(page, position).id);
      // The first child also takes the keys before its separator.
      const ownSeparator = position === 0 ? span.separator : page.key(position);
      const own = { separator: ownSeparator, bound: bound ?? span.bound };
      const content = this.#merged(stored.page, height - 1, own, batch);
      const draft = joined(thin, { content, separator: ownSeparator, replaced: [stored] });
      const hasOneChild = height > 1 && draft.content.count === 1;
      if (hasOneChild && bound === undefined) return this.#withLast(merged.finish(), draft, height);
      const isThin = draft.content.count > 0 && draft.content.bytes.length < THIN * this.#pageBytes;
      thin = (isThin || hasOneChild) && bound !== undefined ? draft : undefined;
      if (thin === undefined) this.#store(draft, height - 1, merged);
    }
    return merged.copy(page, done).finish();
  }

  #mergedLeaf(leaf: Page, { bound }: Span, batch: MergeBatch): Page {
    const merged = new PageBuilder();
    let done = 0;
    let addedPages = 0;
    for (;;) {
      const change = batch.nextBefore(bound, addedPages);
      if (change === undefined) return merged.copy(leaf, done).finish();
      const [key, value] = change;
      const position = done === leaf.count ? done : leaf.countBefore(key);
      merged.copy(leaf, done, position);
      done = leaf.has(position, key) ? position + 1 : position;
      batch.merged += 1;
      if (value === DELETED) continue;
      merged.add(key, value);
      addedPages += this.#pagesFor(key, value);
    }
  }

  /** Estimates the pages that a new row takes: its part of a leaf, and of the branches above that. */
  #pagesFor(key: Bytes, value: Bytes): number {
    const filledBytes = FILL * this.#pageBytes;
    const leaves = Math.min((key.length + value.length + ENTRY_BYTES) / filledBytes, 1);
    const branchesPerLeaf = Math.min((CHILDREN_MIN * key.length) / filledBytes, 1);
    return leaves * (1 + branchesPerLeaf);
  }

  /** Returns a branch's entries with its last child, which is joined with the one before, if any. */
  #withLast(entries: Page, last: Draft, height: number): Page {
    const position = entries.count - 1;
    let before: Draft | undefined;
    if (position >= 0) {
      const stored = this.#pages.read(childAt(entries, position).id);
      before = { content: stored.page, separator: entries.key(position), replaced: [stored] };
    }
    const all = new PageBuilder().copy(entries, 0, position);
    this.#store(joined(before, last), height - 1, all);
    return all.finish();
  }

  /** Stores a draft as pages of about equal size, and adds their entries to `parent`. */
  #store({ content, separator, replaced }: Draft, height: number, parent: PageBuilder): void {
    const entriesMin = height === 0 ? 1 : CHILDREN_MIN;
    let pages = 0;
    let from = 0;
    while (from < content.count) {
      let to = this.#endOfPage(content, from + entriesMin, from);
      if (content.count - to < entriesMin) to = content.count;
      const isWhole = to - from === content.count;
      const page = isWhole ? content : new PageBuilder().copy(content, from, to).finish();
      let own = from === 0 ? separator : content.key(from);
      if (from > 0 && height === 0) own = this.#rules.separatorBetween(content.key(from - 1), own);
      const { live, newest } = height === 0 ? this.#rules.summarize(page, own) : sumOf(page);
      writer.begin();
      writer.varint(this.#pages.write(page, replaced[pages]));
      writer.varint(live);
      writer.varint(newest);
      parent.add(own, writer.finish());
      pages += 1;
      from = to;
    }
    for (const surplus of replaced.slice(pages)) this.#pages.remove(surplus);
  }

  #endOfPage(content: Page, endMin: number, from: number): number {
    const rest = content.sizeOf(from, content.count);
    if (rest <= this.#pageBytes) return content.count;
    const share = rest / Math.ceil(rest / (FILL * this.#pageBytes));
    let end = endMin;
    // An entry is taken if its middle lies within the share.
    while (
      end < content.count &&
      content.sizeOf(from, end) + content.sizeOf(end, end + 1) / 2 < share
    ) {
      end += 1;
    }
    return end;
  }
}

/** The changes of one merge, which takes them in their order. */
class MergeBatch {
  merged = 0;
  readonly #changes: readonly Row[];
  readonly #ends: EndsMerge;
  #hasEnded = false;

  constructor(changes: readonly Row[], ends: EndsMerge) {
    this.#changes = changes;
    this.#ends = ends;
  }

  /** Returns the next change if its key is before `bound`, and the merge goes on. */
  nextBefore(bound: Bytes | undefined, unstoredPages: number): Row | undefined {
    const change = this.#changes[this.merged];
    if (change === undefined || this.#hasEnded) return undefined;
    if (bound !== undefined && compareBytes(change[0], bound) >= 0) return undefined;
    this.#hasEnded = this.merged > 0 && this.#ends(this.merged, unstoredPages);
    return this.#hasEnded ? undefined : change;
  }
}

function childAt(branch: Page, position: number): Child {
  const reader = new ByteReader(branch.bytes, branch.offsetOf(2 * position + 1));
  return { id: reader.varint(), live: reader.varint(), newest: reader.varint() };
}

/** Returns the position of the child that has the key, if any has it. */
function positionFor(branch: Page, key: Bytes): number {
  const before = branch.countBefore(key);
  return branch.has(before, key) ? before : Math.max(before - 1, 0);
}

function sumOf(branch: Page): Summary {
  let live = 0;
  let newest = 0;
  for (let position = 0; position < branch.count; position += 1) {
    const child = childAt(branch, position);
    live += child.live;
    newest = Math.max(newest, child.newest);
  }
  return { live, newest };
}

function joined(left: Draft | undefined, right: Draft): Draft {
  if (left === undefined) return right;
  const content = new PageBuilder().copy(left.content).copy(right.content).finish();
  return { content, separator: left.separator, replaced: [...left.replaced, ...right.replaced] };
}
