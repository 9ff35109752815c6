/** A request without valid credentials calls no Durable Object, and the two exceptions cost little. */
import { once } from "node:events";
import { hashSync } from "bcryptjs";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { WebSocket } from "ws";
import { CONSOLE_PATH } from "../../../shared/console/built-page.ts";
import { PEER_PATH } from "../../../shared/peer/member-links/frame-link.ts";
import { encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../shared/wire/link.ts";
import { USER_LINK_QUERY } from "../../../shared/wire/user-link.ts";
import { EVERYTHING } from "../../../worker/auth/grant.ts";
import { WatchTickets } from "../../../worker/auth/watch-ticket.ts";
import { PASSED_ON, ROUTES } from "../../../worker/routes.ts";
import { PATIENT, answered, jsonOf, startEvictable, type FaultyEdge } from "../../edge/edge.ts";
import { edits } from "../../edge/strict-platform.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const SECRET = "the-secret-of-a-store-long-enough-to-sign-with";
const SIGN_IN = "/v3/auth/authenticate";
const KEY = { key: btoa("k") };
const jwtKey = await makeKey("HS256", "only");

/** No budget refills during a test, so the counts don't depend on the machine's speed. */
const WITHOUT_REFILLS = [
  ...edits("shared/base/guess-budget.ts", { "1 / everySeconds": "1e-9 / everySeconds" }),
  ...edits("worker/api/operate/health-route.ts", {
    "HEALTHY_MILLISECONDS = 60_000": "HEALTHY_MILLISECONDS = 1e9",
  }),
];

let edge: FaultyEdge;

function useEdge(more: Record<string, string>): void {
  const dataDir = makeTempDir("strangers");
  beforeAll(async () => {
    const variables = {
      ...PATIENT,
      QUORATE_VOTERS: "1",
      QUORATE_SECRET: SECRET,
      QUORATE_JWT_KEYS: JSON.stringify(jwtKey.jwk),
      ...more,
    };
    edge = await startEvictable({ peers: "durable", dataDir, variables, without: WITHOUT_REFILLS });
    for (const base of ["", "/stores/acme"]) {
      await jsonOf(await answered(() => post(`${base}/v3/kv/put`, KEY, { authorization: SECRET })));
    }
    // The controller's own calls of the directory must be over before calls are counted.
    const listing = async () =>
      jsonOf(await edge.fetch("/stores?usage=false", { headers: { authorization: SECRET } }));
    const isListed = async () =>
      expect(await listing()).toMatchObject({ stores: [{ state: "ready" }] });
    await vi.waitFor(isListed, { timeout: 60_000 });
  });
  afterAll(async () => {
    await edge.stop();
    removeTempDir(dataDir);
  });
}

function post(path: string, body: object, headers: Record<string, string> = {}): Promise<Response> {
  return edge.fetch(path, { method: "POST", body: JSON.stringify(body), headers });
}

async function statusOf(sent: Promise<Response>): Promise<number> {
  const response = await sent;
  await response.arrayBuffer();
  return response.status;
}

/** Returns the calls of objects during the work, by object and method. */
async function callsOf(work: () => Promise<unknown>): Promise<Record<string, number>> {
  await edge.platform.clear();
  await work();
  return (await edge.platform.report()).attempts;
}

const basic = (name: string, password: string): string => `Basic ${btoa(`${name}:${password}`)}`;
const from = (address: string) => ({ "cf-connecting-ip": address });

const signIn = (name: string, password: string, address: string, base = ""): Promise<number> =>
  statusOf(post(base + SIGN_IN, { name, password }, from(address)));

describe("with QUORATE_ANONYMOUS=off", async () => {
  useEdge({ QUORATE_ANONYMOUS: "off" });

  const expired = await jwtKey.sign({ exp: secondsFromNow(-600), quorate: { admin: true } });
  const TOKENS = ["", "wrong", expired, `quorate~${Date.now() + 1e9}~e30~forged`];
  const PRESENTED = [
    ...TOKENS.map((token) => ({ token, authorization: token && `Bearer ${token}` })),
    { token: "", authorization: basic("root", "wrong") },
  ];
  const BASES = ["", "/stores/acme", "/stores/made-up"];
  /** What a wildcard stands for, and the queries that select other code. */
  const VARIANTS: Readonly<Record<string, readonly string[]>> = {
    "/v3/*": ["/v3/kv/put", "/v3/watch", SIGN_IN, `${SIGN_IN}?member=0`],
    "/v3beta/*": ["/v3beta/kv/range", "/v3beta/auth/authenticate"],
    "/link": ["/link", "/link?idle=1", `/link${USER_LINK_QUERY}`],
    "/version": ["/version", "/version?member=0"],
  };
  const OUTSIDE_TABLE = ["/", "/openapi.json", CONSOLE_PATH, PEER_PATH, "/no-route"];
  const ENTRIES = [
    ...ROUTES.map(({ method, path }) => ({ path, methods: [method.toUpperCase()] })),
    ...[...PASSED_ON.map(({ path }) => path), ...OUTSIDE_TABLE].map((path) => ({
      path,
      methods: ["GET", "POST"],
    })),
  ];

  const helloWith = (token: string) =>
    new Uint8Array(
      joinFrames([
        encodeCallFrame({ kind: "hello", version: LINK_VERSION, role: "client", token }),
      ]),
    );

  function send(method: string, path: string, { token, authorization }: (typeof PRESENTED)[0]) {
    const isLink = path.includes("/link");
    const headers = {
      "content-type": isLink ? "application/cbor" : "application/json",
      ...(authorization !== "" && { authorization }),
    };
    const body = isLink ? helloWith(token) : JSON.stringify({ name: "root", password: token });
    return statusOf(edge.fetch(path, { method, headers, body: method === "GET" ? null : body }));
  }

  /** Resolves once the edge has refused the upgrade, or has closed the socket after its hello. */
  async function dial(path: string, { token, authorization }: (typeof PRESENTED)[0]) {
    const headers = authorization.startsWith("Basic") ? { authorization } : {};
    const socket = new WebSocket(`${edge.url?.replace("http", "ws")}${path}`, { headers });
    socket.on("open", () => socket.send(helloWith(token)));
    await once(socket, "close", { signal: AbortSignal.timeout(60_000) }).catch((error: unknown) => {
      if (!String(error).includes("Unexpected server response")) throw error;
    });
  }

  test.each(ENTRIES)("$methods $path calls no object", async ({ path: template, methods }) => {
    const paths = VARIANTS[template] ?? [template.replace(/\{\w+\}|\*/, "1")];
    for (const path of BASES.flatMap((base) => paths.map((each) => base + each))) {
      const sendAll = PRESENTED.flatMap((presented) => [
        ...methods.map((method) => () => send(method, path, presented)),
        ...(methods.includes("GET") ? [() => dial(path, presented)] : []),
      ]);
      expect(await callsOf(() => Promise.all(sendAll.map((each) => each()))), path).toEqual({});
    }
  });

  test("an expired ticket calls no object, and a valid one does", async () => {
    const tickets = new WatchTickets([SECRET], { name: "acme", generation: async () => 1 });
    const watchAt = async (now: number) => {
      const query = await tickets.issue("prefix=a", EVERYTHING, now);
      const response = await edge.fetch(`/stores/acme/watch?${query}`);
      await response.body?.cancel();
      return response.status;
    };
    const late = async () => expect(await watchAt(Date.now() - 600_000)).toBe(401);
    expect(await callsOf(late)).toEqual({});
    const inTime = async () => expect(await watchAt(Date.now() + 600_000)).toBe(200);
    expect(await callsOf(inTime)).not.toEqual({});
  });

  test("the secret still signs in and checks the health, and a user is told about the setting", async () => {
    expect(await signIn("anybody", SECRET, "192.0.2.1")).toBe(200);
    expect(await statusOf(edge.fetch("/health", { headers: { authorization: SECRET } }))).toBe(200);
    expect(await statusOf(edge.fetch("/health"))).toBe(401);
    const refused = await post(SIGN_IN, { name: "ada", password: "ada's" });
    expect(await refused.text()).toContain("QUORATE_ANONYMOUS");
  });
});

describe("by default", () => {
  useEdge({ QUORATE_USER: "root", QUORATE_PASSWORD: "the edge's" });

  const asEdge = (path: string, body: object) => post(path, body, { authorization: SECRET });
  const hashed = (hash: string) => ({ password: "", hashedPassword: btoa(hash) });
  const count = (statuses: readonly number[], wanted: number): number =>
    statuses.filter((status) => status === wanted).length;

  test("strangers share one health check, and a caller with a token gets its own", async () => {
    const check = async (headers = {}) =>
      expect(await statusOf(edge.fetch("/health", { headers }))).toBe(200);
    const one = await callsOf(() => check({ authorization: SECRET }));
    expect(one).not.toEqual({});
    expect(await callsOf(() => Promise.all(Array.from({ length: 20 }, () => check())))).toEqual(
      one,
    );
    expect(await callsOf(check)).toEqual({});
    expect(await callsOf(() => check({ authorization: SECRET }))).toEqual(one);
  });

  test("one network's sign-ins start a bounded number of objects, whatever stores they name", async () => {
    const guess = (_: unknown, each: number) => {
      const [address, base] = [`2001:db8::${each + 1}`, `/stores/made-up-${each}`];
      if (each % 2 === 0) return signIn("root", "guess", address, base);
      const headers = { ...from(address), authorization: basic("root", "guess") };
      return statusOf(post(`${base}/v3/kv/range`, KEY, headers));
    };
    let statuses: number[] = [];
    const calls = await callsOf(async () => {
      statuses = await Promise.all(Array.from({ length: 60 }, guess));
    });
    // These are the address's allowance, and the burst that persistent guessers share.
    const admitted = 20 + 5;
    expect(count(statuses, 429)).toBe(60 - admitted);
    expect(new Set(Object.keys(calls).map((call) => call.split(" ")[0])).size).toBe(admitted);
  });

  test("a voter refuses to store a hash that would stall it", async () => {
    const costly = hashed(hashSync("right", 4).replace("$04$", "$13$"));
    for (const path of ["/v3/auth/user/add", "/v3/auth/user/changepw"]) {
      const response = await asEdge(path, { name: "ada", ...costly });
      expect(await response.text()).toContain("use at most 12");
    }
  });

  test("guesses lock out neither another address nor the edge's own user", async () => {
    const changes = [
      // A comparison would refuse the edge, whose password is another one.
      ["user/add", { name: "root", ...hashed(hashSync("root's", 4)) }],
      ["user/grant", { user: "root", role: "root" }],
      ["enable", {}],
    ] as const;
    for (const [path, body] of changes) await jsonOf(await asEdge(`/v3/auth/${path}`, body));
    await jsonOf(await asEdge("/v3/auth/user/add", { name: "ada", password: "ada's" }));
    const guesses = Array.from({ length: 12 }, (_, each) => signIn("ada", `${each}`, "192.0.2.1"));
    // The voter compares the address's allowance, and the burst that persistent guessers share.
    expect(count(await Promise.all(guesses), 400)).toBe(4 + 2);
    expect(await signIn("ada", "ada's", "192.0.2.1")).toBe(503);
    expect(await signIn("ada", "ada's", "192.0.2.2")).toBe(200);

    await edge.abort("PEER", "quorate/0");
    const headers = { authorization: SECRET };
    await jsonOf(await answered(() => edge.fetch("/kv/k", { method: "PUT", body: "v", headers })));
    await jsonOf(await asEdge("/v3/kv/put", KEY));
  });

  test("a stranger who presents the edge's own password gets a comparison", async () => {
    const authorization = basic("root", "the edge's");
    expect(await statusOf(post("/v3/kv/put", KEY, { ...from("192.0.2.3"), authorization }))).toBe(
      400,
    );
    expect(await signIn("root", "the edge's", "192.0.2.5")).toBe(400);
    const signedIn = await post(SIGN_IN, { name: "ada", password: "ada's" }, from("192.0.2.3"));
    const { token } = await jsonOf<{ token: string }>(signedIn);
    const smuggled = { authorization: token, "grpc-metadata-token": authorization };
    expect(await statusOf(post("/v3/kv/put", KEY, smuggled))).toBe(400);
  });

  test("a right password in every request uses up no budget", async () => {
    const headers = { ...from("192.0.2.4"), authorization: basic("root", "root's") };
    const range = () => statusOf(post("/v3/kv/range", KEY, headers));
    expect(await range()).toBe(200);
    expect(count(await Promise.all(Array.from({ length: 40 }, range)), 200)).toBe(40);
  });
});
