/** Calls that share a POST keep what each of them has in a POST of its own. */
import { expect, test, vi } from "vitest";
import { pause } from "../../../../../shared/base/time/timers.ts";
import { connect } from "../../../../../shared/sdk/client/index.ts";
import {
  decodeCallBatch,
  encodeReplyFrame,
  joinFrames,
} from "../../../../../shared/wire/link-codec.ts";
import { LINK_VERSION, type LinkReplyFrame } from "../../../../../shared/wire/link.ts";
import { servePost } from "../../../../../worker/api/link/posted-link.ts";
import { EVERYTHING } from "../../../../../worker/auth/grant.ts";
import { Params } from "../../../../../worker/http/params.ts";
import type { EdgeConfig } from "../../../../../worker/upstream/edge-config.ts";
import { Hedges } from "../../../../../worker/upstream/members/hedge.ts";
import { memberOver } from "../../../../../worker/upstream/members/members.ts";
import { FollowedRanges } from "../../../../../worker/upstream/replicas/followed-ranges.ts";
import { Upstream } from "../../../../../worker/upstream/upstream.ts";
import { failureOf } from "../../../../support/failure-of.ts";
import { configOver } from "../../../../support/peers/edge-config.ts";
import { useVirtualTime } from "../../../../support/virtual-time.ts";

useVirtualTime();

const WELCOME = {
  kind: "welcome",
  version: LINK_VERSION,
  clusterId: 1n,
  server: "member",
  memberId: 1n,
  appliedIndex: 1,
} as const;
const NO_KEY = {
  method: "range",
  header: { revision: 1, raftTerm: 1 },
  kvs: [],
  more: false,
  count: 0,
} as const;
const NO_LEADER = {
  status: "unavailable",
  message: "no leader",
  code: "noLeader",
  outcome: "none",
  retryable: true,
} as const;

type Serve = (port: string, ids: readonly number[]) => Promise<Response>;

function responseOf(replies: readonly LinkReplyFrame[]): Response {
  const body = Uint8Array.from(joinFrames([WELCOME, ...replies].map(encodeReplyFrame)));
  return new Response(body, { headers: { "content-length": `${body.length}` } });
}

function noKeys(ids: readonly number[]): Response {
  return responseOf(ids.map((id) => ({ kind: "result", id, response: NO_KEY })));
}

/** A client of an edge with two members, which respond to handshakes at once. `statuses` are the edge's. */
function clientOf(serve: Serve, parts: Partial<EdgeConfig> = {}) {
  const now = (): number => Date.now();
  const atMember = async (url: string, init: { readonly body?: unknown }): Promise<Response> => {
    const ids = decodeCallBatch(init.body as Uint8Array).flatMap((frame) =>
      frame.kind === "call" ? [frame.id] : [],
    );
    return ids.length === 0 ? responseOf([]) : serve(new URL(url).port, ids);
  };
  const config = {
    ...configOver("http://127.0.0.1:1,http://127.0.0.1:2", { fetch: atMember, now }),
    hedges: new Hedges({ floorMilliseconds: 50, now }),
    ...parts,
  };
  const statuses: number[] = [];
  const fetch = async (url: string, init: object): Promise<Response> => {
    const response = await servePost({
      request: new Request(url, init),
      config,
      env: {},
      grant: EVERYTHING,
      upstream: new Upstream(config, EVERYTHING),
      params: new Params(url, []),
    }).catch(() => new Response(null, { status: 503 }));
    statuses.push(response.status);
    return response;
  };
  return { store: connect({ fetcher: { fetch }, share: true, transport: "post" }), statuses };
}

test.each([1, 2])(
  "%i writes that reach no member are known to have had no effect",
  async (length) => {
    const { store } = clientOf(async () => new Response(null, { status: 521 }));
    const put = () => failureOf(store.put("k", "v", { timeoutMilliseconds: 500 }));
    for (const failure of await Promise.all(Array.from({ length }, put))) {
      expect(failure).toMatchObject({ outcome: "none" });
    }
  },
);

