/** A suite for the `Idempotency-Key` header on each route that writes. */
import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";
import { jsonOf, problemOf } from "../edge.ts";
import type { Edge } from "../edge.ts";

export const KEY_REUSED = { type: "urn:quorate:error:idempotencyKeyReused", outcome: "none" };

/** `line` is a method and a path. */
export type Send = (line: string, body?: string, headers?: object) => Promise<Response>;

/** Returns a function whose requests all have these headers. */
export function sender(edge: Pick<Edge, "fetch">, common: Record<string, string>): Send {
  return (line, body, headers) => {
    const [method = "", path = ""] = line.split(" ");
    return edge.fetch(path, { method, body: body ?? null, headers: { ...common, ...headers } });
  };
}

export function idempotencySuite(edgeOf: () => Edge): void {
  const withKey = (key: string = randomUUID()): Send =>
    sender(edgeOf(), { "idempotency-key": key });
  const plain: Send = (...request) => sender(edgeOf(), {})(...request);
  const valueOf = async (key: string): Promise<string> => (await plain(`GET /kv/${key}`)).text();
  const put = async (key: string, value: string): Promise<number> =>
    (await jsonOf<{ revision: number }>(await plain(`PUT /kv/${key}`, value))).revision;
  const summaryOf = async (response: Response): Promise<unknown[]> => [
    response.status,
    response.headers.get("etag"),
    await response.json(),
  ];

  test.for<[line: string, status: number, body?: string, headers?: object]>([
    ["PUT /kv/once", 200, "5"],
    ["PUT /kv?key=once&ttl=600", 200, "5"],
    ["PUT /kv/once", 200, "5", { "if-match": "*" }],
    ["PUT /kv/once", 412, "5", { "if-none-match": "*" }],
    ["DELETE /kv/once?previous", 200],
    ["DELETE /kv?prefix=once", 200],
    ["POST /increment?key=once", 200],
    ["POST /txn", 200, '{"do":[{"put":{"key":"once","value":"5","previous":true}}]}'],
    ["POST /lease", 201, '{"ttl":60}'],
  ])("a retry of %s gets the first %d, and has no effect", async ([line, status, ...rest]) => {
    const send = withKey();
    await put("once", "1");
    const first = await summaryOf(await send(line, ...rest));
    expect(first[0]).toBe(status);
    await put("once", "100");
    expect(await summaryOf(await send(line, ...rest))).toEqual(first);
    expect(await valueOf("once")).toBe("100");
  });

  test("a retried revoke succeeds again", async () => {
    const { id } = await jsonOf<{ id: string }>(await plain("POST /lease", '{"ttl":60}'), 201);
    const send = withKey();
    const first = await jsonOf(await send(`DELETE /lease/${id}`));
    expect(await jsonOf(await send(`DELETE /lease/${id}`))).toEqual(first);
  });

  test("a put that takes two transactions to find its ETag is replayed whole", async () => {
    const revision = await put("once/tags", "old");
    const headers = { "if-match": `"${revision}", "${revision + 1_000_000}"` };
    const send = withKey();
    const first = await jsonOf(await send("PUT /kv/once/tags", "new", headers));
    expect(await jsonOf(await send("PUT /kv/once/tags", "new", headers))).toEqual(first);
  });

  test("of concurrent requests with one key, the copies of one succeed and count once", async () => {
    const send = withKey();
    const amounts = ["1", "10", "1", "10", "1", "10"];
    const responses = await Promise.all(
      amounts.map(async (by) => (await send(`POST /increment?key=once/race&by=${by}`)).json()),
    );
    const value = await valueOf("once/race");
    expect(amounts).toContain(value);
    expect(responses).toMatchObject(amounts.map((by) => (by === value ? { value } : KEY_REUSED)));
  });

  test("another method, path, query, condition or body is refused", async () => {
    const send = withKey();
    const first = await jsonOf(await send("PUT /kv/once/used", ""));
    const others: Parameters<Send>[] = [
      ["DELETE /kv/once/used"],
      ["PUT /kv/once/other", ""],
      ["PUT /kv/once/used?ttl=60", ""],
      ["PUT /kv/once/used", "", { "if-match": "*" }],
      ["PUT /kv/once/used", "other"],
    ];
    for (const other of others) {
      expect(await problemOf(await send(...other), 422)).toMatchObject(KEY_REUSED);
    }
    expect(await jsonOf(await send("PUT /kv/once/used", ""))).toEqual(first);
    expect(await valueOf("once/used")).toBe("");
  });

  test.for([
    ["POST /lease", 201, '{"ttl":60}'],
    ["POST /txn", 200, '{"do":[{"delete":{"key":"once/60"}}]}'],
  ] as const)("%s compares its JSON, without white space", async ([line, status, body]) => {
    const send = withKey();
    const first = await jsonOf(await send(line, body), status);
    expect(await jsonOf(await send(line, ` ${body}\n`), status)).toEqual(first);
    await problemOf(await send(line, body.replace("60", "61")), 422);
  });

  test("a retry may quote the key, reorder the query and change its timeout", async () => {
    const key = randomUUID();
    const first = await jsonOf(await withKey(key)("POST /increment?key=once/same&by=2"));
    const retry = await withKey(`"${key}"`)("POST /increment?by=2&timeout=30000&key=once%2Fsame");
    expect(await jsonOf(retry)).toEqual(first);
  });

  test("a retry whose result was too large to keep is a 409, and has no effect", async () => {
    await put("once/large", "x".repeat(5000));
    const send = withKey();
    await jsonOf(await send("DELETE /kv/once/large?previous"));
    await put("once/large", "back");
    const problem = await problemOf(await send("DELETE /kv/once/large?previous"), 409);
    expect(problem).toMatchObject({ outcome: "unknown", retryable: false });
    expect(await valueOf("once/large")).toBe("back");
  });

  test("a malformed key is refused, and a malformed request doesn't use up its key", async () => {
    for (const key of ['""', '"open', "one, two", "k".repeat(256)]) {
      await problemOf(await withKey(key)("PUT /kv/once/malformed", "x"), 400);
    }
    await problemOf(await plain("GET /kv/once/malformed"), 404);
    const send = withKey();
    await problemOf(await send("PUT /kv/once/malformed?ttl=0", "x"), 400);
    await jsonOf(await send("PUT /kv/once/malformed", "x"));
  });

  test("a compaction and Deno KV's writes can't be deduplicated, so they refuse a key", async () => {
    const body = JSON.stringify({ key: btoa("once/gateway") });
    await problemOf(await withKey()("POST /v3/kv/compaction", '{"revision":1}'), 400);
    expect(await jsonOf(await withKey()("POST /v3/kv/range", body))).not.toHaveProperty("kvs");
    const write = await withKey()("POST /deno-kv/default/atomic_write", "");
    expect([write.status, await write.text()]).toEqual([
      400,
      expect.stringContaining("Idempotency-Key"),
    ]);
  });

  test("a write of the JSON gateway with an Idempotency-Key applies once", async () => {
    const twice = async (path: string, message: object) => {
      const send = withKey();
      const first = await jsonOf<{ header: object; ID?: string }>(
        await send(`POST /v3/${path}`, JSON.stringify(message)),
      );
      const second = await jsonOf(await send(`POST /v3/${path}`, JSON.stringify(message)));
      expect(second).toEqual({ ...first, header: expect.anything() });
      return first;
    };
    const key = btoa("once/keyed-gateway");
    const { ID } = await twice("lease/grant", { TTL: 60 });
    await twice("kv/put", { key, lease: ID, prev_kv: true });
    await twice("kv/txn", { success: [{ request_put: { key, lease: ID } }] });
    expect(await twice("kv/deleterange", { key, prev_kv: true })).toMatchObject({
      deleted: "1",
      prev_kvs: [{ version: "2", lease: ID }],
    });
    await twice("lease/revoke", { ID });
  });
}
