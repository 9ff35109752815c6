/**
 * The replicated cluster metadata: its id, members, alarms and version, in the backend's `member`
 * and `meta` tables. It is loaded into memory at startup and after a snapshot install, and changed
 * only by apply.
 *
 *     member  8-byte id       ->  byte layout version 1, byte isLearner, text name,
 *                                 list of peer URLs, list of client URLs
 *     meta    "peer.cluster"  ->  cluster id, 8 bytes
 *             "peer.term"     ->  term of the last applied entry, 8 bytes
 *             "peer.version"  ->  the cluster version, as text
 *             "peer.alarm." | byte (1 nospace, 2 corrupt) | member id, 8 bytes  ->  nothing
 *             "peer.removed." | member id, 8 bytes                              ->  nothing
 *             "peer.joint"    ->  byte layout version 1, ids of the old voters,
 *                                 ids of those that leave when the joint change ends
 *
 * Removed ids are never reused. "peer.joint" exists during a joint change; each of its two lists is
 * a count and 8 bytes per id.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader } from "../../base/byte-reader.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import type { Bytes } from "../../base/bytes.ts";
import { concatBytes, EMPTY, prefixEnd, readUint64, textOf, utf8 } from "../../base/bytes.ts";
import { checkStored } from "../../base/storage-damage.ts";
import type { Backend, BackendReader, BatchWriter } from "../../backend/backend.ts";
import type { Membership, NodeId } from "../../raft/types.ts";
import type { MemberCommand } from "../../wire/command.ts";
import { SINCE } from "../../wire/versions.ts";
import type { Feature } from "../../wire/versions.ts";
import type { Member } from "../services.ts";
import type { Refused } from "./apply-operations.ts";
import { refused } from "./apply-operations.ts";
import { planSteps, stepsOf, urlsTaken } from "./membership-steps.ts";

const LAYOUT_VERSION = 1;
const CLUSTER_KEY = utf8("peer.cluster");
/** The row of `meta` that changes without a command: each leader begins with a term of its own. */
export const TERM_KEY = utf8("peer.term");
const VERSION_KEY = utf8("peer.version");
const JOINT_KEY = utf8("peer.joint");
const REMOVED_PREFIX = utf8("peer.removed.");
const ALARM_PREFIX = utf8("peer.alarm.");
const ALARM_BYTES = { nospace: 1, corrupt: 2 } as const;

export type AlarmKind = keyof typeof ALARM_BYTES;
export interface Alarm {
  readonly member: bigint;
  readonly alarm: AlarmKind;
}

/** A joint change in progress: majorities of both the old and the new voters must agree. */
interface Joint {
  readonly outgoing: readonly bigint[];
  /** The members that are removed when it ends. */
  readonly leaving: readonly bigint[];
}

const writer = new ByteWriter();

function idBytes(id: bigint): Bytes {
  writer.begin();
  writer.fixed64(id);
  return writer.finish();
}

function encodeMember(member: Member): Bytes {
  writer.begin();
  writer.byte(LAYOUT_VERSION);
  writer.byte(member.isLearner ? 1 : 0);
  writer.text(member.name);
  for (const urls of [member.peerUrls, member.clientUrls]) {
    writer.varint(urls.length);
    for (const url of urls) writer.text(url);
  }
  return writer.finish();
}

function decodeMember(key: Bytes, value: Bytes): Member {
  const reader = new ByteReader(value);
  checkStored(reader.byte() === LAYOUT_VERSION, "a member's row has an unknown layout");
  const isLearner = reader.byte() === 1;
  const name = reader.text();
  const urls = () => Array.from({ length: reader.varint() }, () => reader.text());
  return {
    id: new ByteReader(key).uint64(),
    name,
    peerUrls: urls(),
    clientUrls: urls(),
    isLearner,
  };
}

function encodeJoint(joint: Joint): Bytes {
  writer.begin();
  writer.byte(LAYOUT_VERSION);
  for (const ids of [joint.outgoing, joint.leaving]) {
    writer.varint(ids.length);
    for (const id of ids) writer.fixed64(id);
  }
  return writer.finish();
}

function decodeJoint(value: Bytes): Joint {
  const reader = new ByteReader(value);
  checkStored(reader.byte() === LAYOUT_VERSION, "a joint change's row has an unknown layout");
  const ids = () => Array.from({ length: reader.varint() }, () => reader.uint64());
  return { outgoing: ids(), leaving: ids() };
}

