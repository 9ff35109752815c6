/**
 * The Lease service. Grants and revocations go through the log. The leader serves keepalives and
 * TTL queries, after a leadership confirmation that began after they arrived. Followers forward the
 * keepalives of one event-loop iteration in one call. A renewal doesn't wait for a large write
 * that is being applied, nor for a stalled disk, or the lease could expire meanwhile.
 */
import { rpcError } from "../../../api/errors.ts";
import { LimitError } from "../../../api/limit-error.ts";
import { leaseRefusal } from "../../../auth/command-rules.ts";
import { hexOf, utf8 } from "../../../base/bytes.ts";
import { LeaseGroups, separated } from "../../../lease/lease-groups.ts";
import type { WriteIdentity } from "../../../wire/command.ts";
import type { LeaseCall, PeerReply } from "../../../wire/peer-call.ts";
import type { UnappliedLeases } from "../../consensus/unapplied-leases.ts";
import type { Duty } from "../../duty.ts";
import type { Need } from "../auth/access.ts";
import type { ServiceContext } from "../context.ts";
import { headerOnly } from "../context.ts";
import { LeaderCalls } from "../leader-calls.ts";
import type { LeaseClock } from "./lease-clock.ts";
import { freeLeaseId, positiveId } from "./lease-ids.ts";
import { readLeaseKeys } from "./lease-keys.ts";
import type { Quota } from "../kv/quota.ts";
import { RangeCaller, runCursor } from "../kv/range-reader.ts";
import { ReadBounds } from "../kv/read-bounds.ts";
import { LEASE_COST_BYTES } from "../kv/request-size.ts";
import type { CallContext, Header, LeaseService } from "../../services.ts";
import { whenWhole } from "../../whole-state.ts";
import { LEASE_TTL_SECONDS_MAX, leaseSecondsMinOf } from "../../../lease/limits.ts";

/** How many leases are authorized per step when listing them. */
const AUTHORIZED_PER_STEP = 500;

interface KeepAlive {
  readonly ids: readonly bigint[];
  readonly deadline: number;
  resolve(response: { header: Header; ttlSeconds: readonly number[] }): void;
  reject(error: Error): void;
}

export class ReplicatedLeases implements LeaseService, Duty {
  readonly #context: ServiceContext;
  readonly #clock: LeaseClock;
  readonly #quota: Quota;
  readonly #leader: LeaderCalls;
  readonly #groups = new LeaseGroups();
  /** The keepalives of this event-loop iteration. */
  #batch: KeepAlive[] = [];

  constructor(context: ServiceContext, parts: { clock: LeaseClock; quota: Quota }) {
    this.#context = context;
    this.#clock = parts.clock;
    this.#quota = parts.quota;
    this.#leader = new LeaderCalls(context);
  }

