/**
 * The interface through which the API suite calls a target, and its implementation on
 * @grpc/grpc-js. With every transport, a failure is an `RpcError` with the received status and
 * text.
 */
import {
  create,
  fromBinary,
  toBinary,
  type DescMessage,
  type DescMethodBiDiStreaming,
  type DescMethodServerStreaming,
  type DescMethodUnary,
  type MessageInitShape,
  type MessageShape,
} from "@bufbuild/protobuf";
import {
  Client,
  credentials,
  Metadata,
  status as grpcStatus,
  type ClientReadableStream,
  type ServiceError,
  type StatusObject,
} from "@grpc/grpc-js";
import { RpcError, STATUS, type StatusName } from "../../../shared/api/errors.ts";
import { Inbox } from "./inbox.ts";

export interface CallOptions {
  readonly metadata?: Readonly<Record<string, string>>;
  readonly timeoutMilliseconds?: number;
}

/** A stream of responses: `next` waits for one, `cancel` aborts the call. */
export interface Responses<Output> {
  /** The next response; rejects with the call's error, or when none comes in time. */
  next(milliseconds?: number): Promise<Output>;
  /** Asserts that no response comes in this time. */
  quiet(milliseconds: number): Promise<void>;
  /** Every response until the call ends without an error. */
  all(): Promise<Output[]>;
  /** The error that ended the call, or undefined for a clean end; waits for the end. */
  end(milliseconds?: number): Promise<RpcError | undefined>;
  cancel(): void;
}

export interface Duplex<Input, Output> extends Responses<Output> {
  send(message: Input): void;
  /** Closes the request side. The server may keep responding. */
  halfClose(): void;
}

export interface RpcChannel {
  unary<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    input: MessageInitShape<I>,
    options?: CallOptions,
  ): Promise<MessageShape<O>>;
  serverStream<I extends DescMessage, O extends DescMessage>(
    method: DescMethodServerStreaming<I, O>,
    input: MessageInitShape<I>,
    options?: CallOptions,
  ): Responses<MessageShape<O>>;
  duplex<I extends DescMessage, O extends DescMessage>(
    method: DescMethodBiDiStreaming<I, O>,
    options?: CallOptions,
  ): Duplex<MessageInitShape<I>, MessageShape<O>>;
  close(): void;
}

/** The timeout is above the server's own, so that the server responds first. */
const UNARY_MILLISECONDS = 30_000;
/**
 * A gRPC client avoids an address that refused it for a second or more. Tests restart all members
 * within that time, which would leave it no address. This is shorter than any member's start.
 */
const QUICK_RECONNECT = {
  "grpc.initial_reconnect_backoff_ms": 50,
  "grpc.max_reconnect_backoff_ms": 50,
};
const STATUS_NAMES = new Map(
  Object.entries(STATUS).map(([name, code]) => [code as number, name as StatusName]),
);

function rpcErrorOf(error: ServiceError): RpcError {
  return new RpcError(STATUS_NAMES.get(error.code) ?? "unknown", error.details, { cause: error });
}

function metadataOf(options: CallOptions | undefined): Metadata {
  const metadata = new Metadata();
  for (const [name, value] of Object.entries(options?.metadata ?? {})) metadata.set(name, value);
  return metadata;
}

function pathOf(method: { parent: { typeName: string }; name: string }): string {
  return `/${method.parent.typeName}/${method.name}`;
}

/** Only the status tells how a call ended, because "end" is also emitted before an error. */
function fillInbox<Output>(inbox: Inbox<Output>, call: ClientReadableStream<Output>): void {
  call.on("data", (message: Output) => inbox.push(message));
  call.on("error", (error: ServiceError) => inbox.close(rpcErrorOf(error)));
  call.on("status", (status: StatusObject) => {
    if (status.code === grpcStatus.OK) inbox.close(undefined);
  });
}

/** Received bytes as plain arrays, so that tests compare them with what they sent. */
const plain = (bytes: Buffer) => new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);

const encoded = (bytes: Uint8Array) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);

/**
 * A dedicated connection to one address, or to one of several (`ipv4:host:port,host:port`). With
 * `failover`, a call that a server refused unprocessed is retried on the next, as gRPC clients do
 * by default.
 */
export class GrpcChannel implements RpcChannel {
  readonly #client: Client;

  /** With `ca`, the channel uses TLS and trusts that certificate. */
  constructor(
    address: string,
    options: { readonly failover?: boolean; readonly ca?: Buffer } = {},
  ) {
    const security = options.ca ? credentials.createSsl(options.ca) : credentials.createInsecure();
    this.#client = new Client(address, security, {
      "grpc.use_local_subchannel_pool": 1,
      "grpc.max_receive_message_length": -1,
      "grpc.max_send_message_length": -1,
      "grpc.enable_retries": options.failover === true ? 1 : 0,
      ...(options.failover === true && QUICK_RECONNECT),
    });
  }

  unary<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    input: MessageInitShape<I>,
    options?: CallOptions,
  ): Promise<MessageShape<O>> {
    const bytes = encoded(toBinary(method.input, create(method.input, input)));
    return this.unaryBytes(pathOf(method), bytes, options).then((reply) =>
      fromBinary(method.output, reply),
    );
  }

  /** A unary call of any path with any bytes as its message, for requests that no encoder makes. */
  unaryBytes(path: string, message: Uint8Array, options?: CallOptions): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      this.#client.makeUnaryRequest(
        path,
        encoded,
        plain,
        message,
        metadataOf(options),
        { deadline: Date.now() + (options?.timeoutMilliseconds ?? UNARY_MILLISECONDS) },
        (error, reply) => {
          if (error === null && reply !== undefined) resolve(reply);
          else reject(error === null ? new Error("no reply") : rpcErrorOf(error));
        },
      );
    });
  }

  serverStream<I extends DescMessage, O extends DescMessage>(
    method: DescMethodServerStreaming<I, O>,
    input: MessageInitShape<I>,
    options?: CallOptions,
  ): Responses<MessageShape<O>> {
    const call = this.#client.makeServerStreamRequest(
      pathOf(method),
      (message: MessageShape<I>) => encoded(toBinary(method.input, message)),
      (bytes: Buffer) => fromBinary(method.output, plain(bytes)),
      create(method.input, input),
      metadataOf(options),
    );
    const inbox = new Inbox<MessageShape<O>>(() => call.cancel());
    fillInbox(inbox, call);
    return inbox;
  }

  duplex<I extends DescMessage, O extends DescMessage>(
    method: DescMethodBiDiStreaming<I, O>,
    options?: CallOptions,
  ): Duplex<MessageInitShape<I>, MessageShape<O>> {
    const call = this.#client.makeBidiStreamRequest(
      pathOf(method),
      (message: MessageShape<I>) => encoded(toBinary(method.input, message)),
      (bytes: Buffer) => fromBinary(method.output, plain(bytes)),
      metadataOf(options),
    );
    const inbox = new Inbox<MessageShape<O>>(() => call.cancel());
    fillInbox(inbox, call);
    return Object.assign(inbox, {
      send: (message: MessageInitShape<I>) => void call.write(create(method.input, message)),
      halfClose: () => void call.end(),
    });
  }

  close(): void {
    this.#client.close();
  }
}
