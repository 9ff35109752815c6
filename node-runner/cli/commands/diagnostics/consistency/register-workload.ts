/** Concurrent clients that send random reads, writes and transactions for a few keys, and record their history. */
import { setTimeout as sleep } from "node:timers/promises";
import { RpcError } from "../../../../../shared/api/errors.ts";
import { Prng } from "../../../../../shared/base/prng.ts";
import { get, key as keyIs, put } from "../../../../../shared/sdk/client/data/operations.ts";
import type { Store } from "../../../../../shared/sdk/client/store/store.ts";
import type { Entry } from "../../../../../shared/sdk/client/data/values.ts";
import type { Answer, ObservedKv, Operation, Request } from "./history.ts";

export const REGISTERS = { prefix: "h/" };
const KEYS = ["h/a", "h/b", "h/c"];

/** One client's way to the store. A rejection means that the outcome is unknown. */
export type Perform = (request: Request) => Promise<Operation["outcome"]>;

export interface RecordOptions {
  readonly seed: number;
  readonly until: () => boolean;
  readonly operationsEach: number;
  readonly pauseMilliseconds?: number;
}

export async function recordOperations(
  clients: readonly Perform[],
  options: RecordOptions,
): Promise<Operation[]> {
  const operations: Operation[] = [];
  const run = async (perform: Perform, number: number): Promise<void> => {
    const prng = new Prng(options.seed * 100 + number);
    const known = new Map<string, number>();
    for (let count = 0; count < options.operationsEach && !options.until(); count += 1) {
      const request = invent(prng, known, `${number}-${count}`);
      const invoked = performance.now();
      const operation: Operation = {
        id: operations.length,
        request,
        invoked,
        returned: undefined,
        outcome: "unknown",
      };
      operations.push(operation);
      operation.outcome = await perform(request).catch(() => "unknown" as const);
      if (operation.outcome !== "unknown") operation.returned = performance.now();
      for (const kv of (operation.outcome as Partial<Answer>).kvs ?? []) {
        known.set(kv.key, kv.modRevision);
      }
      if (options.pauseMilliseconds !== undefined) await sleep(options.pauseMilliseconds);
    }
  };
  await Promise.all(clients.map(run));
  return operations;
}

/**
 * A client's next request. `known` holds revisions that it has seen, so that its compare-and-swaps
 * can succeed.
 */
function invent(prng: Prng, known: ReadonlyMap<string, number>, value: string): Request {
  const key = prng.pick(KEYS);
  const dice = prng.below(10);
  if (dice < 3) return { kind: "put", key, value, lease: 0n };
  if (dice < 5) return { kind: "swap", key, expected: known.get(key) ?? 0, value };
  if (dice < 6) return { kind: "delete", key, end: undefined };
  if (dice < 7) return { kind: "putAll", keys: KEYS.slice(0, 2), value };
  const serializable = dice === 9;
  return { kind: "range", key: "h/", end: "h0", serializable, atRevision: 0 };
}

/**
 * Sends the requests with the TypeScript client. Only a retryable error counts as a refusal, because etcd and
 * proxies also end a call as `canceled`, `unknown` or `internal` after its write was proposed.
 */
export function performerOf(store: Store<string>): Perform {
  return (request) =>
    answerOf(store, request).catch((error: unknown) =>
      error instanceof RpcError && error.retryable ? "refused" : "unknown",
    );
}

async function answerOf(store: Store<string>, request: Request): Promise<Answer> {
  switch (request.kind) {
    case "put":
      return { revision: (await store.put(request.key, request.value)).revision };
    case "delete": {
      const { revision, deleted } = await store.delete(request.key);
      return { revision, deleted };
    }
    case "swap": {
      const { key, expected, value } = request;
      const condition = keyIs(key).modRevision.equals(expected);
      const done = await store.txn({ if: [condition], do: [put(key, value)], else: [get(key)] });
      const { revision } = done;
      if (done.succeeded) return { revision, succeeded: true };
      return { revision, succeeded: false, kvs: done.results[0].entries.map(observedKv) };
    }
    case "putAll": {
      const puts = request.keys.map((key) => put(key, request.value));
      return { revision: (await store.txn({ do: puts })).revision };
    }
    case "range": {
      const consistency = request.serializable ? "serializable" : "linearizable";
      const { revision, entries } = await store.list(REGISTERS, { consistency });
      return { revision, kvs: entries.map(observedKv) };
    }
    default:
      throw new RangeError(`the workload sends no ${request.kind}`);
  }
}

/** Converts an entry without a lease. */
export function observedKv(entry: Entry<string>): ObservedKv {
  const { key, value, createRevision, modRevision, version } = entry;
  return { key, value, createRevision, modRevision, version, lease: 0n };
}
