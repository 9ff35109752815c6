/**
 * etcd's Cluster service: lists and changes the members. Checks that depend on connections or on
 * the leader's state run before the proposal. Checks that must be deterministic run at apply
 * (`MemberTable.change`). As in etcd, responses carry no revision.
 */
import { errorCodeOf, rpcError, RpcError } from "../../../api/errors.ts";
import type { MemberCommand, MemberStep } from "../../../wire/command.ts";
import type { PeerCall, PeerReply } from "../../../wire/peer-call.ts";
import type { ServiceContext } from "../context.ts";
import { LeaderCalls } from "../leader-calls.ts";
import type { MemberHealth } from "./member-health.ts";
import { checkedPeerUrls, memberIdOf } from "./peer-urls.ts";
import { checkAdd, checkPromote, checkRemove, checkSteps } from "./reconfig-checks.ts";
import type { Duty } from "../../duty.ts";
import { OWN_CALL } from "../../services.ts";
import type {
  CallContext,
  ClusterService,
  Member,
  MembersResponse,
  MembersChange,
} from "../../services.ts";

/** A learner may be promoted once it has this share of the leader's log (etcd: readyPercentThreshold). */
const LEARNER_READY_SHARE = 0.9;
/** Members that one change adds, promotes and removes: more than any cluster has voters. */
const MEMBER_STEPS_MAX = 32;

type LearnerCall = Extract<PeerCall, { kind: "memberPromote" | "learnersReady" }>;

export class ClusterMembers implements ClusterService, Duty {
  readonly #context: ServiceContext;
  readonly #health: MemberHealth;
  readonly #leader: LeaderCalls;
  /** Promotions that this member made as the leader, and its refusals by error text. */
  promotions = 0;
  readonly promotionsRefused = new Map<string, number>();

  constructor(context: ServiceContext, health: MemberHealth) {
    this.#context = context;
    this.#health = health;
    this.#leader = new LeaderCalls(context);
  }

  memberList(options: { linearizable: boolean }, call: CallContext): Promise<MembersResponse> {
    const serializable = !options.linearizable;
    return this.#context.atReadPoint({ serializable }, call, "user", () => this.#response());
  }

  clientUrls(): readonly (readonly string[])[] {
    return this.#members.map(({ clientUrls }) => clientUrls);
  }

  async memberAdd(
    options: Parameters<ClusterService["memberAdd"]>[0],
    call: CallContext,
  ): Promise<MembersResponse & { member: Member }> {
    await this.#authorizeChange(call);
    const { isLearner } = options;
    const { config } = this.#context;
    const peerUrls =
      options.id === undefined ? checkedPeerUrls(options.peerUrls) : options.peerUrls;
    if (peerUrls === undefined) throw rpcError("memberBadUrls");
    if (config.strictReconfigCheck) checkAdd(this.#members, { isLearner, health: this.#health });
    const id = options.id ?? this.#newId(peerUrls);
    const { learnersMax } = config;
    const response = await this.#change(
      { kind: "memberAdd", member: id, peerUrls, isLearner, learnersMax },
      call,
    );
    return { ...response, member: { id, name: "", peerUrls, clientUrls: [], isLearner } };
  }

  async memberRemove(id: bigint, call: CallContext): Promise<MembersResponse> {
    await this.#authorizeChange(call);
    const { config } = this.#context;
    if (config.strictReconfigCheck) {
      checkRemove(this.#members, { id, self: config.memberId, health: this.#health });
    }
    return this.#change({ kind: "memberRemove", member: id }, call);
  }

  async memberUpdate(
    options: { id: bigint; peerUrls: readonly string[] },
    call: CallContext,
  ): Promise<MembersResponse> {
    await this.#authorizeChange(call);
    const peerUrls = checkedPeerUrls(options.peerUrls);
    if (peerUrls === undefined) {
      const isKnown = this.#context.state.members.member(options.id) !== undefined;
      throw rpcError(isKnown ? "memberBadUrls" : "memberNotFound");
    }
    return this.#change({ kind: "memberUpdate", member: options.id, peerUrls }, call);
  }

  async memberPromote(id: bigint, call: CallContext): Promise<MembersResponse> {
    await this.#authorizeChange(call);
    const promote = { kind: "memberPromote", member: id } as const;
    const response = await this.#atLeader(promote, call, () => this.#promoteAsLeader(id, call));
    // The leader has applied the promotion, but this member may not have yet.
    return response ?? this.memberList({ linearizable: true }, call);
  }

  async memberChange(
    change: MembersChange,
    call: CallContext,
  ): Promise<MembersResponse & { added: readonly Member[] }> {
    await this.#authorizeChange(call);
    const steps = this.#stepsOf(change);
    const { promote } = change;
    if (promote.length > 0) {
      const ready = { kind: "learnersReady", members: promote } as const;
      await this.#atLeader(ready, call, () => this.#checkLearnersReady(promote));
    }
    const { memberId: self, strictReconfigCheck } = this.#context.config;
    if (strictReconfigCheck) checkSteps(this.#members, steps, { self, health: this.#health });
    const response = await this.#change({ kind: "memberChange", steps }, call);
    const added = steps.flatMap((step) => {
      if (step.kind !== "memberAdd") return [];
      const { member: id, peerUrls, isLearner } = step;
      return [{ id, name: "", peerUrls, clientUrls: [], isLearner }];
    });
    return { ...response, added };
  }

  isLearner(): boolean {
    return this.#context.isLearner;
  }

  isJoining(): boolean {
    const { state, config } = this.#context;
    return config.joinThrough.length > 0 && state.members.member(config.memberId) === undefined;
  }

  /** Handles a promotion or readiness check that a follower has forwarded. */
  async respond(call: LearnerCall): Promise<PeerReply> {
    if (!this.#context.consensus.leadership.leads) return { kind: "refused", reason: "notLeader" };
    const { kind } = call;
    try {
      if (kind === "learnersReady") this.#checkLearnersReady(call.members);
      else await this.#promoteAsLeader(call.member, OWN_CALL);
      return { kind, refusal: "" };
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      return { kind, refusal: error.message };
    }
  }

  stop(): void {
    this.#leader.stop();
  }

  async #authorizeChange(call: CallContext): Promise<void> {
    await this.#context.admit(call, "root");
    const { memberChangeRefusal } = this.#context.config;
    if (memberChangeRefusal !== undefined && call !== OWN_CALL) {
      throw new RpcError("failedPrecondition", memberChangeRefusal, {
        code: "memberChangeRefused",
      });
    }
  }

  get #members(): readonly Member[] {
    return this.#context.state.members.members;
  }

  #response(): MembersResponse {
    return { header: this.#context.header(0), members: this.#members };
  }

  async #change(command: MemberCommand, call: CallContext): Promise<MembersResponse> {
    const { access } = this.#context;
    const author = access.isAuthEnabled ? await this.#context.author(call) : undefined;
    return new Promise((resolve, reject) => {
      this.#context.checkLeader(call);
      this.#context.consensus.changeMembers(
        command,
        {
          applied: (result) => {
            if (result.kind === "refused") reject(rpcError(result.code));
            else resolve(this.#response());
          },
          failed: reject,
        },
        { timeoutMilliseconds: call.timeoutMilliseconds, author },
      );
    });
  }

