/** A suite for what keeps the tenants of an edge apart: leases, idempotency keys and limits per caller. */
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { EMPTY, prefixEnd, textOf, utf8 } from "../../../shared/base/bytes.ts";
import { connect } from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { decodeReplyBatch, encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { LINK_VERSION } from "../../../shared/wire/link.ts";
import type { LinkCallFrame } from "../../../shared/wire/link.ts";
import { READ_LEASES, encodeReadLease } from "../../../shared/wire/read-lease.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import type { TokenKey } from "../../support/clients/tokens.ts";
import { PATIENT, jsonOf, problemOf } from "../edge.ts";
import type { Edge, StartEdge } from "../edge.ts";

const RATE = 20;
const WRITE_BYTES = 100_000;
const WATCHES = 3;
const PATIENCE = { timeout: 30_000, interval: 250 };
const PLAIN_PUT = { lease: 0n, previousKv: false, ignoreValue: false, ignoreLease: false };

export function tenantSuite(start: StartEdge, peers: () => readonly string[]): void {
  let edge: Edge;
  let key: TokenKey;
  const stores: Store<string>[] = [];
  beforeAll(async () => {
    key = await makeKey("HS256", "k1");
    edge = await start(peers(), {
      QUORATE_JWT_KEYS: JSON.stringify(key.jwk),
      QUORATE_RATE_PER_SECOND: `${RATE}`,
      QUORATE_MAX_WRITE_BYTES_PER_CALLER: `${WRITE_BYTES}`,
      QUORATE_MAX_WATCHES_PER_CALLER: `${WATCHES}`,
      ...PATIENT,
    });
  });
  afterEach(() => stores.splice(0).forEach((store) => store.close()));
  afterAll(() => edge?.stop());

  /** By default the token may read and write below its own name. */
  const token = (sub: string, quorate: object = {}): Promise<string> => {
    const own = { read: [`${sub}/`], write: [`${sub}/`] };
    return key.sign({ sub, exp: secondsFromNow(600), quorate: { ...own, ...quorate } });
  };
  const ask = (shown: string, path: string, method = "GET", body?: string): Promise<Response> =>
    edge.fetch(path, { method, body: body ?? null, headers: { authorization: `Bearer ${shown}` } });
  const grant = async (shown: string): Promise<string> =>
    (await jsonOf<{ id: string }>(await ask(shown, "/lease", "POST", '{"ttl":60}'), 201)).id;

  /** Uses a WebSocket if the edge serves one, unless `isPosted`. */
  function client(shown: string, isPosted = false): Store<string> {
    // Hundreds of calls at once take over the default ten seconds in the slowest runtime.
    const options = { token: shown, timeoutMilliseconds: 60_000 };
    const store =
      edge.url === undefined || isPosted
        ? connect({
            ...options,
            edge: "http://edge.invalid",
            transport: "post",
            platform: { fetch: (url, init) => edge.fetch(new URL(url).pathname, init) },
          })
        : connect({ ...options, edge: edge.url });
    stores.push(store);
    return store;
  }

  test("a read-only token can't list, renew or revoke its tenant's leases", async () => {
    const writer = await token("shop");
    const id = await grant(writer);
    await jsonOf(await ask(writer, `/kv/shop/lock?lease=${id}`, "PUT", "x"));
    const reader = await token("visitor", { tenant: "shop", write: [] });
    await problemOf(await ask(reader, `/lease/${id}?keys`), 403);
    await problemOf(await ask(reader, `/lease/${id}/keepalive`, "POST"), 403);
    await problemOf(await ask(reader, `/lease/${id}`, "DELETE"), 403);
    const revoke = await ask(reader, "/v3/lease/revoke", "POST", JSON.stringify({ ID: id }));
    await problemOf(revoke, 403);
    // Permission to hold read leases doesn't make it a writer.
    const holder = await token("visitor", { tenant: "shop", write: [textOf(READ_LEASES)] });
    await problemOf(await ask(holder, `/lease/${id}`, "DELETE"), 404);
    await jsonOf(await ask(writer, `/lease/${id}`, "DELETE"));
  });

  test("a key's TTL is visible to whoever may read the key, and to nobody else", async () => {
    const [own, other] = [await token("ttl"), await token("curious")];
    await client(own).put("ttl/k", "v", { ttl: 600 });
    const reader = await token("ttl-reader", { read: ["ttl/"], write: [] });
    for (const store of [client(own), client(own, true), client(reader)]) {
      expect(await store.secondsLeft("ttl/k")).toBeGreaterThan(500);
    }
    const id = (await client(own).get("ttl/k"))?.lease ?? 0n;
    expect(await jsonOf(await ask(own, `/lease/${id}`))).toMatchObject({ grantedTtl: 600 });
    await problemOf(await ask(own, `/lease/${id}?keys`), 404);
    await problemOf(await ask(other, `/lease/${id}`), 404);
    const query = { method: "leaseTimeToLive", id, keys: false } as const;
    for (const isPosted of [false, true]) {
      expect(await client(own, isPosted).scope.client.call(query)).toMatchObject({ keys: [] });
      const hidden = await client(other, isPosted).scope.client.call(query);
      expect(hidden).toMatchObject({ ttlSeconds: -1, keys: [] });
    }
  });

  test("a read lease needs permission to read its range, and holders can't list each other", async () => {
    const prefix = textOf(READ_LEASES);
    const store = client(await token("near", { read: ["near/", prefix], write: [prefix] }));
    const askFor = (range: string): Promise<unknown> => {
      const rangeEnd = prefixEnd(utf8(range)) ?? EMPTY;
      const value = encodeReadLease({ state: "asked", key: utf8(range), rangeEnd });
      return store.put(`${prefix}near`, textOf(value));
    };
    await askFor("near/");
    await expect(askFor("far/")).rejects.toThrow("permission denied");
    await expect(store.list({ prefix })).rejects.toThrow("permission denied");
    await store.delete(`${prefix}near`);
  });

  test("an idempotency key deduplicates only its own caller's writes", async () => {
    const identity = { client: utf8(`${Math.random()}`), sequence: 1, floor: 2 ** 40 };
    const put = async (name: string): Promise<number | undefined> => {
      const op = { kind: "put", key: utf8(`${name}/k`), value: EMPTY, ...PLAIN_PUT } as const;
      const call = { id: 1, timeoutMilliseconds: 0, requireLeader: false, identity };
      const frames: LinkCallFrame[] = [
        { kind: "hello", version: LINK_VERSION, role: "client", token: await token(name) },
        { kind: "call", ...call, request: { method: "put", op } },
      ];
      const answer = await edge.fetch("/link", {
        method: "POST",
        headers: { "content-type": "application/cbor" },
        body: Uint8Array.from(joinFrames(frames.map(encodeCallFrame))),
      });
      const [, reply] = decodeReplyBatch(new Uint8Array(await answer.arrayBuffer()));
      return reply?.kind === "result" ? reply.response.header.revision : undefined;
    };
    const first = await put("first");
    expect(await put("second")).toBeGreaterThan(first ?? Infinity);
    expect(await put("first")).toBe(first);
  });

  test("calls on a link count against the rate limit, which costs no lease and no other caller", async () => {
    const store = client(await token("eager"));
    const { id } = await store.lease(60);
    const began = Date.now();
    const puts = Array.from({ length: 20 * RATE }, (_, each) => store.put(`eager/${each}`, ""));
    const renewal = store.scope.client.call({ method: "leaseKeepAlive", ids: [id] });
    const renewed = edge.url === undefined ? renewal.catch(() => undefined) : renewal;
    const failures = (await Promise.allSettled(puts)).filter((each) => "reason" in each);
    const allowed = RATE * (2 + (Date.now() - began) / 1000) + 1;
    expect(puts.length - failures.length).toBeLessThanOrEqual(allowed);
    expect(String(failures[0]?.reason)).toContain("too many requests");
    await renewed;
    await client(await token("calm")).put("calm/k", "v");
  });

  test("a caller over its written bytes can still read and delete, on every protocol", async () => {
    const shown = await token("bulk");
    const store = client(shown);
    // A write above the burst size passes once, and leaves a debt of several seconds.
    await store.put("bulk/k", "x".repeat(14 * WRITE_BYTES));
    const setting = "QUORATE_MAX_WRITE_BYTES_PER_CALLER";
    await expect(store.put("bulk/more", "x")).rejects.toThrow(setting);
    const gatewayPut = JSON.stringify({ key: btoa("bulk/more") });
    for (const answer of [
      await ask(shown, "/kv/bulk/more", "PUT", "x"),
      await ask(shown, "/v3/kv/put", "POST", gatewayPut),
    ]) {
      expect([answer.status, await answer.text()]).toEqual([429, expect.stringContaining(setting)]);
    }
    expect(await store.get("bulk/more")).toBeUndefined();
    expect((await store.delete("bulk/k")).deleted).toBe(1);
    await client(await token("modest")).put("modest/k", "v");
  });

  test("a caller's watches are counted over all protocols, and count no more once closed", async () => {
    const shown = await token("fan");
    const create = JSON.stringify({ create_request: { key: btoa("fan/k") } });
    const events = (): Promise<Response> => ask(shown, "/watch?prefix=fan/");
    const gateway = (): Promise<Response> => ask(shown, "/v3/watch", "POST", create);
    const open = [await events(), await gateway()];
    expect(open.map(({ status }) => status)).toEqual([200, 200]);
    const store = client(shown);
    const linked = edge.url === undefined ? undefined : store.watch({ prefix: "fan/" });
    await linked?.ready;
    const third = linked === undefined ? await events() : undefined;
    const setting = "QUORATE_MAX_WATCHES_PER_CALLER";
    for (const refused of [await events(), await gateway()]) {
      expect(await refused.text()).toContain(setting);
    }
    if (linked) await expect(store.watch({ prefix: "fan/" }).ready).rejects.toThrow(setting);
    open.push(await ask(await token("other"), "/watch?prefix=other/"));
    expect(open.at(-1)?.status).toBe(200);
    linked?.close();
    await third?.body?.cancel();
    const reopens = async (): Promise<number> => {
      open.push(await gateway());
      return open.at(-1)?.status ?? 0;
    };
    await expect.poll(reopens, PATIENCE).toBe(200);
    await Promise.all(open.map(async ({ body }) => body?.cancel()));
  });
}
