/**
 * The applied entries that the bucket doesn't hold yet, and when they were applied. Every member tracks
 * them, because any may be the next leader. The entries themselves stay in the Raft log.
 */
import type { Bytes } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import { findDamage } from "../../base/storage-damage.ts";
import type { Entry } from "../../raft/types.ts";
import { commandOf } from "../../wire/command-codec.ts";
import type { Command } from "../../wire/command.ts";
import type { Host } from "../host.ts";
import type { ServiceContext } from "../service/context.ts";
import type { StateMachine } from "../state/state-machine.ts";
import { newId } from "./names.ts";
import type { Segment } from "./names.ts";
import { decodePosition, decodeTimes } from "./position.ts";
import type { Point, Position, RecordedTimes } from "./position.ts";
import { encodeSegment } from "./segment-format.ts";
import { WriteTimes } from "./write-times.ts";

/** So many entries are uploaded even if none is a write, so that the log can be truncated. */
const QUIET_ENTRIES_MAX = 1000;
/** The marks in one position, which is a row of the store. The next one has the rest. */
const RECORDED_MARKS_MAX = 1000;

/** Commands that change nothing that a restore brings back. They wait for the next write. */
const QUIET_KINDS: ReadonlySet<Command["kind"]> = new Set([
  "backupPosition",
  "leaseCheckpoint",
  "leaseCheckpointDrop",
  "memberAttributes",
]);

export interface CutSegment {
  readonly segment: Segment;
  readonly pieces: readonly Bytes[];
}

export class Backlog {
  readonly #host: Host;
  readonly #state: StateMachine;
  readonly #startedAt: number;
  #row: Bytes | undefined;
  #position: Position | undefined;
  readonly #times: WriteTimes;
  /** How far the log was searched for recorded times, and the last entry that those cover. */
  readonly #recalled = { searchedIndex: 0, timedIndex: 0 };
  /** The first write after the position. Without one, `#scannedIndex` says how far none was found. */
  #firstWrite: Omit<Point, "revision"> | undefined;
  #scannedIndex = 0;

  constructor(context: ServiceContext) {
    const { host, state } = context;
    this.#times = new WriteTimes(context);
    this.#host = host;
    this.#state = state;
    this.#startedAt = host.wallClock();
    this.update();
  }

  /** Undefined before the cluster's first backup. */
  get position(): Position | undefined {
    return this.#position;
  }

  /** The current state. */
  get newest(): Point {
    return this.#times.newest;
  }

