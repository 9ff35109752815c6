/** Concurrent reads of large values hold a bounded amount of memory, and small reads pass them. */
import { expect, test } from "vitest";
import { type CallContext, OWN_CALL } from "../../../../../shared/peer/services.ts";
import { put, rangeOp, startDriven, txnOp } from "../../driven-cluster.ts";

const MIB = 1024 * 1024;
const LINEARIZABLE = { serializable: false };

async function start() {
  const driven = await startDriven();
  const member = driven.cluster.member(0);
  await driven.settled(put(member, "large", "v".repeat(MIB)));
  const { kv } = member.peer.services;
  const reads = {
    get: (call: CallContext) => kv.range(rangeOp("large"), LINEARIZABLE, call),
    prefix: (call: CallContext) => kv.range(rangeOp("l", "m"), LINEARIZABLE, call),
    transaction: (call: CallContext) => kv.txn(txnOp([], [rangeOp("large")]), LINEARIZABLE, call),
  };
  /** Sends reads on a connection that keeps their responses until the test resets `unsentBytes`. */
  const slowReader = (count: number, read: (call: CallContext) => Promise<unknown> = reads.get) => {
    const cancels: (() => void)[] = [];
    const connection = { unsentBytes: 0, served: 0, failed: 0, cancels };
    const call = {
      ...OWN_CALL,
      connection,
      onCancel: (cancel: () => void) => cancels.push(cancel),
    };
    const served = (): void => {
      connection.unsentBytes += MIB;
      connection.served += 1;
    };
    for (let at = 0; at < count; at += 1) read(call).then(served, () => (connection.failed += 1));
    return connection;
  };
  return { ...driven, kv, reads, slowReader };
}

test.each(["get", "prefix", "transaction"] as const)(
  "a connection's reads wait until it has sent its responses: %s",
  async (kind) => {
    const { clock, reads, slowReader } = await start();
    const connection = slowReader(40, reads[kind]);
    for (const served of [16, 32, 40]) {
      await clock.advance(500);
      expect(connection.served).toBe(served);
      connection.unsentBytes = 0;
    }
  },
);

test("slow readers share one limit, and don't keep another connection waiting", async () => {
  const { clock, settled, reads, slowReader } = await start();
  const connections = Array.from({ length: 20 }, () => slowReader(16));
  await clock.advance(500);
  const served = connections.map((each) => each.served);
  expect(served.reduce((sum, each) => sum + each)).toBe(64);
  expect(Math.min(...served)).toBeGreaterThan(1);
  expect((await settled(reads.get(OWN_CALL))).count).toBe(1);
  for (const { cancels } of connections) for (const cancel of cancels) cancel();
  await clock.advance(500);
  expect(connections.map((each) => each.served + each.failed)).toEqual(served.map(() => 16));
});

test("reads of many connections take several iterations, and a later read passes them", async () => {
  const { settled, kv, reads } = await start();
  const order: string[] = [];
  const small = () => kv.range(rangeOp("small"), LINEARIZABLE, OWN_CALL);
  const burst = Array.from({ length: 100 }, async (_, at) => {
    await reads.get({ ...OWN_CALL });
    order.push("large");
    if (at === 0) await small().then(() => order.push("small"));
  });
  await settled(Promise.all(burst));
  expect(order.indexOf("small")).toBeLessThan(30);
});
