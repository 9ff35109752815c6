/**
 * The token bucket, as the generic cell rate algorithm (GCRA). Its one key, `CALLER/full`, holds the
 * time at which the bucket is full again. Each token moves that time by one interval, which the store
 * can do with a compare and an increment.
 *
 * An increment keeps the key's TTL, so the key of a bucket that never fills would expire, and give
 * the caller a full one. The request that moves the time into the next period therefore writes it
 * with a new TTL. That takes a second call, at most once in a period.
 */
import { key as keyIs, nested, put } from "../data/operations.ts";
import type { PutOperation } from "../data/operations.ts";
import type { Algorithm, Request } from "./algorithm.ts";
import { AHEAD_MILLISECONDS_MAX } from "./algorithm.ts";

const PERIOD_MILLISECONDS_MIN = 3_600_000;
/** A key outlives its last use by this much, for servers whose clocks are behind. */
const SKEW_MILLISECONDS = 60_000;
const NANOSECONDS = 1_000_000n;
/** Values compare as bytes. With this base every time until 2230 has 19 digits, and fits in 64 bits. */
const TIME_BASE = 1_000_000_000_000_000_000n;

/** The bucket holds `limit` tokens, and refills in `milliseconds`. */
export function tokenBucket(limit: number, milliseconds: number): Algorithm {
  const interval = dividedUp(BigInt(milliseconds) * NANOSECONDS, BigInt(limit));
  const depth = interval * BigInt(limit);
  const horizon = depth + BigInt(AHEAD_MILLISECONDS_MAX) * NANOSECONDS;
  const periodMilliseconds = Math.max(2 * milliseconds, PERIOD_MILLISECONDS_MIN);
  const period = BigInt(periodMilliseconds) * NANOSECONDS;
  const ttl = Math.ceil((periodMilliseconds + 2 * milliseconds + SKEW_MILLISECONDS) / 1000);
  const timesOf = ({ now, cost }: Request): { start: bigint; step: bigint } => ({
    start: TIME_BASE + BigInt(now) * NANOSECONDS,
    step: interval * BigInt(cost),
  });
  const set = ({ keys: [key = ""] }: Request, full: bigint): PutOperation<string>[] => [
    put(key, `${full}`, { ttl }),
  ];
  const isLate: Algorithm["isLate"] = (request, [stored]) =>
    request.isSkewed !== true && BigInt(stored ?? 0) - timesOf(request).start >= horizon;
  return {
    suffixes: ["/full"],
    windowMilliseconds: milliseconds,
    ttl,
    isLate,
    evaluate(request, [stored]) {
      const { start, step } = timesOf(request);
      const untilFull = BigInt(stored ?? 0) - start;
      const before = untilFull > 0n && !isLate(request, [stored]) ? untilFull : 0n;
      const allowed = before + step <= depth;
      const used = allowed ? before + step : before;
      const result = {
        allowed,
        remaining: Math.max(0, Number((depth - used) / interval)),
        retryAfterMilliseconds: allowed ? 0 : Number(dividedUp(used + step - depth, NANOSECONDS)),
        resetAt: request.now + Number(dividedUp(used, NANOSECONDS)),
      };
      return { result, writes: allowed ? set(request, start + used) : [] };
    },
    spend(request) {
      const [key = ""] = request.keys;
      const { start, step } = timesOf(request);
      const { value } = keyIs(key);
      const nextPeriod = (start / period + 1n) * period;
      const add = [put(key, `${step}`, { adds: true, ttl })];
      const addWithinPeriod = nested({
        if: [value.lessThan(`${nextPeriod - step}`)],
        do: add,
        else: [nested({ if: [value.greaterThan(`${nextPeriod - 1n}`)], do: add })],
      });
      return {
        if: [value.greaterThan(`${start}`)],
        do: [
          nested({ if: [value.lessThan(`${start + depth - step + 1n}`)], do: [addWithinPeriod] }),
        ],
        else: set(request, start + step),
      };
    },
  };
}

function dividedUp(dividend: bigint, divisor: bigint): bigint {
  return (dividend + divisor - 1n) / divisor;
}
