/**
 * Finds job queues by the names of their keys, since no list of queues is stored. The search has a
 * budget of reads, and spends it on the top folders first: after a page that ends inside a folder,
 * the rest of that folder waits until what follows it has been looked at.
 */
import { behind, foldersOf } from "../base/key-name.ts";
import type { KeyName } from "../base/key-name.ts";
import type { ReadKeys } from "./key-reader.ts";
import { queueOfFolder, queueRevealedBy } from "./queue-keys.ts";

export interface SearchLimits {
  readonly reads: number;
  /** The most keys per read. */
  readonly keys: number;
}

const USUAL: SearchLimits = { reads: 60, keys: 250 };

export interface FoundQueues {
  readonly names: readonly KeyName[];
  /** Whether every key was considered. If not, a longer prefix may find more. */
  readonly isComplete: boolean;
}

/** The part of a folder that hasn't been read: the half-open range from `from` to its end. */
interface Unread {
  readonly folder: KeyName;
  readonly from: KeyName;
  /** The folder's depth plus the reads that it has had. The lowest is read next. */
  readonly cost: number;
}

export async function findQueues(
  read: ReadKeys,
  prefix: KeyName,
  limits = USUAL,
): Promise<FoundQueues> {
  const found = new Set<KeyName>();
  let unread: Unread[] = [{ folder: prefix, from: prefix, cost: 0 }];
  for (let reads = 0; reads < limits.reads; reads += 1) {
    const next = unread.shift();
    if (next === undefined) break;
    const { names, more } = await read(next.from, behind(next.folder), limits.keys);
    for (const name of names) {
      const queue = queueRevealedBy(name);
      if (queue !== undefined) found.add(queue);
    }
    const last = names.at(-1);
    if (more && last !== undefined) unread.push(...splitAfter(last, next));
    unread = unread
      .filter(({ folder }) => !isStateFolder(folder, found))
      .sort((one, other) => one.cost - other.cost);
  }
  return { names: [...found].sort(), isComplete: unread.length === 0 };
}

/** Divides what follows `last` in a folder among the folders that contain `last`. */
function splitAfter(last: KeyName, { folder, cost }: Unread): Unread[] {
  const folders = [folder, ...foldersOf(last, "/").filter(({ length }) => length > folder.length)];
  return folders.map((each, depth) => {
    const inner = folders[depth + 1];
    // A folder's name ends with a slash, so some name follows it.
    const from = inner === undefined ? `${last}\0` : (behind(inner) as KeyName);
    return { folder: each, from, cost: cost + 1 + 2 * depth };
  });
}

/** Whether a folder is within the jobs or markers of a known queue, which may be millions. */
function isStateFolder(folder: KeyName, queues: ReadonlySet<KeyName>): boolean {
  const queue = queueOfFolder(folder);
  return queue !== undefined && queues.has(queue);
}
