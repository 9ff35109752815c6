/** The transport below `MemberClient`: gRPC (`grpc-connection.ts`) or etcd's JSON gateway. */
import { RpcError, STATUS } from "../../../shared/api/errors.ts";
import type { StatusName } from "../../../shared/api/errors.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";

export type Metadata = readonly (readonly [name: string, value: string])[];

export interface StreamOptions {
  readonly metadata: Metadata;
  /** The request may be sent again, so the stream fails as soon as the server seems to hang. */
  readonly isRepeatable: boolean;
}

export interface Connection {
  /** Whether `open` may be called now. */
  readonly hasRoom: boolean;
  readonly isClosed: boolean;
  /** `path`: `package.Service/Method`. */
  open(path: string, options: StreamOptions): MessageStream;
  /** Accepts no more streams, and closes when the open ones have ended. */
  drain(): void;
  close(): void;
}

/** One RPC, in protobuf messages. Iteration throws `RpcError` if the RPC failed. */
export interface MessageStream extends AsyncIterable<Bytes> {
  send(message: Bytes, isLast: boolean): void;
  /** Ends the iteration without an error. */
  cancel(): void;
}

/** The server has certainly not processed the request, so even a write may be sent again. */
export class NotProcessedError extends RpcError {}

/** The server speaks another protocol, so dialing again is futile. */
export class NotHttp2Error extends RpcError {}

/** The server has ended a plain connection without sending anything. It may expect TLS or HTTP/1.1. */
export class SilentCloseError extends RpcError {}

/** An endpoint has no reason if the dial was canceled before its turn. */
type Reasons = readonly (readonly [endpoint: string, reason: Error | undefined])[];

/** No endpoint could be connected to. */
export class NoEndpointError extends NotProcessedError {
  readonly reasons: Reasons;

  constructor(reasons: Reasons) {
    const text = reasons.map(([name, reason]) => `${name}: ${reason?.message ?? ""}`).join("; ");
    super("unavailable", `no endpoint can be reached (${text})`);
    this.reasons = reasons;
  }

  /** Whether nothing listens at one of the endpoints. */
  get isRefused(): boolean {
    const causes = this.reasons.map(
      ([, reason]) => reason?.cause as NodeJS.ErrnoException | undefined,
    );
    return causes.some((cause) => cause?.code === "ECONNREFUSED");
  }

  /** Whether one of the endpoints may serve another protocol than gRPC. */
  get mayBeOtherProtocol(): boolean {
    return this.reasons.some(
      ([, reason]) => reason instanceof NotHttp2Error || reason instanceof SilentCloseError,
    );
  }
}

export function statusNameOf(code: unknown): StatusName | undefined {
  return (Object.keys(STATUS) as StatusName[]).find((name) => STATUS[name] === code);
}
