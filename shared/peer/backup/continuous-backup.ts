/** A member's part in continuous backup: it tracks the backlog, and ships it while it leads. */
import { messageOf } from "../../base/message-of.ts";
import type { ServiceContext } from "../service/context.ts";
import { Backlog } from "./backlog.ts";
import { Deadlines, DeposedError } from "./deadlines.ts";
import { pendingRequest } from "./missing-entries.ts";
import { segmentName } from "./names.ts";
import { BACKUP_SIZES, openArchive } from "./settings.ts";
import type { BackupSettings } from "./settings.ts";
import { Shipper } from "./shipper.ts";
import type { Duty } from "../duty.ts";
import { nextGuardAt } from "../sleeper.ts";

/** How long a graceful shutdown waits for the last upload. A member has 1.4 s for all of it. */
const FLUSH_MILLISECONDS = 700;
/** The bound of that upload, whose segments are all in memory at once. */
const FLUSH_BYTES_MAX = 32 * 1024 * 1024;
const UNFLUSHED = "the last writes are not in the backup until a leader uploads them";
const NO_BASE = "the backup may not be restorable until a leader has completed its base";

export class ContinuousBackup implements Duty {
  readonly #onBehind: () => void;
  readonly #checkState: () => Promise<void>;
  readonly #context: ServiceContext;
  readonly #settings: BackupSettings;
  readonly #backlog: Backlog;
  /** The deadlines of the uploads that a leader has requested, and how many are in flight. */
  readonly #deadlines: Deadlines;
  #requestedUploads = 0;
  #shipper: Shipper | undefined;
  /** Resolves once the shippers of earlier terms and the last uploads have ended. */
  #ending = Promise.resolve();
  #flushedIndex = 0;
  #isStopped = false;

  /** `onBehind` is called when a write arrives that the bucket lacks, after there was none. */
  constructor(
    context: ServiceContext,
    settings: BackupSettings,
    {
      onBehind,
      checkState,
    }: { readonly onBehind: () => void; readonly checkState: () => Promise<void> },
  ) {
    this.#checkState = checkState;
    this.#onBehind = onBehind;
    this.#context = context;
    this.#settings = settings;
    this.#backlog = new Backlog(context);
    this.#deadlines = new Deadlines(context.host);
  }

  /** The log should keep the entries after this index. */
  get uploadedIndex(): number {
    return this.#backlog.position?.index ?? (this.#isSupported ? 0 : Infinity);
  }

