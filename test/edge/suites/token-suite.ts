/**
 * A suite for authorization at the edge, over every protocol. The members require the edge's
 * secret. The callers present their own tokens, which never reach the members.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { connect } from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { decodeReplyBatch, encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../shared/wire/link.ts";
import type { LinkReplyFrame } from "../../../shared/wire/link.ts";
import { JWT_LEEWAY_MILLISECONDS } from "../../../worker/auth/jwt.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster } from "../../support/processes/cluster.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import type { TokenKey } from "../../support/clients/tokens.ts";
import { PATIENT, jsonOf, problemOf } from "../edge.ts";
import type { Edge, StartEdge } from "../edge.ts";
import { EventSourceReader } from "../event-source.ts";

interface LinkEnd {
  readonly heard: readonly LinkReplyFrame[];
  readonly code: number;
}

const SECRET = "between edge and peers, and long enough to sign";
const ORIGIN = "https://app.example";

const b64 = (text: string): string => Buffer.from(text).toString("base64");

export function tokenSuite(start: StartEdge): void {
  let cluster: Cluster;
  let edge: Edge;
  let key: TokenKey;
  let mine: string;
  let theirs: string;
  beforeAll(async () => {
    cluster = await startQuorate({ members: 1, env: { QUORATE_SECRET: SECRET } });
    key = await makeKey("ES256", "k1");
    edge = await start(
      cluster.addresses.map((address) => `http://${address}`),
      {
        QUORATE_SECRET: SECRET,
        QUORATE_JWT_KEYS: JSON.stringify({ keys: [key.jwk] }),
        QUORATE_JWT_AUDIENCE: "quorate",
        QUORATE_ORIGINS: ORIGIN,
        ...PATIENT,
      },
    );
    mine = await token("mine", { read: ["mine/", "public/"], write: ["mine/"] });
    theirs = await token("theirs", { read: ["theirs/"], write: ["theirs/"] });
  });
  afterAll(async () => {
    await edge?.stop();
    await cluster?.stop();
  });

  const token = (sub: string, quorate: object, more: object = {}): Promise<string> =>
    key.sign({ sub, aud: "quorate", exp: secondsFromNow(600), quorate, ...more });
  const ask = (shown: string, path: string, init: RequestInit = {}): Promise<Response> =>
    edge.fetch(path, {
      ...init,
      headers: { ...(init.headers as Record<string, string>), authorization: `Bearer ${shown}` },
    });
  const post = (shown: string, path: string, body: object): Promise<Response> =>
    ask(shown, path, { method: "POST", body: JSON.stringify(body) });
  const grant = async (shown: string): Promise<string> => {
    const answer = await post(shown, "/lease", { ttl: 60 });
    return (await jsonOf<{ id: string }>(answer, 201)).id;
  };

  /** A client of the edge's link: over WebSocket if the edge serves it, otherwise by POST. */
  async function withClient(shown: string, use: (store: Store<string>) => Promise<void>) {
    const store =
      edge.url === undefined
        ? connect({
            edge: "http://edge.invalid",
            token: shown,
            transport: "post",
            platform: { fetch: (url, init) => edge.fetch(new URL(url).pathname, init) },
          })
        : connect({ edge: edge.url, token: shown });
    try {
      await use(store);
    } finally {
      store.close();
    }
  }

  describe("tokens that are refused, over every protocol", () => {
    const routes: [string, RequestInit][] = [
      ["/kv/mine/a", {}],
      ["/kv/mine/a", { method: "PUT", body: "x" }],
      ["/txn", { method: "POST", body: "{}" }],
      ["/lease", { method: "POST", body: '{"ttl":5}' }],
      ["/watch?prefix=mine/", {}],
      ["/v3/kv/range", { method: "POST", body: "{}" }],
      ["/healthz", {}],
    ];
    const cases: [string, () => Promise<string> | string][] = [
      ["nothing", () => ""],
      ["no token at all", () => "not-a-token"],
      ["a wrong secret", () => `${SECRET}x`],
      ["an expired one", () => token("mine", {}, { exp: secondsFromNow(-60) })],
      ["one that isn't valid yet", () => token("mine", {}, { nbf: secondsFromNow(60) })],
      ["one for another audience", () => token("mine", {}, { aud: "other" })],
      ["one of another key", async () => (await makeKey("ES256", "k1")).sign({ sub: "mine" })],
      ["one that was changed", async () => `${mine.slice(0, 20)}x${mine.slice(21)}`],
    ];
    test.each(cases)("%s", async (_, make) => {
      const shown = await make();
      for (const [path, init] of routes) {
        const answer = await ask(shown, path, init);
        expect(answer.headers.get("www-authenticate")).toContain("Bearer");
        expect(await problemOf(answer, 401)).toMatchObject({ retryable: false, outcome: "none" });
      }
      await withClient(shown, async (store) => {
        // The client retries until its timeout. On a slow machine it gets the reason later.
        let timeoutMilliseconds = 1000;
        const refusal = async (): Promise<string> => {
          timeoutMilliseconds *= 2;
          return store.get("mine/a", { timeoutMilliseconds }).then(() => "served", String);
        };
        const reason = edge.url === undefined ? /401/ : /Bearer|token/;
        await expect.poll(refusal, { timeout: 60_000 }).toMatch(reason);
      });
    });
  });

  test("the secret still allows everything, and the members require it too", async () => {
    await jsonOf(await ask(SECRET, "/kv/anything", { method: "PUT", body: "x" }));
    expect(await (await ask(SECRET, "/kv/anything")).text()).toBe("x");
    const direct = connect({ endpoints: cluster.addresses.map((each) => `http://${each}`) });
    await expect(direct.get("anything")).rejects.toThrow("invalid auth token");
    direct.close();
  });

  test("keys: inside a permission yes, outside 403", async () => {
    await jsonOf(await ask(mine, "/kv/mine/a", { method: "PUT", body: "x" }));
    expect(await (await ask(mine, "/kv/mine/a")).text()).toBe("x");
    await jsonOf(await ask(mine, "/kv?prefix=mine/"));
    await jsonOf(await ask(mine, "/kv/mine/a", { method: "DELETE" }));
    await problemOf(await ask(mine, "/kv/public/a"), 404);
    const refused: [string, RequestInit][] = [
      ["/kv/theirs/a", {}],
      ["/kv/public/a", { method: "PUT", body: "x" }],
      ["/kv/public/a", { method: "PUT", body: "x", headers: { "if-none-match": "*" } }],
      ["/kv/theirs/a", { method: "DELETE" }],
      ["/kv?prefix=m", {}],
      ["/kv?prefix=mine/&format=ndjson", {}],
      ["/kv?from=mine/", {}],
      ["/kv?all", {}],
      ["/kv?prefix=theirs/", { method: "DELETE" }],
      ["/watch?prefix=theirs/", {}],
      ["/watch?all", {}],
    ];
    for (const [path, init] of refused) {
      if (path.includes("ndjson")) {
        // The prefix is within its permission, so the lines arrive.
        await (await ask(mine, path, init)).text();
        continue;
      }
      const problem = await problemOf(await ask(mine, path, init), 403);
      expect(problem).toMatchObject({ outcome: "none", retryable: false });
    }
  });

  test("transactions: compares, nested ones and both branches count", async () => {
    const put = (name: string): object => ({ put: { key: name, value: "v" } });
    await jsonOf(await post(mine, "/txn", { do: [put("mine/t")] }));
    const refused = [
      { do: [put("theirs/t")] },
      { else: [put("theirs/t")] },
      { do: [{ get: { prefix: "theirs/" } }] },
      { do: [{ txn: { else: [put("theirs/t")] } }] },
      { if: [{ key: "theirs/t", target: "version", value: 1 }], do: [put("mine/t")] },
    ];
    for (const txn of refused) await problemOf(await post(mine, "/txn", txn), 403);
  });

  test("leases belong to their tenant, over every protocol", async () => {
    const id = await grant(mine);
    await jsonOf(await ask(mine, `/kv/mine/leased?lease=${id}`, { method: "PUT", body: "x" }));
    await jsonOf(await ask(mine, `/lease/${id}/keepalive`, { method: "POST" }));
    const asked: [string, RequestInit][] = [
      [`/lease/${id}`, {}],
      [`/lease/${id}/keepalive`, { method: "POST" }],
      [`/lease/${id}`, { method: "DELETE" }],
      [`/kv/theirs/a?lease=${id}`, { method: "PUT", body: "x" }],
      ["/v3/lease/revoke", { method: "POST", body: JSON.stringify({ ID: id }) }],
      ["/v3/lease/keepalive", { method: "POST", body: JSON.stringify({ ID: id }) }],
    ];
    for (const [path, init] of asked) await problemOf(await ask(theirs, path, init), 404);
    await withClient(theirs, async (store) => {
      await expect(store.put("theirs/a", "x", { lease: BigInt(id) })).rejects.toThrow("not found");
    });
    await problemOf(await post(theirs, "/lease", { ttl: 60, id: `${BigInt(id) + 1n}` }), 403);
    expect(await jsonOf(await ask(mine, `/lease/${id}`))).toMatchObject({ id });
    await jsonOf(await ask(mine, `/lease/${id}`, { method: "DELETE" }));
    await problemOf(await ask(mine, "/kv/mine/leased"), 404);
  });

  test("etcd's JSON gateway enforces the same permissions", async () => {
    const put = { key: b64("mine/g"), value: b64("v") };
    await jsonOf(await post(mine, "/v3/kv/put", put));
    const got = await jsonOf<{ kvs: object[] }>(
      await post(mine, "/v3/kv/range", { key: b64("mine/"), range_end: b64("mine0") }),
    );
    expect(got.kvs.length).toBeGreaterThan(0);
    const refused: [string, object][] = [
      ["kv/range", { key: b64("theirs/") }],
      ["kv/range", { key: b64("\0"), range_end: b64("\0") }],
      ["kv/put", { key: b64("theirs/g") }],
      ["kv/deleterange", { key: b64("\0"), rangeEnd: b64("\0") }],
      ["kv/txn", { success: [{ requestPut: { key: b64("theirs/g") } }] }],
      ["watch", { create_request: { key: b64("theirs/") } }],
      ["kv/compaction", { revision: "1" }],
      ["cluster/member/list", {}],
      ["maintenance/alarm", {}],
    ];
    for (const [path, body] of refused) {
      await problemOf(await post(mine, `/v3/${path}`, body), 403);
    }
    await problemOf(await ask(mine, "/quorate/progress"), 403);
  });

  test("the link enforces the same permissions, call by call", async () => {
    await withClient(mine, async (store) => {
      await store.put("mine/l", "v");
      expect((await store.get("mine/l"))?.value).toBe("v");
      await expect(store.get("theirs/l")).rejects.toThrow("permission denied");
      await expect(store.put("public/l", "v")).rejects.toThrow("permission denied");
      await expect(store.compact(1)).rejects.toThrow("permission denied");
      const lease = await store.lease(30);
      await store.put("mine/leased", "v", { lease });
      await lease.revoke();
      // One refused call doesn't affect the others in its batch.
      const both = await Promise.allSettled([store.get("theirs/l"), store.get("mine/l")]);
      expect(both.map(({ status }) => status)).toEqual(["rejected", "fulfilled"]);
      if (edge.url === undefined) return;
      await expect(store.watch({ prefix: "theirs/" }).ready).rejects.toThrow("permission denied");
      await store.watch({ prefix: "mine/" }).ready;
    });
  });

  /**
   * Opens a link that sends only a hello with this token, and returns what it receives and how it
   * closes.
   */
  const linkThatOnlyGreets = (url: string, shown: string): Promise<LinkEnd> =>
    new Promise((resolve) => {
      const socket = new WebSocket(`${url.replace(/^http/, "ws")}/link`);
      socket.binaryType = "arraybuffer";
      const heard: LinkReplyFrame[] = [];
      const hello = { kind: "hello", version: LINK_VERSION, role: "client", token: shown } as const;
      socket.addEventListener("open", () => {
        socket.send(Uint8Array.from(joinFrames([encodeCallFrame(hello)])));
      });
      socket.addEventListener("message", ({ data }) => {
        heard.push(...decodeReplyBatch(new Uint8Array(data as ArrayBuffer)));
      });
      socket.addEventListener("close", ({ code }) => resolve({ heard, code }));
    });
  const bye = (message: RegExp): object => ({
    kind: "bye",
    failure: {
      status: "unauthenticated",
      code: "invalidAuthToken",
      message: expect.stringMatching(message) as string,
      retryable: false,
    },
  });

  test("a wrong token in a link's hello is unauthenticated, not a broken link", async () => {
    if (edge.url === undefined) return;
    const { heard, code } = await linkThatOnlyGreets(edge.url, "not-a-token");
    expect(heard).toMatchObject([bye(/signed JWT/)]);
    expect(code).toBe(1008);
    const store = connect({ edge: edge.url, token: await token("mine", {}, { exp: 1 }) });
    await expect(store.get("mine/a")).rejects.toMatchObject({ status: "unauthenticated" });
    store.close();
  });

  test("an idle link closes when its token expires", async () => {
    if (edge.url === undefined) return;
    const exp = secondsFromNow(5 - JWT_LEEWAY_MILLISECONDS / 1000);
    const shown = await token("mine", { read: ["mine/"] }, { exp });
    const { heard, code } = await linkThatOnlyGreets(edge.url, shown);
    expect(heard.at(-1)).toMatchObject(bye(/expired/));
    expect(code).toBe(1008);
  });

  test("a browser's watch socket reports why it is refused", async () => {
    const { url } = edge;
    if (url === undefined) return;
    const opened = (shown: string, query: string, origin: string): Promise<object> =>
      new Promise((resolve) => {
        // Node's WebSocket has a non-standard option for headers, which lets it send a browser's.
        const options = {
          protocols: ["Bearer", shown],
          headers: { origin },
        } as unknown as string[];
        const socket = new WebSocket(`${url.replace(/^http/, "ws")}/watch?${query}`, options);
        const heard: unknown[] = [];
        socket.addEventListener("message", ({ data }) => heard.push(JSON.parse(String(data))));
        socket.addEventListener("close", ({ code }) => resolve({ code, heard }));
      });
    const expired = await token("mine", { read: ["mine/"] }, { exp: 1 });
    const refused = (status: number): object => ({
      code: 1008,
      heard: [{ event: "error", data: { status } }],
    });
    expect(await opened(expired, "prefix=mine/", ORIGIN)).toMatchObject(refused(401));
    expect(await opened(mine, "prefix=theirs/", ORIGIN)).toMatchObject(refused(403));
    expect(await opened(mine, "prefx=mine/", ORIGIN)).toMatchObject(refused(400));
    // Other pages get no socket at all.
    const foreign = await opened(mine, "prefix=mine/", "https://evil.example");
    expect(foreign).toEqual({ code: 1006, heard: [] });
  });

  /**
   * Opens something with a token that has two seconds left, including the leeway for clock skew. A
   * machine that needs longer gets more.
   */
  const openedBriefly = async (
    open: (shown: string) => Promise<Response>,
    seconds = 2,
  ): Promise<Response> => {
    const exp = secondsFromNow(seconds - JWT_LEEWAY_MILLISECONDS / 1000);
    const answer = await open(await token("mine", { read: ["mine/"] }, { exp }));
    return answer.status === 401 && seconds < 30 ? openedBriefly(open, 2 * seconds) : answer;
  };

  test("an idle watch through etcd's gateway ends when its token expires", async () => {
    const body = { create_request: { key: b64("mine/quiet") } };
    const answer = await openedBriefly((shown) => post(shown, "/v3/watch", body));
    const lines = (await answer.text()).trim().split("\n");
    expect(lines.map((line) => JSON.parse(line) as object)).toMatchObject([
      { result: { created: true } },
      {
        error: {
          code: 16,
          message: "etcdserver: invalid auth token",
          details: [{ message: "the token has expired" }],
        },
      },
    ]);
  });

  test("a watch ends when its reader's token expires", async () => {
    const answer = await openedBriefly((shown) => ask(shown, "/watch?prefix=mine/"));
    const events = new EventSourceReader(answer);
    expect(await events.take(1)).toMatchObject([{ event: "ready" }]);
    await expect
      .poll(
        async () => {
          await jsonOf(await ask(mine, "/kv/mine/tick", { method: "PUT", body: "x" }));
          const [event] = await events.take(1);
          return event?.event;
        },
        { timeout: 60_000 },
      )
      .toBe("error");
    await events.close();
  });

  test("a caller that can't present a token watches by a ticket, which allows only that watch", async () => {
    await problemOf(await ask(mine, "/watch?prefix=theirs/", { method: "POST" }), 403);
    await problemOf(await ask(mine, "/watch?prefix=mine/&ticket=x", { method: "POST" }), 400);
    const offered = await ask(mine, "/watch?prefix=mine/ticket&previous", { method: "POST" });
    expect(offered.headers.get("cache-control")).toBe("no-store");
    const { url } = await jsonOf<{ url: string }>(offered, 201);
    const open = async (lastEventId = ""): Promise<EventSourceReader> => {
      const answer = await edge.fetch(url, { headers: { "last-event-id": lastEventId } });
      expect(answer.status).toBe(200);
      return new EventSourceReader(answer);
    };
    const events = await open();
    await events.take(1);
    for (const body of ["1", "2"]) {
      await jsonOf(await ask(mine, "/kv/mine/ticket", { method: "PUT", body }));
    }
    const [first, second] = await events.take(2);
    await events.close();
    expect(second?.data).toMatchObject({ value: "2", previous: { value: "1" } });
    const resumed = await open(first?.id);
    expect((await resumed.take(2))[1]).toEqual(second);
    await resumed.close();
    // A new ticket URL resumes at the same position. The suffix of the event ids stays out of URLs.
    const id = first?.id ?? "";
    const path = "/watch?prefix=mine/ticket&previous";
    const again = await ask(mine, path, { method: "POST", headers: { "last-event-id": id } });
    const next = (await jsonOf<{ url: string }>(again, 201)).url;
    expect(next).not.toContain(id.split(".")[2]);
    const followed = new EventSourceReader(await edge.fetch(next));
    const [, after] = await followed.take(2);
    expect(after?.data).toEqual(second?.data);
    await followed.close();
    await problemOf(await ask(mine, `${path}&lastEventId=${id}`, { method: "POST" }), 400);
    const elsewhere = [url.replace("mine", "theirs"), url.replace("/watch", "/kv")];
    for (const path of elsewhere) await problemOf(await edge.fetch(path), 401);
  });

  test("pages of listed origins may use tokens, and can read the problem JSON of a refusal", async () => {
    const headers = { origin: ORIGIN };
    const answer = await ask(mine, "/kv/theirs/a", { headers });
    expect(answer.headers.get("access-control-allow-origin")).toBe(ORIGIN);
    expect(answer.headers.get("access-control-expose-headers")).toContain("x-quorate-session");
    await problemOf(answer, 403);
    await problemOf(await ask(mine, "/kv/mine/a", { headers: { origin: "https://evil" } }), 403);
  });
}

