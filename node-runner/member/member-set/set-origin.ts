/**
 * Determines the identity of a member of a set, as `discovery/origin.ts` does for others. A member
 * with data restarts, once `restart-rules.ts` allows it. One without data, or whose member was
 * removed, waits until the leader adds it as a new learner. If all members say that they are empty,
 * member 0 restores the backup, or else bootstraps a cluster of itself.
 */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { messageOf } from "../../../shared/base/message-of.ts";
import { doubledDelay } from "../../../shared/base/time/backoff.ts";
import type { PeerConfig, PeerMember } from "../../../shared/peer/peer.ts";
import { PEER_VERSION } from "../../../shared/wire/versions.ts";
import { SET_SIZE_MAX, memberUrl } from "../../config/member-set-config.ts";
import type { MemberSetConfig } from "../../config/member-set-config.ts";
import { DataDirectoryError } from "../../storage/data-dir/identity.ts";
import type { DirectoryIdentity } from "../../storage/data-dir/identity.ts";
import { bootstrapIdentity } from "../../storage/data-dir/cluster-identity.ts";
import type { ClusterIdentity } from "../../storage/data-dir/cluster-identity.ts";
import { sameUrls } from "../discovery/first-start-flags.ts";
import { throttle } from "../../system/logging/throttle.ts";
import {
  alliesOf,
  checkNoRival,
  findLeader,
  hasData,
  haveQuorum,
  isRemoved,
  riskOfSplit,
} from "./restart-rules.ts";
import type { Own, WithData } from "./restart-rules.ts";
import type { SetHost } from "./set-host.ts";
import { SetKeeper } from "./set-keeper.ts";
import type { KeeperParts } from "./set-keeper.ts";
import { describeReply } from "./set-protocol.ts";
import type { Reply, Running, Starting, Waiting } from "./set-protocol.ts";

const RETRY_MILLISECONDS = 500;

/** Members start seconds apart, so waiting becomes a warning only after this time. */
const PATIENCE_MILLISECONDS = 30_000;

/** If no member of its cluster runs, a member gives the silent ones this long to start listening. */
const COLD_START_MILLISECONDS = 5000;

/** A restore may read the whole backup before it fails, so the pause after one doubles up to this. */
const RESTORE_PAUSE_MILLISECONDS_MAX = 60_000;

type FirstMembers = Partial<Pick<PeerConfig, "bootstrapMembers" | "joinThrough">>;

export class SetOrigin {
  readonly #set: MemberSetConfig;
  readonly #host: SetHost;
  readonly #url: string;
  /** The newest protocol version that this member speaks. */
  readonly #version: number;
  /** The members that the leader listed when it added this one. */
  #joinThrough: readonly PeerMember[] | undefined;
  #standing: Waiting | Starting;
  #waitReason = "starting";
  #stopListening: (() => Promise<void>) | undefined;
  /** The highest ordinal that has responded with data. A scale-down doesn't make those data vanish. */
  #lastWithData = -1;
  /** The peer URL of another member that may force a new cluster. */
  #survivorUrl: string | undefined;
  #unheard: readonly string[] = [];
  #failedRestore:
    | { readonly error: unknown; readonly count: number; readonly until: number }
    | undefined;

  constructor(set: MemberSetConfig, host: SetHost, version: number = PEER_VERSION) {
    this.#version = version;
    this.#set = set;
    this.#host = host;
    this.#url = memberUrl(set, set.ordinal);
    this.#standing = { state: "empty", from: this.#url };
  }

