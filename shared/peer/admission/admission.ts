/**
 * Decides whether a member may participate: vote, acknowledge and lead. Votes and acknowledgements
 * are promises to remember, so a member that has lost its disk must never participate again under
 * its old id. From its own blank disk it can't tell whether it is new or has lost everything; the
 * others can.
 *
 * Each disk has a random id, and keeps a record (`disk-record.ts`). The invariant: **at most one of
 * all the disks that a member ever had participates.** A member whose record says that it
 * participates does so at once. One with a blank disk sends its disk id to all others, and waits.
 * Each of them knows a member under one disk only: the first that asked, until it learns of one
 * that participates, which is final. That promise is durable before it responds. The blank member
 * participates once either
 *
 * (1) a majority of the other members know it under this disk; or
 * (2) a majority of a new cluster's initial members, itself included, were all blank when they
 * promised it to each other, and no responder has data. This lets two of three members bootstrap.
 *
 * It has lost its data if anyone knows it under another disk, or lists it with a name, which a
 * member publishes only after it has participated. Then it stops, and says how to replace it.
 *
 * Proof that two disks d and e of one member can't both participate. If d did by (1), a majority of
 * the others know d. For e, (1) needs another majority of them, and the two intersect. And (2)
 * needs a blank majority, but more than half of the others know d. If d participated by (2), the
 * initial members that know it form a majority together with d, so every majority of the others
 * includes one of them. If e also uses (2), the two majorities may share only the member itself.
 * Then a majority of the initial members is blank, and all that have data are silent, which no
 * protocol can tell from a first start. If a member with data returns, it isn't overwritten,
 * because both sides detect the conflict (below).
 *
 * Membership changes preserve this. A participant learns from everyone that it asks which disks
 * participate, and a joining member has asked a majority. So what a majority knew, a majority keeps
 * knowing while members come and go. Published names are in the replicated state and in every
 * snapshot, for as long as the id belongs to a member.
 *
 * Participants exchange the same information before Raft's first message, once per start of either.
 * If they know one member under two disks, they belong to separately bootstrapped clusters, or one
 * of them has lost its data without knowing yet. Then no message passes, and both log it. A member
 * that others with a leader know under another disk is the one to stop.
 */
import type { NodeId } from "../../raft/types.ts";
import type { DiskIntroduction, PeerCall, PeerReply } from "../../wire/peer-call.ts";
import type { Duty } from "../duty.ts";
import type { Host, PeerTransport } from "../host.ts";
import type { PeerConfig } from "../peer.ts";
import { sleepTraits } from "../sleep-traits.ts";
import type { MemberTable } from "../state/member-table.ts";
import { DiskRecord } from "./disk-record.ts";
import { evaluate, type Introduction } from "./evidence.ts";

/**
 * Admission (`peer/admission`), in ticks: how long a response is awaited and stays valid, and how
 * long a majority of a new cluster's initial members waits for the others. The second is well
 * below the election timeout, so it doesn't delay a start.
 */
const ADMISSION_RESPONSE_TICKS = 10;
const ADMISSION_PATIENCE_TICKS = 3;
/**
 * When a member first logs that it is waiting for admission, and how often that, or a refused
 * admission, is logged again.
 */
const ADMISSION_FIRST_REPORT_MILLISECONDS = 5000;
const ADMISSION_REPORT_MILLISECONDS = 30_000;

const DISK_ID_BYTES = 6;

type IntroduceCall = Extract<PeerCall, { readonly kind: "introduce" }>;
type IntroduceReply = Extract<PeerReply, { readonly kind: "introduce" }>;

/** This member was part of the cluster and has lost its data. */
export class DataLostError extends Error {
  override readonly name = "DataLostError";

