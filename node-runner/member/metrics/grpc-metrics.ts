/**
 * gRPC metrics, under the names that etcd's dashboards use. The hot path only increments numbers,
 * which are read at scrape time. As in etcd, every method and code starts at zero, so that rates
 * include the first call.
 */
import { Counter, Histogram, type Registry } from "prom-client";
import { STATUS } from "../../../shared/api/errors.ts";
import type { GrpcQueue } from "../../network/grpc/grpc-queue.ts";
import type { GrpcObserver, MethodInfo } from "../../network/grpc/service.ts";
import { readMetrics } from "../../system/metrics/read-metrics.ts";

/**
 * Distinct client API versions in the metrics. Each is a row of /metrics, and clients choose
 * them.
 */
export const CLIENT_VERSIONS_MAX = 32;

/** gRPC's names of the codes, as `grpc_code` labels them: `OK`, `InvalidArgument`, ... */
const CODE_NAMES: readonly string[] = Object.keys(STATUS).map((name) =>
  name === "ok" ? "OK" : `${name[0]?.toUpperCase()}${name.slice(1)}`,
);

interface MethodCounts {
  started: number;
  readonly handled: Map<number, number>;
  received: number;
  sent: number;
}

/** Calls by the API version that clients declare. */
type VersionCounts = Map<string, number>;

/** The label for clients that declare no valid version, and for versions beyond the limit. */
const UNKNOWN_VERSION = "unknown";
/** Clients choose this label, and every scrape repeats it. */
const VERSION = /^[\w.+-]{1,32}$/;

export interface GrpcMetricsOptions {
  readonly registry: Registry;
  /** Also times calls (etcd: --metrics=extensive). */
  readonly extensive: boolean;
  /** Called for each unary call, to log slow ones. */
  readonly onUnary?: (info: MethodInfo, seconds: number) => void;
}

export function registerQueueMetrics(registry: Registry, queue: GrpcQueue): void {
  const { gauge, counter } = readMetrics(registry, () => queue);
  gauge("quorate_grpc_queue_length", "Calls that wait for the event loop.", ({ size }) => size);
  gauge(
    "quorate_grpc_queue_delay_seconds",
    "How long calls now wait for the event loop.",
    ({ delayMilliseconds }) => delayMilliseconds / 1000,
  );
  counter(
    "quorate_grpc_queue_refused_total",
    "Calls that were refused because they could not start in time.",
    ({ refusedCount }) => refusedCount,
  );
}

export function createGrpcMetrics(options: GrpcMetricsOptions): GrpcObserver {
  const counts = new Map<MethodInfo, MethodCounts>();
  const bytes = { received: 0, sent: 0 };
  const { registry } = options;
  const labels = ["grpc_method", "grpc_service", "grpc_type"];

  const of = (info: MethodInfo): MethodCounts => {
    let found = counts.get(info);
    if (found === undefined) {
      const handled = new Map(CODE_NAMES.map((_, code) => [code, 0]));
      found = { started: 0, handled, received: 0, sent: 0 };
      counts.set(info, found);
    }
    return found;
  };
  const countMethods = (
    name: string,
    help: string,
    value: (each: MethodCounts) => number,
  ): void => {
    registry.registerMetric(
      new Counter({
        name,
        help,
        labelNames: labels,
        registers: [],
        collect() {
          this.reset();
          for (const [info, each] of counts) this.inc(labelsOf(info), value(each));
        },
      }),
    );
  };
  countMethods("grpc_server_started_total", "Calls started.", (each) => each.started);
  countMethods("grpc_server_msg_received_total", "Messages received.", (each) => each.received);
  countMethods("grpc_server_msg_sent_total", "Messages sent.", (each) => each.sent);
  registry.registerMetric(
    new Counter({
      name: "grpc_server_handled_total",
      help: "Calls completed, by code.",
      labelNames: ["grpc_code", ...labels],
      registers: [],
      collect() {
        this.reset();
        for (const [info, each] of counts) {
          for (const [code, count] of each.handled) {
            this.inc({ grpc_code: CODE_NAMES[code] ?? String(code), ...labelsOf(info) }, count);
          }
        }
      },
    }),
  );
  const unary: VersionCounts = new Map([[UNKNOWN_VERSION, 0]]);
  const streams: VersionCounts = new Map([[UNKNOWN_VERSION, 0]]);
  countClients(registry, { unary, stream: streams });
  countBytes(registry, "received", () => bytes.received);
  countBytes(registry, "sent", () => bytes.sent);
  const seconds = options.extensive
    ? new Histogram({
        name: "grpc_server_handling_seconds",
        help: "How long calls took.",
        labelNames: labels,
        registers: [registry],
      })
    : undefined;

  return {
    serves: (info) => void of(info),
    started(info, clientVersion) {
      of(info).started += 1;
      countVersion(info.type === "unary" ? unary : streams, clientVersion ?? UNKNOWN_VERSION);
    },
    handled(info, result) {
      const { handled } = of(info);
      handled.set(result.code, (handled.get(result.code) ?? 0) + 1);
      seconds?.observe(labelsOf(info), result.seconds);
      if (info.type === "unary") options.onUnary?.(info, result.seconds);
    },
    received(info, length) {
      of(info).received += 1;
      bytes.received += length;
    },
    sent(info, length, messages) {
      of(info).sent += messages;
      bytes.sent += length;
    },
  };
}

/** Labels are sorted by name, as Go's library prints them, because some tools match whole lines. */
function labelsOf(info: MethodInfo): Record<string, string> {
  return { grpc_method: info.method, grpc_service: info.service, grpc_type: info.type };
}

function countVersion(counts: VersionCounts, version: string): void {
  const before = counts.get(version);
  if (before !== undefined) counts.set(version, before + 1);
  else if (counts.size < CLIENT_VERSIONS_MAX && VERSION.test(version)) counts.set(version, 1);
  else countVersion(counts, UNKNOWN_VERSION);
}

function countClients(registry: Registry, byType: Record<string, VersionCounts>): void {
  registry.registerMetric(
    new Counter({
      name: "etcd_server_client_requests_total",
      help: "Calls and streams that began, by the API version of the client.",
      labelNames: ["client_api_version", "type"],
      registers: [],
      collect() {
        this.reset();
        for (const [type, counts] of Object.entries(byType)) {
          for (const [version, count] of counts) {
            this.inc({ client_api_version: version, type }, count);
          }
        }
      },
    }),
  );
}

function countBytes(registry: Registry, direction: "received" | "sent", value: () => number): void {
  registry.registerMetric(
    new Counter({
      name: `etcd_network_client_grpc_${direction}_bytes_total`,
      help: `Bytes ${direction} by gRPC clients' calls.`,
      registers: [],
      collect() {
        this.reset();
        this.inc(value());
      },
    }),
  );
}
