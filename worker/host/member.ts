/**
 * A member of a Node cluster that runs in a Durable Object, as a learner or a voter. It uses none
 * of the platform's classes.
 *
 * It learns its identity from the members that dial it. After `member add` they dial its peer URL,
 * with a hello that names the cluster and its id. It requests the member list on that link, and
 * takes the id if that member has its URL and has never run. An id that has run before, here or
 * elsewhere, is refused: it may have voted or acknowledged entries that are gone with its data.
 * Such a member must be removed and added again. A removed member stops, and keeps no data until it
 * is added again.
 */
import { LIMITS } from "../../shared/base/limits.ts";
import type { Schedule } from "../../shared/base/time/timers.ts";
import type { SocketLike } from "../../shared/transport/platform.ts";
import type { Host } from "../../shared/peer/host.ts";
import { CLOSE } from "../../shared/peer/member-links/frame-link.ts";
import { checkHello } from "../../shared/peer/member-links/hello-check.ts";
import type { HelloRefusal } from "../../shared/peer/member-links/hello-check.ts";
import { DataLostError } from "../../shared/peer/admission/admission.ts";
import { WaitingCalls } from "../../shared/peer/member-links/waiting-calls.ts";
import { MemberRemovedError } from "../../shared/peer/consensus/membership-keeper.ts";
import { startPeer } from "../../shared/peer/start-peer.ts";
import type { ToldMember } from "../../shared/wire/peer-call.ts";
import { type PeerHello } from "../../shared/wire/peer-codec.ts";
import { PEER_VERSION } from "../../shared/wire/versions.ts";
import { sameSecret } from "../auth/same-secret.ts";
import { createDurableHost } from "./durable-host.ts";
import type { BackupSettings } from "../../shared/peer/backup/settings.ts";
import { Fence } from "../sql/fence.ts";
import type { HostedMember } from "../settings/hosted-members.ts";
import { IdentityStore, type MemberIdentity } from "../sql/member-identity.ts";
import { MemberTransport } from "./peer-transport/member-transport.ts";
import { ObjectTimers } from "./object-timers.ts";
import type { MemberLimits } from "./member-limits.ts";
import { DURABLE_CONFIG, type ServedPeer } from "./peer-node.ts";
import { MemberSocket } from "./peer-transport/member-socket.ts";
import type { Sql } from "../sql/sql.ts";
import { memberStorageConfig } from "./storage-config.ts";
import type { StorageSettings } from "./storage-config.ts";
import { dropDamagedAfterRefill } from "../sql/set-aside.ts";

export interface DurableMemberOptions {
  /** It must reach the same objects as the Node members' `--backup-url`. */
  readonly backup?: BackupSettings | undefined;
  readonly sql: Sql;
  readonly member: HostedMember;
  /** The object's clock and timers. Without them the member has its own, which suffices on Node. */
  readonly timers?: ObjectTimers;
  /**
   * The peer URLs of the Worker's other members. They must be in other clusters, because objects
   * can't dial each other.
   */
  readonly otherUrls: readonly string[];
  /** The peer secret, or empty. */
  readonly secret: string;
  /** A second accepted secret, for rotation. */
  readonly secretAlso?: string | undefined;
  readonly tickMilliseconds: number;
  /** The limits of its own callers' requests; other members' entries may be larger. */
  readonly limits?: Partial<MemberLimits>;
  /** Only the quota applies here; the default one, if absent. */
  readonly storage?: StorageSettings | undefined;
  readonly report: Host["report"];
  /** Restarts the object. */
  readonly onFatal: (error: Error) => void;
}

/** How long the first member that dials has to respond with the member list. */
const MEMBER_LIST_MILLISECONDS = 5000;

const REMEDY = "remove it, and add it again";

interface Running extends ServedPeer {
  readonly transport: MemberTransport;
}

export class DurableMember {
  readonly #options: DurableMemberOptions;
  readonly #fence: Fence;
  readonly #identity: IdentityStore;
  readonly #timers: ObjectTimers;
  readonly #now = (): number => this.#timers.now();
  readonly #schedule: Schedule = (milliseconds, run) => this.#timers.after(milliseconds, run);
  #running: Running | undefined;
  /** Why the member is not running. */
  #reason: string;
  #handshakes = 0;
  #lastRefusal = "";

