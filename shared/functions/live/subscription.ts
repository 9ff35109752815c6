/**
 * One live function of one client. Its invariants:
 *
 * - The last run's outcome is the function's outcome at `revision`: no read has changed since that run.
 * - `revision` never decreases.
 * - A shared part runs without its function's check only if the watch proves the check's reads unchanged
 *   at that revision. So a transaction that removes a member and writes a secret never shows it to them.
 * - The client gets outcomes and revisions, and never a key or a value that the function has read.
 */
import { sha256 } from "@noble/hashes/sha2.js";
import { RpcError } from "../../api/errors.ts";
import { assert } from "../../base/assert.ts";
import { EMPTY, equalBytes } from "../../base/bytes.ts";
import type { Bytes } from "../../base/bytes.ts";
import { messageOf } from "../../base/message-of.ts";
import { isRevisionError } from "./live-port.ts";
import type { WatchListener } from "../../transport/caller.ts";
import { isBackpressure } from "../../transport/retry-loop.ts";
import type { LinkRequestOf, LinkResponseOf, LinkWatchResponse } from "../../wire/link.ts";
import { ReadSet } from "./read-set.ts";
import { ReadWatch } from "./read-watch.ts";
import type { WatchSource } from "./read-watch.ts";

/** Failures in a row after which the client is told to subscribe again. A busy store's refusals don't count. */
const FAILURES_MAX = 8;
/** A check may depend on the clock or on another service, so it admits a viewer only for this long. */
const CHECK_MILLISECONDS = 60_000;

/** What a subscription needs from its session. */
export interface SubscriptionOwner extends WatchSource {
  /** `lastBytes` is the size of the last outcome. */
  run(request: LinkRequestOf<"run">, lastBytes: number): Promise<LinkResponseOf<"run">>;
  /** Whether the outcomes that wait for the end of the round may go on waiting. */
  hasRoomToHold(): boolean;
  /** The subscription may have work to do. */
  wake(): void;
  /** Called once. */
  closed(): void;
}

/** The part that the function has passed to `tx.share`, and what it has read before that. */
interface Shared {
  readonly name: Bytes;
  readonly checked: ReadSet;
  /** When the check was requested, by the host's monotonic clock. */
  readonly checkedAt: number;
}

interface Following {
  /** They include the check's. */
  readonly reads: ReadSet;
  readonly shared: Shared | undefined;
  readonly watch: ReadWatch;
}

export class Subscription {
  /** 0 before the first run. */
  revision = 0;
  /** The failures since the client was last told something. */
  failures = 0;
  /** Those of them that were a busy store's refusals. */
  #refusals = 0;
  /** Whether it has run since the last round ended. */
  hasRun = false;
  readonly #call: LinkRequestOf<"run">;
  readonly #client: WatchListener;
  readonly #owner: SubscriptionOwner;
  /** Undefined before the first run, after a failure, and once it is closed. */
  #following: Following | undefined;
  /** The last run's outcome, until it is published. */
  #unpublished: Bytes | undefined;
  /** What the client has. An outcome may have a mebibyte, so only its hash is kept. */
  #publishedHash = EMPTY;
  #publishedRevision = 0;
  #outcomeBytes = 0;
  #isClosed = false;

  constructor(call: LinkRequestOf<"run">, client: WatchListener, owner: SubscriptionOwner) {
    this.#call = call;
    this.#client = client;
    this.#owner = owner;
  }

  get isFollowing(): boolean {
    return this.#following !== undefined;
  }

  /** Whether it has reached a revision that its client was not told. */
  get isAhead(): boolean {
    return this.revision > this.#publishedRevision;
  }

  /** The size of the outcome that waits for the end of the round. */
  get heldBytes(): number {
    return this.#unpublished?.length ?? 0;
  }

  /** The revision that it must reach to include every known change of its reads. */
  get needed(): number {
    const change = this.#following?.watch.lastChange(this.#following.reads) ?? 0;
    return Math.max(this.revision, change);
  }

