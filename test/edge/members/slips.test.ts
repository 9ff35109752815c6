/**
 * An operator's slips, at one listed member and at all, through each entry point. Each gives the right
 * result, or names the setting. The members are real, and each listed URL is a switch in front of one.
 */
import { execFile } from "node:child_process";
import { createServer } from "node:http";
import { createConnection, createServer as createTcpServer, type Socket } from "node:net";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import type { Command } from "../../../node-runner/cli/command.ts";
import { proxyConfigOf } from "../../../node-runner/cli/commands/app/grpc-proxy.ts";
import { readArguments } from "../../../node-runner/cli/input/arguments.ts";
import { startQuorate } from "../../../node-runner/index.ts";
import { startGrpcProxy } from "../../../node-runner/proxy/grpc/grpc-proxy.ts";
import { serveProxy } from "../../../node-runner/proxy/index.ts";
import { Logger } from "../../../node-runner/system/logging/logger.ts";
import { KV } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { textOf, utf8 } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { connect, type Store } from "../../../shared/sdk/client/index.ts";
import { VOTE_MILLISECONDS } from "../../../shared/transport/census-tuning.ts";
import { openStore } from "../../../worker/api/binding/open-store.ts";
import { signToken } from "../../../worker/auth/sign-token.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { commandNamed } from "../../support/command-named.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { FakePeer } from "../fake-peer.ts";
import { MAIN } from "../../support/processes/cluster.ts";

const SECRET = "the-secret-of-these-slips-0123456789";
const PATIENT = { timeout: 60_000 };
const PLACES = ["a", "b", "c", "stray", "otherSecret", "users"] as const;
const urlAt = (port: number | undefined): string => `http://127.0.0.1:${port}`;

const ports: Record<string, number | undefined> = {};
const running: { stop(): Promise<unknown> }[] = [];
const directory = makeTempDir("slips");
const warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
let ours: Store<string>;
let stray: Store<string>;

async function startMember(name: string, fellows: string[], secret = SECRET): Promise<void> {
  const peerUrl = (each: string): string => urlAt(ports[`${each} peer`]);
  const tls = name === "stray" ? `,https://127.0.0.1:${ports["selfSigned"]}` : "";
  const flags = [
    `--name=${name}`,
    `--data-dir=${directory}/${name}`,
    `--listen-client-urls=${urlAt(ports[name])}${tls}`,
    `--advertise-client-urls=${urlAt(ports[name])}`,
    `--listen-peer-urls=${peerUrl(name)}`,
    `--initial-advertise-peer-urls=${peerUrl(name)}`,
    `--initial-cluster=${fellows.map((each) => `${each}=${peerUrl(each)}`).join()}`,
    `--auto-tls=${tls !== ""}`,
    "--require-secret",
  ];
  const options = { environment: { QUORATE_SECRET: secret }, log: () => undefined };
  running.push(await startQuorate(flags, options));
}

beforeAll(async () => {
  const names = [...PLACES, ...PLACES.map((name) => `${name} peer`), "selfSigned", "down"];
  const free = await freePorts(names.length);
  for (const name of names) ports[name] = free.pop();
  const proxy = await FakePeer.start(createServer((_, response) => response.writeHead(404).end()));
  running.push(proxy);
  ports["notFound"] = Number(new URL(proxy.url).port);
  await Promise.all([
    ...["a", "b", "c"].map((name, _, all) => startMember(name, all)),
    startMember("stray", ["stray"]),
    startMember("otherSecret", ["otherSecret"], `another-${SECRET}`),
  ]);
  const how = { token: SECRET, timeoutMilliseconds: PATIENT.timeout };
  ours = connect({ ...how, endpoints: urlAt(ports["b"]) });
  stray = connect({ ...how, endpoints: urlAt(ports["stray"]) });
  await Promise.all([ours.put("plan", "paid"), stray.put("plan", "free")]);
});

afterAll(async () => {
  ours.close();
  stray.close();
  await Promise.all(running.map((each) => each.stop()));
  removeTempDir(directory);
  warn.mockRestore();
});

