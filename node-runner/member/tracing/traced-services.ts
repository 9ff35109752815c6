/** Wraps the services in a span for each operation, with etcd's names and attributes. */
import { shortened } from "../../../shared/base/shortened.ts";
import type { RangeQuery } from "../../../shared/mvcc/types.ts";
import type { Interceptor, MethodWrappers } from "../../../shared/peer/interceptor.ts";
import type { CallContext, WatchStream } from "../../../shared/peer/services.ts";
import type { Op } from "../../../shared/wire/command.ts";
import { TracedCall, type Attributes, type Tracer } from "./spans.ts";

export function tracing(tracer: Tracer): Interceptor {
  return { kv: tracedKv(tracer), lease: tracedLeases(tracer), watch: tracedWatches(tracer) };
}

/**
 * Runs a call within a span of its own. The caller gets the service's own promise, so the order of
 * responses stays the same.
 */
function within<Reply>(
  tracer: Tracer,
  operation: { readonly name: string; readonly attributes: () => Attributes },
  call: CallContext,
  body: (call: CallContext) => Promise<Reply>,
): Promise<Reply> {
  const span = tracer.begin({ ...operation, parent: call.traceparent });
  const end = (): void => span.end();
  try {
    const pending = body(new TracedCall(call, span));
    void pending.then(end, end);
    return pending;
  } catch (error) {
    end();
    throw error;
  }
}

function tracedKv(tracer: Tracer): MethodWrappers<"kv"> {
  const rangeOf = (query: RangeQuery) => ({
    range_begin: textOf(query.key),
    range_end: textOf(query.rangeEnd),
    rev: query.revision,
    limit: query.limit,
    count_only: query.countOnly,
  });
  return {
    range: (next) => (query, level, call, taker) => {
      const attributes = () => ({ ...rangeOf(query), keys_only: query.keysOnly });
      return within(tracer, { name: "range", attributes }, call, (traced) =>
        next(query, level, traced, taker),
      );
    },
    rangeStream: (next) =>
      async function* (query, options, call) {
        const attributes = () => rangeOf(query);
        const span = tracer.begin({
          name: "range_streaming",
          attributes,
          parent: call.traceparent,
        });
        try {
          yield* next(query, options, new TracedCall(call, span));
        } finally {
          span.end();
        }
      },
    put: (next) => (op, call) => {
      const attributes = () => ({ key: textOf(op.key) });
      return within(tracer, { name: "put", attributes }, call, (traced) => next(op, traced));
    },
    deleteRange: (next) => (op, call) => {
      const attributes = () => ({ range_begin: textOf(op.key), range_end: textOf(op.rangeEnd) });
      return within(tracer, { name: "delete_range", attributes }, call, (traced) =>
        next(op, traced),
      );
    },
    txn: (next) => (op, options, call) => {
      const attributes = () => ({
        compare_first_key: firstKey(op.compares),
        success_first_key: firstKey(op.success.filter((each) => each.kind !== "txn")),
        success_first_type: op.success[0] === undefined ? "" : TYPES[op.success[0].kind],
        success_first_lease: integerOf(
          op.success.find((each) => each.kind === "put")?.lease ?? -1n,
        ),
        compare_len: op.compares.length,
        success_len: op.success.length,
        failure_len: op.failure.length,
        read_only: isReadOnly([...op.success, ...op.failure]),
      });
      return within(tracer, { name: "txn", attributes }, call, (traced) =>
        next(op, options, traced),
      );
    },
    compact: (next) => (options, call) => {
      const attributes = () => ({ is_physical: options.physical, rev: options.revision });
      return within(tracer, { name: "compact", attributes }, call, (traced) =>
        next(options, traced),
      );
    },
  };
}

const TYPES: Readonly<Record<Op["kind"], string>> = {
  put: "put",
  range: "range",
  deleteRange: "delete_range",
  txn: "txn",
};

function firstKey(operations: readonly { readonly key: Uint8Array }[]): string {
  return textOf(operations.find(({ key }) => key.length > 0)?.key ?? new Uint8Array());
}

function isReadOnly(operations: readonly Op[]): boolean {
  return operations.every(
    (op) =>
      op.kind === "range" || (op.kind === "txn" && isReadOnly([...op.success, ...op.failure])),
  );
}

function tracedLeases(tracer: Tracer): MethodWrappers<"lease"> {
  return {
    grant: (next) => (options, call) => {
      const attributes = () => ({
        id: integerOf(options.id),
        ttl: integerOf(options.ttlSeconds),
      });
      return within(tracer, { name: "lease_grant", attributes }, call, (traced) =>
        next(options, traced),
      );
    },
    revoke: (next) => (id, call) => {
      const attributes = () => ({ id: integerOf(id) });
      return within(tracer, { name: "lease_revoke", attributes }, call, (traced) =>
        next(id, traced),
      );
    },
    keepAlive: (next) => (ids, call) => {
      const attributes = () => ({
        id: integerOf(ids[0] ?? 0n),
        // Links renew many at once.
        ...(ids.length > 1 && { ids: ids.length }),
      });
      return within(tracer, { name: "lease_renew", attributes }, call, (traced) =>
        next(ids, traced),
      );
    },
  };
}

/** Traces the creation of each watch; its later events belong to other traces. */
function tracedWatches(tracer: Tracer): MethodWrappers<"watch"> {
  return {
    open:
      (next) =>
      (sink, call): Required<WatchStream> => {
        const stream = next(sink, call);
        return {
          create(request) {
            const attributes = () => ({
              key: textOf(request.key),
              range_end: textOf(request.rangeEnd),
              start_rev: request.startRevision,
              progress_notify: request.progressNotify,
              prev_kv: request.previousKv,
              fragment: request.fragment,
            });
            const span = tracer.begin({ name: "watch", attributes, parent: call.traceparent });
            stream.create(request);
            span.end();
          },
          cancel: (watchId) => stream.cancel(watchId),
          progress: () => stream.progress(),
          notifyProgress: () => stream.notifyProgress?.(),
          resume: () => stream.resume(),
          close: () => stream.close(),
          save: () => stream.save?.(),
          restore: (saved) => stream.restore?.(saved),
        };
      },
  };
}

/** Keys are bytes; invalid UTF-8 becomes replacement characters, as in etcd. */
function textOf(bytes: Uint8Array): string {
  return shortened(Buffer.from(bytes).toString());
}

/** The SDK has no 64-bit integers, so large values become decimal strings. */
function integerOf(value: bigint): number | string {
  const number = Number(value);
  return Number.isSafeInteger(number) ? number : String(value);
}
