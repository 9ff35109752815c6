/** A suite for members that refuse connections, hang, or accept a write and never respond. */
import { createServer } from "node:http";
import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer as createTcpServer } from "node:net";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { isLinkTarget } from "../../../node-runner/member/listeners/link-listener.ts";
import { rpcError } from "../../../shared/api/errors.ts";
import type { CallContext } from "../../../shared/peer/services.ts";
import { decodeCallBatch, encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import type { WriteIdentity } from "../../../shared/wire/command.ts";
import { LINK_VERSION } from "../../../shared/wire/link.ts";
import { attachLink } from "../../support/peers/attach-link.ts";
import { MemoryServices } from "../../support/peers/memory-services.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { jsonOf, problemOf, withClient } from "../edge.ts";
import type { Edge, StartEdge } from "../edge.ts";
import { EventSourceReader } from "../event-source.ts";
import { FakePeer } from "../fake-peer.ts";

const SHORT_MILLISECONDS = 1500;

/** The longest time that a slow machine gets to try every member. */
const LONG_MILLISECONDS = 24_000;

/** Accepts connections and reads from them, but never responds. */
function silentPeer(): Promise<FakePeer> {
  return FakePeer.start(createTcpServer((socket) => socket.resume()));
}

/** Responds to hellos on links and on the gateway. It records calls and never responds to them. */
function swallowingPeer(calls: string[], identities: WriteIdentity[]): Promise<FakePeer> {
  const welcome = encodeReplyFrame({
    kind: "welcome",
    version: LINK_VERSION,
    clusterId: 1n,
    server: "member",
    memberId: 1n,
    appliedIndex: 7,
  });
  const answer = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const parts: Buffer[] = [];
    for await (const part of request) parts.push(part as Buffer);
    if (request.url === "/version") response.end("{}");
    else if (request.url !== "/link") calls.push(request.url ?? "");
    else {
      const frames = decodeCallBatch(Uint8Array.from(Buffer.concat(parts)));
      const made = frames.filter((frame) => frame.kind === "call");
      calls.push(...made.map((frame) => frame.request.method));
      identities.push(...made.flatMap(({ identity }) => identity ?? []));
      if (made.length === 0) response.end(joinFrames([welcome]));
    }
  };
  return FakePeer.start(
    createServer((request, response) => {
      // The edge may abort before its whole request was read.
      answer(request, response).catch(() => response.destroy());
    }),
  );
}

/** Responds, but has no leader. */
function leaderlessPeer(): Promise<FakePeer> {
  const services = new MemoryServices();
  const refuse = (): never => {
    throw rpcError("noLeader");
  };
  services.fault = { before: (method) => (method === "status" ? undefined : refuse()) };
  const { maintenance } = services;
  Object.assign(services, {
    watch: { open: refuse },
    maintenance: {
      ...maintenance,
      status: async (call: CallContext) => ({ ...(await maintenance.status(call)), leader: 0n }),
    },
  });
  const server = createServer((request, response) => {
    if (isLinkTarget(request.url ?? "")) return;
    response.statusCode = request.url === "/version" ? 200 : 503;
    response.end("{}");
  });
  const open = { secret: undefined, knowsCallers: false, origins: [] };
  attachLink(server, services, { clusterId: 1n, memberId: 2n, ...open });
  return FakePeer.start(server);
}

