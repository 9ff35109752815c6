/**
 * The state of an outbox: its writes in order, and its position in the cluster. The ledger holds it
 * in memory and changes it together with the storage, by compare-and-swap. An edit that loses is
 * run again on the newer state, so edits must have no side effects.
 *
 * A full storage must not block the very edits that would empty it. So when it has no room,
 * progress in sending is kept in memory, finished writes are deleted, and the rest is saved later.
 * After a crash in that state the marker is ahead of the ledger, and the waiting writes become
 * `unknown`.
 *
 * A full storage can't record that a write is sent, but it can still delete. So it holds a guard row,
 * which is deleted before such a write goes out. Whoever finds no guard treats all waiting writes as
 * sent, and so asks the cluster before it reports one as discarded.
 */
import { RpcError } from "../../../api/errors.ts";
import type { StatusName } from "../../../api/errors.ts";
import { hexOf, ownBytes } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../base/key-value.ts";
import { kindOf } from "../../../api/arguments.ts";
import type { Condition, PutOperation, RemoveOperation } from "../../client/data/operations.ts";
import { defaultPlatform } from "../../../transport/platform.ts";
import { decodeCbor, encodeCbor } from "../../../wire/cbor.ts";
import type { OutboxChange, OutboxStorage } from "./outbox-storage.ts";
import { EDITS_MAX } from "./outbox-limits.ts";

/**
 * The state of a write in an outbox.
 *
 * - `waiting`: not applied yet.
 * - `applied`: applied once.
 * - `refused`: not applied, and never will be.
 * - `unknown`: possibly applied, and not sent again.
 * - `discarded`: cancelled by the app.
 */
export type OutboxWriteState = "waiting" | "applied" | "refused" | "unknown" | "discarded";

export interface Reason {
  readonly status: StatusName;
  readonly message: string;
}

export interface KeptWrite {
  readonly id: string;
  /** The write's sequence number. */
  readonly number: number;
  readonly state: OutboxWriteState;
  readonly if: readonly Condition[];
  readonly do: readonly (PutOperation<Bytes> | RemoveOperation)[];
  /** The size that counts toward the outbox's limit. */
  readonly bytes: number;
  /** Whether it may have reached the cluster. It is set before the first send. */
  readonly sent?: boolean | undefined;
  /** Whether it was stored along with the guard row. Older versions have none. */
  readonly guarded?: boolean | undefined;
  readonly traceparent?: string | undefined;
  /** The ID of the batch of consecutive writes that are sent in one transaction. */
  readonly batch?: string | undefined;
  /** Whether the app discarded it after it was sent. */
  readonly withdrawn?: boolean | undefined;
  /** The `ifRevision` of a single-key write. */
  readonly seen?: number | undefined;
  /**
   * The write that it depends on: it applies only if that one did, and its keys are unchanged
   * since.
   */
  readonly after?: string | undefined;
  /** The revision at which it was applied. */
  readonly revision?: number | undefined;
  /** Why it is refused or unknown. */
  readonly reason?: Reason | undefined;
  readonly current?: readonly KeyValue[] | undefined;
}

/** Whether a marker value records the outcome of this write, by its ID or its batch's. */
export function isNamedBy({ id, batch }: KeptWrite, mark: string): boolean {
  return mark.startsWith(`${id} `) || (batch !== undefined && mark.endsWith(` applied ${batch}`));
}

/** Whether a write is finished. It then stays for a while only because later ones may depend on it. */
export function hasEnded({ state }: KeptWrite): boolean {
  return state === "applied" || state === "discarded";
}

/** The outbox's position in the cluster. */
export interface Position {
  /** The format of the rows. A newer format is rejected. */
  readonly format: number;
  readonly box: string;
  /** The value that the marker has before the first waiting write is evaluated. */
  readonly mark: string;
  /** Whether the marker was created with this value. */
  readonly begun: boolean;
  /** The ID by which outboxes recognize the cluster. */
  readonly cluster?: string | undefined;
  /** Whether a different cluster responded while writes were waiting. */
  readonly held?: boolean | undefined;
  /** The sequence number of the next write. */
  readonly next: number;
}

