/**
 * The Maintenance service of one member: status, alarms, hashes, snapshots, defragmentation, upgrades and
 * leadership transfer.
 */
import { errorText, RpcError, rpcError } from "../../../api/errors.ts";
import { BackendError } from "../../../backend/backend.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { LIMITS } from "../../../base/limits.ts";
import { findDamage } from "../../../base/storage-damage.ts";
import type { Cursor, HashResult } from "../../../mvcc/store.ts";
import { openTableHash } from "../../../mvcc/table-hash.ts";
import { etcdDatabaseOf } from "../../backup/etcd-database.ts";
import { pauseOn } from "../../host.ts";
import { observed } from "../../observer.ts";
import { PEER_VERSION } from "../../../wire/versions.ts";
import { encodeSalvage, salvageOf } from "../../backup/salvage-stream.ts";
import type { VersionKeeper } from "../../consensus/version-keeper.ts";
import type {
  AlarmChange,
  CallContext,
  Header,
  MaintenanceService,
  PeerStatus,
  SnapshotPart,
} from "../../services.ts";
import { sleepTraits } from "../../sleep-traits.ts";
import { TERM_KEY } from "../../state/member-table.ts";
import type { CompactionHashes } from "./compaction-hashes.ts";
import type { ServiceContext } from "../context.ts";
import { headerOnly } from "../context.ts";
import type { Quota } from "../kv/quota.ts";
import { runCursor } from "../kv/range-reader.ts";
import type { LeaseClock } from "../lease/lease-clock.ts";
import { whenWhole } from "../../whole-state.ts";
import { describeStorage } from "../../repair/storage-state.ts";
import { boundedPin } from "./bounded-pin.ts";
import { purgeRound } from "./purge-round.ts";
import type { Purge } from "./purge.ts";
import type { PurgeProgress, PurgeRequest } from "../../services.ts";
import { checkDowngrade } from "./downgrade.ts";

/** How long Status waits for a woken store to elect a leader before it reports that there is none. */
const WAKE_MILLISECONDS = 1000;

interface MaintenanceParts {
  readonly quota: Quota;
  readonly hashes: CompactionHashes;
  readonly clock: LeaseClock;
  readonly versions: VersionKeeper;
  readonly purge: Purge;
}

export class MemberMaintenance implements MaintenanceService {
  readonly #context: ServiceContext;
  readonly #quota: Quota;
  readonly #hashes: CompactionHashes;
  readonly #clock: LeaseClock;
  readonly #versions: VersionKeeper;
  readonly #purge: Purge;
  /** How many snapshots are being streamed. */
  #saves = 0;

  constructor(
    context: ServiceContext,
    { quota, hashes, clock, versions, purge }: MaintenanceParts,
  ) {
    this.#context = context;
    this.#quota = quota;
    this.#hashes = hashes;
    this.#clock = clock;
    this.#versions = versions;
    this.#purge = purge;
  }

  async status(call: CallContext): Promise<PeerStatus> {
    const context = this.#context;
    await context.admit(call, "user");
    if (
      sleepTraits(context.host).electsOnDemand &&
      context.consensus.leadership.leader === undefined
    ) {
      await this.#findLeader(call);
    }
    const { state, consensus } = context;
    const raft = consensus.raft.status();
    const sizes = state.backend.sizes();
    const { alarms } = state.members;
    const errors = raft.leader === undefined ? [errorText("noLeader")] : [];
    for (const { member, alarm } of alarms) {
      errors.push(`memberID:${member} alarm:${alarm.toUpperCase()}`);
    }
    const storageProblem = describeStorage(context.storage.state) ?? context.stall.problem;
    if (storageProblem !== undefined) errors.push(storageProblem);
    return {
      header: context.header(),
      leader: BigInt(raft.leader ?? "0"),
      raftIndex: raft.commit,
      raftTerm: consensus.leadership.term,
      raftAppliedIndex: state.appliedIndex,
      dbSize: sizes.totalBytes,
      dbSizeInUse: sizes.inUseBytes,
      dbSizeQuota: this.#quota.limitBytes,
      isLearner: context.isLearner,
      errors,
      timeMilliseconds: context.host.wallClock(),
      alarms,
    };
  }

