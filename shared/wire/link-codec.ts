/**
 * Byte layout of the link's frames, version `LINK_VERSION`. A batch is one CBOR array of frames; a
 * frame is an array whose first item is its kind. Items past the known ones are ignored, so that a
 * frame can grow at its end.
 *
 * From the client:
 *   hello          [0, version, role, token or [secret, user, password], asksForOrder?, asksForProgress?,
 *                  hasWindow?]
 *   call           [1, id, timeout, flags, method, ..., traceparent, identity]
 *   cancel         [2, id]
 *   watchOpen      [3, stream, flags, traceparent?]
 *   watchCreate    [4, stream, key, rangeEnd, start, flags, watchId, afterKey?]
 *   watchCancel    [5, stream, watchId]
 *   watchProgress  [6, stream]
 *   watchClose     [7, stream]
 * From the server:
 *   welcome        [16, version, clusterId, memberId, appliedIndex, respondsToPings?, keepsOrder?]
 *   result         [17, id, method, revision, term, ..., busyMilliseconds?]
 *   error          [18, id, failure]
 *   watchResponse  [19, stream, revision, term, watchId, flags, compactRevision, reason, [event...]]
 *   watchEnd       [20, stream, failure]
 *   bye            [21, failure]
 *
 * Some kinds have the bytes of an older one, with a value that it otherwise never has. So a peer that
 * doesn't know them still does the right thing. No code outside this folder knows those values.
 *   sync           an error with the id 2^52 + number, and nextBytes? behind its failure
 *   synced         a cancel of that id
 *   credit         a cancel of the id 2^52 - 1, followed by receivedBytes and limitBytes
 *   subscribe      a watchCreate of a range that ends before it starts (`live-range.ts`)
 *   a welcome of an intermediary has the member id 0
 *
 * Flags of a call: 1 requireLeader, 2 serializable (range, txn), linearizable (memberList),
 * physical (compact) or keys (leaseTimeToLive), 8 the operation is followed by the freshness that a
 * serializable range demands [revision, milliseconds|null], 4 the last item is an idempotency key
 * [client, sequence, floor or null, tenant?, isPooled?], 16 the last item, or the one before that key, is a
 * `traceparent`, 32 the item before those two is `resultBytesMax`, 64 the item before those three is
 * the key's `after` [client, sequence], 128 the key's `isOrdered`, 256 the item before those four is the
 * request's origin [tenant|null, function|null, label?].
 * The items of `run` are its name, its arguments, and [subject, tenant, isAdmin] or null.
 * For watchCreate: 1 progressNotify, 2 noPut, 4 noDelete, 8 previousKv, 16 fragment, 32 resumable,
 * 64 eagerProgress, 128 promptProgress.
 * With flag 2, a `run` is a live one, and its revision follows, and then any `sharedPart` as bytes.
 * For watchResponse: 1 created, 2 canceled, 4 fragment.
 */
import { concatAll, concatBytes } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import { assert } from "../base/assert.ts";
import * as LIMITS from "../base/link-limits.ts";
import { WireError, decodeCbor, encodeCbor } from "./cbor.ts";
import {
  bitsOf,
  bytesOf,
  countOf,
  int64Of,
  integerOf,
  isTrue,
  listOf,
  nameOf,
  objectOf,
  optional,
  textOfField,
  uint64Of,
} from "./cbor-fields.ts";
import type { Fields } from "./cbor-fields.ts";
import { HEADER, LINK_METHODS, responseOf, encodeResponse } from "./link-responses.ts";
import { TAG_MAX } from "./caller-tag.ts";
import type { Op, WriteIdentity, WriteName } from "./command.ts";
import { encodeEvent, encodeFailure, encodeOp, eventOf, failureOf, opOf } from "./link-values.ts";
import type {
  CallOrigin,
  Freshness,
  FunctionCaller,
  LinkCallFrame,
  WatchedEvent,
  LinkMethod,
  LinkReplyFrame,
  LinkRequest,
  LinkRole,
  PresentedToken,
  WatchCreate,
  LinkWatchResponse,
} from "./link.ts";
import { decodeLiveRange, encodeLiveRange, encodeWatchedEnd } from "./live-range.ts";

