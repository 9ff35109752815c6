/**
 * The identity of a member in a Durable Object. It learns it from the cluster once and stores it
 * beside its data.
 *
 * - `member`: the cluster id and member id, in decimal. There is no row before it joins or after
 *   its removal.
 * - `former_member`: its earlier ids. They are never used again, because their votes and log are
 *   gone.
 */
import { assert } from "../../shared/base/assert.ts";
import type { Sql } from "./sql.ts";
import { consume, textOfColumn } from "./sql.ts";

export interface MemberIdentity {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

/** The tables of the member's log and backend. All other tables outlive a member. */
const PEER_TABLES = /^(log|log_more|log_state|backend|disk_record|(g|damaged)\d+_\w+)$/;

export class IdentityStore {
  readonly #sql: Sql;

  constructor(sql: Sql) {
    this.#sql = sql;
    consume(
      sql.exec(
        "CREATE TABLE IF NOT EXISTS member (one INTEGER PRIMARY KEY, cluster TEXT, id TEXT)",
      ),
    );
    consume(sql.exec("CREATE TABLE IF NOT EXISTS former_member (id TEXT PRIMARY KEY)"));
  }

  get current(): MemberIdentity | undefined {
    const [row] = [...this.#sql.exec("SELECT cluster, id FROM member")];
    if (row === undefined) return undefined;
    const { cluster, id } = row;
    return { clusterId: BigInt(textOfColumn(cluster)), memberId: BigInt(textOfColumn(id)) };
  }

  /** Whether this object once had this member id. */
  isFormer(memberId: bigint): boolean {
    const rows = this.#sql.exec("SELECT id FROM former_member WHERE id = ?", String(memberId));
    return [...rows].length > 0;
  }

  /** Whether this object once had any other member id. */
  get hasFormer(): boolean {
    return [...this.#sql.exec("SELECT id FROM former_member LIMIT 1")].length > 0;
  }

  /** Whether the data of the current or a former member are stored here. */
  get hasData(): boolean {
    return this.#peerTables().length > 0;
  }

  /** Takes this identity. The object must have no data. */
  adopt({ clusterId, memberId }: MemberIdentity): void {
    assert(this.current === undefined && !this.hasData, "adopted where a member is");
    const insert = "INSERT INTO member VALUES (1, ?, ?)";
    consume(this.#sql.exec(insert, String(clusterId), String(memberId)));
  }

  /** Gives up the identity. The data stay until `wipe`. */
  retire(): void {
    const former = "INSERT OR IGNORE INTO former_member SELECT id FROM member";
    consume(this.#sql.exec(former));
    consume(this.#sql.exec("DELETE FROM member"));
  }

  /**
   * Drops a former member's data. Call it only before a member has run, because its cursors lock
   * the tables.
   */
  wipe(): void {
    assert(this.current === undefined, "a member's data are not to be dropped");
    for (const name of this.#peerTables()) consume(this.#sql.exec(`DROP TABLE ${name}`));
  }

  #peerTables(): string[] {
    const rows = [...this.#sql.exec("SELECT name FROM sqlite_master WHERE type = 'table'")];
    return rows.map(({ name }) => textOfColumn(name)).filter((name) => PEER_TABLES.test(name));
  }
}
