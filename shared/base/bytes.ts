/**
 * Helpers for byte strings: order, ranges, text and hexadecimal. Keys are compared as unsigned
 * bytes, with a proper prefix first. That is the order of every table, range and interval in this
 * project.
 */
import { assert } from "./assert.ts";

/** The bytes of a key, a value or a message. */
export type Bytes = Uint8Array;

export const EMPTY: Bytes = new Uint8Array(0);

const encoder = new TextEncoder();
/** A leading U+FEFF is kept, because dropping it would change a key. */
const decoder = new TextDecoder("utf-8", { fatal: false, ignoreBOM: true });
const strictDecoder = /* @__PURE__ */ new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Returns -1, 0 or 1 as `a` sorts before, equal to or after `b`. */
export function compareBytes(a: Bytes, b: Bytes): -1 | 0 | 1 {
  const shared = a.length < b.length ? a.length : b.length;
  for (let position = 0; position < shared; position += 1) {
    const left = a[position] as number;
    const right = b[position] as number;
    if (left !== right) return left < right ? -1 : 1;
  }
  if (a.length === b.length) return 0;
  return a.length < b.length ? -1 : 1;
}

/** Compares from the end, because similar keys mostly share a prefix. */
export function equalBytes(a: Bytes, b: Bytes): boolean {
  if (a.length !== b.length) return false;
  for (let position = a.length - 1; position >= 0; position -= 1) {
    if (a[position] !== b[position]) return false;
  }
  return true;
}

export function startsWith(bytes: Bytes, prefix: Bytes): boolean {
  if (bytes.length < prefix.length) return false;
  for (let position = 0; position < prefix.length; position += 1) {
    if (bytes[position] !== prefix[position]) return false;
  }
  return true;
}

export function concatBytes(...parts: readonly Bytes[]): Bytes {
  return concatAll(parts);
}

/** Like `concatBytes`, for any number of parts. A call with 100 000 arguments overflows the stack. */
export function concatAll(parts: readonly Bytes[]): Bytes {
  let length = 0;
  for (const part of parts) length += part.length;
  const whole = new Uint8Array(length);
  let offset = 0;
  for (const part of parts) {
    whole.set(part, offset);
    offset += part.length;
  }
  return whole;
}

/** A byte string, either in one piece or as consecutive parts. */
export type BytesInParts = Bytes | readonly Bytes[];

export function lengthOf(bytes: BytesInParts): number {
  if (bytes instanceof Uint8Array) return bytes.length;
  let length = 0;
  for (const part of bytes) length += part.length;
  return length;
}

export function wholeOf(bytes: BytesInParts): Bytes {
  return bytes instanceof Uint8Array ? bytes : concatAll(bytes);
}

/** Returns a buffer of exactly these bytes. It is a copy only if they are a part of their own. */
export function bufferOf(bytes: Bytes): ArrayBuffer {
  const { buffer, byteLength } = bytes;
  const isWhole = buffer instanceof ArrayBuffer && byteLength === buffer.byteLength;
  return isWhole ? buffer : new Uint8Array(bytes).buffer;
}

/**
 * Returns the bytes in a buffer that holds nothing else. Every array that an app gets must pass here,
 * because `structuredClone`, RPC and frameworks' serializers copy a view's whole buffer. That buffer
 * may be a network message with the responses of other callers, or Node's pool.
 */
export function ownBytes(view: Bytes): Bytes {
  const isWhole = view.byteOffset === 0 && view.length === view.buffer.byteLength;
  return isWhole ? view : new Uint8Array(view);
}

/** Encodes text as UTF-8. */
export function utf8(text: string): Bytes {
  return encoder.encode(text);
}

/** Decodes UTF-8. Malformed sequences become U+FFFD. */
export function textOf(bytes: Bytes): string {
  return decoder.decode(bytes);
}

/** Decodes UTF-8. Returns undefined for invalid bytes. */
export function strictText(bytes: Bytes): string | undefined {
  try {
    return strictDecoder.decode(bytes);
  } catch {
    return undefined;
  }
}

/** A call with this many arguments is far from overflowing the stack. */
const ARGUMENTS_MAX = 1024;

/**
 * Returns a string with one character per byte, from \0 to \xff. Such strings sort and match
 * prefixes as the bytes do, and can be the keys of a `Map`.
 */
