/**
 * Keeps a running cluster's membership equal to its member set. The leader adds members that ask,
 * promotes them, and removes those beyond the set's size. It makes one change at a time, under the
 * strict reconfiguration check, and never touches a member whose peer URL is outside the set. Every
 * member keeps asking those that didn't respond at its start, and stops if they run another cluster.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { BackendReader } from "../../../shared/backend/backend.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { MemberRemovedError } from "../../../shared/peer/consensus/membership-keeper.ts";
import type { PeerTransport } from "../../../shared/peer/host.ts";
import type { Peer } from "../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type { CallContext, Member } from "../../../shared/peer/services.ts";
import { MemberTable } from "../../../shared/peer/state/member-table.ts";
import { SET_SIZE_MAX, memberUrl } from "../../config/member-set-config.ts";
import type { MemberSetConfig } from "../../config/member-set-config.ts";
import type { DirectoryIdentity } from "../../storage/data-dir/identity.ts";
import { sameUrls } from "../discovery/first-start-flags.ts";
import { throttle } from "../../system/logging/throttle.ts";
import { checkNoRival, hasData, isRemoved } from "./restart-rules.ts";
import type { SetHost } from "./set-host.ts";
import { membershipOf } from "./set-protocol.ts";
import type { Joiner, Running, SetHandlers } from "./set-protocol.ts";

const REVIEW_MILLISECONDS = 500;

/** How often a member that has not responded since this one started is asked again. */
const UNHEARD_MILLISECONDS = 2000;

/** How long a member is absent before the leader checks, at this interval, whether it is still wanted. */
const ABSENT_MILLISECONDS = 5000;

/** An absent learner is removed after this time, because it keeps other members from joining. */
const ABSENT_LEARNER_MILLISECONDS = 60_000;

/** How long a stopping member tries to leave. Kubernetes kills it after 30 seconds by default. */
const LEAVE_MILLISECONDS = 20_000;

/** A request between members times out after two seconds, so a read or change gets less. */
const CALL: CallContext = { ...OWN_CALL, timeoutMilliseconds: 1500 };

export interface KeeperParts {
  readonly host: SetHost;
  readonly identity: DirectoryIdentity;
  readonly peer: Pick<Peer, "services" | "raftStatus">;
  readonly transport: Pick<PeerTransport, "idleMilliseconds">;
  readonly backend: BackendReader;
  /** Whether this start removes all other members. */
  readonly forceNewCluster: boolean;
  /** The peer URLs of the members that didn't respond when this one started. */
  readonly unheard: readonly string[];
  /** Called if this member must stop. */
  readonly onFatal: (error: Error) => void;
}

export class SetKeeper implements SetHandlers {
  readonly #set: MemberSetConfig;
  readonly #parts: KeeperParts;
  readonly #timer: ReturnType<typeof setInterval>;
  readonly #isDue = throttle();
  /** The members that this start removes. They must hear of it even before that is applied. */
  readonly #forcedOut: readonly bigint[];
  /** Since when each member has been disconnected from this leader. */
  #absentSince = new Map<bigint, number>();
  #sizeReadAt = Number.NEGATIVE_INFINITY;
  #isReviewing = false;
  #isChanging = false;
  #hasRemovedData: boolean;
  #isStopped = false;

  constructor(set: MemberSetConfig, parts: KeeperParts) {
    this.#set = set;
    this.#parts = parts;
    const members = parts.forceNewCluster ? new MemberTable(parts.backend).members : [];
    this.#forcedOut = members.map(({ id }) => id).filter((id) => id !== parts.identity.memberId);
    this.#hasRemovedData = parts.host.volume.holdsRemovedData();
    this.#timer = setInterval(() => void this.#review(), REVIEW_MILLISECONDS).unref();
    for (const url of parts.unheard) void this.#keepAsking(url).catch(parts.onFatal);
    void this.#askWhileRefilling().catch(parts.onFatal);
  }

