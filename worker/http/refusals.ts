/** The edge's backpressure on large requests that are refused (`shared/api/refusal-pacer.ts`). */
import { RefusalPacer } from "../../shared/api/refusal-pacer.ts";

/** All requests of an isolate share its thread, and so its rate. */
const pacer = new RefusalPacer();

/** Counts a refused request of this size, and resolves when its error is due. */
export async function paceRefusal(bytes: number): Promise<void> {
  const delay = pacer.delay({ bytes }, Date.now());
  if (delay > 0) await new Promise((resolve) => setTimeout(resolve, delay));
}
