/**
 * Types of the link protocol, which a TypeScript client or the edge speaks to a member. The same
 * frames travel over WebSocket (each binary message is one batch of frames; calls are pipelined,
 * watch responses are pushed) and over HTTP POST (one batch in, one out, no push). `link-codec.ts`
 * owns the byte layout and the version.
 *
 * A session starts with one `hello`. The server sends `welcome`, or `bye` and closes. Each call
 * carries an unused id chosen by the client and gets exactly one `result` or `error`, in any order.
 * After a protocol violation the server sends `bye` and closes the link.
 */
import type { Bytes } from "../base/bytes.ts";
import type { KeyRange, KeyValue, RangeResult } from "../base/key-value.ts";
import type { DeleteRangeOp, PutOp, RangeOp, TxnOp, WriteIdentity } from "./command.ts";

/** Incremented for incompatible changes. Decoders ignore unknown items at the end of a frame. */
export const LINK_VERSION = 1;

/**
 * Text messages that check an idle WebSocket, where the welcome offers them. The platform answers
 * for a hibernating Durable Object, which a `status` call would wake.
 */
export const LINK_PING = "ping";
export const LINK_PONG = "pong";

/**
 * The credentials in a hello: the cluster's shared secret, a user's token, or a user and password.
 * The secret that accompanies a user is used while authentication is disabled.
 */
export type PresentedToken = string | readonly [secret: string, user: string, password: string];

/** The kind of client: an app, or the edge on behalf of many. */
export type LinkRole = "client" | "edge";

/** A response header. The cluster and member ids are sent once, in the welcome. */
export interface LinkHeader {
  readonly revision: number;
  readonly raftTerm: number;
}

/** One operation's result inside a transaction. `revision`: the store's revision at that point. */
export type OpResult =
  | {
      readonly kind: "put";
      readonly revision: number;
      readonly previous: KeyValue | undefined;
    }
  | {
      readonly kind: "deleteRange";
      readonly revision: number;
      readonly deleted: number;
      readonly previous: readonly KeyValue[];
    }
  | { readonly kind: "range"; readonly revision: number; readonly result: RangeResult }
  | {
      readonly kind: "txn";
      readonly succeeded: boolean;
      readonly results: readonly OpResult[];
    };

/**
 * Freshness bounds for a serializable read. If the local state doesn't meet them, the read becomes
 * linearizable.
 */
export interface Freshness {
  /** The minimum store revision, usually the highest that the caller has seen. */
  readonly atLeastRevision?: number | undefined;
  /** The maximum staleness, by the member's clock. */
  readonly maxAgeMilliseconds?: number | undefined;
}

/** A request whose sender has reserved memory for its result. */
interface Bounded {
  /**
   * A result that takes more memory is refused as too large. This applies to reads and live runs, and
   * never to a write. Members before 0.4.0 ignore it.
   */
  readonly resultBytesMax?: number | undefined;
}

/** The response to a call on keys. */
interface Metered {
  /**
   * For how long the member's input has queued without a break (`busy-meter.ts`).
   * Releases up to 0.5.0 neither send nor read it.
   * @internal
   */
  readonly busyMilliseconds?: number | undefined;
}

