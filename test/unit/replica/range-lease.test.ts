/** When a replica requests its read lease again after the members have ended it. */
import { expect, test } from "vitest";
import { rpcError } from "../../../shared/api/errors.ts";
import { EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import type { Caller, WatchListener } from "../../../shared/transport/caller.ts";
import { RangeLease } from "../../../shared/replica/range-lease.ts";
import { decodeReadLease, encodeReadLease } from "../../../shared/wire/read-lease.ts";
import type { ReadLease } from "../../../shared/wire/read-lease.ts";
import type { LinkRequest } from "../../../shared/wire/link.ts";
import { ManualClock } from "../../support/peers/clocks.ts";
import { FOLLOWED } from "./driven-replica.ts";

const HEADER = { revision: 10, raftTerm: 1 };

/** Sets up members that grant every lease, and a replica that reads continuously. */
function leased(
  answered: ReadLease["state"] | "refused",
  renewed?: { readonly ttlSeconds: number[] },
) {
  const clock = new ManualClock();
  let listener: WatchListener | undefined;
  let grants = 0;
  const released: bigint[] = [];
  const tell = (type: "put" | "delete", state: ReadLease["state"]): void => {
    const value = type === "put" ? encodeReadLease({ state, ...FOLLOWED }) : EMPTY;
    const lease = type === "put" ? BigInt(grants) : 0n;
    const kv = { key: utf8("k"), value, lease, modRevision: 10, createRevision: 10, version: 1 };
    listener?.response({
      header: HEADER,
      watchId: 0n,
      created: false,
      canceled: false,
      compactRevision: 0,
      cancelReason: "",
      fragment: false,
      events: [{ type, kv, previous: undefined }],
    });
  };
  const call = async (request: LinkRequest): Promise<object> => {
    if (request.method === "leaseGrant") grants += 1;
    if (request.method === "put" && decodeReadLease(request.op.value)?.state === "asked") {
      if (answered === "refused") throw rpcError("permissionDenied");
      clock.defer(() => tell("put", answered));
    }
    if (request.method === "put" && decodeReadLease(request.op.value)?.state === "released") {
      released.push(request.op.lease);
    }
    if (request.method === "leaseKeepAlive") {
      if (renewed === undefined) throw new Error("lost");
      return { ...renewed, header: HEADER };
    }
    return { id: BigInt(grants), ttlSeconds: 5, header: HEADER };
  };
  const source = {
    call,
    watch: async (_create: unknown, told: WatchListener) => {
      listener = told;
      return { close: () => undefined };
    },
    close: () => undefined,
  } as unknown as Caller;
  const lease = new RangeLease({
    ...FOLLOWED,
    incarnation: 1n,
    host: {
      now: () => clock.now(),
      random: () => 0,
      schedule: (milliseconds, callback) => clock.schedule(milliseconds, callback),
      defer: (callback) => clock.defer(callback),
      report: () => undefined,
    },
    source: () => source,
    revision: () => 10,
    askProgress: () => undefined,
  });
  const readFor = async (seconds: number): Promise<void> => {
    for (let turn = 0; turn < 10 * seconds; turn += 1) {
      lease.covers();
      await clock.advance(100);
    }
  };
  return { lease, readFor, tell, released, grants: () => grants };
}

test("an expired lease, as after a sleep, is soon requested again", async () => {
  const { lease, readFor, tell, grants } = leased("held");
  await readFor(1);
  expect([lease.isHeld, grants()]).toEqual([true, 1]);
  tell("delete", "held");
  expect(lease.isHeld).toBe(false);
  await readFor(3);
  expect([lease.isHeld, grants()]).toEqual([true, 2]);
});

test.each([
  ["members that make nothing of it", "asked"],
  ["members that don't allow it", "refused"],
] as const)("%s are rarely asked", async (_name, answered) => {
  const { lease, readFor, grants } = leased(answered);
  await readFor(200);
  expect([lease.isHeld, grants()]).toEqual([false, 1]);
});

test("a lease whose renewal is denied for a waiting write is released before the watch reports it", async () => {
  const { lease, readFor, tell, released, grants } = leased("held", { ttlSeconds: [0] });
  await readFor(1);
  expect([lease.isHeld, grants(), released]).toEqual([true, 1, []]);
  await readFor(1);
  expect([lease.isHeld, grants(), released]).toEqual([false, 1, [1n]]);
  tell("put", "wanted");
  expect(released).toEqual([1n]);
});
