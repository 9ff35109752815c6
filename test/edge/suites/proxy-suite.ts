/**
 * The edge's contract, as one suite for every runtime: in front of a real cluster with TLS and
 * users, in front of failing members, and toward unauthorized callers.
 */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { LIMITS } from "../../../shared/base/limits.ts";
import type { Cluster } from "../../support/processes/cluster.ts";
import { EDGE_USER, httpsUrlsOf, startSecured } from "../../support/processes/secured-cluster.ts";
import { TcpProxy } from "../../support/processes/tcp-proxy.ts";
import { PATIENT, answered, jsonOf, problemOf } from "../edge.ts";
import type { Edge, StartEdge } from "../edge.ts";
import { consistencySuite } from "./consistency-suite.ts";
import { faultSuite } from "./fault-suite.ts";
import { kvSuite } from "./kv-suite.ts";
import { describeApi } from "./lease-suite.ts";
import { linkSuite } from "./link-suite.ts";
import { retrySuite } from "./retry-suite.ts";
import { tenantSuite } from "./tenant-suite.ts";
import { rateSuite, tokenSuite } from "./token-suite.ts";

/** A delay at which the edge prefers another member. */
const DISTANT_MILLISECONDS = 100;

export function proxySuite(label: string, start: StartEdge): void {
  const startAsUser: StartEdge = (peers, variables) => start(peers, { ...EDGE_USER, ...variables });
  describe(`the edge ${label}`, () => {
    let cluster: Cluster;
    let edge: Edge;
    beforeAll(async () => {
      cluster = await startSecured({ members: 3 });
      edge = await startAsUser(httpsUrlsOf(cluster), PATIENT);
    });
    afterAll(async () => {
      await edge?.stop();
      await cluster?.stop();
    });
    const edgeOf = (): Edge => edge;
    const peersOf = (): string[] => httpsUrlsOf(cluster);

    test("is healthy", async () => {
      const health = await jsonOf(await answered(() => edge.fetch("/healthz")));
      expect(health).toMatchObject({ healthy: true });
    });
    kvSuite(edgeOf);
    describeApi(edgeOf);
    describe("consistency", () => consistencySuite(edgeOf));
    describe("the link", () => linkSuite(edgeOf));
    describe("bad input", () => badInputSuite(edgeOf));
    describe("access without a secret", () => loopbackSuite(edgeOf));
    describe("access with a secret", () => secretSuite(start));
    describe("members that fail", () => faultSuite(startAsUser, peersOf));
    describe("access with tokens", () => tokenSuite(start));
    describe("tenants", () => tenantSuite(startAsUser, peersOf));
    describe("limits", () => rateSuite(start));
    describe("lost responses", () => retrySuite(startAsUser, peersOf));
    describe("a member stops", () => {
      test("a read through etcd's gateway goes to the next member", async () => {
        const near = await TcpProxy.start(cluster.addresses[0] as string);
        const distant = await TcpProxy.start(cluster.addresses[1] as string, DISTANT_MILLISECONDS);
        onTestFinished(() => distant.stop());
        const own = await startAsUser(
          [near, distant].map(({ port }) => `https://127.0.0.1:${port}`),
          PATIENT,
        );
        onTestFinished(() => own.stop());
        const read = (): Promise<Response> =>
          own.fetch("/v3/kv/range", { method: "POST", body: '{"key":"YQ=="}' });
        await jsonOf(await answered(read));
        await near.stop();
        await jsonOf(await read());
      });

      test("reads and writes continue, whichever member it is, and no acknowledged write is lost", async () => {
        for (const [position, member] of cluster.members.entries()) {
          await member.stop();
          const init = { method: "PUT", body: `without ${member.name}` };
          try {
            await jsonOf(await answered(() => edge.fetch(`/kv/failover-${position}`, init)));
            for (let read = 0; read <= position; read += 1) {
              const got = await answered(() => edge.fetch(`/kv/failover-${read}`));
              expect([got.status, await got.text()]).toEqual([
                200,
                `without ${cluster.members[read]?.name}`,
              ]);
            }
          } catch (error) {
            const logs = cluster.members.map(({ name, child }) => `${name}:\n${child.log}`);
            throw new Error(logs.join("\n"), { cause: error });
          }
          await member.start();
        }
      });
    });
  });
}

