/**
 * The applied entries that the bucket doesn't hold yet, and when they were applied. Every member tracks
 * them, because any may be the next leader. The entries themselves stay in the Raft log.
 */
import type { Bytes } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Entry } from "../../raft/types.ts";
import { commandOf } from "../../wire/command-codec.ts";
import type { Command } from "../../wire/command.ts";
import type { Host } from "../host.ts";
import type { StateMachine } from "../state/state-machine.ts";
import { newId } from "./names.ts";
import type { Segment } from "./names.ts";
import { decodePosition } from "./position.ts";
import type { Point, Position } from "./position.ts";
import { encodeSegment } from "./segment-format.ts";

/** The resolution of a restore by time. */
const MARK_MILLISECONDS = 100;
/** An hour of marks. In a longer outage every second one is dropped. */
const MARKS_MAX = 36_000;
/** So many entries are uploaded even if none is a write, so that the log can be truncated. */
const QUIET_ENTRIES_MAX = 1000;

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
  /** Oldest first. The last one is at the applied index. */
  #marks: Point[] = [];
  /** The first write after the position. Without one, `#scannedIndex` says how far none was found. */
  #firstWrite: Omit<Point, "revision"> | undefined;
  #scannedIndex = 0;

  constructor(host: Host, state: StateMachine) {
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
    return this.#marks.at(-1) as Point;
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

  /** False if the log lacks entries after the position, because of a long outage or a snapshot. */
  get isInLog(): boolean {
    return this.#logHolds((this.#position?.index ?? 0) + 1);
  }

  /** Catches up with the state machine. */
  update(): void {
    this.#mark();
    const { bytes } = this.#state.backup;
    if (bytes !== this.#row) {
      this.#row = bytes;
      this.#position = decodePosition(bytes);
      const uploaded = Math.min(this.#position?.index ?? 0, this.newest.index - 1);
      this.#marks = this.#marks.filter(({ index }) => index > uploaded);
      this.#scannedIndex = this.#position?.index ?? 0;
      if ((this.#firstWrite?.index ?? 0) <= this.#scannedIndex) this.#firstWrite = undefined;
    }
    if (this.#position !== undefined) this.#firstWrite ??= this.#findWrite(this.#position);
  }

  /** Encodes the next entries after the position. `isInLog` must be true. */
  cut(position: Position, bytesMax: number): CutSegment {
    const first = position.index + 1;
    const entries = this.#host.log.slice(first, this.newest.index + 1, bytesMax);
    const index = position.index + entries.length;
    const time = this.#timeOf(index);
    const marks = this.#marks.filter((mark) => mark.index >= first && mark.index <= index);
    const { revision } = marks.findLast((mark) => mark.revision > 0) ?? position;
    if (marks.at(-1)?.index !== index) marks.push({ index, time, revision: 0 });
    const { pieces, digest } = encodeSegment({ digestBefore: position.digest, entries, marks });
    const { timeline } = position;
    const id = newId(this.#host);
    return { pieces, segment: { timeline, first, index, revision, time, digest, id } };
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
    return log.firstIndex <= first && log.termOf(appliedIndex) === appliedTerm;
  }

  #mark(): void {
    const { appliedIndex: index, store, isMidEntry } = this.#state;
    const last = this.#marks.at(-1);
    if (last?.index === index) return;
    const time = Math.floor(this.#host.wallClock());
    if (last !== undefined && windowOf(last.time) === windowOf(time)) this.#marks.pop();
    if (this.#marks.length >= MARKS_MAX) this.#marks = this.#marks.filter((_, at) => at % 2 === 1);
    // A part of the next entry may have raised the revision already.
    this.#marks.push({ index, time, revision: isMidEntry ? 0 : store.revision });
  }

  /** An upper bound: an entry from before this member's start has the time of the start. */
  #timeOf(entry: number): number {
    return (this.#marks.find(({ index }) => index >= entry) ?? this.newest).time;
  }

  #findWrite(position: Position): Omit<Point, "revision"> | undefined {
    const { appliedIndex, store } = this.#state;
    const first = this.#scannedIndex + 1;
    if (first > appliedIndex) return undefined;
    this.#scannedIndex = appliedIndex;
    if (!this.#logHolds(first)) {
      const isWritten = store.revision !== position.revision;
      return isWritten ? { index: first, time: this.#timeOf(first) } : undefined;
    }
    for (const entries of this.slices(first, appliedIndex)) {
      const index = entries.find(isWrite)?.index;
      if (index !== undefined) return { index, time: this.#timeOf(index) };
    }
    return undefined;
  }
}

/** A window ends at a multiple of its length, so a restore to a whole second is exact. */
function windowOf(time: number): number {
  return Math.ceil(time / MARK_MILLISECONDS);
}

function isWrite({ kind, data }: Entry): boolean {
  if (kind === "membership" || data.length === 0) return false;
  const command = commandOf(data);
  return command.kind === "auth"
    ? command.change.kind !== "signIn"
    : !QUIET_KINDS.has(command.kind);
}
