/**
 * An edge in front of members with authentication enabled. It calls as its own user, over every
 * protocol.
 *
 * @module-tag quick
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { connect } from "../../../shared/sdk/client/index.ts";
import { Auth } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { Permission_Type } from "../../../shared/api/gen/authpb/auth_pb.js";
import { utf8 } from "../../../shared/base/bytes.ts";
import { GrpcChannel } from "../../support/clients/rpc-channel.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import type { Cluster } from "../../support/processes/cluster.ts";
import { jsonOf, problemOf, startOnNode } from "../edge.ts";
import type { Edge } from "../edge.ts";

const SECRET = "of the edge and its peers";
const PASSWORD = "pässword: with a colon";

let cluster: Cluster;
let edge: Edge;

beforeAll(async () => {
  cluster = await startQuorate({ env: { QUORATE_SECRET: SECRET }, flags: ["--bcrypt-cost=4"] });
  edge = await startOnNode(
    cluster.addresses.map((address) => `http://${address}`),
    { QUORATE_SECRET: SECRET, QUORATE_USER: "edge", QUORATE_PASSWORD: PASSWORD },
  );
});

afterAll(async () => {
  await edge?.stop();
  await cluster?.stop();
});

const ask = (path: string, init: RequestInit = {}): Promise<Response> =>
  edge.fetch(path, { ...init, headers: { authorization: `Bearer ${SECRET}` } });

const put = (key: string): Promise<Response> => ask(`/kv/${key}`, { method: "PUT", body: "1" });

test("the edge's user has the cluster's permissions, before and after authentication is enabled", async () => {
  await jsonOf(await put("a"));
  const channel = new GrpcChannel(cluster.addresses[0] as string);
  const { method } = Auth;
  await channel.unary(method.userAdd, { name: "root", password: "r" });
  await channel.unary(method.userAdd, { name: "edge", password: PASSWORD });
  await channel.unary(method.roleAdd, { name: "app" });
  const perm = { permType: Permission_Type.READWRITE, key: utf8("a") };
  await channel.unary(method.roleGrantPermission, { name: "app", perm });
  await channel.unary(method.userGrantRole, { user: "edge", role: "app" });
  await channel.unary(method.userGrantRole, { user: "root", role: "root" });
  await channel.unary(method.authEnable, {});
  channel.close();
  await jsonOf(await put("a"));
  expect(await (await ask("/kv/a")).text()).toBe("1");
  await problemOf(await put("b"), 403);
  const range = (key: string): Promise<Response> =>
    ask("/v3/kv/range", { method: "POST", body: JSON.stringify({ key: btoa(key) }) });
  expect(await jsonOf(await range("a"))).toMatchObject({ count: "1" });
  expect((await range("b")).status).toBe(403);
});

test("users of the cluster sign in at its members, not at the edge", async () => {
  const platform = {
    fetch: (url: string, init: RequestInit) => edge.fetch(new URL(url).pathname, init),
  };
  const signIn = { user: "edge", password: PASSWORD, transport: "post" } as const;
  const atEdge = connect({ ...signIn, edge: "http://edge.invalid", platform });
  await expect(atEdge.get("a")).rejects.toMatchObject({ status: "unauthenticated" });
  const init = { method: "POST", body: JSON.stringify({ name: "edge", password: PASSWORD }) };
  const refused = await problemOf(await edge.fetch("/v3/auth/authenticate", init), 400);
  expect(refused.title).toContain("users sign in at the members");
  const endpoints = cluster.addresses.map((address) => `http://${address}`);
  await using atPeers = connect({ ...signIn, endpoints });
  expect((await atPeers.get("a"))?.value).toBe("1");
});
