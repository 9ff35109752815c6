/** Deno KV's atomic operations on whole members: what `sum`, `min` and `max` cost, and when keys expire. */
import { create } from "@bufbuild/protobuf";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { expect, test } from "vitest";
import * as wire from "../../../../../shared/api/gen/denokv/datapath_pb.js";
import { type Bytes, hexOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type { Caller } from "../../../../../shared/transport/caller.ts";
import { KeySpace } from "../../../../../shared/sdk/client/data/keys.ts";
import { bytes } from "../../../../../shared/sdk/client/data/values.ts";
import { decodeCbor, encodeCbor } from "../../../../../shared/wire/cbor.ts";
import type { TxnOp } from "../../../../../shared/wire/command.ts";
import { encodeOp, opOf } from "../../../../../shared/wire/link-values.ts";
import { commit } from "../../../../../worker/api/deno-kv/atomic-write.ts";
import { changesOf } from "../../../../../worker/api/deno-kv/key-changes.ts";
import { get, put, putOp, startDriven } from "../../../peer/driven-cluster.ts";

type Mutation = MessageInitShape<typeof wire.MutationSchema>;
const { SUM, MIN, MAX, SET, DELETE } = wire.MutationType;
const TOP = 2n ** 64n - 1n;

function mutation(type: wire.MutationType, key: string, number = 0n, expireAt = 0): Mutation {
  const data = Buffer.alloc(8);
  data.writeBigUInt64LE(number);
  const value = { encoding: wire.Encoding.LE64, data };
  return { type, key: utf8(key), value, expireAtMs: BigInt(expireAt) };
}

/** Clears the flag of a merge in a link's operation, which the release before doesn't read. */
function withoutMerges(fields: unknown[]): unknown[] {
  if (fields[0] === 1) return fields.with(4, Number(fields[4]) & 31);
  return fields[0] === 3 ? fields.with(2, (fields[2] as unknown[][]).map(withoutMerges)) : fields;
}

async function start({ version = 8, received = (fields: unknown[]) => fields } = {}) {
  const driven = await startDriven({ config: { version } });
  const member = driven.cluster.member(0);
  const sent: TxnOp[] = [];
  const call = ({ op }: { op: TxnOp }) => {
    sent.push(op);
    const decoded = opOf(decodeCbor(encodeCbor(received(encodeOp(op))))) as TxnOp;
    return member.peer.services.kv.txn(decoded, { serializable: false }, OWN_CALL);
  };
  const database = {
    caller: { call } as unknown as Caller,
    view: { space: new KeySpace(), codec: bytes },
  };
  const send = (mutations: Mutation[]) =>
    commit(database, create(wire.AtomicWriteSchema, { mutations }));
  const stored = async (key: string) => (await driven.settled(get(member, key))).kvs[0];
  return {
    ...driven,
    member,
    sent,
    send,
    stored,
    write: (...mutations: Mutation[]) => driven.settled(send(mutations)),
    number: async (key: string) => {
      const kv = await stored(key);
      return kv && Buffer.from(kv.value).readBigUInt64LE(1);
    },
  };
}

test("100 concurrent callers of sum, min and max make one call each", async () => {
  const { settled, send, sent, number } = await start();
  const writes = Array.from({ length: 100 }, (_, at) => {
    const operand = BigInt(at + 5);
    return send([
      mutation(SUM, "n", 1n),
      mutation(MIN, "lo", operand),
      mutation(MAX, "hi", operand),
    ]);
  });
  const results = await settled(Promise.all(writes));
  expect(sent).toHaveLength(100);
  expect(new Set(results.map((each) => "revision" in each && each.revision)).size).toBe(100);
  expect([await number("n"), await number("lo"), await number("hi")]).toEqual([100n, 5n, 104n]);
});

test("one operation can have 1000 sums, of one key or of different ones", async () => {
  const { write, sent, number } = await start();
  await write(...Array.from({ length: 1000 }, () => mutation(SUM, "one", 2n)));
  await write(...Array.from({ length: 1000 }, (_, at) => mutation(SUM, `k${at}`, BigInt(at))));
  expect([sent.length, await number("one"), await number("k999")]).toEqual([2, 2000n, 999n]);
});

const CLUSTERS = {
  "a current cluster": {},
  "a cluster at version 7": { version: 7 },
  "a member that doesn't know merges": { version: 7, received: withoutMerges },
};

test.for(Object.entries(CLUSTERS))("%s computes what Deno does", async ([, options]) => {
  const { write, number, stored } = await start(options);
  await write(mutation(MIN, "a", TOP), mutation(SUM, "a", 3n), mutation(MAX, "b", 2n ** 63n));
  await write(mutation(MAX, "b", 1n), mutation(SUM, "a", 5n), mutation(MIN, "a", 6n));
  expect([await number("a"), await number("b")]).toEqual([6n, 2n ** 63n]);
  // These are the bytes that the release dba6851 stores.
  expect(hexOf((await stored("a"))?.value as Bytes)).toBe("020600000000000000");
  await write(mutation(SUM, "a", 1n), mutation(DELETE, "a"), mutation(SET, "b", 4n));
  await write(mutation(DELETE, "c"), mutation(SUM, "c", 9n), mutation(SUM, "b", 1n));
  expect([await number("a"), await number("b"), await number("c")]).toEqual([undefined, 5n, 9n]);
});

test.for(Object.entries(CLUSTERS))("in %s, a sum removes the expiry", async ([, options]) => {
  const { write, clock, number } = await start(options);
  const soon = Date.now() + 2000;
  await write(mutation(SET, "kept", 1n, soon), mutation(SET, "gone", 1n, soon));
  await write(mutation(SUM, "kept", 1n));
  await clock.advance(5000);
  expect([await number("kept"), await number("gone")]).toEqual([2n, undefined]);
});

test.for(Object.entries(CLUSTERS))("in %s, another type fails it all", async ([, options]) => {
  const { write, settled, member, stored } = await start(options);
  for (const value of ["", "12", "\u000112345678", "\u00021234567"]) {
    await settled(put(member, "text", value));
    for (const after of [[], [mutation(DELETE, "text")]]) {
      await expect(write(mutation(SET, "a"), mutation(MAX, "text"), ...after)).rejects.toThrow(
        "Failed to perform 'max' mutation on a non-U64 value in the database",
      );
    }
    expect([(await stored("text"))?.value, await stored("a")]).toEqual([utf8(value), undefined]);
  }
});

test("a member refuses invalid merges before they reach the log", async () => {
  const { settled, member } = await start();
  const step = "\0".repeat(9);
  const invalid = [
    putOp("k", ""),
    putOp("k", `${step}\0`),
    putOp("k", `\u0003${step.slice(1)}`),
    putOp("k", step.repeat(1001)),
    putOp("\0special", step),
  ];
  for (const op of invalid) {
    const sent = member.peer.services.kv.put({ ...op, merges: true }, OWN_CALL);
    await expect(settled(sent)).rejects.toThrow("a merge needs");
  }
});

test("expiries a few milliseconds apart get one TTL, and distinct ones keep theirs", () => {
  const ttls = (...expiries: number[]) => {
    const mutations = expiries.map((at, place) => mutation(SET, `k${place}`, 0n, at));
    const changes = changesOf(create(wire.AtomicWriteSchema, { mutations }), 1000);
    return changes.map(({ steps: [step] }) => step && "ttl" in step && step.ttl);
  };
  expect(ttls(3999, 4000, 4001, 0, 9000, 500)).toEqual([4, 4, 4, undefined, 8, 1]);
  const staggered = Array.from({ length: 100 }, (_, at) => 2000 + 200 * at);
  for (const [at, ttl] of ttls(...staggered).entries()) {
    const late = 1000 + Number(ttl) * 1000 - (staggered[at] as number);
    expect(late >= 0 && late < 2000).toBe(true);
  }
});
