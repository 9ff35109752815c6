/**
 * Hands a relay's large results to their callers as room frees up. Equal reads are merged, so one result
 * may have thousands of callers, and each response is a copy of it. They take turns as a member's
 * reads do (`read-pacer.ts`).
 *
 * Different results may arrive faster than their callers read. Those that exceed the isolate's budget
 * are dropped, and their callers retry.
 */
import { rpcError } from "../../../shared/api/errors.ts";
import { assert } from "../../../shared/base/assert.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import { OBJECT_BUDGETS } from "../../../shared/peer/budgets.ts";
import { LARGE_RESULT_BYTES, ReadPacer } from "../../../shared/peer/service/kv/read-pacer.ts";
import type { CallContext } from "../../../shared/peer/services.ts";
import { RELAY_RESULTS } from "../../host/isolate-budget.ts";

export function isLargeResult(outcome: unknown): outcome is Bytes {
  return outcome instanceof Uint8Array && outcome.length >= LARGE_RESULT_BYTES;
}

export class ResultPacer {
  readonly #pacer: ReadPacer;
  readonly #reserve = RELAY_RESULTS.join();
  /** The results that wait, each with the number of its callers. `#bytes` counts each result once. */
  readonly #callers = new Map<Bytes, number>();
  #bytes = 0;

  constructor(now: () => number, after: Schedule) {
    const defer = (run: () => void): void => void after(0, run);
    this.#pacer = new ReadPacer({ now, schedule: after, defer }, OBJECT_BUDGETS);
  }

  /** Resolves when the caller may copy the result. Rejects if it was dropped, or the call is cancelled. */
  async awaitTurn(call: CallContext, result: Bytes): Promise<void> {
    const count = (): void => this.#pacer.count(call, result.length, result);
    if (!this.#pacer.mustWait(call)) return count();
    this.#hold(result);
    try {
      await this.#pacer.wait(call, count);
    } finally {
      this.#release(result);
    }
  }

  #hold(result: Bytes): void {
    const callers = this.#callers.get(result) ?? 0;
    if (callers === 0) {
      const bytes = this.#bytes + result.length;
      const fits = bytes <= this.#reserve(bytes);
      // One result may always wait, or its many callers would each fetch it again.
      if (!fits && this.#callers.size > 0) throw rpcError("requestTooManyRequests");
      this.#bytes = bytes;
    }
    this.#callers.set(result, callers + 1);
  }

  #release(result: Bytes): void {
    const callers = this.#callers.get(result);
    assert(callers !== undefined, "a result is released once for each caller");
    if (callers > 1) {
      this.#callers.set(result, callers - 1);
      return;
    }
    this.#callers.delete(result);
    this.#bytes -= result.length;
    this.#reserve(this.#bytes);
  }
}
