/**
 * Sends the attempts that start together in one POST. Its response arrives as a whole and has one size limit, so
 * only small calls share one, and only with their like: linearizable gets, plain writes, or handshakes.
 * Other gets go alone, because an edge may have a replica for each.
 */
import { RpcError } from "../api/errors.ts";
import { clientTimeoutMilliseconds } from "../base/link-limits.ts";
import type { Op } from "../wire/command.ts";
import type { LinkFailure, LinkReplyFrame, LinkRequest } from "../wire/link.ts";
import { cancelledError, withOutcome } from "./caller.ts";
import type { Endpoint } from "./platform.ts";
import { RequestBatcher } from "./request-batcher.ts";
import { exchangeFrames, type BatchOptions, type CallFrame } from "./unary-call.ts";
import { BATCH_ITEM_BYTES, SHARED_TIMER_TOLERANCE } from "./call-tuning.ts";

const BATCH_MAX = { count: 128, bytes: 256 * 1024 };

type Replies = readonly LinkReplyFrame[];

interface Waiting {
  readonly endpoint: Endpoint;
  /** One call, or none for a handshake. */
  readonly calls: readonly CallFrame[];
  readonly options: BatchOptions;
  resolve(replies: Replies | Promise<Replies>): void;
  reject(error: unknown): void;
}

type Group = [Waiting, ...Waiting[]];

/** Returns an `exchangeFrames` for one client's single calls and handshakes. */
export function batchedExchange(now: () => number): typeof exchangeFrames {
  const batcher = new RequestBatcher<Waiting>(BATCH_MAX, async (all) => {
    for (const group of groupsOf(all)) void send(group, now);
  });
  return (endpoint, calls, options) => {
    const bytes = calls[0] ? sharedBytes(calls[0].request) : 0;
    if (bytes > BATCH_MAX.bytes) return exchangeFrames(endpoint, calls, options);
    return new Promise((resolve, reject) => {
      batcher.add({ endpoint, calls, options, resolve, reject }, { count: 1, bytes });
    });
  };
}

/** Returns about the size of a request, or infinity if it must go alone. */
function sharedBytes(request: LinkRequest): number {
  if (request.method !== "range") return "op" in request ? plainBytes(request.op) : Infinity;
  const { op, serializable, fresh } = request;
  return serializable || fresh || op.rangeEnd.length > 0
    ? Infinity
    : BATCH_ITEM_BYTES + op.key.length;
}

/** A write that returns values could outgrow a shared response after it was applied. */
function plainBytes(op: Op): number {
  if (op.kind === "range") return Infinity;
  if (op.kind !== "txn") {
    const rest = op.kind === "put" ? op.value : op.rangeEnd;
    return op.previousKv ? Infinity : BATCH_ITEM_BYTES + op.key.length + rest.length;
  }
  let bytes = BATCH_ITEM_BYTES;
  for (const each of [...op.success, ...op.failure]) bytes += plainBytes(each);
  for (const { key, rangeEnd, operand } of op.compares) {
    bytes +=
      BATCH_ITEM_BYTES +
      key.length +
      rangeEnd.length +
      (typeof operand === "bigint" ? 0 : operand.length);
  }
  return bytes;
}

function groupsOf(all: readonly Waiting[]): Group[] {
  const groups: Group[] = [];
  for (const each of all) {
    const { signal } = each.options;
    const group = groups.find(([first]) => isAlike(first, each));
    if (signal?.aborted) each.reject(cancelledError({ write: false, cause: signal.reason }));
    else if (group) group.push(each);
    else groups.push([each]);
  }
  return groups;
}

function isAlike(a: Waiting, b: Waiting): boolean {
  return (
    a.endpoint === b.endpoint &&
    a.calls.length === b.calls.length &&
    a.options.write === b.options.write &&
    a.options.greeting.token === b.options.greeting.token &&
    Math.abs(a.options.timeoutMilliseconds - b.options.timeoutMilliseconds) <=
      SHARED_TIMER_TOLERANCE *
        Math.min(
          clientTimeoutMilliseconds,
          a.options.callMilliseconds ?? 0,
          b.options.callMilliseconds ?? 0,
        )
  );
}

/** Settles each attempt of the group. It never rejects. */
async function send(group: Group, now: () => number): Promise<void> {
  // After a shorter timer, each call with time left would be retried alone.
  const longest = group.reduce((a, b) =>
    b.options.timeoutMilliseconds > a.options.timeoutMilliseconds ? b : a,
  );
  const { endpoint, options } = longest;
  if (group.length === 1) return longest.resolve(exchangeFrames(endpoint, longest.calls, options));
  const deadline = now() + options.timeoutMilliseconds;
  const calls = group.flatMap((each, at) => each.calls.map((call) => ({ ...call, id: at + 1 })));
  const { signal, off } = followCancellations(group);
  try {
    const replies = await exchangeFrames(endpoint, calls, { ...options, signal });
    for (const [at, each] of group.entries()) {
      if (each.options.signal?.aborted) continue;
      const own = replies.filter((reply) => "id" in reply && reply.id === at + 1);
      const isCrowdedOut =
        !options.write && own[0]?.kind === "error" && mayLackRoom(own[0].failure);
      const alone = { ...each.options, timeoutMilliseconds: Math.max(1, deadline - now()) };
      each.resolve(isCrowdedOut ? exchangeFrames(endpoint, each.calls, alone) : own);
    }
  } catch (error) {
    // The retry loop adds to an error's message, so each call needs its own.
    for (const each of group)
      each.reject(error instanceof RpcError ? withOutcome(error, error.outcome) : error);
  } finally {
    off();
  }
}

/**
 * Whether a refused get may only have lacked the room that the others took. A store that pushes back would refuse each
 * of them alone too, and then pay for as many requests.
 */
function mayLackRoom({ status, pushbackMilliseconds }: LinkFailure): boolean {
  return status === "outOfRange" || (status === "resourceExhausted" && !pushbackMilliseconds);
}

/** Fails each attempt when its own signal aborts. The returned signal aborts once all have. */
function followCancellations(group: Group): {
  readonly signal: AbortSignal;
  readonly off: () => void;
} {
  const all = new AbortController();
  const signals = new Set(group.map(({ options }) => options.signal));
  const aborted = (): void => {
    const cancelled = group.filter(({ options }) => options.signal?.aborted);
    for (const each of cancelled) {
      each.reject(
        cancelledError({ write: each.options.write, cause: each.options.signal?.reason }),
      );
    }
    if (cancelled.length === group.length) all.abort();
  };
  for (const signal of signals) signal?.addEventListener("abort", aborted);
  const off = (): void =>
    signals.forEach((signal) => signal?.removeEventListener("abort", aborted));
  return { signal: all.signal, off };
}
