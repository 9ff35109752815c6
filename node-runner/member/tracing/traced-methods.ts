/**
 * Wraps etcd's methods in a server span for each call, with the names and attributes of Go's gRPC
 * library.
 */
import { messageOf } from "../../../shared/base/message-of.ts";
import { RpcError, type StatusName } from "../../../shared/api/errors.ts";
import { mapMethods, type ProtoMethod } from "../../../shared/peer/proto/method.ts";
import type { ProtoServices } from "../../../shared/peer/proto/methods.ts";
import { TracedCall, type Span, type Tracer } from "./spans.ts";

export function tracedMethods(methods: ProtoServices, tracer: Tracer): ProtoServices {
  return mapMethods(methods, (path, method): ProtoMethod => {
    const begin = (parent: string | undefined): Span =>
      tracer.begin({
        name: path,
        isServer: true,
        parent,
        attributes: () => ({ "rpc.system.name": "grpc", "rpc.method": path }),
      });
    if (method.kind === "unary") {
      return {
        ...method,
        async handle(request, call) {
          const span = begin(call.traceparent);
          try {
            const response = await method.handle(request, new TracedCall(call, span));
            end(span, "ok");
            return response;
          } catch (error) {
            end(span, statusOf(error), error);
            throw error;
          }
        },
      };
    }
    return {
      ...method,
      open(sink, call) {
        const span = begin(call.traceparent);
        // A stream that closes without a status was cancelled by its client.
        let [status, reason]: [StatusName, unknown] = ["canceled", undefined];
        const told: typeof sink = {
          send: (response: unknown) => sink.send(response),
          ...(sink.sendRow && { sendRow: sink.sendRow.bind(sink) }),
          ...(sink.isCrowded && { isCrowded: sink.isCrowded.bind(sink) }),
          end: (error?: unknown) => {
            [status, reason] = [error === undefined ? "ok" : statusOf(error), error];
            sink.end(error);
          },
          pause: () => sink.pause(),
          resume: () => sink.resume(),
        };
        let handler: ReturnType<typeof method.open>;
        try {
          handler = method.open(told, new TracedCall(call, span));
        } catch (error) {
          end(span, statusOf(error), error);
          throw error;
        }
        return {
          receive: (request) => handler.receive(request),
          halfClose: () => handler.halfClose(),
          drained: () => handler.drained(),
          closed: () => {
            end(span, status, reason);
            handler.closed();
          },
        } satisfies Required<typeof handler>;
      },
    };
  });
}

function statusOf(error: unknown): StatusName {
  return error instanceof RpcError ? error.status : "unknown";
}

/** Statuses that are server errors, as opposed to rejected requests. */
const FAILURES: ReadonlySet<StatusName> = new Set([
  "unknown",
  "deadlineExceeded",
  "unimplemented",
  "internal",
  "unavailable",
  "dataLoss",
]);

function end(span: Span, status: StatusName, error?: unknown): void {
  const code =
    status === "canceled" ? "CANCELLED" : status.replaceAll(/[A-Z]/g, "_$&").toUpperCase();
  const failure = messageOf(error);
  span.end({
    attributes: { "rpc.response.status_code": code },
    ...(FAILURES.has(status) && { failure }),
  });
}