const ROLES: readonly LinkRole[] = ["client", "edge"];

/** Builds one batch from encoded frames. */
export function joinFrames(frames: readonly Bytes[]): Bytes {
  return concatAll([batchHead(frames.length), ...frames]);
}

function batchHead(frames: number): Bytes {
  const head = encodeCbor(frames);
  head[0] = (head[0] as number) | 0x80;
  return head;
}

/** Joins several batches into one, for transports with a single response. No frame is decoded. */
export function joinBatches(batches: readonly Bytes[]): Bytes {
  const [only] = batches;
  if (batches.length === 1 && only !== undefined) return only;
  let count = 0;
  const contents = batches.map((batch) => {
    const info = (batch[0] ?? 0) - 0x80;
    if (info < 0 || info > 27) throw new WireError("batch is no array");
    const headBytes = info < 24 ? 1 : 1 + 2 ** (info - 24);
    // An array's head is that of an integer, but for the major type.
    count += countOf(decodeCbor(concatBytes(Uint8Array.of(info), batch.subarray(1, headBytes))));
    return batch.subarray(headBytes);
  });
  return concatAll([batchHead(count), ...contents]);
}

/** A client numbers its calls from 1, and never gets this far. */
const FIRST_SYNC_ID = 2 ** 52;
const CREDIT_ID = FIRST_SYNC_ID - 1;
/** The flags `progressNotify` and `resumable`, which clients of 0.3.0 set. No server reads them. */
const SUBSCRIBE_FLAGS = 33;
const NO_FAILURE = {
  status: "unknown",
  message: "",
  code: undefined,
  outcome: "none",
  retryable: false,
} as const;

export function encodeCallFrame(frame: LinkCallFrame): Bytes {
  switch (frame.kind) {
    case "hello": {
      const flags = [frame.asksForOrder, frame.asksForProgress, frame.hasWindow].map(isTrue);
      const asks = flags.slice(0, flags.lastIndexOf(true) + 1);
      return encodeCbor([0, frame.version, ROLES.indexOf(frame.role), frame.token, ...asks]);
    }
    case "call":
      return encodeCbor([1, frame.id, frame.timeoutMilliseconds, ...callItems(frame)]);
    case "cancel":
      return encodeCbor([2, frame.id]);
    case "synced":
      return encodeCbor([2, FIRST_SYNC_ID + frame.number]);
    case "credit":
      return encodeCbor([2, CREDIT_ID, frame.receivedBytes, frame.limitBytes]);
    case "watchOpen":
      return encodeCbor([
        3,
        frame.stream,
        bitsOf(frame.requireLeader),
        ...(frame.traceparent ? [frame.traceparent] : []),
      ]);
    case "watchCreate":
      return encodeCbor([4, frame.stream, ...createItems(frame.create)]);
    case "subscribe": {
      const { key, rangeEnd } = encodeLiveRange(frame.call);
      return encodeCbor([4, frame.stream, key, rangeEnd, 0, SUBSCRIBE_FLAGS, 0n]);
    }
    case "watchCancel":
      return encodeCbor([5, frame.stream, frame.watchId]);
    case "watchProgress":
      return encodeCbor([6, frame.stream]);
    case "watchClose":
      return encodeCbor([7, frame.stream]);
  }
}

/**
 * The union of all request fields. Each method uses a subset, and all are encoded in the same
 * order.
 */
