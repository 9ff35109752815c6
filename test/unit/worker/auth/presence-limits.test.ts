/** What the permission `presence` lets a caller store is small and short-lived, and enough for real use. */
import * as fc from "fast-check";
import { afterEach, expect, test, vi } from "vitest";
import { utf8 } from "../../../../shared/base/bytes.ts";
import type { Op, TxnOp } from "../../../../shared/wire/command.ts";
import type { LinkRequest } from "../../../../shared/wire/link.ts";
import { CallerCounts } from "../../../../worker/auth/caller-limits.ts";
import { Gate } from "../../../../worker/auth/gate.ts";
import { readerOf } from "../../../../worker/auth/tenant.ts";
import { deleteOp, putOp } from "../../peer/driven-cluster.ts";

afterEach(() => void vi.useRealTimers());

/** Each method makes one request, and returns "ok" or the status of its refusal. */
function page({ caller = "ada", write = [] as string[], limits = new CallerCounts(0, {}) } = {}) {
  const tenant = readerOf(caller);
  const presence = [utf8("online/")];
  const grant = {
    caller,
    tenant,
    presence,
    read: presence,
    write: write.map(utf8),
    admin: false,
    expiresAt: Infinity,
  };
  const idOf = (lease: number): bigint => (tenant.tag << 32n) + BigInt(lease + 1);
  const keyOf = (lease: number, room: string): string =>
    `online/${room}/${idOf(lease).toString(16)}`;
  const txnOf = (op: Op): TxnOp => ({ kind: "txn", compares: [], success: [], failure: [op] });
  const send = (request: LinkRequest): string => {
    try {
      new Gate({ limits }, grant).admit(request);
      return "ok";
    } catch (error) {
      return (error as { status: string }).status;
    }
  };
  return {
    grant: (lease: number, ttl = 60) =>
      send({ method: "leaseGrant", id: idOf(lease), ttlSeconds: BigInt(ttl) }),
    renew: (lease: number) => send({ method: "leaseKeepAlive", ids: [idOf(lease)] }),
    revoke: (lease: number) => send({ method: "leaseRevoke", id: idOf(lease) }),
    delete: (lease: number, room: string) =>
      send({ method: "deleteRange", op: deleteOp(keyOf(lease, room)) }),
    put(lease: number, room: string, bytes: number, isNested = false) {
      const op = {
        ...putOp(keyOf(lease, room), ""),
        value: new Uint8Array(bytes),
        lease: idOf(lease),
      };
      return send(
        isNested
          ? { method: "txn", op: txnOf(txnOf(op)), serializable: false }
          : { method: "put", op },
      );
    },
  };
}

test("no sequence of requests holds over 1000 keys or 1 MiB, and leaving frees all", async () => {
  const burst = fc.record({
    lease: fc.nat(3),
    rooms: fc.constantFrom(1, 70, 600),
    bytes: fc.constantFrom(0, 900, 16_384),
    isNested: fc.boolean(),
    revoked: fc.nat(12),
  });
  const property = fc.property(fc.array(burst, { minLength: 3, maxLength: 6 }), (bursts) => {
    const ada = page();
    const stored = [0, 1, 2, 3].map(() => new Map<number, number>());
    for (const { lease, rooms, bytes, isNested, revoked } of bursts) {
      for (let room = 0; room < rooms; room += 1) {
        if (ada.put(lease, `${room}`, bytes, isNested) !== "ok") break;
        stored[lease]?.set(room, bytes);
      }
      const sizes = stored.flatMap((keys) => [...keys.values()]);
      expect(sizes.length).toBeLessThanOrEqual(1000);
      expect(sizes.reduce((sum, size) => sum + size, 0)).toBeLessThanOrEqual(1024 * 1024);
      ada.revoke(revoked);
      stored[revoked]?.clear();
    }
    for (const lease of stored.keys()) ada.revoke(lease);
    const results = Array.from({ length: 64 }, (_, room) => ada.put(0, `${room}`, 16_384));
    expect(results.indexOf("resourceExhausted")).toBe(63);
  });
  await fc.assert(property, { numRuns: 30 });
});

test("a value, a key and a TTL are bounded, unless the caller may write", () => {
  const excesses = (caller: ReturnType<typeof page>): string[] => [
    caller.put(0, "a", 16_385),
    caller.put(0, "a".repeat(1024), 1),
    caller.grant(0, 3601),
  ];
  expect(new Set(excesses(page()))).toEqual(new Set(["invalidArgument"]));
  expect(excesses(page({ write: ["tasks/"] }))).toEqual([
    "invalidArgument",
    "invalidArgument",
    "ok",
  ]);
  expect(excesses(page({ write: ["online/"] }))).toEqual(["ok", "ok", "ok"]);
});

test("a page that moves its cursor, changes rooms and crashes all day is never refused", () => {
  vi.useFakeTimers();
  const ada = page();
  const results = new Set<string>();
  for (let visit = 1; visit <= 3000; visit += 1) {
    results.add(ada.put(0, "cursor", 2000));
    results.add(ada.put(0, `typing${visit}`, 2000));
    results.add(ada.delete(0, `typing${visit}`));
    results.add(ada.grant(visit));
    results.add(ada.put(visit, "lobby", 2000));
    vi.advanceTimersByTime(30_000);
  }
  expect([...results]).toEqual(["ok"]);
});

test("leases count while they are renewed, and only against their own caller", () => {
  vi.useFakeTimers();
  const limits = new CallerCounts(0, {});
  const ada = page({ limits });
  for (let lease = 0; lease < 1000; lease += 1) ada.grant(lease, 3600);
  vi.advanceTimersByTime(3_000_000);
  for (let lease = 1; lease < 1000; lease += 1) ada.renew(lease);
  vi.advanceTimersByTime(3_000_000);
  expect([ada.grant(1000), ada.grant(1001)]).toEqual(["ok", "resourceExhausted"]);
  expect(page({ caller: "bob", limits }).grant(0)).toBe("ok");
});
