/**
 * A store with more writes than it can finish refuses them unapplied, and the client retries them.
 * Its member runs in real time, because some tests set the clocks with vitest's fakes.
 */
import { afterEach, describe, expect, test, vi } from "vitest";
import { type RpcError, rpcError } from "../../../../shared/api/errors.ts";
import { type Budgets, NODE_BUDGETS, OBJECT_BUDGETS } from "../../../../shared/peer/budgets.ts";
import { ProposalWindow } from "../../../../shared/peer/consensus/proposal-window.ts";
import { COUNT_METRICS } from "../../../../shared/peer/metrics.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { refuse } from "../../../../shared/peer/gateway/gateway.ts";
import { connect } from "../../../../shared/sdk/client/index.ts";
import { problemResponse } from "../../../../worker/http/problem.ts";
import { startInProcessCluster } from "../../../support/peers/in-process-cluster.ts";
import { Endpoint, memoryPlatform } from "../../../support/peers/memory-link.ts";
import { MemoryServices } from "../../../support/peers/memory-services.ts";
import { untyped } from "../../../support/untyped.ts";
import { deleteOp, put, putOp, startDriven } from "../driven-cluster.ts";

const BUSY = rpcError("requestTooManyRequests");

/** Sends 1000 writes at once to a member that applies 100 a second, and counts their outcomes. */
async function burst(budgets: Budgets) {
  const { cluster, clock, settled } = await startDriven({ members: 1, config: { budgets } });
  const member = cluster.member(0);
  let [keysMax, isOver] = [0, false];
  const keys = (): number => member.peer.counts().keys;
  Object.defineProperty(member.backend, "congested", { get: () => !isOver && keys() >= keysMax });
  const outcomes: Record<string, number> = {};
  const count = (outcome: string): void => void (outcomes[outcome] = (outcomes[outcome] ?? 0) + 1);
  // The backend is asked between batches, and a batch is bounded by its bytes.
  const value = new Uint8Array(12_000);
  for (let key = 0; key < 1000; key += 1) {
    put(member, `${key}`, "", { value }).then(
      () => count("applied"),
      ({ code, outcome }: RpcError) => count(`${code}: ${outcome}`),
    );
    if (key % 50 === 0) await clock.advance(1);
  }
  for (let tenth = 0; tenth < 80; tenth += 1) {
    keysMax += 10;
    await clock.advance(100);
  }
  isOver = true;
  await settled(put(member, "0", "last"));
  return { outcomes, keys: keys() };
}

test.for([OBJECT_BUDGETS, NODE_BUDGETS])(
  "each write of a burst is applied, or refused and not applied",
  async (budgets) => {
    const { outcomes, keys } = await burst(budgets);
    expect(outcomes).toEqual({ applied: keys, "requestTooManyRequests: none": 1000 - keys });
    expect(keys).toBeGreaterThan(500);
  },
);

test("control: without a window, writes time out with an unknown outcome", async () => {
  using _ = vi.spyOn(ProposalWindow.prototype, "size", "get").mockReturnValue(Infinity);
  const { outcomes } = await burst(OBJECT_BUDGETS);
  expect(Object.keys(outcomes)).toContain("timeout: unknown");
});

describe("while a thousand writes wait for a member that doesn't apply", () => {
  async function backlog() {
    const { cluster, clock, settled } = await startDriven({ members: 1 });
    const { backend, peer } = cluster.member(0);
    const { kv, lease } = peer.services;
    const { id } = await settled(lease.grant({ id: 0n, ttlSeconds: 60n }, OWN_CALL));
    await settled(kv.put(putOp("lock", "", { lease: id }), OWN_CALL));
    let isStalled = true;
    Object.defineProperty(backend, "congested", { get: () => isStalled });
    const cancels: (() => void)[] = [];
    const flooder = {
      ...OWN_CALL,
      connection: {},
      onCancel: (cancel: () => void) => void cancels.push(cancel),
    };
    const flood = Promise.allSettled(
      Array.from({ length: 1000 }, (_, key) => kv.put(putOp(`${key}`, ""), flooder)),
    );
    await clock.advance(1000);
    const resume = <Result>(call: Promise<Result>): Promise<Result> => {
      isStalled = false;
      return settled(call);
    };
    return { peer, clock, kv, lease, id, flood, flooder, cancels, resume };
  }

  test("those whose caller has gone are dropped", async () => {
    const { peer, flood, cancels, resume } = await backlog();
    expect(peer.counts().writesQueued).toBe(744);
    for (const cancel of cancels) cancel();
    expect((await resume(flood)).at(-1)).toMatchObject({
      reason: { code: "canceled", outcome: "none" },
    });
    expect(peer.counts()).toMatchObject({ keys: 257, writesQueued: 0, writesRefused: 0 });
  });

  test("once the queue sheds, its refusals push back", async () => {
    const { clock, kv, flooder } = await backlog();
    const call = { ...flooder, timeoutMilliseconds: 4000 };
    const pushbackOf = (write: Promise<unknown>) =>
      write.then(
        () => "applied",
        ({ code, pushbackMilliseconds = 0 }: RpcError) =>
          code === "requestTooManyRequests" ? pushbackMilliseconds : code,
      );
    const early = pushbackOf(kv.put(putOp("k", ""), call));
    await clock.advance(9000);
    const puts = [];
    for (let tenth = 0; tenth < 60; tenth += 1) {
      puts.push(pushbackOf(kv.put(putOp("k", ""), call)));
      await clock.advance(100);
    }
    await clock.advance(4000);
    expect(await Promise.all([early, puts.at(-1)])).toEqual([0, 5000]);
  });

  test("the metrics count them, and then their refusals", async () => {
    const { peer, clock } = await backlog();
    const metric = (name: string) =>
      COUNT_METRICS.find((each) => each.name === `quorate_write_queue_${name}`)?.read(
        peer.counts(),
      );
    expect(["length", "refused_total"].map(metric)).toEqual([744, 0]);
    await clock.advance(10_000);
    expect(["length", "refused_total"].map(metric)).toEqual([0, 744]);
  });

  test("a revocation passes them", async () => {
    const { lease, id, resume } = await backlog();
    expect((await resume(lease.revoke(id, OWN_CALL))).header.revision).toBe(259);
  });

  test("a revocation stays behind the puts of its own connection, which may use the lease", async () => {
    const { lease, id, flooder, resume } = await backlog();
    expect((await resume(lease.revoke(id, flooder))).header.revision).toBe(1003);
  });

  test("the release of a lock passes them", async () => {
    const { kv, resume } = await backlog();
    expect((await resume(kv.deleteRange(deleteOp("lock"), OWN_CALL))).header.revision).toBe(259);
  });

  test("a delete stays behind the puts of its own connection", async () => {
    const { kv, flooder, resume } = await backlog();
    expect((await resume(kv.deleteRange(deleteOp("999"), flooder))).deleted).toBe(1);
  });
});