  constructor(options: DurableMemberOptions) {
    this.#options = options;
    this.#timers = options.timers ?? new ObjectTimers();
    this.#fence = new Fence(options.sql, options.onFatal);
    this.#identity = new IdentityStore(options.sql);
    const { name } = options.member;
    this.#reason = this.#identity.hasFormer
      ? `${name} was removed from its cluster, or has lost its data: member add makes it a new member`
      : `${name} belongs to no cluster yet: member add makes it a member`;
    const identity = this.#identity.current;
    if (identity !== undefined) this.#start(identity, []);
    else this.#identity.wipe();
  }

  /** Undefined if the member is not running. */
  get served(): ServedPeer | undefined {
    return this.#running;
  }

  /** Why the member is not running. */
  get reason(): string {
    return this.#reason;
  }

  /** The status for an operator, with ids as etcdctl prints them. */
  describe(): Readonly<Record<string, unknown>> {
    const { name, url } = this.#options.member;
    const running = this.#running;
    if (running === undefined) return { name, url, running: false, reason: this.#reason };
    const { role, leader, applied } = running.peer.raftStatus();
    return {
      name,
      url,
      running: true,
      cluster: running.clusterId.toString(16),
      member: running.memberId.toString(16),
      learner: running.peer.services.cluster.isLearner(),
      role,
      leader: leader === undefined ? undefined : BigInt(leader).toString(16),
      applied,
      links: running.transport.linkCount,
    };
  }

  /** Takes over an open socket that another member has dialled. */
  accept(socket: SocketLike): void {
    const beforeSend = (): void => this.#fence.pass();
    const link = new MemberSocket(socket, { beforeSend, timers: this.#timers });
    if (this.#handshakes >= LIMITS.peerHandshakesMax) {
      return link.close(CLOSE.done, "too many connections without a hello");
    }
    this.#handshakes += 1;
    const cancel = this.#schedule(LIMITS.peerIdleMillisecondsMax, () => {
      link.close(CLOSE.protocol, "no hello in time");
    });
    const greeted = (): void => {
      cancel();
      this.#handshakes -= 1;
    };
    link.onClose = greeted;
    link.onFrame = (frame) => {
      link.onClose = () => {};
      greeted();
      if (frame.kind === "hello") this.#greet(link, frame.hello);
      else link.close(CLOSE.protocol, "no hello");
    };
  }

  #greet(link: MemberSocket, hello: PeerHello): void {
    const { secret, secretAlso } = this.#options;
    const own = this.#running;
    const isAnother = own !== undefined && this.#mayBeAnother(own, hello);
    const identity = own === undefined || isAnother ? addressee(hello) : own;
    const refusal = checkHello(
      hello,
      { ...identity, incarnation: 0, secret, secretAlso },
      { removed: own?.transport.inbox.isRemoved(String(hello.from)) ?? false, sameSecret },
    );
    if (refusal !== undefined) return this.#refuse(link, hello, refusal);
    if (this.#identity.isFormer(hello.to)) {
      const reason = "the addressed member was removed here, or has lost its data";
      return this.#refuse(link, hello, { code: CLOSE.wrongMember, reason });
    }
    const isKnown = own !== undefined && !isAnother;
    if (!isKnown && hello.purpose !== "messages") {
      return link.close(CLOSE.protocol, "the member list is not known yet");
    }
    link.identify({ from: String(hello.from), to: String(hello.to) });
    link.send({ kind: "welcome", version: Math.min(PEER_VERSION, hello.version) });
    if (isKnown) own.transport.attach(link, hello);
    else this.#adopt(link, hello).catch((error: Error) => this.#options.onFatal(error));
  }

