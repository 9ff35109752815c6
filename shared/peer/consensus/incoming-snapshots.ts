/**
 * Receives a snapshot from another member, one chunk per step, into a second store that atomically
 * replaces the first once all of it is verified. An interrupted stream stays staged for a while, so
 * that the next one can resume it (`outgoing-snapshots.ts`).
 */
import type { Bytes } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ShadowBackend } from "../../backend/backend.ts";
import type { Message, NodeId } from "../../raft/types.ts";
import type { Duty } from "../duty.ts";
import { pauseOn } from "../host.ts";
import type { Host } from "../host.ts";
import { decodeChunk, SnapshotError } from "../state/snapshot-format.ts";
import type { SnapshotChunk, SnapshotHeader } from "../state/snapshot-format.ts";
import type { StateMachine } from "../state/state-machine.ts";
import type { PeerReply } from "../../wire/peer-call.ts";
import type { Consensus } from "./consensus.ts";
import { NO_TERM } from "./outgoing-snapshots.ts";
import { SnapshotIntake } from "./snapshot-intake.ts";

/** The polling interval while the store is congested. */
const CONGESTION_MILLISECONDS = 5;

export interface IncomingParts {
  readonly host: Host;
  readonly state: StateMachine;
  readonly consensus: Consensus;
  readonly memberId: NodeId;
  readonly clusterId: bigint;
  /** The state is about to be replaced: nothing may be written until `replaced`. */
  replacing(): void;
  /** Called afterwards, whether or not it was replaced: everything derived from the state is stale. */
  replaced(): void;
  readonly storage: {
    /** If the database is damaged, the lowest index of a snapshot that can replace it. */
    readonly wantedIndex: number | undefined;
    snapshotInstalled(): void;
  };
}

export class IncomingSnapshots implements Duty {
  readonly #parts: IncomingParts;
  #receiving = false;
  /** What an interrupted stream has left. */
  #staged: { readonly intake: SnapshotIntake; readonly cancelExpiry: () => void } | undefined;
  #stopped = false;

  constructor(parts: IncomingParts) {
    this.#parts = parts;
  }

  get isReceiving(): boolean {
    return this.#receiving;
  }

  /**
   * Reports how many chunks of this sender's interrupted stream are here. Rejects while a stream is
   * running.
   */
  staged(
    from: NodeId,
    snapshot: { readonly term: number; readonly index: number },
  ): Promise<PeerReply> {
    if (this.#receiving) return Promise.reject(new Error("a snapshot is being received"));
    const { intake } = this.#staged ?? {};
    const chunks = intake?.isOf(from, snapshot) === true ? intake.chunks : 0;
    return Promise.resolve({ kind: "snapshotStaged", chunks });
  }

  /** Discards a staged snapshot. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#unstage()?.shadow.discard();
  }

  /** Receives a stream, installs it, and tells Raft. Throws if it is rejected or interrupted. */
  async receive(from: NodeId, chunks: AsyncIterable<Bytes>): Promise<void> {
    if (this.#receiving) throw new SnapshotError("another snapshot is being received");
    this.#receiving = true;
    let intake: SnapshotIntake | undefined;
    try {
      for await (const bytes of chunks) {
        const chunk = decodeChunk(bytes);
        if (intake === undefined) {
          intake = await this.#opened(from, bytes, chunk);
          continue;
        }
        intake.take(bytes, chunk);
        // Backpressure: the next chunk is read only once the disk has caught up.
        while (intake.shadow.congested) await pauseOn(this.#parts.host, CONGESTION_MILLISECONDS);
      }
      if (intake?.complete !== true) throw new Error("a snapshot was cut short");
      const { shadow, header } = intake;
      await this.#install(shadow, header, from);
    } catch (error) {
      // An invalid snapshot would be invalid again, but an interrupted one can be resumed.
      const broke = !(error instanceof SnapshotError) && intake?.complete === false;
      if (intake !== undefined && broke && !this.#stopped) this.#stage(intake);
      else await intake?.shadow.discard();
      throw error;
    } finally {
      this.#receiving = false;
    }
  }

  /** Returns the intake for a stream's first chunk: a new one, or the one that it resumes. */
  async #opened(from: NodeId, bytes: Bytes, chunk: SnapshotChunk): Promise<SnapshotIntake> {
    const { host, state, clusterId } = this.#parts;
    const staged = this.#unstage();
    if (chunk.kind === "resume" && staged?.isOf(from, chunk) === true) {
      if (staged.chunks === chunk.chunks) return staged;
    }
    await staged?.shadow.discard();
    if (chunk.kind === "resume")
      throw new SnapshotError("nothing here for a snapshot to go on with");
    if (chunk.kind !== "header") throw new SnapshotError("a snapshot has one header, in front");
    const { header } = chunk;
    if (header.clusterId !== clusterId) throw new SnapshotError("a snapshot of another cluster");
    this.#checkWanted(header);
    const shadow = state.backend.shadow();
    return new SnapshotIntake({ from, header, first: bytes, shadow, hasher: host.sha256() });
  }

  /** Raft must hear even of a leader's stale snapshot, but a copy for a repair has no other use. */
  #checkWanted({ mark, leaderTerm }: SnapshotHeader): void {
    const { wantedIndex = Infinity } = this.#parts.storage;
    if (mark.index >= wantedIndex) return;
    if (leaderTerm === NO_TERM) throw new SnapshotError("this copy is no longer wanted");
  }

  #stage(intake: SnapshotIntake): void {
    const cancelExpiry = this.#parts.host.schedule(LIMITS.snapshotKeptMilliseconds, () => {
      if (this.#staged?.intake === intake) void this.#unstage()?.shadow.discard();
    });
    this.#staged = { intake, cancelExpiry };
  }

  #unstage(): SnapshotIntake | undefined {
    const staged = this.#staged;
    this.#staged = undefined;
    staged?.cancelExpiry();
    return staged?.intake;
  }

  /** Replaces the state, unless it has meanwhile advanced beyond the snapshot. */
  async #install(shadow: ShadowBackend, header: SnapshotHeader, from: NodeId): Promise<void> {
    const { host, consensus, state, memberId, storage } = this.#parts;
    const { mark, leaderTerm } = header;
    consensus.pauseApplying();
    try {
      if (mark.index >= (storage.wantedIndex ?? state.appliedIndex + 1)) {
        await this.#replaceState(shadow, mark.index);
        host.report("info", "installed a snapshot", { from, index: mark.index });
        storage.snapshotInstalled();
      } else await shadow.discard();
    } finally {
      consensus.resumeApplying();
    }
    if (leaderTerm === NO_TERM) return;
    const to = memberId;
    const snapshot: Message = { type: "snapshot", from, to, term: leaderTerm, snapshot: mark };
    consensus.with((raft) => raft.step(snapshot));
  }

  async #replaceState(shadow: ShadowBackend, index: number): Promise<void> {
    this.#parts.replacing();
    let isTold = false;
    const replaced = (): void => {
      isTold = true;
      this.#parts.replaced();
    };
    try {
      await shadow.install(index, replaced);
    } finally {
      if (!isTold) replaced();
    }
  }
}