  /** The number of applied entries after the position. */
  get entryCount(): number {
    const { appliedIndex } = this.#state;
    return appliedIndex - (this.#position?.index ?? appliedIndex);
  }

  /** True if entries wait that are worth an upload. */
  get hasEntries(): boolean {
    return this.#firstWrite !== undefined || (this.entryCount >= QUIET_ENTRIES_MAX && this.isInLog);
  }

  /** The time of the oldest write that can't be restored, or infinity. */
  get behindSince(): number {
    if (this.#position === undefined) return this.#startedAt;
    return Math.min(this.#position.behindSince ?? Infinity, this.#firstWrite?.time ?? Infinity);
  }

  /** False if the log lacks entries after the position, because of a long outage, a snapshot or damage. */
  get isInLog(): boolean {
    return this.#logHolds((this.#position?.index ?? 0) + 1);
  }

  /** Catches up with the state machine. */
  update(): void {
    this.#times.update();
    const { bytes } = this.#state.backup;
    if (bytes !== this.#row) {
      this.#row = bytes;
      this.#position = decodePosition(bytes);
      this.#times.forget(this.#position?.index ?? 0);
      this.#scannedIndex = this.#position?.index ?? 0;
      if ((this.#firstWrite?.index ?? 0) <= this.#scannedIndex) this.#firstWrite = undefined;
    }
    if (this.#position !== undefined) this.#firstWrite ??= this.#findWrite(this.#position);
  }

  /** Runs a read of the log. Returns undefined if it meets damage that has made `isInLog` false. */
  ifReadable<Result>(read: () => Result): Result | undefined {
    try {
      return read();
    } catch (error) {
      if (findDamage(error) === undefined || this.isInLog) throw error;
      return undefined;
    }
  }

  /** Encodes the next entries after the position. `isInLog` must be true. */
  cut(position: Position, bytesMax: number): CutSegment {
    const first = position.index + 1;
    const entries = this.#host.log.slice(first, this.newest.index + 1, bytesMax);
    const index = position.index + entries.length;
    this.#recall(position, index);
    const marks = this.#times.between(position.index, index);
    const { time } = this.#times.at(index);
    const { revision } = marks.findLast((mark) => mark.revision > 0) ?? position;
    const { pieces, digest } = encodeSegment({ digestBefore: position.digest, entries, marks });
    const { timeline } = position;
    const id = newId(this.#host);
    return { pieces, segment: { timeline, first, index, revision, time, digest, id } };
  }

  /** Returns the times that neither the bucket nor the log has, unless no write is among their entries. */
  unrecordedTimes({ index, timedIndex = 0 }: Position): RecordedTimes | undefined {
    const after = Math.max(index, timedIndex);
    const last = this.newest.index;
    if (!this.#logHolds(after + 1)) return undefined;
    for (const entries of this.slices(after + 1, last)) {
      if (!entries.some(isWrite)) continue;
      return { after, marks: this.#times.between(after, last).slice(0, RECORDED_MARKS_MAX) };
    }
    return undefined;
  }

  /** Yields applied entries from `first` to `last`, in slices. The log must hold them. */
  *slices(first: number, last: number): Generator<readonly Entry[], void, undefined> {
    for (let next = first; next <= last;) {
      const entries = this.#host.log.slice(next, last + 1, LIMITS.applyBytesMax);
      next += entries.length;
      yield entries;
    }
  }

  /** Just after a snapshot is installed, the log still holds what the snapshot replaces. */
  #logHolds(first: number): boolean {
    const { log } = this.#host;
    const { appliedIndex, appliedTerm } = this.#state;
    if (first <= (log.unreadableIndex ?? 0)) return false;
    return log.firstIndex <= first && log.termOf(appliedIndex) === appliedTerm;
  }

  /** Adopts the times that leaders have recorded in the log for the entries up to `last`. */
  #recall({ index, timedIndex = 0 }: Position, last: number): void {
    const recalled = this.#recalled;
    const isDone = (): boolean =>
      Math.max(index, recalled.timedIndex) >= Math.min(last, timedIndex);
    if (isDone()) return;
    const first = Math.max(index, recalled.searchedIndex) + 1;
    for (const entries of this.slices(first, this.newest.index)) {
      for (const entry of entries) {
        recalled.searchedIndex = entry.index;
        const command = entry.data.length === 0 ? undefined : commandOf(entry.data);
        const times =
          command?.kind === "backupPosition" ? decodeTimes(command.position) : undefined;
        if (times === undefined) continue;
        this.#times.adopt(times.after, times.marks);
        recalled.timedIndex = times.marks.at(-1)?.index ?? 0;
        if (isDone()) return;
      }
    }
  }

  #findWrite(position: Position): Omit<Point, "revision"> | undefined {
    const { appliedIndex, store } = this.#state;
    const first = this.#scannedIndex + 1;
    if (first > appliedIndex) return undefined;
    this.#scannedIndex = appliedIndex;
    if (this.#logHolds(first)) {
      const write = this.ifReadable(() => this.#scanForWrite(first, appliedIndex));
      // The scan may have met damage.
      if (this.#logHolds(first)) return write;
    }
    const isWritten = store.revision !== position.revision;
    return isWritten ? { index: first, time: this.#times.at(first).time } : undefined;
  }

  #scanForWrite(first: number, last: number): Omit<Point, "revision"> | undefined {
    for (const entries of this.slices(first, last)) {
      const index = entries.find(isWrite)?.index;
      if (index !== undefined) return { index, time: this.#times.at(index).time };
    }
    return undefined;
  }
}

/** True if the entry may change something that a restore brings back. */
export function isWrite({ kind, data }: Entry): boolean {
  if (kind === "membership" || data.length === 0) return false;
  const command = commandOf(data);
  return command.kind === "auth"
    ? command.change.kind !== "signIn"
    : !QUIET_KINDS.has(command.kind);
}
