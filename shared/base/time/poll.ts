/**
 * Waits for the work of another request. In a Worker, a request must not await another's promise: the
 * runtime may cancel the other at any line, and the promise then never settles. So the owner of the
 * work records its result as plain data, and each waiter polls that data with its own timer.
 */
import { pause, type Schedule } from "./timers.ts";

export interface PollOptions {
  readonly intervalMilliseconds: number;
  readonly schedule?: Schedule;
}

/**
 * Calls `shouldWait` at once and after each interval, until it returns false. It must do so at a
 * deadline, because nothing reports a canceled owner. Returns the sum of the intervals.
 *
 * Other requests may run before the caller resumes, so check again before taking the work over.
 */
export async function pollWhile(
  shouldWait: (waitedMilliseconds: number) => boolean,
  { intervalMilliseconds, schedule }: PollOptions,
): Promise<number> {
  let waited = 0;
  while (shouldWait(waited)) {
    await pause(intervalMilliseconds, undefined, schedule);
    waited += intervalMilliseconds;
  }
  return waited;
}