function alarmKey(alarm: Alarm): Bytes {
  return concatBytes(ALARM_PREFIX, Uint8Array.of(ALARM_BYTES[alarm.alarm]), idBytes(alarm.member));
}

function removedKey(id: bigint): Bytes {
  return concatBytes(REMOVED_PREFIX, idBytes(id));
}

/**
 * Returns the term of the last entry that this backend has applied. Hosts use it before a member
 * runs.
 */
export function appliedTermOf(backend: BackendReader): number | undefined {
  const term = backend.get("meta", TERM_KEY);
  return term === undefined ? undefined : readUint64(term, 0);
}

/** The cluster that a store belongs to; undefined for one that was never started. */
export function clusterIdOf(backend: BackendReader): bigint | undefined {
  const row = backend.get("meta", CLUSTER_KEY);
  return row === undefined ? undefined : new ByteReader(row).uint64();
}

export class MemberTable {
  #members = new Map<bigint, Member>();
  #removed = new Set<bigint>();
  #joint: Joint | undefined;
  #alarms: readonly Alarm[] = [];
  #term = 0;
  #version = 1;

  constructor(backend: BackendReader) {
    this.load(backend);
  }

  /** Reads everything again. */
  load(backend: BackendReader): void {
    this.#members = new Map();
    backend.scan("member", {}, (key, value) => {
      const member = decodeMember(key, value);
      this.#members.set(member.id, member);
      return true;
    });
    this.#removed = new Set();
    backend.scan("meta", { start: REMOVED_PREFIX, end: prefixEnd(REMOVED_PREFIX) }, (key) => {
      this.#removed.add(new ByteReader(key, REMOVED_PREFIX.length).uint64());
      return true;
    });
    const joint = backend.get("meta", JOINT_KEY);
    this.#joint = joint === undefined ? undefined : decodeJoint(joint);
    const alarms: Alarm[] = [];
    const end = prefixEnd(ALARM_PREFIX);
    backend.scan("meta", { start: ALARM_PREFIX, end }, (key) => {
      const reader = new ByteReader(key, ALARM_PREFIX.length);
      const alarm = reader.byte() === ALARM_BYTES.nospace ? "nospace" : "corrupt";
      alarms.push({ alarm, member: reader.uint64() });
      return true;
    });
    this.#alarms = alarms;
    this.#term = appliedTermOf(backend) ?? 0;
    const version = backend.get("meta", VERSION_KEY);
    this.#version = version === undefined ? 1 : Number(textOf(version));
  }

