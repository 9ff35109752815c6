/**
 * Encodes the commands in log entries. Every member must decode every entry identically, forever.
 * So the layout has a version, and a reader throws at a newer version or an unknown kind, which
 * stops the member instead of skipping a write.
 *
 * All kinds use one custom layout instead of CBOR. The hot kinds need its speed (a 256-byte put is
 * encoded in 0.6 us and decoded in 0.3 us), and a second layout would be one more to keep forever.
 *
 *   byte      version (1)
 *   byte      kind: 1 put, 2 deleteRange, 3 txn, 4 compact, 5 leaseGrant, 6 leaseRevoke, 7 alarm,
 *             8 memberAttributes, 9 clusterVersion, 10 memberAdd, 11 memberRemove,
 *             12 memberPromote, 13 memberUpdate, 14 memberChange, 15 auth,
 *             16 leaseRevoke with a revision, 17 leaseCheckpoint, 18 leaseCheckpointDrop,
 *             20 quotaCount, 29 backupPosition
 *             26 dedupTrim, 30 revisionBump, 41 txn with a receipt
 *   byte      flags: 1 a request id follows, 2 an idempotency key follows, 4 an author follows,
 *             8 the idempotency key names a tenant, 16 the command uses the quota's reserve
 *   [request  24 bytes: member, incarnation, sequence, 8 bytes each, big-endian]
 *   [identity the idempotency key: bytes client, number sequence, number floor,
 *             [number tenant, byte whether the client id is pooled]]
 *   [author   text user, number revision]
 *   body      by kind, as `writeCommand` below lists the fields
 *
 * A number is a LEB128 varint. Bytes and text are a length and the content. An id is 8 bytes,
 * big-endian, two's complement. An operation's options are bits of one byte. A list is a count and
 * its items.
 */
import { unreachable } from "../base/assert.ts";
import { ByteReader, MalformedError } from "../base/byte-reader.ts";
import { ByteWriter } from "../base/byte-writer.ts";
import type { Bytes } from "../base/bytes.ts";
import { readAuthChange, writeAuthChange } from "./auth-change-codec.ts";
import type {
  Author,
  Command,
  LogCommand,
  MemberStep,
  Op,
  RequestId,
  WriteIdentity,
} from "./command.ts";
import { CommandError } from "./command-error.ts";
import {
  readDeleteRange,
  readPut,
  readTxn,
  writeDeleteRange,
  writePut,
  writeTxn,
} from "./operation-codec.ts";
import { SINCE } from "./versions.ts";
import type { Feature } from "./versions.ts";

const VERSION = 1;

/** The feature that the cluster version must support before each kind may be proposed. */
const FEATURES: Readonly<Record<Command["kind"], Feature>> = {
  put: "core",
  deleteRange: "core",
  txn: "core",
  compact: "core",
  leaseGrant: "core",
  leaseRevoke: "core",
  alarm: "core",
  memberAttributes: "core",
  clusterVersion: "core",
  memberAdd: "core",
  memberRemove: "core",
  memberPromote: "core",
  memberUpdate: "core",
  memberChange: "jointChanges",
  auth: "users",
  leaseCheckpoint: "storedExpiry",
  leaseCheckpointDrop: "storedExpiry",
  dedupTrim: "dedupTrim",
  revisionBump: "revisionBump",
  quotaCount: "quotas",
  backupPosition: "backup",
};
const HAS_REQUEST = 1;
const HAS_IDENTITY = 2;
const HAS_AUTHOR = 4;
const HAS_TENANT = 8;
const USES_RESERVE = 16;
const REQUEST_OFFSET = 3;
const REQUEST_END = REQUEST_OFFSET + 24;
/** The length of a request id without its sequence. */
const PROPOSER_BYTES = 16;

const KINDS = {
  put: 1,
  deleteRange: 2,
  txn: 3,
  compact: 4,
  leaseGrant: 5,
  leaseRevoke: 6,
  alarm: 7,
  memberAttributes: 8,
  clusterVersion: 9,
  memberAdd: 10,
  memberRemove: 11,
  memberPromote: 12,
  memberUpdate: 13,
  memberChange: 14,
  auth: 15,
  leaseCheckpoint: 17,
  leaseCheckpointDrop: 18,
  dedupTrim: 26,
  quotaCount: 20,
  backupPosition: 29,
  revisionBump: 30,
} as const satisfies Record<Command["kind"], number>;
/**
 * A `leaseRevoke` with a revision. It has its own kind, so that a truncated one can't pass for a
 * plain one.
 */