  /** The revision that it can reach without asking for progress. */
  get known(): number {
    return Math.max(this.revision, this.#following?.watch.through ?? 0);
  }

  /** Runs at the store's current revision, and follows the reads from there. It never rejects. */
  start(): Promise<void> {
    assert(!this.isFollowing, "a subscription that follows its reads only advances");
    return this.#run(0).catch((error: unknown) => this.#failed(error));
  }

  /** Moves to `revision`, with a run if a read has changed by then. It never rejects. */
  advance(revision: number): Promise<void> {
    assert(revision >= this.revision, "a subscription never goes back");
    return this.#advance(revision).catch((error: unknown) => this.#failed(error));
  }

  /** Ends a round. Unless `tellsClient`, the new revision waits for a later round. */
  endRound(tellsClient: boolean): void {
    this.hasRun = false;
    if (tellsClient) this.#sendNews();
  }

  #sendNews(): void {
    if (!this.isFollowing) return;
    if (this.#publishedRevision === 0) this.#send({ created: true });
    if (this.#unpublished !== undefined) this.#sendOutcome(this.#unpublished);
    else if (this.isAhead) this.#send({});
    this.#unpublished = undefined;
    this.#publishedRevision = this.revision;
    this.failures = 0;
    this.#refusals = 0;
  }

  requestProgress(): void {
    this.#following?.watch.requestProgress();
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#stopFollowing();
    this.#owner.closed();
  }

  /** Closes the subscription, and tells its client why. */
  end(error: RpcError): void {
    if (this.#isClosed) return;
    this.close();
    this.#client.end(error);
  }

  async #advance(revision: number): Promise<void> {
    if (this.#following === undefined || revision === this.revision) return;
    const { reads, watch } = this.#following;
    const hasChanged = (): boolean => watch.lastChange(reads, revision) > this.revision;
    if (!hasChanged()) await watch.reach(revision);
    if (!this.isFollowing) return;
    if (hasChanged()) await this.#run(revision, this.#stillShared(revision));
    else this.revision = revision;
    watch.forgetUpTo(revision);
  }

  /** Returns the shared part, if the check is known to lead to it at `revision` too. */
  #stillShared(revision: number): Shared | undefined {
    const { shared, watch } = this.#following as Following;
    if (shared === undefined || watch.through < revision) return undefined;
    if (this.#owner.timers.now() - shared.checkedAt >= CHECK_MILLISECONDS) return undefined;
    return watch.lastChange(shared.checked, revision) > this.revision ? undefined : shared;
  }

  async #run(liveAt: number, asked?: Shared): Promise<void> {
    const request = { ...this.#call, liveAt, sharedPart: asked?.name };
    const checkedAt = this.#owner.timers.now();
    const response = await this.#owner.run(request, this.#outcomeBytes);
    const { header, outcome, reads, sharedPart, checked = [] } = response;
    if (this.#isClosed) return;
    if (reads === undefined) {
      const text = "live functions need release 0.3.0 in the store: finish the deploy";
      throw new RpcError("unavailable", text, { code: "unsupported" });
    }
    if (header.revision < this.revision) {
      throw new RpcError("unavailable", "the store's revision went back", { code: "storeRewound" });
    }
    this.revision = header.revision;
    this.#unpublished = outcome;
    this.#outcomeBytes = outcome.length;
    this.hasRun = true;
    if (sharedPart !== undefined && checked.length > 0) {
      const name = Uint8Array.from(sharedPart);
      this.#follow(new ReadSet(reads), { name, checked: new ReadSet(checked), checkedAt });
    } else {
      // Unless the store says that the check has run, its earlier reads still count.
      const all = new ReadSet([...reads, ...(asked?.checked.ranges ?? [])]);
      this.#follow(all, sharedPart && asked);
    }
    if (!this.#owner.hasRoomToHold()) this.#sendNews();
  }

  #follow(reads: ReadSet, shared: Shared | undefined): void {
    let watch = this.#following?.watch;
    if (watch?.fits(reads) !== true) {
      watch?.close();
      watch = new ReadWatch(this.#owner, reads, this.revision, {
        advanced: () => this.#owner.wake(),
        failed: (error) => this.#failed(error),
      });
    }
    this.#following = { reads, shared, watch };
  }

  #stopFollowing(): void {
    this.#following?.watch.close();
    this.#following = undefined;
  }

  /** Starts over if this link can mend the failure. After an outage, the client finds another member. */
  #failed(error: unknown): void {
    if (!(error instanceof RpcError))
      return this.end(new RpcError("internal", messageOf(error), { code: "internal" }));
    if (isBackpressure(error)) this.#refusals += 1;
    else if (!isRevisionError(error)) return this.end(error);
    this.failures += 1;
    if (this.failures - this.#refusals > FAILURES_MAX)
      return this.end(new RpcError("unavailable", error.message, { code: "watchInterrupted" }));
    this.#stopFollowing();
    this.#owner.wake();
  }

  #sendOutcome(outcome: Bytes): void {
    const hash = sha256(outcome);
    const value = equalBytes(hash, this.#publishedHash) ? EMPTY : outcome;
    this.#publishedHash = hash;
    const revisions = { createRevision: 0, modRevision: this.revision, version: 0 };
    const kv = { key: EMPTY, value, ...revisions, lease: 0n };
    this.#send({ events: [{ type: "put", kv, previous: undefined }] });
  }

  #send(fields: Partial<LinkWatchResponse>): void {
    this.#client.response({
      header: { revision: this.revision, raftTerm: 0 },
      watchId: 0n,
      created: false,
      canceled: false,
      compactRevision: 0,
      cancelReason: "",
      fragment: false,
      events: [],
      ...fields,
    });
  }
}
