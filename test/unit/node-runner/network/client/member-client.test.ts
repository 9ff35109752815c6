/**
 * `MemberClient` against scripted members that shut down, forget tokens, hang or are learners.
 *
 * @module-tag slow
 */
import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { connect, createServer, type AddressInfo, type Server } from "node:net";
import { createServer as createTlsServer } from "node:tls";
import { expect, test, vi } from "vitest";
import {
  parseEndpoint,
  type Endpoint,
} from "../../../../../node-runner/network/client/endpoint.ts";
import { MemberClient } from "../../../../../node-runner/network/client/member-client.ts";
import type { MemberOptions } from "../../../../../node-runner/network/client/member-client.ts";
import {
  LEASE_REPLY,
  METHODS,
  RANGE_REPLY,
  WATCH_REPLY,
} from "../../../../../node-runner/network/client/messages.ts";
import { encodeMessage } from "../../../../../node-runner/network/client/protobuf.ts";
import { storeOf, watchOf } from "../../../../../node-runner/network/client/store-of.ts";
import { runCommand } from "../../../../../node-runner/cli/commands.ts";
import { errorText } from "../../../../../shared/api/errors.ts";
import { CERTIFICATE, KEY } from "../http2/certificate.ts";
import { ScriptedMember, answer, refuse, say } from "../../../../support/peers/scripted-member.ts";

const UNAVAILABLE = 14;
const key = Buffer.from("a");

function clientOf({ address }: ScriptedMember, more: Partial<MemberOptions> = {}): MemberClient {
  const endpoint = parseEndpoint(address, false);
  if ("problem" in endpoint) throw new Error(endpoint.problem);
  const times = { dialMilliseconds: 2000, callMilliseconds: 2000 };
  return new MemberClient({ endpoints: [endpoint], tls: {}, ...times, ...more });
}

test("closing the client cancels requests in flight, without a reconnect", async () => {
  await using member = await ScriptedMember.start(() => undefined);
  const client = clientOf(member);
  const read = expect(client.call("range", { key })).rejects.toMatchObject({ status: "canceled" });
  await expect.poll(() => member.calls).toBe(1);
  client.close();
  await read;
  expect(member.connections).toBe(1);
});

test.for([
  [1, "unknown"],
  [2, "unknown"],
  [13, "unknown"],
  [3, "none"],
] as const)("a write that ends with gRPC status %i has the outcome %s", async ([code, outcome]) => {
  await using member = await ScriptedMember.start((_path, stream) => refuse(stream, code, "ended"));
  const client = clientOf(member);
  await expect(client.call("put", { key })).rejects.toMatchObject({ outcome });
  await expect(client.call("range", { key })).rejects.toMatchObject({ outcome: "none" });
  client.close();
  expect(member.calls).toBe(2);
});

test("a write whose outcome an outage leaves unknown keeps its error's code", async () => {
  await using member = await ScriptedMember.start((_path, stream) =>
    refuse(stream, UNAVAILABLE, errorText("timeoutDueToLeaderFail")),
  );
  const client = clientOf(member);
  const failure = { code: "timeoutDueToLeaderFail", outcome: "unknown" };
  await expect(client.call("put", { key })).rejects.toMatchObject(failure);
  client.close();
  expect(member.calls).toBe(1);
});

test("a port alone means localhost, as in etcdctl", () => {
  const place = { host: "localhost", port: 2379 };
  expect(parseEndpoint(":2379", false)).toMatchObject({ name: ":2379", place });
  expect(parseEndpoint("https://:2379", false)).toMatchObject({ isSecure: true, place });
});

test("a silent endpoint leaves time for the next one", async () => {
  await using member = await ScriptedMember.start((_path, stream) =>
    answer(stream, encodeMessage(RANGE_REPLY, { count: 7n })),
  );
  const [host = "", port] = member.address.split(":");
  // The first never responds to the TLS handshake, and the second takes some milliseconds.
  const silent = createServer();
  const secure = createTlsServer({ cert: CERTIFICATE, key: KEY, ALPNProtocols: ["h2"] }, (socket) =>
    socket.pipe(connect(Number(port), host)).pipe(socket),
  );
  const endpoints: Endpoint[] = [];
  for (const server of [silent, secure]) {
    await once(server.listen(0, host), "listening");
    const name = `https://${host}:${(server.address() as AddressInfo).port}`;
    endpoints.push(parseEndpoint(name, true) as Endpoint);
  }
  const tls = { ca: CERTIFICATE };
  const client = clientOf(member, { endpoints, tls, dialMilliseconds: 2000 });
  expect(await client.call("range", { key })).toMatchObject({ count: 7n });
  client.close();
  for (const server of [silent, secure]) server.close();
});

