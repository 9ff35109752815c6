/**
 * Encodes the frames between two members: each is a CBOR array `[tag, ...fields]` in one WebSocket message.
 *
 *   0 hello     [version, versionMin, cluster, from, to, incarnation, purpose: 0 messages | 1 snapshot, secret]
 *   1 welcome   [version]: the listener accepts the hello; nothing else is sent before it
 *   2 messages  [message...]            raft-codec.ts
 *   3 call      [id, call]              4 reply   [id, reply]
 *   5 ping      [number]                6 pong    [number]
 *   7 snapshot  [index, term, ...membership]      8 chunk  [bytes]     9 end  []
 *  10 taken     [chunks]: flow control: this many more chunks were consumed
 *  11 installed []                     12 refused [reason]: by either end, the transfer is over
 *  call:  [0, ids] leaseRenew          [1, id] leaseRemaining                   [2, member] memberPromote
 *         [3, revision] hashKv        [4] members                         [5, term, index] snapshotStaged
 *         [6, members] learnersReady  [8, version] raiseVersion           [9, index, texts] purge
 *         [7, ...disk, wants promise] introduce     [10, term, previous index, previous term, entries] relay
 *         [6, [0, term, applied index, id, milliseconds, id, ...]] leaseDeadlines
 *         [6, [1, 1, ...position]] position      [3, 2^53 - 1] diskReport
 *         [5, copy from (0: no copy), 0] database: no snapshot has index 0, and older members keep the link open
 *  reply: [0, ttlSeconds] leaseRenew   [1, milliseconds | null] leaseRemaining   [2, 0 notLeader | 1 noConfirmation]
 *         [3, refusal] memberPromote  [4, hash, revision (0: none), compacted revision + 1] hashKv
 *         [5, [[id, name, [peer URL...]]...]] members      [6, chunks] snapshotStaged
 *         [7, refusal] learnersReady  [9, is refused] raiseVersion   [10] leaseDeadlines
 *         [8, ...disk, known disk, known as: 0 not | 1 met | 2 early | 3 took, members as in 5] introduce
 *         [11, [...position] | []] position      [12, keeps up, volunteers] diskReport
 *         [13, 0 whole | 1 applying | 2 unable, is sending, applied index] database
 *         [14, 0 running | 1 done | 2 failed, detail] purge
 *  position: index, revision, compacted revision + 1
 *  disk:  disk, takes part, has leader, [[member, disk]...]
 *
 * Versions: a hello names the range that its sender speaks, the listener picks the highest that both do, or closes. A
 * changed layout gets a new version in `versions.ts`.
 */
import { MalformedError } from "../base/byte-reader.ts";
import type { Bytes } from "../base/bytes.ts";
import { LIMITS } from "../base/limits.ts";
import type { Message, NodeId, SnapshotMark } from "../raft/types.ts";
import { bytesOf, countOf, int64Of, nameOf, textOfField, uint64Of } from "./cbor-fields.ts";
import { decodeCbor, encodeCbor, WireError } from "./cbor.ts";
import { FieldReader } from "./field-reader.ts";
import type {
  Acquaintance,
  DiskIntroduction,
  LeaseDeadlinesCall,
  PeerCall,
  PeerReply,
  StorePosition,
  ToldMember,
} from "./peer-call.ts";
import { DATABASE_HEALTHS, PURGE_STATUSES } from "./peer-call.ts";
import { membershipToCbor, messageFromCbor, messageToCbor, readMembership } from "./raft-codec.ts";
import { packEntries, unpackEntries } from "./raft-codec.ts";

/** The values in the order of their numbers on the wire. */
const ACQUAINTANCES: readonly ("not" | Acquaintance)[] = ["not", "met", "early", "took"];

/**
 * Members of 0.5.0 close the link at an unknown call, so three later calls travel as ones that they know.
 * `position` is `learnersReady` that names member 1 twice, which changes nothing there. `outvoted` is the same,
 * without a position after that. `diskReport` is `hashKv` for a revision that no store reaches: they respond without
 * a hash, or refuse if they refuse clients too.
 */
