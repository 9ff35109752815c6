/**
 * `Idempotency-Key` with tokens, functions, named stores and restarts, serverless and in front of a
 * Node member. `test/edge/suites/idempotency-suite.ts` covers the single routes.
 */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { PATIENT, jsonOf, problemOf, startEvictable } from "../../edge/edge.ts";
import type { Edge } from "../../edge/edge.ts";
import { KEY_REUSED, type Send, sender } from "../../edge/suites/idempotency-suite.ts";
import { OPENING_BALANCE } from "../../support/bank-functions.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import { type Cluster, startQuorate } from "../../support/processes/cluster.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const entry = join(import.meta.dirname, "..", "..", "worker", "apps", "functions-app.ts");
const SECRET = "the secret of an edge that deduplicates";
const signer = await makeKey("HS256", "k1");
const variables = {
  ...PATIENT,
  QUORATE_SECRET: SECRET,
  QUORATE_JWT_KEYS: JSON.stringify(signer.jwk),
};

function tokenOf(sub: string, more: object = {}, seconds = 600): Promise<string> {
  const quorate = { read: [""], write: [""], tenant: "acme", functions: ["transfer"], ...more };
  return signer.sign({ sub, exp: secondsFromNow(seconds), quorate });
}

describe.for(["serverless", "in front of a member"])("%s", (mode) => {
  const dataDir = makeTempDir("idempotency");
  let cluster: Cluster | undefined;
  let edge: Edge;
  async function startEdge(): Promise<void> {
    const peers = cluster?.addresses.map((address) => `http://${address}`) ?? "durable";
    edge = await startEvictable({ peers, dataDir, entry, variables });
  }
  beforeAll(async () => {
    if (mode !== "serverless") cluster = await startQuorate({ members: 1 });
    await startEdge();
  });
  afterAll(async () => {
    await edge?.stop();
    await cluster?.stop();
    removeTempDir(dataDir);
  });
  const withKey = (key: string, token = SECRET): Send =>
    sender(edge, { "idempotency-key": key, authorization: `Bearer ${token}` });

  test("a key is its caller's own, also with a new token and after a restart", async () => {
    async function incrementAsEach(seconds: number): Promise<string[]> {
      const tokens = [
        SECRET,
        await tokenOf("ada", {}, seconds),
        await tokenOf("bob", {}, seconds),
        await tokenOf("root", { admin: true }, seconds),
      ];
      const sums: string[] = [];
      for (const token of tokens) {
        const response = await withKey("shared", token)("POST /increment?key=visits");
        sums.push((await jsonOf<{ value: string }>(response)).value);
      }
      return sums;
    }
    expect(await incrementAsEach(600)).toEqual(["1", "2", "3", "4"]);
    await edge.stop();
    await cluster?.members[0]?.stop();
    await cluster?.members[0]?.start();
    await startEdge();
    await problemOf(await withKey("shared")("POST /increment?key=other"), 422);
    expect(await incrementAsEach(900)).toEqual(["1", "2", "3", "4"]);
  });

  test("a tenant's retried grant names the lease that exists", async () => {
    const send = withKey("grant", await tokenOf("ada"));
    const first = await jsonOf<{ id: string }>(await send("POST /lease", '{"ttl":60}'), 201);
    expect(await jsonOf(await send("POST /lease", '{"ttl":60}'), 201)).toEqual(first);
    await jsonOf(await send(`POST /lease/${first.id}/keepalive`));
  });

  test("a forbidden request neither uses up a key nor gets a stored response", async () => {
    const denied = withKey("denied", await tokenOf("ada", { write: [] }));
    await problemOf(await denied("PUT /kv/denied", "1"), 403);
    await jsonOf(await withKey("denied", await tokenOf("ada"))("PUT /kv/denied", "2"));
    await problemOf(await denied("PUT /kv/denied", "2"), 403);
  });

  test("a function commits once, and its retry gets the first result", async () => {
    const send = withKey("transfer", await tokenOf("ada"));
    const everything = JSON.stringify(["a", "b", OPENING_BALANCE]);
    for (let copy = 0; copy < 2; copy += 1) {
      const response = await send("POST /functions/transfer", everything);
      expect(await jsonOf(response)).toMatchObject({ result: 0 });
    }
    const other = await send("POST /functions/transfer", '["b","a",1]');
    expect(await problemOf(other, 422)).toMatchObject(KEY_REUSED);
    expect(await (await send("GET /kv/accounts/b")).json()).toBe(2 * OPENING_BALANCE);
  });

  if (mode !== "serverless") return;

  test("each named store has its own keys, from the write that creates it", async () => {
    const send = withKey("first");
    for (const name of ["one", "two", "one", "two"]) {
      const response = await send(`POST /stores/${name}/increment?key=${name}`);
      expect(await jsonOf(response)).toEqual({ value: "1", revision: 2 });
    }
    await jsonOf(await send("PUT /stores/three/kv/a", "1", { "if-none-match": "*" }), 201);
    await problemOf(await send("PUT /stores/three/kv/a", "2"), 422);
    await jsonOf(await send("DELETE /stores/three"));
    await problemOf(await send("PUT /stores/three/kv/a", "2"), 404);
  });
});