export function urlsOf(cluster: Cluster): string[] {
  return cluster.addresses.map((address) => `http://${address}`);
}

export function badInputSuite(edgeOf: () => Edge): void {
  const LARGE = "x".repeat(LIMITS.requestBytesMax + 1);
  const json = (body: string): RequestInit => ({ method: "POST", body });
  const withId = (id: string): RequestInit => ({ headers: { "last-event-id": id } });
  const ifMatch = (match: string): RequestInit => ({
    method: "PUT",
    body: "x",
    headers: { "if-match": match },
  });
  const cases: [name: string, path: string, init: RequestInit, status: number][] = [
    ["an unknown route", "/nothing", {}, 404],
    ["a wrong method", "/kv?key=a", { method: "POST", body: "x" }, 405],
    ["a wrong method of a lease", "/lease/5", { method: "PUT", body: "x" }, 405],
    ["no key", "/kv", {}, 400],
    ["an empty key", "/kv?key=", {}, 400],
    ["a key in path and query", "/kv/a?key=b", {}, 400],
    ["a key and a range", "/kv?key=a&prefix=b", {}, 400],
    ["to without from", "/kv?to=b", {}, 400],
    ["an unknown parameter", "/kv?key=a&lmit=3", {}, 400],
    ["a parameter twice", "/kv?key=a&key=b", {}, 400],
    ["a broken percent-encoding", "/kv?key=%zz", {}, 400],
    ["half a percent-encoding in the path", "/kv/a%2", {}, 400],
    ["a limit that is no number", "/kv?prefix=a&limit=-1", {}, 400],
    ["a timeout of none", "/kv?key=a&timeout=0", {}, 400],
    ["a level that is none", "/kv?key=a&consistency=eventual", {}, 400],
    ["a bounded read without a bound", "/kv?key=a&consistency=bounded", {}, 400],
    ["a bound without its level", "/kv?key=a&maxAge=5", {}, 400],
    ["a token that is none", "/kv?key=a&consistency=session&session=x", {}, 400],
    ["two levels", "/kv?key=a&consistency=bounded&maxAge=1&serializable=true", {}, 400],
    ["a wrong cursor", "/kv?prefix=a&cursor=abc", {}, 400],
    ["wrong base64", "/kv?encoding=base64&key=a*b", {}, 400],
    ["wrong hex", "/kv?encoding=hex&key=abc", {}, 400],
    ["an unknown encoding", "/kv?encoding=rot13&key=a", {}, 400],
    ["a revision from the future", "/kv?key=a&revision=999999999", {}, 400],
    [
      "two conditions",
      "/kv/a",
      { ...ifMatch("1"), headers: { "if-match": "1", "if-none-match": "*" } },
      400,
    ],
    ["a wrong ETag", "/kv/a", ifMatch("abc"), 400],
    ["half an ETag", "/kv/a", ifMatch('"5'), 400],
    ["a form for a value", "/kv/a", { method: "PUT", body: new FormData() }, 415],
    [
      "a part of a value",
      "/kv/a",
      { method: "PUT", body: "x", headers: { "content-range": "bytes 5-5/6" } },
      400,
    ],
    ["a count of one key", "/kv/a?countOnly", {}, 400],
    ["half of an emoji", "/txn", json('{"do":[{"put":{"key":"\\ud83d","value":""}}]}'), 400],
    ["a wrong lease", "/kv/a?lease=x", { method: "PUT", body: "x" }, 400],
    ["an unknown lease", "/kv/a?lease=77", { method: "PUT", body: "x" }, 404],
    ["too large a value", "/kv/a", { method: "PUT", body: LARGE }, 413],
    ["malformed JSON", "/txn", json("{"), 400],
    ["JSON that is no object", "/txn", json("[]"), 400],
    ["bytes that are no UTF-8", "/txn", { method: "POST", body: new Uint8Array([255]) }, 400],
    ["wrong base64 in JSON", "/txn", json('{"do":[{"get":{"keyBase64":"*"}}]}'), 400],
    ["an unknown member", "/txn", json('{"do":[{"put":{"key":"a","vlue":"b"}}]}'), 400],
    ["a member twice", "/txn", json('{"do":[{"delete":{"key":"a","key":"b"}}]}'), 400],
    ["two operations in one", "/txn", json('{"do":[{"put":{},"get":{}}]}'), 400],
    ["too much JSON", "/txn", json(" ".repeat(LIMITS.edgeJsonBytesMax + 1)), 413],
    ["a lease without ttl", "/lease", json("{}"), 400],
    ["a lease of a fraction", "/lease", json('{"ttl":0.5}'), 400],
    ["a lease id that is none", "/lease/abc", {}, 400],
    ["a lease id past 64 bits", "/lease/9999999999999999999/keepalive", { method: "POST" }, 400],
    ["a watch of nothing", "/watch", {}, 400],
    ["a wrong Last-Event-ID", "/watch?prefix=a", withId("abc"), 400],
    ["a Last-Event-ID of revision 0", "/watch?prefix=a", withId("0.0"), 400],
    ["a link by GET", "/link", {}, 426],
    ["a link batch of another type", "/link", json("{}"), 415],
  ];

  test.each(cases)(
    "%s is refused with a whole problem and no effect",
    async (_, path, init, status) => {
      const problem = await problemOf(await edgeOf().fetch(path, init), status);
      expect(problem).toMatchObject({ retryable: false, outcome: "none" });
    },
  );

  test("a HEAD of a key has its headers and no body", async () => {
    const edge = edgeOf();
    const put = await edge.fetch("/kv/head", { method: "PUT", body: "x" });
    const head = await edge.fetch("/kv/head", { method: "HEAD" });
    expect([head.status, await head.text()]).toEqual([200, ""]);
    expect(head.headers.get("etag")).toBe(put.headers.get("etag"));
    await put.body?.cancel();
  });

  test("a trailing slash is ignored, except in a key", async () => {
    const edge = edgeOf();
    await jsonOf(await edge.fetch("/kv/slash/", { method: "PUT", body: "x" }));
    await problemOf(await edge.fetch("/kv/slash"), 404);
    const listed = await edge.fetch("/kv/?prefix=slash&keysOnly");
    expect(await jsonOf(listed)).toMatchObject({ kvs: [{ key: "slash/" }] });
    const txn = await edge.fetch("/txn/", { method: "POST", body: "{}" });
    expect(await jsonOf(txn)).toMatchObject({ succeeded: true });
    await problemOf(await edge.fetch("/kv/", { method: "DELETE" }), 400);
  });

  test("OPTIONS lists a path's methods; a HEAD of a stream ends", async () => {
    const asked = await edgeOf().fetch("/lease/5", { method: "OPTIONS" });
    expect([asked.status, asked.headers.get("allow")]).toEqual([204, "GET, DELETE, HEAD"]);
    for (const path of ["/watch?prefix=a", "/kv?all&format=ndjson"]) {
      const head = await edgeOf().fetch(path, { method: "HEAD" });
      expect([path, head.status, await head.text()]).toEqual([path, 200, ""]);
    }
  });

  test("a + in base64 is a plus, whether percent-encoded or not", async () => {
    const edge = edgeOf();
    const init = { method: "PUT", body: "x" };
    await jsonOf(await edge.fetch("/kv?encoding=hex&key=fbefbe", init));
    const got = await edge.fetch("/kv?encoding=base64&key=++++");
    expect(await got.text()).toBe("x");
  });

  test("and the edge still serves", async () => {
    const health = await answered(() => edgeOf().fetch("/healthz"));
    expect(await jsonOf(health)).toMatchObject({ healthy: true });
    await problemOf(await edgeOf().fetch("/kv/a"), 404);
  });
}

