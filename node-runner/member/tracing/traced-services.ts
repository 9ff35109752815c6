/** Wraps the services in a span for each operation, with etcd's names and attributes. */
import { shortened } from "../../../shared/base/shortened.ts";
import type {
  CallContext,
  KvService,
  LeaseService,
  Services,
  WatchService,
  WatchStream,
} from "../../../shared/peer/services.ts";
import type { Op } from "../../../shared/wire/command.ts";
import { TracedCall, type Attributes, type Tracer } from "./spans.ts";

export function tracedServices(services: Services, tracer: Tracer): Services {
  return {
    get appliedIndex() {
      return services.appliedIndex;
    },
    itemLimit: services.itemLimit,
    kv: tracedKv(services.kv, tracer),
    lease: tracedLeases(services.lease, tracer),
    watch: tracedWatches(services.watch, tracer),
    streams: services.streams,
    cluster: services.cluster,
    maintenance: services.maintenance,
    auth: services.auth,
    reports: services.reports,
  };
}

/** Runs a call within a span of its own. */
async function within<Reply>(
  tracer: Tracer,
  operation: { readonly name: string; readonly attributes: () => Attributes },
  call: CallContext,
  body: (call: CallContext) => Promise<Reply>,
): Promise<Reply> {
  const span = tracer.begin({ ...operation, parent: call.traceparent });
  try {
    return await body(new TracedCall(call, span));
  } finally {
    span.end();
  }
}

function tracedKv(kv: KvService, tracer: Tracer): KvService {
  const rangeOf = (query: Parameters<KvService["range"]>[0]) => ({
    range_begin: textOf(query.key),
    range_end: textOf(query.rangeEnd),
    rev: query.revision,
    limit: query.limit,
    count_only: query.countOnly,
  });
  return {
    range(query, level, call, taker) {
      const attributes = () => ({ ...rangeOf(query), keys_only: query.keysOnly });
      return within(tracer, { name: "range", attributes }, call, (traced) =>
        kv.range(query, level, traced, taker),
      );
    },
    async *rangeStream(query, options, call) {
      const attributes = () => rangeOf(query);
      const span = tracer.begin({ name: "range_streaming", attributes, parent: call.traceparent });
      try {
        yield* kv.rangeStream(query, options, new TracedCall(call, span));
      } finally {
        span.end();
      }
    },
    put(op, call) {
      const attributes = () => ({ key: textOf(op.key) });
      return within(tracer, { name: "put", attributes }, call, (traced) => kv.put(op, traced));
    },
    deleteRange(op, call) {
      const attributes = () => ({ range_begin: textOf(op.key), range_end: textOf(op.rangeEnd) });
      return within(tracer, { name: "delete_range", attributes }, call, (traced) =>
        kv.deleteRange(op, traced),
      );
    },
    txn(op, options, call) {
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
        kv.txn(op, options, traced),
      );
    },
    compact(options, call) {
      const attributes = () => ({ is_physical: options.physical, rev: options.revision });
      return within(tracer, { name: "compact", attributes }, call, (traced) =>
        kv.compact(options, traced),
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

function tracedLeases(lease: LeaseService, tracer: Tracer): LeaseService {
  return {
    grant(options, call) {
      const attributes = () => ({
        id: integerOf(options.id),
        ttl: integerOf(options.ttlSeconds),
      });
      return within(tracer, { name: "lease_grant", attributes }, call, (traced) =>
        lease.grant(options, traced),
      );
    },
    revoke(id, call) {
      const attributes = () => ({ id: integerOf(id) });
      return within(tracer, { name: "lease_revoke", attributes }, call, (traced) =>
        lease.revoke(id, traced),
      );
    },
    keepAlive(ids, call) {
      const attributes = () => ({
        id: integerOf(ids[0] ?? 0n),
        // Links renew many at once.
        ...(ids.length > 1 && { ids: ids.length }),
      });
      return within(tracer, { name: "lease_renew", attributes }, call, (traced) =>
        lease.keepAlive(ids, traced),
      );
    },
    timeToLive: (options, call) => lease.timeToLive(options, call),
    leases: (call) => lease.leases(call),
  };
}

/** Traces the creation of each watch; its later events belong to other traces. */
function tracedWatches(watch: WatchService, tracer: Tracer): WatchService {
  return {
    open(sink, call): WatchStream {
      const stream = watch.open(sink, call);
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