  async standing(): Promise<Running> {
    const confirmed = this.#leads
      ? await this.#members({ linearizable: true }).catch(() => undefined)
      : undefined;
    const standing = this.#describe(confirmed ?? (await this.#members()));
    return { ...standing, isCurrent: confirmed !== undefined, isUnderRepair: this.#isRefilling };
  }

  join(joiner: Joiner): Promise<Running> {
    return this.#change((members) => this.#add(joiner, members));
  }

  leave(id: bigint): Promise<Running> {
    return this.#change((members) => this.#release(id, members));
  }

  /** Called at shutdown, and when the member was removed. */
  stop(): void {
    this.#isStopped = true;
    clearInterval(this.#timer);
  }

  /**
   * If the set has shrunk below this member, resolves once it was removed, or after a timeout. It
   * keeps voting until then: its removal may need its vote. In any other shutdown it stays a member.
   */
  async leaveIfSurplus(): Promise<void> {
    if (this.#isStopped) return;
    const { host, identity } = this.#parts;
    const size = await host.readSize().catch((error: unknown) => {
      host.report("warn", `staying a member: ${messageOf(error)}`);
      return 0;
    });
    if (!isSurplus(this.#set.ordinal, size)) return;
    host.report("info", "leaving the cluster, because the set has shrunk", { size });
    const change = `leave?member=${identity.memberId.toString(16)}` as const;
    const deadline = performance.now() + LEAVE_MILLISECONDS;
    let reason = "there is no leader";
    while (!this.#isStopped && performance.now() < deadline) {
      const { leader } = this.#parts.peer.raftStatus();
      const members = await this.#members().catch(() => []);
      const url = members.find(({ id }) => String(id) === leader)?.peerUrls[0];
      const reply = url === undefined ? undefined : await host.ask(url, change);
      if (reply?.state === "silent") ({ reason } = reply);
      await sleep(REVIEW_MILLISECONDS);
    }
    if (this.#isStopped) return;
    const text =
      "could not leave the cluster: the leader will remove this member if a quorum remains. " +
      "Otherwise scale up again, and this member returns with its data";
    host.report("error", text, { reason });
  }

  get #isRefilling(): boolean {
    return this.#parts.peer.services.storage?.state.kind === "refilling";
  }

  get #leads(): boolean {
    return this.#parts.peer.raftStatus().role === "leader";
  }

  async #members({ linearizable } = { linearizable: false }): Promise<readonly Member[]> {
    return (await this.#parts.peer.services.cluster.memberList({ linearizable }, CALL)).members;
  }

  /**
   * A partition at the start can hide a set of one, or a recovery. This member would not have started
   * had it seen them, so it is the one to stop. Rejects with the reason.
   */
  async #keepAsking(url: string): Promise<void> {
    const { host } = this.#parts;
    for (;;) {
      await sleep(UNHEARD_MILLISECONDS, undefined, { ref: false });
      const members = await this.#members().catch(() => []);
      const isListed = members.some(({ peerUrls }) => sameUrls(peerUrls, [url]));
      if (this.#isStopped || (members.length > 0 && !isListed)) return;
      const reply = await host.ask(url);
      if (this.#isStopped) return;
      const own = { ...this.#describe(members), dataDir: host.volume.path, isUnused: false };
      if (reply.state === "running" && reply.isCurrent) checkNoRival(own, [reply]);
      if (isRemoved(own, [reply])) throw new MemberRemovedError();
      if (reply.state !== "silent" && !hasData(reply)) return;
      if (reply.state === "running" && !this.#isAbsent(BigInt(`0x${reply.member}`))) return;
    }
  }

  /** A member that refills never campaigns, so it hears of its removal only if it asks. Rejects then. */
  async #askWhileRefilling(): Promise<void> {
    const { host } = this.#parts;
    while (this.#isRefilling) {
      await sleep(UNHEARD_MILLISECONDS, undefined, { ref: false });
      const size = await host.readSize().catch(() => 0);
      const urls = Array.from({ length: size }, (_, ordinal) => memberUrl(this.#set, ordinal));
      const replies = await Promise.all(urls.map((url) => host.ask(url)));
      if (this.#isStopped) return;
      const own = { ...this.#describe([]), dataDir: host.volume.path, isUnused: false };
      if (isRemoved(own, replies)) throw new MemberRemovedError();
    }
  }

  #describe(members: readonly Member[], member = this.#parts.identity.memberId): Running {
    const removed = new Set([...new MemberTable(this.#parts.backend).removed, ...this.#forcedOut]);
    return {
      state: "running",
      from: memberUrl(this.#set, this.#set.ordinal),
      cluster: this.#parts.identity.clusterId.toString(16),
      member: member.toString(16),
      isCurrent: true,
      ...membershipOf({ members, removed: [...removed] }),
    };
  }

  /** Runs a change on the confirmed member list. It is refused, not queued, so it can't run late. */
  async #change<Result>(run: (members: readonly Member[]) => Promise<Result>): Promise<Result> {
    if (!this.#leads) throw new Error("this member is not the leader");
    if (this.#isChanging) throw new Error("another membership change is in flight");
    this.#isChanging = true;
    try {
      return await run(await this.#members({ linearizable: true }));
    } finally {
      this.#isChanging = false;
    }
  }

  async #add({ ordinal, version }: Joiner, members: readonly Member[]): Promise<Running> {
    const { peer, host, backend } = this.#parts;
    const needed = new MemberTable(backend).version;
    if (version < needed) {
      throw new Error(
        `the cluster's version is ${needed}, and this member speaks ${version}: start it with the release that the others run`,
      );
    }
    const former = members.find((member) => this.#ordinal(member) === ordinal);
    if (former !== undefined) {
      if (!this.#isAbsent(former.id)) {
        throw new Error(`member ${former.id.toString(16)} is still connected under this number`);
      }
      await this.#remove(former, "it came back without its data");
    }
    const peerUrls = [memberUrl(this.#set, ordinal)];
    const added = await peer.services.cluster.memberAdd({ peerUrls, isLearner: true }, CALL);
    host.report("info", "added a member of the set as a learner", {
      ordinal,
      member: added.member.id,
    });
    return this.#describe(added.members, added.member.id);
  }

  async #release(id: bigint, members: readonly Member[]): Promise<Running> {
    const leaving = members.find((member) => member.id === id);
    if (leaving !== undefined) {
      if (this.#ordinal(leaving) === undefined) throw new Error("the member is not in the set");
      await this.#remove(leaving, "the set has shrunk");
    }
    return this.#describe(members.filter((member) => member !== leaving));
  }

  async #remove({ id, name }: Member, reason: string): Promise<void> {
    await this.#parts.peer.services.cluster.memberRemove(id, CALL);
    this.#parts.host.report("info", "removed a member of the set", { member: id, name, reason });
  }

  async #review(): Promise<void> {
    if (this.#isReviewing) return;
    this.#isReviewing = true;
    try {
      const members = await this.#members();
      const { identity, host } = this.#parts;
      const isVoter = members.some(({ id, isLearner }) => id === identity.memberId && !isLearner);
      if (this.#hasRemovedData && isVoter) {
        await host.volume.deleteRemovedData();
        this.#hasRemovedData = false;
      }
      const inSet = members.filter((member) => this.#ordinal(member) !== undefined);
      this.#noteAbsent(this.#leads ? inSet : []);
      if (!this.#leads || this.#isChanging) return;
      // A learner that never catches up must not hold up removals.
      await this.#promote(inSet).catch((error: unknown) => this.#reportDelay(error));
      await this.#removeAbsent(inSet);
    } catch (error) {
      this.#reportDelay(error);
    } finally {
      this.#isReviewing = false;
    }
  }

  #reportDelay(error: unknown): void {
    const reason = messageOf(error);
    if (this.#isStopped || !this.#isDue(reason)) return;
    this.#parts.host.report("info", "a change of the member set has to wait", { reason });
  }

  /** A learner has a name once it has applied the snapshot. The promotion checks its log. */
  async #promote(members: readonly Member[]): Promise<void> {
    const learner = members.find(
      ({ id, name, isLearner }) => isLearner && name !== "" && !this.#absentSince.has(id),
    );
    if (learner === undefined) return;
    const { peer, host } = this.#parts;
    await this.#change(() => peer.services.cluster.memberPromote(learner.id, CALL));
    host.report("info", "promoted a member of the set", { member: learner.id });
  }

  /** Removes a member that is gone without leaving, as when its machine failed before a scale-down. */
  async #removeAbsent(members: readonly Member[]): Promise<void> {
    const now = performance.now();
    const absentFor = ({ id }: Member): number => now - (this.#absentSince.get(id) ?? now);
    const stuck = members.find(
      (member) => member.isLearner && absentFor(member) > ABSENT_LEARNER_MILLISECONDS,
    );
    if (stuck !== undefined) return this.#change(() => this.#remove(stuck, "an absent learner"));
    const absent = members.filter((member) => absentFor(member) > ABSENT_MILLISECONDS);
    if (absent.length === 0 || now - this.#sizeReadAt < ABSENT_MILLISECONDS) return;
    this.#sizeReadAt = now;
    const size = await this.#parts.host.readSize();
    for (const member of absent.filter((each) => isSurplus(this.#ordinal(each) ?? 0, size))) {
      await this.#change(() => this.#remove(member, "the set has shrunk"));
    }
  }

  #noteAbsent(members: readonly Member[]): void {
    const now = performance.now();
    const absent = members.filter(({ id }) => this.#isAbsent(id));
    this.#absentSince = new Map(absent.map(({ id }) => [id, this.#absentSince.get(id) ?? now]));
  }

  #isAbsent(id: bigint): boolean {
    const { identity, transport } = this.#parts;
    return id !== identity.memberId && transport.idleMilliseconds(String(id)) === undefined;
  }

  /** Returns undefined for a member outside the set. */
  #ordinal({ peerUrls }: Member): number | undefined {
    const ordinals = Array.from({ length: SET_SIZE_MAX }, (_, each) => each);
    return ordinals.find((each) => sameUrls(peerUrls, [memberUrl(this.#set, each)]));
  }
}

/** A size of 0 stops a cluster and keeps its members. */
function isSurplus(ordinal: number, size: number): boolean {
  return size > 0 && ordinal >= size;
}
