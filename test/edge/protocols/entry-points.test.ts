/**
 * The conformance suite of the edge's call path: the same calls through all five entry points, in front of
 * Node members and in a serverless store. A test leaves an entry point out only for a difference that
 * `docs/reference/connections.md` lists.
 */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { LIMITS } from "../../../shared/base/limits.ts";
import { within } from "../../../shared/base/time/timers.ts";
import { connect, functionsOf } from "../../../shared/sdk/client/index.ts";
import type { FunctionTx } from "../../../shared/sdk/client/index.ts";
import { decodeCallBatch } from "../../../shared/wire/link-codec.ts";
import { failureIn, type Failure } from "../../support/clients/entry-calls.ts";
import { makeKey, secondsFromNow, type TokenKey } from "../../support/clients/tokens.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { answered } from "../edge.ts";
import {
  ENTRY_NAMES,
  deployNodeMembers,
  deployServerless,
  objectCalls,
  openEntry,
} from "../entry-points.ts";
import type { Deployment, Entry, EntryName, Identity } from "../entry-points.ts";

const SECRET = "the-entry-points-tests-secret-of-32-chars";
/** Calls time out after a minute, so without a hedge a read leaves a silent member only after 20 seconds. */
const BEFORE_FAILOVER_MILLISECONDS = 15_000;
const HUB_CALLS = /^leases:/;

const except = (left: EntryName): EntryName[] => ENTRY_NAMES.filter((name) => name !== left);

function failureOf(call: Promise<unknown>): Promise<Failure> {
  return call.then(() => expect.unreachable("the call has succeeded"), failureIn);
}

const failure = (message: RegExp) => ({ message: expect.stringMatching(message), outcome: "none" });

