/**
 * The client for members, Quorate's or etcd's: sign-in, failover and retries.
 *
 * A request is sent again only if that does no harm: it is idempotent, or the server has certainly
 * not applied it (a learner, a stale token, a refused stream). Any other write whose response is
 * lost fails with the outcome "unknown".
 */
import { setTimeout as pause } from "node:timers/promises";
import type { ConnectionOptions } from "node:tls";
import { errorText, RpcError, isTableCode } from "../../../shared/api/errors.ts";
import type { TableCode } from "../../../shared/api/errors.ts";
import { EMPTY } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { isOutage } from "../../../shared/transport/signals.ts";
import type { ClusterClient, Link, Transport } from "./cluster-client.ts";
import { ConnectionPool } from "./connection-pool.ts";
import { NotProcessedError, NoEndpointError } from "./connection.ts";
import type { MessageStream, Metadata } from "./connection.ts";
import type { Credentials } from "./credentials.ts";
import { dialGrpc } from "./dial.ts";
import type { Dial, Dialed } from "./dial.ts";
import type { Endpoint } from "./endpoint.ts";
import type { WatchStream } from "./grpc-caller.ts";
import type { HttpRequest, HttpResult } from "./http-request.ts";
import { KEEPALIVE_DEFAULTS } from "./keepalive.ts";
import type { KeepaliveSettings } from "./keepalive.ts";
import { METHODS, SNAPSHOT_REPLY, WATCH, WATCH_REPLY } from "./messages.ts";
import type {
  Method,
  MethodName,
  ReplyOf,
  RequestOf,
  SnapshotReply,
  WatchCreate,
  WatchReply,
} from "./messages.ts";
import { decodeMessage, encodeMessage } from "./protobuf.ts";

export interface MemberOptions {
  readonly endpoints: readonly Endpoint[];
  readonly tls: ConnectionOptions;
  /** How long unreachable endpoints are retried. */
  readonly dialMilliseconds: number;
  /** How long a call may take, once there is a connection. */
  readonly callMilliseconds: number;
  readonly keepalive?: Readonly<KeepaliveSettings>;
  /** A token as etcd's Authenticate issues it. */
  readonly token?: string | undefined;
  readonly credentials?: Credentials | undefined;
  /** Gets a token from other members when all of `endpoints` are learners, which issue none. */
  readonly signInElsewhere?: () => Promise<string | undefined>;
  /** The transport; gRPC by default. */
  readonly dial?: Dial;
  /** Sent with every HTTP request. */
  readonly headers?: Readonly<Record<string, string>>;
}

/** The cluster rejected the user name or password. */
export class SignInError extends RpcError {}

/** The `grpc-timeout` header has room for eight digits: more than a day in milliseconds. */
const GRPC_TIMEOUT_MAX = 99_999_999;
const RETRY_MILLISECONDS = 100;
/** Each change of users or roles invalidates all JWTs, so one request may need several sign-ins. */
const SIGN_INS_MAX = 10;
/** A member reads its whole database once before it sends the first byte of a snapshot. */
const SNAPSHOT_SILENCE_MILLISECONDS = 300_000;

/** Makes a member without a leader refuse at once, and end its streams when it loses its leader. */
const REQUIRE_LEADER: Metadata = [["hasleader", "true"]];

const refuseLink = (): Promise<never> =>
  Promise.reject(new RpcError("unimplemented", "commands don't use /link over a Unix socket"));
const NO_LINK: Link = { put: refuseLink, txn: refuseLink };

interface Policy {
  /** Sending it twice does no harm. */
  readonly isRepeatable: boolean;
  readonly needsToken: boolean;
  readonly timeoutMilliseconds?: number | undefined;
}

interface Attempt extends Dialed {
  readonly token: string | undefined;
  readonly millisecondsLeft: number;
}

export class MemberClient implements ClusterClient {
  readonly #options: MemberOptions;
  readonly #closed = new AbortController();
  readonly #pool: ConnectionPool;
  /** Concurrent requests share one sign-in. It yields no token while authentication is off. */
  #signIn: Promise<string | undefined> | undefined;

