/**
 * Quotas per prefix on whole members: what is counted, what is refused, and that members agree.
 *
 * @module-tag slow
 */
import { expect, test } from "vitest";
import { EMPTY, textOf, utf8 } from "../../../../shared/base/bytes.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { QUOTAS, QUOTAS_MAX, USAGE, rangeToAuthorize } from "../../../../shared/wire/quota-keys.ts";
import type { Op } from "../../../../shared/wire/command.ts";
import type { InProcessMember } from "../../../support/peers/in-process-cluster.ts";
import {
  deleteOp,
  get,
  put,
  putOp,
  rangeOp,
  startDriven,
  txnOp,
  valueOf,
} from "../driven-cluster.ts";
import type { Driven } from "../driven-cluster.ts";

const kvOf = (member: InProcessMember) => member.peer.services.kv;
const txn = (member: InProcessMember, ...ops: Op[]) =>
  kvOf(member).txn(txnOp([], ops), { serializable: false }, OWN_CALL);

async function usage({ settled }: Driven, member: InProcessMember, prefix: string) {
  const text = valueOf(await settled(get(member, USAGE + prefix)));
  return text === undefined ? undefined : (JSON.parse(text) as { bytes?: number; keys?: number });
}

async function counted(driven: Driven, member: InProcessMember, prefix: string) {
  for (let round = 0; round < 100; round += 1) {
    const found = await usage(driven, member, prefix);
    if (found?.keys !== undefined) return { bytes: found.bytes, keys: found.keys };
    await driven.clock.advance(100);
  }
  throw new Error(`${prefix} was never counted`);
}

async function withQuota(limits: object, options?: Parameters<typeof startDriven>[0]) {
  const driven = await startDriven(options);
  const member = driven.cluster.member(0);
  await driven.settled(put(member, `${QUOTAS}a/`, JSON.stringify(limits)));
  await counted(driven, member, "a/");
  return { ...driven, driven, member };
}

async function scanned({ settled }: Driven, member: InProcessMember, prefix: string) {
  const range = rangeOp(prefix, `${prefix}\x7f`);
  const { kvs } = await settled(kvOf(member).range(range, { serializable: false }, OWN_CALL));
  const bytes = kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  return { bytes, keys: kvs.length };
}

const FULL = { code: "quotaExceeded", outcome: "none" };

test("a full prefix refuses growth, and nothing else; other prefixes don't notice", async () => {
  const { driven, member, settled, cluster } = await withQuota({ bytesMax: 20, keysMax: 2 });
  await settled(put(member, "a/1", "1234567"));
  await settled(put(member, "a/2", "123456"));
  await expect(settled(put(member, "a/3", ""))).rejects.toMatchObject({
    ...FULL,
    detail: '"a/" has 2 of 2 keys, and the write adds 1',
  });
  await expect(settled(put(member, "a/2", "12345678"))).rejects.toMatchObject({
    detail: '"a/" has 19 of 20 bytes, and the write adds 2',
  });
  await settled(put(member, "a/2", "1234567"));
  for (const key of ["a", "a0", "b/1"]) await settled(put(member, key, "x".repeat(100)));
  await settled(put(member, `${QUOTAS}a/`, '{"bytesMax":5}'));
  await settled(put(member, "a/1", "7654321"));
  await settled(put(member, "a/1", "7"));
  await settled(kvOf(member).deleteRange(deleteOp("a/", "a0"), OWN_CALL));
  await settled(put(member, "a/3", "ok"));
  expect(await usage(driven, member, "a/")).toEqual({ bytesMax: 5, bytes: 5, keys: 1 });
  await settled(kvOf(member).deleteRange(deleteOp(`${QUOTAS}a/`), OWN_CALL));
  await settled(put(member, "a/4", "x".repeat(100)));
  expect(await usage(driven, member, "a/")).toBeUndefined();
  await settled(cluster.stop());
});

test("a transaction fits as a whole or has no effect, and its deletes make room once", async () => {
  const { driven, member, settled, cluster } = await withQuota({ keysMax: 2 });
  await settled(put(member, "a/1", "x"));
  const nested = txnOp([], [putOp("a/3", "x")], [putOp("a/4", "x"), putOp("a/5", "x")]);
  const tooMany = txn(member, putOp("b", "x"), putOp("a/2", "x"), nested);
  await expect(settled(tooMany)).rejects.toMatchObject(FULL);
  expect(valueOf(await settled(get(member, "b")))).toBeUndefined();
  await settled(txn(member, nested));
  await settled(txn(member, putOp("a/2", "x"), deleteOp("a/1")));
  const twice = [deleteOp("a/2"), deleteOp("a/2"), deleteOp("a/9")];
  const moved = txn(member, ...twice, putOp("a/6", "x"), putOp("a/7", "x"));
  await expect(settled(moved)).rejects.toMatchObject(FULL);
  expect(await usage(driven, member, "a/")).toMatchObject({ keys: 2, bytes: 8 });
  await settled(cluster.stop());
});

test("a counter that gains a digit counts, and expiry frees room", async () => {
  const { driven, member, settled, cluster, clock } = await withQuota({ bytesMax: 4 });
  await settled(put(member, "a/n", "8", { adds: true, ttlSeconds: 2 }));
  await settled(put(member, "a/n", "1", { adds: true }));
  await expect(settled(put(member, "a/n", "1", { adds: true }))).rejects.toMatchObject(FULL);
  await clock.advance(4000);
  expect(await usage(driven, member, "a/")).toMatchObject({ keys: 0, bytes: 0 });
  await settled(cluster.stop());
});

