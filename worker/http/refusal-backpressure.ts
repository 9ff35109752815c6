/** The edge's backpressure on large requests that are refused (`shared/api/refusal-pacer.ts`). */
import { RpcError, STATUS } from "../../shared/api/errors.ts";
import { RefusalPacer, isRefusal } from "../../shared/api/refusal-pacer.ts";
import { pause } from "../../shared/base/time/timers.ts";
import { bodyBytes } from "./body.ts";
import { HttpError } from "./problem.ts";

const REFUSAL_STATUSES: ReadonlySet<number> = new Set([400, 401, 403, 413]);

/** All requests of an isolate share its thread, and so its rate. */
const pacer = new RefusalPacer();

/** Counts a refused request of this size, and resolves when its error is due. */
export async function paceRefusal(bytes: number): Promise<void> {
  const delay = pacer.delay({ bytes }, Date.now());
  if (delay > 0) await pause(delay);
}

/** Resolves when the error of this request is due. */
export async function paceError(error: unknown, request: Request): Promise<void> {
  const isRefused =
    (error instanceof HttpError && REFUSAL_STATUSES.has(error.status)) ||
    (error instanceof RpcError && isRefusal(STATUS[error.status]));
  if (isRefused) await paceRefusal(bodyBytes(request));
}
