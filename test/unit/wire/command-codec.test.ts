/** The codec of log entries: golden bytes, round trips of random commands, refusal of what can't be read. */
import { isDeepStrictEqual } from "node:util";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { hexOf, utf8 } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import {
  CommandError,
  commandOf,
  decodeCommand,
  encodeCommand,
  ownSequence,
  proposerBytes,
} from "../../../shared/wire/command-codec.ts";
import type { AuthChange, Command, LogCommand, Op, TxnOp } from "../../../shared/wire/command.ts";

const request = { member: 0x8e9e05c52164694dn, incarnation: 0x0123456789ab, sequence: 300 };

function entry(command: Command, withRequest = true): LogCommand {
  return { request: withRequest ? request : undefined, identity: undefined, command };
}

const put = (key: string, value: string, lease = 0n) =>
  ({
    kind: "put",
    key: utf8(key),
    value: utf8(value),
    lease,
    previousKv: false,
    ignoreValue: false,
    ignoreLease: false,
  }) as const;

const [ann, hash] = ["ann", utf8("h")];
const anyKeyFromA = { key: utf8("a"), rangeEnd: Uint8Array.of(0) };
const authChanges: readonly (readonly [AuthChange, string])[] = [
  [{ kind: "enable" }, "01"],
  [{ kind: "disable" }, "02"],
  [{ kind: "userAdd", user: ann, passwordHash: hash }, "0303616e6e010168"],
  [{ kind: "userAdd", user: ann, passwordHash: undefined }, "0303616e6e00"],
  [{ kind: "userDelete", user: ann }, "0403616e6e"],
  [{ kind: "userPassword", user: ann, passwordHash: hash }, "0503616e6e0168"],
  [{ kind: "userGrant", user: ann, role: "r" }, "0603616e6e0172"],
  [{ kind: "userRevoke", user: ann, role: "r" }, "0703616e6e0172"],
  [{ kind: "roleAdd", role: "r" }, "080172"],
  [{ kind: "roleDelete", role: "r" }, "090172"],
  [
    { kind: "roleGrant", role: "r", permission: { type: "readWrite", ...anyKeyFromA } },
    "0a01720201610100",
  ],
  [{ kind: "roleRevoke", role: "r", ...anyKeyFromA }, "0b017201610100"],
  [{ kind: "signIn", user: ann, revision: 9, tokenHash: hash }, "0c03616e6e090168"],
];