  async grant(
    options: { id: bigint; ttlSeconds: bigint },
    call: CallContext,
  ): Promise<{ header: Header; id: bigint; ttlSeconds: number }> {
    if (options.ttlSeconds > BigInt(LEASE_TTL_SECONDS_MAX)) {
      await this.#context.admit(call, "user");
      throw new LimitError("leaseTtlTooLarge", `at most ${LEASE_TTL_SECONDS_MAX} seconds`);
    }
    const least = leaseSecondsMinOf(this.#context.config);
    const ttlSeconds = options.ttlSeconds < BigInt(least) ? least : Number(options.ttlSeconds);
    const id = options.id === 0n ? this.#newId(call.identity) : options.id;
    const { callerLimits: limits, access } = this.#context;
    const author = access.isAuthEnabled ? await this.#context.author(call) : undefined;
    const lease = { id, isChosen: options.id !== 0n };
    return limits.withinLeases(lease, author, () => this.#grant(id, ttlSeconds, call));
  }

  #grant(
    id: bigint,
    ttlSeconds: number,
    call: CallContext,
  ): Promise<{ header: Header; id: bigint; ttlSeconds: number }> {
    const grant = { kind: "leaseGrant", id, ttlSeconds } as const;
    return this.#quota.within(grant, LEASE_COST_BYTES, call, (admitted) =>
      this.#context.write(admitted, call, ({ header }) => ({
        header,
        id,
        ttlSeconds,
      })),
    );
  }

  async revoke(id: bigint, call: CallContext): Promise<{ header: Header }> {
    const command = { kind: "leaseRevoke", ids: [id], term: undefined } as const;
    return this.#context.write(command, call, headerOnly);
  }

  keepAlive(
    ids: readonly bigint[],
    call: CallContext,
  ): Promise<{ header: Header; ttlSeconds: readonly number[] }> {
    if (!this.#context.access.isAuthEnabled) return this.#renew(ids, call);
    return this.#context.admit(call, leasesNeed(ids, "write")).then(() => this.#renew(ids, call));
  }

  #renew(
    ids: readonly bigint[],
    call: CallContext,
  ): Promise<{ header: Header; ttlSeconds: readonly number[] }> {
    return new Promise((resolve, reject) => {
      this.#context.checkLeader(call);
      if (this.#leader.stopped) throw rpcError("stopped");
      if (this.#clock.active) return this.#renewAsLeader(ids, call, { resolve, reject });
      this.#batch.push({ ids, deadline: this.#leader.deadlineOf(call), resolve, reject });
      if (this.#batch.length === 1) this.#context.host.defer(() => this.#sendBatch());
    });
  }

  /** The leader needs no batch of its own, since confirmations are batched already. */
  #renewAsLeader(
    ids: readonly bigint[],
    call: CallContext,
    waiting: Pick<KeepAlive, "resolve" | "reject">,
  ): void {
    const header = this.#context.header();
    const answered = (reply: PeerReply): void => {
      if (reply.kind === "leaseRenew") waiting.resolve({ header, ttlSeconds: reply.ttlSeconds });
      else this.#renew(ids, call).then(waiting.resolve, waiting.reject); // Leadership was lost.
    };
    const confirmed = (): void => {
      const reply = this.#respondToConfirmed({ kind: "leaseRenew", ids });
      if (reply instanceof Promise) reply.then(answered, waiting.reject);
      else answered(reply);
    };
    const confirmedEarly = this.#renewEarly(ids, answered);
    this.#context.consensus.confirm(
      { confirmed, confirmedEarly, failed: waiting.reject },
      call.timeoutMilliseconds,
    );
  }

  /** Returns a `ConfirmationOwner.confirmedEarly` that renews, unless the result may be outdated. */
  #renewEarly(
    ids: readonly bigint[],
    respond: (reply: PeerReply) => void,
  ): (ahead: UnappliedLeases) => boolean {
    const { consensus } = this.#context;
    const { term } = consensus.leadership;
    let isDropProposed = false;
    return (ahead) => {
      if (!consensus.leadership.leads || consensus.leadership.term !== term) return false;
      const { ttlSeconds, checkpointed, isUncertain } = this.#renewNow(ids, ahead);
      if (isUncertain) return false;
      if (checkpointed.length === 0) respond({ kind: "leaseRenew", ttlSeconds });
      else if (!isDropProposed) this.#clock.dropEarly(checkpointed);
      isDropProposed = true;
      return checkpointed.length === 0;
    };
  }

  async timeToLive(
    options: { id: bigint; keys: boolean },
    call: CallContext,
  ): Promise<{
    header: Header;
    ttlSeconds: number;
    grantedTtlSeconds: number;
    keys: readonly Uint8Array[];
  }> {
    const { state } = this.#context;
    const unknown = { ttlSeconds: -1, grantedTtlSeconds: 0, keys: [] };
    const deadline = this.#leader.deadlineOf(call);
    const needs = options.keys ? leasesNeed([options.id], "read") : "user";
    // Read the keys that were authorized: others may join the lease while the leader is asked.
    const caller = options.keys
      ? new RangeCaller(call, new ReadBounds(call, this.#context.budgets))
      : undefined;
    const readNow = () => ({
      ttlSeconds: state.lessor.lookup(options.id)?.ttlSeconds,
      keys: caller === undefined ? [] : readLeaseKeys(options.id, this.#context, caller),
    });
    const readWhole = () =>
      whenWhole(state, () => {
        this.#context.access.check(call, needs);
        return readNow();
      });
    const read = options.keys ? readWhole : readNow;
    for (;;) {
      const found = await this.#context.atReadPoint({ serializable: false }, call, needs, read);
      const grantedTtlSeconds = found.ttlSeconds;
      const keys = found.keys instanceof Promise ? await found.keys : found.keys;
      if (grantedTtlSeconds === undefined) return { header: this.#context.header(), ...unknown };
      const reply = await this.#askLeader({ kind: "leaseRemaining", id: options.id }, deadline);
      if (reply?.kind !== "leaseRemaining") {
        await this.#leader.pause(deadline);
        continue;
      }
      const left = reply.remainingMilliseconds;
      if (left === undefined || left <= 0) return { header: this.#context.header(), ...unknown };
      return {
        header: this.#context.header(),
        ttlSeconds: Math.floor(left / 1000),
        grantedTtlSeconds,
        keys,
      };
    }
  }

  async leases(call: CallContext): Promise<{ header: Header; ids: BigInt64Array }> {
    this.#context.checkLeader(call);
    const { state, turns } = this.#context;
    const caller = new RangeCaller(call);
    const ids = await runCursor(state.lessor.openList(), state, turns, caller);
    for (
      let at = 0;
      this.#context.access.isAuthEnabled && at <= ids.length;
      at += AUTHORIZED_PER_STEP
    ) {
      if (at > 0) await turns.next();
      const some = [...ids.subarray(at, at + AUTHORIZED_PER_STEP)];
      await this.#context.admit(call, leasesNeed(some, "read"));
    }
    return { header: this.#context.header(), ids };
  }

  /** Serves another member's request, if this one is the leader and can confirm it. */
  async respond(call: LeaseCall): Promise<PeerReply> {
    const { consensus } = this.#context;
    const isEarly =
      call.kind === "leaseRenew" && consensus.leadership.leads && consensus.isApplyHeldUp;
    if (!this.#clock.active && !isEarly) return { kind: "refused", reason: "notLeader" };
    try {
      return await new Promise((resolve, failed) => {
        consensus.confirm({
          confirmed: () => resolve(this.#respondToConfirmed(call)),
          failed,
          ...(call.kind === "leaseRenew" && {
            confirmedEarly: this.#renewEarly(call.ids, resolve),
          }),
        });
      });
    } catch {
      return { kind: "refused", reason: "noConfirmation" };
    }
  }

  stop(): void {
    this.#leader.stop();
    this.#failBatch(this.#batch, rpcError("stopped"));
    this.#batch = [];
  }

  /**
   * Runs synchronously with the confirmation, so leadership was held after the request arrived. A
   * renewal that the checkpoint would undo waits until its leases are dropped from it.
   */
  #respondToConfirmed(call: LeaseCall): PeerReply | Promise<PeerReply> {
    if (!this.#clock.active) return { kind: "refused", reason: "notLeader" };
    const { host, state } = this.#context;
    const now = host.now();
    if (call.kind === "leaseRemaining") {
      return {
        kind: "leaseRemaining",
        remainingMilliseconds: state.lessor.remaining(call.id, now),
      };
    }
    const { ttlSeconds, checkpointed } = this.#renewNow(call.ids);
    if (checkpointed.length === 0) return { kind: "leaseRenew", ttlSeconds };
    return this.#clock.checkpointer
      .drop(checkpointed)
      .then((isDropped) =>
        isDropped ? this.#respondToConfirmed(call) : { kind: "refused", reason: "notLeader" },
      );
  }

  /**
   * `checkpointed` are the renewed leases in a checkpoint. `isUncertain` is true if an entry `ahead`
   * may change the result.
   */
  #renewNow(
    ids: readonly bigint[],
    ahead?: UnappliedLeases,
  ): {
    ttlSeconds: number[];
    checkpointed: bigint[];
    isUncertain: boolean;
  } {
    const { host, state } = this.#context;
    const { lessor, readLeases, users } = state;
    const now = host.now();
    let isUncertain = false;
    const checkpointed: bigint[] = [];
    const renew = (id: bigint): number => {
      const isEnding = readLeases.isWanted(id) || ahead?.isBeingRevoked(id) === true;
      const isDropped = ahead?.drops(id) === true;
      const ttl = isEnding ? undefined : this.#clock.renew(id, now, isDropped);
      if (ahead?.starts(id) || (ttl !== undefined && ahead?.revokes(id))) isUncertain = true;
      if (ttl === undefined) return 0;
      if (!isDropped && this.#clock.checkpointer.covers(id)) checkpointed.push(id);
      else state.counts.renewals += 1;
      return ttl;
    };
    // With authentication on, groups are disabled, because each renewal is authorized by its ids.
    const isLease = (id: bigint): boolean => users.isEnabled || lessor.lookup(id) !== undefined;
    const ttlSeconds = this.#groups.renew(ids, now, { renew, isLease });
    return { ttlSeconds, checkpointed, isUncertain };
  }

  #sendBatch(): void {
    const batch = this.#batch;
    this.#batch = [];
    if (batch.length > 0) void this.#renewBatch(batch);
  }

  /** Never rejects: errors go to the waiting calls. */
  async #renewBatch(batch: readonly KeepAlive[]): Promise<void> {
    const header = this.#context.header();
    const ids = batch.flatMap((each) => separated(each.ids));
    const deadline = batch.reduce((latest, each) => Math.max(latest, each.deadline), 0);
    try {
      for (;;) {
        const reply = await this.#askLeader({ kind: "leaseRenew", ids }, deadline);
        if (reply?.kind === "leaseRenew" && reply.ttlSeconds.length === ids.length) {
          let start = 0;
          for (const each of batch) {
            const end = start + each.ids.length;
            each.resolve({ header, ttlSeconds: reply.ttlSeconds.slice(start, end) });
            start += separated(each.ids).length;
          }
          return;
        }
        await this.#leader.pause(deadline);
      }
    } catch (error) {
      this.#failBatch(batch, error as Error);
    }
  }

  /**
   * Serves the call locally on the leader, and otherwise forwards it. Resolves to undefined without
   * a response.
   */
  #askLeader(call: LeaseCall, deadline: number): Promise<PeerReply | undefined> {
    const { leads } = this.#context.consensus.leadership;
    return leads ? this.respond(call) : this.#leader.ask(call, deadline);
  }

  #failBatch(batch: readonly KeepAlive[], error: Error): void {
    for (const each of batch) each.reject(error);
  }

  /**
   * Returns an unused positive 63-bit id. For a grant with an idempotency key it is derived from
   * that key, so that a retry at any member gets the same id.
   */
  #newId(identity: WriteIdentity | undefined): bigint {
    if (identity === undefined) return freeLeaseId(this.#context);
    const hash = this.#context.host.sha256();
    hash.update(utf8(`lease ${hexOf(identity.client)} ${identity.sequence}`));
    return positiveId(hash.digest().subarray(0, 8)) | 1n;
  }
}

/** Requires an authenticated caller with this access to every key that is attached to the leases. */
function leasesNeed(ids: readonly bigint[], access: "read" | "write"): Need {
  return (context) => {
    if (context.author === undefined) return "userEmpty";
    // Each check visits the lease's keys, so an id that is repeated is checked once.
    for (const id of new Set(ids)) {
      const refusal = leaseRefusal(id, access, context);
      if (refusal !== undefined) return refusal;
    }
    return undefined;
  };
}
