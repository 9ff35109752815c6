/** Links through the edge, whose members break off or come late: what is sent again, and by whom. */
import { afterEach, expect, test, vi } from "vitest";
import type { SocketLike } from "../../../../../shared/transport/platform.ts";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import {
  decodeReplyBatch,
  encodeCallFrame,
  joinFrames,
} from "../../../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../../../shared/wire/link.ts";
import type { LinkCallFrame } from "../../../../../shared/wire/link.ts";
import { EVERYTHING } from "../../../../../worker/auth/grant.ts";
import { Params } from "../../../../../worker/http/params.ts";
import { proxyLink } from "../../../../../worker/api/link/link-proxy.ts";
import { Upstream } from "../../../../../worker/upstream/upstream.ts";
import { LIMITS } from "../../../../../shared/base/limits.ts";
import { putRequest } from "../../../../support/clients/object-post.ts";
import { configOver } from "../../../../support/peers/edge-config.ts";

afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllGlobals();
});

const PEERS = "http://127.0.0.1:1,http://127.0.0.1:2";
const hello = { kind: "hello", version: LINK_VERSION, role: "client", token: "" } as const;
const call = { kind: "call", id: 1, timeoutMilliseconds: 0, requireLeader: true } as const;

const READ: LinkCallFrame = { ...call, request: { method: "status" } };
const WRITE: LinkCallFrame = {
  ...call,
  request: putRequest("k", "v"),
  identity: { client: utf8("client"), sequence: 1, floor: 1 },
};

/** An edge whose requests to its two members fail with this error. `asked` has their URLs. */
function brokenEdge(error: Error) {
  const asked: string[] = [];
  const request = (url: string): Promise<never> => {
    asked.push(url);
    return Promise.reject(error);
  };
  const config = configOver(PEERS, { fetch: request });
  const post = (frame: LinkCallFrame): Promise<Response> =>
    proxyLink({
      request: new Request("http://localhost/link", {
        method: "POST",
        headers: { "content-type": "application/cbor" },
        body: Uint8Array.from(joinFrames([hello, frame].map(encodeCallFrame))),
      }),
      config,
      env: {},
      grant: EVERYTHING,
      upstream: new Upstream(config, EVERYTHING),
      params: new Params("http://localhost/link", []),
    });
  return { asked, post };
}

test.for([
  { name: "read", frame: READ, outcome: "none" },
  { name: "write", frame: WRITE, outcome: "unknown" },
])("a $name goes to one member, and the client's retry to the next", async ({ frame, outcome }) => {
  const { asked, post } = brokenEdge(new Error("the connection broke"));
  for (const attempts of [1, 2]) {
    await expect(post(frame)).rejects.toMatchObject({ status: "unavailable", outcome });
    expect([asked.length, new Set(asked).size]).toEqual([attempts, attempts]);
  }
});

test("a client hears that its write has never left", async () => {
  const { post } = brokenEdge(Object.assign(new Error("refused"), { code: "ECONNREFUSED" }));
  const replies = decodeReplyBatch(new Uint8Array(await (await post(WRITE)).arrayBuffer()));
  expect(replies).toMatchObject([{ id: 1, failure: { status: "unavailable", outcome: "none" } }]);
});

/** A side of a socket: what a test says through it, and whether the edge has closed it. */
class FakeSocket implements SocketLike {
  readyState = 0;
  binaryType = "blob";
  closed: number | undefined;
  readonly #listeners = new Map<string, ((event: object) => void)[]>();

  accept(): void {}

  send(): void {}

  close(code = 1005): void {
    this.closed ??= code;
  }

  addEventListener(type: string, listener: (event: never) => void): void {
    const earlier = this.#listeners.get(type) ?? [];
    this.#listeners.set(type, [...earlier, listener as (event: object) => void]);
  }

  emit(type: "open" | "close" | "error" | "message", event: object = {}): void {
    for (const listener of this.#listeners.get(type) ?? []) listener(event);
  }
}

test.each(["close", "error"] as const)(
  "a peer that was too slow to take a link doesn't end it at the next one (%s)",
  async (event) => {
    vi.useFakeTimers();
    const client = new FakeSocket();
    vi.stubGlobal(
      "WebSocketPair",
      class {
        readonly 0 = new FakeSocket();
        readonly 1 = client;
      },
    );
    const peers: FakeSocket[] = [];
    const openSocket = (): FakeSocket => {
      const peer = new FakeSocket();
      peers.push(peer);
      return peer;
    };
    const config = configOver(PEERS, { openSocket });
    const answer = proxyLink({
      request: new Request("http://localhost/link", { headers: { upgrade: "websocket" } }),
      config,
      env: {},
      grant: EVERYTHING,
      upstream: new Upstream(config, EVERYTHING),
      params: new Params("http://localhost/link", []),
    });
    // The link is there; Node has no response to an upgrade.
    await expect(answer).rejects.toThrow(RangeError);
    client.emit("message", { data: Uint8Array.from(joinFrames([encodeCallFrame(hello)])).buffer });
    await vi.advanceTimersByTimeAsync(LIMITS.clientConnectMilliseconds);
    const [slow, next] = peers;
    next?.emit("open");
    await vi.advanceTimersByTimeAsync(0);
    slow?.emit(event, { code: 1006 });
    expect([slow?.closed, next?.closed, client.closed]).toEqual([1005, undefined, undefined]);
    next?.emit("close", { code: 1001 });
    expect(client.closed).toBe(1001);
  },
);