interface RequestFields extends Pick<LinkRequest, "method" | "origin"> {
  readonly op?: Op;
  readonly revision?: number;
  readonly id?: bigint;
  readonly ids?: readonly bigint[];
  readonly ttlSeconds?: bigint;
  readonly fresh?: Freshness | undefined;
  readonly serializable?: boolean;
  readonly linearizable?: boolean;
  readonly physical?: boolean;
  readonly keys?: boolean;
  readonly name?: string;
  readonly args?: Bytes;
  readonly liveAt?: number | undefined;
  readonly sharedPart?: Bytes | undefined;
  readonly resultBytesMax?: number | undefined;
  readonly caller?: FunctionCaller | undefined;
}

/**
 * A live run's name is sent with this prefix. Release 0.2.0 takes such a run for an ordinary call, and
 * would commit a function that writes at every retry. With the prefix, it finds no function.
 */
const LIVE_PREFIX = "\0";

function callItems(frame: LinkCallFrame & { kind: "call" }): unknown[] {
  const { requireLeader, identity, traceparent } = frame;
  const request: RequestFields = frame.request;
  const { op, fresh, resultBytesMax, origin } = request;
  const flag = request.serializable || request.linearizable || request.physical || request.keys;
  const isLive = request.liveAt !== undefined;
  const after = identity?.after;
  const items = [
    op && encodeOp(op),
    request.revision,
    request.id,
    request.ids,
    request.ttlSeconds,
    isLive ? LIVE_PREFIX + request.name : request.name,
    request.args,
    request.args && callerItems(request.caller),
    request.liveAt,
    request.sharedPart,
    fresh && [fresh.atLeastRevision ?? 0, fresh.maxAgeMilliseconds ?? null],
    origin && originItems(origin),
    after && [after.client, after.sequence],
    resultBytesMax,
    traceparent || undefined,
    identity && identityItems(identity),
  ];
  return [
    bitsOf(
      requireLeader,
      flag || isLive,
      identity,
      fresh,
      traceparent,
      resultBytesMax !== undefined,
      after,
      identity?.isOrdered,
      origin,
    ),
    LINK_METHODS.indexOf(request.method),
    ...items.filter((item) => item !== undefined),
  ];
}

/** Members keep the names of an origin in memory. */
export const ORIGIN_LENGTH_MAX = 128;
const FLAGS_AFTER_ORIGIN = [4, 16, 32, 64];

function originItems({ tenant, functionName, label }: CallOrigin): (string | null)[] {
  const items = [originItem(tenant), originItem(functionName)];
  if (label !== undefined) items.push(originItem(label));
  return items;
}

/** The cut must not leave half of a surrogate pair, which is no valid text. */
function originItem(name: string | undefined): string | null {
  return name?.slice(0, ORIGIN_LENGTH_MAX).replace(/\p{Cs}/gu, "?") ?? null;
}

function originIndex(fields: Fields, flags: number): number {
  let index = fields.length - 1;
  for (const flag of FLAGS_AFTER_ORIGIN) if ((flags & flag) !== 0) index -= 1;
  return index;
}

function originOf(fields: Fields, flags: number): CallOrigin {
  const [tenant, functionName, label] = listOf(fields[originIndex(fields, flags)], "origin");
  const origin = { tenant: originNameOf(tenant), functionName: originNameOf(functionName) };
  return label === undefined ? origin : { ...origin, label: originNameOf(label) };
}

function originNameOf(item: unknown): string | undefined {
  if (item === null) return undefined;
  if (typeof item === "string" && item.length <= ORIGIN_LENGTH_MAX) return item;
  throw new WireError(`a name in an origin is text of at most ${ORIGIN_LENGTH_MAX} characters`);
}

/** Returns a client's batch as it would be without origins; throws `WireError`. */
export function withoutOrigins(batch: Bytes): Bytes {
  let hasOrigin = false;
  const frames = listOf(decodeCbor(batch), "batch").map((frame) => {
    const fields = [...listOf(frame, "frame")];
    const flags = fields[0] === 1 ? countOf(fields[3], "flags") : 0;
    if ((flags & 256) === 0) return fields;
    hasOrigin = true;
    fields.splice(originIndex(fields, flags), 1);
    fields[3] = flags - 256;
    return fields;
  });
  return hasOrigin ? encodeCbor(frames) : batch;
}

