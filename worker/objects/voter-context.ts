/** The part of `DurableObjectState` that a voter and its restore use. */
import type { Sql } from "../sql/sql.ts";
import type { LinkSocket } from "../upstream/named-stores/not-ready.ts";

export interface VoterContext {
  readonly id: { readonly name?: string | undefined };
  readonly storage: {
    readonly sql: Sql;
    deleteAll(): Promise<void>;
    deleteAlarm(): Promise<void>;
    sync(): Promise<void>;
  };
  getWebSockets?(): LinkSocket[];
  abort(reason: string): void;
}
