/**
 * Rebuilds a state from a backup: it loads a base into a backend, and applies the log with the members' own
 * state machine. No lease clock runs, so a lease expires only where the log says so.
 */
import type { Backend } from "../../backend/backend.ts";
import { MalformedError } from "../../base/byte-reader.ts";
import { EMPTY, keyAfter } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import { Lessor } from "../../lease/lessor.ts";
import { createStore } from "../../mvcc/mvcc-store.ts";
import type { Entry } from "../../raft/types.ts";
import { assertSpoken, CommandError, commandOf } from "../../wire/command-codec.ts";
import type { Command } from "../../wire/command.ts";
import { PEER_VERSION } from "../../wire/versions.ts";
import { StateMachine } from "../state/state-machine.ts";
import { ObjectError } from "./archive.ts";
import type { Archive } from "./archive.ts";
import { isWrite } from "./backlog.ts";
import { readBase } from "./base-format.ts";
import { BackupError } from "./bucket.ts";
import { pointText } from "./catalog.ts";
import type { Moment } from "./catalog.ts";
import { listSegments } from "./names.ts";
import type { Base, Listed, Segment } from "./names.ts";
import type { Mark, Point } from "./position.ts";
import { decodeSegment, digestAfter, MARK_MILLISECONDS } from "./segment-format.ts";
import type { SegmentContent } from "./segment-format.ts";

export interface ReplayParts {
  readonly archive: Archive;
  /** Scratch space, whose content is replaced. */
  readonly backend: Backend;
  /** Awaited after each batch. It should wait while `store` is congested, and may throw to cancel. */
  readonly pace: (store: { readonly congested: boolean }) => Promise<void>;
  /** Receives a line that describes the work in progress. */
  readonly progress?: ((describe: () => string) => void) | undefined;
}

/**
 * Where a replay stops: at a moment, or after the entry `index`. It may pass a revision by one entry, whose
 * predecessor is then the goal.
 */
export interface Goal extends Moment {
  readonly index?: number | undefined;
}

export interface Advance {
  /** False if the log ended or broke off first. */
  readonly isReached: boolean;
  /** Why the log broke off, or can't tell which writes precede the goal. */
  readonly obstacle: string | undefined;
  /** The faults of damaged segments whose entries were read from others. */
  readonly bypassed: readonly string[];
}

const STEP = { rows: LIMITS.compactionRowsPerStep, bytes: LIMITS.stepBytesMax } as const;
const KEYLESS_KINDS = new Set<Command["kind"] | undefined>(["auth", "leaseGrant"]);

export class Replay {
  readonly state: StateMachine;
  /** True if a compaction was left out because it followed the goal's revision. */
  hasSkippedCompaction = false;
  readonly #parts: ReplayParts;
  readonly #timeline: string;
  #digest: number;
  #time: number;
  /** True once the rest of the log is known to follow the goal's revision. */
  #isRevisionOver = false;

  /** Throws `ObjectError` if the base is damaged; the backend is then unchanged. */
  static async from(parts: ReplayParts, base: Base): Promise<Replay> {
    const shadow = parts.backend.shadow();
    try {
      for await (const { table, rows, part } of readBase(parts.archive, base)) {
        shadow.apply((writer) => rows.forEach(([key, value]) => writer.put(table, key, value)));
        parts.progress?.(() => `reading the base: part ${part + 1} of ${base.parts}`);
        await parts.pace(shadow);
      }
    } catch (error) {
      await shadow.discard();
      throw error;
    }
    await shadow.install(base.index);
    const replay = new Replay(parts, base);
    await replay.#finishCompaction();
    return replay;
  }

  private constructor(parts: ReplayParts, base: Base) {
    const { backend } = parts;
    this.state = new StateMachine({
      backend,
      store: createStore(backend),
      lessor: new Lessor(backend, 0),
    });
    if (this.state.members.version > PEER_VERSION) {
      throw new BackupError(
        "a newer version of Quorate wrote this backup: restore it with that one",
      );
    }
    this.#parts = parts;
    this.#timeline = base.timeline;
    this.#digest = base.digest;
    this.#time = base.time;
  }

