/**
 * The benchmark's requests and responses as raw bytes. Requests are templates whose keys are
 * overwritten, and responses are parsed in place. The field numbers come from shared/api/proto.
 */

export const KEY_BYTES = 32;
export const VALUE_BYTES = 256;

/** A template's placeholder key. `writeKey` overwrites its first half. */
const BLANK_KEY = Buffer.alloc(KEY_BYTES, "0");

/** The tag of a length-delimited field (wire type 2). */
const bytesTag = (field: number) => (field << 3) | 2;

/** Adds gRPC's prefix to a message: the compression flag and the length. */
export function framed(...parts: readonly Uint8Array[]): Buffer {
  const message = Buffer.concat([Buffer.alloc(5), ...parts]);
  message.writeUInt32BE(message.length - 5, 1);
  return message;
}

function varint(value: bigint): number[] {
  const bytes: number[] = [];
  let rest = value;
  for (; rest >= 0x80n; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  return [...bytes, Number(rest)];
}

/** Bytes or a message as a field. */
function nested(field: number, ...parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts);
  return Buffer.concat([Buffer.of(bytesTag(field), ...varint(BigInt(content.length))), content]);
}

function numeric(field: number, value: number | bigint): Buffer {
  return Buffer.of(field << 3, ...varint(BigInt(value)));
}

/** Where the key begins in a framed put and range. */
export const KEY_OFFSET = 7;

/** Where the keys of a framed template begin, in order. */
export function keyOffsets(message: Buffer): number[] {
  const offsets: number[] = [];
  for (let at = message.indexOf(BLANK_KEY); at >= 0; at = message.indexOf(BLANK_KEY, at)) {
    offsets.push(at);
    at += KEY_BYTES;
  }
  return offsets;
}

/** PutRequest{key, value} */
function put(value: Uint8Array): Buffer {
  return Buffer.concat([nested(1, BLANK_KEY), nested(2, value)]);
}

export const putTemplate = (value: Uint8Array): Buffer => framed(put(value));

export interface RangeOptions {
  /** Reads every key of the store instead of one. */
  readonly all?: boolean;
  readonly limit?: number;
  readonly serializable?: boolean;
  readonly countOnly?: boolean;
}

const ZERO = Buffer.of(0);

/** RangeRequest{key, range_end, limit, serializable, count_only} */
function range(options: RangeOptions): Buffer {
  const { all = false, limit = 0, serializable = false, countOnly = false } = options;
  return Buffer.concat([
    ...(all ? [nested(1, ZERO), nested(2, ZERO)] : [nested(1, BLANK_KEY)]),
    ...(limit > 0 ? [numeric(3, limit)] : []),
    ...(serializable ? [numeric(7, 1)] : []),
    ...(countOnly ? [numeric(9, 1)] : []),
  ]);
}

export const rangeTemplate = (options: RangeOptions): Buffer => framed(range(options));

/** A RangeRequest for all keys with this prefix. */
export function listRequest(prefix: Uint8Array): Buffer {
  const end = Buffer.from(prefix);
  end[end.length - 1] = (end.at(-1) ?? 0) + 1;
  return framed(nested(1, prefix), nested(2, end));
}

/** TxnRequest{success}: `count` puts. */
export function putsTemplate(count: number, value: Uint8Array): Buffer {
  return framed(...Array.from({ length: count }, () => nested(2, nested(2, put(value)))));
}

/** TxnRequest{success}: one range. */
export function readTemplate(options: RangeOptions): Buffer {
  return framed(nested(2, nested(1, range(options))));
}

/** A varint of fixed length, so that it can be overwritten: up to 2^35. */
const FIXED_VARINT_BYTES = 5;

/**
 * TxnRequest{compare, success, failure}: if each of `compares` keys has the mod revision that is written in, put the
 * last key, else read it.
 */