const SHARED_REVOKE = 16;
/** A `txn` whose receipt precedes its compares. */
const TXN_WITH_RECEIPT = 41;

const STEPS: ReadonlySet<number> = new Set([
  KINDS.memberAdd,
  KINDS.memberRemove,
  KINDS.memberPromote,
]);

export { CommandError };

const writer = new ByteWriter();

function kindOf(command: Command): number {
  if (command.kind === "leaseRevoke" && command.revision !== undefined) return SHARED_REVOKE;
  if (command.kind === "txn" && command.receipt !== undefined) return TXN_WITH_RECEIPT;
  return KINDS[command.kind];
}

export function encodeCommand(entry: LogCommand): Bytes {
  const { request, identity, author, command } = entry;
  writer.begin();
  writer.byte(VERSION);
  writer.byte(kindOf(command));
  writer.byte(
    (request === undefined ? 0 : HAS_REQUEST) |
      (identity === undefined ? 0 : HAS_IDENTITY) |
      (identity?.tenant === undefined ? 0 : HAS_TENANT) |
      (author === undefined ? 0 : HAS_AUTHOR) |
      ("usesReserve" in command ? USES_RESERVE : 0),
  );
  if (request !== undefined) {
    writer.fixed64(request.member);
    writer.fixedCount(request.incarnation);
    writer.fixedCount(request.sequence);
  }
  if (identity !== undefined) {
    writer.bytes(identity.client);
    writer.varint(identity.sequence);
    writer.varint(identity.floor);
  }
  if (identity?.tenant !== undefined) {
    writer.varint(identity.tenant);
    writer.byte(identity.isPooled === true ? 1 : 0);
  }
  if (author !== undefined) {
    writer.text(author.user);
    writer.varint(author.revision);
  }
  writeCommand(writer, command);
  return writer.finishShared();
}

/** The version that all members must speak before such an entry may be proposed. */
export function versionNeeded(kind: Command["kind"], hasIdentity: boolean): number {
  return Math.max(SINCE[FEATURES[kind]], hasIdentity ? SINCE.idempotencyKeys : 0);
}

/** Returns the version that a command's options need, beyond its kind; 0 if none. */
export function versionOfOptions(command: Command): number {
  if ("usesReserve" in command) return SINCE.reserve;
  switch (command.kind) {
    case "put":
    case "txn":
      return versionOfOp(command);
    case "leaseRevoke":
      return command.revision === undefined ? 0 : SINCE.ttlsAndCounters;
    default:
      return 0;
  }
}

function versionOfOp(op: Op): number {
  if (op.kind === "txn" && op.receipt !== undefined) return SINCE.receipts;
  if (op.kind === "txn") return op.failure.reduce(newestOf, op.success.reduce(newestOf, 0));
  if (op.kind !== "put") return 0;
  if (op.merges === true) return SINCE.merges;
  if (op.expiresAt !== undefined) return SINCE.storedExpiry;
  return op.ttlSeconds !== undefined || op.adds === true ? SINCE.ttlsAndCounters : 0;
}

function newestOf(version: number, op: Op): number {
  return Math.max(version, versionOfOp(op));
}

/** Throws `CommandError` for an entry that a member of this version must not apply. */
export function assertSpoken(data: Bytes, command: Command, version: number): void {
  const flags = data[2] as number;
  const needed = Math.max(
    (flags & HAS_AUTHOR) === 0 ? 0 : SINCE.users,
    (flags & HAS_TENANT) === 0 ? 0 : SINCE.shares,
    versionNeeded(command.kind, (flags & HAS_IDENTITY) !== 0),
    versionOfOptions(command),
  );
  if (needed > version) {
    throw new CommandError(
      `a log entry (${command.kind}) of version ${needed}, this member speaks ${version}: a newer version wrote it`,
    );
  }
  if (command.kind !== "clusterVersion" || Number(command.version) <= version) return;
  throw new CommandError(
    `the cluster's version is ${command.version} from now on, this member speaks ${version}: run a newer one`,
  );
}

