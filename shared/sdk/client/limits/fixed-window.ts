/**
 * The fixed window, which starts with a caller's first request. Both keys expire after it:
 *
 *   CALLER/hits     what the caller has spent, plus `base`
 *   CALLER/reset    when the window ends, by the clock of the server that began it
 */
import { key as keyIs, nested, put } from "../data/operations.ts";
import type { PutOperation } from "../data/operations.ts";
import type { Algorithm, Request } from "./algorithm.ts";
import { AHEAD_MILLISECONDS_MAX } from "./algorithm.ts";

/** Values compare as bytes. With this base every count has 16 digits, and so compares as a number. */
export const COUNT_BASE = 10 ** 15;

/** A `base` of 0 is the layout that the Hono adapter has always stored. Every cost must be 1 there. */
export function fixedWindow(limit: number, milliseconds: number, base = COUNT_BASE): Algorithm {
  const ttl = Math.ceil(milliseconds / 1000);
  const begin = ({ keys: [hits = "", reset = ""], cost, now }: Request): PutOperation<string>[] => [
    put(hits, `${base + cost}`, { ttl }),
    put(reset, sortable(now + milliseconds), { ttl }),
  ];
  const add = ({ keys: [hits = ""], cost }: Request): PutOperation<string>[] => [
    put(hits, `${cost}`, { adds: true, ttl }),
  ];
  const horizonOf = ({ now }: Request): number => now + milliseconds + AHEAD_MILLISECONDS_MAX;
  const isLate: Algorithm["isLate"] = (request, [, reset]) =>
    request.isSkewed !== true && Number(reset) >= horizonOf(request);
  return {
    suffixes: ["/hits", "/reset"],
    windowMilliseconds: milliseconds,
    ttl,
    isLate,
    evaluate(request, state) {
      const [hits, reset] = state;
      const { cost, now } = request;
      const isOpen = hits !== undefined && Number(reset) > now && !isLate(request, state);
      const spent = isOpen ? Number(hits) - base : 0;
      const resetAt = isOpen ? Number(reset) : now + milliseconds;
      const allowed = spent + cost <= limit;
      const remaining = Math.max(0, limit - spent - (allowed ? cost : 0));
      const retryAfterMilliseconds = allowed ? 0 : resetAt - now;
      const writes = allowed ? (isOpen ? add : begin)(request) : [];
      return { result: { allowed, remaining, retryAfterMilliseconds, resetAt }, writes };
    },
    spend(request) {
      const [hits = "", reset = ""] = request.keys;
      const { value } = keyIs(hits);
      const full = `${base + limit - request.cost + 1}`;
      const hasRoom = base === 0 ? value.notEquals(full) : value.lessThan(full);
      const isOwnWindow = keyIs(reset).value.lessThan(sortable(horizonOf(request)));
      const mayAdd = request.isSkewed === true ? [hasRoom] : [hasRoom, isOwnWindow];
      return {
        if: [keyIs(hits).exists(), keyIs(reset).value.greaterThan(sortable(request.now))],
        do: [nested({ if: mayAdd, do: add(request) })],
        else: begin(request),
      };
    },
  };
}

/** Formats a time so that comparing the bytes compares the times. */
function sortable(milliseconds: number): string {
  return String(Math.floor(milliseconds)).padStart(16, "0");
}
