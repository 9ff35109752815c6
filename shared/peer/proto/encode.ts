/**
 * Hand-written encoders of hot or long responses: header, Put, Range, LeaseKeepAlive,
 * LeaseLeases and Watch. protobuf-es takes microseconds for each, and these a fraction of that.
 * `test/unit/peer/proto` checks that both write the same bytes.
 */
import {
  GRPC_PREFIX_BYTES,
  LENGTH_DELIMITED,
  sizeOfBigint,
  sizeOfBytes,
  sizeOfField,
  sizeOfNumber,
  WireWriter,
} from "../../base/wire-format.ts";
import { EMPTY, utf8, type Bytes, type BytesInParts } from "../../base/bytes.ts";
import { sizeOfKeyValue, writeKeyValue } from "../../mvcc/key-value-proto.ts";
import type { KeyValue, RangeResult } from "../../mvcc/types.ts";
import type { Header, RangeResponse, WatchedEvent, WatchResponse } from "../services.ts";

/** Caches the header's encoded ids, which are the same in all responses of a member. */
const ids = { clusterId: 0n, memberId: 0n, encoded: EMPTY };

function encodedIds({ clusterId, memberId }: Header): Bytes {
  if (ids.clusterId === clusterId && ids.memberId === memberId) return ids.encoded;
  const writer = new WireWriter(sizeOfBigint(clusterId) + sizeOfBigint(memberId));
  writer.bigint(1, clusterId);
  writer.bigint(2, memberId);
  ids.clusterId = clusterId;
  ids.memberId = memberId;
  ids.encoded = writer.bytes;
  return ids.encoded;
}

export function sizeOfHeader(header: Header): number {
  return encodedIds(header).length + sizeOfNumber(header.revision) + sizeOfNumber(header.raftTerm);
}

export function writeHeader(writer: WireWriter, header: Header, size: number): void {
  writer.message(1, size);
  writer.raw(encodedIds(header));
  writer.number(3, header.revision);
  writer.number(4, header.raftTerm);
}

export function encodePutResponse(response: {
  header: Header;
  previous: KeyValue | undefined;
}): Bytes {
  const headerSize = sizeOfHeader(response.header);
  const kvSize = response.previous === undefined ? 0 : sizeOfKeyValue(response.previous);
  const size =
    sizeOfField(headerSize) + (response.previous === undefined ? 0 : sizeOfField(kvSize));
  const writer = new WireWriter(size);
  writeHeader(writer, response.header, headerSize);
  if (response.previous !== undefined) {
    writer.message(2, kvSize);
    writeKeyValue(writer, response.previous);
  }
  return writer.bytes;
}

/** A range response, whose key-values may be encoded already (`EncodedKeyValues`). */
export interface RangeReply extends RangeResponse {
  readonly encoded?: readonly Bytes[] | undefined;
}

export function encodeRangeResponse(response: RangeReply): BytesInParts {
  const encoded = response.encoded ?? encodeLongValue(response.kvs);
  if (encoded === undefined) return encodeWhole(response);
  const headerSize = sizeOfHeader(response.header);
  const header = new WireWriter(sizeOfField(headerSize));
  writeHeader(header, response.header, headerSize);
  return [header.bytes, ...encoded, encodeRangeEnd(response)];
}

/** Copying a shorter value is cheaper than sending it as a separate part. */
const LONG_VALUE_BYTES_MIN = 16 * 1024;

/**
 * Encodes `kvs` for a single key with a long value, without copying the value. Undefined for any
 * other list.
 */
function encodeLongValue(kvs: readonly KeyValue[]): readonly Bytes[] | undefined {
  const kv = kvs[0];
  if (kv === undefined || kvs.length > 1 || kv.value.length < LONG_VALUE_BYTES_MIN)
    return undefined;
  const size = sizeOfKeyValue(kv);
  const lease = new WireWriter(sizeOfBigint(kv.lease));
  lease.bigint(6, kv.lease);
  const start = new WireWriter(sizeOfField(size) - kv.value.length - lease.bytes.length);
  start.message(2, size);
  writeKeyValue(start, { ...kv, value: EMPTY, lease: 0n });
  start.message(5, kv.value.length);
  return [start.bytes, kv.value, lease.bytes];
}

/** Encodes the fields that follow a range's key-values. */
export function encodeRangeEnd(result: RangeResult): Bytes {
  const writer = new WireWriter(sizeOfRangeEnd(result));
  writeRangeEnd(writer, result);
  return writer.bytes;
}

export function sizeOfRangeEnd({ more, count }: RangeResult): number {
  return (more ? 2 : 0) + sizeOfNumber(count);
}

export function writeRangeEnd(writer: WireWriter, { more, count }: RangeResult): void {
  writer.number(3, more ? 1 : 0);
  writer.number(4, count);
}

function encodeWhole(response: RangeResponse): Bytes {
  const headerSize = sizeOfHeader(response.header);
  const sizes: number[] = [];
  let size = sizeOfField(headerSize) + sizeOfRangeEnd(response);
  for (const kv of response.kvs) {
    const kvSize = sizeOfKeyValue(kv);
    sizes.push(kvSize);
    size += sizeOfField(kvSize);
  }
  const writer = new WireWriter(size);
  writeHeader(writer, response.header, headerSize);
  for (const [position, kv] of response.kvs.entries()) {
    writer.message(2, sizes[position] as number);
    writeKeyValue(writer, kv);
  }
  writeRangeEnd(writer, response);
  return writer.bytes;
}