/** Rate limiting of one caller needs no members. */
export function rateSuite(start: StartEdge): void {
  test("a caller over its rate limit gets 429 and Retry-After, and others are served", async () => {
    const key = await makeKey("HS256", "k1");
    const edge = await start(["http://127.0.0.1:9"], {
      QUORATE_JWT_KEYS: JSON.stringify(key.jwk),
      QUORATE_RATE_PER_SECOND: "5",
      QUORATE_ORIGINS: ORIGIN,
      QUORATE_TIMEOUT_MS: "500",
    });
    try {
      const ask = async (sub: string): Promise<Response> => {
        const shown = await key.sign({ sub, exp: secondsFromNow(60) });
        const headers = { authorization: `Bearer ${shown}`, origin: ORIGIN };
        return edge.fetch("/no-route", { headers });
      };
      const statuses: number[] = [];
      const asked = async (): Promise<void> => {
        const answer = await ask("eager");
        statuses.push(answer.status);
        if (answer.status === 429) {
          expect(answer.headers.get("retry-after")).toBe("1");
          expect(answer.headers.get("access-control-allow-origin")).toBe(ORIGIN);
          expect(await problemOf(answer, 429)).toMatchObject({ retryable: true, outcome: "none" });
        } else {
          await problemOf(answer, 404);
        }
      };
      // The requests are concurrent, because sequential ones on a slow machine might stay under the
      // limit.
      await Promise.all(Array.from({ length: 100 }, asked));
      expect(statuses.filter((status) => status === 404).length).toBeGreaterThanOrEqual(10);
      expect(statuses).toContain(429);
      // An EventSource would never reconnect after a 429.
      const claims = { sub: "eager", exp: secondsFromNow(60), quorate: { read: ["a"] } };
      const shown = await key.sign(claims);
      const headers = { authorization: `Bearer ${shown}`, accept: "text/event-stream" };
      const watches = Array.from({ length: 20 }, async () => {
        const answer = await edge.fetch("/watch?key=a", { headers });
        expect([answer.status, await answer.text()]).toEqual([
          200,
          expect.stringContaining("error"),
        ]);
      });
      await Promise.all(watches);
      await problemOf(await ask("calm"), 404);
    } finally {
      await edge.stop();
    }
  });
}