const FORMAT = 1;
const PLACE = "place";
/** The guard row. It has the form of a finished write, which older versions pass over. */
const GUARD: KeptWrite = { id: "guard", number: 0, state: "discarded", if: [], do: [], bytes: 0 };

export function randomId(): string {
  return hexOf(defaultPlatform().randomBytes(16));
}

export function newPosition(next: number): Position {
  return { format: FORMAT, box: randomId(), mark: randomId(), begun: false, next };
}

/** An edit in progress. Reads see its own changes. */
export class LedgerDraft {
  readonly changed = new Map<string, object | undefined>();
  readonly #rows: ReadonlyMap<string, object>;

  constructor(rows: ReadonlyMap<string, object>) {
    this.#rows = rows;
  }

  get place(): Position {
    const kept = this.changed.get(PLACE) ?? this.#rows.get(PLACE);
    return (kept as Position | undefined) ?? newPosition(1);
  }

  set place(place: Position) {
    this.changed.set(PLACE, place);
  }

  /** All writes, in order. */
  get writes(): KeptWrite[] {
    const rows = new Map([...this.#rows, ...this.changed]);
    rows.delete(PLACE);
    rows.delete(GUARD.id);
    const kept = [...rows.values()].filter((row) => row !== undefined);
    return (kept as KeptWrite[]).sort((a, b) => a.number - b.number);
  }

  find(id: string): KeptWrite | undefined {
    const kept = this.changed.has(id) ? this.changed.get(id) : this.#rows.get(id);
    return kept as KeptWrite | undefined;
  }

  set(write: KeptWrite): void {
    this.changed.set(write.id, write);
  }

  remove({ id }: KeptWrite): void {
    this.changed.set(id, undefined);
  }
}

/**
 * What an edit does if the storage is full: fail, stay in memory, or stay in memory provided that the
 * write with this ID is deleted from the storage.
 */
export type WhenFull = "fail" | "defer" | { readonly removes: string };

type Changes = ReadonlyMap<string, object | undefined>;

export class Ledger {
  readonly #storage: OutboxStorage;
  readonly #onChange: () => void;
  #version = "";
  #rows: ReadonlyMap<string, object> = new Map();
  /** The rows as the storage has them. They differ from `#rows` only after it was full. */
  #stored = new Map<string, object>();
  /** The changes that a full storage has not taken yet. */
  #unsaved: Changes = new Map();
  /** The tail of the queue that serializes edits. */
  #last: Promise<unknown> = Promise.resolve();

  /** `onChange` is called after each change, by this or any other tab. */
  constructor(storage: OutboxStorage, onChange: () => void) {
    this.#storage = storage;
    this.#onChange = onChange;
    storage.follow?.((change) => {
      this.#serialize(() => this.#follow(change)).catch(() => undefined);
    });
  }

  get version(): string {
    return this.#version;
  }

  /** A snapshot of the current state. Changing it has no effect. */
  get state(): LedgerDraft {
    return new LedgerDraft(this.#rows);
  }

  /** Reloads the state from the storage. */
  load(): Promise<void> {
    return this.#serialize(() => this.#load());
  }

  /**
   * Applies an edit, and resolves once it is durable. If the storage is full, the edit fails,
   * unless `whenFull` lets it stay in memory.
   */
  change<Result>(
    edit: (draft: LedgerDraft) => Result,
    whenFull: WhenFull = "fail",
  ): Promise<Result> {
    return this.#serialize(async () => {
      for (let attempt = 1; attempt <= EDITS_MAX; attempt += 1) {
        const draft = new LedgerDraft(this.#rows);
        const result = edit(draft);
        if (draft.changed.size === 0) return result;
        if (await this.#save(draft.changed, whenFull)) return result;
        await this.#load();
      }
      throw new RpcError("aborted", "the outbox's storage is under contention: try again", {
        code: "contended",
      });
    });
  }

  /** Saves the changes that a full storage has not taken. Rejects if it is still full. */
  catchUp(): Promise<void> {
    return this.#serialize(async () => {
      if (this.#unsaved.size === 0) return;
      if (!(await this.#write(this.#unsaved, finishedIn(this.#unsaved)))) await this.#load();
    });
  }

  #serialize<Result>(work: () => Promise<Result>): Promise<Result> {
    const turn = this.#last.then(work);
    this.#last = turn.catch(() => undefined);
    return turn;
  }

  async #load(): Promise<void> {
    const { version, rows } = await this.#storage.read();
    // Another tab may have evicted rows without changing the version.
    if (version === this.#version && rows.size === this.#stored.size) return;
    const read = new Map(Array.from(rows, ([name, row]) => [name, unpackRow(row)] as const));
    const format = (read.get(PLACE) as Position | undefined)?.format ?? FORMAT;
    if (format !== FORMAT) {
      const text = `a newer version has written this outbox (format ${format}): load the newer app`;
      throw new RpcError("failedPrecondition", text, { code: "outboxTooNew" });
    }
    this.#version = version;
    this.#stored = new Map(read);
    this.#unsaved = read.has(GUARD.id) ? new Map() : assumeSent(read);
    this.#rows = withChanges(read, this.#unsaved);
    this.#onChange();
  }

  async #follow(change: OutboxChange): Promise<void> {
    if (change.to === this.#version) return;
    const dropsGuard = change.rows.has(GUARD.id) && change.rows.get(GUARD.id) === undefined;
    if (change.from !== this.#version || this.#unsaved.size > 0 || dropsGuard) return this.#load();
    this.#take(change);
  }

  /** Saves an edit along with earlier unsaved ones. Returns false if the storage has changed. */
  async #save(edited: Changes, whenFull: WhenFull): Promise<boolean> {
    const changes = new Map([...this.#unsaved, ...edited]);
    try {
      return await this.#write(changes);
    } catch (error) {
      if (whenFull === "fail" || !isFull(error)) throw error;
      return this.#saveWhileFull(changes, whenFull, error);
    }
  }

  async #saveWhileFull(changes: Changes, whenFull: WhenFull, full: unknown): Promise<boolean> {
    const finished = finishedIn(changes);
    try {
      if (finished.length > 0) return await this.#write(changes, finished);
    } catch (error) {
      if (!isFull(error)) throw error;
    }
    // Without the write that it depends on, a stored write would lose its condition in a crash.
    const needed = new Set(
      Array.from(this.#stored, ([id, row]) => !finished.includes(id) && (row as KeptWrite).after),
    );
    const spare = finished.filter((id) => this.#stored.has(id) && !needed.has(id));
    if (spare.length > 0 && this.#storage.evict !== undefined) {
      if (!(await this.#storage.evict(this.#version, spare))) return false;
      for (const id of spare) this.#stored.delete(id);
    }
    const removes = typeof whenFull === "object" ? whenFull.removes : "";
    if (finished.includes(removes) && this.#stored.has(removes)) throw full;
    const isSending = [...changes].some(
      ([id, row]) => isSent(row) && !isSent(this.#stored.get(id)),
    );
    if (isSending && !(await this.#dropGuard())) return false;
    this.#unsaved = changes;
    this.#rows = withChanges(this.#rows, changes);
    this.#onChange();
    return true;
  }

  /** Deletes the guard row. Returns false if the storage has changed. */
  async #dropGuard(): Promise<boolean> {
    if (!this.#stored.has(GUARD.id)) return true;
    if (this.#storage.evict !== undefined) {
      if (!(await this.#storage.evict(this.#version, [GUARD.id]))) return false;
    } else {
      const change = {
        from: this.#version,
        to: randomId(),
        rows: new Map([[GUARD.id, undefined]]),
      };
      try {
        if (!(await this.#storage.write(change))) return false;
      } catch (error) {
        // The storage can't even delete. Only sending can make room then, so that goes on.
        if (isFull(error)) return true;
        throw error;
      }
      this.#version = change.to;
    }
    this.#stored.delete(GUARD.id);
    return true;
  }

  /** Writes changes to the storage. The `omitted` rows are deleted there, and kept in memory only. */
  async #write(changes: Changes, omitted: readonly string[] = []): Promise<boolean> {
    const rows = new Map(
      Array.from(changes, ([name, row]) => {
        return [name, omitted.includes(name) ? undefined : row && encodeCbor(pack(row))] as const;
      }),
    );
    // A write that only just fits goes without the guard.
    if (!this.#stored.has(GUARD.id) && omitted.length === 0)
      rows.set(GUARD.id, encodeCbor(pack(GUARD)));
    const change = { from: this.#version, to: randomId(), rows };
    if (!(await this.#storage.write(change))) return false;
    this.#take(change, new Map(omitted.map((name) => [name, changes.get(name)])));
    return true;
  }

  /** Applies a change by decoding its rows, so that no buffer is shared with the app. */
  #take({ to, rows }: OutboxChange, inMemory: Changes = new Map()): void {
    const decoded = new Map(Array.from(rows, ([name, row]) => [name, row && unpackRow(row)]));
    this.#version = to;
    this.#stored = withChanges(this.#stored, decoded);
    this.#rows = withChanges(this.#rows, new Map([...decoded, ...inMemory]));
    this.#unsaved = new Map();
    this.#onChange();
  }
}

function withChanges(rows: ReadonlyMap<string, object>, changes: Changes): Map<string, object> {
  const changed = new Map(rows);
  for (const [name, row] of changes) {
    if (row === undefined) changed.delete(name);
    else changed.set(name, row);
  }
  return changed;
}

function isSent(row: object | undefined): boolean {
  return (row as KeptWrite | undefined)?.sent === true;
}

/** Returns the changes that mark as sent all writes that a full storage may have failed to mark. */
function assumeSent(rows: ReadonlyMap<string, object>): Changes {
  const doubtful = new LedgerDraft(rows).writes.filter(
    ({ state, guarded, sent }) => state === "waiting" && guarded && !sent,
  );
  return new Map(doubtful.map((write) => [write.id, { ...write, sent: true }]));
}

/** Returns the IDs of the writes that these changes finish or remove. */
function finishedIn(changes: Changes): readonly string[] {
  return [...changes].flatMap(([name, row]) => (row && !hasEnded(row as KeptWrite) ? [] : name));
}

function isFull(error: unknown): boolean {
  const { status, name, code } = Object(error) as Partial<Record<string, unknown>>;
  return status === "resourceExhausted" || name === "QuotaExceededError" || code === "ENOSPC";
}

/**
 * Type tags, stored as the first item of an array: the link's CBOR has no objects or large
 * integers.
 */
const LIST = 0;
const OBJECT = 1;
const BIGINT = 2;

function pack(value: unknown): unknown {
  if (typeof value === "bigint") return [BIGINT, `${value}`];
  if (Array.isArray(value)) return [LIST, ...value.map(pack)];
  if (kindOf(value) !== "Object") return value;
  const fields = Object.entries(value as object).filter(([, field]) => field !== undefined);
  return [OBJECT, ...fields.flatMap(([name, field]) => [name, pack(field)])];
}

/** Returns the stored size of a value. */
export function sizeOf(value: object): number {
  return encodeCbor(pack(value)).length;
}

function unpackRow(row: Bytes): object {
  return unpack(decodeCbor(row)) as object;
}

function unpack(packed: unknown): unknown {
  if (packed instanceof Uint8Array) return ownBytes(packed);
  if (!Array.isArray(packed)) return packed;
  const [kind, ...items] = packed as unknown[];
  if (kind === LIST) return items.map(unpack);
  if (kind === BIGINT) return BigInt(items[0] as string);
  const names = items.filter((_, place) => place % 2 === 0) as string[];
  return Object.fromEntries(names.map((name, place) => [name, unpack(items[2 * place + 1])]));
}