const POSITION_PREFIX: readonly bigint[] = [1n, 1n];
const DISK_REPORT_REVISION = Number.MAX_SAFE_INTEGER;

export interface PeerHello {
  readonly version: number;
  readonly versionMin: number;
  readonly cluster: bigint;
  readonly from: bigint;
  readonly to: bigint;
  /** Random per start of the sender. */
  readonly incarnation: number;
  readonly purpose: "messages" | "snapshot";
  /** Proof that the sender belongs to the cluster; empty when none is configured. */
  readonly secret: string;
}

export type PeerFrame =
  | { readonly kind: "hello"; readonly hello: PeerHello }
  | { readonly kind: "welcome"; readonly version: number }
  | { readonly kind: "messages"; readonly messages: readonly Message[] }
  | { readonly kind: "call"; readonly id: number; readonly call: PeerCall }
  | { readonly kind: "reply"; readonly id: number; readonly reply: PeerReply }
  | { readonly kind: "ping" | "pong"; readonly number: number }
  | { readonly kind: "snapshot"; readonly mark: SnapshotMark }
  | { readonly kind: "chunk"; readonly bytes: Bytes }
  | { readonly kind: "end" }
  | { readonly kind: "taken"; readonly chunks: number }
  | { readonly kind: "installed" }
  | { readonly kind: "refused"; readonly reason: string };

/** Input that isn't a valid frame; the connection must be closed. */
export interface MalformedFrame {
  readonly kind: "malformed";
  readonly reason: string;
}

/** The two ends of a connection, from its hello. */
export interface LinkEnds {
  readonly from: NodeId;
  readonly to: NodeId;
}

/**
 * The frame limit, which fits the largest request that any member can be configured for. This
 * member's own limit may be lower than the others', or than it was when the request came.
 */
export const PEER_FRAME_BYTES_MAX =
  LIMITS.requestBytesSettable +
  LIMITS.peerBatchBytesMax +
  LIMITS.requestOverheadBytes +
  LIMITS.appendBytesMax;

export function encodePeerFrame(frame: PeerFrame): Bytes {
  return encodeCbor(frameToCbor(frame));
}

/** Never throws for any input. */
export function decodePeerFrame(
  bytes: Bytes,
  ends: LinkEnds,
  bytesMax: number = LIMITS.frameBytesMax,
): PeerFrame | MalformedFrame {
  if (bytes.length > bytesMax) {
    return { kind: "malformed", reason: `a frame of ${bytes.length} bytes` };
  }
  try {
    const fields = new FieldReader(decodeCbor(bytes), "frame");
    const frame = readFrame(fields, ends);
    fields.end();
    return frame;
  } catch (error) {
    if (error instanceof WireError || error instanceof MalformedError) {
      return { kind: "malformed", reason: error.message };
    }
    throw error;
  }
}

function frameToCbor(frame: PeerFrame): unknown {
  switch (frame.kind) {
    case "hello": {
      const { version, versionMin, cluster, from, to, incarnation, purpose, secret } = frame.hello;
      const purposeTag = purpose === "messages" ? 0 : 1;
      return [0, version, versionMin, cluster, from, to, incarnation, purposeTag, secret];
    }
    case "welcome":
      return [1, frame.version];
    case "messages":
      return [2, frame.messages.map(messageToCbor)];
    case "call":
      return [3, frame.id, callToCbor(frame.call)];
    case "reply":
      return [4, frame.id, replyToCbor(frame.reply)];
    case "ping":
      return [5, frame.number];
    case "pong":
      return [6, frame.number];
    case "snapshot": {
      const { index, term, membership } = frame.mark;
      return [7, index, term, ...membershipToCbor(membership)];
    }
    case "chunk":
      return [8, frame.bytes];
    case "end":
      return [9];
    case "taken":
      return [10, frame.chunks];
    case "installed":
      return [11];
    case "refused":
      return [12, frame.reason];
  }
}

