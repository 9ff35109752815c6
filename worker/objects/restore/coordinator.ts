/**
 * Restores a snapshot into an empty serverless store. As with etcd, every voter gets the same state and
 * restarts with an empty log. The rows bypass the Raft log, so they are written once, and the store serves
 * its empty state during the upload. A two-phase commit makes the switch atomic:
 *
 * 1. Upload. The coordinator, which is any voter, sends each piece to all voters. They stage it in a
 *    shadow of their backend, which a restart discards.
 * 2. Prepare. Every other voter stops, checks that it is still empty, and switches to the staged
 *    rows. The same transaction stores its former rows. It stays stopped, also across restarts, until it
 *    has learnt the outcome from the coordinator.
 * 3. Commit. The coordinator does the same, and its transaction is the decision. A coordinator that has no
 *    record of a session, and isn't committing it, never will: the others then switch back.
 *
 * If the coordinator has lost its storage, a prepared voter asks all others. It switches back only if none
 * of them has learnt of a commit. Otherwise a majority could switch back and take writes, which the one
 * restored voter would overwrite with its higher term.
 *
 * No acknowledged write is lost: the voter that acknowledged it has applied it, and so refuses.
 */
import type { BackendReader } from "../../../shared/backend/backend.ts";
import { eightBytes, textOf } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { PieceWriter, RESTORE_FORMAT } from "../../../shared/peer/backup/restore-protocol.ts";
import type { Restored } from "../../../shared/peer/backup/restore-protocol.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { MemberTable, TERM_KEY } from "../../../shared/peer/state/member-table.ts";
import { HttpError } from "../../http/problem.ts";
import { COMPLETING, Participant } from "./participant.ts";
import type { RestoreHost } from "./participant.ts";
import { newSession } from "./restore-calls.ts";
import type { RestoreCall, RestoreOutcome, RestorePoint } from "./restore-calls.ts";

/** The other voters' logs and terms may be ahead of the coordinator's, and grow until they stop. */
const INDEX_MARGIN = 10_000;
const TERM_MARGIN = 100;

/** Rows of `meta` that describe the cluster and stay. Alarms and idempotency keys belong to the former state. */
const KEPT_META = /^peer\.(?!alarm\.|writes$)/;

const COORDINATOR_GONE =
  "the outcome of the restore is unknown, because the voter that ran it has left the store: repeat the restore, which is refused if it succeeded";

export class Coordinator {
  readonly #host: RestoreHost;
  readonly participant: Participant;
  #commit: { readonly session: string; readonly done: Promise<void> } | undefined;

  constructor(host: RestoreHost) {
    this.#host = host;
    this.participant = new Participant(host);
  }

  /** Serves a step of `restore-protocol.ts`. Throws `HttpError`. */
  async step(query: URLSearchParams, body: Bytes): Promise<Response> {
    const session = query.get("session") ?? "";
    switch (query.get("step") ?? "") {
      case "begin":
        return Response.json({ session: await this.#begin(countOf(query, "format")) });
      case "rows":
        await this.#atAll({ kind: "rows", session, piece: countOf(query, "piece") }, body);
        return Response.json({});
      case "abort":
        await this.#atAll({ kind: "discard", session });
        return Response.json({});
      case "commit": {
        const restored = await this.#commitOnce(session, query);
        return Response.json(restored ?? {}, { status: restored === undefined ? 202 : 200 });
      }
      default:
        throw new HttpError(400, "step must be begin, rows, commit or abort");
    }
  }

  /** Serves a call from a voter, which may be this one. */
  async handle(call: RestoreCall, body: Bytes): Promise<RestoreOutcome> {
    const { participant } = this;
    const { session } = call;
    if (call.kind === "outcome") return this.#outcomeOf(session);
    if (call.kind === "open") await participant.open(session);
    else if (call.kind === "rows") await participant.stage(session, call.piece, body);
    else if (call.kind === "prepare") await participant.install(session, call.point, body);
    else participant.discard(session);
    return true;
  }

  async #begin(format: number): Promise<string> {
    if (format !== RESTORE_FORMAT) {
      throw new HttpError(
        400,
        "this store can't read the client's rows: use the same version of Quorate for both",
      );
    }
    const { peer } = await this.participant.running();
    // This voter may lag behind a write or a membership change.
    await peer.services.cluster.memberList({ linearizable: true }, OWN_CALL);
    const session = newSession(this.#host.number);
    await this.participant.open(session);
    await this.#atOthers({ kind: "open", session }).catch(async (error: unknown) => {
      await this.#atAll({ kind: "discard", session }).catch(() => undefined);
      throw error;
    });
    return session;
  }