/** Each method's request and response. */
export interface LinkMethods {
  range: {
    request: Bounded & {
      readonly op: RangeOp;
      readonly serializable: boolean;
      readonly fresh?: Freshness | undefined;
    };
    /**
     * `ageMilliseconds` is an upper bound on the staleness of the result, or undefined if unknown.
     * `byLease` means that a replica served it under its read lease.
     */
    response: RangeResult &
      Metered & {
        readonly ageMilliseconds?: number | undefined;
        readonly byLease?: boolean | undefined;
        /** For `withExpiries`: each key's expiry in milliseconds since 1970, or 0 if it has no TTL. */
        readonly expiries?: readonly number[] | undefined;
      };
  };
  put: {
    request: { readonly op: PutOp };
    response: Metered & { readonly previous: KeyValue | undefined };
  };
  deleteRange: {
    request: { readonly op: DeleteRangeOp };
    response: Metered & { readonly deleted: number; readonly previous: readonly KeyValue[] };
  };
  txn: {
    request: Bounded & { readonly op: TxnOp; readonly serializable: boolean };
    response: Metered & { readonly succeeded: boolean; readonly results: readonly OpResult[] };
  };
  compact: {
    request: { readonly revision: number; readonly physical: boolean };
    response: unknown;
  };
  leaseGrant: {
    /** With `id` 0n the member chooses one. */
    request: { readonly id: bigint; readonly ttlSeconds: bigint };
    response: { readonly id: bigint; readonly ttlSeconds: number };
  };
  leaseRevoke: { request: { readonly id: bigint }; response: unknown };
  leaseKeepAlive: {
    request: { readonly ids: readonly bigint[] };
    /** One per id, in order; 0: unknown or expired. */
    response: { readonly ttlSeconds: readonly number[] };
  };
  leaseTimeToLive: {
    request: { readonly id: bigint; readonly keys: boolean };
    response: {
      readonly ttlSeconds: number;
      readonly grantedTtlSeconds: number;
      readonly keys: readonly Bytes[];
    };
  };
  leases: { request: unknown; response: { readonly ids: readonly bigint[] } };
  memberList: {
    request: { readonly linearizable: boolean };
    response: { readonly members: readonly Member[] };
  };
  status: { request: unknown; response: Status };
  /** Calls one of the app's functions. `sdk/client/functions/outcome.ts` has the form of `outcome`. */
  run: {
    request: Bounded & {
      readonly name: string;
      /** A JSON array. */
      readonly args: Bytes;
      /** The edge sets it from the caller's token, whatever the caller has sent. */
      readonly caller?: FunctionCaller | undefined;
      /**
       * Makes this the run of a live function, which reads at this revision, or with 0 at the current one.
       * The edge removes it from its callers' requests, since they may see neither history nor `reads`.
       */
      readonly liveAt?: number | undefined;
      /**
       * An earlier response's `sharedPart`, if its `checked` keys are unchanged at `liveAt`. A store that
       * knows the name runs only that part, and any other the whole function.
       */
      readonly sharedPart?: Bytes | undefined;
    };
    response: {
      readonly outcome: Bytes;
      /** What a live run has read. Releases before 0.3.0 don't send it. */
      readonly reads?: readonly KeyRange[] | undefined;
      /** Names the part that the function has passed to `tx.share`. */
      readonly sharedPart?: Bytes | undefined;
      /** With `sharedPart`: the reads that came before it. It is empty if only that part has run. */
      readonly checked?: readonly KeyRange[] | undefined;
    };
  };
}

/** Who calls a function, by the token that it has presented to the edge. */
export interface FunctionCaller {
  /** The token's `sub`. */
  readonly subject: string | undefined;
  /** The token's `tenant`, which defaults to its `sub`. */
  readonly tenant: string | undefined;
  /** Whether the token has the permission `admin`. */
  readonly isAdmin: boolean;
}

export type LinkMethod = keyof LinkMethods;

/** A member of the cluster, as `Store.members` lists it. */
export interface Member {
  readonly id: bigint;
  /** Empty until the member has started. */
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
}

export interface Status {
  readonly leader: bigint;
  readonly raftIndex: number;
  readonly raftAppliedIndex: number;
  readonly dbSize: number;
  readonly dbSizeInUse: number;
  readonly dbSizeQuota: number;
  readonly isLearner: boolean;
  /** Error texts as in etcd's Status: no leader, alarms. */
  readonly errors: readonly string[];
  /** Unix time by the member's clock. Members of the first version don't send it. */
  readonly timeMilliseconds?: number | undefined;
}

/** For whom an edge makes a call. Members count their load by it. */
export interface CallOrigin {
  readonly tenant?: string | undefined;
  /** The function whose read or commit this is. */
  readonly functionName?: string | undefined;
  /** The part of an app or of the store that calls, such as "jobs". Releases up to 0.5.0 ignore it. */
  readonly label?: string | undefined;
}

export type LinkRequestOf<Method extends LinkMethod> = {
  readonly method: Method;
  /** The edge sets it, and keeps only an administrator's label. Releases up to 0.4.0 ignore it. */
  readonly origin?: CallOrigin | undefined;
} & LinkMethods[Method]["request"];