function callerItems(caller: FunctionCaller | undefined): unknown[] | null {
  return caller ? [caller.subject ?? null, caller.tenant ?? null, caller.isAdmin] : null;
}

function callerOf(value: unknown): FunctionCaller {
  const shape = { subject: optional(textOfField), tenant: optional(textOfField), isAdmin: isTrue };
  return objectOf(shape, listOf(value, "caller"));
}

function freshOf(value: unknown): Freshness {
  const [revision, age] = listOf(value, "freshness");
  const atLeastRevision = countOf(revision, "freshness' revision");
  if (age === null || age === undefined) return { atLeastRevision };
  return { atLeastRevision, maxAgeMilliseconds: countOf(age, "freshness' age") };
}

/** Members before cluster version 7 ignore the items after the floor. */
function identityItems(identity: WriteIdentity): unknown[] {
  const { client, sequence, tenant, isPooled } = identity;
  // A member of 0.4.0 must not apply a floorless write, and it can't decode a null here.
  const floor = identity.isFloorless === true ? null : identity.floor;
  if (tenant === undefined) return [client, sequence, floor];
  return [client, sequence, floor, tenant, bitsOf(isPooled)];
}

function writeNameOf(items: Fields): WriteName {
  const client = bytesOf(items[0], "identity's client");
  if (client.length === 0 || client.length > LIMITS.dedupClientBytesMax) {
    throw new WireError(`a client's id has 1 to ${LIMITS.dedupClientBytesMax} bytes`);
  }
  return { client, sequence: countOf(items[1], "identity's sequence") };
}

function identityOf(fields: Fields, flags: number): WriteIdentity {
  const items = listOf(fields.at(-1), "identity");
  const { client, sequence } = writeNameOf(items);
  const isFloorless = items[2] === null;
  const floor = isFloorless ? 0 : countOf(items[2], "identity's floor");
  const identity: { -readonly [Field in keyof WriteIdentity]: WriteIdentity[Field] } = {
    client,
    sequence,
    floor,
  };
  if ((flags & 64) !== 0) {
    const laterItems = 1 + Number((flags & 16) !== 0) + Number((flags & 32) !== 0);
    identity.after = writeNameOf(listOf(fields.at(-1 - laterItems), "predecessor"));
  }
  if (isFloorless) identity.isFloorless = true;
  if ((flags & 128) !== 0) identity.isOrdered = true;
  if (items[3] === undefined) return identity;
  const tenant = countOf(items[3], "identity's tenant");
  if (tenant > TAG_MAX) throw new WireError(`a tenant's tag is at most ${TAG_MAX}`);
  return { ...identity, tenant, isPooled: countOf(items[4], "identity's flags") === 1 };
}

/** A `traceparent` that isn't a string is ignored. */
function traceOf(fields: Fields, flags: number): { traceparent?: string } {
  const item = (flags & 16) === 0 ? "" : fields.at((flags & 4) === 0 ? -1 : -2);
  return typeof item === "string" && item !== "" ? { traceparent: item } : {};
}

function createItems(create: WatchCreate): unknown[] {
  const { progressNotify, noPut, noDelete, previousKv, fragment, resumable, afterKey } = create;
  const flags = bitsOf(
    progressNotify,
    noPut,
    noDelete,
    previousKv,
    fragment,
    resumable,
    create.eagerProgress,
    create.promptProgress,
  );
  const items = [create.key, encodeWatchedEnd(create), create.startRevision, flags, create.watchId];
  return afterKey ? [...items, afterKey] : items;
}

/** Decodes a batch from a client; throws `WireError`. */
export function decodeCallBatch(bytes: Bytes): LinkCallFrame[] {
  return listOf(decodeCbor(bytes), "batch").map(callFrameOf);
}