  get point(): Point {
    const { appliedIndex: index, store } = this.state;
    return { index, revision: store.revision, time: this.#time };
  }

  /** Applies the log up to the goal, or as far as it goes. Only after a goal by index may it be called again. */
  async advance(goal: Goal): Promise<Advance> {
    const bypassed: string[] = [];
    let faults: string[] = [];
    let gap: string | undefined;
    let doubt: string | undefined;
    if (this.#isAt(goal)) return { isReached: true, obstacle: undefined, bypassed };
    const { bucket } = this.#parts.archive;
    for await (const segment of listSegments(bucket, this.#timeline, this.point.index + 1)) {
      const next = this.point.index + 1;
      if (segment.index < next) continue;
      // A segment that ends later may still start early enough.
      if (segment.first > next) {
        if (doubt !== undefined) break;
        gap ??= `the log entries ${next} to ${segment.first - 1} are missing before ${segment.name}`;
        continue;
      }
      const content = await this.#read(segment);
      if (typeof content === "string") {
        faults.push(content);
        continue;
      }
      bypassed.push(...faults);
      [faults, gap] = [[], undefined];
      const outcome = await this.#applySegment(content, goal);
      await this.#finishCompaction();
      if (outcome === true) return { isReached: true, obstacle: undefined, bypassed };
      // Another member's segment of the same entries may have their times.
      doubt = outcome || undefined;
    }
    return { isReached: this.#time === goal.time, obstacle: doubt ?? faults[0] ?? gap, bypassed };
  }

  #isAt({ index = Infinity, revision = Infinity }: Goal): boolean {
    const { appliedIndex, store } = this.state;
    return appliedIndex >= index || store.revision > revision || this.#isRevisionOver;
  }

  /** Returns the entries and marks after the current point, or why the segment is unusable. */
  async #read({ name, first }: Listed<Segment>): Promise<SegmentContent | string> {
    try {
      const { digestBefore, entries, marks } = decodeSegment(
        await this.#parts.archive.read(name),
        first,
      );
      const { index } = this.point;
      const known = entries.slice(0, index + 1 - first);
      if (digestAfter(digestBefore, known) !== this.#digest) {
        return `${name} doesn't continue the log before it: the backup started again, or two clusters wrote it`;
      }
      return {
        digestBefore: this.#digest,
        entries: entries.slice(known.length),
        marks: marks.filter((mark) => mark.index > index),
      };
    } catch (error) {
      if (error instanceof MalformedError) return `${name} is malformed: ${error.message}`;
      if (error instanceof ObjectError) return error.message;
      throw error;
    }
  }

  /** Returns whether the goal is reached, or why the segment can't tell. */
  async #applySegment({ entries, marks }: SegmentContent, goal: Goal): Promise<boolean | string> {
    const { state } = this;
    const first = state.appliedIndex + 1;
    for (const mark of marks) {
      const last = Math.min(mark.index, goal.index ?? Infinity);
      const applied = entries.slice(state.appliedIndex + 1 - first, last + 1 - first);
      const { time = Infinity } = goal;
      if (mark.time > time) {
        const since = Math.max(mark.since ?? time, this.#time);
        if (time - since <= MARK_MILLISECONDS) return true;
        if (applied.some(isWrite)) return doubtText(mark, since);
      }
      const before = state.appliedIndex;
      await this.#apply(applied, goal, mark.revision > (goal.revision ?? Infinity));
      if (state.appliedIndex === before) return true;
      this.#digest = digestAfter(this.#digest, applied);
      if (mark.time <= time) this.#time = mark.time;
      const isComparable = mark.revision > 0 && state.appliedIndex === mark.index;
      if (isComparable && state.store.revision !== mark.revision && !this.#isAt(goal)) {
        throw new BackupError(
          `the replay has revision ${state.store.revision} where the cluster had ${pointText(mark)}`,
        );
      }
      if (this.#isAt(goal)) return true;
      this.#parts.progress?.(() => `replaying the log: ${pointText(this.point)}`);
    }
    return false;
  }

  /** `raises` is true if one of these entries is known to pass the goal's revision. */
  async #apply(entries: readonly Entry[], goal: Goal, raises: boolean): Promise<void> {
    const { state } = this;
    const isAtRevision = (): boolean => state.store.revision >= (goal.revision ?? Infinity);
    let lastNeeded: number | undefined;
    for (let done = 0; done < entries.length && !this.#isAt(goal);) {
      if (raises && isAtRevision()) {
        lastNeeded ??= entries.findLastIndex((entry) => this.#changesNoKey(entry));
        this.#isRevisionOver = done > lastNeeded;
        if (this.#isRevisionOver) return;
      }
      let batch = entries.slice(done, done + (isAtRevision() ? 1 : LIMITS.applyEntriesMax));
      let commands = batch.map(readCommand);
      if (isAtRevision() && commands[0]?.kind === "compact") {
        this.hasSkippedCompaction = true;
        [batch, commands] = [[{ ...(batch[0] as Entry), data: EMPTY }], [undefined]];
      }
      const revoke = commands.findIndex((command) => command?.kind === "leaseRevoke");
      if (goal.revision !== undefined && revoke >= 0) {
        batch = batch.slice(0, Math.max(revoke, 1));
        commands =
          revoke > 0
            ? commands.slice(0, revoke)
            : [this.#revokeUpTo(commands[0] as LeaseRevoke, goal.revision)];
      }
      // A large write is applied in steps, and returns no result before its last one.
      let count = 0;
      while (count === 0) {
        count = state.apply(batch, commands, 0, {
          isLate: isAtRevision,
          isAwaited: () => false,
        }).length;
        await this.#parts.pace(state.backend);
      }
      done += count;
    }
  }

  /** True if the entry changes users or leases, which a revision's last state must include. */
  #changesNoKey(entry: Entry): boolean {
    const command = isWrite(entry) ? readCommand(entry) : undefined;
    if (command?.kind !== "leaseRevoke") return KEYLESS_KINDS.has(command?.kind);
    return !deletesKeys(this.state.lessor, command.ids[0] ?? 0n, command.revision);
  }

  /** One entry may expire many leases, each in a revision of its own. This leaves out those after `last`. */
  #revokeUpTo(command: LeaseRevoke, last: number): Command {
    const { lessor, store } = this.state;
    let { revision } = store;
    const count = command.ids.findIndex(
      (id) => deletesKeys(lessor, id, command.revision) && (revision += 1) > last,
    );
    if (count <= 0) return command;
    this.#isRevisionOver = true;
    return { ...command, ids: command.ids.slice(0, count) };
  }

  /** Removes compacted rows, which bounds the scratch space and makes equal states have equal rows. */
  async #finishCompaction(): Promise<void> {
    const { backend, store } = this.state;
    const compaction = store.compaction();
    if (compaction === undefined) return;
    for (;;) {
      let isDone = false;
      backend.apply(backend.visibleIndex, (writer) => {
        isDone = compaction.step(writer, STEP);
      });
      await this.#parts.pace(backend);
      if (isDone) return;
    }
  }
}

function doubtText({ time, revision }: Mark, since: number): string {
  const [from, to] = [since, time].map((each) => new Date(each).toISOString());
  const last = revision > 0 ? `, up to revision ${revision},` : "";
  return `the times of the writes between ${from} and ${to}${last} were lost in a restart or a change of leader: --revision can name a moment among them`;
}

type LeaseRevoke = Command & { readonly kind: "leaseRevoke" };

/** A shared lease that a key has joined since its expiry was decided survives. */
function deletesKeys(lessor: Lessor, id: bigint, decidedAt: number | undefined): boolean {
  for (let from: Bytes = EMPTY; ;) {
    const { attachments, hasMore } = lessor.attachments(id, from, STEP);
    if (attachments.some(({ joinedAt }) => joinedAt > (decidedAt ?? Infinity))) return false;
    const last = attachments.at(-1);
    if (last === undefined) return from.length > 0;
    if (!hasMore || decidedAt === undefined) return true;
    from = keyAfter(last.key);
  }
}

/** Returns undefined for an empty entry. Throws `BackupError` for one that this release can't apply. */
export function readCommand({ index, data }: Entry): Command | undefined {
  if (data.length === 0) return undefined;
  try {
    const command = commandOf(data);
    assertSpoken(data, command, PEER_VERSION);
    return command;
  } catch (cause) {
    if (!(cause instanceof CommandError)) throw cause;
    throw new BackupError(`entry ${index} can't be replayed: ${cause.message}`, { cause });
  }
}
