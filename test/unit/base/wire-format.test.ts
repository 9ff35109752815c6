/** The protobuf bytes that members hash and store. All releases must agree on them, so these vectors never change. */
import { expect, test } from "vitest";
import { encodeRole, encodeUser } from "../../../shared/auth/stored-users.ts";
import { EMPTY, hexOf, utf8 } from "../../../shared/base/bytes.ts";
import { encodeKeyValueProto, encodeTombstoneProto } from "../../../shared/mvcc/key-value-proto.ts";

const key = utf8("k");
const kv = { key, value: utf8("v"), createRevision: 127, modRevision: 128, version: 2, lease: 0n };

test.each([
  [
    "a key-value with a negative lease",
    encodeKeyValueProto({ ...kv, lease: -2n }),
    "0a016b107f18800120022a017630feffffffffffffffff01",
  ],
  [
    "a key-value with a lease of 56 bits",
    encodeKeyValueProto({ ...kv, lease: 2n ** 56n - 1n }),
    "0a016b107f18800120022a017630ffffffffffffff7f",
  ],
  [
    "a key-value with the largest lease",
    encodeKeyValueProto({ ...kv, lease: 2n ** 63n - 1n }),
    "0a016b107f18800120022a017630ffffffffffffffff7f",
  ],
  [
    "an empty value at the largest revision",
    encodeKeyValueProto({ ...kv, value: EMPTY, modRevision: Number.MAX_SAFE_INTEGER }),
    "0a016b107f18ffffffffffffff0f2002",
  ],
  ["a tombstone", encodeTombstoneProto(key), "0a016b"],
  [
    "a user with roles",
    encodeUser({ name: "zoë", passwordHash: utf8("$2a"), roles: ["", "a", "root"] }),
    "0a047a6fc3ab12032432611a01611a04726f6f742200",
  ],
  [
    "a user without a password",
    encodeUser({ name: "u", passwordHash: undefined, roles: [] }),
    "0a017522020801",
  ],
  [
    "a user with an empty hash",
    encodeUser({ name: "u", passwordHash: EMPTY, roles: [] }),
    "0a01752200",
  ],
  [
    "a role with each type of permission",
    encodeRole({
      name: "r",
      permissions: [
        { type: "read", key, rangeEnd: EMPTY },
        { type: "write", key, rangeEnd: utf8("l") },
        { type: "readWrite", key, rangeEnd: Uint8Array.of(0) },
      ],
    }),
    "0a0172120312016b1208080112016b1a016c1208080212016b1a0100",
  ],
])("%s has the bytes that 0.5.0 wrote", (_, bytes, hex) => {
  expect(hexOf(bytes)).toBe(hex);
});

test.each([{ createRevision: -1 }, { modRevision: 2 ** 53 }, { version: 2 ** 60 }])(
  "a key-value with %o is not encoded",
  (damage) => {
    expect(() => encodeKeyValueProto({ ...kv, ...damage })).toThrow("not a safe integer");
  },
);