export type LinkResponseOf<Method extends LinkMethod> = {
  readonly method: Method;
  readonly header: LinkHeader;
} & LinkMethods[Method]["response"];

/** A method with its request. */
export type LinkRequest = { [Method in LinkMethod]: LinkRequestOf<Method> }[LinkMethod];

/** A method with its response. */
export type LinkResponse = { [Method in LinkMethod]: LinkResponseOf<Method> }[LinkMethod];

export interface LinkFailure {
  /** The gRPC status, by its name in `api/errors.ts`. */
  readonly status: string;
  readonly message: string;
  /** The error's name in that table, if it has one. */
  readonly code: string | undefined;
  readonly outcome: "none" | "unknown";
  /** A retry is safe and may succeed. */
  readonly retryable: boolean;
  /** A retry with at most this much time left would be refused too (`AdmissionQueue.pushback`). */
  readonly pushbackMilliseconds?: number | undefined;
}

export interface WatchCreate {
  readonly key: Bytes;
  readonly rangeEnd: Bytes;
  /** 0 starts after the current revision. A negative value is rejected as compacted. */
  readonly startRevision: number;
  readonly progressNotify: boolean;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  readonly previousKv: boolean;
  /** With 0n the stream chooses an id. */
  readonly watchId: bigint;
  readonly fragment: boolean;
  /**
   * The client can resume within a revision, so one that is too large for a response may arrive in
   * fragments. Unlike with `fragment`, no other revision is split. Older members ignore it.
   */
  readonly resumable?: boolean;
  /**
   * Whenever the link sends anything else, it adds a progress notification for this stream, if the
   * revision has changed. Members and edges before 0.3.0 ignore it.
   */
  readonly eagerProgress?: boolean | undefined;
  /**
   * Within a second after any write, this stream gets a progress notification with the id
   * `PROMPT_PROGRESS_ID`, unless it lags. Members and edges before 0.4.0 ignore it.
   */
  readonly promptProgress?: boolean | undefined;
  /**
   * Resumes `startRevision` after this key's event. If the member does so, its created response has
   * `fragment` set. Otherwise it sends the revision from its first event.
   */
  readonly afterKey?: Bytes | undefined;
  /**
   * The live function whose outcomes the watch follows, in place of keys. A link sends only this, as a
   * `subscribe` frame, so no `watchCreate` frame has it.
   */
  readonly call?: LinkRequestOf<"run"> | undefined;
}

/** Returns the frame that starts a stream's first watch. */
export function watchFrameOf(stream: number, create: WatchCreate): LinkCallFrame {
  const { call } = create;
  return call ? { kind: "subscribe", stream, call } : { kind: "watchCreate", stream, create };
}

/** The watch id of the notifications for `promptProgress`, which respond to no progress request. */
export const PROMPT_PROGRESS_ID = -2n;

export interface WatchedEvent {
  readonly type: "put" | "delete";
  readonly kv: KeyValue;
  readonly previous: KeyValue | undefined;
}

export interface LinkWatchResponse {
  readonly header: LinkHeader;
  /** -1n in a response to a progress request or to a failed create. */
  readonly watchId: bigint;
  readonly created: boolean;
  readonly canceled: boolean;
  readonly compactRevision: number;
  readonly cancelReason: string;
  readonly fragment: boolean;
  readonly events: readonly WatchedEvent[];
}

/**
 * Frames from the client. `stream` is the client's number for a watch stream, which may hold many
 * watches.
 */