/** A new edge, whose listed URLs lead to `places`. A place with "https " is listed with that scheme. */
async function deploy(places: string[], variables: Record<string, string> = {}, status = 503) {
  const sockets: Socket[] = [];
  const urls: string[] = [];
  for (const [position, place] of places.entries()) {
    const server = createTcpServer({ noDelay: true }, (socket) => {
      const port = ports[places[position]?.replace("https ", "") ?? ""] ?? 0;
      const onward = createConnection({ port, host: "127.0.0.1", noDelay: true });
      onward.on("error", () => socket.destroy());
      socket.on("close", () => onward.destroy());
      sockets.push(socket);
      // The first member is the nearest.
      setTimeout(() => socket.pipe(onward).pipe(socket), position === 0 ? 0 : 20);
    });
    const front = await FakePeer.start(server);
    onTestFinished(() => front.stop());
    urls.push(place.startsWith("https ") ? front.url.replace("http", "https") : front.url);
  }
  const env = {
    QUORATE_PEERS: urls.join(),
    QUORATE_SECRET: SECRET,
    QUORATE_TIMEOUT_MS: `${PATIENT.timeout}`,
    ...variables,
  };
  const edge = await serveProxy(env, { port: 0 });
  onTestFinished(() => edge.stop());
  const url = urlAt(edge.port);
  return {
    env,
    url,
    urls,
    /** Where new connections lead. */
    places,
    how: { token: SECRET, timeoutMilliseconds: Number(env.QUORATE_TIMEOUT_MS) },
    async send(method: string, path: string, body: string | null = null): Promise<string> {
      const headers = { authorization: `Bearer ${SECRET}` };
      const response = await fetch(url + path, { method, headers, body });
      const text = await response.text();
      if (response.ok) return text;
      throw new Error(response.status === status ? text : `HTTP ${response.status}`);
    },
    /** Lets the first URLs lead elsewhere. */
    async rewire(...next: string[]): Promise<void> {
      places.splice(0, next.length, ...next);
      for (const socket of sockets) socket.destroy();
      // A write on a connection whose end the edge hasn't noticed would have an unknown outcome.
      await ours.get("plan");
    },
  };
}

type Deployment = Awaited<ReturnType<typeof deploy>>;
/** Writes the key, and returns the value of "plan". */
type Use = (deployment: Deployment, key: string) => Promise<string | undefined>;

function through(open: (deployment: Deployment) => Store<string>): Use {
  return async (deployment, key) => {
    await using store = open(deployment);
    await store.put(key, "");
    return (await store.get("plan"))?.value;
  };
}

/** The watch is the edge's first call, and replays the put of "plan". */
const byWatch: Use = async ({ url, how }, key) => {
  await using store = connect({ ...how, edge: url });
  const headers = { authorization: `Bearer ${SECRET}` };
  const response = await fetch(`${url}/watch?key=plan&revision=1`, { headers });
  if (!response.ok) throw new Error(await response.text());
  await store.put(key, "");
  let events = "";
  for await (const chunk of response.body ?? []) {
    events += textOf(chunk);
    const value = /"value":"(.*?)"/.exec(events)?.[1];
    if (value !== undefined) return value;
  }
  throw new Error(events);
};

const byGrpcProxy: Use = async ({ url, how }, key) => {
  const [port] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const command = commandNamed("grpc-proxy") as Command;
  const flags = [
    `--edge=${url}`,
    `--token=${SECRET}`,
    `--listen-addr=${address}`,
    `--command-timeout=${how.timeoutMilliseconds}ms`,
  ];
  const warnings: string[] = [];
  const logger = new Logger("warn", (line) => void warnings.push(line));
  const config = proxyConfigOf(readArguments(command, command.flags, flags, {}), {}, logger);
  const proxy = await startGrpcProxy(config, logger);
  const channel = new GrpcChannel(address);
  try {
    // In an outage a call waits for its own deadline, so it is the log that names the setting.
    if (warnings.length > 0) throw new Error(warnings.join());
    await channel.unary(KV.method.put, { key: utf8(key) });
    const { kvs } = await channel.unary(KV.method.range, { key: utf8("plan") });
    return kvs[0] && textOf(kvs[0].value);
  } finally {
    channel.close();
    await proxy.stop();
  }
};

const ENTRY_POINTS = Object.entries<Use>({
  HTTP: async (edge, key) => {
    await edge.send("PUT", `/kv/${key}`, "");
    return edge.send("GET", "/kv/plan");
  },
  "the gateway": async (edge, key) => {
    await edge.send("POST", "/v3/kv/put", JSON.stringify({ key: btoa(key) }));
    const text = await edge.send("POST", "/v3/kv/range", JSON.stringify({ key: btoa("plan") }));
    return atob(/"value":"(.*?)"/.exec(text)?.[1] ?? "");
  },
  "a watch": byWatch,
  "the gRPC proxy": byGrpcProxy,
  "a socket": through(({ url, how }) => connect({ ...how, edge: url, transport: "socket" })),
  POST: through(({ url, how }) => connect({ ...how, edge: url, transport: "post" })),
  openStore: through(({ env, how }) =>
    openStore(env, { timeoutMilliseconds: how.timeoutMilliseconds }),
  ),
});

