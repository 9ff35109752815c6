/** Serves a table of etcd's methods over gRPC, behind the secret's gate and with metrics and logs. */
import type { Registry } from "prom-client";
import { LIMITS } from "../../../shared/base/limits.ts";
import type { ProtoServices } from "../../../shared/peer/proto/methods.ts";
import type { Config } from "../../config/config.ts";
import type { Logger } from "../../system/logging/logger.ts";
import type { SecretGate } from "../auth/secret-gate.ts";
import { createGrpcMetrics, registerQueueMetrics } from "../metrics/grpc-metrics.ts";
import { grpcServices } from "./grpc-listener.ts";
import { GrpcQueue } from "../../network/grpc/grpc-queue.ts";
import { GrpcServer } from "../../network/grpc/server.ts";
import { failureOf, failureReply } from "../../network/grpc/status.ts";
import { throttle } from "../../system/logging/throttle.ts";
import { IGNORED } from "../../network/http2/stream.ts";
import type { GrpcHandler } from "./port.ts";

export type GrpcSettings = Pick<
  Config,
  "clientTls" | "requestBytesMax" | "metrics" | "slowRequestMilliseconds"
>;

export interface GrpcHandlerOptions {
  readonly config: GrpcSettings;
  readonly logger: Logger;
  readonly metrics: Registry;
  readonly methods: ProtoServices;
  readonly gate: SecretGate;
  /** The methods whose slow calls the services log, for all protocols. */
  readonly loggedElsewhere?: readonly string[];
}

/** A revocation or an unlock must not wait for others' calls, nor overtake the puts that its connection sent before. */
const URGENT = [
  "etcdserverpb.Lease",
  "etcdserverpb.Auth",
  "v3lockpb.Lock",
  "v3electionpb.Election",
];

export function createGrpcHandler(options: GrpcHandlerOptions): GrpcHandler {
  const { gate } = options;
  const grpc = createGrpc(options);
  return (stream, connection) => {
    const { head } = stream;
    const refusal = gate.refusal(head.path, head);
    if (refusal === undefined) return grpc.accept(stream, connection);
    stream.respond(failureReply(failureOf(refusal)), true);
    return IGNORED;
  };
}

function createGrpc(options: GrpcHandlerOptions): GrpcServer {
  const { config, logger, metrics, methods, loggedElsewhere = [] } = options;
  const isDue = throttle();
  const queue = new GrpcQueue();
  registerQueueMetrics(metrics, queue);
  return new GrpcServer({
    // Renewals are streams, and health checks belong to other services, so both pass the queue.
    queues: Object.fromEntries(["etcdserverpb.KV", ...URGENT].map((service) => [service, queue])),
    urgent: URGENT,
    // Gets pass the queue in which listings wait.
    partlyQueued: ["/etcdserverpb.KV/Range"],
    services: grpcServices(methods, config.clientTls.clientCertAuth),
    messageBytesMax: config.requestBytesMax + LIMITS.requestOverheadBytes,
    observer: createGrpcMetrics({
      registry: metrics,
      extensive: config.metrics === "extensive",
      onUnary({ service, method }, seconds) {
        if (seconds * 1000 < config.slowRequestMilliseconds) return;
        if (loggedElsewhere.includes(`/${service}/${method}`)) return;
        logger.report("warn", "request stats", { method: `/${service}/${method}`, seconds });
      },
    }),
    onLimitExceeded: ({ message, limit }, { service, method }) => {
      const called = `/${service}/${method}`;
      if (!isDue(`${called} ${message}`)) return;
      logger.report("warn", "a request exceeds a limit", { method: called, error: message, limit });
    },
    onUnexpectedError: (error, { service, method }) =>
      logger.report("error", "a call failed unexpectedly", {
        method: `/${service}/${method}`,
        error,
      }),
  });
}