export type LinkCallFrame =
  | {
      readonly kind: "hello";
      readonly version: number;
      readonly role: LinkRole;
      readonly token: PresentedToken;
      /** Asks for `keepsOrder`. An edge before 0.4.0 drops this, as it drops a write's `after`. */
      readonly asksForOrder?: true | undefined;
      /** Asks an edge for a `sync` now and then while the handshake waits in its queue. Those need no response. */
      readonly asksForProgress?: true | undefined;
      /**
       * Asks for the busy time in results. The transport sets it since 0.6.0 in every hello, also for callers that
       * pass no admission window, such as functions at the edge. `busy-meter.ts` says why.
       */
      readonly hasWindow?: true | undefined;
    }
  | {
      readonly kind: "call";
      readonly id: number;
      /** With 0 only the member's own timeout applies. */
      readonly timeoutMilliseconds: number;
      readonly requireLeader: boolean;
      readonly request: LinkRequest;
      /** Deduplicates a write that may be retried, so that it applies at most once. */
      readonly identity?: WriteIdentity | undefined;
      /** The W3C `traceparent` of the call. */
      readonly traceparent?: string | undefined;
    }
  | { readonly kind: "cancel"; readonly id: number }
  /** The client has read everything before the `sync` with this number. */
  | { readonly kind: "synced"; readonly number: number }
  /**
   * An edge has received so many bytes of binary messages on this link. Events wait at the server once it has
   * sent `limitBytes`, unless a later frame changes that. Members before 0.4.0 ignore it.
   */
  | { readonly kind: "credit"; readonly receivedBytes: number; readonly limitBytes: number }
  | {
      readonly kind: "watchOpen";
      readonly stream: number;
      readonly requireLeader: boolean;
      readonly traceparent?: string | undefined;
    }
  | { readonly kind: "watchCreate"; readonly stream: number; readonly create: WatchCreate }
  /** Follows a live function on an open stream, in place of a `watchCreate`. Only an edge serves it. */
  | { readonly kind: "subscribe"; readonly stream: number; readonly call: LinkRequestOf<"run"> }
  | { readonly kind: "watchCancel"; readonly stream: number; readonly watchId: bigint }
  | { readonly kind: "watchProgress"; readonly stream: number }
  | { readonly kind: "watchClose"; readonly stream: number };

/** Who has responded to a hello. An intermediary is a relay, or the edge itself, and has no log. */
export type LinkServer =
  | { readonly server: "member"; readonly memberId: bigint }
  | { readonly server: "intermediary" };

/** The response to hello. */
export type LinkWelcome = LinkServer & {
  readonly kind: "welcome";
  readonly version: number;
  readonly clusterId: bigint;
  /** The member's applied index: a floor for writes that start now. */
  readonly appliedIndex: number;
  /** The server answers `LINK_PING`. */
  readonly respondsToPings?: true;
  /** Every hop passes a write's `after` on, and the member enforces it. */
  readonly keepsOrder?: true;
  /** From a Node member: for each member of its cluster, the `urlTag` of each client URL. */
  readonly memberTags?: readonly (readonly number[])[];
};

/** Frames from the server. */
export type LinkReplyFrame =
  | LinkWelcome
  | { readonly kind: "result"; readonly id: number; readonly response: LinkResponse }
  | { readonly kind: "error"; readonly id: number; readonly failure: LinkFailure }
  | {
      readonly kind: "watchResponse";
      readonly stream: number;
      readonly response: LinkWatchResponse;
    }
  | { readonly kind: "watchEnd"; readonly stream: number; readonly failure: LinkFailure }
  /** An edge asks how far its client has read. The client responds with `synced`. */
  | {
      readonly kind: "sync";
      readonly number: number;
      /** The size of the next message, if that is large. A browser shows nothing of it until it is whole. */
      readonly nextBytes?: number | undefined;
    }
  /** The last frame before the server closes the link. */
  | { readonly kind: "bye"; readonly failure: LinkFailure };

/** True for the writes whose order a link keeps. */
export function isKeyWrite(request: LinkRequest): boolean {
  return "op" in request && isLinkWrite(request);
}

/** True for calls that may change the store. After an unclassified failure their outcome is unknown. */
export function isLinkWrite(request: LinkRequest): boolean {
  switch (request.method) {
    case "put":
    case "deleteRange":
    case "compact":
    case "leaseGrant":
    case "leaseRevoke":
      return true;
    case "run":
      return request.liveAt === undefined;
    case "txn":
      if (request.op.receipt !== undefined) return true;
      return [...request.op.success, ...request.op.failure].some((op) => op.kind !== "range");
    default:
      return false;
  }
}

/** Returns the origin of a function's reads and of its commit. A live run has only its `caller`. */
export function originOfRun({ origin, caller, name }: LinkRequestOf<"run">): CallOrigin {
  return { tenant: origin?.tenant ?? caller?.tenant, functionName: name, label: origin?.label };
}
