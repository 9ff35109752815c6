/**
 * A protobuf codec for the tables of `messages.ts` (protobuf.dev, "Encoding"). The encoder writes
 * fields in order and omits zero values, so its bytes equal etcd's. The decoder skips unknown
 * fields.
 */
import { EMPTY, textOf, utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { ProtobufReader } from "../../../shared/base/protobuf-reader.ts";
import { LENGTH_DELIMITED, VARINT } from "../../../shared/base/wire-format.ts";
import type { Field, FieldType, Message, Reply, Request } from "./messages.ts";

export function encodeMessage<Type extends Message>(type: Type, value: Request<Type>): Bytes {
  const parts: Bytes[] = [];
  for (const [name, [number, fieldType]] of Object.entries(type)) {
    const given = (value as Readonly<Record<string, unknown>>)[name];
    if (given === undefined) continue;
    if (Array.isArray(fieldType)) {
      for (const item of given as readonly unknown[]) {
        encodeField(parts, [number, fieldType[0] as FieldType], item);
      }
    } else if (!isZero(given)) encodeField(parts, [number, fieldType as FieldType], given);
  }
  return Buffer.concat(parts);
}

/** Whether protobuf omits the value. */
export function isZero(value: unknown): boolean {
  return value instanceof Uint8Array ? value.length === 0 : !value;
}

function encodeField(parts: Bytes[], [number, type]: [number, FieldType], value: unknown): void {
  if (type === "bytes" || type === "string" || typeof type === "object") {
    const content =
      typeof type === "object"
        ? encodeMessage(type, value as Request<Message>)
        : typeof value === "string"
          ? utf8(value)
          : (value as Bytes);
    parts.push(varint((number << 3) | LENGTH_DELIMITED), varint(content.length), content);
  } else {
    parts.push(varint((number << 3) | VARINT), varint(value as number | bigint | boolean));
  }
}

function varint(value: number | bigint | boolean): Bytes {
  const bytes: number[] = [];
  let rest = BigInt.asUintN(64, BigInt(value));
  for (; rest >= 0x80n; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  bytes.push(Number(rest));
  return Uint8Array.from(bytes);
}

/** Byte strings in the result are views into `source`. Throws if `source` isn't protobuf. */
export function decodeMessage<Type extends Message>(type: Type, source: Bytes): Reply<Type> {
  const byNumber = fieldsOf(type);
  const value: Record<string, unknown> = {};
  for (const [name, [, fieldType]] of Object.entries(type)) {
    if (typeof fieldType !== "object") value[name] = ZERO[fieldType];
    else if (Array.isArray(fieldType)) value[name] = [];
  }
  const reader = new ProtobufReader(source, malformedResponse);
  while (reader.hasMore) {
    const tag = Number(reader.varint());
    const known = byNumber.get(tag >>> 3);
    const content = reader.content(tag & 7);
    if (known === undefined) continue;
    const [name, fieldType] = known;
    if (Array.isArray(fieldType)) {
      (value[name] as unknown[]).push(valueOf(fieldType[0] as FieldType, content));
    } else value[name] = valueOf(fieldType as FieldType, content);
  }
  return value as Reply<Type>;
}

const ZERO = { bytes: EMPTY, string: "", bool: false, uint32: 0, int64: 0n, uint64: 0n } as const;

type NumberedFields = ReadonlyMap<number, readonly [name: string, type: Field[1]]>;
const numbered = new WeakMap<Message, NumberedFields>();

function fieldsOf(type: Message): NumberedFields {
  let known = numbered.get(type);
  if (known === undefined) {
    known = new Map(Object.entries(type).map(([name, [number, field]]) => [number, [name, field]]));
    numbered.set(type, known);
  }
  return known;
}

function valueOf(type: FieldType, content: bigint | Bytes): unknown {
  if (typeof content === "bigint") {
    if (type === "int64") return BigInt.asIntN(64, content);
    return type === "uint64" ? content : type === "bool" ? content !== 0n : Number(content);
  }
  if (typeof type === "object") return decodeMessage(type, content);
  return type === "string" ? textOf(content) : content;
}

function malformedResponse(): Error {
  return new Error("the response is not a protobuf message");
}
