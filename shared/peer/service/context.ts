/**
 * What all services share: consensus, the state, response headers, and the two request paths
 * (writes through the log, and reads after a confirmed read point).
 */
import { RpcError, rpcError } from "../../api/errors.ts";
import type { Auditor } from "../auditor.ts";
import { type Budgets, budgetsOf } from "../budgets.ts";
import type { Consensus } from "../consensus/consensus.ts";
import type { ProposalOwner } from "../consensus/proposals.ts";
import type { Host } from "../host.ts";
import type { PeerConfig } from "../peer.ts";
import type { CallContext, Header, OpResult, ReadLevel } from "../services.ts";
import { sleepTraits } from "../sleep-traits.ts";
import type { CommandOutcome, StateMachine } from "../state/state-machine.ts";
import type { Author, Command, WriteIdentity } from "../../wire/command.ts";
import type { Freshness } from "../../wire/link.ts";
import type { Access, Need } from "./auth/access.ts";
import { CallerLimits } from "./auth/caller-limits.ts";
import type { Passwords } from "./auth/passwords.ts";
import { ReadScheduler } from "./kv/read-scheduler.ts";
import { UnsentResults } from "./kv/unsent-results.ts";
import { freeLeaseId } from "./lease/lease-ids.ts";
import { checkReadLeaseRequest } from "./lease/read-lease-requests.ts";
import { SharedLeases } from "./lease/shared-leases.ts";
import type { StorageGuard } from "../repair/storage-guard.ts";
import type { StallGuard } from "../stall/stall-guard.ts";

export interface Written {
  readonly header: Header;
  readonly result: OpResult | undefined;
}

/** The response to a write without a result. */
export function headerOnly({ header }: Written): { header: Header } {
  return { header };
}

export class ServiceContext {
  readonly host: Host;
  readonly config: PeerConfig;
  readonly state: StateMachine;
  readonly consensus: Consensus;
  readonly access: Access;
  readonly passwords: Passwords;
  readonly storage: StorageGuard;
  readonly stall: StallGuard;
  readonly budgets: Budgets;
  readonly callerLimits: CallerLimits;
  /** Schedules long reads, one step per event-loop iteration. */
  readonly turns: ReadScheduler;
  readonly #sharedLeases: SharedLeases;