test("a burst that the store can finish passes the window in order (3 members)", async () => {
  const config = { budgets: OBJECT_BUDGETS };
  const { cluster, settled, leader } = await startDriven({ members: 3, config });
  await leader();
  for (const member of [await leader(), ...cluster.followers]) {
    const writes = Array.from({ length: 1000 }, () => put(member, "key", ""));
    const revisions = (await settled(Promise.all(writes))).map(({ header }) => header.revision);
    expect(revisions).toEqual(revisions.toSorted((a, b) => a - b));
  }
});

test("the client finishes more bytes of writes at once than an object may hold", async () => {
  const { peer } = startInProcessCluster({ config: { budgets: OBJECT_BUDGETS } }).member(0);
  const platform = memoryPlatform({ "http://a": new Endpoint(peer.services) });
  await using store = connect({ endpoints: "http://a", platform, timeoutMilliseconds: 60_000 });
  const value = "x".repeat(1024 * 1024);
  await Promise.all(Array.from({ length: 30 }, (_, key) => store.put(`${key}`, value)));
  expect(peer.counts().keys).toBe(30);
  await peer.stop();
});

describe.each(["socket", "post"] as const)("a client by %s", (transport) => {
  afterEach(() => void vi.useRealTimers());

  async function putRefused(refusals: number) {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
    const services = new MemoryServices();
    const times: number[] = [];
    const began = performance.now();
    services.fault = {
      before: () => {
        if (times.push(performance.now() - began) <= refusals) throw BUSY;
      },
    };
    const platform = memoryPlatform({ "http://a": new Endpoint(services) });
    const store = connect({ endpoints: "http://a", platform, transport });
    let result: unknown;
    const keep = (value: unknown): void => void (result = value);
    store.put("k", "v", { timeoutMilliseconds: 10_000 }).then(keep, keep);
    for (let step = 0; step < 200; step += 1) {
      if (result !== undefined) break;
      for (let turn = 0; turn < 6; turn += 1) await new Promise((done) => setImmediate(done));
      await vi.advanceTimersByTimeAsync(50);
    }
    store.close();
    return { result, times };
  }

  test("backs off, and retries a refused write", async () => {
    const { result, times } = await putRefused(3);
    expect(result).toMatchObject({ revision: 2 });
    expect(times[3]).toBeGreaterThanOrEqual(700);
  });

  test("gives up while a write could still finish, and says that a retry is safe", async () => {
    const { result, times } = await putRefused(Infinity);
    expect(result).toMatchObject({ code: BUSY.code, outcome: "none", retryable: true });
    expect(times.length).toBeLessThanOrEqual(10);
    expect(times.at(-1)).toBeLessThan(8000);
  });
});

test("the HTTP API and the JSON gateway refuse with 503 and Retry-After", () => {
  const response = problemResponse(BUSY);
  expect([response.status, response.headers.get("retry-after")]).toEqual([503, "1"]);
  const retryAfter = (error: RpcError): unknown[] => {
    const head: unknown[] = [];
    const writeHead = (status: number, headers: Record<string, string>): number =>
      head.push(status, headers["retry-after"]);
    refuse(untyped({ writeHead, end: () => undefined }), error);
    return head;
  };
  expect(retryAfter(BUSY)).toEqual([503, "1"]);
  expect(retryAfter(rpcError("timeout", { outcome: "unknown" }))).toEqual([503, undefined]);
});