/** Converts one decoded item of a client's batch; throws `WireError`. */
export function callFrameOf(value: unknown): LinkCallFrame {
  const fields = listOf(value, "frame");
  const kind = countOf(fields[0], "frame's kind");
  const number = countOf(fields[1], "second item");
  switch (kind) {
    case 0:
      return {
        kind: "hello",
        version: number,
        role: nameOf(fields[2], ROLES, "role"),
        token: presentedTokenOf(fields[3]),
        ...(fields[4] === true && { asksForOrder: true }),
        ...(fields[5] === true && { asksForProgress: true }),
        ...(fields[6] === true && { hasWindow: true }),
      };
    case 1: {
      const flags = countOf(fields[3], "flags");
      const request: LinkRequest & { origin?: CallOrigin | undefined } =
        (flags & 32) === 0 ? requestOf(fields) : boundedRequestOf(fields, flags);
      if ((flags & 256) !== 0) request.origin = originOf(fields, flags);
      return {
        kind: "call",
        id: number,
        timeoutMilliseconds: countOf(fields[2], "timeout"),
        requireLeader: (flags & 1) !== 0,
        request,
        ...((flags & 4) === 0 ? {} : { identity: identityOf(fields, flags) }),
        ...traceOf(fields, flags),
      };
    }
    case 2:
      if (number >= FIRST_SYNC_ID) return { kind: "synced", number: number - FIRST_SYNC_ID };
      if (number !== CREDIT_ID) return { kind: "cancel", id: number };
      return {
        kind: "credit",
        receivedBytes: countOf(fields[2], "receivedBytes"),
        limitBytes: countOf(fields[3], "limitBytes"),
      };
    case 3:
      return {
        kind: "watchOpen",
        stream: number,
        requireLeader: (countOf(fields[2], "flags") & 1) !== 0,
        ...(typeof fields[3] === "string" && { traceparent: fields[3] }),
      };
    case 4: {
      const create = createOf(fields);
      const call = decodeLiveRange(create);
      if (call !== undefined) return { kind: "subscribe", stream: number, call };
      return { kind: "watchCreate", stream: number, create };
    }
    case 5:
      return { kind: "watchCancel", stream: number, watchId: int64Of(fields[2], "watchId") };
    case 6:
      return { kind: "watchProgress", stream: number };
    case 7:
      return { kind: "watchClose", stream: number };
    default:
      throw new WireError(`frame kind ${kind} is not known`);
  }
}

function presentedTokenOf(value: unknown): PresentedToken {
  if (!Array.isArray(value)) return textOfField(value, "token");
  return [
    textOfField(value[0], "secret"),
    textOfField(value[1], "user"),
    textOfField(value[2], "password"),
  ];
}

function boundedRequestOf(fields: Fields, flags: number): LinkRequest {
  const request = requestOf(fields);
  if (request.method !== "range" && request.method !== "txn" && request.method !== "run") {
    return request;
  }
  const laterItems = Number((flags & 4) !== 0) + Number((flags & 16) !== 0);
  return { ...request, resultBytesMax: countOf(fields.at(-1 - laterItems), "resultBytesMax") };
}