function loopbackSuite(edgeOf: () => Edge): void {
  test("a host other than loopback is refused, against DNS rebinding", async () => {
    expect(await edgeOf().statusAtHost("edge.example.com", "/kv?key=a")).toBe(403);
    expect(await edgeOf().statusAtHost("127.0.0.1.example.com", "/healthz")).toBe(403);
  });

  test("pages of other origins are refused, and get no CORS headers", async () => {
    const headers = { origin: "https://evil.example" };
    const response = await edgeOf().fetch("/kv/foreign", { method: "PUT", body: "x", headers });
    expect(response.headers.get("access-control-allow-origin")).toBeNull();
    expect((await problemOf(response, 403)).outcome).toBe("none");
    const asked = await edgeOf().fetch("/kv/foreign", { method: "OPTIONS", headers });
    await problemOf(asked, 403);
    await problemOf(await edgeOf().fetch("/kv/foreign"), 404);
  });
}

function secretSuite(start: StartEdge): void {
  let edge: Edge;
  const secret = "s3cret";
  const ORIGIN = "https://app.example";
  beforeAll(async () => {
    // No member is needed: an authenticated caller gets a 503.
    edge = await start(["http://127.0.0.1:9"], {
      QUORATE_SECRET: secret,
      // The origin is written as if copied from an address bar.
      QUORATE_ORIGINS: `https://other.example, ${ORIGIN.toUpperCase()}/`,
      QUORATE_TIMEOUT_MS: "500",
    });
  });
  afterAll(() => edge?.stop());

  test.each([
    ["nothing", {}, 401],
    ["a wrong secret", { authorization: "Bearer s3cres" }, 401],
    ["a prefix of it", { authorization: "Bearer s3c" }, 401],
    ["it as a bearer token", { authorization: `Bearer ${secret}` }, 503],
    ["it behind two blanks", { authorization: `bearer  ${secret}` }, 503],
    ["it in a header of its own", { "x-quorate-secret": secret }, 503],
    ["it from a foreign origin", { "x-quorate-secret": secret, origin: "https://evil" }, 403],
  ])("a caller that presents %s", async (_, headers, status) => {
    await problemOf(await edge.fetch("/kv?key=a", { headers }), status);
    await problemOf(await edge.fetch("/healthz", { headers }), status);
  });

  test("a host other than loopback is served with the secret", async () => {
    expect(await edge.statusAtHost("edge.example.com", "/kv?key=a")).toBe(401);
  });

  test("pages of a listed origin can read why they are refused", async () => {
    const refused = await edge.fetch("/kv?key=a", { headers: { origin: ORIGIN } });
    expect(refused.headers.get("access-control-allow-origin")).toBe(ORIGIN);
    expect(refused.headers.get("access-control-expose-headers")).toContain("www-authenticate");
    await problemOf(refused, 401);
    const foreign = await edge.fetch("/kv?key=a", { headers: { origin: "https://evil.example" } });
    expect(foreign.headers.get("access-control-allow-origin")).toBeNull();
    await problemOf(foreign, 403);
  });

  test("headers that a page's libraries add are allowed too", async () => {
    const headers = {
      origin: ORIGIN,
      "access-control-request-headers": "authorization,traceparent",
    };
    const asked = await edge.fetch("/kv?key=a", { method: "OPTIONS", headers });
    expect(asked.headers.get("access-control-allow-headers")).toMatch(/if-match.*traceparent/);
  });

  test("pages of a listed origin may send requests and read the responses", async () => {
    const asked = await edge.fetch("/kv?key=a", { method: "OPTIONS", headers: { origin: ORIGIN } });
    expect(asked.status).toBe(204);
    expect(asked.headers.get("access-control-allow-methods")).toContain("PUT");
    const headers = { origin: ORIGIN, "x-quorate-secret": secret };
    const answer = await edge.fetch("/kv?key=a", { headers });
    expect(answer.headers.get("access-control-allow-origin")).toBe(ORIGIN);
    await problemOf(answer, 503);
  });
}