/** Byte strings of the result are views of `data`. Throws `CommandError`. */
export function decodeCommand(data: Bytes): LogCommand {
  return readEntry(data, (reader, kind, flags) => ({
    request: (flags & HAS_REQUEST) === 0 ? undefined : readRequest(reader),
    identity: (flags & HAS_IDENTITY) === 0 ? undefined : readIdentity(reader, flags),
    ...((flags & HAS_AUTHOR) === 0 ? {} : { author: readAuthor(reader) }),
    command: readMarkedCommand(reader, kind, flags),
  }));
}

/** Reads only the idempotency key of an entry that was decoded before, if it has one. */
export function writeIdentityOf(data: Bytes): WriteIdentity | undefined {
  const flags = data[2] ?? 0;
  if ((flags & HAS_IDENTITY) === 0) return undefined;
  return readIdentity(
    new ByteReader(data, (flags & HAS_REQUEST) === 0 ? REQUEST_OFFSET : REQUEST_END),
    flags,
  );
}

/** Reads only the author of an entry that was decoded before. */
export function authorOf(data: Bytes): Author | undefined {
  const flags = data[2] ?? 0;
  if ((flags & HAS_AUTHOR) === 0) return undefined;
  const reader = new ByteReader(data, REQUEST_OFFSET);
  skipCaller(reader, flags & ~HAS_AUTHOR);
  return readAuthor(reader);
}

function readAuthor(reader: ByteReader): Author {
  return { user: reader.text(), revision: reader.varint() };
}

function readIdentity(reader: ByteReader, flags: number): WriteIdentity {
  const identity = { client: reader.bytes(), sequence: reader.varint(), floor: reader.varint() };
  if ((flags & HAS_TENANT) === 0) return identity;
  const tenant = reader.varint();
  const pooled = reader.byte();
  if (pooled > 1) throw new CommandError(`a log entry with an unknown kind of client id ${pooled}`);
  return { ...identity, tenant, isPooled: pooled === 1 };
}

/** Like `decodeCommand`, but returns only the command, which is all that apply needs. */
export function commandOf(data: Bytes): Command {
  return readEntry(data, readCommandAlone);
}

function readCommandAlone(reader: ByteReader, kind: number, flags: number): Command {
  skipCaller(reader, flags);
  return readMarkedCommand(reader, kind, flags);
}

function readMarkedCommand(reader: ByteReader, kind: number, flags: number): Command {
  const command = readCommand(reader, kind);
  if ((flags & USES_RESERVE) === 0) return command;
  if (command.kind === "put" || command.kind === "txn" || command.kind === "leaseGrant") {
    return { ...command, usesReserve: true };
  }
  throw new CommandError(`a log entry (${command.kind}) with unknown flags ${flags}`);
}

/** Skips the optional fields between the flags and the command. */
function skipCaller(reader: ByteReader, flags: number): void {
  if ((flags & HAS_REQUEST) !== 0) reader.skip(REQUEST_END - REQUEST_OFFSET);
  if ((flags & HAS_IDENTITY) !== 0) readIdentity(reader, flags);
  if ((flags & HAS_AUTHOR) !== 0) {
    reader.bytes();
    reader.varint();
  }
}

function readEntry<Result>(
  data: Bytes,
  readBody: (reader: ByteReader, kind: number, flags: number) => Result,
): Result {
  try {
    const reader = new ByteReader(data);
    const version = reader.byte();
    if (version !== VERSION) {
      throw new CommandError(`a log entry of format ${version}; this member reads ${VERSION}`);
    }
    const kind = reader.byte();
    const flags = reader.byte();
    const optional = (flags & HAS_IDENTITY) === 0 ? 0 : HAS_TENANT;
    if ((flags & ~(HAS_REQUEST | HAS_IDENTITY | HAS_AUTHOR | USES_RESERVE | optional)) !== 0) {
      throw new CommandError(`a log entry with unknown flags ${flags}`);
    }
    const result = readBody(reader, kind, flags);
    if (!reader.atEnd) {
      throw new CommandError(`a log entry ends at ${reader.offset} of ${data.length}`);
    }
    return result;
  } catch (cause) {
    if (cause instanceof MalformedError) {
      throw new CommandError(`a log entry is damaged: ${cause.message}`, { cause });
    }
    throw cause;
  }
}

