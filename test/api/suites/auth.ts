/**
 * API tests of users, roles and permissions. Each test enables authentication and removes its users
 * afterwards.
 */
import type {
  DescMessage,
  DescMethodUnary,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import { hashSync } from "bcryptjs";
import { expect } from "vitest";
import { Permission_Type } from "../../../shared/api/gen/authpb/auth_pb.js";
import {
  AlarmRequest_AlarmAction,
  Auth,
  Cluster,
  DowngradeRequest_DowngradeAction,
  KV,
  Lease,
  Maintenance,
  Watch,
} from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { Election } from "../../../shared/api/gen/v3electionpb/election_pb.js";
import { Lock } from "../../../shared/api/gen/v3lockpb/lock_pb.js";
import { errorCodeOf, type TableCode } from "../../../shared/api/errors.ts";
import { EMPTY, utf8 } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { WatchStream } from "../../support/clients/etcd-client.ts";
import type { CallOptions, RpcChannel } from "../../support/clients/rpc-channel.ts";
import { expectRefused, first } from "../api-suite.ts";
import { failureOf } from "../../support/failure-of.ts";
import type { ApiTest, Case } from "../api-suite.ts";

const { READ, WRITE, READWRITE } = Permission_Type;
const PASSWORD = "a password";
const NO_END = Uint8Array.of(0);

/** Makes calls with a user's token. */
class Caller {
  readonly #channel: RpcChannel;
  readonly options: CallOptions;

  constructor(channel: RpcChannel, token?: string) {
    this.#channel = channel;
    this.options = token === undefined ? {} : { metadata: { token } };
  }

  /**
   * Retries as etcd's client does (client/v3/retry_interceptor.go). A member that hasn't applied
   * the latest auth change proposes a write under the old auth revision, and apply rejects it. By
   * then the member has caught up.
   */
  async call<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    input: MessageInitShape<I>,
  ): Promise<MessageShape<O>> {
    try {
      return await this.#channel.unary(method, input, this.options);
    } catch (error) {
      if (errorCodeOf(messageOf(error)) !== "authOldRevision") throw error;
      return this.#channel.unary(method, input, this.options);
    }
  }

  watch(): WatchStream {
    return new WatchStream(this.#channel.duplex(Watch.method.watch, this.options));
  }
}

async function signIn(channel: RpcChannel, name: string, password = PASSWORD): Promise<Caller> {
  const { token } = await channel.unary(Auth.method.authenticate, { name, password });
  expect(token).not.toBe("");
  return new Caller(channel, token);
}

/** Enables authentication with the user `root`. All users and roles are removed after the test. */
async function enable(c: Case): Promise<Caller> {
  const { channel } = c.target;
  const anybody = new Caller(channel);
  await anybody.call(Auth.method.userAdd, { name: "root", password: PASSWORD });
  await anybody.call(Auth.method.userGrantRole, { user: "root", role: "root" });
  c.later(() => removeEverybody(anybody));
  await anybody.call(Auth.method.authEnable, {});
  const root = await signIn(channel, "root");
  // The test may have invalidated root's token by changing its users.
  c.later(async () => {
    const last = await signIn(channel, "root");
    await last.call(Auth.method.authDisable, {});
  });
  return root;
}

async function removeEverybody(anybody: Caller): Promise<void> {
  const { users } = await anybody.call(Auth.method.userList, {});
  for (const name of users) await anybody.call(Auth.method.userDelete, { name });
  const { roles } = await anybody.call(Auth.method.roleList, {});
  for (const role of roles) await anybody.call(Auth.method.roleDelete, { role });
}

type Grant = readonly [type: Permission_Type, key: Uint8Array, rangeEnd?: Uint8Array];

/** Adds a user, and a role of the same name with these permissions. */
async function addUser(root: Caller, name: string, grants: readonly Grant[] = []): Promise<void> {
  await root.call(Auth.method.userAdd, { name, password: PASSWORD });
  await root.call(Auth.method.roleAdd, { name });
  for (const [permType, key, rangeEnd = EMPTY] of grants) {
    const perm = { permType, key, rangeEnd };
    await root.call(Auth.method.roleGrantPermission, { name, perm });
  }
  await root.call(Auth.method.userGrantRole, { user: name, role: name });
}

/** A call of each method that only `root` may make. */
function callsOfRoot(by: Caller, c: Case): Record<string, () => Promise<unknown>> {
  const auth = Auth.method;
  const { ACTIVATE } = AlarmRequest_AlarmAction;
  const { VALIDATE } = DowngradeRequest_DowngradeAction;
  const key = c.key("a");
  return {
    Compact: () => by.call(KV.method.compact, { revision: 1n }),
    MemberAdd: () => by.call(Cluster.method.memberAdd, { peerURLs: ["http://127.0.0.1:1"] }),
    MemberRemove: () => by.call(Cluster.method.memberRemove, { ID: 1n }),
    MemberUpdate: () => by.call(Cluster.method.memberUpdate, { ID: 1n, peerURLs: [] }),
    MemberPromote: () => by.call(Cluster.method.memberPromote, { ID: 1n }),
    Alarm: () => by.call(Maintenance.method.alarm, { action: ACTIVATE, memberID: 1n }),
    Defragment: () => by.call(Maintenance.method.defragment, {}),
    Hash: () => by.call(Maintenance.method.hash, {}),
    HashKV: () => by.call(Maintenance.method.hashKV, {}),
    MoveLeader: () => by.call(Maintenance.method.moveLeader, { targetID: 1n }),
    Downgrade: () => by.call(Maintenance.method.downgrade, { action: VALIDATE, version: "3.6.0" }),
    AuthEnable: () => by.call(auth.authEnable, {}),
    AuthDisable: () => by.call(auth.authDisable, {}),
    UserAdd: () => by.call(auth.userAdd, { name: "new", password: PASSWORD }),
    UserGet: () => by.call(auth.userGet, { name: "root" }),
    UserList: () => by.call(auth.userList, {}),
    UserDelete: () => by.call(auth.userDelete, { name: "new" }),
    UserChangePassword: () => by.call(auth.userChangePassword, { name: "new", password: "x" }),
    UserGrantRole: () => by.call(auth.userGrantRole, { user: "new", role: "new" }),
    UserRevokeRole: () => by.call(auth.userRevokeRole, { name: "new", role: "new" }),
    RoleAdd: () => by.call(auth.roleAdd, { name: "new" }),
    RoleGet: () => by.call(auth.roleGet, { role: "other" }),
    RoleList: () => by.call(auth.roleList, {}),
    RoleDelete: () => by.call(auth.roleDelete, { role: "new" }),
    RoleGrantPermission: () =>
      by.call(auth.roleGrantPermission, { name: "new", perm: { permType: READ, key } }),
    RoleRevokePermission: () => by.call(auth.roleRevokePermission, { role: "new", key }),
  };
}

/** One call of each method that any user may make, given permission for its keys. */
function callsOfUsers(by: Caller, c: Case): Record<string, () => Promise<unknown>> {
  const key = c.key("a");
  const leader = { name: key, key, rev: 1n, lease: 1n };
  return {
    Range: () => by.call(KV.method.range, { key }),
    "Range, serializable": () => by.call(KV.method.range, { key, serializable: true }),
    Put: () => by.call(KV.method.put, { key }),
    DeleteRange: () => by.call(KV.method.deleteRange, { key }),
    "Txn, reading": () =>
      by.call(KV.method.txn, { success: [{ request: { case: "requestRange", value: { key } } }] }),
    "Txn, writing": () =>
      by.call(KV.method.txn, { success: [{ request: { case: "requestPut", value: { key } } }] }),
    LeaseGrant: () => by.call(Lease.method.leaseGrant, { TTL: 60n }),
    LeaseTimeToLive: () => by.call(Lease.method.leaseTimeToLive, { ID: 1n }),
    LeaseLeases: () => by.call(Lease.method.leaseLeases, {}),
    MemberList: () => by.call(Cluster.method.memberList, { linearizable: true }),
    Status: () => by.call(Maintenance.method.status, {}),
    "Alarm, asking": () => by.call(Maintenance.method.alarm, {}),
    Lock: () => by.call(Lock.method.lock, { name: key }),
    Unlock: () => by.call(Lock.method.unlock, { key }),
    Campaign: () => by.call(Election.method.campaign, { name: key }),
    Proclaim: () => by.call(Election.method.proclaim, { leader }),
    Leader: () => by.call(Election.method.leader, { name: key }),
    Resign: () => by.call(Election.method.resign, { leader }),
  };
}

/** Returns each call's outcome: "answered", or its error text. */
async function refusalsOf(
  calls: Record<string, () => Promise<unknown>>,
): Promise<Record<string, string>> {
  const refusals: Record<string, string> = {};
  for (const [name, call] of Object.entries(calls)) {
    refusals[name] = await call().then(
      () => "answered",
      (error: unknown) => (error as Error).message,
    );
  }
  return refusals;
}

function eachIs(calls: Record<string, unknown>, text: string): Record<string, string> {
  return Object.fromEntries(Object.keys(calls).map((name) => [name, text]));
}

const USER_EMPTY = "etcdserver: user name is empty";
const DENIED = "etcdserver: permission denied";
const INVALID = "etcdserver: invalid auth token";

export function authentication(test: ApiTest): void {
  test("auth: enabling needs a user root with the role root, and is idempotent", async (c) => {
    const anybody = new Caller(c.target.channel);
    c.later(() => removeEverybody(anybody));
    const on = () => anybody.call(Auth.method.authEnable, {});
    await expectRefused(on(), "rootUserNotExist");
    await anybody.call(Auth.method.userAdd, { name: "root", password: PASSWORD });
    await expectRefused(on(), "rootRoleNotExist");
    await anybody.call(Auth.method.authDisable, {});
    await anybody.call(Auth.method.userDelete, { name: "root" });
    const root = await enable(c);
    await root.call(Auth.method.authEnable, {});
    await root.call(KV.method.put, { key: c.key("a") });
  });

  test("auth: without a token, only the auth status is served", async (c) => {
    await enable(c);
    const anybody = new Caller(c.target.channel);
    const calls = { ...callsOfUsers(anybody, c), ...callsOfRoot(anybody, c) };
    expect(await refusalsOf(calls)).toEqual(eachIs(calls, USER_EMPTY));
    expect(await anybody.call(Auth.method.authStatus, {})).toMatchObject({ enabled: true });
  });

  test("auth: an invalid token is refused for every call", async (c) => {
    await enable(c);
    for (const token of ["wrong", "abcdefghijklmnop.1", "abcdefghijklmnop.99999999"]) {
      const stranger = new Caller(c.target.channel, token);
      const calls =
        token === "wrong"
          ? { ...callsOfUsers(stranger, c), ...callsOfRoot(stranger, c) }
          : { Range: () => stranger.call(KV.method.range, { key: c.key("a") }) };
      expect(await refusalsOf(calls)).toEqual(eachIs(calls, INVALID));
      await expectRefused(stranger.call(Auth.method.authStatus, {}), "invalidAuthToken");
    }
  });

  test("auth: cluster-wide operations need root", async (c) => {
    const root = await enable(c);
    await addUser(root, "ann");
    await addUser(root, "other");
    const ann = await signIn(c.target.channel, "ann");
    const calls = callsOfRoot(ann, c);
    expect(await refusalsOf(calls)).toEqual(eachIs(calls, DENIED));
    await root.call(Maintenance.method.hashKV, {});
  });

  test("auth: streams are refused as calls are", async (c) => {
    const root = await enable(c);
    await addUser(root, "ann");
    const { channel } = c.target;
    const saved = (by: Caller) =>
      channel.serverStream(Maintenance.method.snapshot, {}, by.options).end();
    const renewed = (by: Caller) => {
      const stream = channel.duplex(Lease.method.leaseKeepAlive, by.options);
      stream.send({ ID: 7n });
      return stream.end();
    };
    const anybody = new Caller(channel);
    expect((await saved(anybody))?.message).toBe(USER_EMPTY);
    expect((await renewed(anybody))?.message).toBe(USER_EMPTY);
    expect((await saved(await signIn(channel, "ann")))?.message).toBe(DENIED);
  });

  test("auth: authentication needs the matching name and password", async (c) => {
    const root = await enable(c);
    await addUser(root, "ann");
    await root.call(Auth.method.userAdd, { name: "cert", options: { noPassword: true } });
    const tried = (name: string, password: string) => signIn(c.target.channel, name, password);
    await expectRefused(tried("ann", "another"), "authFailed");
    await expectRefused(tried("nobody", PASSWORD), "authFailed");
    await expectRefused(tried("", ""), "authFailed");
    await tried("ann", PASSWORD);
  });

  test("auth: a user without a password can't authenticate with one", async (c) => {
    const root = await enable(c);
    await root.call(Auth.method.userAdd, { name: "cert", options: { noPassword: true } });
    await expectRefused(signIn(c.target.channel, "cert", ""), "noPasswordUser");
  });

  test("auth: changing a password or deleting the user invalidates its tokens", async (c) => {
    const root = await enable(c);
    const { channel } = c.target;
    const range = (by: Caller) => by.call(KV.method.range, { key: c.key("a") });
    await addUser(root, "ann", [[READ, c.key("a")]]);
    const before = await signIn(channel, "ann");
    await range(before);
    await root.call(Auth.method.userChangePassword, { name: "ann", password: "new" });
    await expectRefused(range(before), "invalidAuthToken");
    await expectRefused(signIn(channel, "ann"), "authFailed");
    const after = await signIn(channel, "ann", "new");
    await range(after);
    await root.call(Auth.method.userDelete, { name: "ann" });
    await expectRefused(range(after), "invalidAuthToken");
  });

  test("auth: a password can be changed by its hash alone", async (c) => {
    const root = await enable(c);
    await addUser(root, "ann", []);
    const hashedPassword = btoa(hashSync("hashed", 4));
    await root.call(Auth.method.userChangePassword, { name: "ann", hashedPassword });
    await signIn(c.target.channel, "ann", "hashed");
    await expectRefused(signIn(c.target.channel, "ann"), "authFailed");
  });
}

export function usersAndRoles(test: ApiTest): void {
  test("users: are added once, listed by name, shown with their roles, and deleted", async (c) => {
    const anybody = new Caller(c.target.channel);
    c.later(() => removeEverybody(anybody));
    const { method } = Auth;
    const add = (name: string) => anybody.call(method.userAdd, { name, password: PASSWORD });
    await add("b");
    await add("a");
    await expectRefused(add("a"), "userAlreadyExist");
    await expectRefused(add(""), "userEmpty");
    expect((await anybody.call(method.userList, {})).users).toEqual(["a", "b"]);
    const grant = (user: string, role: string) =>
      anybody.call(method.userGrantRole, { user, role });
    await expectRefused(grant("a", "r2"), "roleNotFound");
    await expectRefused(grant("c", "root"), "userNotFound");
    await anybody.call(method.roleAdd, { name: "r2" });
    await anybody.call(method.roleAdd, { name: "r1" });
    for (const role of ["r2", "root", "r1", "r1"]) await grant("a", role);
    const shown = async () => (await anybody.call(method.userGet, { name: "a" })).roles;
    expect(await shown()).toEqual(["r1", "r2", "root"]);
    const revoke = (name: string, role: string) =>
      anybody.call(method.userRevokeRole, { name, role });
    await revoke("a", "r1");
    await expectRefused(revoke("a", "r1"), "roleNotGranted");
    await expectRefused(revoke("c", "r1"), "userNotFound");
    await anybody.call(method.roleDelete, { role: "r2" });
    expect(await shown()).toEqual(["root"]);
    await anybody.call(method.userDelete, { name: "a" });
    await expectRefused(anybody.call(method.userDelete, { name: "a" }), "userNotFound");
    await expectRefused(anybody.call(method.userGet, { name: "a" }), "userNotFound");
    const change = anybody.call(method.userChangePassword, { name: "a", password: "x" });
    await expectRefused(change, "userNotFound");
  });

  test("roles: have permissions for ranges, the last one for a range counts", async (c) => {
    const anybody = new Caller(c.target.channel);
    c.later(() => removeEverybody(anybody));
    const { method } = Auth;
    await anybody.call(method.roleAdd, { name: "r" });
    await expectRefused(anybody.call(method.roleAdd, { name: "r" }), "roleAlreadyExist");
    await expectRefused(anybody.call(method.roleAdd, { name: "" }), "roleEmpty");
    const grant = (permType: Permission_Type, key: string, rangeEnd: Uint8Array = EMPTY) =>
      anybody.call(method.roleGrantPermission, {
        name: "r",
        perm: { permType, key: utf8(key), rangeEnd },
      });
    await grant(WRITE, "m", NO_END);
    await grant(READ, "a", utf8("c"));
    await grant(READ, "k");
    await grant(READWRITE, "a", utf8("c"));
    const { perm } = await anybody.call(method.roleGet, { role: "r" });
    expect(perm).toMatchObject([
      { permType: READWRITE, key: utf8("a"), rangeEnd: utf8("c") },
      { permType: READ, key: utf8("k"), rangeEnd: EMPTY },
      { permType: WRITE, key: utf8("m"), rangeEnd: NO_END },
    ]);
    const revoke = (key: string, rangeEnd: Uint8Array = EMPTY) =>
      anybody.call(method.roleRevokePermission, { role: "r", key: utf8(key), rangeEnd });
    await expectRefused(revoke("a"), "permissionNotGranted");
    await revoke("a", utf8("c"));
    expect((await anybody.call(method.roleGet, { role: "r" })).perm).toHaveLength(2);
    await expectRefused(anybody.call(method.roleGet, { role: "s" }), "roleNotFound");
    await expectRefused(anybody.call(method.roleDelete, { role: "s" }), "roleNotFound");
  });

  test("roles: permissions with the same start key are listed in grant order", async (c) => {
    const anybody = new Caller(c.target.channel);
    c.later(() => removeEverybody(anybody));
    const { method } = Auth;
    await anybody.call(method.roleAdd, { name: "r" });
    const ends = ["z", "l", "", "p"].map(utf8);
    for (const rangeEnd of ends) {
      const perm = { permType: READ, key: utf8("k"), rangeEnd };
      await anybody.call(method.roleGrantPermission, { name: "r", perm });
    }
    const first = { permType: WRITE, key: utf8("k"), rangeEnd: utf8("z") };
    await anybody.call(method.roleGrantPermission, { name: "r", perm: first });
    const { perm } = await anybody.call(method.roleGet, { role: "r" });
    expect(perm.map((each) => each.rangeEnd)).toEqual(ends);
    expect(perm[0]?.permType).toBe(WRITE);
  });

  test("roles: a permission needs a key, and a range that begins before it ends", async (c) => {
    const anybody = new Caller(c.target.channel);
    c.later(() => removeEverybody(anybody));
    await anybody.call(Auth.method.roleAdd, { name: "r" });
    const grant = (key: string, rangeEnd: string) =>
      anybody.call(Auth.method.roleGrantPermission, {
        name: "r",
        perm: { key: utf8(key), rangeEnd: utf8(rangeEnd) },
      });
    await expectRefused(grant("", "b"), "invalidAuthMgmt");
    await expectRefused(grant("b", "a"), "invalidAuthMgmt");
    await expectRefused(grant("b", "b"), "invalidAuthMgmt");
  });

  test("users: can read themselves and their roles; root can't lose the root role", async (c) => {
    const root = await enable(c);
    await addUser(root, "ann", [[READ, c.key("a")]]);
    const ann = await signIn(c.target.channel, "ann");
    const { method } = Auth;
    expect((await ann.call(method.userGet, { name: "ann" })).roles).toEqual(["ann"]);
    expect((await ann.call(method.roleGet, { role: "ann" })).perm).toHaveLength(1);
    const changeOwn = ann.call(method.userChangePassword, { name: "ann", password: "x" });
    await expectRefused(changeOwn, "permissionDenied");
    await expectRefused(root.call(method.userDelete, { name: "root" }), "invalidAuthMgmt");
    await expectRefused(root.call(method.roleDelete, { role: "root" }), "invalidAuthMgmt");
    const revoke = root.call(method.userRevokeRole, { name: "root", role: "root" });
    await expectRefused(revoke, "invalidAuthMgmt");
  });
}

export function permissions(test: ApiTest): void {
  /** `ann` may read and write [a, c), read [c, e), write [e, g), and read from x on. */
  async function annOf(c: Case): Promise<{ root: Caller; ann: Caller }> {
    const root = await enable(c);
    await addUser(root, "ann", [
      [READWRITE, c.key("a"), c.key("c")],
      [READ, c.key("c"), c.key("e")],
      [WRITE, c.key("e"), c.key("g")],
      [READ, c.key("x"), NO_END],
    ]);
    return { root, ann: await signIn(c.target.channel, "ann") };
  }

  async function allowed(call: Promise<unknown>): Promise<boolean> {
    const text = await call.then(
      () => "",
      (error: unknown) => (error as Error).message,
    );
    expect(["", DENIED]).toContain(text);
    return text === "";
  }

  test("permissions: are exact to the byte, and adjacent ranges merge", async (c) => {
    const { ann } = await annOf(c);
    const read = (from: string, to = EMPTY) =>
      allowed(ann.call(KV.method.range, { key: c.key(from), rangeEnd: to }));
    const remove = (from: string, to = EMPTY) =>
      allowed(ann.call(KV.method.deleteRange, { key: c.key(from), rangeEnd: to }));
    expect(await read("a", c.key("e"))).toBe(true);
    expect(await read("a", c.key("e\0"))).toBe(false);
    expect(await read("Z\xff", c.key("e"))).toBe(false);
    expect(await read("d\xff")).toBe(true);
    expect(await read("e")).toBe(false);
    expect(await read("a", NO_END)).toBe(false);
    expect(await read("x", NO_END)).toBe(true);
    expect(await read("w", NO_END)).toBe(false);
    expect(await read("y", c.key("z"))).toBe(true);
    expect(await remove("a", c.key("c"))).toBe(true);
    expect(await remove("a", c.key("c\0"))).toBe(false);
    expect(await remove("b", c.key("f"))).toBe(false);
    expect(await remove("e", c.key("g"))).toBe(true);
    expect(await remove("x")).toBe(false);
  });

  test("permissions: prev_kv needs read permission", async (c) => {
    const { ann } = await annOf(c);
    const put = (name: string, prevKv: boolean) =>
      allowed(ann.call(KV.method.put, { key: c.key(name), prevKv }));
    const remove = (name: string, prevKv: boolean) =>
      allowed(ann.call(KV.method.deleteRange, { key: c.key(name), prevKv }));
    expect([await put("a", true), await put("e", false), await put("e", true)]).toEqual([
      true,
      true,
      false,
    ]);
    expect([await remove("a", true), await remove("e", false), await remove("e", true)]).toEqual([
      true,
      true,
      false,
    ]);
    expect(await put("c", false)).toBe(false);
  });

  test("permissions: both branches of a transaction are checked", async (c) => {
    const { ann } = await annOf(c);
    const put = (name: string) => ({
      request: { case: "requestPut" as const, value: { key: c.key(name) } },
    });
    const range = (name: string) => ({
      request: { case: "requestRange" as const, value: { key: c.key(name) } },
    });
    const txn = (input: MessageInitShape<typeof KV.method.txn.input>) =>
      allowed(ann.call(KV.method.txn, input));
    expect(await txn({ success: [put("a")], failure: [range("c")] })).toBe(true);
    expect(await txn({ success: [put("a")], failure: [put("c")] })).toBe(false);
    expect(await txn({ success: [range("c")], failure: [range("e")] })).toBe(false);
    expect(await txn({ compare: [{ key: c.key("e") }], success: [put("a")] })).toBe(false);
    expect(await txn({ compare: [{ key: c.key("c") }], success: [put("a")] })).toBe(true);
    const nested = { request: { case: "requestTxn" as const, value: { success: [put("c")] } } };
    expect(await txn({ success: [nested] })).toBe(false);
  });

  test("permissions: a lease needs write permission for all of its keys", async (c) => {
    const { root, ann } = await annOf(c);
    const { method } = Lease;
    const { ID } = await ann.call(method.leaseGrant, { TTL: 600n });
    await ann.call(KV.method.put, { key: c.key("a"), lease: ID });
    await root.call(KV.method.put, { key: c.key("c"), lease: ID });
    expect(await allowed(ann.call(method.leaseRevoke, { ID }))).toBe(false);
    expect(await allowed(ann.call(KV.method.put, { key: c.key("b"), lease: ID }))).toBe(false);
    await ann.call(method.leaseTimeToLive, { ID });
    await ann.call(method.leaseTimeToLive, { ID, keys: true });
    await root.call(KV.method.put, { key: c.key("h"), lease: ID });
    expect(await allowed(ann.call(method.leaseTimeToLive, { ID, keys: true }))).toBe(false);
    await root.call(method.leaseRevoke, { ID });
    const own = await ann.call(method.leaseGrant, { TTL: 600n });
    await ann.call(KV.method.put, { key: c.key("a"), lease: own.ID });
    expect(await allowed(ann.call(method.leaseRevoke, { ID: own.ID }))).toBe(true);
  });

  test("permissions: renewing a lease needs write permission for all of its keys", async (c) => {
    const { root, ann } = await annOf(c);
    const { ID } = await ann.call(Lease.method.leaseGrant, { TTL: 600n });
    const renewed = async () => {
      const stream = c.target.channel.duplex(Lease.method.leaseKeepAlive, ann.options);
      c.later(() => stream.cancel());
      stream.send({ ID });
      return stream.next();
    };
    expect(await renewed()).toMatchObject({ ID, TTL: 600n });
    await root.call(KV.method.put, { key: c.key("c"), lease: ID });
    expect((await failureOf(renewed())).message).toBe(DENIED);
    await root.call(Lease.method.leaseRevoke, { ID });
  });

  test("permissions: a watch needs read permission, and reports why it was canceled", async (c) => {
    const { ann } = await annOf(c);
    const anybody = new Caller(c.target.channel);
    const reasonOf = async (by: Caller, key: Uint8Array, rangeEnd = EMPTY) => {
      const stream = by.watch();
      c.later(() => stream.cancel());
      const { canceled, cancelReason } = await stream.created({ key, rangeEnd });
      expect(canceled).toBe(cancelReason !== "");
      return cancelReason;
    };
    expect(await reasonOf(ann, c.key("a"), c.key("e"))).toBe("");
    expect(await reasonOf(ann, c.key("x"), NO_END)).toBe("");
    const denied = `rpc error: code = PermissionDenied desc = ${DENIED}`;
    expect(await reasonOf(ann, c.key("a"), c.key("e\0"))).toBe(denied);
    expect(await reasonOf(ann, c.key("a"), NO_END)).toBe(denied);
    const empty = `rpc error: code = InvalidArgument desc = ${USER_EMPTY}`;
    expect(await reasonOf(anybody, c.key("a"))).toBe(empty);
  });

  test("permissions: a revocation takes effect on every member at once", async (c) => {
    const { root } = await annOf(c);
    const anns = [];
    for (const member of c.target.members) anns.push(await signIn(member, "ann"));
    const key = c.key("x");
    for (const ann of anns) await ann.call(KV.method.range, { key });
    const range = { role: "ann", key, rangeEnd: NO_END };
    await root.call(Auth.method.roleRevokePermission, range);
    for (const ann of anns) {
      await expectRefused(ann.call(KV.method.range, { key }), "permissionDenied");
    }
    const last = first(anns);
    const perm = { permType: READWRITE, key, rangeEnd: EMPTY };
    await root.call(Auth.method.roleGrantPermission, { name: "ann", perm });
    for (const ann of [...anns, last]) await ann.call(KV.method.put, { key });
  });

  test("permissions: a token from one member is valid on all", async (c) => {
    const { ann } = await annOf(c);
    const code: TableCode = "permissionDenied";
    for (const member of c.target.members) {
      const { token } = { token: "", ...ann.options.metadata };
      const there = new Caller(member, token);
      await there.call(KV.method.put, { key: c.key("a") });
      await there.call(KV.method.range, { key: c.key("a"), serializable: true });
      await expectRefused(there.call(KV.method.put, { key: c.key("h") }), code);
    }
  });
}
