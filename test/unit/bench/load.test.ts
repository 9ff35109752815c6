/**
 * The load generator against faulty servers: it must detect each wrong response, and pass a correct
 * server.
 *
 * @module-tag slow
 */
import { createServer } from "node:http";
import { afterEach, expect, test } from "vitest";
import { rpcError } from "../../../shared/api/errors.ts";
import { protoServices } from "../../../shared/peer/proto/methods.ts";
import type { RangeResult } from "../../../shared/mvcc/types.ts";
import type { Services } from "../../../shared/peer/services.ts";
import { grpcServices } from "../../../node-runner/member/listeners/grpc-listener.ts";
import { GrpcServer } from "../../../node-runner/network/grpc/server.ts";
import { Http2Server } from "../../../node-runner/network/http2/server.ts";
import { runLoad, WORKLOADS, type Workload } from "../../bench/load/load.ts";
import { MemoryServices } from "../../support/peers/memory-services.ts";

/** How a faulty server deviates from the correct one. */
type Lie = (honest: MemoryServices) => Partial<Services>;

const servers: Http2Server[] = [];
afterEach(async () => {
  await Promise.all(servers.splice(0).map((server) => server.close(0)));
});

async function load(workload: Workload, lie: Lie = () => ({})) {
  const honest = new MemoryServices();
  const services: Services = Object.assign(honest, lie(honest));
  const grpc = new GrpcServer({ services: grpcServices(protoServices(services)) });
  const server = new Http2Server({
    onStream: (stream, connection) => grpc.accept(stream, connection),
    http1: createServer(),
  });
  servers.push(server);
  const { port } = await server.listen({ host: "127.0.0.1", port: 0 });
  return runLoad({
    addresses: [`127.0.0.1:${port}`],
    clients: 20,
    connections: 2,
    workload,
    seed: 1,
    windows: [
      { waitMilliseconds: 0, measureMilliseconds: 100 },
      { waitMilliseconds: 20, measureMilliseconds: 100 },
    ],
  });
}

test.each(WORKLOADS)("an honest server passes, and every window is measured (%s)", async (name) => {
  const result = await load(name);
  expect([result.errors, result.firstError]).toEqual([0, ""]);
  expect(result.windows).toHaveLength(2);
  for (const { calls, p50Milliseconds, p99Milliseconds } of result.windows) {
    expect(calls).toBeGreaterThan(0);
    expect(p99Milliseconds).toBeGreaterThanOrEqual(p50Milliseconds);
  }
});

/** Alters the responses to puts. Preloading is unaffected, since it uses transactions. */
function puts(change: (put: number, revision: number) => number): Lie {
  let count = 0;
  return ({ kv }) => ({
    kv: {
      ...kv,
      async put(op, call) {
        const answer = await kv.put(op, call);
        count += 1;
        const revision = change(count, answer.header.revision);
        return { ...answer, header: { ...answer.header, revision } };
      },
    },
  });
}

test("two puts with one revision are found", async () => {
  const result = await load(
    "put",
    puts((put) => 2 + Math.floor(put / 2)),
  );
  expect(result.firstError).toMatch(/revisions were given to two writes/);
});

test("an acknowledged put that the store doesn't count is found", async () => {
  const { firstError } = await load("put", ({ kv, header }) => {
    let count = 0;
    const put: Services["kv"]["put"] = async (op, call) => {
      count += 1;
      if (count !== 7) return kv.put(op, call);
      return { header: { ...header, revision: 1_000_000 }, previous: undefined };
    };
    return { kv: { ...kv, put } };
  });
  expect(firstError).toMatch(/writes, but the revision grew by/);
});

test("a reply without a revision, and a refused put, are errors", async () => {
  expect(
    (
      await load(
        "put",
        puts(() => 0),
      )
    ).errors,
  ).toBeGreaterThan(0);
  const refusing = puts((put, revision) => {
    if (put === 3) throw rpcError("requestTooManyRequests");
    return revision;
  });
  const refused = await load("put", refusing);
  expect([refused.errors, refused.firstError]).toEqual([1, expect.stringContaining("too many")]);
});

/** Alters the results of ranges, also inside transactions. */
function ranges(change: (result: RangeResult) => RangeResult): Lie {
  return ({ kv }) => ({
    kv: {
      ...kv,
      async range(query, options, call) {
        const { header, ...result } = await kv.range(query, options, call);
        return { header, ...change(result) };
      },
      async txn(op, options, call) {
        const answer = await kv.txn(op, options, call);
        const results = answer.results.map((each) =>
          each.kind === "range" ? { ...each, result: change(each.result) } : each,
        );
        return { ...answer, results };
      },
    },
  });
}

const halved = ranges((result) => {
  const kvs = result.kvs.map((kv) => ({ ...kv, value: kv.value.subarray(128) }));
  return { ...result, kvs };
});
const oneLess = ranges((result) => ({ ...result, kvs: result.kvs.slice(1) }));

test.each([
  ["range", "half a value", halved],
  ["serializable", "no key", oneLess],
  ["list", "half of each value", halved],
  ["list", "one key less", oneLess],
  ["mixed", "one key less", oneLess],
] as const)("%s: an answer with %s is an error", async (workload, _what, lie) => {
  expect((await load(workload, lie)).firstError).toContain("no good reply");
});

test("a store that puts without comparing loses counts (stm)", async () => {
  const { firstError } = await load("stm", ({ kv }) => ({
    kv: { ...kv, txn: (op, options, call) => kv.txn({ ...op, compares: [] }, options, call) },
  }));
  expect(firstError).toMatch(/writes, but the count in the keys grew by/);
});

test("a lease that is gone, and an event that comes twice, are errors", async () => {
  const dead = await load("keepalive", ({ lease, header }) => ({
    lease: {
      ...lease,
      keepAlive: (ids) => Promise.resolve({ header, ttlSeconds: ids.map(() => 0) }),
    },
  }));
  expect(dead.errors).toBeGreaterThan(0);
  const twice = await load("watch", ({ watch }) => ({
    watch: {
      open(sink, call) {
        const send: typeof sink.send = (response) => {
          if (response.events.length > 0) sink.send(response);
          return sink.send(response);
        };
        return watch.open({ ...sink, send }, call);
      },
    },
  }));
  expect(twice.firstError).toMatch(/^event \d+ of revision \d+ at put/);
});
