/** A request with a timeout for its headers. */
import { timer } from "../../shared/base/time/timers.ts";
import type { Schedule } from "../../shared/base/time/timers.ts";

/** Resolves when the response's headers arrive. The timeout doesn't cover the body. */
export async function headWithin(
  member: { fetch(path: string, init: RequestInit): Promise<Response> },
  path: string,
  init: RequestInit,
  milliseconds: number,
  schedule: Schedule = timer,
): Promise<Response> {
  const aborter = new AbortController();
  const late = (): void => aborter.abort(new Error("timed out"));
  const off = schedule(Math.max(1, milliseconds), late);
  try {
    return await member.fetch(path, { ...init, signal: aborter.signal });
  } finally {
    off();
  }
}