function readFrame(fields: FieldReader, ends: LinkEnds): PeerFrame {
  const tag = fields.count();
  switch (tag) {
    case 0:
      return { kind: "hello", hello: readHello(fields) };
    case 1:
      return { kind: "welcome", version: fields.count() };
    case 2: {
      const messages = fields.list((value) => messageFromCbor(value, ends.from, ends.to));
      return { kind: "messages", messages };
    }
    case 3:
      return { kind: "call", id: fields.count(), call: readCall(fields.value()) };
    case 4:
      return { kind: "reply", id: fields.count(), reply: readReply(fields.value()) };
    case 5:
    case 6:
      return { kind: tag === 5 ? "ping" : "pong", number: fields.count() };
    case 7: {
      const index = fields.count();
      const term = fields.count();
      return { kind: "snapshot", mark: { index, term, membership: readMembership(fields) } };
    }
    case 8:
      return { kind: "chunk", bytes: fields.bytes() };
    case 9:
      return { kind: "end" };
    case 10:
      return { kind: "taken", chunks: fields.count() };
    case 11:
      return { kind: "installed" };
    case 12:
      return { kind: "refused", reason: fields.text() };
    default:
      throw new WireError(`unknown frame ${tag}`);
  }
}

function readHello(fields: FieldReader): PeerHello {
  const version = fields.count();
  const versionMin = fields.count();
  const cluster = fields.id();
  const from = fields.id();
  const to = fields.id();
  const incarnation = fields.count();
  const purposeTag = fields.count();
  if (purposeTag > 1) throw new WireError(`purpose ${purposeTag}`);
  const purpose = purposeTag === 0 ? "messages" : "snapshot";
  const secret = fields.text();
  return { version, versionMin, cluster, from, to, incarnation, purpose, secret };
}

function callToCbor(call: PeerCall): unknown {
  switch (call.kind) {
    case "leaseRenew":
      return [0, call.ids];
    case "leaseRemaining":
      return [1, call.id];
    case "leaseDeadlines":
      return [6, deadlinesToIds(call)];
    case "memberPromote":
      return [2, call.member];
    case "hashKv":
      return [3, call.revision];
    case "position":
      return [6, [...POSITION_PREFIX, ...positionToIds(call.position)]];
    case "outvoted":
      return [6, POSITION_PREFIX];
    case "diskReport":
      return [3, DISK_REPORT_REVISION];
    case "members":
      return [4];
    case "snapshotStaged":
      return [5, call.term, call.index];
    case "database":
      return [5, call.copyFrom ?? 0, 0];
    case "learnersReady":
      return [6, call.members];
    case "raiseVersion":
      return [8, call.version];
    case "purge":
      return [9, call.index, call.texts];
    case "relay":
      return [10, call.term, call.previousIndex, call.previousTerm, packEntries(call.entries)];
    case "introduce":
      return [7, ...introductionToCbor(call), call.wantsPromise];
  }
}

/**
 * Members of 0.3.0 close the link at an unknown call, and a new protocol version would end the rollback to them.
 * So these deadlines travel as `learnersReady` for member 0, which no cluster has, and which they refuse.
 */
function deadlinesToIds({ term, appliedIndex, leases }: LeaseDeadlinesCall): readonly bigint[] {
  const ids = [0n, BigInt(term), BigInt(appliedIndex)];
  for (const { id, milliseconds } of leases) ids.push(BigInt.asUintN(64, id), BigInt(milliseconds));
  return ids;
}

function deadlinesOfIds(ids: readonly bigint[]): LeaseDeadlinesCall {
  const countAt = (position: number): number => countOf(Number(ids[position]), "leaseDeadlines");
  const leases: { id: bigint; milliseconds: number }[] = [];
  for (let at = 3; at < ids.length; at += 2) {
    leases.push({ id: BigInt.asIntN(64, ids[at] as bigint), milliseconds: countAt(at + 1) });
  }
  return { kind: "leaseDeadlines", term: countAt(1), appliedIndex: countAt(2), leases };
}