const SLIPS = [
  ["another secret", "otherSecret", /credentials.*QUORATE_SECRET/],
  ["a peer port", "a peer", /QUORATE_PEERS/],
  ["a proxy's 404", "notFound", /QUORATE_PEERS/],
  ["the wrong scheme", "https a", /scheme and port in QUORATE_PEERS/],
  ["an unknown certificate", "https selfSigned", /certificate/],
  ["a member that is down", "down", /check that it runs/],
  ["another cluster", "stray", /QUORATE_CLUSTER_ID/],
] as const;

const pinned = () => ({ QUORATE_CLUSTER_ID: ours.connection.clusterId?.toString(16) ?? "" });

async function expectRightResult(use: Use, deployment: Deployment): Promise<void> {
  const key = crypto.randomUUID();
  expect(await use(deployment, key)).toBe("paid");
  expect([await ours.count(key), await stray.count(key)]).toEqual([1, 0]);
}

describe.each(SLIPS)("%s", (_, place, advice) => {
  test.each(ENTRY_POINTS)("at one member goes unnoticed by %s", async (_, use) => {
    await expectRightResult(use, await deploy([place, "b", "c"]));
  });

  test("at one member is in /healthz, and once in the log", async () => {
    const edge = await deploy([place, "b", "c"]);
    warn.mockClear();
    const health = async (): Promise<unknown> =>
      JSON.parse(await edge.send("GET", "/healthz?probe=true"));
    await health();
    await expect
      .poll(health, PATIENT)
      .toMatchObject({ healthy: true, problems: [expect.stringMatching(advice)] });
    const lines = warn.mock.calls.map(String).filter((line) => line.includes(`${edge.urls[0]} `));
    expect(lines.filter((line) => advice.test(line))).toHaveLength(1);
  });

  test("at all members is named by every entry point", async () => {
    const edge = await deploy([place, place], { ...pinned(), QUORATE_TIMEOUT_MS: "600" });
    // On a busy machine, a call may time out before it has a reason.
    const named = ENTRY_POINTS.map(([message, use]) =>
      expect
        .poll(() => use(edge, "lost").catch(messageOf), { ...PATIENT, message })
        .toMatch(advice),
    );
    await Promise.all(named);
    expect(await stray.count("lost")).toBe(0);
  });
});

describe.each(ENTRY_POINTS)("by %s, a running edge", (_, use) => {
  test.each(["stray", "notFound", "otherSecret"])(
    "leaves a member that turns %s",
    async (place) => {
      const edge = await deploy(["a", "b", "c"]);
      await expectRightResult(use, edge);
      await edge.rewire(place);
      await expectRightResult(use, edge);
    },
  );

  test("follows a restore", async () => {
    const edge = await deploy(["stray", "stray", "stray"]);
    await use(edge, "before").catch(messageOf);
    await edge.rewire("a", "b", "c");
    await expectRightResult(use, edge);
  });

  test("finds its pinned cluster among others", async () => {
    await expectRightResult(use, await deploy(["stray", "stray", "c"], pinned()));
  });
});

test("a new edge's first get is not served by another cluster", async () => {
  const edge = await deploy(["stray", "b", "c"]);
  expect(await edge.send("GET", "/kv/plan")).toBe("paid");
});

test.each(["socket", "post"] as const)(
  "by %s, a client of members follows the same rule",
  async (transport) => {
    const use = through(({ urls, how }) => connect({ ...how, endpoints: urls, transport }));
    await expectRightResult(use, await deploy(["stray", "b", "c"]));
    await expectRightResult(use, await deploy(["notFound", "b", "c"]));
  },
);

test("an open socket leaves a stray member when the right ones return, and never goes back", async () => {
  const deployment = await deploy(["stray", "down", "down"]);
  const { how, url, urls } = deployment;
  await using direct = connect({ ...how, endpoints: urls });
  await using atEdge = connect({ ...how, edge: url, transport: "socket" });
  const plans = (options = {}): Promise<unknown[]> =>
    Promise.all(
      [direct, atEdge].map((store) =>
        store.get("plan", options).then(
          (entry) => entry?.value,
          () => "failed",
        ),
      ),
    );
  expect(await plans()).toEqual(["free", "free"]);
  deployment.places.splice(1, 2, "b", "c");
  await expect.poll(plans, PATIENT).toEqual(["paid", "paid"]);
  await deployment.rewire("stray", "down", "down");
  expect(await plans({ timeoutMilliseconds: VOTE_MILLISECONDS + 2000 })).toEqual([
    "failed",
    "failed",
  ]);
  await deployment.rewire("stray", "down", "c");
  expect(await plans()).toEqual(["paid", "paid"]);
});

