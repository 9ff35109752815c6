/**
 * Tracks proposals from the call that makes them to the apply that completes them. Those of one
 * event-loop iteration reach Raft in one call. Deadlines are checked by one sweep per tick, not by
 * a timer each.
 *
 * After a leader change, what the old leader accepted may be in the new one's log, or lost. Raft
 * ties a proposal to the term in which it was accepted. That term's leader appends it, locally or
 * after forwarding, and no later leader does, however late the message arrives (a stalled
 * connection, a paused process, a partitioned leader). Terms never decrease along a log. So once an
 * entry of a later term is applied here, so is every entry of the old term that will ever commit,
 * and a proposal that is still pending is certainly lost. It is proposed again, unnoticed by its
 * caller. That takes an election and the new leader's first entry, not the caller's whole timeout.
 *
 * Only a snapshot breaks this proof, because its entries aren't seen one by one. A proposal that
 * was in flight during an install is never proposed again; it fails as unknown.
 *
 * Within a term, a forwarded proposal without a result is retransmitted to the same leader, which
 * deduplicates it (`forwarded-proposals.ts`): the message may have been lost, or rejected during a
 * transfer. It still belongs to that term. Only if the transport guarantees that its only message
 * never left is it offered again like a new one.
 *
 * Every proposal reaches Raft through `write-order.ts`, which keeps a client's writes in order.
 *
 * Only a window of proposals is in flight (`proposal-window.ts`). Clients' other writes wait in
 * `write-queue.ts`, where they can still be refused.
 */
import { RpcError, rpcError } from "../../api/errors.ts";
import type { TableCode } from "../../api/errors.ts";
import { OVERLOADED, overloadError } from "../../api/limit-error.ts";
import type { Bytes } from "../../base/bytes.ts";
import { LIMITS } from "../../base/limits.ts";
import { RisingMap } from "../../base/rising-map.ts";
import type { Entry, ProposedEntry, Refusal, Role } from "../../raft/types.ts";
import {
  authorOf,
  encodeCommand,
  ownSequence,
  proposerBytes,
  writeIdentityOf,
} from "../../wire/command-codec.ts";
import type { Author, Command, WriteIdentity } from "../../wire/command.ts";
import { isEmptyTxn } from "../../wire/is-empty-txn.ts";
import type { Host } from "../host.ts";
import type { CallContext } from "../services.ts";
import type { HeldBack } from "../state/apply-operations.ts";
import type { ApplyResult, CommandOutcome } from "../state/state-machine.ts";
import { ProposalWindow } from "./proposal-window.ts";
import { successionOf, WriteOrder } from "./write-order.ts";
import type { OrderState, ProposalMessage, Succession } from "./write-order.ts";
import { WriteQueue } from "./write-queue.ts";
import type { QueuedWrite, WriteQueueCounts } from "./write-queue.ts";

/** Receives a command's result, exactly once. */
export interface ProposalOwner {
  applied(outcome: CommandOutcome): void;
  failed(error: RpcError): void;
}

interface Proposal extends QueuedWrite {
  readonly sequence: number;
  readonly data: Bytes;
  readonly succession: Succession | undefined;
  /** A client's fence or seal. */
  readonly isEmptyWrite: boolean;
  readonly owner: ProposalOwner;
  /** This member's own timeout doesn't count the wait for the window. */
  deadline: number;
  readonly callerDeadline: number;
  /** Its entry is being applied in steps, so only `callerDeadline` counts. */
  isBeingApplied: boolean;
  /**
   * The term in which Raft accepted it, or undefined while it is queued. From then on it may be
   * applied, whatever its caller is told.
   */
  takenIn: number | undefined;
  appendedIn: number | undefined;
  /** When a forwarded proposal is retransmitted next, and the current backoff. */
  forwardAt: number;
  patienceMilliseconds: number;
  /** True once it has been retransmitted. */
  copied: boolean;
  /** It may be among the entries that a snapshot brought. */
  mayBeApplied: boolean;
}

