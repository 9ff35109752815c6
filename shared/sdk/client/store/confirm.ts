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
  await (held as Partial<Confirmable>).confirm?.(options);
  throwIfAborted(held.signal);
}
