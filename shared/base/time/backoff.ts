/** Exponential backoff. */

/** Returns `first`, doubled for each earlier failure, and at most `max`. All delays have one unit. */
export function doubledDelay(
  earlierFailures: number,
  { first, max = Infinity }: { readonly first: number; readonly max?: number },
): number {
  return Math.min(first * 2 ** earlierFailures, max);
}

/** Returns a delay from the upper half of `delay`, so that callers that failed together retry apart. */
export function withJitter(delay: number, random: number): number {
  return delay * (0.5 + random / 2);
}