export function toBinaryString(bytes: Bytes): string {
  // One call makes a flat string. A `Map` would have to flatten a concatenated one first.
  if (bytes.length <= ARGUMENTS_MAX)
    return Reflect.apply(String.fromCharCode, String, bytes) as string;
  // Appending single characters would take 32 bytes of memory for each.
  const half = bytes.length >>> 1;
  return toBinaryString(bytes.subarray(0, half)) + toBinaryString(bytes.subarray(half));
}

/** The inverse of `toBinaryString`. */
export function fromBinaryString(text: string): Bytes {
  const bytes = new Uint8Array(text.length);
  for (let position = 0; position < text.length; position += 1) {
    bytes[position] = text.charCodeAt(position);
  }
  return bytes;
}

const HEX_DIGITS = "0123456789abcdef";

/** Returns two lower-case hexadecimal digits per byte. */
export function hexOf(bytes: Bytes): string {
  const pairs: string[] = [];
  for (const byte of bytes) pairs.push(`${HEX_DIGITS[byte >> 4]}${HEX_DIGITS[byte & 15]}`);
  // A concatenation would keep all its parts, even as the key of a `Map`: 56 bytes of memory for each pair.
  return pairs.join("");
}

/** Returns the smallest key after `key`. */
export function keyAfter(key: Bytes): Bytes {
  return concatBytes(key, Uint8Array.of(0));
}

/**
 * Returns the smallest byte string after every string that starts with `prefix`: it increments the
 * last byte below 0xff and drops the rest. Returns `undefined` for an empty prefix or one of only
 * 0xff, whose range has no upper bound.
 */
export function prefixEnd(prefix: Bytes): Bytes | undefined {
  for (let position = prefix.length - 1; position >= 0; position -= 1) {
    const byte = prefix[position] as number;
    if (byte === 0xff) continue;
    // `slice` isn't used, because on a Buffer it would share the bytes.
    const end = Uint8Array.from(prefix.subarray(0, position + 1));
    end[position] = byte + 1;
    return end;
  }
  return undefined;
}

/** Writes the low 32 bits of a number, big-endian. */
export function writeUint32(target: Bytes, offset: number, value: number): void {
  target[offset] = value >>> 24;
  target[offset + 1] = value >>> 16;
  target[offset + 2] = value >>> 8;
  target[offset + 3] = value;
}

/** Reads 32 bits, unsigned; `offset + 4` must lie within `source`. */
export function readUint32(source: Bytes, offset: number): number {
  return (
    (((source[offset] as number) << 24) |
      ((source[offset + 1] as number) << 16) |
      ((source[offset + 2] as number) << 8) |
      (source[offset + 3] as number)) >>>
    0
  );
}

/** Writes a safe integer >= 0 as 8 big-endian bytes, so that byte order is numeric order. */
export function writeUint64(target: Bytes, offset: number, value: number): void {
  assert(Number.isSafeInteger(value) && value >= 0, "not a safe integer: {}", value);
  writeUint32(target, offset, Math.floor(value / 0x1_0000_0000));
  writeUint32(target, offset + 4, value >>> 0);
}

/** Returns a new array with each value written as by `writeUint64`. */
export function eightBytes(...values: readonly number[]): Bytes {
  const bytes = new Uint8Array(8 * values.length);
  for (let place = 0; place < values.length; place += 1) {
    writeUint64(bytes, 8 * place, values[place] as number);
  }
  return bytes;
}

/**
 * Combines the upper and lower 32 bits of a number. V8 treats a product with 2^32 as a float, even
 * if it is 0. One such revision would change the hidden class of all objects of its kind, and
 * deoptimize their code.
 */
export function ofHalves(high: number, low: number): number {
  return high === 0 ? low : high * 0x1_0000_0000 + low;
}

/** Reads what `writeUint64` wrote; asserts that the number is safe. */
export function readUint64(source: Bytes, offset: number): number {
  assert(offset + 8 <= source.length, "8 bytes needed at {} of {}", offset, source.length);
  const value = ofHalves(readUint32(source, offset), readUint32(source, offset + 4));
  assert(Number.isSafeInteger(value), "not a safe integer at {}", offset);
  return value;
}
