/**
 * Wraps a host so that Raft's messages and snapshots pass only between admitted members
 * (`admission.ts`). A blocked message is lost, as on any network, and Raft is told that it never
 * left.
 *
 * Members that sleep start often and retransmit little. So their messages wait about a tick for the
 * introduction that each start needs.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { Message, NodeId, SnapshotMark } from "../../raft/types.ts";
import type { PeerCall, PeerReply } from "../../wire/peer-call.ts";
import type { Host, PeerAddress, PeerInbox, PeerTransport } from "../host.ts";
import { sleepTraits } from "../sleep-traits.ts";
import type { Admission } from "./admission.ts";

/** Batches of messages that wait for one member's introduction. */
const WAITING_MAX = 16;

/**
 * `fail` receives the member's fatal errors, and whatever its timers throw. The result's type makes the
 * compiler demand every optional field of `Host` here.
 */
export function guardHost(
  host: Host,
  admission: Admission,
  waitMilliseconds: number,
  fail: (error: Error) => void,
): Required<Host> {
  const guarded = (callback: () => void) => (): void => {
    try {
      callback();
    } catch (error) {
      fail(error instanceof Error ? error : new Error(String(error)));
    }
  };
  return {
    log: host.log,
    backend: host.backend,
    record: host.record,
    transport: new GuardedTransport(host, admission, waitMilliseconds),
    observer: host.observer,
    auditor: host.auditor,
    tokens: host.tokens,
    sleep: host.sleep,
    now: () => host.now(),
    wallClock: () => host.wallClock(),
    schedule: (milliseconds, callback) => host.schedule(milliseconds, guarded(callback)),
    defer: (callback) => host.defer(guarded(callback)),
    endOfEvent: host.endOfEvent,
    outputDelay: host.outputDelay,
    flushesOnLoop: host.flushesOnLoop,
    randomBytes: (count) => host.randomBytes(count),
    sha256: () => host.sha256(),
    passwords: host.passwords,
    report: (level, message, fields) => host.report(level, message, fields),
    fatal: fail,
  };
}

interface Waiting {
  readonly batches: ((passes: boolean) => void)[];
  readonly cancel: () => void;
}

class GuardedTransport implements Required<PeerTransport> {
  readonly #host: Host;
  readonly #transport: PeerTransport;
  readonly #admission: Admission;
  readonly #waitMilliseconds: number;
  readonly #waiting = new Map<NodeId, Waiting>();

  constructor(host: Host, admission: Admission, waitMilliseconds: number) {
    this.#host = host;
    this.#transport = host.transport;
    this.#admission = admission;
    this.#waitMilliseconds = waitMilliseconds;
    admission.onPassing = (member) => this.#release(member);
  }

  get inbox(): PeerInbox {
    return this.#transport.inbox;
  }

  set inbox(inbox: PeerInbox) {
    const admission = this.#admission;
    this.#transport.inbox = {
      messages: (from, messages) => {
        if (admission.passes(from)) return inbox.messages(from, messages);
        this.#wait(from, (passes) => passes && inbox.messages(from, messages));
        admission.noticed(from);
      },
      call: (from, call) => {
        // A copy of the database may follow without any message, and a member that sleeps introduces itself on demand.
        if (call.kind === "database" && !admission.passes(from)) admission.noticed(from);
        return inbox.call(from, call);
      },
      snapshot: async (from, mark, chunks) => {
        if (!admission.passes(from)) throw new Error("snapshots don't pass between the two");
        await inbox.snapshot(from, mark, chunks);
      },
      unreachable: (to, unsent) => inbox.unreachable(to, unsent),
      isRemoved: (from) => inbox.isRemoved(from),
      removed: (by) => inbox.removed(by),
    };
  }

  setPeers(peers: readonly PeerAddress[], own?: readonly string[]): void {
    this.#transport.setPeers(peers, own);
  }

  send(to: NodeId, messages: readonly Message[]): void {
    if (this.#admission.passes(to)) return this.#transport.send(to, messages);
    const finish = (passes: boolean): void =>
      passes ? this.#transport.send(to, messages) : this.inbox.unreachable(to, messages);
    if (this.#wait(to, finish)) this.#admission.noticed(to);
    else this.#host.defer(() => finish(false));
  }

  /** Calls `finish` once messages pass or the wait is over. Returns false if nothing may wait. */
  #wait(member: NodeId, finish: (passes: boolean) => void): boolean {
    if (!sleepTraits(this.#host).electsOnDemand) return false;
    const waiting = this.#waiting.get(member) ?? {
      batches: [],
      cancel: this.#host.schedule(this.#waitMilliseconds, () => this.#release(member)),
    };
    this.#waiting.set(member, waiting);
    if (waiting.batches.length === WAITING_MAX) return false;
    waiting.batches.push(finish);
    return true;
  }

  #release(member: NodeId): void {
    const waiting = this.#waiting.get(member);
    if (waiting === undefined) return;
    this.#waiting.delete(member);
    waiting.cancel();
    for (const finish of waiting.batches) finish(this.#admission.passes(member));
  }

  call(to: NodeId, call: PeerCall, timeoutMilliseconds: number): Promise<PeerReply> {
    return this.#transport.call(to, call, timeoutMilliseconds);
  }

  async sendSnapshot(to: NodeId, mark: SnapshotMark, chunks: AsyncIterable<Bytes>): Promise<void> {
    if (!this.#admission.passes(to)) throw new Error("snapshots don't pass between the two");
    await this.#transport.sendSnapshot(to, mark, chunks);
  }

  idleMilliseconds(id: NodeId): number | undefined {
    return this.#transport.idleMilliseconds(id);
  }

  roundTripMilliseconds(id: NodeId): number | undefined {
    return this.#transport.roundTripMilliseconds?.(id);
  }

  versionOf(id: NodeId): number | undefined {
    return this.#transport.versionOf(id);
  }
}