  constructor(options: MemberOptions) {
    this.#options = options;
    if (options.token !== undefined) this.#signIn = Promise.resolve(options.token);
    const { endpoints, dial = dialGrpc, keepalive = KEEPALIVE_DEFAULTS } = options;
    this.#pool = new ConnectionPool(endpoints, dial, {
      ...options,
      keepalive: { ...keepalive },
      canFailOver: endpoints.length > 1,
      signal: this.#closed.signal,
    });
  }

  call<Name extends MethodName>(
    method: Name,
    request: RequestOf<Name>,
    timeoutMilliseconds?: number,
  ): Promise<ReplyOf<Name>> {
    const { path, request: type, reply, ...own }: Method = METHODS[method];
    timeoutMilliseconds ??= own.timeoutMilliseconds;
    const message = encodeMessage(type, request);
    const isRepeatable = isIdempotent(method, request);
    // A member that is cut off from its leader would let the request time out.
    const canFailOver = this.#options.endpoints.length > 1;
    const extra = canFailOver && isRepeatable && needsLeader(method, request) ? REQUIRE_LEADER : [];
    const policy = { isRepeatable, needsToken: method !== "authenticate", timeoutMilliseconds };
    return this.#retry(policy, async ({ connection, token, millisecondsLeft }) => {
      const left = Math.min(millisecondsLeft, GRPC_TIMEOUT_MAX);
      const metadata: Metadata = [["grpc-timeout", `${left}m`], ...extra, ...tokenMetadata(token)];
      const stream = connection.open(path, { metadata, isRepeatable });
      stream.send(message, true);
      for await (const response of withTimeout(stream, left)) {
        return decodeMessage(reply, response) as ReplyOf<Name>;
      }
      throw new RpcError("internal", "the server ended the call without a response");
    });
  }

  async transport(): Promise<Transport> {
    const { GrpcCaller } = await import("./grpc-caller.ts");
    const caller = new GrpcCaller(this, this.#options.callMilliseconds);
    if (this.#closed.signal.aborted) caller.close();
    this.#closed.signal.addEventListener("abort", () => caller.close());
    return { caller, headerOf: (header) => caller.headerOf(header) };
  }

  watch(create: WatchCreate): WatchStream {
    let stream: MessageStream | undefined;
    let isClosed = false;
    const start = async (attempt: Attempt) => {
      if (isClosed) return undefined;
      const metadata = [...REQUIRE_LEADER, ...tokenMetadata(attempt.token)];
      stream = attempt.connection.open("etcdserverpb.Watch/Watch", {
        metadata,
        isRepeatable: true,
      });
      stream.send(encodeMessage(WATCH, { create_request: create }), false);
      return started(this.#watchReplies(stream, attempt));
    };
    const opened = this.#retry({ isRepeatable: true, needsToken: true }, start);
    // The iteration reports the error.
    opened.catch(() => undefined);
    return {
      progress: () => {
        const message = encodeMessage(WATCH, { progress_request: {} });
        opened.then(() => stream?.send(message, false)).catch(() => undefined);
      },
      close: () => {
        isClosed = true;
        stream?.cancel();
      },
      async *[Symbol.asyncIterator]() {
        yield* (await opened) ?? [];
      },
    };
  }

  async *#watchReplies(stream: MessageStream, attempt: Attempt): AsyncGenerator<WatchReply> {
    try {
      for await (const message of stream) {
        const reply = decodeMessage(WATCH_REPLY, message);
        if (reply.canceled && this.#isStale(reply.cancel_reason, attempt)) {
          // A `Watch` resumes after this status, and then signs in again.
          this.#signIn = undefined;
          throw new RpcError("unavailable", reply.cancel_reason);
        }
        yield reply;
      }
    } catch (error) {
      if (error instanceof RpcError && error.status === "unavailable") this.#pool.failOver(attempt);
      throw error;
    }
  }

  snapshot(): AsyncGenerator<SnapshotReply, void, undefined> {
    return this.#download("etcdserverpb.Maintenance/Snapshot");
  }

  salvage(): AsyncGenerator<SnapshotReply, void, undefined> {
    return this.#download("quoratepb.Maintenance/Salvage");
  }

  async *#download(path: string): AsyncGenerator<SnapshotReply, void, undefined> {
    const policy = { isRepeatable: true, needsToken: true };
    const messages = await this.#retry(policy, ({ connection, token }) => {
      // A member that pauses for some seconds must not cost a backup that is half done.
      const options = { metadata: tokenMetadata(token), isRepeatable: false };
      const stream = connection.open(path, options);
      stream.send(EMPTY, true);
      return started(withTimeout(stream, SNAPSHOT_SILENCE_MILLISECONDS));
    });
    for await (const message of messages) yield decodeMessage(SNAPSHOT_REPLY, message);
  }

  async request(request: HttpRequest): Promise<HttpResult> {
    const { fetchHttp } = await import("./http-request.ts");
    const isGet = request.method === "GET";
    const policy = { ...request, isRepeatable: isGet, needsToken: !isGet };
    const send = (
      endpoint: Endpoint,
      millisecondsLeft: number,
      token?: string,
    ): Promise<HttpResult> => {
      const timeout = AbortSignal.timeout(millisecondsLeft);
      return fetchHttp(endpoint, request, {
        tls: this.#options.tls,
        headers: { ...(token !== undefined && { authorization: token }), ...this.#options.headers },
        signal: AbortSignal.any([this.#closed.signal, timeout]),
      });
    };
    if (request.isProbe === true) {
      const { endpoints, callMilliseconds } = this.#options;
      return send(endpoints[0] as Endpoint, request.timeoutMilliseconds ?? callMilliseconds);
    }
    return this.#retry(policy, (each) => send(each.endpoint, each.millisecondsLeft, each.token));
  }

  async link(): Promise<Link> {
    const { endpoints } = this.#options;
    if (endpoints.some(({ place }) => "path" in place)) return NO_LINK;
    // Members that can't be reached are reported as by any command, within the dial timeout.
    await this.#pool.use(async () => undefined);
    const { LinkClient } = await import("./link-client.ts");
    const first = (await this.#token()) ?? "";
    let current = first;
    const token = async (refused?: string): Promise<string> => {
      if (refused !== undefined) current = (await this.signIn()) ?? "";
      return current;
    };
    const link = new LinkClient({ ...this.#options, token: first === "" ? "" : token });
    this.#closed.signal.addEventListener("abort", () => link.close());
    return link;
  }

  close(): void {
    this.#closed.abort();
    this.#pool.close();
  }

  /** Signs in, and returns a new token; undefined while authentication is off. */
  async signIn(): Promise<string | undefined> {
    const { credentials, token, signInElsewhere } = this.#options;
    if (credentials === undefined) return token;
    try {
      return (await this.call("authenticate", credentials)).token;
    } catch (error) {
      if (!(error instanceof RpcError) || isOutage(error)) throw error;
      if (error.code === "authNotEnabled") return undefined;
      if (error.code === "notSupportedForLearner" && signInElsewhere) return signInElsewhere();
      throw new SignInError(error.status, error.message);
    }
  }

  async #token(): Promise<string | undefined> {
    const signIn = (this.#signIn ??= this.signIn());
    try {
      return await signIn;
    } catch (error) {
      if (this.#signIn === signIn) this.#signIn = undefined;
      throw error;
    }
  }

  /** Whether a new sign-in cures the error. Members forget tokens with time and when they restart. */
  #isStale(message: string, { token }: Attempt): boolean {
    if (this.#options.credentials === undefined) return false;
    // Authentication was enabled after this client found it off.
    if (token === undefined) return says(message, "userEmpty");
    return says(message, "invalidAuthToken") || says(message, "authOldRevision");
  }

  /** Runs `send` until it succeeds, fails for good, or the time is up. */
  async #retry<Result>(
    policy: Policy,
    send: (attempt: Attempt) => Promise<Result>,
  ): Promise<Result> {
    const timeout = policy.timeoutMilliseconds ?? this.#options.callMilliseconds;
    let deadline: number | undefined;
    for (let signIns = 0; ;) {
      const token = policy.needsToken ? await this.#token() : undefined;
      const signIn = this.#signIn;
      const outcome = await this.#pool.use(async (dialed) => {
        deadline ??= performance.now() + timeout;
        const millisecondsLeft = Math.max(1, Math.ceil(deadline - performance.now()));
        const attempt = { ...dialed, token, millisecondsLeft };
        try {
          return { result: await send(attempt) };
        } catch (error) {
          if (!(error instanceof RpcError)) throw error;
          return { error, attempt, deadline };
        }
      });
      if (outcome.error === undefined) return outcome.result;
      const { error, attempt } = outcome;
      if (policy.needsToken && this.#isStale(error.message, attempt)) {
        signIns += 1;
        if (signIns > SIGN_INS_MAX) throw error;
        if (this.#signIn === signIn) this.#signIn = undefined;
        continue;
      }
      if (error.code === "notSupportedForLearner" && this.#pool.avoidLearner(attempt)) continue;
      // "Unhealthy" refuses a change of members before it is proposed.
      const isMemberFailure = isOutage(error) && error.code !== "unhealthy";
      if (isMemberFailure) this.#pool.failOver(attempt);
      const mayBeApplied =
        wasInterrupted(error) || (isMemberFailure && !(error instanceof NotProcessedError));
      if (mayBeApplied && !policy.isRepeatable) {
        throw new RpcError(error.status, error.message, { code: error.code, outcome: "unknown" });
      }
      if (!isMemberFailure) throw error;
      // HTTP connects with each request, so its dial timeout applies here.
      const dialDeadline = outcome.deadline - timeout + this.#options.dialMilliseconds;
      const limit = error instanceof NoEndpointError ? dialDeadline : outcome.deadline;
      const isLate = performance.now() + RETRY_MILLISECONDS >= limit;
      if (isLate || error.status === "deadlineExceeded") throw error;
      await pause(RETRY_MILLISECONDS);
    }
  }
}

/** Whether an error that is no outage may have ended a write after it was proposed. Known refusals are in the table. */
function wasInterrupted({ status, code }: RpcError): boolean {
  if (status === "unknown") return !isTableCode(code);
  return status === "canceled" || status === "internal";
}

/** A watch's cancel reason has a prefix before etcd's text. */
const says = (message: string, code: TableCode): boolean => message.includes(errorText(code));

const tokenMetadata = (token: string | undefined): Metadata =>
  token === undefined ? [] : [["token", token]];

function isIdempotent(method: MethodName, request: object): boolean {
  if (method === "alarm") return !(request as RequestOf<"alarm">).action;
  if (method !== "txn") return "isIdempotent" in METHODS[method];
  const { success = [], failure = [] } = request as RequestOf<"txn">;
  return [...success, ...failure].every(({ request_range }) => request_range !== undefined);
}

function needsLeader(method: MethodName, request: object): boolean {
  if (method === "range") return (request as RequestOf<"range">).serializable !== true;
  if (method === "memberList") return (request as RequestOf<"memberList">).linearizable === true;
  return method !== "status" && method !== "hashKv";
}

/** Yields a stream's messages, and throws if the wait for one takes too long. */
async function* withTimeout(stream: MessageStream, milliseconds: number): AsyncGenerator<Bytes> {
  let isLate = false;
  const timer = setTimeout(() => {
    isLate = true;
    stream.cancel();
  }, milliseconds);
  try {
    for await (const message of stream) {
      yield message;
      timer.refresh();
    }
    if (isLate) throw new RpcError("deadlineExceeded", "context deadline exceeded");
  } finally {
    clearTimeout(timer);
  }
}

/** Waits for the first item, so that a stream that is refused fails here, where it can be retried. */
async function started<Item>(items: AsyncGenerator<Item>): Promise<AsyncIterable<Item>> {
  const first = await items.next();
  return {
    async *[Symbol.asyncIterator]() {
      if (first.done === true) return;
      try {
        yield first.value;
        yield* items;
      } finally {
        await items.return(undefined);
      }
    },
  };
}