/** The part of Raft that accepts proposals, in `term`. */
export interface ProposalTaker {
  readonly term: number;
  readonly role: Role;
  propose(entries: readonly ProposedEntry[]): Refusal | undefined;
}

export interface ProposalOptions {
  readonly now: number;
  readonly deadline: number;
  /** The caller's own deadline, which may be later than this member's. By default, `deadline`. */
  readonly callerDeadline?: number;
  /** The idempotency key, if the client may retry. */
  readonly identity?: WriteIdentity | undefined;
  readonly author?: Author | undefined;
  /** The call that makes it. The member's own proposals have none, and never wait for the window. */
  readonly call?: Pick<CallContext, "connection" | "onCancel"> | undefined;
  /** The tag of that call's user or tenant. */
  readonly caller?: number | undefined;
}

/** Built once, since one refusal may cause that of thousands of successors. */
const OUT_OF_ORDER = rpcError("writeOutOfOrder");
const CANCELLED = new RpcError("canceled", "the call was cancelled", { code: "canceled" });

export class Proposals {
  readonly #own: { readonly member: bigint; readonly incarnation: number };
  readonly #proposer: Bytes;
  readonly #forwardAgainMilliseconds: number;
  readonly #window: ProposalWindow;
  readonly #pending = new RisingMap<Proposal>();
  #pendingBytes = 0;
  /** Proposals that wait for room in the window. */
  readonly #waiting = new WriteQueue<Proposal>();
  /** True while a large write explains why they wait. They then wait as long as their callers do. */
  #isBehindLargeWrite = false;
  /** Proposals that have room, and wait for the end of the turn or for a leader. */
  #queue: Proposal[] = [];
  /** Proposals whose message never left: they wait for the next tick, and perhaps a connection. */
  #unsent: Proposal[] = [];
  /** Proposals that read leases hold back. */
  #held: { readonly proposal: Proposal; readonly by: HeldBack }[] = [];
  readonly #order: WriteOrder<Proposal>;
  /** Proposals that wait for their predecessor, and whether anything has ended since they began to. */
  #behind: Proposal[] = [];
  #isBehindDue = false;
  /** True if the queue is worth offering: it has something new, or a leader was found. */
  #due = false;
  /** The term of the last applied entry. */
  #appliedTerm = 0;
  #sequence = 0;

  constructor(
    own: { readonly member: bigint; readonly incarnation: number },
    options: {
      readonly forwardAgainMilliseconds: number;
      readonly inFlightMax?: number;
      readonly state: OrderState;
    },
  ) {
    this.#order = new WriteOrder(options.state);
    this.#window = new ProposalWindow(options.inFlightMax ?? Infinity);
    this.#own = own;
    this.#forwardAgainMilliseconds = options.forwardAgainMilliseconds;
    this.#proposer = proposerBytes(own);
  }

  /** The number of failed proposals. */
  failedCount = 0;
  /** The number of proposals that were applied while they were pending. */
  appliedCount = 0;

  get pendingCount(): number {
    return this.#pending.size;
  }

  /** The bytes of the pending commands. */
  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  get queueCounts(): WriteQueueCounts {
    return this.#waiting.counts;
  }

  /** `flush` has something to offer that it has not offered to this leader. */
  get due(): boolean {
    if (this.#isBehindDue || (this.#waiting.size > 0 && this.#room > 0)) return true;
    return this.#due && this.#queue.length > 0;
  }

  /** The proposals that take room in the window. */
  get #inFlight(): number {
    const admitted = this.#pending.size - this.#waiting.size - this.#held.length;
    // If all of them wait for their predecessors, those may be held back, or may wait for the window themselves.
    return admitted > this.#behind.length ? admitted : 0;
  }