test.each([
  ["http", { key: KEY, cert: CERTIFICATE }, {}, "begin its address with https://"],
  ["https", undefined, {}, "begin its address with http://"],
  ["https", { key: KEY, cert: CERTIFICATE }, {}, "--cacert"],
  [
    "https",
    { key: KEY, cert: CERTIFICATE, requestCert: true },
    { ca: CERTIFICATE },
    "--cert and --key",
  ],
])(
  "a call by %s to a port that wants something else says what to give",
  async (scheme, own, tls, text) => {
    const port: Server = own === undefined ? createHttpServer() : createTlsServer(own);
    await new Promise<void>((resolve) => port.listen(0, "127.0.0.1", resolve));
    const address = `${scheme}://127.0.0.1:${(port.address() as AddressInfo).port}`;
    const endpoint = parseEndpoint(address, false);
    if ("problem" in endpoint) throw new Error(endpoint.problem);
    const client = new MemberClient({
      endpoints: [endpoint],
      tls,
      dialMilliseconds: 1000,
      callMilliseconds: 20_000,
    });
    await expect(client.call("range", { key })).rejects.toThrow(text);
    client.close();
    port.close();
  },
);

test("a member that shuts down gets no new requests, and finishes those in flight", async () => {
  let goOn = (): void => undefined;
  await using member = await ScriptedMember.start((path, stream) => {
    if (!path.endsWith("Watch")) return answer(stream, encodeMessage(RANGE_REPLY, { count: 7n }));
    goOn = () => say(stream, encodeMessage(WATCH_REPLY, { events: [{ type: 1 }] }));
    stream.session?.goaway(0, stream.id);
    setImmediate(() => say(stream, encodeMessage(WATCH_REPLY, { created: true })));
  });
  const client = clientOf(member);
  const replies = client.watch({ key })[Symbol.asyncIterator]();
  expect((await replies.next()).value).toMatchObject({ created: true });
  expect(await client.call("range", { key })).toMatchObject({ count: 7n });
  expect(member.connections).toBe(2);
  goOn();
  expect((await replies.next()).value).toMatchObject({ events: [{ type: 1 }] });
  await replies.return?.();
  client.close();
});

test("a watch signs in again when its member has forgotten the token", async () => {
  let signIns = 0;
  await using member = await ScriptedMember.start((path, stream, { token }) => {
    if (path.endsWith("Authenticate")) {
      signIns += 1;
      return answer(stream, encodeMessage(METHODS.authenticate.reply, { token: `t${signIns}` }));
    }
    const reason = `rpc error: code = Unauthenticated desc = ${errorText("invalidAuthToken")}`;
    const refusal = { created: true, canceled: true, cancel_reason: reason };
    say(
      stream,
      encodeMessage(WATCH_REPLY, token === "t1" ? refusal : { events: [{ type: 1, kv: { key } }] }),
    );
  });
  const client = clientOf(member, { credentials: { name: "ann", password: "p" } });
  for await (const reply of watchOf(await client.transport(), { key, range_end: Buffer.of() })) {
    expect(reply).toMatchObject({ canceled: false, events: [{ type: 1 }] });
    break;
  }
  expect(signIns).toBe(2);
  client.close();
});

test("a membership change that is refused as unhealthy has a known outcome", async () => {
  await using member = await ScriptedMember.start((_path, stream) =>
    refuse(stream, UNAVAILABLE, errorText("unhealthy")),
  );
  let told = "";
  const output = { out: () => undefined, err: (text: string) => void (told += text) };
  const flags = [`--endpoints=${member.address}`, "--peer-urls=http://h:1"];
  expect(await runCommand(["member", "add", "b", ...flags], output)).toBe(1);
  expect(told).toMatch(/^Error: etcdserver: unhealthy cluster\nA member counts once .* 5 s/);
  expect(told).not.toContain("may have been made");
});

