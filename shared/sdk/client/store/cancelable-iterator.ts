/**
 * Async generators that can be cancelled while they wait. A plain generator handles `return` only
 * after its pending `await`. So a loop that is abandoned, by `Readable.destroy` or an unmounted
 * component, would keep its watch open until the next event.
 */
import { ownRequest } from "./own-request.ts";
import type { OwnRequest } from "./own-request.ts";

/**
 * Patches the generator so that `return` and `throw` first call `leave`, which must end its pending
 * wait. Only the Worker request that owns the watch behind it may go on reading.
 */
export function cancelable<Item>(
  generator: AsyncGenerator<Item, void, void>,
  leave: () => void,
  request: OwnRequest = ownRequest("a watch"),
): AsyncGenerator<Item, void, void> {
  const inner = Object.getPrototypeOf(generator) as typeof generator;
  generator.next = async () => {
    request.check();
    return inner.next.call(generator);
  };
  for (const way of ["return", "throw"] as const) {
    generator[way] = (value?: unknown) => {
      leave();
      return inner[way].call(generator, value as undefined);
    };
  }
  return generator;
}