function requestOf(fields: Fields): LinkRequest {
  const flags = countOf(fields[3], "flags");
  const flag = (flags & 2) !== 0;
  const method: LinkMethod = nameOf(fields[4], LINK_METHODS, "method");
  const item = fields[5];
  switch (method) {
    case "range": {
      const request = operationOf(method, item, flag);
      if (request.method !== "range" || (flags & 8) === 0) return request;
      return { ...request, fresh: freshOf(fields[6]) };
    }
    case "put":
    case "deleteRange":
    case "txn":
      return operationOf(method, item, flag);
    case "compact":
      return { method, revision: integerOf(item, "revision"), physical: flag };
    case "leaseGrant":
      return {
        method,
        id: int64Of(item, "lease id"),
        ttlSeconds: int64Of(fields[6], "ttlSeconds"),
      };
    case "leaseRevoke":
      return { method, id: int64Of(item, "lease id") };
    case "leaseKeepAlive":
      return { method, ids: listOf(item, "lease ids").map((id) => int64Of(id, "lease id")) };
    case "leaseTimeToLive":
      return { method, id: int64Of(item, "lease id"), keys: flag };
    case "memberList":
      return { method, linearizable: flag };
    case "leases":
    case "status":
      return { method };
    case "run": {
      const name = textOfField(item, "function");
      const args = bytesOf(fields[6], "arguments");
      const call = { method, name, args, caller: optional(callerOf)(fields[7]) };
      if (!flag) return call;
      if (!name.startsWith(LIVE_PREFIX)) throw new WireError("a live run's name lacks its prefix");
      return {
        ...call,
        name: name.slice(LIVE_PREFIX.length),
        liveAt: countOf(fields[8], "revision"),
        ...(fields[9] instanceof Uint8Array && { sharedPart: bytesOf(fields[9], "part") }),
      };
    }
  }
}

function operationOf(
  method: "range" | "put" | "deleteRange" | "txn",
  item: unknown,
  serializable: boolean,
): LinkRequest {
  const op = opOf(item);
  if (op.kind === "range" && method === "range") return { method, op, serializable };
  if (op.kind === "txn" && method === "txn") return { method, op, serializable };
  if (op.kind === "put" && method === "put") return { method, op };
  if (op.kind === "deleteRange" && method === "deleteRange") return { method, op };
  throw new WireError(`method ${method} carries a ${op.kind} operation`);
}

function createOf(fields: Fields): WatchCreate {
  const flags = countOf(fields[5], "watch flags");
  return {
    key: bytesOf(fields[2], "key"),
    rangeEnd: bytesOf(fields[3], "rangeEnd"),
    startRevision: integerOf(fields[4], "startRevision"),
    progressNotify: (flags & 1) !== 0,
    noPut: (flags & 2) !== 0,
    noDelete: (flags & 4) !== 0,
    previousKv: (flags & 8) !== 0,
    fragment: (flags & 16) !== 0,
    watchId: int64Of(fields[6], "watchId"),
    ...((flags & 32) !== 0 && { resumable: true }),
    ...((flags & 64) !== 0 && { eagerProgress: true }),
    ...((flags & 128) !== 0 && { promptProgress: true }),
    ...((flags & 32) !== 0 && fields.length > 7 && { afterKey: bytesOf(fields[7], "afterKey") }),
  };
}

export function encodeReplyFrame(frame: LinkReplyFrame): Bytes {
  switch (frame.kind) {
    case "welcome": {
      const { version, clusterId, appliedIndex } = frame;
      const memberId = frame.server === "member" ? frame.memberId : 0n;
      const offers = [
        frame.respondsToPings === true,
        frame.keepsOrder === true,
        frame.memberTags ?? false,
      ];
      while (offers.at(-1) === false) offers.pop();
      return encodeCbor([16, version, clusterId, memberId, appliedIndex, ...offers]);
    }
    case "result": {
      const { method, header } = frame.response;
      const start = [17, frame.id, LINK_METHODS.indexOf(method), header.revision];
      return encodeCbor([...start, header.raftTerm, ...encodeResponse(frame.response)]);
    }
    case "error":
      return encodeCbor([18, frame.id, encodeFailure(frame.failure)]);
    case "watchResponse":
      return encodeWatchResponse(frame.stream, frame.response);
    case "watchEnd":
      return encodeCbor([20, frame.stream, encodeFailure(frame.failure)]);
    case "sync": {
      const announced = frame.nextBytes === undefined ? [] : [frame.nextBytes];
      return encodeCbor([
        18,
        FIRST_SYNC_ID + frame.number,
        encodeFailure(NO_FAILURE),
        ...announced,
      ]);
    }
    case "bye":
      return encodeCbor([21, encodeFailure(frame.failure)]);
  }
}