  constructor(parts: {
    readonly host: Host;
    readonly config: PeerConfig;
    readonly state: StateMachine;
    readonly consensus: Consensus;
    readonly access: Access;
    readonly passwords: Passwords;
    readonly storage: StorageGuard;
    readonly stall: StallGuard;
  }) {
    this.storage = parts.storage;
    this.stall = parts.stall;
    this.host = parts.host;
    this.config = parts.config;
    this.state = parts.state;
    this.consensus = parts.consensus;
    this.access = parts.access;
    this.passwords = parts.passwords;
    const { host, state, config } = parts;
    this.budgets = budgetsOf(config);
    this.callerLimits = new CallerLimits(host, state, config.callerLimits ?? {}, this.budgets);
    const { awaitsUnsentResults = false, unsentResultBytes } = this.budgets;
    const unsent = awaitsUnsentResults ? new UnsentResults(host, unsentResultBytes) : undefined;
    this.turns = new ReadScheduler(host, this.budgets, unsent);
    this.#sharedLeases = new SharedLeases({
      now: () => host.now(),
      wallClock: () => (state.members.supports("storedExpiry") ? host.wallClock() : undefined),
      newId: (group) => freeLeaseId(parts, group),
      isGranted(id) {
        const lease = state.lessor.lookup(id);
        return lease !== undefined && lease.isShared !== true;
      },
    });
  }

  /**
   * True if this member is a learner. A joining member has no member table yet, and relies on what
   * it was told.
   */
  get isLearner(): boolean {
    const { memberId, joinThrough } = this.config;
    const own =
      this.state.members.member(memberId) ?? joinThrough.find(({ id }) => id === memberId);
    return own?.isLearner === true;
  }

  /** Returns a response header for `revision`, by default the store's current one. */
  header(revision = this.state.store.revision): Header {
    return {
      clusterId: this.config.clusterId,
      memberId: this.config.memberId,
      revision,
      raftTerm: this.consensus.leadership.term,
    };
  }

  /** Throws if the caller requires a leader and there is none. */
  checkLeader(call: CallContext): void {
    if (call.requireLeader && this.consensus.isLeaderless) {
      throw rpcError("noLeader");
    }
  }

  /**
   * Proposes a command, and resolves to its result. `check` throws if it must not be proposed. It
   * uses a single promise, because this is the hot path of writes.
   */
  write<Reply>(
    command: Command,
    call: CallContext,
    respond: (written: Written) => Reply | Promise<Reply>,
    check?: () => void,
  ): Promise<Reply> {
    return new Promise((resolve, reject) => {
      check?.();
      this.checkLeader(call);
      const owner = new PendingWrite(this, { resolve, reject, respond }, command.kind);
      if (!this.access.isAuthEnabled) return this.#propose(command, owner, call);
      this.author(call)
        .then((author) => this.#propose(command, owner, call, author))
        .catch(reject);
    });
  }

  /** `author` is the authenticated user, while authentication is enabled. */
  #propose<Reply>(
    requested: Command,
    owner: PendingWrite<Reply>,
    call: CallContext,
    author?: Author,
  ): void {
    if (call.identity?.isFloorless === true && !this.state.writes.tracksStamps) {
      throw rpcError("notCapable");
    }
    const user = this.state.userTag(author);
    const caller = user ?? call.identity?.tenant;
    const mayPut = requested.kind === "put" || requested.kind === "txn";
    const command = mayPut ? this.#sharedLeases.place(requested, caller) : requested;
    checkReadLeaseRequest(command, this);
    this.storage.checkWrite(command);
    if (caller !== undefined) {
      owner.release = this.callerLimits.beginWrite(command, caller, user !== undefined);
    }
    owner.audit = this.host.auditor?.begins(command, { user: author?.user, from: call.from });
    owner.note = call.note;
    call.note?.(PROPOSED);
    const identity = caller === undefined ? call.identity : this.#readableByAll(call.identity);
    const { timeoutMilliseconds } = call;
    this.consensus.propose(command, owner, { identity, timeoutMilliseconds, call, caller }, author);
  }

  /** Leaves out an edge's tenant while the cluster has members that can't read it in the log. */
  #readableByAll(identity: WriteIdentity | undefined): WriteIdentity | undefined {
    if (identity === undefined || this.state.members.supports("shares")) return identity;
    const { client, sequence, floor, after } = identity;
    return { client, sequence, floor, after };
  }

  /**
   * Authenticates the caller, while authentication is enabled. Throws if the credentials are
   * missing or invalid.
   */
  async author(call: CallContext): Promise<Author> {
    await this.ensureCallerVerifiable(call);
    const author = this.access.authorOf(call);
    if (author === undefined) throw rpcError("userEmpty");
    return author;
  }

  /** Authorizes the caller for what it `needs`, by the local state. Throws if it may not. */
  async admit(call: CallContext, needs: Need): Promise<void> {
    if (!this.access.isAuthEnabled) return;
    await this.ensureCallerVerifiable(call);
    this.access.check(call, needs);
  }

  /**
   * Prepares authentication: verifies a JWT or password, and catches up if the credentials may be
   * newer than the local state.
   */
  async ensureCallerVerifiable(call: CallContext): Promise<void> {
    const password = this.access.unknownPassword(call);
    if (password === undefined && this.access.knows(call)) return this.access.verifyToken(call);
    await new Promise<void>((confirmed, failed) => {
      this.#confirm(call, confirmed, failed);
    });
    if (password !== undefined) await this.passwords.admit(password, call);
  }

  /**
   * Calls `read`, with the state's age, at a linearizable point, or at once if the local state
   * suffices. The caller is authorized against that same state. `check` throws if the request is
   * invalid for anybody.
   */
  atReadPoint<Reply>(
    level: ReadLevel,
    call: CallContext,
    needs: Need,
    read: (ageMilliseconds: number | undefined) => Reply | Promise<Reply>,
    check?: () => void,
  ): Promise<Reply> {
    if (this.access.isAuthEnabled && this.access.needsVerification(call)) {
      return this.ensureCallerVerifiable(call).then(() =>
        this.atReadPoint(level, call, needs, read, check),
      );
    }
    return new Promise((resolve, reject) => {
      check?.();
      this.checkLeader(call);
      const serve = (age: number | undefined): void => {
        try {
          this.access.check(call, needs);
          resolve(read(age));
        } catch (error) {
          reject(error);
        }
      };
      const { serializable, fresh } = level;
      const isAtHand = !this.access.isAuthEnabled || this.access.knows(call);
      const isFresh = serializable && (fresh === undefined || this.#isFresh(fresh));
      if (isFresh && isAtHand && !this.#maySeeExpiredKeys()) {
        return serve(this.consensus.ageMilliseconds());
      }
      const confirmed = (): void => {
        if (fresh !== undefined && !this.#hasReached(fresh)) reject(rpcError("futureRev"));
        else serve(0);
      };
      this.#confirm(call, confirmed, reject);
    });
  }

  #confirm(call: CallContext, confirmed: () => void, failed: (error: RpcError) => void): void {
    const patienceMilliseconds = call.timeoutMilliseconds ?? Infinity;
    this.consensus.confirm({ confirmed, failed, patienceMilliseconds }, call.timeoutMilliseconds);
  }

  /** A sleeping store expires nothing until it wakes, which a serializable read alone doesn't do. */
  #maySeeExpiredKeys(): boolean {
    if (!sleepTraits(this.host).expiresOnWake) return false;
    const { lessor } = this.state;
    const now = this.host.now();
    const confirmedAt = now - (this.consensus.ageMilliseconds() ?? Infinity);
    return (
      Math.min(lessor.firstStoredDeadline, lessor.checkpointedDeadlineAfter(confirmedAt)) <= now
    );
  }

  #isFresh(fresh: Freshness): boolean {
    const { maxAgeMilliseconds } = fresh;
    if (!this.#hasReached(fresh)) return false;
    if (maxAgeMilliseconds === undefined) return true;
    const age = this.consensus.ageMilliseconds();
    // Clocks are coarse, so an age that equals the limit may really exceed it.
    return age !== undefined && age < maxAgeMilliseconds;
  }

  #hasReached({ atLeastRevision = 0 }: Freshness): boolean {
    return this.state.store.revision >= atLeastRevision;
  }
}