  constructor(member: bigint, by: bigint) {
    const id = member.toString(16);
    super(
      `member ${id} has lost its data: its data directory was empty, and member ${by.toString(16)} knows that it has been ` +
        "part of the cluster. It no longer participates, because it has forgotten its votes and what it acknowledged. If its " +
        "data are elsewhere (a disk that isn't mounted, another --data-dir), start it with them. Otherwise replace it: " +
        `"etcdctl member remove ${id}", "etcdctl member add NAME --peer-urls=URL" at another member, then empty its data ` +
        "directory, where this start has left files, and start it with --initial-cluster-state=existing",
    );
  }
}

export interface AdmissionParts {
  readonly host: Host;
  /** The unguarded transport, which carries the introductions. */
  readonly transport: PeerTransport;
  readonly config: PeerConfig;
  readonly members: () => MemberTable;
  readonly hasLeader: () => boolean;
  /** False while Raft has no work, so that an idle member asks nobody. */
  readonly isRaftBusy: (now: number) => boolean;
  /** The member must stop for this reason. */
  readonly fail: (error: Error) => void;
}

interface DatedIntroduction extends Introduction {
  readonly at: number;
}

const SEPARATE_CLUSTERS =
  "a member belongs to a cluster that was bootstrapped separately from this one, by a restore or by members " +
  "without data: decide whose data count, and replace the members that have the others";

export class Admission implements Duty {
  readonly #parts: AdmissionParts;
  readonly #record: DiskRecord;
  /** For each introduced member, whether its messages pass. */
  readonly #passes = new Map<NodeId, boolean>();
  readonly #responses = new Map<bigint, DatedIntroduction>();
  /** Members that have asked or sent something. */
  readonly #callers = new Set<bigint>();
  readonly #asking = new Set<bigint>();
  /** Members that know that this one participates. */
  readonly #told = new Set<bigint>();
  readonly #complaints = new Map<bigint, number>();
  readonly #startedAt: number;
  /** Since when a majority of the initial members has been reachable. */
  #majoritySince: number | undefined;
  #reportAt: number;
  #stopped = false;
  /** Called when messages begin to pass between this member and another. */
  onPassing: (member: NodeId) => void = () => {};