/** Returns the prefix that all request ids of a member's incarnation share, for `ownSequence`. */
export function proposerBytes(own: {
  readonly member: bigint;
  readonly incarnation: number;
}): Bytes {
  const bytes = new ByteWriter();
  bytes.fixed64(own.member);
  bytes.fixedCount(own.incarnation);
  return bytes.finish();
}

/**
 * Returns the sequence of an entry that this incarnation of this member proposed, and undefined for
 * all others. It runs for every applied entry, so it decodes nothing else.
 */
export function ownSequence(data: Bytes, proposer: Bytes): number | undefined {
  if (data.length < REQUEST_END || ((data[2] as number) & HAS_REQUEST) === 0) return undefined;
  for (let position = 0; position < proposer.length; position += 1) {
    if (data[REQUEST_OFFSET + position] !== proposer[position]) return undefined;
  }
  return new ByteReader(data, REQUEST_OFFSET + proposer.length).fixedCount();
}

/** Returns an entry's `proposerBytes` as a view, or undefined if it has no request id. */
export function proposerOf(data: Bytes): Bytes | undefined {
  if (data.length < REQUEST_END || ((data[2] as number) & HAS_REQUEST) === 0) return undefined;
  return data.subarray(REQUEST_OFFSET, REQUEST_OFFSET + PROPOSER_BYTES);
}

function readRequest(reader: ByteReader): RequestId {
  return {
    member: reader.uint64(),
    incarnation: reader.fixedCount(),
    sequence: reader.fixedCount(),
  };
}

function writeCommand(to: ByteWriter, command: Command): void {
  switch (command.kind) {
    case "put":
      return writePut(to, command);
    case "deleteRange":
      return writeDeleteRange(to, command);
    case "txn":
      if (command.receipt !== undefined) to.bytes(command.receipt);
      return writeTxn(to, command);
    case "compact":
      return to.varint(command.revision);
    case "leaseGrant":
      to.fixed64(command.id);
      return to.varint(command.ttlSeconds);
    case "leaseRevoke":
      to.varint(command.term === undefined ? 0 : command.term + 1);
      to.varint(command.ids.length);
      for (const id of command.ids) to.fixed64(id);
      if (command.revision !== undefined) to.varint(command.revision);
      return;
    case "leaseCheckpoint":
      to.varint(command.expiries.length);
      for (const { id, expiresAt } of command.expiries) {
        to.fixed64(id);
        to.varint(expiresAt);
      }
      return;
    case "leaseCheckpointDrop":
      to.varint(command.ids.length);
      for (const id of command.ids) to.fixed64(id);
      return;
    case "revisionBump":
      return to.varint(command.revisions);
    case "dedupTrim":
      return to.varint(command.bytesMax);
    case "alarm":
      to.byte((command.action === "activate" ? 1 : 0) | (command.alarm === "nospace" ? 2 : 0));
      return to.fixed64(command.member);
    case "memberAttributes":
      to.fixed64(command.member);
      to.text(command.name);
      return writeTexts(to, command.clientUrls);
    case "quotaCount":
      to.bytes(command.prefix);
      for (const each of [command.createRevision, command.bytes, command.keys]) to.varint(each);
      return;
    case "clusterVersion":
      return to.text(command.version);
    case "memberAdd":
      to.fixed64(command.member);
      to.byte(command.isLearner ? 1 : 0);
      to.varint(command.learnersMax);
      return writeTexts(to, command.peerUrls);
    case "memberRemove":
    case "memberPromote":
      return to.fixed64(command.member);
    case "memberUpdate":
      to.fixed64(command.member);
      return writeTexts(to, command.peerUrls);
    case "memberChange":
      to.varint(command.steps.length);
      for (const step of command.steps) {
        to.byte(KINDS[step.kind]);
        writeCommand(to, step);
      }
      return;
    case "auth":
      return writeAuthChange(to, command.change);
    case "backupPosition":
      return to.bytes(command.position);
    default:
      unreachable("every kind has its fields");
  }
}