function positionToIds({ index, revision, compactRevision }: StorePosition): readonly bigint[] {
  return [index, revision, compactRevision + 1].map(BigInt);
}

function positionOfIds(ids: readonly bigint[]): StorePosition {
  const countAt = (place: number): number => countOf(Number(ids[place]), "position");
  return { index: countAt(0), revision: countAt(1), compactRevision: countAt(2) - 1 };
}

function introductionToCbor(said: DiskIntroduction): readonly unknown[] {
  const took = said.took.map(({ member, disk }) => [member, disk]);
  return [said.disk, said.takesPart, said.hasLeader, took];
}

function readIntroduction(fields: FieldReader): DiskIntroduction {
  const disk = fields.count();
  const takesPart = fields.flag();
  const hasLeader = fields.flag();
  const took = fields.list((value) => {
    const each = new FieldReader(value, "disk");
    const known = { member: each.id(), disk: each.count() };
    each.end();
    return known;
  });
  return { disk, takesPart, hasLeader, took };
}

function readCall(value: unknown): PeerCall {
  const fields = new FieldReader(value, "call");
  const tag = fields.count();
  const call = readCallOf(tag, fields);
  fields.end();
  return call;
}

function readCallOf(tag: number, fields: FieldReader): PeerCall {
  switch (tag) {
    case 0:
      return { kind: "leaseRenew", ids: fields.list((id) => int64Of(id, "lease")) };
    case 1:
      return { kind: "leaseRemaining", id: fields.int64() };
    case 2:
      return { kind: "memberPromote", member: fields.id() };
    case 3: {
      const revision = fields.count();
      return revision === DISK_REPORT_REVISION
        ? { kind: "diskReport" }
        : { kind: "hashKv", revision };
    }
    case 4:
      return { kind: "members" };
    case 5: {
      const first = fields.count();
      const index = fields.count();
      if (index > 0) return { kind: "snapshotStaged", term: first, index };
      return { kind: "database", copyFrom: first > 0 ? first : undefined };
    }
    case 6: {
      const members = fields.list((id) => uint64Of(id, "member"));
      if (POSITION_PREFIX.every((id, place) => members[place] === id)) {
        const ids = members.slice(POSITION_PREFIX.length);
        return ids.length === 0
          ? { kind: "outvoted" }
          : { kind: "position", position: positionOfIds(ids) };
      }
      return members[0] === 0n ? deadlinesOfIds(members) : { kind: "learnersReady", members };
    }
    case 7:
      return { kind: "introduce", ...readIntroduction(fields), wantsPromise: fields.flag() };
    case 8:
      return { kind: "raiseVersion", version: fields.count() };
    case 9:
      return {
        kind: "purge",
        index: fields.count(),
        texts: fields.list((text) => bytesOf(text, "a text")),
      };
    case 10: {
      const term = fields.count();
      const previousIndex = fields.count();
      const previousTerm = fields.count();
      const entries = unpackEntries(fields.bytes(), previousIndex + 1);
      return { kind: "relay", term, previousIndex, previousTerm, entries };
    }
    default:
      throw new WireError(`unknown call ${tag}`);
  }
}

