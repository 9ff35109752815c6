/**
 * A voter's side of a fork: it exports the keys that existed at one revision, as rows of a restore. Rows
 * are immutable until they are compacted, so each request continues from a cursor, and no state is kept.
 *
 * The copy has each key's version at the revision, without history. Leases aren't versioned, so they are
 * copied as they are now, and a key whose lease has ended since is left out. Users are copied as they are now.
 *
 *     request    { revision, cursor } as JSON; revision 0 means the current one, cursor "" the start
 *     response   JSON { revision, version, cursor }, then the pieces; each is preceded by its length
 */
import { RpcError } from "../../../shared/api/errors.ts";
import type { BackendReader, BatchWriter } from "../../../shared/backend/backend.ts";
import { bytesOfBase64, encodeBase64 } from "../../../shared/base/base64.ts";
import { ByteReader } from "../../../shared/base/byte-reader.ts";
import { ByteWriter } from "../../../shared/base/byte-writer.ts";
import { eightBytes, readUint64, textOf, utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { findLease, writeAttachment, writeLease } from "../../../shared/lease/lease-layout.ts";
import {
  COMPACT_REVISION_ROW,
  decodeKeyValue,
  FIRST_REVISION,
  isSameKey,
  isTombstoneRow,
  mainOfKeyRow,
  pastRowsOf,
  revisionRow,
  subOfKeyRow,
} from "../../../shared/mvcc/key-layout.ts";
import type { FoundRow } from "../../../shared/mvcc/key-layout.ts";
import { PieceWriter, RESTORE_PATH } from "../../../shared/peer/backup/restore-protocol.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { MemberTable } from "../../../shared/peer/state/member-table.ts";
import { isReadLeaseKey } from "../../../shared/wire/read-lease.ts";
import type { RunningVoter } from "./participant.ts";

/** The edge never forwards this path. */
export const EXPORT_PATH = `${RESTORE_PATH}/export`;

/** What one request reads, history included. It blocks the voter's event loop for that long. */
const STEP = { rows: 2000, bytes: 1024 * 1024 };

export interface ExportedPiece {
  readonly revision: number;
  /** The source's cluster version. */
  readonly version: number;
  /** Undefined after the last key. */
  readonly cursor: string | undefined;
  readonly pieces: readonly Bytes[];
}

/** Throws `RpcError`. */
export async function serveExport({ peer, backend }: RunningVoter, body: Bytes): Promise<Response> {
  const asked = JSON.parse(textOf(body)) as { readonly revision: number; readonly cursor: string };
  // This voter may lag behind the others.
  await peer.services.cluster.memberList({ linearizable: true }, OWN_CALL);
  const { header } = await peer.services.maintenance.status(OWN_CALL);
  const revision = asked.revision || header.revision;
  if (revision > header.revision) {
    throw new RpcError("outOfRange", `it is at revision ${header.revision}, before ${revision}`, {
      code: "storeChangeFailed",
    });
  }
  const writer = new PieceWriter();
  const cursor = exportKeys(backend, { revision, cursor: asked.cursor }, writer);
  const response = new ByteWriter();
  const { version } = new MemberTable(backend);
  response.bytes(utf8(JSON.stringify({ revision, version, cursor })));
  for (const piece of writer.finish()) response.bytes(piece);
  return new Response(new Uint8Array(response.finish()));
}

export function parseExport(response: Bytes): ExportedPiece {
  const reader = new ByteReader(response);
  const head = JSON.parse(textOf(reader.bytes())) as Omit<ExportedPiece, "pieces">;
  const pieces: Bytes[] = [];
  while (!reader.atEnd) pieces.push(reader.bytes());
  return { ...head, cursor: head.cursor, pieces };
}

/** Writes one step's rows, and returns the next cursor. Throws `RpcError` if the revision is compacted. */
export function exportKeys(
  backend: BackendReader,
  { revision, cursor }: { readonly revision: number; readonly cursor: string },
  writer: BatchWriter,
  step = STEP,
): string | undefined {
  const compacted = backend.get("meta", COMPACT_REVISION_ROW);
  const oldest = compacted === undefined ? FIRST_REVISION : readUint64(compacted, 0);
  if (revision < oldest) {
    throw new RpcError("outOfRange", `revision ${revision} is compacted: the oldest is ${oldest}`, {
      code: "storeChangeFailed",
    });
  }
  if (cursor === "") exportHead(backend, revision, writer);
  const found: FoundRow[] = [];
  let rows = 0;
  let bytes = 0;
  let decided: Bytes | undefined;
  let next: Bytes | undefined;
  backend.scan(
    "key",
    { start: cursor === "" ? undefined : bytesOfBase64(cursor) },
    (row, value) => {
      const isOlder = decided !== undefined && isSameKey(row, decided);
      if (rows >= step.rows || bytes >= step.bytes) {
        next = isOlder ? pastRowsOf(row) : row;
        return false;
      }
      rows += 1;
      bytes += row.length + value.length;
      if (isOlder || mainOfKeyRow(row) > revision) return true;
      decided = row;
      if (!isTombstoneRow(row)) found.push({ row, value });
      return true;
    },
  );
  for (const each of found) exportKey(backend, each, writer);
  return next && encodeBase64(next);
}

function exportHead(backend: BackendReader, revision: number, writer: BatchWriter): void {
  if (revision > FIRST_REVISION) writer.put("meta", COMPACT_REVISION_ROW, eightBytes(revision));
  backend.scan("auth", {}, (key, value) => {
    writer.put("auth", key, value);
    return true;
  });
}

function exportKey(backend: BackendReader, { row, value }: FoundRow, writer: BatchWriter): void {
  const { key, lease: id, modRevision } = decodeKeyValue(row, value);
  // Its holder follows the source, and would never release it for a write to the copy.
  if (isReadLeaseKey(key)) return;
  if (id !== 0n) {
    const lease = findLease(backend, id);
    if (lease === undefined) return;
    writeLease(lease, writer);
    writeAttachment(id, key, writer, lease.isShared === true ? modRevision : undefined);
  }
  writer.put("key", row, value);
  const change = { main: modRevision, sub: subOfKeyRow(row), tombstone: false };
  writer.put("revision", revisionRow(change), key);
}