describe.each([
  { kind: "Node members", deploy: deployNodeMembers },
  { kind: "a serverless store", deploy: deployServerless },
])("on $kind", ({ deploy }) => {
  const dataDir = makeTempDir("entry-points");
  let deployment: Deployment;
  let key: TokenKey;

  /** Opens an entry point, whose client has connected by the time that counts and faults begin. */
  async function open(name: EntryName, identity: Partial<Identity> = {}): Promise<Entry> {
    const entry = openEntry(name, deployment.edge.url, { token: SECRET, ...identity });
    await entry.put("shop/warm", "up");
    await deployment.reset();
    return entry;
  }

  beforeAll(async () => {
    key = await makeKey("HS256", "k1");
    deployment = await deploy(dataDir, {
      QUORATE_SECRET: SECRET,
      QUORATE_JWT_KEYS: JSON.stringify(key.jwk),
      QUORATE_TIMEOUT_MS: "60000",
      QUORATE_REPLICAS: "near/",
      QUORATE_REPLICA_WAIT_MS: "10000",
    });
    const init = { method: "PUT", headers: { authorization: `Bearer ${SECRET}` }, body: "near" };
    await (await answered(() => deployment.edge.fetch("/kv/near/a", init))).text();
  });
  beforeEach(() => deployment.reset());
  afterAll(async () => {
    await deployment?.stop();
    removeTempDir(dataDir);
  });

  // This comes first, because on a slow machine other reads could use up the isolate's budget of hedges.
  test.for(ENTRY_NAMES)("%s: a read that hangs at one member is hedged", async (name) => {
    using entry = await open(name);
    await deployment.hangReads("next");
    const got = await within(entry.get("shop/warm"), {
      milliseconds: BEFORE_FAILOVER_MILLISECONDS,
    });
    expect([got?.value, await deployment.faults()]).toEqual(["up", 1]);
  });

  test.for(ENTRY_NAMES)("%s: a refusal has the member's text, and no effect", async (name) => {
    using entry = await open(name);
    expect(await failureOf(entry.put("a", "v", "77"))).toEqual(failure(/lease not found/));
    const future = entry.get("a", { revision: 1e9 });
    expect(await failureOf(future)).toEqual(failure(/future revision/));
  });

  test.for(ENTRY_NAMES)("%s: a value beyond the limit is refused", async (name) => {
    using entry = await open(name);
    const value = "v".repeat(LIMITS.requestBytesMax + 1);
    expect(await failureOf(entry.put("large", value))).toEqual(failure(/too large|larger than/));
  });

  test.for(ENTRY_NAMES)("%s: a write whose response is lost is applied once", async (name) => {
    using entry = await open(name);
    if (entry.loseMessage === undefined) await deployment.loseResponse();
    else entry.loseMessage();
    await entry.put(`once/${name}`, "v");
    expect(await deployment.faults()).toBe(name === "socket" ? 0 : 1);
    expect(await entry.get(`once/${name}`)).toEqual({ value: "v", version: 1 });
  });

  test.for(except("binding"))(
    "%s: a function whose response is lost commits once",
    async (name) => {
      using entry = await open(name);
      if (entry.loseMessage === undefined) await deployment.loseResponse();
      else entry.loseMessage();
      await entry.run("count", `counted/${name}`);
      expect(await deployment.faults()).toBe(name === "socket" ? 0 : 1);
      expect(await entry.get(`counted/${name}`)).toEqual({ value: "+", version: 1 });
    },
  );

  test.for(except("binding"))("%s: a function that hangs fails at its own limit", async (name) => {
    using entry = await open(name);
    expect(await failureOf(entry.run("hang"))).toEqual(failure(/hang timed out after 50 ms/));
  });

  test.for(ENTRY_NAMES)("%s: a replica serves the reads that it covers", async (name) => {
    using entry = await open(name);
    const read = async () => {
      await deployment.reset();
      const got = await entry.get("near/a", { consistency: "serializable" });
      return { value: got?.value, memberReads: await deployment.memberReads() };
    };
    await expect.poll(read, { timeout: 60_000 }).toEqual({ value: "near", memberReads: 0 });
    await entry.get("shop/warm", { consistency: "serializable" });
    expect(await deployment.memberReads()).toBeGreaterThan(0);
  });

  test.for(ENTRY_NAMES)("%s: a renewal goes through a lease hub", async (name) => {
    using entry = await open(name);
    expect(await entry.renew([await entry.grant()])).toEqual([600]);
    expect(await objectCalls(deployment, HUB_CALLS)).toBe(1);
  });

  // At the other entry points, each renewal is a request of its own.
  test.for(["socket", "openStore"] as const)(
    "%s: 500 renewals share a hub's call",
    async (name) => {
      using entry = await open(name);
      const lease = await entry.grant();
      const ids = Array.from({ length: 500 }, (_, place) => (place % 2 === 0 ? lease : "77"));
      expect(await entry.renew(ids)).toEqual(ids.map((id) => (id === lease ? 600 : 0)));
      expect(await objectCalls(deployment, HUB_CALLS)).toBe(1);
    },
  );

  test.for(except("openStore"))(
    "%s: a tenant reaches only its own keys and leases",
    async (name) => {
      using admin = await open("http");
      const foreign = await admin.grant();
      const permissions = { read: ["shop/"], write: ["shop/"], tenant: "shop" };
      const token = await key.sign({ sub: "ann", exp: secondsFromNow(600), quorate: permissions });
      using entry = await open(name, { token, permissions });
      expect(await failureOf(entry.get("near/a"))).toEqual(failure(/permission denied/));
      expect(await failureOf(entry.put("other", "v"))).toEqual(failure(/permission denied/));
      expect(await failureOf(entry.renew([foreign]))).toEqual(failure(/lease not found/));
      expect(await objectCalls(deployment, /^(leases|replica):/)).toBe(0);
      expect(await entry.renew([await entry.grant()])).toEqual([600]);
    },
  );

  test.for(except("binding"))("%s: a read fails at its caller's timeout", async (name) => {
    using entry = await open(name);
    await deployment.hangReads("all");
    const reading = failureOf(entry.get("shop/warm", { timeoutMilliseconds: 300 }));
    const failed = await within(reading, { milliseconds: BEFORE_FAILOVER_MILLISECONDS });
    expect(failed).toEqual(failure(/timed out/));
  });

  if (deploy !== deployServerless) return;

  test.for(ENTRY_NAMES)("%s: the first write creates a named store", async (name) => {
    using entry = await open(name, { store: `new-${name.toLowerCase()}` });
    expect(await entry.get("shop/warm")).toEqual({ value: "up", version: 1 });
  });

  test("a page's puts and function calls leave together, and apply in order", async () => {
    const permissions = { read: ["shop/"], write: ["shop/"], functions: ["count"] };
    const token = await key.sign({ sub: "ann", exp: secondsFromNow(600), quorate: permissions });
    const writesPerBatch: number[] = [];
    class CountingSocket extends WebSocket {
      override send(data: string | Uint8Array): void {
        const frames = typeof data === "string" ? [] : decodeCallBatch(data);
        const writes = frames.filter((frame) => frame.kind === "call" && frame.identity);
        if (writes.length > 0) writesPerBatch.push(writes.length);
        super.send(data);
      }
    }
    const platform = { openSocket: (url: string) => new CountingSocket(url) };
    const options = { token, platform, ordered: true, timeoutMilliseconds: 60_000 };
    await using store = connect({ edge: deployment.edge.url, ...options });
    await store.get("shop/page");
    type Counter = { definitions: { count: (tx: FunctionTx, key: string) => void } };
    const { count } = functionsOf<Counter>(store);
    const calls = ["a", "b", "c", "d"].flatMap((letter) => [
      store.put("shop/page", letter),
      ...Array.from({ length: 4 }, () => count("shop/page")),
    ]);
    await Promise.all(calls);
    expect(await store.get("shop/page")).toMatchObject({ value: "d++++", version: 20 });
    expect(writesPerBatch[0]).toBe(20);
    // An election may repeat them all. A hop that broke their order would cause about 200 repetitions.
    expect(writesPerBatch.reduce((a, b) => a + b)).toBeLessThanOrEqual(60);
  });

  test("a socket's writes keep their order while their store is created", async () => {
    await using store = connect({
      edge: deployment.edge.url,
      token: SECRET,
      store: "ordered",
      timeoutMilliseconds: 60_000,
    });
    await store.get("a");
    const [put, removed] = await Promise.all([store.put("a", "v"), store.delete("a")]);
    expect(removed).toMatchObject({ deleted: 1, revision: put.revision + 1 });
  });

  test.for(ENTRY_NAMES)(
    "%s: with one voter, a read and a renewal cost one call each",
    async (name) => {
      const headers = { authorization: `Bearer ${SECRET}` };
      const init = { method: "PUT", headers, body: '{ "voters": 1 }' };
      await (await deployment.edge.fetch("/stores/solo", init)).text();
      using entry = await open(name, { store: "solo" });
      const lease = await entry.grant();
      await deployment.reset();
      await entry.get("shop/warm");
      expect(await entry.renew([lease])).toEqual([600]);
      expect(await objectCalls(deployment, /solo.* link$/)).toBe(2);
      expect(await objectCalls(deployment, /solo|^leases:/)).toBe(2);
    },
  );
});
