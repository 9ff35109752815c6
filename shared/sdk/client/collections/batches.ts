/** Transactions over as many records as fit, for work that goes through a whole collection. */
import type { RpcError } from "../../../api/errors.ts";
import { assert } from "../../../base/assert.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { messageOf } from "../../../base/message-of.ts";
import { pause } from "../../../base/time/timers.ts";
import type { Store } from "../store/store.ts";
import { hostedRun } from "../transactions/stm.ts";
import type { StmRun } from "../transactions/stm.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import { OversizeError } from "./writer.ts";

/** With one new index, a record takes three or four of a transaction's 128 compares. */
const RECORDS_MAX = 30;
/** After this many commits, a size that had to shrink doubles again. */
const COMMITS_BEFORE_GROWTH = 16;
/** An edge's rate limit refills within a second. A batch that it still refuses after these waits fails. */
const RATE_WAIT_MILLISECONDS = 1000;
const RATE_WAITS_MAX = 5;

/**
 * `atomically` outside this process's queues of conflicting runs. Every write reads the catalog, so under
 * steady writes a step would wait behind all that have conflicted, and hold up all that follow.
 */
export function besideWriters<Result>(
  keys: Store<Bytes>,
  body: (run: StmRun<Bytes>) => Promise<Result>,
  wait: WaitOptions,
): Promise<{ readonly result: Result }> {
  return hostedRun(keys, body, wait, { isUnqueued: true });
}

export class Batches {
  readonly #keys: Store<Bytes>;
  readonly #wait: WaitOptions;
  /** The records of the next transaction: `1 <= size <= RECORDS_MAX`. */
  #size = RECORDS_MAX;
  #commits = 0;

  constructor(keys: Store<Bytes>, wait: WaitOptions) {
    this.#keys = keys;
    this.#wait = wait;
  }

  /**
   * Commits one transaction, in which `body` handles at most `size` records. If even one is too large,
   * the error names the record that `firstId` returns.
   */
  async commit<Result>(
    body: (run: StmRun<Bytes>, size: number) => Promise<Result>,
    firstId: () => string | undefined,
    waitsLeft = RATE_WAITS_MAX,
  ): Promise<Result> {
    assert(this.#size >= 1 && this.#size <= RECORDS_MAX, "a batch's size is within its bounds");
    let conflicts = 0;
    const attempt = (run: StmRun<Bytes>): Promise<Result> => {
      // A smaller batch is less likely to meet a record that is written often.
      const size = Math.ceil(this.#size / 2 ** conflicts);
      conflicts += 1;
      return body(run, size);
    };
    try {
      const { result } = await besideWriters(this.#keys, attempt, this.#wait);
      this.#commits += 1;
      if (this.#commits % COMMITS_BEFORE_GROWTH === 0) {
        this.#size = Math.min(2 * this.#size, RECORDS_MAX);
      }
      return result;
    } catch (error) {
      if (isRateLimited(error) && waitsLeft > 0) {
        await pause(RATE_WAIT_MILLISECONDS, this.#wait.signal);
        return this.commit(body, firstId, waitsLeft - 1);
      }
      if (!isTooLarge(error) || error instanceof OversizeError) throw error;
      if (this.#size === 1) {
        const id = firstId();
        if (id === undefined) throw error;
        throw unindexable(id, error);
      }
      this.#size = Math.ceil(this.#size / 2);
      return this.commit(body, firstId, waitsLeft);
    }
  }
}

/** An invalid record keeps the code `requestTooLarge`, which released programs get, but has its own advice. */
function unindexable(id: string, error: unknown): OversizeError {
  const reason = messageOf(error);
  if ((error as Partial<RpcError>).code !== "invalidValue") {
    return new OversizeError(id, `can't be indexed in one transaction (${reason})`);
  }
  return new OversizeError(
    id,
    `can't be indexed (${reason})`,
    "change it, or deploy code that accepts it",
  );
}

function isRateLimited(error: unknown): boolean {
  const { code, outcome } = Object(error) as Partial<RpcError>;
  return code === "rateLimited" && outcome === "none";
}

/** A smaller batch may avoid these errors, or else finds the record that causes them. */
const GENERAL_CODES = ["limitExceeded", "invalidArgument", "invalidValue"];

function isTooLarge(error: unknown): boolean {
  const { code, status, outcome } = Object(error) as Partial<RpcError>;
  if (code === "tooManyOps" || code === "requestTooLarge") return true;
  // A transport's size limit has only a general code, and none over gRPC or before 0.5.0.
  const isGeneral = code === undefined || GENERAL_CODES.includes(code);
  const isSize = status === "resourceExhausted" || status === "invalidArgument";
  return isSize && isGeneral && outcome === "none";
}
