/**
 * Automatic compaction for a store that has no operator: the voters of a serverless store.
 *
 * - By space. The leader compacts the older half of the revisions once the store has grown halfway
 *   from its baseline to the quota. The baseline is the smallest size since the last such
 *   compaction, and 0 at first. So history takes between one and two thirds of the space that live
 *   data leaves.
 * - By age, if a retention is set (`history-ages.ts`).
 * - On demand, when a write doesn't fit (`kv/managed-quota.ts`).
 *
 * It holds no timer: it runs when entries are applied, and `dueAt` tells a sleeping member when
 * to wake. The baseline and the ages are stored in a local record, so they survive eviction.
 */
import { textOf, utf8 } from "../../../base/bytes.ts";
import type { Command } from "../../../wire/command.ts";
import type { Duty } from "../../duty.ts";
import type { ManagedCompaction } from "../../peer.ts";
import type { ServiceContext } from "../context.ts";
import type { Compactor } from "./compactor.ts";
import { HistoryAges, type RevisionSpan } from "./history-ages.ts";
import type { SpaceGauge } from "./space-gauge.ts";

/** The delay after a proposal has failed or was refused. */
const RETRY_MILLISECONDS = 1000;
/** A lower baseline is stored once it has dropped by this fraction of the free space: rows are billed. */
const BASELINE_STEP = 1 / 8;

/** The local record, as JSON. */
interface Stored {
  readonly baselineBytes: number;
  readonly spans: readonly RevisionSpan[];
}

const NO_SPANS: readonly RevisionSpan[] = [];

export class ManagedCompactor implements Duty {
  readonly #context: ServiceContext;
  readonly #rule: ManagedCompaction;
  readonly #gauge: SpaceGauge;
  readonly #compactor: Compactor;
  readonly #ages: HistoryAges | undefined;
  #stored: Stored;
  #baselineBytes: number;
  #isProposing = false;
  /** Wall-clock milliseconds before which nothing is proposed; undefined unless a proposal failed. */
  #retryAt: number | undefined;
  /** Called after every review, so that the quota can act on the new state. */
  onReviewed: () => void = () => {};

  constructor(
    context: ServiceContext,
    rule: ManagedCompaction,
    parts: { readonly gauge: SpaceGauge; readonly compactor: Compactor },
  ) {
    this.#context = context;
    this.#rule = rule;
    this.#gauge = parts.gauge;
    this.#compactor = parts.compactor;
    const record = rule.record.read();
    this.#stored = record
      ? (JSON.parse(textOf(record)) as Stored)
      : { baselineBytes: 0, spans: [] };
    this.#baselineBytes = this.#stored.baselineBytes;
    const { retentionMilliseconds } = rule;
    if (retentionMilliseconds !== undefined) {
      const { revision } = context.state.store;
      this.#ages = new HistoryAges(retentionMilliseconds, this.#stored.spans, revision);
    }
  }

  start(): void {
    this.#compactor.onStep = () => {
      this.#gauge.invalidate();
      this.review();
    };
    this.#updateAges();
  }

  stop(): void {
    this.#compactor.onStep = undefined;
  }

  get isBusy(): boolean {
    return this.#isProposing;
  }

  /** Whether a proposal of its own is in flight, or compacted rows are still being removed. */
  get isCompacting(): boolean {
    return this.#isProposing || this.#compactor.isBusy;
  }

  /** A CORRUPT alarm forbids compaction. The entry that disarms it leads to the next review. */
  get isForbidden(): boolean {
    return this.#context.state.members.hasAlarm("corrupt");
  }

  dueAt(): number {
    return this.isForbidden ? Infinity : (this.#retryAt ?? this.#ages?.dueAt ?? Infinity);
  }

  applied(): void {
    this.review();
  }

  ticked(): void {
    this.review();
  }

  stateReplaced(): void {
    this.review();
  }

  /** Proposes what is due. It is cheap, and may be called on any member at any time. */
  review(): void {
    const { consensus, host } = this.#context;
    if (this.#retryAt !== undefined && host.wallClock() >= this.#retryAt) this.#retryAt = undefined;
    this.#updateAges();
    if (consensus.leadership.leads) {
      const expired = this.#ages?.expiredRevision(host.wallClock());
      if (expired !== undefined) this.#compact(expired, "age");
      this.#reviewSpace();
    }
    this.onReviewed();
  }

  /** Frees space for a write that doesn't fit. The quota calls it at each review, until the write fits. */
  makeRoom(): void {
    this.#compactor.hurry();
    this.#halveHistory();
  }

  /** Compacts the older half of the revisions, unless a compaction is in progress. */
  #halveHistory(): boolean {
    const { revision, compactRevision } = this.#context.state.store;
    const oldest = Math.max(compactRevision, 1);
    if (this.isCompacting || revision <= oldest) return false;
    return this.#compact(Math.ceil((oldest + revision) / 2), "space");
  }

  /** Proposes a command, one at a time, and reviews once it is settled. Returns whether it did. */
  propose(command: Command): boolean {
    if (this.#isProposing || this.#retryAt !== undefined) return false;
    const { consensus, host } = this.#context;
    const failed = (code: string | undefined): void => {
      this.#isProposing = false;
      this.#retryAt = host.wallClock() + RETRY_MILLISECONDS;
      if (code === "stopped") return;
      host.report("warn", "space management failed and will be retried", {
        command: command.kind,
        code,
      });
    };
    this.#isProposing = true;
    consensus.propose(command, {
      applied: (outcome) => {
        // "compacted": another member or a client was faster.
        if (outcome.kind === "refused" && outcome.code !== "compacted") return failed(outcome.code);
        this.#isProposing = false;
        this.review();
      },
      failed: (error) => failed(error.code),
    });
    return true;
  }

  #updateAges(): void {
    const { state, host } = this.#context;
    this.#ages?.update(state.store, host.wallClock());
    // Without a retention no spans are kept: they would miss the writes made meanwhile.
    const spans = this.#ages?.spans ?? NO_SPANS;
    const { spans: stored } = this.#stored;
    if (spans !== stored && spans.length + stored.length > 0) this.#store();
  }

  #reviewSpace(): void {
    const { limitBytes, usedBytes } = this.#gauge;
    this.#baselineBytes = Math.min(this.#baselineBytes, usedBytes);
    const isDue = usedBytes >= (this.#baselineBytes + limitBytes) / 2;
    const isHalved = isDue && this.#halveHistory();
    if (isHalved) this.#baselineBytes = usedBytes;
    const drop = this.#stored.baselineBytes - this.#baselineBytes;
    if (isHalved || drop > Math.abs(limitBytes - this.#baselineBytes) * BASELINE_STEP)
      this.#store();
  }

  #compact(revision: number, reason: "age" | "space"): boolean {
    if (this.isForbidden || !this.propose({ kind: "compact", revision })) return false;
    this.#context.host.report("info", "compacting", { revision, reason });
    return true;
  }

  #store(): void {
    this.#stored = { baselineBytes: this.#baselineBytes, spans: this.#ages?.spans ?? NO_SPANS };
    this.#rule.record.write(utf8(JSON.stringify(this.#stored)));
  }
}