test("member change uses the JSON route of a member that lacks the gRPC method", async () => {
  const posted: string[] = [];
  await using member = await ScriptedMember.start((_path, stream) =>
    refuse(stream, 12, "unknown service"),
  );
  const routes = createHttpServer((request, response) => {
    request.on("data", (body: Buffer) => posted.push(`${request.url} ${body.toString()}`));
    request.on("end", () => response.end(JSON.stringify({ members: [{ ID: "255", name: "a" }] })));
  });
  // A member serves gRPC and HTTP/1.1 on one port.
  const server = createServer((socket) =>
    socket.once("data", (first: Buffer) => {
      socket.pause().unshift(first);
      socket.on("error", () => undefined);
      if (first.includes("HTTP/1.1")) routes.emit("connection", socket);
      else socket.pipe(connect(Number(member.address.split(":")[1]), "127.0.0.1")).pipe(socket);
      socket.resume();
    }),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  let said = "";
  const output = { out: (text: string) => (said += text), err: (text: string) => (said += text) };
  const at = `--endpoints=127.0.0.1:${(server.address() as AddressInfo).port}`;
  await runCommand(["member", "change", "--remove=10", at], output);
  server.close();
  expect(said).toBe("ff, a, , voter\n");
  expect(posted).toEqual(['/quorate/members {"add":[],"promote":[],"remove":["16"]}']);
});

test("a user who is named while authentication is off is served without a token", async () => {
  await using member = await ScriptedMember.start((path, stream, { token }) => {
    if (path.endsWith("Authenticate")) return refuse(stream, 9, errorText("authNotEnabled"));
    answer(stream, encodeMessage(RANGE_REPLY, { count: token === undefined ? 7n : 0n }));
  });
  const client = clientOf(member, { credentials: { name: "ann", password: "p" } });
  expect(await client.call("range", { key })).toMatchObject({ count: 7n });
  client.close();
});

test("a session is lost when its TTL is over, even with a renewal in flight", async () => {
  await using member = await ScriptedMember.start((path, stream) => {
    if (path.endsWith("LeaseGrant"))
      answer(stream, encodeMessage(LEASE_REPLY, { ID: 5n, TTL: 1n }));
  });
  const client = clientOf(member, { callMilliseconds: 600_000 });
  const { signal: lost } = await (await storeOf(client)).lease(1);
  await expect.poll(() => lost.aborted, { timeout: 20_000 }).toBe(true);
  client.close();
});

test("a session's TTL counts from before the grant was sent", async () => {
  let now = 0;
  const clock = vi.spyOn(performance, "now").mockImplementation(() => now);
  await using member = await ScriptedMember.start((_path, stream) => {
    now += 601_000;
    answer(stream, encodeMessage(LEASE_REPLY, { ID: 5n, TTL: 600n }));
  });
  const client = clientOf(member, { callMilliseconds: 3_600_000 });
  const { signal: lost } = await (await storeOf(client)).lease(600);
  clock.mockRestore();
  await expect.poll(() => lost.aborted).toBe(true);
  client.close();
});

test("a lease of months isn't renewed at once, although no timer can wait that long", async () => {
  await using member = await ScriptedMember.start((path, stream) =>
    answer(
      stream,
      path.endsWith("Range")
        ? Buffer.of()
        : encodeMessage(LEASE_REPLY, { ID: 5n, TTL: 9_000_000_000n }),
    ),
  );
  const client = clientOf(member);
  const store = await storeOf(client);
  await store.lease(9_000_000_000);
  for (let read = 0; read < 10; read += 1) await store.get(key);
  expect(member.calls).toBe(11);
  store.close();
  client.close();
});

test("lease keep-alive ends at once when a later renewal is denied", async () => {
  await using member = await ScriptedMember.start((_path, stream) => {
    if (member.calls > 1) refuse(stream, 7, errorText("permissionDenied"));
    else answer(stream, encodeMessage(LEASE_REPLY, { ID: 5n, TTL: 3n }));
  });
  let told = "";
  const output = { out: () => undefined, err: (text: string) => void (told += text) };
  const code = await runCommand(
    ["lease", "keep-alive", "5", `--endpoints=${member.address}`],
    output,
  );
  expect([code, told, member.calls]).toEqual([1, "Error: etcdserver: permission denied\n", 2]);
});

test("lease keep-alive continues after an outage that is shorter than the lease", async () => {
  const timeout = 1500;
  let outageEnd: number | undefined;
  await using member = await ScriptedMember.start((_path, stream) => {
    // The outage outlasts one call and its retries.
    if (member.calls > 1) outageEnd ??= performance.now() + timeout + 300;
    if (performance.now() < (outageEnd ?? 0)) {
      return refuse(stream, UNAVAILABLE, errorText("noLeader"));
    }
    const TTL = member.calls === 1 ? 9n : 0n;
    answer(stream, encodeMessage(LEASE_REPLY, { ID: 5n, TTL }));
  });
  const flags = [`--endpoints=${member.address}`, `--command-timeout=${timeout}ms`];
  let said = "";
  const output = { out: (text: string) => (said += text), err: (text: string) => (said += text) };
  const code = await runCommand(["lease", "keep-alive", "5", ...flags], output);
  expect([code, said]).toEqual([
    0,
    "lease 0000000000000005 keepalived with TTL(9)\nlease 0000000000000005 expired or revoked.\n",
  ]);
  expect(member.calls).toBeGreaterThan(2);
});
