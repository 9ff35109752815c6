/** An async iterator over a watch that a Worker opened through a service binding. */
import { cancelable } from "./cancelable-iterator.ts";

/** The caller's view of what `StoreEntrypoint.watch` returns. */
export interface BoundWatch<Event> extends Partial<Disposable> {
  /** Waits for the events since the last call. An empty array means that the watch was closed. */
  next(): PromiseLike<readonly Event[]>;
  /** Closes the watch in the other Worker. */
  close?(): PromiseLike<void> | void;
}

type EventOf<Bound> = Bound extends { next(): PromiseLike<readonly (infer Event)[]> }
  ? Event
  : never;

/**
 * Iterates over a watch of a service binding. Leaving the loop closes the watch. If it throws,
 * start a new watch with the last event's `id` as `after`.
 *
 * @example
 * ```ts
 * for await (const event of watched(env.STORE.watch({ prefix: "config/" }))) console.log(event);
 * ```
 */
export function watched<Bound extends BoundWatch<unknown>>(
  watch: PromiseLike<Bound>,
): AsyncGenerator<EventOf<Bound>, void, void> {
  const reader: Reader = { hasLeft: false, wake: () => undefined };
  return cancelable(eventsOf(watch, reader), () => {
    reader.hasLeft = true;
    reader.wake();
  });
}

interface Reader {
  hasLeft: boolean;
  /** Ends the current wait for events. */
  wake: () => void;
}

async function* eventsOf<Bound extends BoundWatch<unknown>>(
  watch: PromiseLike<Bound>,
  reader: Reader,
): AsyncGenerator<EventOf<Bound>, void, void> {
  const bound = await watch;
  try {
    while (!reader.hasLeft) {
      // A pending promise keeps the result of every race that it was in, so each wait has its own.
      const left = new Promise<readonly never[]>((resolve) => {
        reader.wake = () => resolve([]);
      });
      const events = await Promise.race([bound.next(), left]);
      if (events.length === 0) return;
      yield* events as readonly EventOf<Bound>[];
    }
  } finally {
    // Disposal alone would wait for the pending `next`. Older edges have no `close` and reject the
    // call.
    await Promise.resolve(bound.close?.()).catch(() => undefined);
    bound[Symbol.dispose]?.();
  }
}