function readCommand(from: ByteReader, kind: number): Command {
  switch (kind) {
    case KINDS.put:
      return readPut(from);
    case KINDS.deleteRange:
      return readDeleteRange(from);
    case KINDS.txn:
      return readTxn(from, 1);
    case TXN_WITH_RECEIPT:
      return { receipt: from.bytes(), ...readTxn(from, 1) };
    case KINDS.compact:
      return { kind: "compact", revision: from.varint() };
    case KINDS.leaseGrant:
      return { kind: "leaseGrant", id: from.int64(), ttlSeconds: from.varint() };
    case KINDS.leaseRevoke:
    case SHARED_REVOKE: {
      const term = from.varint();
      const ids = readList(from, () => from.int64());
      const revoke = { kind: "leaseRevoke", ids, term: term === 0 ? undefined : term - 1 } as const;
      return kind === SHARED_REVOKE ? { ...revoke, revision: from.varint() } : revoke;
    }
    case KINDS.leaseCheckpoint:
      return {
        kind: "leaseCheckpoint",
        expiries: readList(from, () => ({ id: from.int64(), expiresAt: from.varint() })),
      };
    case KINDS.leaseCheckpointDrop:
      return { kind: "leaseCheckpointDrop", ids: readList(from, () => from.int64()) };
    case KINDS.quotaCount:
      return {
        kind: "quotaCount",
        prefix: from.bytes(),
        createRevision: from.varint(),
        bytes: from.varint(),
        keys: from.varint(),
      };
    case KINDS.revisionBump:
      return { kind: "revisionBump", revisions: from.varint() };
    case KINDS.dedupTrim:
      return { kind: "dedupTrim", bytesMax: from.varint() };
    case KINDS.alarm: {
      const bits = from.byte();
      return {
        kind: "alarm",
        action: (bits & 1) === 0 ? "deactivate" : "activate",
        member: from.uint64(),
        alarm: (bits & 2) === 0 ? "corrupt" : "nospace",
      };
    }
    case KINDS.memberAttributes:
      return {
        kind: "memberAttributes",
        member: from.uint64(),
        name: from.text(),
        clientUrls: readList(from, () => from.text()),
      };
    case KINDS.clusterVersion:
      return { kind: "clusterVersion", version: from.text() };
    case KINDS.memberAdd:
      return {
        kind: "memberAdd",
        member: from.uint64(),
        isLearner: from.byte() === 1,
        learnersMax: from.varint(),
        peerUrls: readList(from, () => from.text()),
      };
    case KINDS.memberRemove:
      return { kind: "memberRemove", member: from.uint64() };
    case KINDS.memberPromote:
      return { kind: "memberPromote", member: from.uint64() };
    case KINDS.memberUpdate:
      return {
        kind: "memberUpdate",
        member: from.uint64(),
        peerUrls: readList(from, () => from.text()),
      };
    case KINDS.memberChange:
      return { kind: "memberChange", steps: readList(from, () => readStep(from)) };
    case KINDS.auth:
      return { kind: "auth", change: readAuthChange(from) };
    case KINDS.backupPosition:
      return { kind: "backupPosition", position: from.bytes() };
    default:
      throw new CommandError(`a log entry of unknown kind ${kind}: a newer version wrote it`);
  }
}

function readStep(from: ByteReader): MemberStep {
  const kind = from.byte();
  if (!STEPS.has(kind)) {
    throw new CommandError(`a change of members with a step of unknown kind ${kind}`);
  }
  return readCommand(from, kind) as MemberStep;
}

function writeTexts(to: ByteWriter, texts: readonly string[]): void {
  to.varint(texts.length);
  for (const text of texts) to.text(text);
}

/** A list whose length can't exceed what its bytes could hold. */
function readList<Item>(from: ByteReader, read: () => Item): Item[] {
  const count = from.varint();
  const items: Item[] = [];
  for (let position = 0; position < count; position += 1) items.push(read());
  return items;
}
