/** The counting of calls: its sample, bounds, periods and log, and the names that callers get. */
import { expect, test, vi } from "vitest";
import { leading, noLoad } from "../../../shared/api/activity.ts";
import { utf8 } from "../../../shared/base/bytes.ts";
import { CallMeter } from "../../../shared/peer/activity/call-meter.ts";
import type { MeasuredCall } from "../../../shared/peer/activity/call-meter.ts";
import { LoadTable } from "../../../shared/peer/activity/load-table.ts";
import { metering } from "../../../shared/peer/activity/metered-services.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type { LeaseService } from "../../../shared/peer/services.ts";
import { decodeCallBatch, encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import type { CallOrigin } from "../../../shared/wire/link.ts";
import { TENANT_HEADER } from "../../../shared/wire/tenant-header.ts";
import { withOrigin } from "../../../worker/auth/call-origin.ts";
import { CallerCounts, CallerMeter } from "../../../worker/auth/caller-limits.ts";
import { EVERYTHING } from "../../../worker/auth/grant.ts";
import { mergeKeyOf } from "../../../worker/cluster/call-group.ts";
import { packRequest } from "../../../worker/cluster/http-call.ts";

function openMeter(user?: string, logsKeys = false) {
  const clock = { now: 0 };
  const lines: unknown[] = [];
  const meter = new CallMeter({
    host: {
      now: () => clock.now,
      wallClock: () => clock.now,
      report: (_level, _message, fields) => void lines.push(fields),
    },
    userOf: () => user,
    slowMilliseconds: 300,
    logsKeys,
    billsRows: false,
  });
  const count = (key: string, more: Partial<MeasuredCall> = {}): void =>
    meter.count({
      method: "Range",
      call: { ...OWN_CALL, origin: { tenant: "acme", functionName: "pay" } },
      target: { key: utf8(key) },
      startedAt: clock.now,
      requestBytes: 10,
      responseBytes: 0,
      hasWritten: false,
      outcome: "done",
      ...more,
    });
  return { clock, lines, meter, count };
}

test("the sample finds a key with a tenth of the calls among keys that never repeat", () => {
  const { clock, meter, count } = openMeter();
  for (let at = 0; at < 100_000; at += 1) {
    clock.now = at / 4;
    count(at % 10 === 0 ? "hot" : `session:${at}`);
  }
  const { keys, prefixes } = meter.report();
  expect(keys[0]?.name).toBe("hot");
  expect(Math.abs((keys[0]?.calls ?? 0) - 10_000)).toBeLessThan(1500);
  expect(prefixes.map(({ name }) => name)).toEqual(["session:"]);
  expect(meter.callsTotal).toBe(100_000);
});

test("a table stays small, and a name that becomes busy late overtakes the others", () => {
  const table = new LoadTable();
  for (let at = 0; at < 100; at += 1) table.add(`old ${at}`, { ...noLoad(), calls: 1000 });
  for (let at = 0; at < 8000; at += 1)
    table.add(at % 4 === 0 ? "late" : String(at), { ...noLoad(), calls: 1 });
  expect(table.list(String).length).toBeLessThanOrEqual(256);
  expect(leading(table.list(String), "calls")[0]?.name).toBe("late");
});

test("a report covers one to two minutes, and names a user before the tenant that it claims", () => {
  const { clock, meter, count } = openMeter("bob");
  count("a\n", { outcome: "conflict" });
  count("a\n", { outcome: "refused" });
  clock.now = 119_000;
  expect(meter.report()).toMatchObject({
    seconds: 119,
    callers: [{ name: "user bob for acme", calls: 2, bytes: 20, conflicts: 1, refusals: 1 }],
    keys: [{ name: "a\\x0a" }],
    functions: [{ name: "pay" }],
  });
  clock.now = 120_000;
  expect(meter.report()).toMatchObject({ seconds: 60, callers: [], largest: [] });
});

test("the slow log has callers but no keys, and counts the lines that it omits", () => {
  const { clock, lines, meter, count } = openMeter();
  count("fast");
  for (let at = 0; at < 15; at += 1) count("secret", { startedAt: -300 });
  clock.now = 1000;
  count("secret", { startedAt: 0 });
  expect(lines).toHaveLength(11);
  expect(lines.at(-1)).toMatchObject({ caller: "tenant acme", seconds: 1, omitted: 5 });
  expect(JSON.stringify(lines)).not.toContain("secret");
  expect(meter.report().slowest[0]).toMatchObject({ range: "secret", milliseconds: 1000 });
});

test("the edge replaces the origin that a caller has sent", () => {
  const request = { method: "status", origin: { tenant: "other", functionName: "f" } } as const;
  const restricted = { ...EVERYTHING, admin: false };
  expect(withOrigin({ ...restricted, caller: "ann" }, request).origin).toEqual({ tenant: "ann" });
  expect(withOrigin(restricted, request).origin).toBeUndefined();
});

test("the edge keeps only the label of an administrator without a name", () => {
  const request = { method: "status", origin: { tenant: "other", label: "jobs" } } as const;
  expect(withOrigin(EVERYTHING, request).origin).toEqual({ label: "jobs" });
  expect(withOrigin({ ...EVERYTHING, caller: "ann" }, request).origin).toEqual({ tenant: "ann" });
  expect(withOrigin({ ...EVERYTHING, admin: false }, request).origin).toBeUndefined();
});

test.each([
  ["jobs", undefined, { origin: { label: "jobs", functionName: "pay" } }],
  ["functions", undefined, { origin: { functionName: "pay" } }],
  ["address 127.0.0.1 (console)", undefined, { origin: { label: "console" }, from: "127.0.0.1:5" }],
  ["user bob (jobs)", "bob", { origin: { label: "jobs" } }],
  ["unnamed", undefined, {}],
])("a label never hides a user or an address: %s", (name, user, call) => {
  const { meter, count } = openMeter(user);
  count("a", { call: { ...OWN_CALL, ...call } });
  expect(meter.report().callers).toMatchObject([{ name }]);
});

test("an origin travels beside a call's other items, and keeps no calls from being merged", () => {
  const write = { client: utf8("c"), sequence: 1 };
  const frameOf = (name: string, origin?: CallOrigin) =>
    ({
      kind: "call",
      id: 1,
      timeoutMilliseconds: 0,
      requireLeader: false,
      traceparent: "trace",
      identity: { ...write, floor: 0, after: write },
      request: { method: "run", name, args: utf8("[]"), liveAt: 3, resultBytesMax: 9, origin },
    }) as const;
  const batchOf = (name: string, origin?: CallOrigin) =>
    joinFrames([encodeCallFrame(frameOf(name, origin))]);
  const keyOf = (name: string, origin?: CallOrigin) =>
    mergeKeyOf({ batch: batchOf(name, origin), tenant: 0 });
  expect(decodeCallBatch(batchOf("f", { tenant: "a" }))).toEqual([frameOf("f", { tenant: "a" })]);
  expect(decodeCallBatch(batchOf("f", { tenant: `a${"😀".repeat(99)}` }))).toHaveLength(1);
  expect(decodeCallBatch(batchOf("f", { label: "a" }))).toEqual([frameOf("f", { label: "a" })]);
  expect(keyOf("f", { label: "a" })).toBe(keyOf("f"));
  expect(keyOf("f", { tenant: "a" })).toBe(keyOf("f", { tenant: "b" }));
  expect(keyOf("f", { tenant: "a" })).not.toBe(keyOf("g", { tenant: "a" }));
});

test("the slow log has keys on request, and no key can reorder its line", () => {
  const { lines, count } = openMeter(undefined, true);
  count("a\u202eb", { startedAt: -300 });
  expect(lines).toMatchObject([{ range: "a\\u202eb" }]);
});

test("a transaction is one call of the prefix that its keys share", () => {
  const { meter, count } = openMeter();
  const success = ["a/1", "a/2"].map(
    (key) =>
      ({ kind: "deleteRange", key: utf8(key), rangeEnd: utf8(""), previousKv: false }) as const,
  );
  count("", { target: { kind: "txn", compares: [], success, failure: [] }, outcome: "conflict" });
  expect(meter.report().prefixes).toMatchObject([
    { name: "a/", calls: 1, conflicts: 1, bytes: 10 },
  ]);
});

test("the gateway's reads are merged across tenants, but not across credentials", () => {
  const keyOf = (tenant: string, authorization: string) => {
    const batch = packRequest("/v3/kv/range", {
      headers: { [TENANT_HEADER]: tenant, authorization },
    });
    return mergeKeyOf({ batch, tenant: 0, http: "read" });
  };
  expect(keyOf("a", "edge")).toBe(keyOf("b", "edge"));
  expect(keyOf("a", "edge")).not.toBe(keyOf("a", "root"));
});

test("the edge logs ten callers that it refuses each minute, once each", async () => {
  using warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
  using now = vi.spyOn(Date, "now").mockReturnValue(0);
  const limits = new CallerCounts(1, {});
  const flood = (caller: string) => {
    const meter = new CallerMeter({ limits }, { ...EVERYTHING, caller });
    return Promise.allSettled(Array.from({ length: 9 }, () => meter.request()));
  };
  for (let at = 0; at < 20; at += 1) await flood(`t${at}`);
  expect(warn).toHaveBeenCalledTimes(10);
  expect(warn.mock.lastCall?.[0]).toMatch(/"caller":"t9".*QUORATE_RATE_PER_SECOND/);
  now.mockReturnValue(60_000);
  await flood("t0");
  expect(warn).toHaveBeenCalledTimes(11);
});

test("a connection's call is counted without parsing its credentials, and the member's own is not counted", async () => {
  const { meter } = openMeter();
  const leases = metering(meter).lease?.leases?.(
    vi.fn<LeaseService["leases"]>(async () => ({}) as never),
  );
  const parse = vi.fn<() => undefined>();
  await leases?.(Object.defineProperty({ ...OWN_CALL, connection: {} }, "caller", { get: parse }));
  await leases?.(OWN_CALL);
  expect([meter.callsTotal, parse.mock.calls.length]).toEqual([1, 0]);
});
