/** The order and the replies of a socket's calls, when a stage of the call path fails, responds or is late. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { RpcError } from "../../../../../shared/api/errors.ts";
import type { Bytes } from "../../../../../shared/base/bytes.ts";
import type { SocketLike } from "../../../../../shared/transport/platform.ts";
import {
  decodeCallBatch,
  decodeReplyBatch,
  encodeReplyFrame,
  joinFrames,
} from "../../../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../../../shared/wire/link.ts";
import type { LinkCallFrame, LinkReplyFrame } from "../../../../../shared/wire/link.ts";
import { ClientWindow } from "../../../../../worker/api/link/client-window.ts";
import { SocketTransport } from "../../../../../worker/api/link/socket-transport.ts";
import { Gate } from "../../../../../worker/auth/gate.ts";
import { EVERYTHING } from "../../../../../worker/auth/grant.ts";
import type { EdgeConfig } from "../../../../../worker/upstream/edge-config.ts";
import type { HubResponse } from "../../../../../worker/upstream/hub-stub.ts";
import { Hedges } from "../../../../../worker/upstream/members/hedge.ts";
import type { StoreAccess } from "../../../../../worker/upstream/named-stores/store-access.ts";
import { ENTRY_POINTS } from "../../../../../worker/upstream/path/entry-points.ts";
import { putRequest } from "../../../../support/clients/object-post.ts";
import { rangeOp } from "../../../peer/driven-cluster.ts";
import { configOver } from "../../../../support/peers/edge-config.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const CALL = { kind: "call", timeoutMilliseconds: 0, requireLeader: true } as const;
const RANGE = { method: "range", op: rangeOp("k", ""), serializable: false } as const;
const WATCH: LinkCallFrame = { kind: "watchOpen", stream: 1, requireLeader: true };
const WELCOME = {
  kind: "welcome",
  version: LINK_VERSION,
  clusterId: 1n,
  server: "member",
  memberId: 1n,
  appliedIndex: 1,
} as const;

const batchOf = (...frames: LinkReplyFrame[]) =>
  Uint8Array.from(joinFrames(frames.map(encodeReplyFrame)));

function readAt(revision: number): LinkReplyFrame {
  const header = { revision, raftTerm: 1 };
  const response = {
    method: "range",
    header,
    kvs: [],
    more: false,
    count: 0,
    ageMilliseconds: 0,
  } as const;
  return { kind: "result", id: 1, response };
}

/** A link whose member has sent its welcome, if its socket is open. Another responds to reads at revision 9. */
async function openLink(parts: Partial<EdgeConfig>, env: object = {}, readyState = 1) {
  const member = Object.assign(new EventTarget(), { readyState, send: vi.fn(), close: vi.fn() });
  const fetch = vi.fn(async () => new Response(batchOf(WELCOME, readAt(9))));
  const openSocket = (): SocketLike => member as unknown as SocketLike;
  const config = {
    ...configOver("http://127.0.0.1:1,http://127.0.0.1:2", { fetch, openSocket }),
    ...parts,
  };
  const delivered: LinkReplyFrame[] = [];
  const client = {
    deliver: (batch: Bytes) => void delivered.push(...decodeReplyBatch(batch)),
    address: "127.0.0.1",
    window: new ClientWindow(),
    pong: vi.fn(),
    refuse: vi.fn(),
    end: vi.fn(),
  };
  const options = { entry: ENTRY_POINTS.socket, env };
  const transport = new SocketTransport(config, new Gate(config, EVERYTHING), options, client);
  const reply = (frame: LinkReplyFrame): void => {
    member.dispatchEvent(new MessageEvent("message", { data: batchOf(frame).buffer }));
  };
  transport.open({ kind: "hello", version: LINK_VERSION, role: "edge", token: "" });
  await vi.advanceTimersByTimeAsync(0);
  if (readyState === 1) reply(WELCOME);
  delivered.length = 0;
  member.send.mockClear();
  return { transport, member, fetch, reply, delivered };
}

test("no write overtakes one whose store could not be created", async () => {
  const ensureCreated = vi.fn(async () => undefined);
  ensureCreated.mockRejectedValueOnce(new RpcError("unavailable", "the controller was reset"));
  const store = { isReady: false, ensureCreated } as unknown as StoreAccess;
  const { transport, member } = await openLink({ store });
  const writes = [1, 2].map((id) => ({ ...CALL, id, request: putRequest("k", `${id}`) }));
  await expect(transport.send(writes)).rejects.toMatchObject({
    status: "unavailable",
    outcome: "none",
  });
  await vi.advanceTimersByTimeAsync(0);
  expect(member.send).not.toHaveBeenCalled();
});