test("nested quotas both bind", async () => {
  const { driven, member, settled, cluster } = await withQuota({ keysMax: 2 });
  await settled(put(member, `${QUOTAS}a/b/`, '{"keysMax":1}'));
  await counted(driven, member, "a/b/");
  await settled(put(member, "a/b/1", ""));
  await expect(settled(put(member, "a/b/2", ""))).rejects.toMatchObject(FULL);
  await settled(put(member, "a/1", ""));
  await settled(put(member, `${QUOTAS}a/b/`, "{}"));
  await expect(settled(put(member, "a/b/2", ""))).rejects.toMatchObject(FULL);
  await settled(cluster.stop());
});

test("existing keys are counted under writes and a leader change, alike on all members", async () => {
  const driven = await startDriven({ members: 3 });
  const { settled, cluster, clock } = driven;
  const leader = await driven.leader();
  const other = cluster.members.find((each) => each !== leader) as InProcessMember;
  for (let first = 0; first < 6000; first += 100) {
    const puts = Array.from({ length: 100 }, (_, at) => putOp(`a/${first + at}`, "v".repeat(at)));
    await settled(txn(leader, ...puts));
  }
  await settled(
    Promise.all([
      put(leader, `${QUOTAS}a/`, "{}"),
      kvOf(leader).deleteRange(deleteOp("a/1", "a/3"), OWN_CALL),
      put(leader, "a/4", "longer than before"),
    ]),
  );
  leader.crash();
  await clock.until(() => cluster.leader !== undefined && cluster.leader !== leader);
  await settled(put(other, "a/new", "x"));
  leader.start();
  await settled(leader.peer.ready());
  const expected = await scanned(driven, other, "a/");
  for (const member of cluster.members)
    expect(await counted(driven, member, "a/")).toEqual(expected);
  await settled(cluster.stop());
});

test("a quota's key from before the upgrade takes effect with it", async () => {
  const driven = await startDriven({ config: { version: 5 } });
  const { settled, cluster, clock } = driven;
  const member = cluster.member(0);
  await settled(put(member, `${QUOTAS}a/`, '{"keysMax":1}'));
  for (const key of ["a/1", "a/2"]) await settled(put(member, key, "x"));
  await expect(usage(driven, member, "a/")).rejects.toMatchObject({ code: "notCapable" });
  await settled(member.stop());
  member.log = member.log.crash();
  member.config = { version: 6 };
  member.start();
  await clock.advance(5000);
  expect(await counted(driven, member, "a/")).toEqual({ keys: 2, bytes: 8 });
  await expect(settled(put(member, "a/3", "x"))).rejects.toMatchObject(FULL);
  await settled(cluster.stop());
});

test("a put that would set no quota is refused with the reason", async () => {
  const { member, settled, cluster } = await withQuota({});
  for (const [key, value, reason] of [
    [`${QUOTAS}b/`, "10MB", "JSON such as"],
    [`${QUOTAS}b/`, '{"maxBytes":1}', "JSON such as"],
    [`${QUOTAS}b/`, '{"keysMax":-1}', "from 0 on"],
    [`${QUOTAS}b/`, "[]", "JSON such as"],
    [QUOTAS, "{}", "needs a prefix"],
    [`${QUOTAS}\0q`, "{}", "own keys"],
    [QUOTAS + "b".repeat(257), "{}", "256 bytes"],
    [`${USAGE}a/`, "{}", "only be read"],
  ] as const) {
    await expect(settled(put(member, key, value))).rejects.toThrow(reason);
    await expect(settled(txn(member, putOp(key, value)))).rejects.toThrow(reason);
  }
  await settled(cluster.stop());
});

test("the number of quotas is bounded, and their usage is listed in pages", async () => {
  const { member, settled, cluster } = await withQuota({});
  const names = Array.from({ length: QUOTAS_MAX - 1 }, (_, at) => putOp(`${QUOTAS}t/${at}/`, "{}"));
  for (let at = 0; at < names.length; at += 128)
    await settled(txn(member, ...names.slice(at, at + 128)));
  await expect(settled(put(member, `${QUOTAS}b/`, "{}"))).rejects.toMatchObject({
    code: "tooManyQuotas",
  });
  await settled(put(member, `${QUOTAS}a/`, '{"keysMax":1}'));
  const page = rangeOp(`${USAGE}t/1`, `${USAGE}t/2`, { limit: 2 });
  const { kvs, count, more } = await settled(
    kvOf(member).range(page, { serializable: false }, OWN_CALL),
  );
  const keys = kvs.map(({ key }) => textOf(key).slice(USAGE.length));
  expect({ keys, count, more }).toEqual({ keys: ["t/1/", "t/10/"], count: 1111, more: true });
  await settled(cluster.stop());
});

test.each([
  [`${USAGE}a/`, "", ["a/", "a0"]],
  [`${USAGE}a/`, `${USAGE}a0`, ["a/", "a0"]],
  [USAGE, "\0quorate/usage0", ["\0", "\0"]],
  // These reach ordinary keys, so they need the permission for what they name.
  [`${USAGE}z`, "b", [`${USAGE}z`, "b"]],
  [`${USAGE}z`, "\0", [`${USAGE}z`, "\0"]],
])("a read of %j to %j needs permission for %j", (key, end, expected) => {
  const range = rangeToAuthorize({ key: utf8(key), rangeEnd: end === "" ? EMPTY : utf8(end) });
  expect([textOf(range.key), textOf(range.rangeEnd)]).toEqual(expected);
});
