/**
 * Sends snapshots to members that lag behind the log, streamed from a pinned view, one chunk per
 * step. An interrupted stream can be resumed for a while: its view is kept, and the next stream
 * continues after what the receiver has staged (`incoming-snapshots.ts`).
 */
import type { Bytes } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import type { PinnedReader } from "../../backend/backend.ts";
import type { Message, NodeId } from "../../raft/types.ts";
import type { Duty } from "../duty.ts";
import { pauseOn } from "../host.ts";
import type { Hasher, Host } from "../host.ts";
import { observed } from "../observer.ts";
import { encodeEnd, encodeHeader, encodeResume, encodeRows } from "../state/snapshot-format.ts";
import type { SnapshotHeader } from "../state/snapshot-format.ts";
import type { StateMachine } from "../state/state-machine.ts";
import type { Consensus } from "./consensus.ts";
import { ResumableChunks } from "./resumable-chunks.ts";
import { whenWhole } from "../whole-state.ts";
import { findDamage, type StorageDamage } from "../../base/storage-damage.ts";

/** A snapshot stream's rate. Building a chunk takes the sender about 3 ms of every 8. */
const SNAPSHOT_BYTES_PER_SECOND = 32 * 1024 * 1024;

/** The leader's term in the header of a copy for a repair, which any member may send. */
export const NO_TERM = 0;

/** The log message for a resumed stream. */
export const RESUMED = "a broken snapshot stream goes on";
/** The timeout for asking the receiver what it has staged. */
const STAGED_MILLISECONDS = 2000;

export interface OutgoingParts {
  readonly host: Host;
  readonly state: StateMachine;
  readonly consensus: Consensus;
  readonly clusterId: bigint;
  /** Called if a snapshot meets a damaged row. Its stream fails. */
  damaged(damage: StorageDamage): void;
  /** Whether another snapshot would only meet the same damage. */
  isBlocked(): boolean;
  /** Rejects if the other members dispute the state, which must not spread then. */
  readonly checkState: (receiver: bigint) => Promise<void>;
}

/** A snapshot for one member, from its first stream until it has arrived or is abandoned. */
interface Outgoing {
  readonly header: SnapshotHeader;
  readonly chunks: ResumableChunks;
  readonly view: PinnedReader;
  /** Cancels the timer that abandons it; undefined while a stream runs. */
  cancelExpiry: (() => void) | undefined;
}

export class OutgoingSnapshots implements Duty {
  readonly #parts: OutgoingParts;
  readonly #sending = new Set<NodeId>();
  /** The interrupted snapshots, by receiver. */
  readonly #broken = new Map<NodeId, Outgoing>();
  #stopped = false;

  constructor(parts: OutgoingParts) {
    this.#parts = parts;
  }

