/**
 * Sends the state to members that lag behind the log: streamed from a pinned view, a chunk a step. A stream that breaks
 * can be resumed for a while: its view is kept, and the next stream goes on behind what the receiver has staged
 * (`incoming-snapshots.ts`).
 */
import type { Bytes } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import type { PinnedReader } from "../../backend/backend.ts";
import type { Message, NodeId } from "../../raft/types.ts";
import { pause } from "../host.ts";
import type { Hasher, Host } from "../host.ts";
import { observed } from "../observer.ts";
import { encodeEnd, encodeHeader, encodeResume, encodeRows } from "../state/snapshot-format.ts";
import type { SnapshotHeader } from "../state/snapshot-format.ts";
import type { StateMachine } from "../state/state-machine.ts";
import type { Consensus } from "./consensus.ts";
import { ResumableChunks } from "./resumable-chunks.ts";

/** The version of the cluster from which on every member knows what a broken stream left. */
const RESUME_SINCE = 2;
/** What the log says then, with the number of chunks that needn't be sent again. */
export const RESUMED = "a broken snapshot stream goes on";
/** How long that answer is waited for. */
const STAGED_MILLISECONDS = 2000;

export interface OutgoingParts {
  readonly host: Host;
  readonly state: StateMachine;
  readonly consensus: Consensus;
  readonly clusterId: bigint;
}

/** A snapshot for one member, from its first stream until it has arrived or is given up. */
interface Outgoing {
  readonly header: SnapshotHeader;
  readonly chunks: ResumableChunks;
  readonly view: PinnedReader;
  /** Stops the clock that gives it up; undefined while a stream runs. */
  cancelExpiry: (() => void) | undefined;
}

export class OutgoingSnapshots {
  readonly #parts: OutgoingParts;
  readonly #sending = new Set<NodeId>();
  /** Whose streams broke. */
  readonly #broken = new Map<NodeId, Outgoing>();
  #stopped = false;

  constructor(parts: OutgoingParts) {
    this.#parts = parts;
  }

  /** False while as many streams run as may. */
  get canSend(): boolean {
    return this.#sending.size < LIMITS.snapshotStreamsMax;
  }

  /** Raft wants `to` to get the state; it is told of the outcome. */
  send(message: Message & { readonly type: "snapshot" }): void {
    const { to, term } = message;
    if (this.#sending.has(to)) return;
    this.#sending.add(to);
    void this.#sendAndReport(to, term);
  }

  /** Gives up what waits to be resumed. */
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
      host.report("warn", "sending a snapshot failed", { to, error });
    }
    this.#sending.delete(to);
    consensus.with((raft) => raft.reportSnapshot(to, outcome));
  }

  async #stream(to: NodeId, leaderTerm: number): Promise<void> {
    const { host } = this.#parts;
    const kept = this.#takeBroken(to);
    let delivered = false;
    let outgoing = kept;
    try {
      const staged = kept === undefined ? 0 : await this.#stagedAt(to, kept, leaderTerm);
      if (staged === 0 && kept !== undefined) {
        outgoing = undefined;
        await release(kept);
      }
      outgoing ??= this.#begin(leaderTerm);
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
    // What is sent is the state as it is now: at the mark that raft was told, or later.
    const header: SnapshotHeader = { clusterId, leaderTerm, mark: state.mark };
    const view = state.backend.pin();
    const source = chunksOf(view, header, host, LIMITS.snapshotBytesPerSecond);
    return { header, view, chunks: new ResumableChunks(source), cancelExpiry: undefined };
  }

  #takeBroken(to: NodeId): Outgoing | undefined {
    const outgoing = this.#broken.get(to);
    this.#broken.delete(to);
    outgoing?.cancelExpiry?.();
    return outgoing;
  }

  /** Where this snapshot can go on; 0: not at all. Throws while its receiver can't tell. */
  async #stagedAt(to: NodeId, outgoing: Outgoing, leaderTerm: number): Promise<number> {
    const { host } = this.#parts;
    const { header, chunks } = outgoing;
    const { index } = header.mark;
    // The log must go on behind it, and its receiver's raft hears of this term only.
    if (header.leaderTerm !== leaderTerm || host.log.firstIndex > index + 1) return 0;
    const call = { kind: "snapshotStaged", term: leaderTerm, index } as const;
    const reply = await host.transport.call(to, call, STAGED_MILLISECONDS);
    const staged = reply.kind === "snapshotStaged" ? reply.chunks : 0;
    return chunks.canResumeAt(staged) ? staged : 0;
  }

  /** A stream is over: what didn't arrive may be resumed for a while, if its receiver knows how. */
  async #ended(to: NodeId, outgoing: Outgoing, delivered: boolean): Promise<void> {
    const { host, state } = this.#parts;
    const mayResume = state.members.version >= RESUME_SINCE && outgoing.chunks.made > 0;
    if (delivered || this.#stopped || !mayResume) return release(outgoing);
    this.#broken.set(to, outgoing);
    outgoing.cancelExpiry = host.schedule(LIMITS.snapshotKeptMilliseconds, () => {
      if (this.#broken.get(to) !== outgoing) return;
      this.#broken.delete(to);
      void release(outgoing);
    });
  }
}

/** The chunks of a stream that goes on behind so many that its receiver has. */
async function* resumed(
  { leaderTerm, mark }: SnapshotHeader,
  chunks: ResumableChunks,
  staged: number,
): AsyncGenerator<Bytes, void, undefined> {
  if (staged > 0) yield encodeResume({ term: leaderTerm, index: mark.index, chunks: staged });
  yield* chunks.from(staged);
}

/** A refusal may come while the next chunk is made: the view is read until that is over. */
async function release({ chunks, view }: Outgoing): Promise<void> {
  await chunks.end();
  view.release();
}

/**
 * The chunks of a snapshot, made as they are pulled, and not faster than so many bytes a second: the
 * sender serves its clients meanwhile.
 */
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
    // Time that the receiver took counts; what it took too long isn't made up for.
    due = Math.max(due + (chunk.length * 1000) / bytesPerSecond, host.now());
    const wait = due - host.now();
    // At least until what has arrived by now was handled.
    if (wait < 1) await new Promise<void>((resolve) => host.defer(resolve));
    else await pause(host, wait);
  }
  yield encodeEnd(hasher.digest());
}