  async identity(): Promise<DirectoryIdentity> {
    const { volume } = this.#host;
    try {
      for (;;) {
        const stored = volume.identity();
        const hasMember = stored !== undefined && !volume.wasRemoved();
        if (hasMember && (await this.#mayRestart(stored))) return stored;
        const state = stored === undefined && !volume.holdsRemovedData() ? "empty" : "removed";
        this.#standing = { state, from: this.#url };
        await this.#listen();
        const entered = await this.#waitFor(() => this.#enter(stored));
        // A restore takes long, so the others are asked again as at any restart.
        if (entered !== "restored") return entered;
      }
    } finally {
      await this.#close();
    }
  }

  /** For a member that has no member list yet, perhaps because it stopped during its first start. */
  async firstMembers({ memberId, token }: DirectoryIdentity): Promise<FirstMembers> {
    const own = token === undefined ? undefined : this.#bootstrap(token);
    if (own?.memberId === memberId) return { bootstrapMembers: own.members };
    try {
      this.#joinThrough ??= await this.#waitFor(async () => {
        const replies = await this.#survey(await this.#host.readSize());
        const leader = findLeader(replies);
        if (leader === undefined) throw new Error(describeOutage(replies));
        return membersIn(leader);
      });
    } finally {
      await this.#close();
    }
    return { joinThrough: this.#joinThrough };
  }

  /** Hands the member over to its keeper, once it runs. */
  keeper(parts: Omit<KeeperParts, "host" | "unheard">): SetKeeper {
    return new SetKeeper(this.#set, { ...parts, host: this.#host, unheard: this.#unheard });
  }

  /** Resolves to false if the member was removed while it was down. */
  async #mayRestart(stored: DirectoryIdentity): Promise<boolean> {
    const { volume } = this.#host;
    const { recoverFrom, restore } = this.#set;
    // The id is what an operator needs for a recovery, and without a quorum no command shows it.
    this.#host.report("info", "restarting as a member of the set", { member: stored.memberId });
    const ids = { cluster: stored.clusterId.toString(16), member: stored.memberId.toString(16) };
    const membership = await volume.membership();
    const isUnused = stored.restoredFrom !== undefined && !volume.hasRun();
    const own: Own = { ...ids, ...membership, dataDir: volume.path, isUnused };
    this.#checkOwnUrl(own);
    const { time, revision } = restore.moment;
    if (!isUnused && (time ?? revision ?? restore.timeline ?? restore.emptyAfter) !== undefined) {
      this.#host.report("warn", SPENT_FLAGS);
    }
    const recovers = recoverFrom === stored.memberId;
    this.#standing = { state: "starting", from: this.#url, ...ids, ...membership, recovers };
    const survivor = own.members.find(({ id }) => id === recoverFrom?.toString(16));
    if (!recovers) this.#survivorUrl = survivor?.peerUrls[0];
    const coldUntil = performance.now() + COLD_START_MILLISECONDS;
    return this.#waitFor(async () => {
      // A request that was sent too early can time out after the deadline.
      const isEarly = performance.now() < coldUntil;
      const replies = await this.#survey(await this.#sizeAtRestart(own));
      const silent = replies.filter(({ state }) => state === "silent");
      this.#unheard = silent.map(({ url }) => url);
      const allies = alliesOf(own, replies);
      const hasLeader = findLeader(allies) !== undefined;
      if (!hasLeader) checkNoRival(own, replies);
      if (isRemoved(own, replies)) return false;
      const isCold = !allies.some(({ state }) => state === "running");
      if (isCold && silent.length > 0 && isEarly) {
        throw new Error("the other members may still be starting");
      }
      if (recovers && (hasLeader || haveQuorum(own, allies))) {
        // The flag counts as used, so that it doesn't act when all members restart at once either.
        volume.noteForced();
        this.#host.report(
          "warn",
          "ignoring --member-set-recover-from: a quorum of members is running",
        );
      }
      // A recovery is the operator's word that the silent members are gone.
      const heard = recovers ? replies.filter(({ state }) => state !== "silent") : replies;
      const reason = hasLeader
        ? undefined
        : (this.#pendingRecovery(replies, allies) ?? riskOfSplit(own, heard));
      if (reason !== undefined) throw new Error(reason);
      return true;
    });
  }

  /** A member that has run restarts without Kubernetes too, and takes its own list for the set. */
  async #sizeAtRestart({ members, isUnused }: Own): Promise<number> {
    try {
      return await this.#host.readSize();
    } catch (error) {
      if (isUnused) throw error;
      this.#host.report("warn", messageOf(error));
      const urls = Array.from({ length: SET_SIZE_MAX }, (_, each) => memberUrl(this.#set, each));
      return (
        1 + urls.findLastIndex((url) => members.some((each) => sameUrls(each.peerUrls, [url])))
      );
    }
  }

  /** Returns the reason to wait for a survivor, whose recovery would leave this member behind. */
  #pendingRecovery(replies: readonly Reply[], allies: readonly WithData[]): string | undefined {
    if (this.#standing.state === "starting" && this.#standing.recovers) return undefined;
    const starting = allies.find((reply) => reply.state === "starting" && reply.recovers);
    this.#survivorUrl = starting?.url ?? this.#survivorUrl;
    const survivor = replies.find(({ url }) => sameUrls([url], [this.#survivorUrl ?? ""]));
    if (survivor === undefined || (survivor.state !== "silent" && starting === undefined)) {
      return undefined;
    }
    return (
      `--member-set-recover-from names a member that doesn't run yet (${describeReply(survivor)}). ` +
      "Start it, or restart this member without the flag"
    );
  }

  /**
   * Throws if the cluster knows this member at another URL. The first member of a rolling update then
   * fails, and the update stops while the others still have a quorum.
   */
  #checkOwnUrl({ members, member }: Own): void {
    const { peerUrls } = members.find(({ id }) => id === member) ?? {};
    if (peerUrls === undefined || sameUrls(peerUrls, [this.#url])) return;
    throw new DataDirectoryError(
      `--member-set-url and --name make this member ${this.#url}, but its data are those of ${peerUrls.join(",")}: ` +
        'restore the former flags, or move the member first with "quorate member update"',
    );
  }

  /** Makes one attempt to join, restore or bootstrap. Throws the reason to wait. */
  async #enter(removed: DirectoryIdentity | undefined): Promise<DirectoryIdentity | "restored"> {
    const host = this.#host;
    const { ordinal } = this.#set;
    const size = await host.readSize();
    if (ordinal >= size)
      throw new Error(`the set has ${size} members, so it needs no number ${ordinal}`);
    const replies = await this.#survey(size);
    const leader = findLeader(replies);
    if (leader === undefined) {
      const isNew = [this.#standing, ...replies].every(({ state }) => state === "empty");
      if (!isNew) throw new Error(describeOutage(replies, this.#standing));
      if (ordinal !== 0) throw new Error("all members are empty, and member 0 starts the cluster");
      return this.#found(size);
    }
    if (removed !== undefined && removed.clusterId.toString(16) !== leader.cluster) {
      throw new Error(
        `${host.volume.path} has data of another cluster than ${leader.url}: save or delete it, and restart`,
      );
    }
    const joined = await host.ask(leader.url, `join?ordinal=${ordinal}&version=${this.#version}`);
    if (joined.state !== "running")
      throw new Error(`the leader refuses for now: ${describeReply(joined)}`);
    host.volume.setDataAside();
    this.#joinThrough = membersIn(joined);
    this.#unheard = [];
    host.report("info", "joining the set as a learner", { member: joined.member });
    return { clusterId: BigInt(`0x${joined.cluster}`), memberId: BigInt(`0x${joined.member}`) };
  }

  async #found(size: number): Promise<DirectoryIdentity | "restored"> {
    // A random token gives each cluster its own id, so that old volumes are recognized.
    const token = randomUUID();
    const identity = this.#bootstrap(token);
    if (await this.#restore(identity)) return "restored";
    // The bucket may have been slow to respond, and a volume may have come back since.
    const replies = await this.#survey(size);
    if (replies.some(({ state }) => state !== "empty")) throw new Error(describeOutage(replies));
    this.#host.report("info", "bootstrapping a new cluster: all members of the set are empty");
    return { clusterId: identity.clusterId, memberId: identity.memberId, token };
  }

  async #restore(identity: ClusterIdentity): Promise<boolean> {
    const failed = this.#failedRestore;
    if (failed !== undefined && performance.now() < failed.until) throw failed.error;
    try {
      return await this.#host.restore(identity, (text) => {
        this.#waitReason = `restoring the backup: ${text}`;
      });
    } catch (cause) {
      const text = `all members are empty, and the backup isn't restored: ${messageOf(cause)}`;
      const error = new Error(text, { cause });
      const count = (failed?.count ?? 0) + 1;
      const pause = doubledDelay(count, {
        first: RETRY_MILLISECONDS,
        max: RESTORE_PAUSE_MILLISECONDS_MAX,
      });
      this.#failedRestore = { error, count, until: performance.now() + pause };
      throw error;
    }
  }

  #bootstrap(token: string): ClusterIdentity {
    const { name } = this.#host;
    return bootstrapIdentity({ name, token, initialCluster: new Map([[name, [this.#url]]]) });
  }

  /** Asks the other members of a set of this size, all with a lower ordinal, and all that had data. */
  #survey(size: number): Promise<Reply[]> {
    const { ordinal } = this.#set;
    const length = Math.max(size, ordinal, this.#lastWithData + 1);
    const others = Array.from({ length }, (_, each) => each).filter((each) => each !== ordinal);
    return Promise.all(others.map((each) => this.#ask(each)));
  }

  async #ask(ordinal: number): Promise<Reply> {
    const reply = await this.#host.ask(memberUrl(this.#set, ordinal));
    const holdsData = hasData(reply) || reply.state === "removed";
    // A member with data follows the size down: that is how an operator gives up on the others.
    if (holdsData && this.#standing.state !== "starting") {
      this.#lastWithData = Math.max(this.#lastWithData, ordinal);
    }
    return reply;
  }

  async #listen(): Promise<void> {
    const waiting = { standing: () => this.#standing, reason: () => this.#waitReason };
    this.#stopListening ??= await this.#host.listen(waiting);
  }

  async #close(): Promise<void> {
    await this.#stopListening?.();
    this.#stopListening = undefined;
  }

  /**
   * Repeats an attempt until it succeeds, or finds that the data directory can't be used. Only the
   * operator can end an outage, so there is no deadline.
   */
  async #waitFor<Result>(attempt: () => Promise<Result>): Promise<Result> {
    const isDue = throttle();
    const warnFrom = performance.now() + PATIENCE_MILLISECONDS;
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        if (error instanceof DataDirectoryError) throw error;
        const reason = messageOf(error);
        this.#waitReason = `waiting to join: ${reason}`;
        const level = performance.now() < warnFrom ? "info" : "warn";
        if (isDue(reason)) this.#host.report(level, "waiting to join the set", { reason });
      }
      await this.#listen();
      await sleep(RETRY_MILLISECONDS);
    }
  }
}

const SPENT_FLAGS =
  "this member has data, so --member-set-restore-at, --member-set-restore-timeline and --member-set-start-empty " +
  "do nothing: remove them, so that the set restores its newest state after a loss";

function membersIn({ members }: Running): PeerMember[] {
  return members.map((member) => ({ ...member, id: BigInt(`0x${member.id}`) }));
}

function describeOutage(replies: readonly Reply[], own?: Waiting | Starting): string {
  const found = replies.map(describeReply);
  if (own?.state === "removed") found.push("this one has a removed member's data");
  let advice = "To start without these data, empty every data directory";
  if (replies.some(({ state }) => state === "silent")) {
    advice = "A new cluster starts only when all members respond";
  }
  if (replies.some(({ state }) => state === "running")) {
    advice = "If most members have lost their data, set --member-set-recover-from to a running one";
  }
  return `no member has a quorum (${found.join("; ")}). ${advice}`;
}