export function swapTemplate(compares: number, value: Uint8Array): Buffer {
  const revision = Buffer.alloc(FIXED_VARINT_BYTES, 0x80);
  revision[FIXED_VARINT_BYTES - 1] = 0;
  // Compare{result: EQUAL, target: MOD, key, mod_revision}
  const compare = nested(1, numeric(2, 2), nested(3, BLANK_KEY), Buffer.of(6 << 3), revision);
  return framed(
    ...Array.from({ length: compares }, () => compare),
    nested(2, nested(2, put(value))),
    nested(3, nested(1, range({}))),
  );
}

/** Writes what the compare of the key at `keyOffset` expects. */
export function writeModRevision(message: Buffer, keyOffset: number, revision: number): void {
  if (revision >= 2 ** 35) throw new Error(`revision ${revision} doesn't fit`);
  for (let place = 0; place < FIXED_VARINT_BYTES; place += 1) {
    const more = place < FIXED_VARINT_BYTES - 1 ? 0x80 : 0;
    const bits = Math.floor(revision / 128 ** place) & 0x7f;
    message[keyOffset + KEY_BYTES + 1 + place] = bits | more;
  }
}

/** LeaseKeepAliveRequest{ID} */
export const keepAliveRequest = (id: bigint): Buffer => framed(numeric(1, id));

/** LeaseGrantRequest{TTL, ID}; the reply has its fields where that of a renewal has them. */
export const grantRequest = (id: bigint, ttlSeconds: number): Buffer =>
  framed(numeric(1, ttlSeconds), numeric(2, id));

/** WatchRequest{create_request{key, watch_id}} */
export function watchRequest(key: Uint8Array, watchId: number): Buffer {
  return framed(nested(1, nested(1, key), numeric(7, watchId)));
}

/**
 * Writes the `number`-th key of a run: 16 hexadecimal digits, distinct for distinct numbers below 2^32, spread over the
 * key space as hashed ids are.
 */
export function writeKey(target: Buffer, offset: number, seed: number, number: number): void {
  const spread = Math.imul(number, 0x9e37_79b1) >>> 0;
  writeHex(target, offset, spread);
  writeHex(target, offset + 8, seed >>> 0);
}

function writeHex(target: Buffer, offset: number, word: number): void {
  for (let digit = 0; digit < 8; digit += 1) {
    const value = (word >>> (28 - 4 * digit)) & 15;
    target[offset + digit] = value < 10 ? 48 + value : 87 + value;
  }
}

/** Walks the fields of a message that lies at `source[start, end)`. */
class Fields {
  field = 0;
  /** A numeric field's value. It is exact up to 2^53; larger ids are only skipped. */
  value = 0;
  /** Where the content of a length-delimited field begins and ends. */
  start = 0;
  end = 0;
  readonly #source: Buffer;
  readonly #end: number;
  #at: number;

  constructor(source: Buffer, start: number, end: number) {
    this.#source = source;
    this.#at = start;
    this.#end = end;
  }

  next(): boolean {
    if (this.#at >= this.#end) return false;
    const tag = this.#varint();
    this.field = tag >>> 3;
    if ((tag & 7) > 2 || (tag & 7) === 1) throw new Error(`wire type ${tag & 7} in a reply`);
    this.value = this.#varint();
    this.start = this.#at;
    if ((tag & 7) === 2) this.#at += this.value;
    this.end = this.#at;
    return true;
  }

  #varint(): number {
    let value = 0;
    let scale = 1;
    for (;;) {
      const byte = this.#source[this.#at] as number;
      this.#at += 1;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
      scale *= 128;
    }
  }
}

/** The number in a message's field; 0 when it isn't there. */
function numberIn(source: Buffer, start: number, end: number, field: number): number {
  const fields = new Fields(source, start, end);
  while (fields.next()) if (fields.field === field) return fields.value;
  return 0;
}

/** The header's revision of any response; 0 when there is none. */
export function revisionOfReply(source: Buffer, start: number, end: number): number {
  const fields = new Fields(source, start, end);
  while (fields.next()) {
    if (fields.field === 1) return numberIn(source, fields.start, fields.end, 3);
  }
  return 0;
}

/** The position of a message in the response. */
export interface Place {
  readonly start: number;
  readonly end: number;
}