  /** False before the first entry is applied, after damage, and at the limit of concurrent streams. */
  get canSend(): boolean {
    if (this.#parts.state.appliedIndex === 0 || this.#parts.isBlocked()) return false;
    return this.#sending.size < LIMITS.snapshotStreamsMax;
  }

  /** Sends the snapshot that Raft asks for, and reports the outcome to Raft. */
  send(message: Message & { readonly type: "snapshot" }): void {
    const { to, term } = message;
    if (this.#sending.has(to)) return;
    this.#sending.add(to);
    void this.#sendAndReport(to, term);
  }

  /** Sends a snapshot to a member whose database is damaged, if another stream is allowed. */
  sendCopy(to: NodeId): void {
    if (this.#sending.has(to) || !this.canSend) return;
    this.#sending.add(to);
    void this.#sendAndReport(to, NO_TERM);
  }

  isSendingTo(id: NodeId): boolean {
    return this.#sending.has(id);
  }

  /** Abandons the interrupted snapshots. */
  async stop(): Promise<void> {
    this.#stopped = true;
    const broken = [...this.#broken.values()];
    this.#broken.clear();
    for (const outgoing of broken) await release(outgoing);
  }

  async #sendAndReport(to: NodeId, leaderTerm: number): Promise<void> {
    const { host, consensus } = this.#parts;
    let outcome: "delivered" | "failed" = "delivered";
    try {
      await observed(host.observer?.snapshot("send", to), this.#stream(to, leaderTerm));
    } catch (error) {
      outcome = "failed";
      this.#reportDamage(error);
      host.report("warn", "sending a snapshot failed", { to, error });
    }
    this.#sending.delete(to);
    consensus.with((raft) => raft.reportSnapshot(to, outcome));
  }

  async #stream(to: NodeId, leaderTerm: number): Promise<void> {
    const { host, state } = this.#parts;
    const kept = this.#takeBroken(to);
    let delivered = false;
    let outgoing = kept;
    try {
      const staged = kept === undefined ? 0 : await this.#stagedAt(to, kept, leaderTerm);
      if (staged === 0 && kept !== undefined) {
        outgoing = undefined;
        await release(kept);
      }
      if (outgoing === undefined) await this.#parts.checkState(BigInt(to));
      if (this.#stopped) throw new Error("the member has stopped");
      const begun = outgoing ?? whenWhole(state, () => this.#begin(leaderTerm));
      outgoing = begun instanceof Promise ? await begun : begun;
      const { header, chunks } = outgoing;
      if (staged > 0) host.report("info", RESUMED, { to, chunks: staged });
      await host.transport.sendSnapshot(to, header.mark, resumed(header, chunks, staged));
      delivered = true;
      host.report("info", "sent a snapshot", { to, index: header.mark.index });
    } finally {
      if (outgoing !== undefined) await this.#ended(to, outgoing, delivered);
    }
  }

  #begin(leaderTerm: number): Outgoing {
    const { host, state, clusterId } = this.#parts;
    // The current state is sent, which is at Raft's mark or later.
    const header: SnapshotHeader = { clusterId, leaderTerm, mark: state.mark };
    const view = state.backend.pin();
    const source = this.#reportingDamage(chunksOf(view, header, host, SNAPSHOT_BYTES_PER_SECOND));
    return { header, view, chunks: new ResumableChunks(source), cancelExpiry: undefined };
  }

  /** A transport may replace the error of a stream that it sends, so damage is reported at the source. */
  async *#reportingDamage(chunks: AsyncIterable<Bytes>): AsyncGenerator<Bytes, void, undefined> {
    try {
      yield* chunks;
    } catch (error) {
      this.#reportDamage(error);
      throw error;
    }
  }

  #reportDamage(error: unknown): void {
    const damage = findDamage(error);
    if (damage !== undefined) this.#parts.damaged(damage);
  }

  #takeBroken(to: NodeId): Outgoing | undefined {
    const outgoing = this.#broken.get(to);
    this.#broken.delete(to);
    outgoing?.cancelExpiry?.();
    return outgoing;
  }

  /**
   * Returns the chunk at which this snapshot can resume, or 0. Throws while the receiver can't
   * tell.
   */
  async #stagedAt(to: NodeId, outgoing: Outgoing, leaderTerm: number): Promise<number> {
    const { host } = this.#parts;
    const { header, chunks } = outgoing;
    const { index } = header.mark;
    // The log must continue after it, and the receiver's Raft accepts only this term.
    if (header.leaderTerm !== leaderTerm || host.log.firstIndex > index + 1) return 0;
    const call = { kind: "snapshotStaged", term: leaderTerm, index } as const;
    const reply = await host.transport.call(to, call, STAGED_MILLISECONDS);
    const staged = reply.kind === "snapshotStaged" ? reply.chunks : 0;
    return chunks.canResumeAt(staged) ? staged : 0;
  }

  /**
   * Ends a stream. An undelivered snapshot stays resumable for a while, if the receiver supports
   * that.
   */
  async #ended(to: NodeId, outgoing: Outgoing, delivered: boolean): Promise<void> {
    const { host } = this.#parts;
    if (delivered || this.#stopped || outgoing.chunks.made === 0) return release(outgoing);
    // The receiver of a failed copy applies entries again, so that copy would be too old for it.
    if (outgoing.header.leaderTerm === NO_TERM) return release(outgoing);
    this.#broken.set(to, outgoing);
    outgoing.cancelExpiry = host.schedule(LIMITS.snapshotKeptMilliseconds, () => {
      if (this.#broken.get(to) !== outgoing) return;
      this.#broken.delete(to);
      void release(outgoing);
    });
  }
}

/** Yields a stream's chunks after the `staged` ones that the receiver has. */
async function* resumed(
  { leaderTerm, mark }: SnapshotHeader,
  chunks: ResumableChunks,
  staged: number,
): AsyncGenerator<Bytes, void, undefined> {
  if (staged > 0) yield encodeResume({ term: leaderTerm, index: mark.index, chunks: staged });
  yield* chunks.from(staged);
}

/** A rejection may arrive while the next chunk is produced, which still reads the view. */
async function release({ chunks, view }: Outgoing): Promise<void> {
  await chunks.end();
  view.release();
}

/** Yields a snapshot's chunks on demand, rate-limited so that the sender keeps serving its clients. */
export async function* chunksOf(
  view: PinnedReader,
  header: SnapshotHeader,
  host: Pick<Host, "now" | "schedule" | "defer" | "sha256">,
  bytesPerSecond = Number.POSITIVE_INFINITY,
): AsyncGenerator<Bytes, void, undefined> {
  const hasher: Hasher = host.sha256();
  let due = host.now();
  const first = encodeHeader(header);
  hasher.update(first);
  yield first;
  for (const chunk of encodeRows(view)) {
    hasher.update(chunk);
    yield chunk;
    // Time spent waiting for the receiver counts, but delays aren't made up for with a burst.
    due = Math.max(due + (chunk.length * 1000) / bytesPerSecond, host.now());
    const wait = due - host.now();
    // Always yield at least until pending input has been handled.
    if (wait < 1) await new Promise<void>((resolve) => host.defer(resolve));
    else await pauseOn(host, wait);
  }
  yield encodeEnd(hasher.digest());
}
