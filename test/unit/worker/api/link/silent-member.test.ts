/** Calls by POST tell a silent member from a slow one with a probe. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import {
  decodeCallBatch,
  encodeCallFrame,
  encodeReplyFrame,
  joinFrames,
} from "../../../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../../../shared/wire/link.ts";
import type {
  LinkCallFrame,
  LinkReplyFrame,
  LinkRequest,
  LinkResponse,
} from "../../../../../shared/wire/link.ts";
import { proxyLink } from "../../../../../worker/api/link/link-proxy.ts";
import { EVERYTHING } from "../../../../../worker/auth/grant.ts";
import { Params } from "../../../../../worker/http/params.ts";
import { MemberCaller } from "../../../../../worker/upstream/members/member-caller.ts";
import { Upstream } from "../../../../../worker/upstream/upstream.ts";
import { putRequest } from "../../../../support/clients/object-post.ts";
import { configOver } from "../../../../support/peers/edge-config.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const PEERS = "http://127.0.0.1:1,http://127.0.0.1:2,http://127.0.0.1:3";
const RUN = { method: "run", name: "slow", args: new Uint8Array() } as const;
const IDENTITY = { client: utf8("client"), sequence: 1, floor: 1 };
const WELCOME = {
  kind: "welcome",
  version: LINK_VERSION,
  clusterId: 1n,
  server: "member",
  memberId: 1n,
  appliedIndex: 1,
} as const;
/** By default, the members end a call with this error, since only its arrival matters. */
const ENDED = {
  status: "notFound",
  message: "the call has ended",
  code: undefined,
  outcome: "none",
  retryable: false,
} as const;

/** Three members that take 8 seconds for a call. `called` has the port of each call's member. */
function slowMembers(isFirstSilent: boolean, response?: LinkResponse) {
  const called: string[] = [];
  const fetch = async (url: string, init: { readonly body?: unknown }): Promise<Response> => {
    const { port } = new URL(url);
    const calls = decodeCallBatch(init.body as Uint8Array).filter((frame) => frame.kind === "call");
    if (calls.length > 0) called.push(port);
    if (isFirstSilent && port === "1") return new Promise(() => undefined);
    if (calls.length > 0) await new Promise((resolve) => void setTimeout(resolve, 8000));
    const replies = calls.map(({ id }): LinkReplyFrame =>
      response ? { kind: "result", id, response } : { kind: "error", id, failure: ENDED },
    );
    return new Response(Uint8Array.from(joinFrames([WELCOME, ...replies].map(encodeReplyFrame))));
  };
  const config = configOver(PEERS, { fetch, now: () => Date.now() });
  /** Returns the HTTP status or the error's, and how many seconds that took. */
  const post = async (
    request: LinkRequest,
    timeoutMilliseconds: number,
    hasKey = request.method === "run",
  ) => {
    const identity = hasKey ? IDENTITY : undefined;
    const frames: LinkCallFrame[] = [
      { kind: "hello", version: LINK_VERSION, role: "client", token: "" },
      { kind: "call", id: 1, timeoutMilliseconds, requireLeader: true, request, identity },
    ];
    const sentAt = Date.now();
    const ended = proxyLink({
      request: new Request("http://localhost/link", {
        method: "POST",
        headers: { "content-type": "application/cbor" },
        body: Uint8Array.from(joinFrames(frames.map(encodeCallFrame))),
      }),
      config,
      env: {},
      grant: EVERYTHING,
      upstream: new Upstream(config, EVERYTHING),
      params: new Params("http://localhost/link", []),
    })
      .catch((error: unknown) => error as { readonly status: string })
      .then(({ status }) => [status, Math.round((Date.now() - sentAt) / 100) / 10]);
    await vi.advanceTimersByTimeAsync(timeoutMilliseconds);
    return ended;
  };
  return { config, called, post };
}

test.for([
  { member: "slow", ports: ["1"] },
  { member: "silent", ports: ["1", "2"] },
])("a client's function at a $member member goes to $ports", async ({ member, ports }) => {
  const { config, called } = slowMembers(member === "silent");
  const options = { timeoutMilliseconds: 20_000, identity: IDENTITY };
  const ended = new MemberCaller(config).call(RUN, options).catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(20_000);
  expect(await ended).toMatchObject({ message: ENDED.message });
  expect(called).toEqual(ports);
});

test.for([
  { name: "function", request: RUN, timeout: 20_000 },
  { name: "read", request: { method: "status" } as const, timeout: 60_000 },
  { name: "keyless write", request: putRequest("k", "v"), timeout: 10_000 },
])("a POSTed $name waits for a slow member", async ({ request, timeout }) => {
  const { called, post } = slowMembers(false);
  expect(await post(request, timeout)).toEqual([200, 8]);
  expect(called).toEqual(["1"]);
});

test.for([
  { name: "function", request: RUN, timeout: 10_000, seconds: 5.6 },
  { name: "read", request: { method: "status" } as const, timeout: 60_000, seconds: 1.2 },
])("a POSTed $name leaves a silent member after $seconds s", async (each) => {
  const { config, post } = slowMembers(true);
  expect(await post(each.request, each.timeout)).toEqual(["deadlineExceeded", each.seconds]);
  expect(config.members.current.name).toContain(":2");
});

test("a POSTed write without an idempotency key is not sent to a silent member", async () => {
  const { called, post } = slowMembers(true);
  expect(await post(putRequest("k", "v"), 20_000)).toEqual([200, 9.7]);
  expect(called).toEqual(["2"]);
});

test.for([
  { was: "calm", is: "silent", ended: ["deadlineExceeded", 1.7] },
  { was: "calm", is: "slow", ended: ["deadlineExceeded", 1.7] },
  { was: "busy", is: "slow", ended: [200, 8] },
  { was: "busy", is: "silent", ended: ["deadlineExceeded", 2.5] },
])(
  "a POSTed write at a member that was $was and is $is ends as $ended",
  async ({ was, is, ended }) => {
    const { config, post } = slowMembers(is === "silent");
    if (was === "busy") config.health.of(config.members.current).queued();
    expect(await post(putRequest("k", "v"), 10_000, true)).toEqual(ended);
  },
);

test("if all members are slow, the retry of a POSTed write waits at the second", async () => {
  const { called, post } = slowMembers(false);
  await post(putRequest("k", "v"), 10_000, true);
  expect(await post(putRequest("k", "v"), 10_000, true)).toEqual([200, 8]);
  expect(called).toEqual(["1", "2"]);
});

test.for([
  { last: "half a second", timesOutAt: 8500, port: ":1" },
  { last: "three seconds", timesOutAt: 11_000, port: ":2" },
])(
  "if a relayed write times out $last after a queued one succeeded, the next goes to $port",
  async ({ timesOutAt, port }) => {
    const header = { clusterId: 1n, memberId: 1n, revision: 2, raftTerm: 1 };
    const { config } = slowMembers(false, { method: "put", header, previous: undefined });
    const put = (timeoutMilliseconds: number) =>
      new MemberCaller(config)
        .attempt(putRequest("k", "v"), { timeoutMilliseconds, requireLeader: true })
        .catch((error: unknown) => error);
    const served = put(9000);
    await vi.advanceTimersByTimeAsync(timesOutAt - 3000);
    const late = put(3000);
    await vi.advanceTimersByTimeAsync(3000);
    expect([await served, await late]).toMatchObject([
      { method: "put" },
      { status: "deadlineExceeded" },
    ]);
    expect(config.members.current.name).toContain(port);
  },
);