  constructor(parts: AdmissionParts, options: { readonly hasData: boolean }) {
    this.#parts = parts;
    const { host, config } = parts;
    this.#startedAt = host.now();
    this.#reportAt = this.#startedAt + ADMISSION_FIRST_REPORT_MILLISECONDS;
    this.#record = DiskRecord.open(host.record, {
      disk: () => host.randomBytes(DISK_ID_BYTES).reduce((sum, byte) => sum * 256 + byte, 0),
      takesPart: options.hasData || config.forceNewCluster,
    });
  }

  /** The sole initial member of a cluster participates at once. */
  start(): void {
    const { host } = this.#parts;
    this.#review(host.now());
    // A request is waiting for this start, so a new member doesn't wait for its first tick.
    if (!sleepTraits(host).electsOnDemand || this.takesPart) return;
    host.defer(() => this.#introduce(host.now()));
  }

  get record(): DiskRecord {
    return this.#record;
  }

  get takesPart(): boolean {
    return this.#record.takesPart;
  }

  /** Returns whether Raft's messages may pass between this member and `member`. */
  passes(member: NodeId): boolean {
    return this.takesPart && this.#passes.get(member) === true;
  }

  /** Notes messages that were blocked, perhaps only for lack of an introduction. */
  noticed(member: NodeId): void {
    const id = BigInt(member);
    // A blank member may not know any of the current members.
    this.#callers.add(id);
    if (this.#asking.has(id) || this.#passes.has(member)) return;
    void this.#ask(id, { wantsPromise: false });
  }

  ticked(now: number): void {
    if (this.#parts.isRaftBusy(now)) this.#introduce(now);
  }

  #introduce(now: number): void {
    if (this.#stopped) return;
    this.#record.forget((id) => this.#parts.members().isRemoved(id));
    this.#review(now);
    for (const id of this.#others()) {
      if (this.takesPart && this.#isSettled(id, now)) continue;
      if (!this.#asking.has(id)) void this.#ask(id, { wantsPromise: false });
    }
    if (!this.takesPart) this.#reportWaiting(now);
  }

  /**
   * Responds to an introduction. Throws for a removed member; the transport tells it of its removal
   * once it has no more work.
   */
  respond(from: bigint, call: IntroduceCall): IntroduceReply {
    if (this.#parts.members().isRemoved(from)) throw new Error("the member was removed");
    this.#callers.add(from);
    this.#hear(from, call);
    if (call.wantsPromise) this.#record.meet(from, call.disk);
    return {
      ...this.#introduction(),
      kind: "introduce",
      knows: this.#record.known(from),
      members: this.takesPart ? this.#parts.members().members : [],
    };
  }

  stop(): void {
    this.#stopped = true;
  }

  /** How long a response is awaited, and stays valid. */
  get #responseMilliseconds(): number {
    return ADMISSION_RESPONSE_TICKS * this.#parts.config.tickMilliseconds;
  }

  #introduction(): DiskIntroduction {
    const { disk, took } = this.#record;
    return { disk, takesPart: this.takesPart, hasLeader: this.#parts.hasLeader(), took };
  }

  /** Returns every other member that this one knows of. */
  #others(): ReadonlySet<bigint> {
    const { config, members } = this.#parts;
    const { bootstrapMembers, joinThrough, memberId } = config;
    const known = members().members;
    const lists: (readonly { readonly id: bigint }[])[] =
      known.length > 0 ? [known] : [bootstrapMembers, joinThrough];
    // A joining member that waits for its first snapshot may have been told of members that have
    // left.
    const asksAround = !this.takesPart || known.length === 0;
    if (asksAround) lists.push(...[...this.#responses.values()].map((each) => each.members));
    const ids = new Set(lists.flatMap((list) => list.map(({ id }) => id)));
    if (asksAround) for (const id of this.#callers) ids.add(id);
    ids.delete(memberId);
    return ids;
  }

  /** Conflicting members are asked again periodically, since one of them may have been replaced. */
  #isSettled(id: bigint, now: number): boolean {
    const passes = this.#passes.get(String(id));
    if (passes !== false) return passes === true && this.#told.has(id);
    return now - (this.#complaints.get(id) ?? now) < ADMISSION_REPORT_MILLISECONDS;
  }

  async #ask(id: bigint, { wantsPromise }: { wantsPromise: boolean }): Promise<void> {
    const { transport, host, fail } = this.#parts;
    const { takesPart } = this;
    this.#asking.add(id);
    let reply: PeerReply | undefined;
    try {
      const call: PeerCall = { ...this.#introduction(), kind: "introduce", wantsPromise };
      reply = await transport.call(String(id), call, this.#responseMilliseconds);
    } catch {
      // Treat it as no response.
    }
    this.#asking.delete(id);
    // The member is unreachable, late or unable; the next tick retries.
    if (this.#stopped || reply?.kind !== "introduce") return;
    try {
      if (takesPart) this.#told.add(id);
      this.#hear(id, reply);
      if (!this.takesPart) this.#responses.set(id, { ...reply, at: host.now() });
      this.#review(host.now());
    } catch (error) {
      // The record couldn't be written.
      fail(error as Error);
    }
  }

  /** Processes what another member says about itself and the participants. */
  #hear(from: bigint, said: DiskIntroduction): void {
    const { memberId } = this.#parts.config;
    const { disk: own } = this.#record;
    const known = this.#record.known(from);
    // An earlier statement may arrive late.
    const takesPart = said.takesPart || (known?.as === "took" && known.disk === said.disk);
    const told = said.took.filter(({ member }) => member !== from);
    if (takesPart) told.push({ member: from, disk: said.disk });
    const self = told.find(({ member }) => member === memberId);
    const others = told.filter(({ member }) => member !== memberId);
    const isLost = self !== undefined && self.disk !== own;
    if (!this.takesPart) {
      this.#record.learn(others);
      return isLost ? this.#lose(from) : undefined;
    }
    if (isLost && said.takesPart && said.hasLeader) return this.#lose(from);
    const differs = others.some(({ member, disk }) => {
      const each = this.#record.known(member);
      return each?.as === "took" && each.disk !== disk;
    });
    if (!takesPart) {
      this.#passes.set(String(from), false);
      const isBlank = known?.as === "took" && known.disk !== said.disk;
      if (isBlank)
        this.#complain(
          from,
          "a member has lost its data, and must be replaced: remove it, and add it again",
        );
    } else if (isLost || differs) {
      this.#passes.set(String(from), false);
      this.#complain(from, SEPARATE_CLUSTERS);
    } else {
      this.#record.learn(others);
      this.#passes.set(String(from), true);
      this.#complaints.delete(from);
      this.onPassing(String(from));
    }
  }

  /** Decides on the responses so far. */
  #review(now: number): void {
    if (this.takesPart || this.#stopped) return;
    for (const [other, { at }] of this.#responses) {
      if (now - at > this.#responseMilliseconds) this.#responses.delete(other);
    }
    const { memberId: id, tickMilliseconds } = this.#parts.config;
    // A blank store lists its cluster's initial members; a joining member's lists none.
    const initialMembers = this.#parts.members().members.map((member) => member.id);
    const { disk } = this.#record;
    const verdict = evaluate({ id, disk, initialMembers }, this.#responses);
    if (verdict.kind === "lost") return this.#lose(verdict.by);
    if (verdict.kind === "take part") return this.#takePart(verdict.founds);
    if (verdict.kind === "wait") return void (this.#majoritySince = undefined);
    this.#majoritySince ??= now;
    const patience = ADMISSION_PATIENCE_TICKS * tickMilliseconds;
    if (!verdict.all && now - this.#majoritySince < patience) return;
    for (const [other, { knows }] of this.#responses) {
      if (knows === undefined && !this.#asking.has(other)) {
        void this.#ask(other, { wantsPromise: true });
      }
    }
  }

  #takePart(founds: boolean): void {
    const met = [...this.#responses].flatMap(([member, { disk, takesPart }]) =>
      takesPart ? [] : [{ member, disk }],
    );
    this.#record.takePart({ founds, met });
    const { host } = this.#parts;
    const waited = Math.round(host.now() - this.#startedAt);
    host.report("info", "takes part in the cluster from now on", { founds, waited });
    // The others let its messages pass once they know.
    for (const id of this.#others()) void this.#ask(id, { wantsPromise: false });
  }

  #lose(by: bigint): void {
    if (this.#stopped) return;
    this.#stopped = true;
    this.#parts.fail(new DataLostError(this.#parts.config.memberId, by));
  }

  #complain(about: bigint, text: string): void {
    const { host } = this.#parts;
    const now = host.now();
    const last = this.#complaints.get(about) ?? Number.NEGATIVE_INFINITY;
    if (now - last < ADMISSION_REPORT_MILLISECONDS) return;
    this.#complaints.set(about, now);
    host.report("error", text, { member: about.toString(16) });
  }

  #reportWaiting(now: number): void {
    if (now < this.#reportAt) return;
    this.#reportAt = now + ADMISSION_REPORT_MILLISECONDS;
    const missing = [...this.#others()].filter((id) => !this.#responses.has(id));
    const hostManagesMembers = this.#parts.config.memberChangeRefusal !== undefined;
    const advice = hostManagesMembers
      ? '"quorate voters list" shows which voters are unavailable, and what to do'
      : "If one of them is gone for good, replace this member: remove it, add it again, and start it with " +
        "--initial-cluster-state=existing";
    this.#parts.host.report(
      "warn",
      "this member's storage was empty, and too few members respond to tell whether it is new or has lost its " +
        `data: it waits for them before it votes. ${advice}`,
      { missing: missing.map((id) => id.toString(16)).join(",") },
    );
  }
}
