/**
 * The fence keeps a superseded instance of a Durable Object from responding out of its memory.
 *
 * The platform checks that an instance is the only one only when an event starts and when storage
 * is accessed. A superseded instance's writes never become durable, and the output gate holds back
 * every output until all earlier writes are durable. So each output of a member (a vote, an
 * acknowledgement, a heartbeat, a response) must follow a write that was made after the input that
 * it responds to arrived. The fence writes a row of its own if there was no such write.
 * The response to a POSTed call is exempt; `link-post.ts` says why.
 */
import { consume, type Sql } from "./sql.ts";

export class Fence {
  readonly #sql: Sql;
  readonly #onFault: (error: Error) => void;
  #writes = 0;
  #hasWrittenInTurn = false;

  /** `onFault` is called when a write fails, as on full storage. It must abort the object. */
  constructor(sql: Sql, onFault: (error: Error) => void) {
    this.#sql = sql;
    this.#onFault = onFault;
    consume(sql.exec("CREATE TABLE IF NOT EXISTS fence (one INTEGER PRIMARY KEY, turns INTEGER)"));
    consume(sql.exec("INSERT OR IGNORE INTO fence VALUES (1, 0)"));
  }

  /** Counts the writes so far. Read it when an input arrives, and give it to `pass`. */
  get writes(): number {
    return this.#writes;
  }

  /**
   * Must be called before an output leaves, in the same turn. Writes at most one row per turn.
   * If it throws SQLite's error, the output must not leave.
   *
   * @param since The value of `writes` at or after the arrival of the latest input that the output
   *   may respond to. Without it, only a write in this turn spares the row.
   */
  pass(since = this.#writes): void {
    if (this.#hasWrittenInTurn || this.#writes > since) return;
    try {
      consume(this.#sql.exec("UPDATE fence SET turns = turns + 1"));
    } catch (error) {
      this.#onFault(error instanceof Error ? error : new Error(String(error)));
      throw error;
    }
    this.noteWrite();
  }

  /** Tells the fence that a statement has just changed a row. */
  noteWrite(): void {
    this.#writes += 1;
    if (this.#hasWrittenInTurn) return;
    this.#hasWrittenInTurn = true;
    // This runs before the turn ends. Code after an `await` may be in a later turn.
    queueMicrotask(() => {
      this.#hasWrittenInTurn = false;
    });
  }
}

/** The fence of an object whose responses are correct even after it was superseded. */
export const NO_FENCE: Pick<Fence, "pass"> = { pass: () => undefined };
