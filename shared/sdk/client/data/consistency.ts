/**
 * Consistency levels of reads, and the session token. The token is the highest revision that a
 * client has seen. Another client that receives it reads at least that revision. A named store's
 * token is `<cluster id in hex>-<revision>`, as in the HTTP API, and no other store accepts it.
 */
import { RpcError } from "../../../api/errors.ts";
import type { Freshness } from "../../../wire/link.ts";
import { invalid, refuse } from "../../../api/arguments.ts";
import type { Connection } from "../../../transport/connection.ts";

/**
 * How fresh a read must be.
 *
 * - `linearizable` (default): the read sees every write that completed before it began.
 * - `session`: it sees what this client has written and read, and what its session tokens cover.
 * - `{ maxAgeMilliseconds }`: bounded staleness. The client serves repeated reads from its memory.
 * - `serializable`: the local state of one member, however stale. A member with a leader is
 *   preferred.
 */
export type Consistency =
  | "linearizable"
  | "session"
  | "serializable"
  | { readonly maxAgeMilliseconds: number };

const TOKEN = /^(?:([\da-f]{1,16})-)?(\d{1,15})$/;

interface Mark {
  readonly storeId: string | undefined;
  readonly revision: number;
}

/** The highest revision that any view of a client has seen. */
export class SessionMark {
  readonly #connection: Pick<Connection, "isNamed" | "storeId"> | undefined;
  #storeId: string | undefined;
  #revision = 0;
  /** A token whose store has not responded to this client yet. */
  #unconfirmed: Mark | undefined;

  constructor(connection?: Pick<Connection, "isNamed" | "storeId">) {
    this.#connection = connection;
  }

  /** What a session read must see. */
  get revision(): number {
    return Math.max(this.#revision, this.#unconfirmed?.revision ?? 0);
  }

  /** The mark as a string, to pass to another client or to keep across a restart. */
  get token(): string {
    const { storeId = this.#storeId, revision = 0 } = this.#unconfirmed ?? {};
    const own = (this.#storeId ?? storeId) === storeId ? this.#revision : 0;
    return `${storeId ? `${storeId}-` : ""}${Math.max(own, revision)}`;
  }

  saw(revision: number): void {
    const storeId = this.#connection?.storeId;
    // A successor counts its revisions from the start.
    if (this.#storeId !== undefined && this.#storeId !== storeId) this.#revision = 0;
    this.#storeId = storeId;
    if (this.#unconfirmed && this.#unconfirmed.storeId === storeId) {
      this.#revision = this.revision;
      this.#unconfirmed = undefined;
    }
    if (revision > this.#revision) this.#revision = revision;
  }

  join(token: string): void {
    const [, storeId, digits] = TOKEN.exec(token) ?? [];
    if (digits === undefined || (storeId && !this.#connection?.isNamed)) {
      throw invalid(`${JSON.stringify(token)} is not a session token of this store`);
    }
    const revision = Number(digits);
    if (storeId === undefined || storeId === this.#connection?.storeId) return this.saw(revision);
    const earlier = this.#unconfirmed ?? { storeId, revision };
    if (earlier.storeId !== storeId) throw invalid("the session tokens are from different stores");
    this.#unconfirmed = { storeId, revision: Math.max(revision, earlier.revision) };
  }

  /** Makes a session read. Its response tells which store the client is connected to. */
  async guard<Result>(read: () => Promise<Result>): Promise<Result> {
    const demanded = this.revision;
    const result = await read().catch((error: unknown) => {
      if ((error as RpcError).code !== "futureRev") throw error;
      this.saw(0);
      this.#rejectForeignToken();
      // The mark has dropped if it was a deleted store's.
      if (this.revision >= demanded) throw error;
      return read();
    });
    this.#rejectForeignToken();
    return result;
  }

  #rejectForeignToken(): void {
    if (this.#unconfirmed === undefined || this.#storeId === undefined) return;
    this.#unconfirmed = undefined;
    const text = "the session token is from another store, or from a deleted one: discard it";
    throw new RpcError("failedPrecondition", text, { code: "clusterIdMismatch" });
  }
}

const LEVELS = "linearizable, session, serializable or { maxAgeMilliseconds }";

/** Translates a consistency level to the fields of a range request. */
export function readLevel(
  consistency: Consistency,
  session: Pick<SessionMark, "revision">,
): { readonly serializable: boolean; readonly fresh?: Freshness } {
  if (consistency === "linearizable") return { serializable: false };
  if (consistency === "serializable") return { serializable: true };
  if (consistency === "session") {
    return { serializable: true, fresh: { atLeastRevision: session.revision } };
  }
  const { maxAgeMilliseconds } = Object(consistency) as Partial<typeof consistency>;
  if (!Number.isSafeInteger(maxAgeMilliseconds)) refuse("consistency", LEVELS, consistency);
  return { serializable: true, fresh: { maxAgeMilliseconds } };
}