test.each([1, 2])(
  "%i writes wait for their store's creation before a member's turn begins",
  async (length) => {
    const serve = vi.fn<Serve>(async () => new Response(null, { status: 521 }));
    const creating = {
      isReady: false,
      ensureCreated: () => new Promise(() => undefined),
      actAs: vi.fn(),
    };
    const { store } = clientOf(serve, { store: creating as never });
    await Promise.all(Array.from({ length }, () => failureOf(store.put("k", "v"))));
    expect(serve).not.toHaveBeenCalled();
  },
);

test.each([
  { second: "healthy", seconds: 0.5 },
  { second: "leaderless", seconds: 3 },
])("gets at a slow member take $seconds s beside a $second one", async ({ second, seconds }) => {
  const { store, statuses } = clientOf(async (port, ids) => {
    if (port === "1") await pause(3000);
    if (port === "1" || second === "healthy") return noKeys(ids);
    return responseOf(ids.map((id) => ({ kind: "error", id, failure: NO_LEADER })));
  });
  const began = Date.now();
  await Promise.all([store.get("a"), store.get("b")]);
  expect((Date.now() - began) / 1000).toBeCloseTo(seconds, 1);
  expect(statuses).toEqual([200]);
});

test("a long response streams through the edge", async () => {
  const { store, statuses } = clientOf(async () => new Response(new ReadableStream()));
  const get = () => failureOf(store.get("k", { timeoutMilliseconds: 100 }));
  await Promise.all([get(), get()]);
  expect(statuses).toEqual([200]);
});

test.each([
  { keys: ["a/1", "a/2"], isUp: true, atReplica: 2, atMember: 0 },
  { keys: ["a/1", "a/2"], isUp: false, atReplica: 2, atMember: 1 },
  { keys: ["a/1", "b"], isUp: true, atReplica: 0, atMember: 1 },
])(
  "gets of $keys take $atMember calls of a member (the replica of a/ is up: $isUp)",
  async (row) => {
    const member = vi.fn<Serve>(async (_, ids) => noKeys(ids));
    const replica = vi.fn(async () =>
      row.isUp ? noKeys([1]) : new Response(null, { status: 503 }),
    );
    const followed = new FollowedRanges(["a/"], {
      cluster: "c",
      waitMilliseconds: 1000,
      shard: 0,
      stubOf: vi.fn(),
    });
    const covering = followed.replicaFor.bind(followed);
    followed.replicaFor = (range) => covering(range) && memberOver("replica", replica);
    const { store, statuses } = clientOf(member, { followed });
    expect(await Promise.all(row.keys.map((key) => store.get(key)))).toEqual([
      undefined,
      undefined,
    ]);
    expect(replica).toHaveBeenCalledTimes(row.atReplica);
    expect(member).toHaveBeenCalledTimes(row.atMember);
    expect(statuses).toEqual([200]);
  },
);

const TIMEOUT = {
  ...NO_LEADER,
  message: "timed out",
  code: "timeout",
  outcome: "unknown",
} as const;
const PUT = { method: "put", header: NO_KEY.header, previous: undefined } as const;

test.each([
  { by: "member", commits: true, ports: ["1"] },
  { by: "member", commits: false, ports: ["1", "2"] },
  { by: "edge", commits: true, ports: ["1"] },
  { by: "edge", commits: false, ports: ["1", "2"] },
])(
  "after a timeout at the $by, writes have used the members $ports (the first still commits: $commits)",
  async ({ by, commits, ports }) => {
    const used: string[] = [];
    const { store } = clientOf(async (port, ids) => {
      used.push(port);
      const timesOut = port === "1" && (commits ? used.length === 2 : used.length >= 2);
      if (timesOut) {
        await pause(by === "member" ? 3000 : 20_000);
        return responseOf(ids.map((id) => ({ kind: "error", id, failure: TIMEOUT })));
      }
      await pause(1200);
      return responseOf(ids.map((id) => ({ kind: "result", id, response: PUT })));
    });
    await store.put("k", "v");
    const puts = Array.from({ length: 10 }, async (_, second) => {
      await pause(1000 * second);
      await store.put("k", "v");
    });
    // A member that hangs after it was busy keeps writes for eight seconds, so some of them may fail.
    const hangs = by === "edge" && !commits;
    await (hangs ? Promise.allSettled(puts) : Promise.all(puts));
    await store.put("k", "v");
    expect([...new Set(used)]).toEqual(ports);
  },
);