  /** All members, by id. */
  get members(): readonly Member[] {
    return [...this.#members.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  member(id: bigint): Member | undefined {
    return this.#members.get(id);
  }

  /** The ids of all former members. */
  get removed(): readonly bigint[] {
    return [...this.#removed];
  }

  /** Returns whether this id was removed, and so can never be a member again. */
  isRemoved(id: bigint): boolean {
    return this.#removed.has(id);
  }

  isOrWasMember(id: bigint): boolean {
    return this.member(id) !== undefined || this.isRemoved(id);
  }

  get alarms(): readonly Alarm[] {
    return this.#alarms;
  }

  hasAlarm(kind: AlarmKind): boolean {
    return this.#alarms.length > 0 && this.#alarms.some((each) => each.alarm === kind);
  }

  /** The term of the last applied entry; 0 before the first. */
  get appliedTerm(): number {
    return this.#term;
  }

  /** The cluster version, which limits what the log may contain; 1 until it is raised. */
  get version(): number {
    return this.#version;
  }

  /** Returns whether the cluster version has reached a feature. */
  supports(feature: Feature): boolean {
    return this.#version >= SINCE[feature];
  }

  /** The membership as raft sees it. */
  get membership(): Membership {
    const { outgoing = [], leaving = [] } = this.#joint ?? {};
    const stay = this.members.filter(({ id }) => !leaving.includes(id));
    const ids = (learners: boolean): NodeId[] =>
      stay.filter((each) => each.isLearner === learners).map((each) => String(each.id));
    return {
      voters: ids(false),
      learners: ids(true),
      votersOutgoing: outgoing.map(String),
      learnersNext: [],
      autoLeave: this.isJoint,
    };
  }

  /** True during a joint change. Those that it removes stay members until it ends. */
  get isJoint(): boolean {
    return this.#joint !== undefined;
  }

  // Changes, inside Backend.apply.

  setTerm(term: number, to: BatchWriter): void {
    if (term === this.#term) return;
    assert(term > this.#term, `applied terms never fall: ${this.#term} -> ${term}`);
    this.#term = term;
    writer.begin();
    writer.fixedCount(term);
    to.put("meta", TERM_KEY, writer.finish());
  }

  /** A member's own description of itself; unknown members (removed since) are ignored. */
  setAttributes(
    id: bigint,
    attributes: { readonly name: string; readonly clientUrls: readonly string[] },
    to: BatchWriter,
  ): void {
    const old = this.#members.get(id);
    if (old === undefined) return;
    const { name, clientUrls } = attributes;
    this.#setMember({ ...old, name, clientUrls }, to);
  }

  /**
   * Applies a membership change, or rejects it without effect. These checks are deterministic;
   * whether enough members are reachable was checked by the proposer.
   */
  change(command: MemberCommand, to: BatchWriter): Refused | undefined {
    // Raft accepts no other change during a joint one.
    if (this.isJoint) return refused("unhealthy");
    if (command.kind === "memberUpdate") return this.#update(command, to);
    const plan = planSteps(stepsOf(command), this);
    if (plan.kind === "refused") return plan;
    const outgoing = plan.membership.votersOutgoing.map(BigInt);
    for (const member of plan.changed) this.#setMember(member, to);
    const leaving: bigint[] = [];
    for (const { id } of plan.removed) {
      if (outgoing.includes(id)) leaving.push(id);
      else this.#remove(id, to);
    }
    if (outgoing.length === 0) return undefined;
    this.#joint = { outgoing, leaving };
    to.put("meta", JOINT_KEY, encodeJoint(this.#joint));
    return undefined;
  }

  /** Ends the joint change, if there is one. */
  leaveJoint(to: BatchWriter): void {
    if (this.#joint === undefined) return;
    for (const id of this.#joint.leaving) this.#remove(id, to);
    this.#joint = undefined;
    to.delete("meta", JOINT_KEY);
  }

  #update(
    { member: id, peerUrls }: MemberCommand & { kind: "memberUpdate" },
    to: BatchWriter,
  ): Refused | undefined {
    const known = this.#members.get(id);
    if (known === undefined) return refused("memberNotFound");
    const others = this.members.filter((each) => each.id !== id);
    if (urlsTaken(peerUrls, others)) return refused("peerUrlExist");
    this.#setMember({ ...known, peerUrls }, to);
    return undefined;
  }

  #remove(id: bigint, to: BatchWriter): void {
    this.#members.delete(id);
    this.#removed.add(id);
    to.delete("member", idBytes(id));
    to.put("meta", removedKey(id), EMPTY);
  }

  setAlarm(alarm: Alarm, active: boolean, to: BatchWriter): void {
    const others = this.#alarms.filter(
      (each) => each.alarm !== alarm.alarm || each.member !== alarm.member,
    );
    this.#alarms = active ? [...others, alarm] : others;
    if (active) to.put("meta", alarmKey(alarm), EMPTY);
    else to.delete("meta", alarmKey(alarm));
  }

  /** Raises the version. It never decreases, since the log may hold entries of the higher one. */
  setVersion(version: number, to: BatchWriter): void {
    if (!(version > this.#version)) return;
    this.#version = version;
    to.put("meta", VERSION_KEY, utf8(String(version)));
  }

  /**
   * Writes a new cluster's initial members, identically on each of them, before the first log
   * entry. Without members, the store waits for a snapshot of a running cluster.
   */
  bootstrap(
    clusterId: bigint,
    members: readonly Member[],
    { backend, version }: { readonly backend: Backend; readonly version: number },
  ): void {
    assert(backend.visibleIndex === 0, "only a new store can be given its first members");
    backend.apply(0, (to) => {
      to.put("meta", CLUSTER_KEY, idBytes(clusterId));
      // A new cluster begins with one version; later ones are decided in the log.
      if (members.length > 0) this.setVersion(version, to);
      for (const member of members) this.#setMember(member, to);
    });
    backend.flush();
  }

  #setMember(member: Member, to: BatchWriter): void {
    this.#members.set(member.id, member);
    to.put("member", idBytes(member.id), encodeMember(member));
  }
}
