/**
 * A serverless store: three voters in Durable Objects of the Worker itself, in local workerd. It
 * runs the same HTTP API, lease, watch and link suites as the edge in front of Node members.
 *
 * @module-tag quick
 * @module-tag long
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { consistencySuite } from "../../edge/suites/consistency-suite.ts";
import {
  FAST,
  PATIENT,
  jsonOf,
  problemOf,
  startServerless,
  untilHealthy,
  withClient,
} from "../../edge/edge.ts";
import type { Edge } from "../../edge/edge.ts";
import { kvSuite } from "../../edge/suites/kv-suite.ts";
import { leaseSuite, watchSuite } from "../../edge/suites/lease-suite.ts";
import { linkSuite } from "../../edge/suites/link-suite.ts";

describe("a serverless cluster", () => {
  const dataDir = makeTempDir("serverless");
  let edge: Edge;
  beforeAll(async () => {
    edge = await startServerless(dataDir, { ...FAST, ...PATIENT });
    await untilHealthy(edge);
  });
  afterAll(async () => {
    await edge?.stop();
    removeTempDir(dataDir);
  });
  const edgeOf = (): Edge => edge;

  kvSuite(edgeOf);
  describe("leases", () => leaseSuite(edgeOf));
  describe("watches by server-sent events", () => watchSuite(edgeOf));
  describe("consistency", () => consistencySuite(edgeOf));
  describe("the link", () => linkSuite(edgeOf));

  /** Above what a row of the storage holds, once its zeros are escaped. */
  const longKey = "\0".repeat(1_200_000);
  const largeValue = "x".repeat(1_400_000);

  test("keys and values may be as large as on Node peers", async () => {
    await withClient(edge, async (store) => {
      await store.put(longKey, "long");
      await store.put("large", largeValue);
      expect((await store.get(longKey))?.value).toBe("long");
    });
    expect(await (await edge.fetch("/kv/large")).text()).toBe(largeValue);
    const body = "x".repeat(1_600_000);
    const answer = await edge.fetch("/kv/too-large", { method: "PUT", body });
    expect(await problemOf(answer, 413)).toMatchObject({ outcome: "none" });
    await problemOf(await edge.fetch("/kv/too-large"), 404);
  });

  test("has users and roles, and the edge calls in the name of one", async () => {
    const [user, password] = ["edge", "a password"];
    const variables = { ...FAST, ...PATIENT, QUORATE_CLUSTER: "users", QUORATE_USER: user };
    const folder = makeTempDir("serverless-users");
    const own = await startServerless(folder, { ...variables, QUORATE_PASSWORD: password });
    const auth = async (path: string, body: object): Promise<object> => {
      const answer = await own.fetch(`/v3/auth/${path}`, {
        method: "POST",
        body: JSON.stringify(body),
      });
      return jsonOf(answer);
    };
    const key = Buffer.from("mine/").toString("base64");
    const rangeEnd = Buffer.from("mine0").toString("base64");
    try {
      await untilHealthy(own);
      await auth("user/add", { name: "root", password: "r" });
      await auth("user/add", { name: user, password });
      await auth("role/add", { name: "mine" });
      const perm = { permType: "READWRITE", key, range_end: rangeEnd };
      await auth("role/grant", { name: "mine", perm });
      await auth("user/grant", { user, role: "mine" });
      await auth("user/grant", { user: "root", role: "root" });
      await auth("enable", {});
      expect(await auth("user/get", { name: user })).toMatchObject({ roles: ["mine"] });
      await jsonOf(await own.fetch("/kv/mine%2Fa", { method: "PUT", body: "1" }));
      expect(await (await own.fetch("/kv/mine%2Fa")).text()).toBe("1");
      await problemOf(await own.fetch("/kv/theirs", { method: "PUT", body: "1" }), 403);
    } finally {
      await own.stop();
      removeTempDir(folder);
    }
  });

  test("after a restart of the Worker everything is there", async () => {
    const put = await edge.fetch("/kv/lasting", { method: "PUT", body: "still here" });
    const { revision } = await jsonOf<{ revision: number }>(put);
    await edge.stop();
    edge = await startServerless(dataDir, { ...FAST, ...PATIENT });
    await untilHealthy(edge);
    const got = await edge.fetch("/kv/lasting");
    expect([got.status, await got.text(), got.headers.get("etag")]).toEqual([
      200,
      "still here",
      `"${revision}"`,
    ]);
    expect(await (await edge.fetch("/kv/large")).text()).toBe(largeValue);
    await withClient(edge, async (store) => {
      expect((await store.get(longKey))?.value).toBe("long");
    });
  });
});
