/**
 * Encodes users and roles as etcd stores them, byte for byte: as the protobuf messages of its
 * `authpb` package. That lets snapshots carry them in both directions.
 *
 *   User        name = 1, password = 2 (bcrypt), roles = 3 (repeated), options = 4 { no_password = 1 }
 *   Role        name = 1, keyPermission = 2 (repeated)
 *   Permission  permType = 1 (0 read, 1 write, 2 both), key = 2, range_end = 3
 */
import { ByteReader, MalformedError } from "../base/byte-reader.ts";
import { EMPTY, textOf, utf8 } from "../base/bytes.ts";
import type { Bytes } from "../base/bytes.ts";
import {
  LENGTH_DELIMITED,
  sizeOfBytes,
  sizeOfField,
  sizeOfNumber,
  VARINT,
  WireWriter,
} from "../base/wire-format.ts";
import type { Permission } from "../wire/command.ts";

export interface User {
  readonly name: string;
  /** A bcrypt hash. Undefined for a user without a password, who authenticates by certificate. */
  readonly passwordHash: Bytes | undefined;
  /** Sorted. */
  readonly roles: readonly string[];
}

export interface Role {
  readonly name: string;
  /** Sorted by key. */
  readonly permissions: readonly Permission[];
}

const TYPES: readonly Permission["type"][] = ["read", "write", "readWrite"];

export function encodeUser(user: User): Bytes {
  const name = utf8(user.name);
  const password = user.passwordHash ?? EMPTY;
  const roles = user.roles.map((role) => utf8(role));
  const noPassword = user.passwordHash === undefined ? 1 : 0;
  let size = sizeOfField(sizeOfNumber(noPassword));
  for (const bytes of [name, password, ...roles]) size += sizeOfBytes(bytes);
  const writer = new WireWriter(size, new Uint8Array(size));
  writer.data(1, name);
  writer.data(2, password);
  for (const role of roles) writer.data(3, role);
  // etcd writes the options of every user, even when they are empty.
  writer.message(4, sizeOfNumber(noPassword));
  writer.number(1, noPassword);
  return writer.bytes;
}

export function encodeRole(role: Role): Bytes {
  const name = utf8(role.name);
  let size = sizeOfBytes(name);
  for (const permission of role.permissions) size += sizeOfField(sizeOfPermission(permission));
  const writer = new WireWriter(size, new Uint8Array(size));
  writer.data(1, name);
  for (const permission of role.permissions) {
    writer.message(2, sizeOfPermission(permission));
    writer.number(1, TYPES.indexOf(permission.type));
    writer.data(2, permission.key);
    writer.data(3, permission.rangeEnd);
  }
  return writer.bytes;
}

function sizeOfPermission({ type, key, rangeEnd }: Permission): number {
  return sizeOfNumber(TYPES.indexOf(type)) + sizeOfBytes(key) + sizeOfBytes(rangeEnd);
}

/** Throws `MalformedError`. */
export function decodeUser(bytes: Bytes): User {
  let [name, password, hasNoPassword]: [string, Bytes, boolean] = ["", EMPTY, false];
  const roles: string[] = [];
  for (const { field, value } of fieldsOf(bytes)) {
    if (typeof value === "number") continue;
    if (field === 1) name = textOf(value);
    else if (field === 2) password = value;
    else if (field === 3) roles.push(textOf(value));
    else if (field === 4) {
      hasNoPassword = fieldsOf(value).some((each) => each.field === 1 && each.value === 1);
    }
  }
  if (name === "") throw new MalformedError("a user without a name");
  return { name, passwordHash: hasNoPassword ? undefined : password, roles: roles.sort(byBytes) };
}

/** Throws `MalformedError`. */
export function decodeRole(bytes: Bytes): Role {
  let name = "";
  const permissions: Permission[] = [];
  for (const { field, value } of fieldsOf(bytes)) {
    if (typeof value === "number") continue;
    if (field === 1) name = textOf(value);
    else if (field === 2) permissions.push(permissionOf(value));
  }
  if (name === "") throw new MalformedError("a role without a name");
  return { name, permissions };
}

function permissionOf(bytes: Bytes): Permission {
  let [type, key, rangeEnd]: [Permission["type"] | undefined, Bytes, Bytes] = [
    "read",
    EMPTY,
    EMPTY,
  ];
  for (const { field, value } of fieldsOf(bytes)) {
    if (field === 1 && typeof value === "number") type = TYPES[value];
    else if (field === 2 && typeof value !== "number") key = value;
    else if (field === 3 && typeof value !== "number") rangeEnd = value;
  }
  if (type === undefined || key.length === 0) throw new MalformedError("a malformed permission");
  return { type, key, rangeEnd };
}

/** Orders names as etcd does: by their UTF-8 bytes, which is by code points. */
export function byBytes(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  for (let at = 0; at < length; at += 1) {
    const left = a.charCodeAt(at);
    const right = b.charCodeAt(at);
    if (left !== right) return placeOf(left) - placeOf(right);
  }
  return a.length - b.length;
}

/** UTF-16 sorts surrogates before U+E000, although they encode the highest code points. */
function placeOf(unit: number): number {
  if (unit < 0xd800) return unit;
  return unit < 0xe000 ? unit + 0x2000 : unit - 0x800;
}

interface Field {
  readonly field: number;
  readonly value: number | Bytes;
}

function fieldsOf(bytes: Bytes): Field[] {
  const reader = new ByteReader(bytes);
  const fields: Field[] = [];
  while (!reader.atEnd) {
    const tag = reader.varint();
    const field = Math.floor(tag / 8);
    const type = tag % 8;
    if (type !== VARINT && type !== LENGTH_DELIMITED) {
      throw new MalformedError(`field ${field} of a user or a role has wire type ${type}`);
    }
    fields.push({ field, value: type === VARINT ? reader.varint() : reader.bytes() });
  }
  return fields;
}