  /** Returns undefined while the voters are restarting. */
  async #commitOnce(session: string, query: URLSearchParams): Promise<Restored | undefined> {
    const outcome = await this.#outcomeOf(session);
    if (outcome === "unknown") throw new HttpError(409, COORDINATOR_GONE);
    if (outcome) {
      if (this.participant.isStopped) return undefined;
      const { peer } = await this.participant.running();
      const { header, isEnabled } = await peer.services.auth.status(OWN_CALL);
      return { revision: header.revision, isAuthEnabled: isEnabled };
    }
    if (this.#commit !== undefined) throw new HttpError(503, COMPLETING);
    const done = this.#runCommit(session, query).finally(() => (this.#commit = undefined));
    this.#commit = { session, done };
    await done;
    return undefined;
  }

  async #runCommit(session: string, query: URLSearchParams): Promise<void> {
    const { backend, peer } = this.participant.uploadOf(session).node;
    const pieces = countOf(query, "pieces");
    try {
      const version = countOf(query, "version");
      const isNewer = version > new MemberTable(backend).version;
      if (isNewer && !(await peer.raiseVersion(version))) {
        throw new HttpError(
          409,
          "the snapshot needs a newer version of Quorate: deploy that first",
        );
      }
      const { lastIndex, term } = peer.raftStatus();
      const point: RestorePoint = {
        pieces,
        index: lastIndex + INDEX_MARGIN,
        term: term + TERM_MARGIN,
        membership: JSON.stringify(new MemberTable(backend).membership),
      };
      const rows = clusterRowsOf(backend, point);
      await this.#atOthers({ kind: "prepare", session, point }, rows);
      await this.participant.install(session, point, rows);
    } catch (error) {
      // The others are about to hear that it failed, so this session must never commit.
      await this.#atAll({ kind: "discard", session }).catch(() => undefined);
      throw error;
    }
  }

  async #outcomeOf(session: string): Promise<RestoreOutcome> {
    if (this.#commit?.session === session) await this.#commit.done.catch(() => undefined);
    return this.participant.outcomeOf(session);
  }

  async #atAll(call: RestoreCall, body: Bytes = new Uint8Array()): Promise<void> {
    await allSettled([this.#atOthers(call, body), this.handle(call, body)]);
  }

  /** Throws unless the session is being uploaded here. */
  async #atOthers(call: RestoreCall, body?: Bytes): Promise<void> {
    const { backend } = this.participant.uploadOf(call.session).node;
    const others = this.participant.otherVoters(backend);
    await allSettled(others.map((number) => this.#host.call(number, call, body)));
  }
}

/** Waits for all, then throws the first failure. */
async function allSettled(work: readonly Promise<unknown>[]): Promise<void> {
  const failure = (await Promise.allSettled(work)).find((each) => each.status === "rejected");
  if (failure !== undefined) throw failure.reason;
}

/** The cluster's identity, members and version, as one piece. */
function clusterRowsOf(backend: BackendReader, { term }: RestorePoint): Bytes {
  const writer = new PieceWriter();
  for (const table of ["member", "meta"] as const) {
    backend.scan(table, {}, (key, value) => {
      if (table === "member" || KEPT_META.test(textOf(key))) writer.put(table, key, value);
      return true;
    });
  }
  writer.put("meta", TERM_KEY, eightBytes(term));
  return writer.finish()[0] as Bytes;
}

function countOf(query: URLSearchParams, name: string): number {
  const text = query.get(name) ?? "";
  if (/^\d{1,9}$/.test(text)) return Number(text);
  throw new HttpError(400, `${name} must be a whole number`);
}
