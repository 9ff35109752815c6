/**
 * One voter's part in a restore (`coordinator.ts` has the protocol): it stages the rows beside its empty
 * state, switches to them, and switches back if the restore is not committed.
 */
import { KEY_BYTES_MAX, TABLES } from "../../../shared/backend/backend.ts";
import type { Backend, ShadowBackend, Table } from "../../../shared/backend/backend.ts";
import { MalformedError } from "../../../shared/base/byte-reader.ts";
import { textOf } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import { pause } from "../../../shared/base/time/timers.ts";
import { decodePiece, PieceWriter } from "../../../shared/peer/backup/restore-protocol.ts";
import type { TableRow } from "../../../shared/peer/backup/restore-protocol.ts";
import type { Host } from "../../../shared/peer/host.ts";
import type { Peer } from "../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { MemberTable } from "../../../shared/peer/state/member-table.ts";
import { SqlBackend } from "../../sql/sql-backend.ts";
import type { Sql } from "../../sql/sql.ts";
import { HttpError } from "../../http/problem.ts";
import { coordinatorOf } from "./restore-calls.ts";
import type { CallVoter, RestoreOutcome, RestorePoint } from "./restore-calls.ts";
import { clearRestore, readRestore, readUndo, writeRestore } from "./restore-record.ts";
import type { RestoreRecord } from "./restore-record.ts";
import { RestoredQuotas } from "./restored-quotas.ts";
import { seatAt } from "../../cluster/voter-ids.ts";

export interface RunningVoter {
  readonly peer: Peer;
  readonly backend: Backend;
}

/** The object around a participant. */
export interface RestoreHost {
  readonly sql: Sql;
  /** The voter's number. */
  readonly number: number;
  /** Returns the running voter. Throws `HttpError` if there is none. */
  readonly serving: () => Promise<RunningVoter>;
  /** Whether the object's storage is a voter's. It isn't once it was lost, or erased after a removal. */
  readonly isVoter: () => boolean;
  readonly call: CallVoter;
  readonly after: Schedule;
  /** Restarts the object, once its writes are durable and pending responses have left. */
  readonly restart: () => void;
  readonly report: Host["report"];
}

/** The tables that clients' data is in. A store is empty if they are. */
const DATA_TABLES: readonly Table[] = ["key", "revision", "lease", "auth"];

/** An upload that pauses for this long is discarded. Until then its timer keeps the object in memory. */
const ABANDONED_MILLISECONDS = 120_000;

const OUTCOME_RETRY_MILLISECONDS = 250;
/** After this many failures the object restarts, and asks again when its next request wakes it. */
const OUTCOME_ATTEMPTS = 40;

export const COMPLETING = "a restore is being completed: try again in a moment";
const INTERRUPTED = "the restore was interrupted, and the store is still empty: repeat it";

interface Upload {
  readonly session: string;
  readonly node: RunningVoter;
  readonly shadow: ShadowBackend;
  readonly quotas: RestoredQuotas;
  pieces: number;
  cancelExpiry: () => void;
}

export class Participant {
  readonly #host: RestoreHost;
  #upload: Upload | undefined;
  #isStopped = false;
  /** The coordinator of the prepared session has lost its record, so it will never report a commit. */
  #isCoordinatorLost = false;

  constructor(host: RestoreHost) {
    this.#host = host;
  }

  /** The member is stopped for a restore, and the object will restart. */
  get isStopped(): boolean {
    return this.#isStopped;
  }

  get isUploading(): boolean {
    return this.#upload !== undefined;
  }