describe("golden bytes (a change here breaks every log that was ever written)", () => {
  const golden: readonly [string, LogCommand, string][] = [
    [
      "put",
      entry(put("foo", "bar", 0x2an)),
      "010101" +
        "8e9e05c52164694d00000123456789ab000000000000012c" +
        "0803666f6f03626172000000000000002a",
    ],
    ["put without request or lease", entry(put("k", ""), false), "01010000016b00"],
    [
      "put of a value that ends",
      entry({ ...put("k", "v", 5n), ttlSeconds: 60 }, false),
      "01010018016b017600000000000000053c",
    ],
    [
      "put with a stored expiry",
      entry({ ...put("k", "v", 5n), ttlSeconds: 60, expiresAt: 300 }, false),
      "01010058016b017600000000000000053cac02",
    ],
    [
      "leaseCheckpoint",
      entry({ kind: "leaseCheckpoint", expiries: [{ id: 5n, expiresAt: 300 }] }, false),
      "011100010000000000000005ac02",
    ],
    [
      "leaseCheckpointDrop",
      entry({ kind: "leaseCheckpointDrop", ids: [-1n] }, false),
      "01120001ffffffffffffffff",
    ],
    [
      "quotaCount",
      entry({ kind: "quotaCount", prefix: utf8("p"), createRevision: 2, bytes: 3, keys: 1 }, false),
      "0114000170020301",
    ],
    ["backupPosition", entry({ kind: "backupPosition", position: utf8("p") }, false), "011d000170"],
    ["revisionBump", entry({ kind: "revisionBump", revisions: 1000 }, false), "011e00e807"],
    ["dedupTrim", entry({ kind: "dedupTrim", bytesMax: 1000 }, false), "011a00e807"],
    [
      "put for an edge's tenant",
      {
        ...entry(put("k", ""), false),
        identity: { client: utf8("c"), sequence: 1, floor: 2, tenant: 300, isPooled: true },
      },
      "01010a01630102ac020100016b00",
    ],
    ["put that adds", entry({ ...put("k", "7"), adds: true }, false), "01010020016b0137"],
    ["put that merges", entry({ ...put("k", "7"), merges: true }, false), "01010080016b0137"],
    [
      "deleteRange",
      entry(
        { kind: "deleteRange", key: utf8("a"), rangeEnd: Uint8Array.of(0), previousKv: true },
        false,
      ),
      "0102000101610100",
    ],
    ["compact", entry({ kind: "compact", revision: 1000 }, false), "010400e807"],
    [
      "leaseGrant",
      entry({ kind: "leaseGrant", id: -1n, ttlSeconds: 60 }, false),
      "010500ffffffffffffffff3c",
    ],
    [
      "leaseRevoke with a term",
      entry({ kind: "leaseRevoke", ids: [5n], term: 7 }, false),
      "01060008010000000000000005",
    ],
    [
      "leaseRevoke of a client",
      entry({ kind: "leaseRevoke", ids: [5n], term: undefined }, false),
      "01060000010000000000000005",
    ],
    [
      "leaseRevoke of shared leases",
      entry({ kind: "leaseRevoke", ids: [5n], term: 7, revision: 1000 }, false),
      "01100008010000000000000005e807",
    ],
    [
      "alarm",
      entry({ kind: "alarm", action: "activate", member: 3n, alarm: "nospace" }, false),
      "010700030000000000000003",
    ],
    [
      "memberAttributes",
      entry({ kind: "memberAttributes", member: 3n, name: "n1", clientUrls: ["http://a"] }, false),
      "0108000000000000000003026e310108687474703a2f2f61",
    ],
    ["clusterVersion", entry({ kind: "clusterVersion", version: "3.7" }, false), "01090003332e37"],
    [
      "memberAdd",
      entry(
        {
          kind: "memberAdd",
          member: 3n,
          peerUrls: ["http://a:1"],
          isLearner: true,
          learnersMax: 2,
        },
        false,
      ),
      "010a0000000000000000030102010a687474703a2f2f613a31",
    ],
    ["memberRemove", entry({ kind: "memberRemove", member: 3n }, false), "010b000000000000000003"],
    [
      "memberPromote",
      entry({ kind: "memberPromote", member: 3n }, false),
      "010c000000000000000003",
    ],
    [
      "memberUpdate",
      entry({ kind: "memberUpdate", member: 3n, peerUrls: ["http://a:1"] }, false),
      "010d000000000000000003010a687474703a2f2f613a31",
    ],
    [
      "memberChange",
      entry(
        {
          kind: "memberChange",
          steps: [
            { kind: "memberRemove", member: 2n },
            { kind: "memberPromote", member: 3n },
          ],
        },
        false,
      ),
      "010e00020b00000000000000020c0000000000000003",
    ],
    [
      "put by an author",
      { ...entry(put("k", ""), false), author: { user: "ann", revision: 7 } },
      "01010403616e6e0700016b00",
    ],
    ...authChanges.map(
      ([change, hex]) =>
        [
          `auth: ${change.kind}`,
          entry({ kind: "auth", change }, false),
          `010f00${hex}`,
        ] as const satisfies [string, LogCommand, string],
    ),
  ];
  test.each(golden)("%s", (_name, command, hex) => {
    expect(hexOf(encodeCommand(command))).toBe(hex);
    expect(decodeCommand(encodeCommand(command))).toEqual(command);
  });

  test("txn with a compare, a put, a range and a nested txn", () => {
    const range = {
      kind: "range",
      key: utf8("r"),
      rangeEnd: utf8(""),
      revision: 0,
      limit: 0,
      sortOrder: "none",
      sortTarget: "key",
      keysOnly: false,
      countOnly: true,
      minModRevision: 0,
      maxModRevision: 0,
      minCreateRevision: 0,
      maxCreateRevision: 0,
    } as const;
    const command = entry(
      {
        kind: "txn",
        compares: [
          { target: "mod", result: "equal", key: utf8("k"), rangeEnd: utf8(""), operand: 0n },
          {
            target: "value",
            result: "less",
            key: utf8("k"),
            rangeEnd: utf8(""),
            operand: utf8("v"),
          },
        ],
        success: [put("k", "v")],
        failure: [range, { kind: "txn", compares: [], success: [], failure: [] }],
      },
      false,
    );
    const bytes = encodeCommand(command);
    expect(hexOf(bytes)).toBe(
      "010300" +
        "02" +
        "0200016b000000000000000000" +
        "0302016b000176" +
        "01" +
        "0100016b0176" +
        "02" +
        "03060172" +
        "00" +
        "04000000",
    );
    expect(decodeCommand(bytes)).toEqual(command);
  });
});

