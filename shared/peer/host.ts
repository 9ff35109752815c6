/**
 * Everything that a member's core needs from its runtime: storage, transport, time and randomness.
 * A host is a Node process (`node-runner`), a Durable Object (`worker`) or the simulator
 * (`test/sim`).
 */
import type { Backend } from "../backend/backend.ts";
import type { Bytes } from "../base/bytes.ts";
import type { LogStore } from "../raft/log-store.ts";
import type { Message, NodeId, SnapshotMark } from "../raft/types.ts";
import type { PeerCall, PeerReply } from "../wire/peer-call.ts";
import type { RecordStore } from "./admission/disk-record.ts";
import type { Auditor } from "./auditor.ts";
import type { PeerObserver } from "./observer.ts";
import type { TokenStore } from "./service/auth/token-store.ts";

export interface Host {
  readonly log: LogStore;
  readonly backend: Backend;
  /**
   * A small record that identifies the disk of the log and the backend. It must be lost if and only
   * if they are.
   */
  readonly record: RecordStore;
  readonly transport: PeerTransport;
  /** Absent if no metrics are collected. */
  readonly observer?: PeerObserver | undefined;
  /** Absent if there is no audit log. */
  readonly auditor?: Auditor | undefined;
  /** Without it, simple tokens don't survive a restart. */
  readonly tokens?: TokenStore | undefined;
  /** Present if the member may stop ticking while it is idle. All members of a cluster must agree. */
  readonly sleep?: SleepHost | undefined;

  /** A monotonic clock in milliseconds, with an arbitrary origin. */
  now(): number;
  /**
   * Milliseconds since 1970, for timestamps, ids of new members, alarms, and expiries that must
   * survive a restart. It never orders anything.
   */
  wallClock(): number;
  /** Runs `callback` once after at least `milliseconds`; returns a function that cancels it. */
  schedule(milliseconds: number, callback: () => void): () => void;
  /**
   * Runs `callback` after the input received so far, before waiting for more. This delimits
   * batches.
   */
  defer(callback: () => void): void;
  /**
   * Runs `callback` at the end of the current event. A host offers it if every `defer` costs an
   * event of its own. The member then uses it where waiting would not enlarge a batch.
   */
  readonly endOfEvent?: ((callback: () => void) => void) | undefined;
  /**
   * Returns for how many milliseconds the latest write has held back all messages. A host that sleeps offers
   * it if its log reports writes as durable at once, and delays the messages instead. It is called once a tick.
   */
  readonly outputDelay?: ((now: number) => number) | undefined;
  /** Whether a flush blocks the event loop, as in self-hosted workerd. The first call may take milliseconds. */
  readonly flushesOnLoop?: (() => boolean) | undefined;
  /** Unpredictable bytes, for ids and seeds. */
  randomBytes(count: number): Bytes;
  sha256(): Hasher;
  readonly passwords: PasswordHasher;
  report(level: LogLevel, message: string, fields?: Readonly<Record<string, unknown>>): void;
  /**
   * Stops the member for good: at once after a broken invariant or a storage fault, gracefully
   * after its removal from the cluster (`MemberRemovedError`).
   */
  fatal(error: Error): void;
}

/**
 * What a member needs to sleep. While it sleeps it holds no timer, and the host may discard it. The
 * host starts it again for any request or message, and calls `Peer.wake` when the alarm fires.
 */
export interface SleepHost {
  /** Replaces the alarm, in wall-clock milliseconds. It survives a restart, and may fire late. */
  setAlarm(time: number | undefined): void;
  /** How often in a row the member fell asleep with unfinished work. It survives a restart. */
  failures: number;
  /** Called in the last event before the member sleeps. */
  fellAsleep(): void;
}

/** Resolves after at least `milliseconds`. */
export function pauseOn(host: Pick<Host, "schedule">, milliseconds: number): Promise<void> {
  return new Promise((resolve) => {
    host.schedule(milliseconds, resolve);
  });
}

export interface Hasher {
  update(bytes: Bytes): void;
  digest(): Bytes;
}

/**
 * Hashes passwords with bcrypt, as etcd does. Both calls are slow; a host with threads runs them
 * off the event loop.
 */
export interface PasswordHasher {
  /** `cost`: the binary logarithm of the rounds, 4 to 31. */
  hash(password: string, cost: number): Promise<string>;
  matches(password: string, hash: string): Promise<boolean>;
}

export type LogLevel = "debug" | "info" | "warn" | "error";

/** Where a member can be reached, as the membership says. */
export interface PeerAddress {
  readonly id: NodeId;
  readonly peerUrls: readonly string[];
  /** True for a member in a Durable Object, which never dials. */
  readonly isSilent?: boolean;
}

/**
 * The transport to the other members. `send` never blocks and may drop messages, since Raft
 * retries. It must never duplicate a proposal, which would be applied twice. Messages to one member
 * stay in order. Each member sends on connections that it dialled, so one direction can fail alone;
 * to a member that it can't dial, it sends on that member's connection.
 */
export interface PeerTransport {
  /** Set once by the core, before anything is received. */
  inbox: PeerInbox;
  /** `own`: the URLs at which the others dial this member. */
  setPeers(peers: readonly PeerAddress[], own?: readonly string[]): void;
  /** Messages to a member unknown to `setPeers` use the link that it dialled. */
  send(to: NodeId, messages: readonly Message[]): void;
  /** A small RPC outside Raft. Rejects if the member is unreachable or on timeout. */
  call(to: NodeId, call: PeerCall, timeoutMilliseconds: number): Promise<PeerReply>;
  /**
   * Streams a snapshot on a separate connection, pulling `chunks` at the receiver's pace. Resolves
   * once it is installed.
   */
  sendSnapshot(to: NodeId, mark: SnapshotMark, chunks: AsyncIterable<Bytes>): Promise<void>;
  /**
   * Milliseconds since the last message from this member on a live link; undefined if not
   * connected.
   */
  idleMilliseconds(id: NodeId): number | undefined;
  /** The newest protocol version that this member supports; undefined if not connected. */
  versionOf(id: NodeId): number | undefined;
  /** The network's round trip to this member, without queueing; undefined if it isn't measured. */
  roundTripMilliseconds?(id: NodeId): number | undefined;
}

export interface PeerInbox {
  messages(from: NodeId, messages: readonly Message[]): void;
  call(from: NodeId, call: PeerCall): Promise<PeerReply>;
  /**
   * Resolves once the snapshot is installed and stepped into Raft. Rejects if it is refused or
   * broken.
   */
  snapshot(from: NodeId, mark: SnapshotMark, chunks: AsyncIterable<Bytes>): Promise<void>;
  /** Reports lost messages to this member. Those in `unsent` were certainly never sent. */
  unreachable(to: NodeId, unsent: readonly Message[]): void;
  /**
   * True if this member was removed from the cluster. The transport then rejects its links and
   * tells it why. Checked for each new link, and for existing ones after `setPeers`.
   */
  isRemoved(from: NodeId): boolean;
  /** `by` has refused a link because this member was removed. */
  removed(by: NodeId): void;
}

/** The inbox of a member that has not started, or has stopped. */
export const NOT_STARTED: PeerInbox = {
  messages: () => undefined,
  call: () => Promise.reject(new Error("the member has not started")),
  snapshot: () => Promise.reject(new Error("the member has not started")),
  unreachable: () => undefined,
  isRemoved: () => false,
  removed: () => undefined,
};