/** The positions of a key-value's parts in the response. */
export interface KeyValuePlace {
  keyStart: number;
  keyEnd: number;
  valueStart: number;
  valueBytes: number;
  modRevision: number;
}

export function keyValueAt(source: Buffer, { start, end }: Place): KeyValuePlace {
  const kv = { keyStart: 0, keyEnd: 0, valueStart: 0, valueBytes: 0, modRevision: 0 };
  const fields = new Fields(source, start, end);
  while (fields.next()) {
    if (fields.field === 1) [kv.keyStart, kv.keyEnd] = [fields.start, fields.end];
    else if (fields.field === 3) kv.modRevision = fields.value;
    else if (fields.field === 5) [kv.valueStart, kv.valueBytes] = [fields.start, fields.value];
  }
  return kv;
}

export interface RangeReply {
  revision: number;
  /** The key-values, to be parsed by `keyValueAt`. */
  kvs: Place[];
  more: boolean;
  count: number;
}

export function rangeReply(source: Buffer, start: number, end: number): RangeReply {
  const reply: RangeReply = { revision: 0, kvs: [], more: false, count: 0 };
  const fields = new Fields(source, start, end);
  while (fields.next()) {
    if (fields.field === 1) reply.revision = numberIn(source, fields.start, fields.end, 3);
    else if (fields.field === 2) reply.kvs.push({ start: fields.start, end: fields.end });
    else if (fields.field === 3) reply.more = fields.value === 1;
    else if (fields.field === 4) reply.count = fields.value;
  }
  return reply;
}

/** True when a range of one key found it: the key at `request[KEY_OFFSET]` with a value of this many bytes. */
export function isWholeReply(
  source: Buffer,
  reply: RangeReply,
  request: Buffer,
  valueBytes = VALUE_BYTES,
): boolean {
  const [place] = reply.kvs;
  if (place === undefined || reply.kvs.length !== 1 || reply.count !== 1) return false;
  const kv = keyValueAt(source, place);
  const keyEnd = KEY_OFFSET + KEY_BYTES;
  const isAsked = source.compare(request, KEY_OFFSET, keyEnd, kv.keyStart, kv.keyEnd) === 0;
  return isAsked && kv.valueBytes === valueBytes && reply.revision > 0;
}

/** The header's revision of a TxnResponse, or 0 if the transaction did not succeed. */
export function succeededRevision(source: Buffer, start: number, end: number): number {
  return numberIn(source, start, end, 2) === 1 ? revisionOfReply(source, start, end) : 0;
}

/** What the first range of a TxnResponse found. */
export function firstRange(source: Buffer, start: number, end: number): RangeReply | undefined {
  const fields = new Fields(source, start, end);
  while (fields.next()) {
    if (fields.field !== 3) continue;
    const response = new Fields(source, fields.start, fields.end);
    if (response.next() && response.field === 1) {
      return rangeReply(source, response.start, response.end);
    }
  }
  return undefined;
}

/** TTL of a LeaseKeepAliveResponse. */
export function remainingTtl(source: Buffer, start: number, end: number): number {
  return numberIn(source, start, end, 3);
}

export interface WatchReply {
  watchId: number;
  created: boolean;
  canceled: boolean;
  /** The mod revisions of its events, in order. */
  revisions: number[];
}

export function watchReply(source: Buffer, start: number, end: number): WatchReply {
  const reply: WatchReply = { watchId: 0, created: false, canceled: false, revisions: [] };
  const fields = new Fields(source, start, end);
  while (fields.next()) {
    if (fields.field === 2) reply.watchId = fields.value;
    else if (fields.field === 3) reply.created = fields.value === 1;
    else if (fields.field === 4) reply.canceled = fields.value === 1;
    else if (fields.field === 11) {
      const event = new Fields(source, fields.start, fields.end);
      while (event.next()) {
        if (event.field !== 2) continue;
        reply.revisions.push(keyValueAt(source, event).modRevision);
      }
    }
  }
  return reply;
}
