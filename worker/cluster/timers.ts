/** The type of a cancelable timer, and timeouts for a request and a promise. */
import { isWorkerd, timer } from "../../shared/transport/platform.ts";
import { realTimer } from "../../shared/base/time/real-time.ts";

/** Runs `run` once after the delay. The returned function cancels it. */
export type After = (milliseconds: number, run: () => void) => () => void;

/** Resolves when the response's headers arrive. The timeout doesn't cover the body. */
export async function headWithin(
  member: { fetch(path: string, init: RequestInit): Promise<Response> },
  path: string,
  init: RequestInit,
  milliseconds: number,
): Promise<Response> {
  const aborter = new AbortController();
  const late = (): void => aborter.abort(new Error("timed out"));
  const off = timer(Math.max(1, milliseconds), late);
  try {
    return await member.fetch(path, { ...init, signal: aborter.signal });
  } finally {
    off();
  }
}

/** Rejects if `pending` has not settled in time. It doesn't cancel the work. */
export function withDeadline<Result>(
  pending: Promise<Result>,
  milliseconds: number,
  after: After = isWorkerd() ? realTimer : timer,
): Promise<Result> {
  return new Promise((resolve, reject) => {
    const cancel = after(milliseconds, () =>
      reject(new Error(`no response within ${milliseconds} ms`)),
    );
    pending.finally(cancel).then(resolve, reject);
  });
}