const bytes: fc.Arbitrary<Bytes> = fc.uint8Array({ maxLength: 40 });
const id = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });
const memberId = fc.bigInt({ min: 1n, max: 2n ** 64n - 1n });
const count = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER });
const signed = fc.integer({ min: Number.MIN_SAFE_INTEGER, max: Number.MAX_SAFE_INTEGER });
const putArbitrary = fc.record({
  kind: fc.constant("put" as const),
  key: bytes,
  value: bytes,
  lease: fc.oneof(fc.constant(0n), id),
  previousKv: fc.boolean(),
  ignoreValue: fc.boolean(),
  ignoreLease: fc.boolean(),
  ttlSeconds: fc.option(count, { nil: undefined }),
  adds: fc.constantFrom(true as const, undefined),
  merges: fc.constantFrom(true as const, undefined),
});
const deleteArbitrary = fc.record({
  kind: fc.constant("deleteRange" as const),
  key: bytes,
  rangeEnd: bytes,
  previousKv: fc.boolean(),
});
const rangeArbitrary = fc.record({
  kind: fc.constant("range" as const),
  key: bytes,
  rangeEnd: bytes,
  revision: signed,
  limit: signed,
  sortOrder: fc.constantFrom("none" as const, "ascend" as const, "descend" as const),
  sortTarget: fc.constantFrom("key", "version", "create", "mod", "value" as const),
  keysOnly: fc.boolean(),
  countOnly: fc.boolean(),
  minModRevision: signed,
  maxModRevision: signed,
  minCreateRevision: signed,
  maxCreateRevision: signed,
}) as fc.Arbitrary<Op>;
const compareFields = {
  result: fc.constantFrom("equal", "greater", "less", "notEqual" as const),
  key: bytes,
  rangeEnd: bytes,
};
const compareArbitrary = fc.oneof(
  fc.record({ target: fc.constant("value" as const), operand: bytes, ...compareFields }),
  fc.record({
    target: fc.constantFrom("version", "create", "mod", "lease" as const),
    operand: id,
    ...compareFields,
  }),
);
const txnArbitrary = fc.letrec<{ txn: TxnOp; op: Op }>((tie) => ({
  op: fc.oneof({ maxDepth: 3 }, putArbitrary, deleteArbitrary, rangeArbitrary, tie("txn")),
  txn: fc.record({
    kind: fc.constant("txn" as const),
    compares: fc.array(compareArbitrary, { maxLength: 3 }) as fc.Arbitrary<TxnOp["compares"]>,
    success: fc.array(tie("op"), { maxLength: 3 }),
    failure: fc.array(tie("op"), { maxLength: 3 }),
  }),
})).txn;
const commandArbitrary = fc.oneof<fc.Arbitrary<Command>[]>(
  putArbitrary,
  deleteArbitrary,
  txnArbitrary,
  fc.record({ kind: fc.constant("compact" as const), revision: count }),
  fc.record({ kind: fc.constant("leaseGrant" as const), id, ttlSeconds: count }),
  fc.record({
    kind: fc.constant("leaseRevoke" as const),
    ids: fc.array(id, { maxLength: 5 }),
    term: fc.option(fc.integer({ min: 0, max: 2 ** 40 }), { nil: undefined }),
    revision: fc.option(count, { nil: undefined }),
  }),
  fc.record({
    kind: fc.constant("alarm" as const),
    action: fc.constantFrom("activate" as const, "deactivate" as const),
    member: memberId,
    alarm: fc.constantFrom("nospace" as const, "corrupt" as const),
  }),
  fc.record({
    kind: fc.constant("memberAttributes" as const),
    member: memberId,
    name: fc.string(),
    clientUrls: fc.array(fc.webUrl(), { maxLength: 3 }),
  }),
);
const entryArbitrary: fc.Arbitrary<LogCommand> = fc.record({
  request: fc.option(fc.record({ member: memberId, incarnation: count, sequence: count }), {
    nil: undefined,
  }),
  identity: fc.option(fc.record({ client: bytes, sequence: count, floor: count }), {
    nil: undefined,
  }),
  command: commandArbitrary,
});

