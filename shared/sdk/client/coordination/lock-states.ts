/** Tells holders from waiters by their keys alone, for `quorate locks`, `quorate top` and the console. */
import { textOf } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { decodeLockNote } from "./lock-note.ts";
import type { LockKind, LockNote } from "./lock-note.ts";

/** A read-write lock has the two queues `NAME/read` and `NAME/write`. */
const SIDE = /\/(read|write)$/;

export interface QueuedKey {
  /** The key without its last segment, which is its lease. */
  readonly queue: string;
  readonly createRevision: number;
  readonly value: Bytes;
}

interface QueueRule {
  readonly kind: LockKind["lock"] | "election";
  readonly permits: number;
  /** No key of the queue names its kind, so it could also be a semaphore without a label. */
  readonly isAssumed: boolean;
}

export interface LockState extends QueueRule {
  /** The lock's name, which both queues of a read-write lock have in common. */
  readonly lock: string;
  /** Nobody holds a barrier, so its participants are only present. */
  readonly state: "holds" | "waits" | "present";
  /** The place among the lock's waiters, from 1. It is 0 for all others. */
  readonly position: number;
  readonly note: LockNote | undefined;
}

/** Returns the name of a key's queue, if the key is named after its own lease. */
export function queueOfKey(key: string, lease: bigint): string | undefined {
  const ending = `/${BigInt.asUintN(64, lease).toString(16)}`;
  const isQueued = key.length > ending.length && key.endsWith(ending);
  return isQueued ? key.slice(0, -ending.length) : undefined;
}

/** Adds the other side of each read-write lock, which `lockStates` needs too, and sorts the names. */
export function withRivalQueues(queues: readonly string[]): string[] {
  const all = queues.flatMap((queue) => [
    queue.replace(SIDE, "/read"),
    queue.replace(SIDE, "/write"),
  ]);
  return [...new Set(all)].sort();
}

/** Returns the keys with their states, in one list for each lock, in the order of their arrival. */
export function lockStates<Key extends QueuedKey>(keys: readonly Key[]): (Key & LockState)[][] {
  const noted = keys.map((key) => ({ ...key, note: decodeLockNote(textOf(key.value)) }));
  const ruled = groupsOf(noted, ({ queue }) => queue).flatMap((queue) => {
    const rule = ruleOf(queue);
    return queue.map((key) => {
      const lock = isSide(rule) ? key.queue.replace(SIDE, "") : key.queue;
      return { ...key, ...rule, lock, permits: key.note?.permits ?? rule.permits };
    });
  });
  // A mutex and a read-write lock of one name don't exclude each other.
  return groupsOf(ruled, (key) => `${isSide(key)} ${key.lock}`).map((line) => {
    line.sort((one, other) => one.createRevision - other.createRevision);
    let waiters = 0;
    let isBehindWriter = false;
    return line.map((key, ahead): Key & LockState => {
      if (key.kind === "barrier") return { ...key, state: "present", position: 0 };
      const holds = key.kind === "read" ? !isBehindWriter : ahead < key.permits;
      isBehindWriter ||= key.kind === "write";
      if (holds) return { ...key, state: "holds", position: 0 };
      waiters += 1;
      return { ...key, state: "waits", position: waiters };
    });
  });
}

/** Describes a lock's kind for people. */
export function lockKindText({ kind, permits, isAssumed, lock }: LockState): string {
  const text = kind === "semaphore" ? `semaphore of ${permits}` : kind;
  if (!isAssumed) return text;
  if (kind !== "mutex") return `${text} (assumed)`;
  return `mutex (assumed; may be a ${lock.endsWith("/waiters") ? "barrier" : "semaphore"})`;
}

/** All users of a name agree on its kind, so one note also explains the keys without a label. */
function ruleOf(keys: readonly (QueuedKey & Pick<LockState, "note">)[]): QueueRule {
  const note = keys.find((key) => key.note !== undefined)?.note;
  if (note !== undefined) return { kind: note.lock, permits: note.permits ?? 1, isAssumed: false };
  const hasValues = keys.some(({ value }) => value.length > 0);
  return {
    kind: hasValues ? "election" : kindByName(keys[0]?.queue ?? ""),
    permits: 1,
    isAssumed: true,
  };
}

/** A barrier's keys look like those of a mutex named `NAME/waiters`, whose holder must not be hidden. */
function kindByName(queue: string): LockKind["lock"] {
  return (SIDE.exec(queue)?.[1] as "read" | "write" | undefined) ?? "mutex";
}

function isSide({ kind }: QueueRule): boolean {
  return kind === "read" || kind === "write";
}

function groupsOf<Item>(items: readonly Item[], nameOf: (item: Item) => string): Item[][] {
  const groups = new Map<string, Item[]>();
  for (const item of items) {
    const group = groups.get(nameOf(item));
    if (group === undefined) groups.set(nameOf(item), [item]);
    else group.push(item);
  }
  return [...groups.values()];
}