  async #promoteAsLeader(id: bigint, call: CallContext): Promise<MembersResponse> {
    try {
      this.#checkLearnersReady([id]);
      if (this.#context.config.strictReconfigCheck) checkPromote(this.#members);
      const response = await this.#change({ kind: "memberPromote", member: id }, call);
      this.promotions += 1;
      return response;
    } catch (error) {
      // Only etcd's error texts become metric labels, because their number is bounded.
      const text = error instanceof RpcError ? error.message : "failed";
      this.promotionsRefused.set(text, (this.promotionsRefused.get(text) ?? 0) + 1);
      throw error;
    }
  }

  /** Throws unless the learners' logs are nearly as long as the leader's. Runs at the leader. */
  #checkLearnersReady(ids: readonly bigint[]): void {
    const { progress, id: self } = this.#context.consensus.raft.status();
    const own = progress.get(self);
    if (own === undefined) throw rpcError("notLeader");
    for (const id of ids) {
      const learner = progress.get(String(id));
      if (learner === undefined) throw rpcError("memberNotFound");
      if (learner.match < own.match * LEARNER_READY_SHARE) throw rpcError("learnerNotReady");
    }
  }

  /**
   * Runs a request at the current leader. If that is this member, it returns the result of `here`;
   * otherwise it forwards the request and throws the leader's refusal, if any.
   */
  async #atLeader<Result>(
    request: LearnerCall,
    call: CallContext,
    here: () => Result,
  ): Promise<Result | undefined> {
    const deadline = this.#leader.deadlineOf(call);
    for (;;) {
      if (this.#context.consensus.leadership.leads) return here();
      const reply = await this.#leader.ask(request, deadline);
      if (reply?.kind === request.kind) {
        if (reply.refusal !== "") throw refusalOf(reply.refusal);
        return undefined;
      }
      await this.#leader.pause(deadline);
    }
  }

  /** Converts the requested change into the steps to propose. Throws if the request is invalid. */
  #stepsOf({ add, promote, remove }: MembersChange): readonly MemberStep[] {
    const count = add.length + promote.length + remove.length;
    const named = new Set([...promote, ...remove]);
    if (count === 0 || count > MEMBER_STEPS_MAX || named.size + add.length < count) {
      const most = MEMBER_STEPS_MAX;
      const text = `a change names 1 to ${most} members, each of them once`;
      throw new RpcError("invalidArgument", text, { code: "invalidArgument" });
    }
    const { learnersMax } = this.#context.config;
    return [
      ...add.map(({ peerUrls, isLearner }): MemberStep => {
        const checked = checkedPeerUrls(peerUrls);
        if (checked === undefined) throw rpcError("memberBadUrls");
        const member = this.#newId(checked);
        return { kind: "memberAdd", member, peerUrls: checked, isLearner, learnersMax };
      }),
      ...promote.map((member): MemberStep => ({ kind: "memberPromote", member })),
      ...remove.map((member): MemberStep => ({ kind: "memberRemove", member })),
    ];
  }

  /** A member that is added again at the same URL within the same second still gets a new id. */
  #newId(peerUrls: readonly string[]): bigint {
    const { members } = this.#context.state;
    let time = this.#context.host.wallClock();
    for (;;) {
      const id = memberIdOf(peerUrls, time);
      if (id !== 0n && members.member(id) === undefined && !members.isRemoved(id)) return id;
      time += 1000;
    }
  }
}

/** Converts the leader's refusal into an error of this member. */
function refusalOf(text: string): RpcError {
  const code = errorCodeOf(text);
  return code === undefined
    ? new RpcError("unknown", text, { code: "memberChangeRefused" })
    : rpcError(code);
}
