/**
 * `MemberClient` with several endpoints, some of which hang, are learners, or limit their streams.
 *
 * @module-tag slow
 */
import { once } from "node:events";
import type { ServerHttp2Stream } from "node:http2";
import { connect, createServer } from "node:net";
import type { AddressInfo, Socket } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { parseEndpoint } from "../../../../../node-runner/network/client/endpoint.ts";
import type { Endpoint } from "../../../../../node-runner/network/client/endpoint.ts";
import { MemberClient } from "../../../../../node-runner/network/client/member-client.ts";
import type { MemberOptions } from "../../../../../node-runner/network/client/member-client.ts";
import {
  METHODS,
  RANGE_REPLY,
  WATCH,
  WATCH_REPLY,
} from "../../../../../node-runner/network/client/messages.ts";
import {
  decodeMessage,
  encodeMessage,
} from "../../../../../node-runner/network/client/protobuf.ts";
import { watchOf } from "../../../../../node-runner/network/client/store-of.ts";
import { errorText, STATUS } from "../../../../../shared/api/errors.ts";
import { ScriptedMember, answer, refuse, say } from "../../../../support/peers/scripted-member.ts";

const key = Buffer.from("a");
const credentials = { name: "ann", password: "p" };

function clientOf(members: readonly { address: string }[], more: Partial<MemberOptions> = {}) {
  const endpoints = members.map(({ address }) => parseEndpoint(address, false) as Endpoint);
  const times = { dialMilliseconds: 60_000, callMilliseconds: 60_000 };
  const client = new MemberClient({ endpoints, tls: {}, ...times, ...more });
  return Object.assign(client, { [Symbol.dispose]: () => client.close() });
}

const counting = (count: bigint): Promise<ScriptedMember> =>
  ScriptedMember.start((_path, stream) => answer(stream, encodeMessage(RANGE_REPLY, { count })));

/** A proxy that acts like a stopped process after `hang()`: it accepts connections and says nothing. */
async function hangable(member: ScriptedMember) {
  const pairs: (readonly [Socket, Socket])[] = [];
  let isHung = false;
  const server = createServer((socket) => {
    socket.on("error", () => undefined).resume();
    if (isHung) return;
    const upstream = connect(Number(member.address.split(":")[1]), "127.0.0.1");
    upstream.on("error", () => undefined);
    socket.pipe(upstream).pipe(socket);
    socket.on("close", () => upstream.destroy());
    pairs.push([socket, upstream]);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const hang = (): void => {
    isHung = true;
    for (const [socket, upstream] of pairs) {
      socket.unpipe().resume();
      upstream.unpipe().destroy();
    }
  };
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, hang };
}

test("a write goes to the next endpoint if the first one hangs from the start", async () => {
  await using first = await counting(1n);
  await using second = await counting(2n);
  const proxy = await hangable(first);
  proxy.hang();
  using client = clientOf([proxy, second]);
  await client.call("put", { key });
  expect([first.calls, second.calls]).toEqual([0, 1]);
});

test("when a member hangs later, a read moves on, and a write is never sent twice", async () => {
  await using first = await counting(1n);
  await using second = await counting(2n);
  const proxy = await hangable(first);
  using client = clientOf([proxy, second], { callMilliseconds: 4000 });
  expect(await client.call("range", { key })).toMatchObject({ count: 1n });
  proxy.hang();
  const write = expect(client.call("put", { key })).rejects.toMatchObject({ outcome: "unknown" });
  expect(await client.call("range", { key })).toMatchObject({ count: 2n });
  await write;
  expect(second.calls).toBe(1);
});

test("a watch on a member that hangs resumes elsewhere, with the whole revision that was cut", async () => {
  const event = (name: string, mod_revision: bigint) => ({
    kv: { key: Buffer.from(name), mod_revision },
  });
  const send = (stream: ServerHttp2Stream, events: ReturnType<typeof event>[], fragment = false) =>
    say(stream, encodeMessage(WATCH_REPLY, { events, fragment }));
  await using first = await ScriptedMember.start((_path, stream) => {
    send(stream, [event("a", 5n)]);
    send(stream, [event("b", 6n)], true);
  });
  let resumedAt: bigint | undefined;
  await using second = await ScriptedMember.start((_path, stream) => {
    stream.once("data", (frame: Buffer) => {
      resumedAt = decodeMessage(WATCH, frame.subarray(5)).create_request?.start_revision;
      say(stream, encodeMessage(WATCH_REPLY, { created: true }));
      send(stream, [event("b", 6n)], true);
      send(stream, [event("c", 6n)]);
    });
  });
  const proxy = await hangable(first);
  const keepalive = { intervalMilliseconds: 250, timeoutMilliseconds: 1000 };
  using client = clientOf([proxy, second], { keepalive });
  const replies: string[] = [];
  for await (const { events } of watchOf(await client.transport(), {
    key,
    range_end: Buffer.of(),
  })) {
    replies.push(events.map(({ kv }) => String(kv?.key)).join(""));
    if (replies.length === 2) break;
    proxy.hang();
  }
  expect([replies, resumedAt]).toEqual([["a", "bc"], 6n]);
});

test("a learner in first place is skipped, for the sign-in and for writes", async () => {
  await using learner = await ScriptedMember.start((_path, stream) =>
    refuse(stream, STATUS.failedPrecondition, errorText("notSupportedForLearner")),
  );
  await using voter = await counting(2n);
  for (const more of [{}, { credentials }]) {
    using client = clientOf([learner, voter], more);
    await client.call("put", { key });
  }
  expect([learner.calls, voter.calls]).toEqual([2, 3]);
  using alone = clientOf([learner]);
  await expect(alone.call("put", { key })).rejects.toThrow("not supported for learner");
});

test.each(["authOldRevision", "invalidAuthToken"] as const)(
  "concurrent writes share one new sign-in each time a token is refused with %s",
  async (code) => {
    let signIns = 0;
    await using member = await ScriptedMember.start((path, stream, { token }) => {
      if (path.endsWith("Authenticate")) {
        signIns += 1;
        answer(stream, encodeMessage(METHODS.authenticate.reply, { token: `t${signIns}` }));
      } else if (token === "t3") answer(stream, new Uint8Array());
      else refuse(stream, STATUS.invalidArgument, errorText(code));
    });
    using client = clientOf([member], { credentials });
    await Promise.all([1, 2, 3].map(() => client.call("put", { key })));
    expect(signIns).toBe(3);
  },
);

test("the server's limit of concurrent streams is kept, and a watch doesn't starve calls", async () => {
  await using member = await ScriptedMember.start(
    (path, stream) => {
      if (path.endsWith("Watch")) say(stream, encodeMessage(WATCH_REPLY, { created: true }));
      else answer(stream, new Uint8Array());
    },
    { maxConcurrentStreams: 1 },
  );
  using client = clientOf([member]);
  await client.watch({ key })[Symbol.asyncIterator]().next();
  await Promise.all([1, 2, 3].map(() => client.call("put", { key })));
  expect(member.calls).toBe(4);
});
