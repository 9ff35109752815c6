/** When a socket's reads go to its voter as calls, and when they stay on the socket. */
import { setImmediate as settle } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { RpcError, rpcError } from "../../../../../shared/api/errors.ts";
import { deferred, type Deferred } from "../../../../../shared/base/deferred.ts";
import { timer } from "../../../../../shared/base/time/timers.ts";
import { LINK_VERSION, type LinkCallFrame } from "../../../../../shared/wire/link.ts";
import {
  CROWD_SOCKETS,
  CROWD_WINDOW_MILLISECONDS,
  ReadCrowd,
} from "../../../../../worker/api/link/read-crowd.ts";
import {
  BATCHES_MAX,
  FAILURES_MAX,
  SILENCE_MILLISECONDS,
  VoterReads,
} from "../../../../../worker/api/link/voter-reads.ts";
import {
  MemberCaller,
  type ReadReplies,
} from "../../../../../worker/upstream/members/member-caller.ts";
import { putRequest } from "../../../../support/clients/object-post.ts";
import { configOver } from "../../../../support/peers/edge-config.ts";
import { rangeOp } from "../../../peer/driven-cluster.ts";

const WELCOME = {
  kind: "welcome",
  version: LINK_VERSION,
  clusterId: 7n,
  server: "member",
  memberId: 1n,
  appliedIndex: 1,
  respondsToPings: true,
} as const;
const CALL = { kind: "call", id: 1, timeoutMilliseconds: 0, requireLeader: true } as const;
const READ: LinkCallFrame = {
  ...CALL,
  request: { method: "range", op: rangeOp("k", ""), serializable: false },
};
const PUT: LinkCallFrame = { ...CALL, request: putRequest("k", "v") };
const REPLY = { welcome: WELCOME, responses: [{ method: "range" }] } as unknown as ReadReplies;

/** `log` has what was sent, in order. `calls` are settled by the test. */
function start(server: "member" | "intermediary" = "member") {
  const clock = { now: 0 };
  const log: string[] = [];
  const calls: Deferred<ReadReplies>[] = [];
  const config = configOver("http://127.0.0.1:9", { now: () => clock.now });
  const caller = new MemberCaller(config);
  vi.spyOn(caller, "sendReads").mockImplementation(() => {
    const call = deferred<ReadReplies>();
    calls.push(call);
    log.push("call");
    return call.promise;
  });
  const socket = {
    member: config.members.current,
    send: (frames: readonly LinkCallFrame[]) =>
      log.push(`socket: ${frames.map(({ kind }) => kind).join()}`),
    ping: () => log.push("ping"),
  };
  const crowd = new ReadCrowd();
  const reads = new VoterReads(caller, crowd, socket, timer, (frames) => {
    log.push(frames.map(() => "reply").join());
  });
  reads.heard({ ...WELCOME, server });
  return { reads, log, calls, clock, crowd };
}

test("reads stay on the socket beside a write, at a regional relay, and beyond the limit", () => {
  const { reads, log } = start();
  reads.send([READ, PUT]);
  for (let count = 0; count <= BATCHES_MAX; count += 1) reads.send([READ]);
  expect(log).toEqual([
    "socket: call,call",
    ...Array<string>(BATCHES_MAX).fill("call"),
    "socket: call",
  ]);
  const atRelay = start("intermediary");
  atRelay.reads.send([READ]);
  expect(atRelay.log).toEqual(["socket: call"]);
});

test("reads stay on the socket while a crowd of sockets reads, and one fast socket is no crowd", () => {
  const { reads, log, crowd, clock } = start();
  const fast = {};
  for (let count = 0; count < 10 * CROWD_SOCKETS; count += 1) crowd.noteRead(fast, clock.now);
  reads.send([READ]);
  for (let count = 0; count < CROWD_SOCKETS; count += 1) crowd.noteRead({}, clock.now);
  for (let window = 0; window < 3; window += 1) {
    reads.send([READ]);
    clock.now += CROWD_WINDOW_MILLISECONDS;
  }
  expect(log).toEqual(["call", "socket: call", "socket: call", "call"]);
});

test("a crowd lasts until it has halved, and is over after a pause without any read", () => {
  const { reads, crowd, clock } = start();
  const isCrowdAfter = (sockets: number) => {
    for (let count = 0; count < sockets; count += 1) crowd.noteRead({}, clock.now);
    clock.now += CROWD_WINDOW_MILLISECONDS;
    return reads.isInCrowd;
  };
  const shares = [0.8, 1.1, 0.8, 0.6, 0.5, 0.8, 1.1];
  const found = shares.map((share) => isCrowdAfter(share * CROWD_SOCKETS));
  expect(found).toEqual([false, true, true, true, false, false, true]);
  clock.now += 10 * CROWD_WINDOW_MILLISECONDS;
  expect(reads.isInCrowd).toBe(false);
});

test("a progress request waits for the reads before it, and a write doesn't", async () => {
  const { reads, log, calls } = start();
  reads.send([READ]);
  reads.send([{ kind: "watchProgress", stream: 1 }, PUT]);
  await settle();
  calls[0]?.resolve(REPLY);
  await settle();
  expect(log).toEqual(["call", "socket: call", "reply", "socket: watchProgress"]);
});

test("a batch takes one call and one message, and only its failed reads go to the socket", async () => {
  const { reads, log, calls } = start();
  reads.send([READ, READ, READ]);
  const [response] = REPLY.responses;
  calls[0]?.resolve({ ...REPLY, responses: [response, undefined, response] });
  await settle();
  expect(log).toEqual(["call", "reply,reply", "socket: call"]);
});

test("the response of another cluster never reaches the client", async () => {
  const { reads, log, calls } = start();
  reads.send([READ]);
  calls[0]?.resolve({ ...REPLY, welcome: { ...WELCOME, clusterId: 8n } });
  await settle();
  expect(log).toEqual(["call", "socket: call"]);
});

test.for([
  { error: new RpcError("unavailable", "Network connection lost"), tried: FAILURES_MAX },
  { error: rpcError("noLeader"), tried: 10 },
])(
  "failed reads go to the socket, after $tried calls for $error.message",
  async ({ error, tried }) => {
    const { reads, log, calls } = start();
    for (let count = 0; count < 10; count += 1) {
      reads.send([READ]);
      calls[count]?.reject(error);
      await settle();
    }
    expect(calls).toHaveLength(tried);
    expect(log.filter((each) => each === "socket: call")).toHaveLength(10);
  },
);

test("calls don't hide a socket that has stopped responding", () => {
  const { reads, log, clock } = start();
  clock.now += SILENCE_MILLISECONDS;
  reads.send([READ]);
  clock.now += SILENCE_MILLISECONDS;
  reads.send([READ]);
  expect([reads.heardPong(), reads.heardPong()]).toEqual(["edge", "client"]);
  reads.send([READ]);
  expect(log).toEqual(["ping", "call", "socket: call", "call"]);
});

test("a live function's first run holds up neither another nor a progress request", () => {
  const { reads, log } = start();
  const runAt = (liveAt: number): LinkCallFrame => ({
    ...CALL,
    request: { method: "run", name: "board", args: new Uint8Array(), liveAt },
  });
  reads.send([runAt(0), runAt(0)]);
  reads.send([{ kind: "watchProgress", stream: 1 }]);
  reads.send([runAt(7)]);
  expect(log).toEqual(["socket: call,call", "socket: watchProgress", "call"]);
});
