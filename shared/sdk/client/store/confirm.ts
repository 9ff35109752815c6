/** Asks the store whether a lease, or something that depends on one, is still held. */
import type { CallOptions } from "../../../transport/caller.ts";
import { throwIfAborted } from "../../../transport/signals.ts";

/**
 * What the client adds to each lease, lock, leadership, job and tick. Their public types lack it,
 * because apps implement those types too, for example in mocks.
 */
export interface Confirmable {
  readonly confirm: (options?: CallOptions) => Promise<void>;
}

/** The symbol is registered, because an app may load both the ES module and the CommonJS build. */
const CONFIRM = /* @__PURE__ */ Symbol.for("quorate.confirm");

/**
 * Lets an app clone the rest of a job or tick, as in `({ signal, ...job })`. `structuredClone` refuses
 * an enumerable function, but skips symbols. A spread copies symbols, so a copy can still be confirmed.
 */
export function hideConfirm(held: Confirmable): void {
  Object.assign(held, { [CONFIRM]: held.confirm });
  Object.defineProperty(held, "confirm", { enumerable: false });
}

/**
 * Renews the lease behind a lock, permit, leadership, job or tick, or a lease itself, and resolves if
 * the store confirms that it is still held. Await it between the steps of a long computation in a
 * Worker, where the clock stands still and `signal` can't abort.
 *
 * Pass the object that the client gave you. For one of your own, such as a mock, only `signal` counts.
 *
 * @example
 * ```ts
 * await using lock = await new Mutex(store, "report").lock();
 * await confirmHeld(lock);
 * ```
 * @throws {RpcError} If it was lost or released, or if the store doesn't respond in time.
 */
export async function confirmHeld(
  held: { readonly signal: AbortSignal } & ({ readonly token: number } | { readonly id: bigint }),
  options?: CallOptions,
): Promise<void> {
  const own = held as Partial<Record<"confirm" | typeof CONFIRM, Confirmable["confirm"]>>;
  await (own.confirm ?? own[CONFIRM])?.call(held, options);
  throwIfAborted(held.signal);
}
