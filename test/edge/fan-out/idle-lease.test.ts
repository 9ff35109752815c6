/**
 * Idle leases in workerd, in front of a real member. Sockets survive the hub's hibernation, pings
 * don't wake it, its alarm renews the leases, and releasing a lease revokes it. The test substitutes
 * for the clients, whose pings are 50 seconds apart.
 */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { connect, idleLease } from "../../../shared/sdk/client/index.ts";
import type { Store } from "../../../shared/sdk/client/index.ts";
import { CLOSE_GIVEN_UP, PING, pongOf } from "../../../shared/wire/idle-lease.ts";
import type { Pong } from "../../../shared/wire/idle-lease.ts";
import { decodeReplyBatch, encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { WORKER_NAME } from "../../../node-runner/cli/dev/edge.ts";
import type { RunningEdge } from "../../../node-runner/cli/dev/edge.ts";
import { makeKey, secondsFromNow } from "../../support/clients/tokens.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster } from "../../support/processes/cluster.ts";
import { freePorts } from "../../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { urlsOf } from "../suites/proxy-suite.ts";
import { startStrict } from "../strict-platform.ts";

const SECRET = "idle-secret";
const KEY = await makeKey("ES256", "k1");
const PATIENCE = { timeout: 60_000, interval: 100 };
const ENTRY = join(import.meta.dirname, "..", "..", "worker", "faults", "quick-rounds.ts");

/** A lease owner's socket to a hub. */
class Owner {
  readonly socket: WebSocket;
  readonly #heard: (string | ArrayBuffer)[] = [];
  closedBy: number | undefined;

  constructor(url: string, lease: bigint, token = SECRET) {
    this.socket = new WebSocket(`${url.replace("http", "ws")}/link?idle=${lease}`);
    this.socket.binaryType = "arraybuffer";
    this.socket.addEventListener("message", ({ data }) => {
      this.#heard.push(data as string | ArrayBuffer);
    });
    this.socket.addEventListener("close", ({ code }) => (this.closedBy = code));
    this.socket.addEventListener("open", () => {
      const hello = { kind: "hello", version: 1, role: "client", token } as const;
      const request = { method: "leaseKeepAlive", ids: [lease] } as const;
      const how = { timeoutMilliseconds: 0, requireLeader: true };
      const call = { ...how, kind: "call", id: 1, request } as const;
      this.socket.send(Uint8Array.from(joinFrames([hello, call].map(encodeCallFrame))));
    });
  }

  async next(): Promise<string | ArrayBuffer> {
    await expect.poll(() => this.#heard.length, PATIENCE).toBeGreaterThan(0);
    return this.#heard.shift() as string | ArrayBuffer;
  }

  async pong(): Promise<Pong | undefined> {
    const text = await this.next();
    return typeof text === "string" ? pongOf(text) : undefined;
  }

  ping(): Promise<Pong | undefined> {
    this.socket.send(PING);
    return this.pong();
  }

  /** Waits until a renewal round other than this one is confirmed. */
  async granted(after: string | undefined): Promise<string> {
    let round = "";
    const isNew = async (): Promise<boolean> => {
      const pong = await this.ping();
      round = pong?.round ?? "";
      return pong?.granted === true && round !== after;
    };
    await expect.poll(isNew, PATIENCE).toBe(true);
    return round;
  }
}

describe("idle leases in workerd", () => {
  const dataDir = makeTempDir("idle");
  let cluster: Cluster;
  let edge: RunningEdge;
  let url: string;
  let store: Store<string>;
  beforeAll(async () => {
    cluster = await startQuorate({ members: 1 });
    const [port = 0] = await freePorts(1);
    url = `http://127.0.0.1:${port}`;
    const variables = {
      QUORATE_SECRET: SECRET,
      QUORATE_TIMEOUT_MS: "30000",
      QUORATE_JWT_KEYS: JSON.stringify({ keys: [KEY.jwk] }),
      QUORATE_JWT_AUDIENCE: "quorate",
    };
    edge = await startStrict({ port, peers: urlsOf(cluster), dataDir, entry: ENTRY, variables });
    store = connect({ edge: url, token: SECRET, transport: "post" });
  });
  afterAll(async () => {
    store?.close();
    await edge?.stop();
    await cluster?.stop();
    removeTempDir(dataDir);
  });

  const starts = async (): Promise<number> => {
    const headers = { authorization: `Bearer ${SECRET}` };
    return (await (await fetch(`${url}/starts`, { headers })).json()) as number;
  };
  const hubs = async (): Promise<string> => {
    const names = ["idle-leases:0", "idle-leases:0:enam"];
    for (const name of names) {
      const how = { name, webSockets: "hibernate" } as const;
      try {
        await edge.runtime.unsafeEvictDurableObject(WORKER_NAME, "LeaseHub", how);
        return name;
      } catch {
        // The hub has the other of the two names.
      }
    }
    throw new Error("no hub of idle leases runs");
  };
  const secondsLeft = async (id: bigint): Promise<number> => {
    const headers = { authorization: `Bearer ${SECRET}` };
    const answer = await fetch(`${url}/lease/${id}`, { headers });
    return answer.ok ? ((await answer.json()) as { ttl: number }).ttl : 0;
  };

  test("a hibernating hub responds to pings, wakes for its rounds, and renews all leases", async () => {
    const leases = await Promise.all(Array.from({ length: 100 }, () => store.lease(300)));
    const owners = leases.map(({ id }) => new Owner(url, id));
    const [owner] = owners as [Owner];
    const first = await owner.pong();
    expect(first).toBeDefined();
    await Promise.all(owners.slice(1).map((each) => each.pong()));
    let round = await owner.granted(first?.round);
    for (let sleep = 0; sleep < 2; sleep += 1) {
      await hubs();
      const before = await starts();
      expect(await owner.ping()).toEqual({ round, granted: true });
      expect(await starts()).toBe(before);
      round = await owner.granted(round);
      expect(await starts()).toBe(before + 1);
    }
    // At least 8 seconds have passed, and only the hub has renewed the leases.
    const left = await Promise.all(leases.map(({ id }) => secondsLeft(id)));
    expect(Math.min(...left)).toBeGreaterThan(293);
    for (const { socket } of owners) socket.close();
  });

  test("a lease that is gone closes its socket, and the others live on", async () => {
    const [ended, living] = [await store.lease(300), await store.lease(300)];
    const owners = [new Owner(url, ended.id), new Owner(url, living.id)] as const;
    const before = await owners[1].pong();
    await owners[0].pong();
    await ended.revoke();
    await owners[1].granted(before?.round);
    await expect.poll(() => owners[0].closedBy, PATIENCE).toBe(4404);
    expect(owners[1].closedBy).toBeUndefined();
    owners[1].socket.close(CLOSE_GIVEN_UP);
    await expect.poll(() => secondsLeft(living.id), PATIENCE).toBe(0);
  });

  test("a caller without a token is refused with the reason", async () => {
    const owner = new Owner(url, 5n, "wrong");
    const [bye] = decodeReplyBatch(new Uint8Array((await owner.next()) as ArrayBuffer));
    expect(bye).toMatchObject({ kind: "bye", failure: { status: "unauthenticated" } });
    await expect.poll(() => owner.closedBy, PATIENCE).toBe(1008);
  });

  test("an app's hook decides whose lease a hub renews", async () => {
    const hooked = `${url}/hooked`;
    const claims = { aud: "quorate", exp: secondsFromNow(600) };
    const token = await KEY.sign({ ...claims, sub: "ada" });
    const ada = connect({ edge: hooked, token, transport: "post" });
    onTestFinished(() => ada.close());
    const { id } = await ada.lease(300);
    const owner = new Owner(hooked, id, token);
    const first = await owner.pong();
    expect(first).toBeDefined();
    await owner.granted(first?.round);

    const other = new Owner(hooked, id, await KEY.sign({ ...claims, sub: "bob" }));
    await expect.poll(() => other.closedBy, PATIENCE).toBe(1008);
    owner.socket.close(CLOSE_GIVEN_UP);
    await expect.poll(() => secondsLeft(id), PATIENCE).toBe(0);
  });

  test("the client's idle lease holds a key until it is revoked, at a member and at the edge", async () => {
    const member = connect({ endpoints: urlsOf(cluster) });
    for (const each of [store, member]) {
      const lease = await idleLease(each, { ttl: 300 });
      await each.put("online/ada", "1", { lease });
      expect((await each.get("online/ada"))?.lease).toBe(lease.id);
      await lease.revoke();
      expect(await each.get("online/ada")).toBeUndefined();
    }
    await expect(idleLease(member, { ttl: 60 })).rejects.toThrow("300 seconds or more");
    member.close();
  });
});
