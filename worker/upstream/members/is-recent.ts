/**
 * Returns whether a time that any request of this isolate has recorded is recent. Another request's clock may be a
 * little ahead. But after the clock has jumped back, an old time must not stay recent.
 */
export function isRecent(time: number, milliseconds: number): boolean {
  return Math.abs(Date.now() - time) < milliseconds;
}