  /**
   * Whether it may have been removed while disconnected, and added again: the others dial a new id,
   * and none dials its current one.
   */
  #mayBeAnother(own: Running, hello: PeerHello): boolean {
    return (
      hello.cluster === own.clusterId && hello.to !== own.memberId && own.transport.linkCount === 0
    );
  }

  /** Takes the id that the hello addresses, unless the dialling member's list rules that out. */
  async #adopt(link: MemberSocket, hello: PeerHello): Promise<void> {
    const calls = new WaitingCalls(this.#schedule);
    link.onClose = () => calls.rejectAll("the connection was lost");
    // Raft messages are dropped until the reply arrives. Raft resends what still matters.
    link.onFrame = (frame) => {
      if (frame.kind === "reply") calls.receive(frame);
    };
    let told: readonly ToldMember[];
    try {
      const reply = await calls.call(link, { kind: "members" }, MEMBER_LIST_MILLISECONDS);
      if (reply.kind !== "members") throw new Error("the reply is not a member list");
      told = reply.members;
    } catch (error) {
      const reason = `the member list could not be fetched: ${String(error)}`;
      return this.#refuse(link, hello, { code: CLOSE.protocol, reason });
    }
    const identity = addressee(hello);
    const own = this.#running;
    if (own?.memberId === identity.memberId && own.clusterId === identity.clusterId) {
      // Another link has delivered the member list first.
      return own.transport.attach(link, hello);
    }
    const refusal =
      own !== undefined && !this.#mayBeAnother(own, hello)
        ? "addressed to another member"
        : this.#refusalOf(identity, told);
    if (refusal !== undefined) {
      return this.#refuse(link, hello, { code: CLOSE.wrongMember, reason: refusal });
    }
    if (own !== undefined) {
      this.#ended(new MemberRemovedError());
      return link.close(CLOSE.done, "this object's former member has to stop first");
    }
    if (this.#identity.hasData) {
      // The restart drops the data, so the next dial finds an empty object.
      return this.#options.onFatal(new Error("restarts without a former member's data"));
    }
    this.#identity.adopt(identity);
    this.#options.report("info", "joined the cluster", { ...identity });
    this.#start(identity, told)?.transport.attach(link, hello);
  }

  #refusalOf({ memberId }: MemberIdentity, told: readonly ToldMember[]): string | undefined {
    const { member, otherUrls } = this.#options;
    const { url } = member;
    const row = told.find(({ id }) => id === memberId);
    if (row === undefined) return "the cluster has no such member";
    const isHere = (each: string): boolean => originOf(each) === originOf(url);
    if (!row.peerUrls.some(isHere)) return `its peer URL is not ${url}`;
    if (row.name !== "") return `the member has run before, and its data are not here: ${REMEDY}`;
    const others = new Set(otherUrls.map(originOf));
    if (told.some(({ peerUrls }) => peerUrls.some((each) => others.has(originOf(each))))) {
      return "another member of the cluster is in a Durable Object, too: they can't dial each other";
    }
    const former = this.#running?.memberId;
    const isStill = former !== undefined && told.some(({ id }) => id === former);
    return isStill ? "this object's current member was not removed" : undefined;
  }

  #start(identity: MemberIdentity, told: readonly ToldMember[]): Running | undefined {
    const { member, sql, report, tickMilliseconds } = this.#options;
    const transport = new MemberTransport({ now: this.#now, schedule: this.#schedule });
    const host = createDurableHost({
      sql,
      fence: this.#fence,
      transport,
      timers: this.#timers,
      report,
      onFatal: (error) => this.#ended(error),
    });
    try {
      const peer = startPeer(host, {
        ...DURABLE_CONFIG,
        ...memberStorageConfig(this.#options.storage),
        ...identity,
        name: member.name,
        // etcd's clients would use gRPC, which a Worker can't serve.
        clientUrls: [],
        bootstrapMembers: [],
        joinThrough: told,
        backup: this.#options.backup,
        tickMilliseconds,
        ...this.#options.limits,
      });
      dropDamagedAfterRefill(sql, peer).catch(this.#options.onFatal);
      this.#running = { ...identity, peer, fence: this.#fence, transport };
    } catch (error) {
      this.#ended(error as Error);
    }
    return this.#running;
  }

  #ended(error: Error): void {
    const isLost = error instanceof DataLostError;
    if (!isLost && !(error instanceof MemberRemovedError)) return this.#options.onFatal(error);
    // Otherwise the next dial would restart it into the same error.
    this.#identity.retire();
    const { name } = this.#options.member;
    this.#reason = isLost
      ? `${name} has lost its data: ${REMEDY}`
      : `${name} was removed from its cluster: ${error.message}`;
    this.#options.report("warn", error.message);
    if (this.#running !== undefined) this.#stop(this.#running, error.message);
  }

  #stop(running: Running, reason: string): void {
    this.#running = undefined;
    running.transport.close(reason);
    void running.peer.stop();
  }

  #refuse(link: MemberSocket, hello: PeerHello, { code, reason, advice }: HelloRefusal): void {
    const { cluster, from, to } = hello;
    // A refused member redials several times a second, so repeats are not logged.
    if (reason !== this.#lastRefusal) {
      const fields = { cluster, from, to, ...(advice !== undefined && { advice }) };
      this.#options.report("warn", `refused a peer: ${reason}`, fields);
    }
    this.#lastRefusal = reason;
    link.close(code, reason);
  }
}

function originOf(url: string): string {
  return URL.canParse(url) ? new URL(url).origin : url;
}

function addressee({ cluster, to }: PeerHello): MemberIdentity {
  return { clusterId: cluster, memberId: to };
}