/** etcd's names for the steps of a write in a trace. */
const PROPOSED = "Send raft proposal";
const APPLIED = "Receive raft result";

interface WriteCall<Reply> {
  readonly resolve: (respond: Reply | Promise<Reply>) => void;
  readonly reject: (error: RpcError) => void;
  readonly respond: (written: Written) => Reply | Promise<Reply>;
}

/** The `writeForgotten` of a retry whose first attempt was applied, with a result too large to keep. */
export class ResultNotKept extends RpcError {
  /** The store's revision after that attempt. */
  readonly revision: number;

  constructor(revision: number) {
    const { status, message, code } = rpcError("writeForgotten");
    super(status, message, { code, outcome: "unknown" });
    this.revision = revision;
  }
}

/**
 * This is a class, since a closure would retain the command, and with it the chunk that it arrived
 * in.
 */
class PendingWrite<Reply> implements ProposalOwner {
  readonly #context: ServiceContext;
  readonly #call: WriteCall<Reply>;
  /** Records the outcome in the audit log. */
  audit: ReturnType<Auditor["begins"]>;
  note: CallContext["note"];
  /** Stops counting the write against its caller's share. */
  release: (() => void) | undefined;
  readonly #kind: Command["kind"];
  readonly #startedAt: number;

  constructor(context: ServiceContext, call: WriteCall<Reply>, kind: Command["kind"]) {
    this.#context = context;
    this.#call = call;
    this.#kind = kind;
    const { observer } = context.host;
    this.#startedAt = observer === undefined ? 0 : context.host.now();
  }

  applied(applied: CommandOutcome): void {
    this.release?.();
    this.#observe(applied.kind === "applied");
    this.note?.(APPLIED);
    const { resolve, reject, respond } = this.#call;
    if (applied.kind === "refused") {
      if (applied.appliedAt !== undefined) return reject(new ResultNotKept(applied.appliedAt));
      const outcome = applied.code === "writeForgotten" ? "unknown" : "none";
      return reject(rpcError(applied.code, { outcome }));
    }
    // The deduplication table returns the result of whichever write has used the idempotency key first.
    const kind = applied.result?.kind;
    const isOthers = kind === undefined ? this.#kind === "put" : kind !== this.#kind;
    if (isOthers) return reject(rpcError("writeKeyReused"));
    this.audit?.(applied);
    resolve(respond({ header: this.#context.header(applied.revision), result: applied.result }));
  }

  failed(error: RpcError): void {
    this.release?.();
    this.#observe(false);
    if (error.outcome !== "none") this.audit?.("unknown");
    this.#call.reject(error);
  }

  #observe(succeeded: boolean): void {
    const { host } = this.#context;
    host.observer?.written(this.#kind, host.now() - this.#startedAt, succeeded);
  }
}