  /** The age of the oldest write that can't be restored. It is zero only if there is none, whatever the clock does. */
  get lagSeconds(): number {
    if (this.#backlog.behindSince === Infinity) return 0;
    return Math.max(1, this.#context.host.wallClock() - this.#backlog.behindSince) / 1000;
  }

  /** True if some leader has work to do, so that a member must not sleep without an alarm. */
  get isBehind(): boolean {
    const { position, hasEntries } = this.#backlog;
    return this.#isSupported && (hasEntries || position?.base === undefined);
  }

  get isBusy(): boolean {
    return this.#requestedUploads > 0 || (this.#shipper?.isBusy ?? false);
  }

  /** The alarm starts the next round, or retries a failed upload. */
  dueAt(_now: number, wallClock: number): number {
    const roundAt = wallClock + (this.#shipper?.untilRoundMilliseconds ?? Infinity);
    return Math.min(roundAt, this.isBehind ? nextGuardAt(wallClock) : Infinity);
  }

  applied(): void {
    const { isBehind } = this;
    this.#update();
    if (this.isBehind && !isBehind) this.#onBehind();
    this.#shipper?.applied();
  }

  ticked(now: number): void {
    this.#update();
    this.#shipper?.ticked(now);
  }

  /** A leader that is about to hand over starts its last upload, and records the times in case that fails. */
  leave(): void {
    if (this.#shipper === undefined) return;
    if (this.#shipper.isFailing) void this.#shipper.recordOutage();
    this.#flush();
  }

  /**
   * Uploads what this member has applied, whatever its role: the whole cluster may be stopping, and it may
   * be the only member that knows a write to be committed. It commits no position.
   */
  #flush(): void {
    const { host } = this.#context;
    const { position, hasEntries, isInLog, newest } = this.#backlog;
    if (!hasEntries || position === undefined || !isInLog) return;
    if (this.#flushedIndex === newest.index) return;
    this.#flushedIndex = newest.index;
    const { objectBytes } = this.#settings.sizes ?? BACKUP_SIZES;
    const archive = openArchive(this.#settings, host, new Deadlines(host, FLUSH_MILLISECONDS));
    let from = position;
    for (let bytes = 0; bytes < FLUSH_BYTES_MAX && from.index < newest.index;) {
      const cut = this.#backlog.ifReadable(() => this.#backlog.cut(from, objectBytes));
      if (cut === undefined) break;
      const { segment, pieces } = cut;
      from = { ...from, ...segment };
      for (const piece of pieces) bytes += piece.length;
      const written = archive.write(segmentName(segment), ...pieces).catch((error: unknown) => {
        host.report("warn", UNFLUSHED, { error: messageOf(error) });
      });
      this.#awaitAtStop(written);
    }
    if (from.index < newest.index) {
      host.report("warn", UNFLUSHED, { entries: newest.index - from.index });
    }
  }

  async stop(): Promise<void> {
    this.#flush();
    const { position, hasEntries, isInLog } = this.#backlog;
    const { host } = this.#context;
    if (this.#isSupported && position?.base === undefined) host.report("warn", NO_BASE);
    else if (hasEntries && !isInLog) {
      host.report("warn", UNFLUSHED, { error: "this member's log lacks them" });
    }
    this.#isStopped = true;
    this.#deadlines.close();
    await Promise.all([this.#ending, this.#shipper?.stop()]);
  }

  get #isSupported(): boolean {
    return this.#context.state.members.supports("backup");
  }

  #update(): void {
    if (this.#isStopped) return;
    const { state, consensus } = this.#context;
    const before = this.#backlog.position;
    this.#backlog.update();
    const { leads, term } = consensus.leadership;
    if (!leads && this.#backlog.position !== before) this.#uploadIfRequested();
    // A leader that has applied an entry of its own term has seen every earlier position.
    const ships = leads && state.appliedTerm === term && this.#isSupported;
    const shipper = this.#shipper;
    if (shipper !== undefined && (!ships || shipper.term !== term)) {
      this.#shipper = undefined;
      this.#awaitAtStop(shipper.stop());
    }
    if (!ships || this.#shipper !== undefined) return;
    const parts = { context: this.#context, settings: this.#settings, backlog: this.#backlog };
    this.#shipper = new Shipper({ checkState: this.#checkState, ...parts, term });
  }

  /** Makes one attempt. The leader repeats its request until it finds the segment. */
  #uploadIfRequested(): void {
    const { host } = this.#context;
    const { position, isInLog } = this.#backlog;
    const id = position && pendingRequest(position);
    if (position === undefined || id === undefined || !isInLog) return;
    const { objectBytes } = this.#settings.sizes ?? BACKUP_SIZES;
    const cut = this.#backlog.ifReadable(() => this.#backlog.cut(position, objectBytes));
    if (cut === undefined) return;
    const { segment, pieces } = cut;
    this.#requestedUploads += 1;
    const written = openArchive(this.#settings, host, this.#deadlines)
      .write(segmentName({ ...segment, id: id + segment.id }), ...pieces)
      .catch((error: unknown) => {
        if (error instanceof DeposedError) return;
        const text = "can't upload the entries that the leader lacks for the backup";
        host.report("warn", text, { error: messageOf(error) });
      });
    this.#awaitAtStop(written.finally(() => (this.#requestedUploads -= 1)));
  }

  #awaitAtStop(work: Promise<unknown>): void {
    this.#ending = Promise.all([this.#ending, work]).then(() => undefined);
  }
}