/** A `ttlSeconds` of 0 means that the lease is unknown. */
export function encodeKeepAliveResponse(response: {
  header: Header;
  id: bigint;
  ttlSeconds: number;
}): Bytes {
  const headerSize = sizeOfHeader(response.header);
  const writer = new WireWriter(
    sizeOfField(headerSize) + sizeOfBigint(response.id) + sizeOfNumber(response.ttlSeconds),
  );
  writeHeader(writer, response.header, headerSize);
  writer.bigint(2, response.id);
  writer.number(3, response.ttlSeconds);
  return writer.bytes;
}

/** The most bytes that one lease takes: tag, length, and the id with its own tag. */
const LEASE_BYTES_MAX = 13;

/**
 * A cluster may have a million leases. To visit each only once, the buffer is sized for the longest
 * ids.
 */
export function encodeLeasesResponse({
  header,
  ids,
}: {
  header: Header;
  ids: BigInt64Array;
}): Bytes {
  const headerSize = sizeOfHeader(header);
  const writer = new WireWriter(sizeOfField(headerSize) + ids.length * LEASE_BYTES_MAX);
  writeHeader(writer, header, headerSize);
  for (const id of ids) {
    writer.message(2, 0);
    const start = writer.position;
    writer.bigint(1, id);
    writer.bytes[start - 1] = writer.position - start;
  }
  return writer.bytes.subarray(0, writer.position);
}

/** The encoded parts that the responses to all watchers of a change share. */
interface SharedParts {
  readonly header: Header;
  /** The header's field. */
  readonly head: Bytes;
  /** The events' fields. */
  readonly events: Bytes;
}

/** The slot of `WatchResponse.encoded` that holds them. */
const SHARED_SLOT = "protobuf";

/** Encodes a change once, however many watchers see it. Each response adds its watch id to a copy. */
export function encodeWatchResponse(response: WatchResponse): Bytes {
  const writer = new WireWriter(sizeOfWatchResponse(response));
  writeWatchResponse(writer, response);
  return writer.bytes;
}

/** Encodes several responses as consecutive gRPC messages. */
export function encodeWatchRow(responses: readonly WatchResponse[]): Bytes {
  let size = 0;
  for (const response of responses) size += GRPC_PREFIX_BYTES + sizeOfWatchResponse(response);
  const writer = new WireWriter(size);
  for (const response of responses) {
    const start = writer.position;
    writer.position += GRPC_PREFIX_BYTES;
    writeWatchResponse(writer, response);
    writer.grpcPrefix(start);
  }
  return writer.bytes;
}

function sizeOfWatchResponse(response: WatchResponse): number {
  const { created, canceled, compactRevision, cancelReason, fragment } = response;
  const { head, events } = sharedParts(response);
  return (
    head.length +
    sizeOfBigint(response.watchId) +
    (created ? 2 : 0) +
    (canceled ? 2 : 0) +
    sizeOfNumber(compactRevision) +
    (cancelReason === "" ? 0 : sizeOfBytes(utf8(cancelReason))) +
    (fragment ? 2 : 0) +
    events.length
  );
}

function writeWatchResponse(writer: WireWriter, response: WatchResponse): void {
  const { head, events } = sharedParts(response);
  writer.raw(head);
  writer.bigint(2, response.watchId);
  if (response.created) writer.number(3, 1);
  if (response.canceled) writer.number(4, 1);
  writer.number(5, response.compactRevision);
  if (response.cancelReason !== "") writer.data(6, utf8(response.cancelReason));
  if (response.fragment) writer.number(7, 1);
  writer.raw(events);
}

function sharedParts({ header, events, encoded }: WatchResponse): SharedParts {
  const known = encoded.get(SHARED_SLOT) as SharedParts | undefined;
  if (known?.header === header) return known;
  const headerSize = sizeOfHeader(header);
  const writer = new WireWriter(sizeOfField(headerSize));
  writeHeader(writer, header, headerSize);
  const parts = { header, head: writer.bytes, events: known?.events ?? encodeEvents(events) };
  encoded.set(SHARED_SLOT, parts);
  return parts;
}

function encodeEvents(events: readonly WatchedEvent[]): Bytes {
  const sizes = events.map(sizesOfEvent);
  let size = 0;
  for (const { event } of sizes) size += sizeOfField(event);
  const writer = new WireWriter(size);
  for (const [position, event] of events.entries()) {
    writeEvent(writer, event, sizes[position] as EventSizes);
  }
  return writer.bytes;
}

interface EventSizes {
  readonly event: number;
  readonly kv: number;
  readonly previous: number;
}

function sizesOfEvent(event: WatchedEvent): EventSizes {
  const kv = sizeOfKeyValue(event.kv);
  const previous = event.previous === undefined ? 0 : sizeOfKeyValue(event.previous);
  const type = event.type === "delete" ? 2 : 0;
  const previousField = event.previous === undefined ? 0 : sizeOfField(previous);
  return { event: type + sizeOfField(kv) + previousField, kv, previous };
}

function writeEvent(writer: WireWriter, event: WatchedEvent, sizes: EventSizes): void {
  writer.tag(11, LENGTH_DELIMITED);
  writer.varint(sizes.event);
  writer.number(1, event.type === "delete" ? 1 : 0);
  writer.message(2, sizes.kv);
  writeKeyValue(writer, event.kv);
  if (event.previous !== undefined) {
    writer.message(3, sizes.previous);
    writeKeyValue(writer, event.previous);
  }
}
