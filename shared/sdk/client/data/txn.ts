/**
 * A typed builder for transactions: the type of the results follows from the operations.
 *
 * The success branch is called `do`, not `then`, because `await` treats any object with a `then`
 * method as a promise.
 */
import type { CallOptions } from "../../../transport/caller.ts";
import type {
  AnyOperation,
  AnyTransaction,
  Condition,
  Operation,
  ResultsOf,
} from "./operations.ts";

type Operations<Value> = readonly AnyOperation<Value>[];

/**
 * The result of a transaction. `succeeded` tells which branch ran, and `results` has one item per
 * operation of that branch.
 */
export type TxnResult<
  Value,
  Do extends Operations<Value> = readonly Operation<Value>[],
  Else extends Operations<Value> = readonly Operation<Value>[],
> =
  | {
      readonly succeeded: true;
      readonly results: ResultsOf<Do, Value>;
      readonly revision: number;
    }
  | {
      readonly succeeded: false;
      readonly results: ResultsOf<Else, Value>;
      readonly revision: number;
    };

type Commit<Value> = (
  transaction: AnyTransaction<Value>,
  options: CallOptions,
) => Promise<TxnResult<Value>>;

/**
 * Builds a transaction step by step. Nothing is sent before `commit()`.
 *
 * @deprecated Use `store.txn({ if, do, else })`.
 */
export class TxnBuilder<
  Value,
  Do extends Operations<Value> = readonly [],
  Else extends Operations<Value> = readonly [],
> {
  readonly #commit: Commit<Value>;
  readonly #parts = {
    if: [] as Condition[],
    do: [] as AnyOperation<Value>[],
    else: [] as AnyOperation<Value>[],
  };

  constructor(commit: Commit<Value>) {
    this.#commit = commit;
  }

  /** Adds conditions. All conditions must hold for the `do` branch to run. */
  if(...conditions: readonly Condition[]): this {
    this.#parts.if.push(...conditions);
    return this;
  }

  /** Adds operations that run if all conditions hold. */
  do<More extends Operations<Value>>(
    ...operations: More
  ): TxnBuilder<Value, readonly [...Do, ...More], Else> {
    this.#parts.do.push(...operations);
    return this as unknown as TxnBuilder<Value, readonly [...Do, ...More], Else>;
  }

  /** Adds operations that run if a condition does not hold. */
  else<More extends Operations<Value>>(
    ...operations: More
  ): TxnBuilder<Value, Do, readonly [...Else, ...More]> {
    this.#parts.else.push(...operations);
    return this as unknown as TxnBuilder<Value, Do, readonly [...Else, ...More]>;
  }

  /**
   * Sends the transaction. A failed condition is no error: check `succeeded`.
   *
   * @throws {RpcError} If the transaction is invalid or rejected, or the cluster is unreachable.
   */
  commit(options: CallOptions = {}): Promise<TxnResult<Value, Do, Else>> {
    return this.#commit(this.#parts, options) as Promise<TxnResult<Value, Do, Else>>;
  }
}