  /** A sleeping member may know no leader although the store is healthy. A read makes it find one. */
  #findLeader({ timeoutMilliseconds = Infinity }: CallContext): Promise<void> {
    const milliseconds = Math.min(WAKE_MILLISECONDS, timeoutMilliseconds / 2);
    return new Promise((resolve) => {
      if (milliseconds === 0) return resolve();
      const done = (): void => resolve();
      this.#context.consensus.confirm({ confirmed: done, failed: done }, milliseconds);
    });
  }

  async alarm(
    { action, member, alarm }: AlarmChange,
    call: CallContext,
  ): Promise<{ header: Header; alarms: PeerStatus["alarms"] }> {
    const context = this.#context;
    const { members } = context.state;
    const isChange = action !== "get";
    if (!isChange || alarm === "none") {
      return context.atReadPoint({ serializable: false }, call, isChange ? "root" : "user", () => ({
        header: context.header(),
        alarms: isChange
          ? []
          : members.alarms.filter((each) => alarm === "none" || each.alarm === alarm),
      }));
    }
    const touched =
      action === "activate" ||
      members.alarms.some((each) => each.alarm === alarm && each.member === member);
    const command = { kind: "alarm", action, member, alarm } as const;
    const { header } = await context.write(command, call, headerOnly);
    return { header, alarms: touched ? [{ member, alarm }] : [] };
  }

  /** Resolves once this member sees the target as the leader, and has sent it the leases' deadlines. */
  async moveLeader(target: bigint, call: CallContext): Promise<void> {
    const { consensus, config, host, state } = this.#context;
    await this.#context.admit(call, "root");
    if (!consensus.leadership.leads) throw rpcError("notLeader");
    const member = state.members.member(target);
    if (member === undefined || member.isLearner) throw rpcError("badLeaderTransferee");
    const limit = consensus.requestMilliseconds;
    const deadline = host.now() + Math.min(limit, call.timeoutMilliseconds ?? limit);
    const transferee = String(target);
    consensus.with((raft) => raft.transferLeader(transferee));
    while (consensus.leadership.leader !== transferee) {
      if (host.now() >= deadline) throw rpcError("leaderTransferTimeout");
      await pauseOn(host, config.tickMilliseconds);
    }
    await this.#clock.handover.sent;
  }

  async hashKv(revision: number, call: CallContext): Promise<{ header: Header } & HashResult> {
    const context = this.#context;
    context.checkLeader(call);
    await context.admit(call, "root");
    const kept = await this.#hashes.at(revision);
    if (kept !== undefined) return { header: context.header(), ...kept };
    const cursor = context.state.store.openHash(revision);
    if ("code" in cursor) throw rpcError(cursor.code);
    const result = await this.#hashed("hashKv", cursor);
    this.#hashes.answered(result);
    return { header: context.header(), ...result };
  }

  async hash(call: CallContext): Promise<{ header: Header; hash: number }> {
    const context = this.#context;
    await context.admit(call, "root");
    const { state } = context;
    const view = await whenWhole(state, () => state.backend.pin());
    // The term is excluded, as in etcd, so that the hash doesn't depend on elections.
    const cursor = openTableHash(view, { table: "meta", key: TERM_KEY });
    const hash = await this.#hashed("hash", cursor);
    return { header: context.header(), hash };
  }

  #hashed<T>(work: "hash" | "hashKv", cursor: Cursor<T>): Promise<T> {
    const { host, state, turns } = this.#context;
    const ended = host.observer?.began(work);
    return observed(ended, Promise.resolve(runCursor(cursor, state, turns)));
  }

  async defragment(call: CallContext): Promise<void> {
    await this.#context.admit(call, "root");
    const { state, host } = this.#context;
    host.report("info", "defragmentation begins", { ...state.backend.sizes() });
    try {
      await observed(host.observer?.began("defragmentation"), state.backend.defragment());
    } catch (cause) {
      if (!(cause instanceof BackendError) || findDamage(cause) !== undefined) throw cause;
      throw new RpcError("unknown", cause.message, { code: "internal", cause });
    }
    host.report("info", "defragmentation is done", { ...state.backend.sizes() });
  }

  /** Streams the state as of the first read. Fails while too many snapshots are being streamed. */
  async *snapshot(call: CallContext): AsyncGenerator<SnapshotPart, void, undefined> {
    await this.#context.admit(call, "root");
    const { state, host, turns, config } = this.#context;
    const view = await whenWhole(state, () => {
      this.#beginSave();
      if (config.upkeep?.abortsSlowDownloads !== true) return state.backend.pin();
      return boundedPin(host, state.backend, this.#quota.limitBytes);
    });
    const ended = host.observer?.began("save");
    let saved = false;
    try {
      const sizing = etcdDatabaseOf(view);
      let sized = sizing.next();
      for (; sized.done !== true; sized = sizing.next()) await turns.next();
      let remainingBytes = sized.value.length;
      const hasher = host.sha256();
      for (const pieces of sized.value.steps) {
        for (const bytes of pieces.flatMap(partsOf)) {
          hasher.update(bytes);
          remainingBytes -= bytes.length;
          yield { bytes, remainingBytes };
        }
        await turns.next();
      }
      saved = true;
      yield { bytes: hasher.digest(), remainingBytes };
    } finally {
      this.#saves -= 1;
      ended?.(saved);
      view.release();
    }
  }

  /** It doesn't wait for a partly applied entry, which damage may keep from finishing. */
  async *salvage(call: CallContext): AsyncGenerator<Bytes, void, undefined> {
    await this.#context.admit(call, "root");
    const { state, host, turns } = this.#context;
    this.#beginSave();
    try {
      for (const items of salvageOf(state.backend, host.log)) {
        yield encodeSalvage(items);
        await turns.next();
      }
    } finally {
      this.#saves -= 1;
    }
  }

  #beginSave(): void {
    if (this.#saves >= LIMITS.snapshotSavesMax) {
      const text = `${this.#saves} snapshots are being saved at this member: try again later, or use another member`;
      throw new RpcError("resourceExhausted", text, { code: "limitExceeded" });
    }
    this.#saves += 1;
  }

  async finalizeUpgrade(call: CallContext): Promise<{ header: Header; version: number }> {
    const context = this.#context;
    await context.atReadPoint({ serializable: false }, call, "root", () => undefined);
    const version = context.config.version ?? PEER_VERSION;
    if (await this.#versions.raise(version)) return { header: context.header(), version };
    throw new RpcError(
      "failedPrecondition",
      'the upgrade is not finalized, because a member is down or runs an older release: "quorate doctor" names it',
      { code: "notCapable" },
    );
  }

  async purge(request: PurgeRequest, call: CallContext): Promise<PurgeProgress> {
    await this.#context.atReadPoint({ serializable: false }, call, "root", () => undefined);
    return purgeRound(this.#context, this.#purge, request);
  }

  async downgrade(
    { action, version }: Parameters<MaintenanceService["downgrade"]>[0],
    call: CallContext,
  ): Promise<{ header: Header; version: string }> {
    return this.#context.atReadPoint({ serializable: false }, call, "root", () => ({
      header: this.#context.header(),
      version: checkDowngrade({ action, version }, this.#context.state.members.version),
    }));
  }
}

/** Splits bytes into parts, because clients limit the size of a message. */
function partsOf(bytes: Bytes): readonly Bytes[] {
  const length = LIMITS.snapshotChunkBytes;
  const count = Math.ceil(bytes.length / length);
  return Array.from({ length: count }, (_, part) =>
    bytes.subarray(part * length, (part + 1) * length),
  );
}
