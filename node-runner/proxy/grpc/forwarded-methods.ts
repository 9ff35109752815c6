/**
 * The methods that the link lacks: users, roles, membership and maintenance. Each call is one POST to
 * the edge's JSON gateway, and is not retried.
 */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { DescMethod, DescService, Message } from "@bufbuild/protobuf";
import { RpcError } from "../../../shared/api/errors.ts";
import { Auth, ResponseHeaderSchema } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { signInMethod } from "../../../shared/peer/proto/auth-methods.ts";
import { streaming, unary } from "../../../shared/peer/proto/method.ts";
import type { ProtoMethod, ResponseSink } from "../../../shared/peer/proto/method.ts";
import { pullStream } from "../../../shared/peer/proto/pull-stream.ts";
import type { CallContext, Credentials } from "../../../shared/peer/services.ts";
import { GatewayStream } from "../../network/client/gateway-connection.ts";
import { etcdErrorOf } from "./link-errors.ts";
import type { ProxyUpstream } from "./upstream.ts";

/** These read the whole store, so only their caller's deadline applies. */
const LONG_METHODS: ReadonlySet<string> = new Set([
  "Snapshot",
  "Salvage",
  "Hash",
  "HashKV",
  "Defragment",
]);

export function forwardedMethods(
  service: DescService,
  upstream: ProxyUpstream,
): Record<string, ProtoMethod> {
  return Object.fromEntries(service.methods.map((each) => [each.name, forwarded(each, upstream)]));
}

function forwarded(method: DescMethod, upstream: ProxyUpstream): ProtoMethod {
  const shape = {
    encode: (response: Bytes) => response,
    message: (response: Bytes) => fromBinary(method.output, response),
  };
  if (method.methodKind !== "unary") {
    const open = (sink: ResponseSink<Bytes>, call: CallContext) =>
      pullStream(sink, (request: Message) => post(upstream, method, request, call));
    return streaming("serverStream", method, open, shape);
  }
  return unary(method, (request, call) => postUnary(upstream, method, request, call), shape);
}

/** A sign-in has a member's form of response, because `SecretGate` may respond in its place. */
export function forwardedSignIn(upstream: ProxyUpstream): ProtoMethod {
  const method = Auth.method.authenticate;
  return signInMethod(async (request, call) => {
    const response = await postUnary(upstream, method, create(method.input, request), call);
    const { header = create(ResponseHeaderSchema), token } = fromBinary(method.output, response);
    const counters = { revision: Number(header.revision), raftTerm: Number(header.raftTerm) };
    return { header: { ...header, ...counters }, token };
  });
}

async function postUnary(
  upstream: ProxyUpstream,
  method: DescMethod,
  request: Message,
  call: CallContext,
): Promise<Bytes> {
  let response: Bytes | undefined;
  // Reading to the end lets the next call reuse the connection.
  for await (const each of post(upstream, method, request, call)) response = each;
  if (response === undefined) throw new RpcError("unavailable", "the edge's response is empty");
  return response;
}

/** Yields the responses in protobuf. */
async function* post(
  upstream: ProxyUpstream,
  method: DescMethod,
  request: Message,
  call: CallContext,
): AsyncGenerator<Bytes> {
  const { endpoint, tls, token } = upstream.edge;
  const milliseconds = upstream.admit(call);
  const user = upstream.userOf(call);
  const headers = {
    "x-quorate-secret": token(),
    ...(user !== undefined && { authorization: authorizationOf(user) }),
    ...(call.requireLeader && { "grpc-metadata-hasleader": "true" }),
    ...(call.traceparent !== undefined && { traceparent: call.traceparent }),
  };
  const isLong = LONG_METHODS.has(method.name);
  const signal = isLong ? new AbortController().signal : AbortSignal.timeout(milliseconds);
  const path = `${method.parent.typeName}/${method.name}`;
  const stream = new GatewayStream(endpoint, path, { tls, headers, signal });
  call.onCancel(() => stream.cancel());
  stream.send(toBinary(method.input, request));
  try {
    yield* stream;
  } catch (error) {
    // The gateway's own errors are etcd's already.
    throw signal.aborted ? etcdErrorOf(error, user) : error;
  }
}

function authorizationOf({ token = "", password }: Credentials): string {
  if (password === undefined) return `Bearer ${token}`;
  return `Basic ${Buffer.from(`${password.name}:${password.password}`).toString("base64")}`;
}