/** Byte strings of a decoded entry are views, which `toEqual` tells apart by nothing but their content. */
test("random entries round-trip", async () => {
  await fc.assert(
    fc.property(entryArbitrary, (command) => {
      const data = encodeCommand(command);
      expect(decodeCommand(data)).toEqual(command);
      expect(commandOf(data)).toEqual(command.command);
    }),
    { numRuns: 300 },
  );
});

test("ownSequence finds its own requests and no others", () => {
  const data = encodeCommand(entry(put("a", "b")));
  const own = proposerBytes(request);
  expect(ownSequence(data, own)).toBe(300);
  expect(ownSequence(data, proposerBytes({ ...request, member: 1n }))).toBeUndefined();
  expect(ownSequence(data, proposerBytes({ ...request, incarnation: 7 }))).toBeUndefined();
  expect(ownSequence(encodeCommand(entry(put("a", "b"), false)), own)).toBeUndefined();
  expect(ownSequence(utf8(""), own)).toBeUndefined();
});

describe("what can't be read stops the reader with a CommandError", () => {
  test("a newer version, an unknown kind, unknown flags, trailing bytes", () => {
    const good = encodeCommand(entry({ kind: "compact", revision: 5 }, false));
    const changed = (position: number, value: number) => {
      const copy = good.slice();
      copy[position] = value;
      return copy;
    };
    expect(() => decodeCommand(changed(0, 2))).toThrow("format 2");
    expect(() => decodeCommand(changed(1, 77))).toThrow("unknown kind 77");
    expect(() => decodeCommand(changed(2, 128))).toThrow("unknown flags");
    // A compaction needs no reserve.
    expect(() => decodeCommand(changed(2, 16))).toThrow("unknown flags");
    expect(() => decodeCommand(Uint8Array.of(...good, 0))).toThrow("ends at");
  });

  test("transactions that nest deeper than the limit", () => {
    let txn: TxnOp = { kind: "txn", compares: [], success: [], failure: [] };
    for (let depth = 1; depth <= LIMITS.txnDepthMax; depth += 1) {
      txn = { kind: "txn", compares: [], success: [txn], failure: [] };
    }
    expect(() => decodeCommand(encodeCommand(entry(txn)))).toThrow("nest past");
    expect(decodeCommand(encodeCommand(entry(txn.success[0] as TxnOp)))).toBeDefined();
  });

  test("random bytes and cut entries never throw anything else", async () => {
    const attempt = (data: Bytes) => {
      try {
        decodeCommand(data);
      } catch (error) {
        expect(error).toBeInstanceOf(CommandError);
      }
    };
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), (data) => {
        attempt(data);
        attempt(Uint8Array.of(1, (data[0] ?? 0) % 10, 0, ...data));
      }),
      { numRuns: 1000 },
    );
    await fc.assert(
      fc.property(entryArbitrary, fc.nat(200), (command, cut) => {
        const data = encodeCommand(command);
        if (cut < data.length)
          expect(() => decodeCommand(data.subarray(0, cut))).toThrow(CommandError);
      }),
      { numRuns: 300 },
    );
  });
});

test("entries that share memory don't touch each other, whatever their sizes", () => {
  const sizes = [10, 3000, 5000, 1, 4096, 60_000, 20, 4000, 70_000, 300];
  const commands = Array.from({ length: 60 }, (_, place) =>
    entry(
      put(`key${place}`, String.fromCharCode(97 + (place % 26)).repeat(sizes[place % 10] ?? 1)),
    ),
  );
  const encoded = commands.map((command) => encodeCommand(command));
  for (const [place, data] of encoded.entries()) {
    // The runtime's own comparison: the test framework's takes seconds over so many bytes.
    expect(isDeepStrictEqual(decodeCommand(data), commands[place])).toBe(true);
  }
});

test("an entry that can't be written leaves nothing in front of the next one", () => {
  const whole = entry(put("key", "value"));
  const expected = hexOf(encodeCommand(whole));
  for (const revision of [-1, 2 ** 53]) {
    expect(() => encodeCommand({ ...whole, author: { user: "ann", revision } })).toThrow(
      /number|integer/,
    );
    expect(hexOf(encodeCommand(whole))).toBe(expected);
  }
});