/**
 * Encodes a list of events. This part of a watch response is the same for all watchers and can be
 * cached.
 */
export function encodeEvents(events: readonly WatchedEvent[]): Bytes {
  return encodeCbor(events.map(encodeEvent));
}

/** `events` is the cached result of `encodeEvents` for the response's events, if any. */
export function encodeWatchResponse(
  stream: number,
  response: Omit<LinkWatchResponse, "events"> & { readonly events: readonly WatchedEvent[] },
  events: Bytes = encodeEvents(response.events),
): Bytes {
  const flags = bitsOf(response.created, response.canceled, response.fragment);
  const start = encodeCbor([
    19,
    stream,
    response.header.revision,
    response.header.raftTerm,
    response.watchId,
    flags,
    response.compactRevision,
    response.cancelReason,
  ]);
  assert(start[0] === 0x88, "a watch response starts with eight items");
  start[0] = 0x89;
  return concatBytes(start, events.length === 0 ? Uint8Array.of(0x80) : events);
}

/** The kinds of the frames `error`, `watchEnd` and `bye`. */
const FAILURE_KINDS = [18, 20, 21];

/** Whether the first frame of a short server batch is a failure. Nothing else is decoded. */
export function beginsWithFailure(batch: Bytes): boolean {
  // The kind follows the array headers of the batch and of the frame.
  return FAILURE_KINDS.includes(batch[2] ?? 0);
}

/** Decodes a batch from a server; throws `WireError`. */
export function decodeReplyBatch(bytes: Bytes): LinkReplyFrame[] {
  return listOf(decodeCbor(bytes), "batch").map(replyFrameOf);
}

const WELCOME = {
  version: countOf,
  clusterId: uint64Of,
  memberId: uint64Of,
  appliedIndex: countOf,
};

function replyFrameOf(value: unknown): LinkReplyFrame {
  const fields = listOf(value);
  const kind = countOf(fields[0]);
  switch (kind) {
    case 16: {
      const { memberId, ...common } = objectOf(WELCOME, fields, 1);
      return {
        kind: "welcome",
        ...common,
        ...(memberId === 0n ? { server: "intermediary" } : { server: "member", memberId }),
        ...(fields[5] === true && { respondsToPings: true }),
        ...(fields[6] === true && { keepsOrder: true }),
        ...(Array.isArray(fields[7]) && {
          memberTags: listOf(fields[7]).map((tags) => listOf(tags).map((tag) => countOf(tag))),
        }),
      };
    }
    case 17:
      return { kind: "result", id: countOf(fields[1]), response: responseOf(fields.slice(2)) };
    case 18: {
      const id = countOf(fields[1]);
      if (id < FIRST_SYNC_ID) return { kind: "error", id, failure: failureOf(fields[2]) };
      const announced = fields.length > 3 && { nextBytes: countOf(fields[3]) };
      return { kind: "sync", number: id - FIRST_SYNC_ID, ...announced };
    }
    case 19: {
      const stream = countOf(fields[1]);
      return { kind: "watchResponse", stream, response: watchResponseOf(fields) };
    }
    case 20: {
      const stream = countOf(fields[1]);
      return { kind: "watchEnd", stream, failure: failureOf(fields[2]) };
    }
    case 21:
      return { kind: "bye", failure: failureOf(fields[1]) };
    default:
      throw new WireError(`frame kind ${kind} is not known`);
  }
}

function watchResponseOf(fields: Fields): LinkWatchResponse {
  const flags = countOf(fields[5]);
  return {
    header: objectOf(HEADER, fields, 2),
    watchId: int64Of(fields[4]),
    created: (flags & 1) !== 0,
    canceled: (flags & 2) !== 0,
    fragment: (flags & 4) !== 0,
    compactRevision: integerOf(fields[6]),
    cancelReason: textOfField(fields[7]),
    events: listOf(fields[8]).map(eventOf),
  };
}