export function faultSuite(start: StartEdge, peersOf: () => readonly string[]): void {
  const open: { stop(): Promise<void> }[] = [];
  afterEach(async () => {
    await Promise.all(open.splice(0).map((each) => each.stop()));
  });
  const holding = async <T extends { stop(): Promise<void> }>(started: Promise<T>): Promise<T> => {
    const value = await started;
    open.push(value);
    return value;
  };
  const startEdge = (peers: readonly string[], milliseconds = SHORT_MILLISECONDS): Promise<Edge> =>
    holding(start(peers, { QUORATE_TIMEOUT_MS: `${milliseconds}` }));

  test("no member listens: a client that accepts only events gets an error event, and reconnects", async () => {
    const [port = 0] = await freePorts(1);
    const edge = await startEdge([`http://127.0.0.1:${port}`]);
    const watch = (accept: string, query = "prefix=a"): Promise<Response> =>
      edge.fetch(`/watch?${query}`, { headers: { accept } });
    const answer = await watch("text/event-stream");
    expect([answer.status, answer.headers.get("content-type")]).toEqual([200, "text/event-stream"]);
    const events = new EventSourceReader(answer);
    expect(await events.next()).toMatchObject({ event: "error", data: { status: 503 } });
    expect(await events.next()).toBeUndefined();
    // Other clients get a status. A permanent error is a status for every client.
    await problemOf(await watch("*/*"), 503);
    const slashed = await edge.fetch("/watch/?prefix=a", {
      headers: { accept: "text/event-stream" },
    });
    expect(slashed.status).toBe(200);
    await slashed.body?.cancel();
    await problemOf(await watch("text/event-stream", "prefx=a"), 400);
  });

  test("no member listens: 503 with Retry-After and no effect, for reads and writes", async () => {
    const ports = await freePorts(2);
    const edge = await startEdge(ports.map((port) => `http://127.0.0.1:${port}`));
    const requests: [string, RequestInit][] = [
      ["/kv?key=a", {}],
      ["/kv?prefix=a", {}],
      ["/kv/a", { method: "PUT", body: "x" }],
      ["/kv/a", { method: "DELETE" }],
      ["/txn", { method: "POST", body: "{}" }],
      ["/lease", { method: "POST", body: '{"ttl":5}' }],
      ["/lease/5/keepalive", { method: "POST" }],
      ["/watch?key=a", {}],
      ["/v3/kv/range", { method: "POST", body: "{}" }],
      ["/v3/kv/put", { method: "POST", body: "{}" }],
      ["/healthz", {}],
    ];
    const problems = await Promise.all(
      requests.map(async ([path, init]) => {
        const answer = await edge.fetch(path, init);
        expect([path, answer.status, answer.headers.get("retry-after")]).toEqual([path, 503, "1"]);
        return { path, ...(await problemOf(answer, 503)) };
      }),
    );
    for (const problem of problems) {
      expect(problem).toMatchObject({ retryable: true, outcome: "none" });
    }
  });

  describe("the edge fails over from a member without a leader to one that has one", () => {
    let edge: Edge;
    let milliseconds = LONG_MILLISECONDS;
    beforeEach(async () => {
      const lost = await holding(leaderlessPeer());
      // On a busy machine, another member may win the race for the nearest. Only this one has no version.
      const versionAtNewEdge = async (): Promise<string> => {
        // Edges with identical settings would share their knowledge of which member is healthy.
        milliseconds += 1;
        edge = await startEdge([lost.url, ...peersOf()], milliseconds);
        return (await edge.fetch("/version")).text();
      };
      await expect.poll(versionAtNewEdge, { timeout: 120_000 }).toBe("{}");
    });

    test("by the client", () =>
      withClient(edge, async (store) => {
        const { revision } = await store.put("left", "v");
        expect((await store.get("left"))?.modRevision).toBe(revision);
      }));

    test("by the client's watch", async () => {
      await withClient(edge, async (store) => {
        const watch = store.watch("left");
        expect(await watch.ready).toBeGreaterThan(0);
        watch.close();
      });
    });

    test("by a read through etcd's gateway", async () => {
      const init = { method: "POST", body: '{"key":"bGVmdA=="}' };
      expect((await edge.fetch("/v3/kv/range", init)).status).toBe(200);
    });

    test("by a write through etcd's gateway, from the second one on", async () => {
      const put = () => edge.fetch("/v3/kv/put", { method: "POST", body: '{"key":"bGVmdA=="}' });
      expect((await put()).status).toBe(503);
      expect((await put()).status).toBe(200);
    });

    test("by the health check", async () => {
      expect(await jsonOf(await edge.fetch("/healthz"))).toMatchObject({ healthy: true });
    });
  });

  test("members that accept a write and never respond: outcome unknown, and retried idempotently", async () => {
    const calls: string[] = [];
    const identities: WriteIdentity[] = [];
    const peers = [
      await holding(swallowingPeer(calls, identities)),
      await holding(swallowingPeer(calls, identities)),
    ];
    const urls = peers.map(({ url }) => url);
    /** The timeout grows until this machine gets enough calls through within it. */
    const asked = async (count: number, path: string, init: RequestInit): Promise<Response> => {
      for (let most = SHORT_MILLISECONDS; ; most *= 4) {
        calls.length = 0;
        identities.length = 0;
        const answer = await (await startEdge(urls, most)).fetch(path, init);
        if (calls.length === count || most >= LONG_MILLISECONDS) return answer;
        await answer.body?.cancel();
      }
    };
    const put = await asked(2, "/kv/a", { method: "PUT", body: "x" });
    const late = await problemOf(put, 504);
    expect(late.outcome).toBe("unknown");
    // The message has the call's whole timeout, not the remainder for the last attempt.
    expect(late.title).toMatch(/^the request timed out: \d+00 ms$/);
    expect(calls).toEqual(["put", "put"]);
    expect(identities.map(({ sequence, floor }) => [sequence, floor])).toEqual([
      [1, 7],
      [1, 7],
    ]);
    expect(identities[1]?.client).toEqual(identities[0]?.client);
    const gateway = await asked(1, "/v3/kv/put", { method: "POST", body: "{}" });
    expect((await problemOf(gateway, 503)).outcome).toBe("unknown");
    expect(calls).toEqual(["/v3/kv/put"]);
  });

  test("a member that accepts and never responds is skipped, for reads and unsent writes", async () => {
    const silent = await holding(silentPeer());
    const edge = await startEdge([silent.url, ...peersOf()], 8000);
    const got = await edge.fetch("/kv?prefix=nothing-here/");
    expect(await jsonOf(got)).toMatchObject({ count: 0 });
    const other = await startEdge([silent.url, ...peersOf()], 8000);
    const put = await other.fetch("/kv/past-silence?timeout=10000", { method: "PUT", body: "x" });
    await jsonOf(put);
    expect(await (await other.fetch("/kv/past-silence")).text()).toBe("x");
  });
}