function replyToCbor(reply: PeerReply): unknown {
  switch (reply.kind) {
    case "leaseRenew":
      return [0, reply.ttlSeconds];
    case "leaseRemaining":
      return [1, reply.remainingMilliseconds ?? null];
    case "leaseDeadlines":
      return [10];
    case "position":
      return [11, reply.position === undefined ? [] : positionToIds(reply.position)];
    case "diskReport":
      return [12, reply.keepsUp, reply.volunteers];
    case "refused":
      return [2, reply.reason === "notLeader" ? 0 : 1];
    case "memberPromote":
      return [3, reply.refusal];
    case "hashKv": {
      if (reply.result === undefined) return [4, 0, 0, 0];
      const { hash, hashRevision, compactRevision } = reply.result;
      return [4, hash, hashRevision, compactRevision + 1];
    }
    case "members":
      return [5, reply.members.map(toldMemberToCbor)];
    case "snapshotStaged":
      return [6, reply.chunks];
    case "database":
      return [13, DATABASE_HEALTHS.indexOf(reply.health), reply.isSending, reply.appliedIndex];
    case "learnersReady":
      return [7, reply.refusal];
    case "raiseVersion":
      return [9, reply.isRefused];
    case "purge":
      return [14, PURGE_STATUSES.indexOf(reply.status), reply.detail];
    case "introduce": {
      const { knows } = reply;
      const known = [knows?.disk ?? 0, knows === undefined ? 0 : ACQUAINTANCES.indexOf(knows.as)];
      return [8, ...introductionToCbor(reply), ...known, reply.members.map(toldMemberToCbor)];
    }
  }
}

function toldMemberToCbor({ id, name, peerUrls }: ToldMember): unknown {
  return [id, name, peerUrls];
}

function readReply(value: unknown): PeerReply {
  const fields = new FieldReader(value, "reply");
  const tag = fields.count();
  const reply = readReplyOf(tag, fields);
  fields.end();
  return reply;
}

function readReplyOf(tag: number, fields: FieldReader): PeerReply {
  switch (tag) {
    case 0: {
      const ttlSeconds = fields.list((ttl) => countOf(ttl, "ttl"));
      return { kind: "leaseRenew", ttlSeconds };
    }
    case 1: {
      const remainingMilliseconds = fields.optionalNumber();
      return { kind: "leaseRemaining", remainingMilliseconds };
    }
    case 2: {
      const reason = fields.count();
      if (reason > 1) throw new WireError(`refusal ${reason}`);
      return { kind: "refused", reason: reason === 0 ? "notLeader" : "noConfirmation" };
    }
    case 3:
      return { kind: "memberPromote", refusal: fields.text() };
    case 4: {
      const hash = fields.count();
      const hashRevision = fields.count();
      const above = fields.count();
      // No store is at revision 0.
      if (hashRevision === 0) return { kind: "hashKv", result: undefined };
      return { kind: "hashKv", result: { hash, hashRevision, compactRevision: above - 1 } };
    }
    case 5:
      return { kind: "members", members: fields.list(readToldMember) };
    case 6:
      return { kind: "snapshotStaged", chunks: fields.count() };
    case 7:
      return { kind: "learnersReady", refusal: fields.text() };
    case 8: {
      const said = readIntroduction(fields);
      const disk = fields.count();
      const as = nameOf(fields.value(), ACQUAINTANCES, "acquaintance");
      const knows = as === "not" ? undefined : { disk, as };
      return { kind: "introduce", ...said, knows, members: fields.list(readToldMember) };
    }
    case 9:
      return { kind: "raiseVersion", isRefused: fields.flag() };
    case 10:
      return { kind: "leaseDeadlines" };
    case 11: {
      const ids = fields.list((id) => uint64Of(id, "position"));
      return { kind: "position", position: ids.length === 0 ? undefined : positionOfIds(ids) };
    }
    case 12:
      return { kind: "diskReport", keepsUp: fields.flag(), volunteers: fields.flag() };
    case 13: {
      const health = nameOf(fields.value(), DATABASE_HEALTHS, "health");
      return { kind: "database", health, isSending: fields.flag(), appliedIndex: fields.count() };
    }
    case 14:
      return {
        kind: "purge",
        status: nameOf(fields.value(), PURGE_STATUSES, "status"),
        detail: fields.text(),
      };
    default:
      throw new WireError(`unknown reply ${tag}`);
  }
}

function readToldMember(value: unknown): ToldMember {
  const fields = new FieldReader(value, "member");
  const id = fields.id();
  const name = fields.text();
  const peerUrls = fields.list((url) => textOfField(url, "a peer URL"));
  fields.end();
  return { id, name, peerUrls };
}