test.each(["socket", "post"] as const)(
  "by %s, a client with clusterId sends a stray member no write",
  async (transport) => {
    const deployment = await deploy(["a", "stray", "c"]);
    const options = { ...deployment.how, transport, clusterId: pinned().QUORATE_CLUSTER_ID };
    await using store = connect({ ...options, endpoints: deployment.urls });
    await store.get("plan");
    await deployment.rewire("stray");
    const key = crypto.randomUUID();
    await store.put(key, "");
    expect([await ours.count(key), await stray.count(key)]).toEqual([1, 0]);
    await using lost = connect({
      ...options,
      endpoints: urlAt(ports["stray"]),
      timeoutMilliseconds: 500,
    });
    await expect
      .poll(() => lost.get("plan").catch(messageOf), PATIENT)
      .toContain(options.clusterId);
  },
);

test.each(["down", "stray", "notFound"])(
  "only an administrator learns the URLs of members that are %s",
  async (place) => {
    const { url, urls, env } = await deploy([place, place], {
      ...pinned(),
      QUORATE_TIMEOUT_MS: "600",
      QUORATE_JWT_KEYS: JSON.stringify({ kty: "oct", alg: "HS256", k: "A".repeat(43) }),
    });
    const errorsFor = async (token: string): Promise<string> => {
      const headers = { authorization: `Bearer ${token}` };
      const requests = [
        ...["/kv/k", "/kv?prefix=k", "/watch?key=k", "/healthz", "/health"].map((path) =>
          fetch(url + path, { headers }),
        ),
        ...["/v3/kv/range", "/v3/kv/put"].map((path) =>
          fetch(url + path, { method: "POST", headers, body: '{"key":"aw=="}' }),
        ),
      ];
      const calls = (["socket", "post"] as const).map(async (transport) => {
        await using store = connect({ edge: url, token, transport, timeoutMilliseconds: 1500 });
        const failing = [store.get("k"), store.put("k", ""), store.watch("k").ready];
        return (
          await Promise.all(failing.map((call) => call.then(() => "served", messageOf)))
        ).join("\n");
      });
      return (
        await Promise.all([...requests.map(async (each) => (await each).text()), ...calls])
      ).join("\n");
    };
    const addresses = new RegExp(urls.map((each) => new URL(each).host).join("|"));
    await expect.poll(() => errorsFor(SECRET), PATIENT).toMatch(addresses);
    const errors = await errorsFor(
      await signToken(env, { subject: "ada", read: ["k"], write: ["k"] }),
    );
    expect(errors).not.toMatch(addresses);
    expect(errors).toContain("an administrator finds the reason");
  },
);

test("doctor names a member that the edge has never used", async () => {
  const edge = await deploy(["a", "b", "c", "stray"]);
  const args = [MAIN, "doctor", `--edge=${edge.url}`, `--token=${SECRET}`];
  const output = await new Promise((resolve) => {
    execFile(process.execPath, args, (_, text) => resolve(text));
  });
  expect(output).toContain(`PROBLEM  at the edge, ${edge.urls[3]} belongs to the cluster`);
});

test("a wrong password of the edge is named by every entry point, and logged", async () => {
  await startMember("users", ["users"]);
  const user = { QUORATE_USER: "root", QUORATE_PASSWORD: "wrong" };
  const edge = await deploy(["users"], user, 500);
  const admin = await deploy(["users"]);
  await admin.send("POST", "/v3/auth/user/add", '{"name":"root","password":"right"}');
  await admin.send("POST", "/v3/auth/user/grant", '{"user":"root","role":"root"}');
  await admin.send("POST", "/v3/auth/enable", "{}");
  const named = ENTRY_POINTS.map(async ([name, use]) => {
    expect.soft(await use(edge, "lost").catch(messageOf), name).toContain("QUORATE_PASSWORD");
  });
  await Promise.all(named);
  const problem = `${edge.urls[0]} refuses the edge's user`;
  expect(await edge.send("GET", "/healthz?probe=true").catch(messageOf)).toContain(problem);
  expect(warn.mock.calls.join()).toContain(problem);
  const signIn = edge.send("POST", "/v3/auth/authenticate", '{"name":"root","password":"guess"}');
  await expect(signIn).rejects.toThrow("HTTP 400");
});

test.each(["/v3/kv/put", "/v3beta/kv/deleterange"])(
  "%s refuses If-Match, and writes nothing",
  async (path) => {
    const { url } = await deploy(["a", "b", "c"]);
    await ours.put(path, "kept");
    const headers = { authorization: `Bearer ${SECRET}`, "if-match": '"1"' };
    const init = { method: "POST", headers, body: JSON.stringify({ key: btoa(path) }) };
    expect((await fetch(url + path, init)).status).toBe(400);
    expect(await (await fetch(`${url}/v3/kv/range`, init)).text()).toContain(btoa("kept"));
  },
);
