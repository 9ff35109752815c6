/**
 * Applies membership changes outside Raft: it updates the transport's members, and shuts a removed
 * member down.
 *
 * A removed member stays connected a little longer, since a removed leader must finish its work
 * (`raft/retirement.ts`), and a removed follower may yet learn of its removal. After that the
 * transport rejects it, which tells it what it missed.
 *
 * A removed member keeps its data and its vote, also across restarts, until a remaining voter has
 * recorded the removal. The others may have the entry without knowing that it is committed, and
 * would then ask for this member's vote forever.
 */
import type { NodeId } from "../../raft/types.ts";
import type { Consensus } from "./consensus.ts";
import type { Duty } from "../duty.ts";
import type { Host, PeerAddress } from "../host.ts";
import { electionMillisecondsOf } from "../peer.ts";
import type { PeerConfig } from "../peer.ts";
import type { StateMachine } from "../state/state-machine.ts";

/** This member was removed from its cluster: a clean and permanent shutdown. */
export class MemberRemovedError extends Error {
  override readonly name = "MemberRemovedError";

  constructor() {
    super("the member has been permanently removed from the cluster");
  }
}

export interface MembershipKeeperParts {
  readonly host: Host;
  readonly config: PeerConfig;
  readonly state: StateMachine;
  readonly consensus: Consensus;
}

interface Leaving {
  readonly address: PeerAddress;
  readonly until: number;
}

/** Ticks between applying its own removal and shutting down, in which its last responses leave. */
const FAREWELL_TICKS = 2;
/** Election timeouts after which a removed member may sleep until its alarm or a message wakes it. */
const FAREWELL_ELECTIONS = 5;

export class MembershipKeeper implements Duty {
  readonly #parts: MembershipKeeperParts;
  readonly #self: NodeId;
  #peers: readonly PeerAddress[] = [];
  #leaving = new Map<NodeId, Leaving>();
  #removedAt: number | undefined;
  #ended = false;

  constructor(parts: MembershipKeeperParts) {
    this.#parts = parts;
    this.#self = String(parts.config.memberId);
  }

  /** Connects to the members or, when joining, to those that it was configured with. */
  start(): void {
    this.#peers = this.#addresses();
    this.#tellTransport();
    this.#noteOwnRemoval();
    this.#leadIfAlone();
  }

  stateReplaced(): void {
    this.changed();
  }

  /** Called when an entry has changed the membership. */
  changed(): void {
    const { host, config } = this.#parts;
    const until = host.now() + electionMillisecondsOf(config);
    const peers = this.#addresses();
    for (const address of this.#peers) {
      if (peers.some(({ id }) => id === address.id)) continue;
      this.#leaving.set(address.id, { address, until });
    }
    for (const { id } of peers) this.#leaving.delete(id);
    this.#peers = peers;
    this.#tellTransport();
    this.#noteOwnRemoval();
  }

  ticked(now: number): void {
    const { isSyncingMembership } = this.#parts.consensus.raft;
    const gone = [...this.#leaving].filter(([, { until }]) => until <= now && !isSyncingMembership);
    for (const [id] of gone) this.#leaving.delete(id);
    if (gone.length > 0) this.#tellTransport();
    this.#leadIfAlone();
    if (this.#removedAt !== undefined) this.#endWhenDone(now - this.#removedAt);
  }

  /** True while a removal still needs ticks. */
  get isBusy(): boolean {
    if (this.#leaving.size > 0) return true;
    if (this.#removedAt === undefined) return false;
    const { host, config } = this.#parts;
    return host.now() - this.#removedAt < FAREWELL_ELECTIONS * electionMillisecondsOf(config);
  }

  /** Returns whether the transport must reject this member as removed. */
  isRemoved(id: NodeId): boolean {
    return this.#parts.state.members.isRemoved(BigInt(id)) && !this.#leaving.has(id);
  }

  /** Called whenever another member has rejected this one as removed. */
  removedBy(by: NodeId): void {
    if (this.#mayStillBeNeeded(by)) return;
    this.#parts.host.report("warn", "another member says that this one was removed", {
      peer: BigInt(by).toString(16),
    });
    this.#end();
  }

  /**
   * Only a voter passes the commit index on in an election, so a learner's or another removed
   * member's rejection releases no member that has the removal among its committed entries.
   */
  #mayStillBeNeeded(rejectedBy: NodeId): boolean {
    const { commit, applied, membership } = this.#parts.consensus.raft.status();
    const isVoter = membership.voters.includes(rejectedBy);
    // A halted member will never apply its removal, and without a database it knows no voters.
    if (this.#parts.consensus.isHalted) return !isVoter && membership.voters.length > 0;
    return applied < commit || (this.#removedAt !== undefined && !isVoter);
  }

  #noteOwnRemoval(): void {
    const { host, state, config } = this.#parts;
    if (this.#removedAt !== undefined || !state.members.isRemoved(config.memberId)) return;
    this.#removedAt = host.now();
    host.report("info", "this member was removed, and stops once the others have recorded that");
  }

  #addresses(): readonly PeerAddress[] {
    const { state, config } = this.#parts;
    const { members } = state.members;
    const known = members.length > 0 ? members : config.joinThrough;
    return known
      .map(({ id, peerUrls }) => {
        // Other members publish client URLs along with their names.
        const { name = "", clientUrls = [] } = state.members.member(id) ?? {};
        return { id: String(id), peerUrls, isSilent: name !== "" && clientUrls.length === 0 };
      })
      .filter(({ id }) => id !== this.#self);
  }

  #tellTransport(): void {
    const { host, state, config } = this.#parts;
    const leaving = [...this.#leaving.values()].map(({ address }) => address);
    const own = state.members.member(config.memberId)?.peerUrls;
    const isAlone = own !== undefined && this.#peers.length + leaving.length === 0;
    // A backup reads the log as another member would, also after a restart.
    host.log.setAlone?.(isAlone && config.backup === undefined);
    host.transport.setPeers([...this.#peers, ...leaving], own);
  }

  /**
   * A sole voter campaigns at once. A candidate waits until its own vote is durable, though, since
   * each new campaign needs another vote.
   */
  #leadIfAlone(): void {
    const { consensus, state } = this.#parts;
    if (consensus.leadership.leader !== undefined) return;
    if (consensus.raft.status().role === "candidate") return;
    const { voters, votersOutgoing } = state.members.membership;
    if (voters.length === 1 && voters[0] === this.#self && votersOutgoing.length === 0) {
      consensus.with((raft) => raft.campaign());
    }
  }

  /**
   * A removed member stays until the others have a leader, or have taken over from it. If they are
   * away, it waits and tells them that its removal is committed. Once they know, they reject its
   * connections.
   */
  #endWhenDone(sinceMilliseconds: number): void {
    const { consensus, config } = this.#parts;
    const { role, leader, hasRetired } = consensus.raft.status();
    if (role === "leader") return;
    if (!hasRetired && leader === undefined) return consensus.with((raft) => raft.tellCommit());
    if (sinceMilliseconds >= FAREWELL_TICKS * config.tickMilliseconds) this.#end();
  }

  #end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#parts.consensus.stop();
    this.#parts.host.fatal(new MemberRemovedError());
  }
}
