/**
 * Proposes membership changes one at a time. Raft accepts the next only once the last is applied,
 * so the others queue here instead of being rejected.
 *
 * A forwarded change may be lost silently, because another was in progress or the leader changed.
 * So it is proposed again until it is applied. That is idempotent: ids are never reused, so apply
 * rejects a second copy, and by then the owner has the first one's result. Only if the first copy
 * arrives in a snapshot does nobody see its result. So a change that was in flight during a
 * snapshot install fails as unknown.
 */
import { rpcError } from "../../api/errors.ts";
import type { TableCode } from "../../api/errors.ts";
import type { Bytes } from "../../base/bytes.ts";
import type { ConfChange, Entry } from "../../raft/types.ts";
import { encodeCommand, ownSequence, proposerBytes } from "../../wire/command-codec.ts";
import type { MemberCommand } from "../../wire/command.ts";
import { confChangeOf, stepsOf } from "../state/membership-steps.ts";
import type { CommandOutcome } from "../state/state-machine.ts";
import type { ProposalOptions, ProposalOwner, ProposalTaker } from "./proposals.ts";

interface Change {
  readonly sequence: number;
  readonly data: Bytes;
  readonly owner: ProposalOwner;
  readonly startedAt: number;
  readonly deadline: number;
  /** When Raft accepted it; undefined until then. */
  proposedAt: number | undefined;
  /** Its result once applied. It is reported when the joint change that it began has ended. */
  result: CommandOutcome | undefined;
}

const RETRY_MILLISECONDS = 500;

export class MemberChanges {
  readonly #own: { readonly member: bigint; readonly incarnation: number };
  readonly #proposer: Bytes;
  #changes: readonly Change[] = [];
  #sequence = 0;

  constructor(own: { readonly member: bigint; readonly incarnation: number }) {
    this.#own = own;
    this.#proposer = proposerBytes(own);
  }

  get hasWaiting(): boolean {
    return this.#changes.length > 0;
  }

  submit(command: MemberCommand, owner: ProposalOwner, options: ProposalOptions): void {
    this.#sequence += 1;
    const sequence = this.#sequence;
    const request = { ...this.#own, sequence };
    const { now: startedAt, deadline, author } = options;
    const data = encodeCommand({ request, identity: undefined, author, command });
    const change = { sequence, data, owner, startedAt, deadline };
    this.#changes = [...this.#changes, { ...change, proposedAt: undefined, result: undefined }];
  }

  /** Proposes the first waiting change, unless it is in flight. */
  flush(raft: ProposalTaker, now: number): void {
    const change = this.#changes[0];
    if (change === undefined || change.result !== undefined) return;
    const { proposedAt, data } = change;
    if (proposedAt !== undefined && now - proposedAt < RETRY_MILLISECONDS) return;
    if (raft.propose([{ kind: "membership", data }]) === undefined) change.proposedAt = now;
  }

  /** A membership entry was applied. */
  applied(entry: Entry, result: CommandOutcome): void {
    const sequence = ownSequence(entry.data, this.#proposer);
    const change = this.#changes.find((each) => each.sequence === sequence);
    if (change !== undefined) change.result = result;
  }

  /** Called when a snapshot has replaced the state, with entries that weren't applied here. */
  stateReplaced(): void {
    const isKnown = ({ proposedAt, result }: Change): boolean =>
      proposedAt === undefined || result !== undefined;
    const unknown = this.#changes.filter((each) => !isKnown(each));
    this.#changes = this.#changes.filter(isKnown);
    for (const change of unknown) fail(change, "timeoutDueToLeaderFail");
  }

  /** Reports the applied changes. Call it when no joint change is in progress. */
  settle(): void {
    const done = this.#changes.filter((each) => each.result !== undefined);
    if (done.length === 0) return;
    this.#changes = this.#changes.filter((each) => each.result === undefined);
    for (const { owner, result } of done) if (result !== undefined) owner.applied(result);
  }

  sweep(now: number, reason: (startedAt: number) => TableCode): void {
    const overdue = this.#changes.filter((each) => each.deadline <= now);
    if (overdue.length === 0) return;
    this.#changes = this.#changes.filter((each) => each.deadline > now);
    for (const change of overdue) fail(change, reason(change.startedAt));
  }

  /** Fails everything, because the member stops. */
  failAll(code: TableCode): void {
    const changes = this.#changes;
    this.#changes = [];
    for (const change of changes) fail(change, code);
  }
}

/** Converts an applied change for Raft; undefined if Raft's membership is unchanged. */
export function raftChangeOf(
  command: MemberCommand,
  result: CommandOutcome,
): ConfChange | undefined {
  const steps = result.kind === "refused" ? [] : stepsOf(command);
  return steps.length === 0 ? undefined : confChangeOf(steps);
}

function fail(change: Change, code: TableCode): void {
  const outcome = change.proposedAt === undefined ? "none" : "unknown";
  change.owner.failed(rpcError(code, { outcome }));
}