test.for([
  { name: "wins", watches: 0, revision: 9 },
  { name: "loses once a watch has opened", watches: 1, revision: 5 },
])("the hedge of a read in flight $name", async ({ watches, revision }) => {
  const hedges = new Hedges({ floorMilliseconds: 1, now: Date.now });
  const { transport, fetch, reply, delivered } = await openLink({ hedges });
  await transport.send([{ ...CALL, id: 1, request: RANGE }]);
  if (watches > 0) await transport.send([WATCH]);
  await vi.advanceTimersByTimeAsync(600);
  reply(readAt(5));
  expect(fetch).toHaveBeenCalledOnce();
  expect(delivered).toMatchObject([{ id: 1, response: { header: { revision } } }]);
});

const RENEWAL = {
  ...CALL,
  id: 1,
  timeoutMilliseconds: 20_000,
  request: { method: "leaseKeepAlive", ids: [7n] },
} as const;
const BY_HUB: HubResponse = { ok: true, ttlSeconds: [30], revision: 1, raftTerm: 1 };
const BY_MEMBER: LinkReplyFrame = {
  kind: "result",
  id: 1,
  response: { method: "leaseKeepAlive", header: { revision: 1, raftTerm: 1 }, ttlSeconds: [60] },
};

/** A link that watches, and whose renewal waits at a hub. */
async function renewAtSlowHub() {
  const hub = Promise.withResolvers<HubResponse>();
  const LEASE_HUB = { getByName: () => ({ keepAlive: () => hub.promise }) };
  const link = await openLink({}, { LEASE_HUB });
  await link.transport.send([WATCH, RENEWAL]);
  const forwarded = () =>
    link.member.send.mock.calls
      .flatMap(([batch]) => (typeof batch === "string" ? [] : decodeCallBatch(batch as Bytes)))
      .filter(({ kind }) => kind === "call");
  return { ...link, hub, forwarded };
}

test("a renewal that its hub confirms within a second never reaches the member", async () => {
  const { hub, forwarded, delivered } = await renewAtSlowHub();
  await vi.advanceTimersByTimeAsync(900);
  hub.resolve(BY_HUB);
  await vi.advanceTimersByTimeAsync(500);
  expect(forwarded()).toEqual([]);
  expect(delivered).toMatchObject([{ id: 1, response: { ttlSeconds: [30] } }]);
});

type Hub = PromiseWithResolvers<HubResponse>;

test.for([
  { course: "stays silent", act: () => undefined, ttl: 60 },
  { course: "responds first", act: (hub: Hub) => hub.resolve(BY_HUB), ttl: 30 },
  { course: "is evicted", act: (hub: Hub) => hub.reject(new Error("it was reset")), ttl: 60 },
  {
    course: "refuses",
    act: (hub: Hub) => hub.resolve({ ok: false, status: "resourceExhausted", message: "full" }),
    ttl: 60,
  },
])(
  "a late renewal goes to the member once, and gets one response, if its hub then $course",
  async ({ act, ttl }) => {
    const { hub, forwarded, reply, delivered } = await renewAtSlowHub();
    await vi.advanceTimersByTimeAsync(1100);
    act(hub);
    await vi.advanceTimersByTimeAsync(100);
    reply(BY_MEMBER);
    hub.resolve(BY_HUB);
    await vi.advanceTimersByTimeAsync(100);
    expect(forwarded()).toMatchObject([{ id: 1, requireLeader: false, request: { ids: [7n] } }]);
    expect(delivered).toMatchObject([{ id: 1, response: { ttlSeconds: [ttl] } }]);
  },
);

test("a hub renews for a socket that is still dialling, and the member gets no stale copy", async () => {
  const hub = Promise.withResolvers<HubResponse>();
  const LEASE_HUB = { getByName: () => ({ keepAlive: () => hub.promise }) };
  const { transport, member, delivered } = await openLink({}, { LEASE_HUB }, 0);
  await transport.send([RENEWAL]);
  await vi.advanceTimersByTimeAsync(1100);
  hub.resolve(BY_HUB);
  await vi.advanceTimersByTimeAsync(100);
  expect(delivered).toMatchObject([{ id: 1, response: { ttlSeconds: [30] } }]);
  member.dispatchEvent(new Event("open"));
  await vi.advanceTimersByTimeAsync(100);
  const sent = member.send.mock.calls.flatMap(([batch]) => decodeCallBatch(batch as Bytes));
  expect(sent).toMatchObject([{ kind: "hello" }]);
});

test("without a hub, a renewal opens no second connection to a Node member", async () => {
  const { transport, fetch } = await openLink({}, {}, 0);
  await transport.send([RENEWAL]);
  await vi.advanceTimersByTimeAsync(1500);
  expect(fetch).not.toHaveBeenCalled();
});
