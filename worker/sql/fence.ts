/**
 * The fence keeps a superseded instance of a Durable Object from responding out of its memory.
 *
 * The rule: an instance responds to an input only if it was the current one at some moment after that
 * input was sent. The response then holds at that moment, and whatever a successor does is concurrent
 * with it. The platform gives two proofs of such a moment:
 *
 * 1. A call reaches only the current instance. So the response to a call's argument needs nothing more:
 *    `unary-link.ts` has the clients' calls, and `stub-transport.ts` those between voters.
 * 2. A superseded instance's writes never become durable, and the output gate holds back every output
 *    until all earlier writes are. So any write after the input's arrival is a proof.
 *
 * A message on an open socket, the result of the instance's own call and a timer prove nothing. Their
 * responses pass the fence, which writes a row if nothing else was written. That takes as long as any
 * durable write, and holds back all other outputs too.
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
   * If it throws, the output must not leave. `onFault` has then been told why.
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

  /** Like `pass`, but returns whether the output may leave. If it may not, the object is about to restart. */
  tryPass(since?: number): boolean {
    try {
      this.pass(since);
      return true;
    } catch {
      return false;
    }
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
export const NO_FENCE: Pick<Fence, "pass" | "tryPass"> = {
  pass: () => undefined,
  tryPass: () => true,
};