  get #room(): number {
    return this.#window.size - this.#inFlight;
  }

  /** Resizes the window. `isBehind` says whether committed entries are left to apply. */
  turnEnded(isBehind: boolean, clock: Pick<Host, "now">): void {
    const hasQueue = this.#waiting.size > 0;
    // An object pays for each reading of its clock.
    if (!isBehind && !hasQueue && this.#window.isAtRest) return;
    const { appliedCount } = this;
    this.#window.turnEnded(
      { isBehind, hasQueue, waited: this.#waiting.waited, inFlight: this.#inFlight, appliedCount },
      clock.now(),
    );
  }

  /** Allows proposals that were rejected for lack of a leader to be offered again. */
  leaderFound(): void {
    this.#due = true;
  }

  submit(command: Command, owner: ProposalOwner, options: ProposalOptions): void {
    const succession = options.identity && successionOf(options.identity, command);
    const { call } = options;
    const waiting = this.#waiting;
    const isAdmitted = call === undefined || (waiting.size === 0 && this.#room > 0);
    if (isAdmitted || waiting.mayPass(command, call.connection)) {
      const proposal = this.#add(command, owner, options, succession);
      if (!isAdmitted) waiting.pass(proposal);
      this.#queue.push(proposal);
      this.#due = true;
    } else if (waiting.refuses(options.caller)) {
      owner.failed(OVERLOADED);
    } else {
      const proposal = this.#add(command, owner, options, succession, call.connection);
      waiting.add(proposal);
      call.onCancel(this.#cancel.bind(this, proposal.sequence));
    }
  }

  #cancel(sequence: number): void {
    const proposal = this.#pending.get(sequence);
    if (proposal !== undefined && this.#waiting.has(proposal)) this.#fail(proposal, CANCELLED);
  }

  #add(
    command: Command,
    owner: ProposalOwner,
    options: ProposalOptions,
    succession: Succession | undefined,
    connection?: object,
  ): Proposal {
    const { deadline, callerDeadline = deadline } = options;
    this.#sequence += 1;
    const sequence = this.#sequence;
    const { member, incarnation } = this.#own;
    const data = encodeCommand({
      request: { member, incarnation, sequence },
      identity: options.identity,
      author: options.author,
      command,
    });
    const proposal: Proposal = {
      sequence,
      data,
      succession,
      isEmptyWrite:
        succession?.mayConflict === false && command.kind === "txn" && isEmptyTxn(command),
      owner,
      connection,
      flow: options.caller,
      load: 0,
      previous: undefined,
      next: undefined,
      queuedAt: options.now,
      expiresAt: callerDeadline < Infinity ? callerDeadline : deadline,
      deadline,
      callerDeadline,
      isBeingApplied: false,
      takenIn: undefined,
      appendedIn: undefined,
      forwardAt: 0,
      patienceMilliseconds: 0,
      copied: false,
      mayBeApplied: false,
    };
    this.#pending.add(sequence, proposal);
    this.#order.added(proposal);
    this.#pendingBytes += data.length;
    return proposal;
  }

  /**
   * Hands the queue to Raft, in portions that fit a message. Without a leader, during a transfer,
   * or while too much is uncommitted, the rest stays queued until its deadline.
   */
  flush(raft: ProposalTaker, now: number): void {
    this.#due = false;
    this.#admit(now);
    this.#requeueBehind();
    // One refusal makes all later writes of its client fail here, so their room is filled again at once.
    while (this.#queue.length > 0 || (this.#behind.length === 0 && this.#admit(now))) {
      const message = emptyMessage(raft);
      const taken = this.#fill(message);
      if (taken.length === 0) continue;
      if (raft.propose(entriesOf(message)) !== undefined) {
        this.#queue = [...taken, ...this.#queue];
        return;
      }
      const patienceMilliseconds = this.#forwardAgainMilliseconds;
      const forwardAt = now + patienceMilliseconds;
      for (const proposal of taken) {
        proposal.takenIn = raft.term;
        proposal.forwardAt = forwardAt;
        proposal.patienceMilliseconds = patienceMilliseconds;
        proposal.copied = false;
      }
    }
  }

  /** Moves proposals from the queue into the message, and returns them. */
  #fill(message: ProposalMessage<Proposal>): Proposal[] {
    const placed: Proposal[] = [];
    let count = 0;
    let bytes = 0;
    for (const proposal of this.#queue) {
      if (placed.length > 0 && bytes + proposal.data.length > LIMITS.appendBytesMax) break;
      count += 1;
      const verdict = this.#order.place(proposal, message);
      if (verdict === "waits") this.#behind.push(proposal);
      else if (verdict === "refused") this.#fail(proposal, OUT_OF_ORDER);
      else {
        placed.push(proposal);
        bytes += proposal.data.length;
      }
    }
    this.#queue = this.#queue.slice(count);
    return placed;
  }

  #requeueBehind(): void {
    if (!this.#isBehindDue) return;
    const waiting = this.#behind.filter((each) => this.#pending.has(each.sequence));
    this.#queue = [...waiting, ...this.#queue];
    this.#behind = [];
    this.#isBehindDue = false;
  }

  /** Fills the window, and refuses the proposals that have waited too long. Returns whether it has any to offer. */
  #admit(now: number): boolean {
    if (this.#waiting.size === 0) return false;
    let room = this.#room;
    while (room > 0) {
      const proposal = this.#waiting.shift(now);
      if (proposal === undefined) break;
      if (this.#refuseIfLate(proposal, now)) continue;
      const extended = proposal.deadline + (now - proposal.queuedAt);
      proposal.deadline = Math.min(extended, proposal.callerDeadline);
      this.#queue.push(proposal);
      room -= 1;
    }
    return this.#queue.length > 0;
  }

  #refuseIfLate(proposal: Proposal, now: number): boolean {
    const isLate = this.#isBehindLargeWrite
      ? proposal.callerDeadline <= now
      : this.#waiting.expires(proposal, now);
    if (isLate) this.#fail(proposal, overloadError(this.#waiting.pushback(now)));
    return isLate;
  }

  /**
   * At each tick, retransmits this term's overdue forwarded proposals in order, as many as fit a
   * message.
   */
  forwardAgain(raft: ProposalTaker, now: number): void {
    if (raft.role === "leader" || this.#pending.size === 0) return;
    const message = emptyMessage(raft);
    const again: Proposal[] = [];
    let bytes = 0;
    for (const proposal of this.#pending.values()) {
      if (proposal.takenIn !== raft.term || proposal.forwardAt > now) continue;
      if (again.length > 0 && bytes + proposal.data.length > LIMITS.appendBytesMax) break;
      if (this.#order.place(proposal, message) !== "placed") continue;
      again.push(proposal);
      bytes += proposal.data.length;
    }
    if (again.length === 0 || raft.propose(entriesOf(message)) !== undefined) return;
    for (const proposal of again) {
      proposal.copied = true;
      // Back off, since a slow leader already has it.
      proposal.patienceMilliseconds *= 2;
      proposal.forwardAt = now + proposal.patienceMilliseconds;
    }
  }

  /** Returns the sequence of an entry's proposal if it is pending on this member, and otherwise 0. */
  sequenceOf(entry: Entry): number {
    const sequence = ownSequence(entry.data, this.#proposer);
    return sequence !== undefined && this.#pending.has(sequence) ? sequence : 0;
  }

  /** Takes a follower's new entries. A write may follow these without repeating them, or waiting longer. */
  appended(entries: readonly Entry[]): void {
    if (this.#pending.size === 0) return;
    for (const entry of entries) {
      if (entry.kind !== "normal") continue;
      const proposal = this.#pending.get(ownSequence(entry.data, this.#proposer) ?? 0);
      if (proposal === undefined) continue;
      proposal.appendedIn = entry.term;
      this.#isBehindDue = this.#behind.length > 0;
    }
  }

  /** A proposal whose entry is applied in steps is no longer timed out by this member, only by its caller. */
  beingApplied(sequence: number): void {
    const proposal = this.#pending.get(sequence);
    if (proposal === undefined) return;
    proposal.isBeingApplied = true;
    proposal.forwardAt = Infinity;
  }

  settle(sequence: number, result: ApplyResult): void {
    const proposal = this.#pending.get(sequence);
    if (proposal === undefined) return;
    this.#remove(proposal);
    this.appliedCount += 1;
    // Its commit has made room among the uncommitted entries.
    if (this.#queue.length > 0) this.#due = true;
    if (result.kind === "heldBack") return this.#hold(proposal, result);
    const { succession, owner } = proposal;
    if (succession?.isPipelined === true) this.#dropOvertaken(proposal);
    this.#order.recorded(proposal);
    owner.applied(result);
  }

  #dropOvertaken(applied: Proposal): void {
    for (const proposal of this.#order.overtakenBy(applied)) {
      this.#fail(proposal, rpcError("writeOvertaken"));
      this.#forgetHeld();
      this.#queue = this.#queue.filter((each) => each !== proposal);
    }
  }

  /** Holds it as a new proposal, because members deduplicate by sequence. */
  #hold(proposal: Proposal, by: HeldBack): void {
    const { owner, data, succession, queuedAt, deadline, callerDeadline } = proposal;
    if (succession?.pipelined !== undefined) succession.heldAt = this.#sequence;
    const identity = writeIdentityOf(data);
    const author = authorOf(data);
    const options = { now: queuedAt, deadline, callerDeadline, identity, author };
    this.#held.push({ proposal: this.#add(by.command, owner, options, succession), by });
  }

  /** Requeues held-back proposals whose read leases have ended. */
  offerFreed(): void {
    if (this.#held.length === 0) return;
    this.#forgetHeld();
    const freed = this.#held.filter(({ by }) => by.isFree());
    this.#held = this.#held.filter(({ by }) => !by.isFree());
    if (freed.length === 0) return;
    this.#queue = [...freed.map(({ proposal }) => proposal), ...this.#queue];
    this.#due = true;
  }

  /** Drops held proposals that have timed out. */
  #forgetHeld(): void {
    this.#held = this.#held.filter(({ proposal }) => this.#pending.has(proposal.sequence));
  }

  /**
   * Called once entries up to one of `term` are applied and their proposals completed. A pending
   * proposal of an earlier term is then lost; see the header.
   */
  appliedIn(term: number): void {
    if (term === this.#appliedTerm) return;
    this.#appliedTerm = term;
    const lost: Proposal[] = [];
    for (const proposal of this.#pending.values()) {
      if (proposal.takenIn === undefined || proposal.takenIn >= term) continue;
      if (proposal.mayBeApplied) {
        this.#fail(proposal, rpcError("timeoutDueToLeaderFail", { outcome: "unknown" }));
        continue;
      }
      proposal.takenIn = undefined;
      lost.push(proposal);
    }
    if (lost.length === 0) return;
    this.#queue = [...lost, ...this.#queue];
    this.#due = true;
  }

  /** Handles proposals whose forwarding message of `term` never left. */
  unsent(entries: readonly ProposedEntry[], term: number): void {
    for (const { kind, data } of entries) {
      // Membership changes have their own sequences, which overlap with these.
      if (kind !== "normal") continue;
      const proposal = this.#pending.get(ownSequence(data, this.#proposer) ?? 0);
      if (proposal?.takenIn !== term || proposal.copied) continue;
      proposal.takenIn = undefined;
      this.#unsent.push(proposal);
    }
  }

  /** At each tick, requeues what wasn't sent, and what may have waited for that. */
  offerUnsent(): void {
    this.#isBehindDue = this.#behind.length > 0;
    if (this.#unsent.length === 0) return;
    const waiting = this.#unsent.filter((each) => this.#pending.has(each.sequence));
    this.#queue = [...waiting, ...this.#queue];
    this.#unsent = [];
    this.#due = true;
  }

  /** Called when a snapshot has replaced the state, with entries that weren't applied here. */
  stateReplaced(): void {
    for (const proposal of this.#pending.values()) {
      if (proposal.takenIn !== undefined) proposal.mayBeApplied = true;
      proposal.isBeingApplied = false;
    }
  }

  /**
   * Fails the proposals that are past their deadline. `reason` derives the error from a proposal's
   * start. Behind a large write, those that Raft has accepted wait as long as their callers do.
   */
  sweep(now: number, reason: (startedAt: number) => TableCode, isBehindLargeWrite = false): void {
    this.#isBehindLargeWrite = isBehindLargeWrite;
    let dropQueued = false;
    for (const proposal of this.#pending.values()) {
      if (this.#waiting.has(proposal)) {
        this.#refuseIfLate(proposal, now);
        continue;
      }
      const isPatient =
        proposal.isBeingApplied || (isBehindLargeWrite && proposal.takenIn !== undefined);
      if ((isPatient ? proposal.callerDeadline : proposal.deadline) > now) continue;
      if (proposal.takenIn === undefined) dropQueued = true;
      const error = rpcError(reason(proposal.queuedAt), { outcome: outcomeOf(proposal) });
      this.#fail(proposal, error);
    }
    if (this.#held.length > 0) this.#forgetHeld();
    if (dropQueued) this.#queue = this.#queue.filter((each) => this.#pending.has(each.sequence));
  }

  /**
   * Fails the fences and seals, because this member has no leader. Their clients' new writes wait for them
   * (`transport/write-sender.ts`), and so would not get the refusal that sends them to another member.
   */
  failEmptyWrites(): void {
    const failedBefore = this.failedCount;
    for (const proposal of this.#pending.values()) {
      if (proposal.isEmptyWrite)
        this.#fail(proposal, rpcError("timeoutDueToLeaderFail", { outcome: outcomeOf(proposal) }));
    }
    if (this.failedCount > failedBefore)
      this.#queue = this.#queue.filter((each) => this.#pending.has(each.sequence));
  }

  /** Fails everything, because the member stops. */
  failAll(errorFor: (outcome: RpcError["outcome"]) => RpcError): void {
    this.#queue = [];
    this.#unsent = [];
    this.#held = [];
    this.#behind = [];
    for (const proposal of this.#pending.values()) {
      this.#fail(proposal, errorFor(outcomeOf(proposal)));
    }
  }

  /** Fails a proposal whose entry is committed, but will never be applied. */
  refuse(sequence: number, error: RpcError): void {
    const proposal = this.#pending.get(sequence);
    if (proposal !== undefined) this.#fail(proposal, error);
  }

  #remove(proposal: Proposal): void {
    this.#pending.delete(proposal.sequence);
    this.#waiting.delete(proposal);
    this.#order.removed(proposal);
    this.#pendingBytes -= proposal.data.length;
    this.#isBehindDue = this.#behind.length > 0;
  }

  #fail(proposal: Proposal, error: RpcError): void {
    this.#remove(proposal);
    this.failedCount += 1;
    proposal.owner.failed(error);
  }
}

function emptyMessage(raft: ProposalTaker): ProposalMessage<Proposal> {
  return { raft, proposals: new Set(), repeatedBytes: 0 };
}

function entriesOf({ proposals }: ProposalMessage<Proposal>): ProposedEntry[] {
  const entries: ProposedEntry[] = [];
  for (const { data } of proposals) entries.push({ kind: "normal", data });
  return entries;
}

/** Returns a failed proposal's outcome: one that Raft hasn't accepted can never apply. */
function outcomeOf({ takenIn }: Proposal): "none" | "unknown" {
  return takenIn === undefined ? "none" : "unknown";
}