  /** Called when the object starts. Returns true if the member must not start, because a restore is in doubt. */
  resume(): boolean {
    const record = readRestore(this.#host.sql);
    if (record?.state !== "prepared") return false;
    this.#isStopped = true;
    void this.#settle(record, new SqlBackend(this.#host.sql));
    return true;
  }

  /** Starts an upload, in place of any earlier one. */
  async open(session: string): Promise<void> {
    const node = await this.running();
    assertEmpty(node.backend);
    this.discard(this.#upload?.session);
    const shadow = node.backend.shadow();
    const cancelExpiry = this.#expiryOf(session);
    this.#upload = { session, node, shadow, quotas: new RestoredQuotas(), pieces: 0, cancelExpiry };
  }

  /** Returns the running voter. Throws 503 once a restore has stopped it. */
  async running(): Promise<RunningVoter> {
    const node = this.#isStopped ? undefined : await this.#host.serving();
    if (node === undefined || this.#isStopped) throw new HttpError(503, COMPLETING);
    return node;
  }

  /** Stages a piece. A piece that was staged before is ignored. */
  async stage(session: string, number: number, piece: Bytes): Promise<void> {
    const { node } = this.uploadOf(session);
    const { dbSizeQuota } = await node.peer.services.maintenance.status(OWN_CALL);
    const upload = this.uploadOf(session);
    if (number < upload.pieces) return;
    if (number > upload.pieces) throw new HttpError(400, `piece ${upload.pieces} is missing`);
    const rows = dataRowsOf(piece);
    // A client may have written meanwhile, which the operator should learn before the upload ends.
    assertEmpty(node.backend);
    try {
      putRows(upload.shadow, rows);
      upload.quotas.add(rows);
    } catch (error) {
      this.discard(session);
      throw new HttpError(409, `${INTERRUPTED} (${messageOf(error)})`);
    }
    // The staged rows are counted in pages, as the quota will count them.
    if (dbSizeQuota > 0 && node.backend.sizes().inUseBytes > dbSizeQuota) {
      this.discard(session);
      const remedy = "raise QUORATE_QUOTA_BYTES, or compact the source and save it again";
      throw new HttpError(
        507,
        `the snapshot exceeds the store's quota of ${dbSizeQuota} bytes: ${remedy}`,
      );
    }
    upload.pieces += 1;
    upload.cancelExpiry();
    upload.cancelExpiry = this.#expiryOf(session);
  }

  discard(session: string | undefined): void {
    const upload = this.#upload;
    if (upload === undefined || upload.session !== session) return;
    this.#upload = undefined;
    upload.cancelExpiry();
    void upload.shadow.discard();
  }

  /** Throws 409 unless this session is being uploaded here. */
  uploadOf(session: string): Upload {
    if (this.#upload?.session !== session) throw new HttpError(409, INTERRUPTED);
    return this.#upload;
  }

  /**
   * Stops the member and switches to the staged rows. At the coordinator this commits the restore. Any
   * other voter keeps its former rows, and asks for the outcome. Either way the object then restarts.
   */
  async install(session: string, point: RestorePoint, clusterRows: Bytes): Promise<void> {
    const { sql, number, restart } = this.#host;
    const upload = this.uploadOf(session);
    const { node, shadow } = upload;
    if (upload.pieces !== point.pieces)
      throw new HttpError(400, `${upload.pieces} pieces were uploaded, not ${point.pieces}`);
    assertRestorable(node, point);
    this.#upload = undefined;
    upload.cancelExpiry();
    this.#isStopped = true;
    const state = coordinatorOf(session) === number ? "committed" : "prepared";
    let record: RestoreRecord;
    try {
      await node.peer.stop();
      // The member may have applied a write while it stopped.
      assertRestorable(node, point);
      record = { session, state, formerIndex: node.backend.visibleIndex };
      const undo = state === "prepared" ? piecesOf(node.backend) : [];
      putRows(shadow, decodePiece(clusterRows));
      if (new MemberTable(node.backend).supports("quotas")) {
        shadow.apply((writer) => upload.quotas.write(writer));
      }
      await shadow.install(point.index, () => writeRestore(sql, record, undo));
    } catch (error) {
      restart();
      throw error instanceof HttpError
        ? error
        : new HttpError(409, `${INTERRUPTED} (${messageOf(error)})`);
    }
    if (state === "prepared") void this.#settle(record, node.backend);
    else restart();
  }

  /** Returns what this voter knows of a session. Throws 503 while the coordinator may still report a commit. */
  outcomeOf(session: string): RestoreOutcome {
    const record = readRestore(this.#host.sql);
    if (record?.session !== session) return this.#host.isVoter() ? false : "unknown";
    if (record.state === "committed") return true;
    if (!this.#isCoordinatorLost) throw new HttpError(503, COMPLETING);
    return false;
  }

  /** Returns the numbers of the store's other voters. */
  otherVoters(backend: Backend): number[] {
    return new MemberTable(backend).members
      .map(({ peerUrls }) => seatAt(peerUrls[0] ?? "").number)
      .filter((number) => number !== this.#host.number);
  }

  /** Asks for the outcome, keeps or undoes the switch, and restarts the object. */
  async #settle({ session, formerIndex }: RestoreRecord, backend: Backend): Promise<void> {
    const { sql, report, restart } = this.#host;
    try {
      if (await this.#isCommitted(session, backend)) {
        writeRestore(sql, { session, state: "committed", formerIndex }, []);
      } else {
        const shadow = backend.shadow();
        for (const piece of readUndo(sql)) putRows(shadow, decodePiece(piece));
        await shadow.install(formerIndex, () => clearRestore(sql));
        report("warn", "a restore was interrupted and rolled back");
      }
    } catch (error) {
      report("error", `can't complete a restore yet: ${messageOf(error)}`);
    }
    restart();
  }

  async #isCommitted(session: string, backend: Backend): Promise<boolean> {
    const outcome = await this.#askOutcome(coordinatorOf(session), session);
    if (outcome !== "unknown") return outcome;
    this.#isCoordinatorLost = true;
    for (const number of this.otherVoters(backend)) {
      if ((await this.#askOutcome(number, session)) === true) return true;
    }
    return false;
  }

  async #askOutcome(number: number, session: string): Promise<RestoreOutcome> {
    const { call, after } = this.#host;
    for (let attempt = 1; ; attempt += 1) {
      try {
        return (await call(number, { kind: "outcome", session })) as RestoreOutcome;
      } catch (error) {
        if (attempt === OUTCOME_ATTEMPTS) throw error;
        await pause(OUTCOME_RETRY_MILLISECONDS, undefined, after);
      }
    }
  }

  #expiryOf(session: string): () => void {
    return this.#host.after(ABANDONED_MILLISECONDS, () => this.discard(session));
  }
}

/** Whether a restore could fill the store, and whether one is doing so. */
export interface RestoreState {
  isEmpty(): boolean;
  readonly isUploading: boolean;
}

/** Whether the store has no keys, history, leases or users, as a restore requires. */
export function isEmpty(backend: Backend): boolean {
  let hasRow = false;
  for (const table of DATA_TABLES) {
    if (!hasRow) backend.scan(table, { keysOnly: true }, () => !(hasRow = true));
  }
  return !hasRow;
}

function assertEmpty(backend: Backend): void {
  if (isEmpty(backend)) return;
  const remedy =
    "set QUORATE_CLUSTER to a new name, deploy, and restore before any client writes; or name a new store with --store";
  throw new HttpError(
    409,
    `the store is not empty: it has keys, history, leases or users, and nothing is overwritten. To get an empty store, ${remedy}`,
  );
}

function assertRestorable({ backend, peer }: RunningVoter, point: RestorePoint): void {
  assertEmpty(backend);
  const { lastIndex, term } = peer.raftStatus();
  const isSame = JSON.stringify(new MemberTable(backend).membership) === point.membership;
  if (!isSame || lastIndex >= point.index || term >= point.term) {
    throw new HttpError(409, `${INTERRUPTED} (the voters changed meanwhile)`);
  }
}

/** Decodes an uploaded piece, which may hold clients' data but nothing about the cluster. */
function dataRowsOf(piece: Bytes): readonly TableRow[] {
  try {
    const rows = decodePiece(piece);
    for (const { table, key } of rows) {
      const isData =
        DATA_TABLES.includes(table) || (table === "meta" && textOf(key).startsWith("mvcc/"));
      if (!isData || key.length === 0 || key.length > KEY_BYTES_MAX) {
        throw new MalformedError(`it has an invalid row of the table ${table}`);
      }
    }
    return rows;
  } catch (error) {
    if (!(error instanceof MalformedError)) throw error;
    throw new HttpError(400, `the piece is malformed: ${error.message}`);
  }
}

function putRows(shadow: ShadowBackend, rows: readonly TableRow[]): void {
  shadow.apply((writer) => {
    for (const { table, key, value } of rows) writer.put(table, key, value);
  });
}

/** Returns all rows of an empty store. */
function piecesOf(backend: Backend): Bytes[] {
  const writer = new PieceWriter();
  for (const table of TABLES) {
    backend.scan(table, {}, (key, value) => {
      writer.put(table, key, value);
      return true;
    });
  }
  return writer.finish();
}
