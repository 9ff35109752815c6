/**
 * RPCs over etcd's JSON gateway, for servers without gRPC, such as an edge. Each RPC is one POST, so
 * a stream carries a single request. The generated descriptors translate between protobuf and JSON;
 * they are slow to load, so this file is imported only when it is needed.
 */
import { fromBinary, fromJson, toBinary, toJson } from "@bufbuild/protobuf";
import type { DescMethod, JsonValue } from "@bufbuild/protobuf";
import { RpcError } from "../../../shared/api/errors.ts";
import { file_etcdserverpb_rpc } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { file_quoratepb_cluster } from "../../../shared/api/gen/quoratepb/cluster_pb.js";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { GATEWAY_PATHS } from "../../../shared/peer/proto/gateway-paths.ts";
import { splitLines } from "../../system/split-lines.ts";
import type { Connection, MessageStream, StreamOptions } from "./connection.ts";
import type { Dial } from "./dial.ts";
import type { Endpoint } from "./endpoint.ts";
import { assertOk, errorOfJson, interrupted, sendHttp } from "./http-request.ts";
import type { HttpOptions } from "./http-request.ts";

/** `headers` are sent with every request. HTTP connects per request, so this never fails. */
export function gatewayDial(headers: HttpOptions["headers"]): Dial {
  return (endpoints, { tls, signal }) => {
    const endpoint = endpoints[0] as Endpoint;
    const connection = new GatewayConnection(endpoint, { tls, headers, signal });
    return Promise.resolve({ endpoint, connection });
  };
}

/** It holds no socket of its own: `options.signal` ends its requests. */
class GatewayConnection implements Connection {
  isClosed = false;
  readonly #endpoint: Endpoint;
  readonly #options: HttpOptions;

  constructor(endpoint: Endpoint, options: HttpOptions) {
    this.#endpoint = endpoint;
    this.#options = options;
  }

  get hasRoom(): boolean {
    return !this.isClosed;
  }

  open(path: string, { metadata }: StreamOptions): MessageStream {
    const headers = Object.fromEntries(metadata.map(([name, value]) => [headerOf(name), value]));
    const options = { ...this.#options, headers: { ...headers, ...this.#options.headers } };
    return new GatewayStream(this.#endpoint, path, options);
  }

  drain(): void {
    this.isClosed = true;
  }

  close(): void {
    this.isClosed = true;
  }
}

function headerOf(metadataName: string): string {
  if (metadataName === "token") return "authorization";
  return metadataName === "grpc-timeout" ? metadataName : `grpc-metadata-${metadataName}`;
}

/** One RPC as one POST. `rpc` is `package.Service/Method`. */
export class GatewayStream implements MessageStream {
  readonly #endpoint: Endpoint;
  readonly #path: string;
  readonly #method: DescMethod;
  readonly #options: HttpOptions;
  readonly #canceled = new AbortController();
  #request: Bytes | undefined;

  constructor(endpoint: Endpoint, rpc: string, options: HttpOptions) {
    const [path] = [...GATEWAY_PATHS].find(([, each]) => each === rpc) ?? [];
    const method = [...file_etcdserverpb_rpc.services, ...file_quoratepb_cluster.services]
      .flatMap(({ methods }) => methods)
      .find(({ parent, name }) => `${parent.typeName}/${name}` === rpc);
    if (path === undefined || method === undefined) {
      throw new RpcError("unimplemented", `the JSON gateway has no ${rpc}`);
    }
    this.#endpoint = endpoint;
    this.#path = `/v3/${path}`;
    this.#method = method;
    this.#options = options;
  }

  send(message: Bytes): void {
    if (this.#request !== undefined) {
      throw new RpcError("unimplemented", "a stream of the JSON gateway carries one request");
    }
    this.#request = message;
  }

  cancel(): void {
    this.#canceled.abort();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Bytes, void, undefined> {
    const { input } = this.#method;
    const body = toJson(input, fromBinary(input, this.#request ?? new Uint8Array())) as object;
    const signal = AbortSignal.any([this.#options.signal, this.#canceled.signal]);
    try {
      const request = { method: "POST", path: this.#path, body } as const;
      const response = await sendHttp(this.#endpoint, request, { ...this.#options, signal });
      await assertOk(response, signal);
      for await (const line of splitLines(response)) {
        if (line.length > 0) yield this.#decode(line);
      }
    } catch (cause) {
      if (!this.#canceled.signal.aborted) throw interrupted(cause, signal);
    }
  }

  #decode(line: Buffer): Bytes {
    const { output, methodKind } = this.#method;
    try {
      const json = JSON.parse(line.toString()) as { result?: JsonValue; error?: unknown };
      const message = methodKind === "unary" ? (json as JsonValue) : json.result;
      if (message === undefined)
        throw errorOfJson(json.error, "unavailable") ?? new Error("no result");
      return toBinary(output, fromJson(output, message, { ignoreUnknownFields: true }));
    } catch (cause) {
      if (cause instanceof RpcError) throw cause;
      // A stream that is cut off may end in the middle of a line.
      const text = `${this.#endpoint.name} didn't respond with the JSON of etcd's gateway`;
      throw new RpcError("unavailable", text, { cause });
    }
  }
}
