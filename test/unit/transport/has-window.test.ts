/** A member is told that a call has a window exactly if it has passed one, at the client or at the edge. */
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { pause } from "../../../shared/base/time/timers.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import { WriteLanes } from "../../../shared/transport/write-lanes.ts";
import { encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../shared/wire/link.ts";
import { ClientWindow } from "../../../worker/api/link/client-window.ts";
import { servePost } from "../../../worker/api/link/posted-link.ts";
import { SocketTransport } from "../../../worker/api/link/socket-transport.ts";
import { Gate } from "../../../worker/auth/gate.ts";
import { EVERYTHING } from "../../../worker/auth/grant.ts";
import { Params } from "../../../worker/http/params.ts";
import { HEDGE_UNKNOWN_MILLISECONDS, Hedges } from "../../../worker/upstream/members/hedge.ts";
import { MemberCaller } from "../../../worker/upstream/members/member-caller.ts";
import { ENTRY_POINTS } from "../../../worker/upstream/path/entry-points.ts";
import { Upstream } from "../../../worker/upstream/upstream.ts";
import { putRequest } from "../../support/clients/object-post.ts";
import { configOver } from "../../support/peers/edge-config.ts";
import { Endpoint, memoryPlatform } from "../../support/peers/memory-link.ts";
import { MemoryServices } from "../../support/peers/memory-services.ts";
import { untyped } from "../../support/untyped.ts";
import { useVirtualTime } from "../../support/virtual-time.ts";
import { rangeOp } from "../peer/driven-cluster.ts";

useVirtualTime();
afterEach(() => void vi.unstubAllGlobals());

const ENDPOINTS = "http://a,http://b";
const GET = { method: "range", op: rangeOp("k", ""), serializable: false } as const;
const PUT = putRequest("k", "v");
const HELLO = { kind: "hello", version: LINK_VERSION, role: "client", token: "" } as const;
const READ = {
  kind: "call",
  id: 1,
  timeoutMilliseconds: 0,
  requireLeader: true,
  request: GET,
} as const;

/** Two members, and an edge that hedges. `seen` has the flag of each call on keys. */
function start({ isFirstSlow = false } = {}) {
  const seen: boolean[] = [];
  const services = new MemoryServices();
  services.fault.before = async (method, { hasWindow }) => {
    if (method !== "range" && method !== "put") return;
    seen.push(hasWindow === true);
    if (isFirstSlow && seen.length === 1) await pause(2 * HEDGE_UNKNOWN_MILLISECONDS);
  };
  const member = new Endpoint(services);
  const platform = memoryPlatform({ "http://a": member, "http://b": member });
  const hedges = new Hedges({ floorMilliseconds: 0, now: () => Date.now() });
  // An isolate's admission control belongs to its lanes, so each test needs its own.
  const lanes = new WriteLanes((count) => platform.randomBytes(count));
  const config = { ...configOver(ENDPOINTS, platform), hedges, lanes };
  return { seen, platform, config };
}

/** A Worker has admission control only if its compatibility date lets a request wake another. */
function beWorker(mayWake: boolean): void {
  vi.stubGlobal("navigator", { userAgent: "Cloudflare-Workers" });
  const compatibilityFlags = { handle_cross_request_promise_resolution: mayWake };
  vi.stubGlobal("Cloudflare", { compatibilityFlags });
}

test.each([
  { transport: "post", mayWake: true, hasWindow: true },
  { transport: "post", mayWake: false, hasWindow: false },
  { transport: "socket", mayWake: false, hasWindow: true },
] as const)(
  "a client by $transport, in a Worker that may wake requests ($mayWake): $hasWindow",
  async ({ transport, mayWake, hasWindow }) => {
    beWorker(mayWake);
    const { seen, platform } = start();
    await using store = connect({ endpoints: ENDPOINTS, platform, transport });
    await store.put("k", "v");
    await store.get("k");
    expect(seen).toEqual([hasWindow, hasWindow]);
  },
);

test("an ordered client's writes by POST pass no window, and its reads do", async () => {
  const { seen, platform } = start();
  await using store = connect({ endpoints: ENDPOINTS, platform, transport: "post", ordered: true });
  await store.put("k", "v");
  await store.get("k");
  expect(seen).toEqual([false, true]);
});

test("a job runner's calls pass no window, and those on its link do", async () => {
  const { seen, config } = start();
  const client = new MemberCaller(config);
  const link = client.openLink();
  onTestFinished(() => link.close());
  await client.call(PUT);
  await link.call(PUT);
  expect(seen).toEqual([false, true]);
});

test("a function's reads and commit at the edge pass no window", async () => {
  const { seen, config } = start();
  const { client } = new Upstream(config, EVERYTHING).route;
  await client.call(GET);
  await client.attempt(PUT, { timeoutMilliseconds: 1000, requireLeader: true });
  expect(seen).toEqual([false, false]);
});

test.each([true, false])(
  "the edge's own calls and hedges, in a Worker that may wake requests (%s)",
  async (mayWake) => {
    beWorker(mayWake);
    const { seen, config } = start({ isFirstSlow: true });
    const upstream = new Upstream(config, EVERYTHING);
    await upstream.call(GET);
    await upstream.call(PUT);
    expect(seen).toEqual([mayWake, mayWake, mayWake]);
  },
);

test.each([
  { mayWake: true, client: undefined, hasWindow: true },
  { mayWake: false, client: true, hasWindow: true },
  { mayWake: false, client: undefined, hasWindow: false },
] as const)(
  "a POST's read and its hedge, with a window at the edge ($mayWake) or the client ($client): $hasWindow",
  async ({ mayWake, client, hasWindow }) => {
    beWorker(mayWake);
    const { seen, config } = start({ isFirstSlow: true });
    const url = "http://localhost/link";
    const frames = [{ ...HELLO, hasWindow: client }, READ];
    const body = Uint8Array.from(joinFrames(frames.map(encodeCallFrame)));
    const headers = { "content-type": "application/cbor" };
    await servePost({
      request: new Request(url, { method: "POST", headers, body }),
      config,
      env: {},
      grant: EVERYTHING,
      upstream: new Upstream(config, EVERYTHING),
      params: new Params(url, []),
    });
    expect(seen).toEqual([hasWindow, hasWindow]);
  },
);

test.each([true, undefined] as const)(
  "a socket's read and its hedge have their client's window (%s)",
  async (hasWindow) => {
    const { seen, config } = start({ isFirstSlow: true });
    const client = { deliver: vi.fn(), address: "127.0.0.1", window: new ClientWindow() };
    const options = { entry: ENTRY_POINTS.socket, env: {} };
    const gate = new Gate(config, EVERYTHING);
    const transport = new SocketTransport(config, gate, options, untyped(client));
    onTestFinished(() => transport.close());
    transport.open({ ...HELLO, hasWindow });
    await pause(100);
    await transport.send([READ]);
    await pause(2 * HEDGE_UNKNOWN_MILLISECONDS);
    expect(seen).toEqual([hasWindow === true, hasWindow === true]);
  },
);
