/**
 * Tests authentication over time: tokens that expire, permissions revoked while a request is in
 * flight, and lagging members.
 */
import { expect, test } from "vitest";
import { EMPTY, prefixEnd, utf8 } from "../../../../../shared/base/bytes.ts";
import { wholeRange } from "../../../../../shared/mvcc/types.ts";
import { exchangeLink } from "../../../../../shared/peer/link/link-exchange.ts";
import { DEFAULT_SIGN_IN } from "../../../../../shared/peer/peer.ts";
import type { SignedTokens } from "../../../../../shared/peer/peer.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import type {
  CallContext,
  ReportService,
  WatchResponse,
} from "../../../../../shared/peer/services.ts";
import {
  decodeReplyBatch,
  encodeCallFrame,
  joinFrames,
} from "../../../../../shared/wire/link-codec.ts";
import type {
  LinkCallFrame,
  LinkReplyFrame,
  PresentedToken,
} from "../../../../../shared/wire/link.ts";
import { READ_LEASES, encodeReadLease } from "../../../../../shared/wire/read-lease.ts";
import type { InProcessMember } from "../../../../support/peers/in-process-cluster.ts";
import { putOp, startDriven, txnOp } from "../../driven-cluster.ts";
import type { Driven } from "../../driven-cluster.ts";

const PASSWORD = "a password";
const TOKEN_MILLISECONDS = 10_000;
const PLAIN_WATCH = {
  startRevision: 0,
  progressNotify: false,
  noPut: false,
  noDelete: false,
  previousKv: false,
  watchId: 0n,
  fragment: false,
};

function callOf(token: string | undefined): CallContext {
  const caller = token === undefined ? undefined : { token };
  return { timeoutMilliseconds: 5000, requireLeader: false, caller, onCancel: () => undefined };
}

const authOf = (member: InProcessMember) => member.peer.services.auth;

/** Enables authentication with the users `root` and `ann`, who may read and write the key `a`. */
async function startWithUsers(members = 1, signed?: SignedTokens): Promise<Driven> {
  const signIn = {
    ...DEFAULT_SIGN_IN,
    tokenMilliseconds: TOKEN_MILLISECONDS,
    signedTokens: signed,
  };
  const driven = await startDriven({ members, config: { signIn } });
  const auth = authOf(driven.cluster.member(0));
  const { settled } = driven;
  for (const name of ["root", "ann"]) {
    await settled(auth.addUser({ name, password: PASSWORD }, OWN_CALL));
  }
  const permission = { type: "readWrite", key: utf8("a"), rangeEnd: EMPTY } as const;
  for (const change of [
    { kind: "userGrant", user: "root", role: "root" },
    { kind: "roleAdd", role: "r" },
    { kind: "roleGrant", role: "r", permission },
    { kind: "userGrant", user: "ann", role: "r" },
    { kind: "enable" },
  ] as const) {
    await settled(auth.change(change, OWN_CALL));
  }
  return driven;
}

async function signIn({ settled }: Driven, member: InProcessMember, name = "ann") {
  const { token } = await settled(
    authOf(member).authenticate({ name, password: PASSWORD }, callOf(undefined)),
  );
  return callOf(token);
}

const put = (member: InProcessMember, call: CallContext, key = "a") =>
  member.peer.services.kv.put(putOp(key, "1"), call);

const read = (member: InProcessMember, call: CallContext) =>
  member.peer.services.kv.range(wholeRange(utf8("a"), EMPTY), { serializable: false }, call);

const revoke = (member: InProcessMember) =>
  authOf(member).change(
    { kind: "roleRevoke", role: "r", key: utf8("a"), rangeEnd: EMPTY },
    OWN_CALL,
  );

test("write permission allows a TTL in a lease shared with other users; an increment also needs read permission", async () => {
  const driven = await startWithUsers();
  const { cluster, settled } = driven;
  const member = cluster.member(0);
  const { kv } = member.peer.services;
  const [ann, root] = [await signIn(driven, member), await signIn(driven, member, "root")];
  const ending = (key: string) => putOp(key, "1", { ttlSeconds: 60 });
  await settled(kv.put(ending("b"), root));
  await settled(kv.put(ending("a"), ann));
  const adds = putOp("c", "1", { adds: true });
  await expect(settled(kv.put(adds, ann))).rejects.toThrow("permission denied");
  const permission = { type: "write", key: utf8("c"), rangeEnd: EMPTY } as const;
  const change = { kind: "roleGrant", role: "r", permission } as const;
  await settled(authOf(member).change(change, OWN_CALL));
  await expect(settled(kv.put(adds, ann))).rejects.toThrow("permission denied");
  const merges = { ...putOp("c", ""), value: new Uint8Array(9), merges: true };
  await expect(settled(kv.put(merges, ann))).rejects.toThrow("permission denied");
  await settled(kv.put(putOp("c", "1"), ann));
  await settled(cluster.stop());
});

test("only root gets the reports, which name a user's refusals", async () => {
  const driven = await startWithUsers();
  const { cluster, settled } = driven;
  const member = cluster.member(0);
  const reports = member.peer.services.reports as ReportService;
  const [ann, root] = [await signIn(driven, member), await signIn(driven, member, "root")];
  await expect(settled(put(member, ann, "b"))).rejects.toThrow("permission denied");
  await expect(settled(reports.activity(ann))).rejects.toThrow("permission denied");
  await expect(settled(reports.space(ann))).rejects.toThrow("permission denied");
  const { callers } = await settled(reports.activity(root));
  expect(callers).toMatchObject([{ name: "user ann", calls: 1, refusals: 1 }]);
  await settled(cluster.stop());
});

test("a read lease, which delays others' writes, needs read permission", async () => {
  const driven = await startWithUsers();
  const { cluster, settled } = driven;
  const member = cluster.member(0);
  const rangeEnd = prefixEnd(READ_LEASES) ?? EMPTY;
  const permission = { type: "write", key: READ_LEASES, rangeEnd } as const;
  const change = { kind: "roleGrant", role: "r", permission } as const;
  await settled(authOf(member).change(change, OWN_CALL));
  const ann = await signIn(driven, member);
  const { id } = await settled(
    member.peer.services.lease.grant({ id: 0n, ttlSeconds: 5n }, OWN_CALL),
  );
  const claim = (key: string): Promise<unknown> => {
    const value = encodeReadLease({ state: "held", key: utf8(key), rangeEnd: EMPTY });
    const op = { ...putOp("", ""), key: READ_LEASES, value, lease: id };
    return settled(member.peer.services.kv.txn(txnOp([], [op]), { serializable: false }, ann));
  };
  await claim("a");
  await expect(claim("b")).rejects.toThrow("permission denied");
});

test("a simple token stays valid while it is used, and expires when it isn't", async () => {
  const driven = await startWithUsers();
  const { cluster, clock, settled } = driven;
  const member = cluster.member(0);
  const ann = await signIn(driven, member);
  for (let times = 0; times < 3; times += 1) {
    await clock.advance(TOKEN_MILLISECONDS * 0.8);
    await settled(put(member, ann));
  }
  await clock.advance(TOKEN_MILLISECONDS * 1.1);
  await expect(settled(put(member, ann))).rejects.toThrow("invalid auth token");
  await settled(put(member, await signIn(driven, member)));
  await settled(cluster.stop());
});

test("simple tokens end with a restart, even if the log replays their sign-in", async () => {
  const driven = await startWithUsers();
  const { cluster, settled } = driven;
  const member = cluster.member(0);
  const ann = await signIn(driven, member);
  await settled(put(member, ann));
  member.crash();
  member.start();
  await settled(member.peer.ready());
  await expect(settled(put(member, ann))).rejects.toThrow("invalid auth token");
  await settled(cluster.stop());
});

test("neither passwords nor tokens appear in the log or in reports", async () => {
  const driven = await startWithUsers();
  const { cluster, settled } = driven;
  const member = cluster.member(0);
  const { caller } = await signIn(driven, member);
  const wrong = { name: "ann", password: "a wrong one" };
  await expect(settled(authOf(member).authenticate(wrong, callOf(undefined)))).rejects.toThrow();
  const { log } = member;
  const entries = log.slice(log.firstIndex, log.lastIndex + 1, Infinity);
  const written = entries.map(({ data }) => Buffer.from(data).toString("latin1")).join("\n");
  expect(written).toContain("ann");
  const token = typeof caller === "object" ? (caller.token ?? "") : "";
  const secret = token.split(".")[0] as string;
  expect(secret).toHaveLength(16);
  expect(written).not.toContain(secret);
  const reports = JSON.stringify(member.reports);
  expect(reports).toContain("a sign-in was refused");
  for (const each of [secret, PASSWORD, wrong.password]) expect(reports).not.toContain(each);
  await settled(cluster.stop());
});

test("a permission revoked while a write is in flight no longer counts (3 members)", async () => {
  const driven = await startWithUsers(3);
  const { cluster, settled } = driven;
  await driven.leader();
  const asked = cluster.followers[0] as InProcessMember;
  const ann = await signIn(driven, asked);
  await settled(put(asked, ann));
  // The revocation comes first in the log, but the follower hasn't applied it when it proposes.
  const revoked = revoke(cluster.leader as InProcessMember);
  const written = expect(put(asked, ann)).rejects.toThrow(/auth store is old|permission denied/);
  await settled(Promise.all([revoked, written]));
  for (const member of cluster.members) {
    await expect(settled(read(member, ann))).rejects.toThrow("permission denied");
  }
  await settled(cluster.stop());
});

test("a lease's keys are returned as of when the caller was authorized (3 members)", async () => {
  const driven = await startWithUsers(3);
  const { cluster, clock, settled } = driven;
  const { kv, lease } = (await driven.leader()).peer.services;
  const asked = cluster.followers[0] as InProcessMember;
  const ann = await signIn(driven, asked);
  const { id } = await settled(lease.grant({ id: 0n, ttlSeconds: 60n }, OWN_CALL));
  await settled(kv.put(putOp("a", "1", { lease: id }), OWN_CALL));
  // Another user's key joins the lease right after the response that lets the follower authorize
  // the call. The leader can't report the remaining TTL until that is applied everywhere.
  let joined: Promise<unknown> | undefined;
  let isApplied = false;
  cluster.network.filter = ({ type, to }) => {
    if (type === "readIndexReply" && to === asked.nodeId) {
      joined ??= kv.put(putOp("secret", "1", { lease: id }), OWN_CALL);
    }
    return joined === undefined || isApplied || type !== "heartbeat";
  };
  const shown = asked.peer.services.lease.timeToLive({ id, keys: true }, ann);
  await clock.until(() => joined !== undefined);
  await settled(joined as Promise<unknown>);
  const { appliedIndex } = cluster.leader?.peer.services ?? { appliedIndex: 0 };
  await clock.until(() => asked.peer.services.appliedIndex >= appliedIndex);
  isApplied = true;
  expect((await settled(shown)).keys).toEqual([utf8("a")]);
  await settled(cluster.stop());
});

test("a token is valid at a member that hasn't applied its sign-in yet", async () => {
  const driven = await startWithUsers(3);
  const { cluster, settled } = driven;
  const leader = await driven.leader();
  const ann = await signIn(driven, leader);
  await Promise.all(cluster.members.map((member) => settled(put(member, ann))));
  await settled(cluster.stop());
});

test("a watch ends when its permission is revoked; others continue", async () => {
  const driven = await startWithUsers();
  const { cluster, settled } = driven;
  const member = cluster.member(0);
  const [ann, root] = [await signIn(driven, member), await signIn(driven, member, "root")];
  const watched = (call: CallContext): WatchResponse[] => {
    const responses: WatchResponse[] = [];
    const sink = { send: (each: WatchResponse) => responses.push(each) > 0, end: () => undefined };
    member.peer.services.watch
      .open(sink, call)
      .create({ key: utf8("a"), rangeEnd: EMPTY, ...PLAIN_WATCH });
    return responses;
  };
  const [forAnn, forRoot] = [watched(ann), watched(root)];
  await settled(put(member, root));
  expect([forAnn.length, forRoot.length]).toEqual([2, 2]);
  await settled(revoke(member));
  await settled(put(member, root));
  expect(forAnn.at(-1)).toMatchObject({ canceled: true, events: [] });
  expect(forAnn.at(-1)?.cancelReason).toContain("permission denied");
  expect(forRoot.at(-1)?.events).toHaveLength(1);
  expect(forAnn).toHaveLength(3);
  await settled(cluster.stop());
});

test("a watch of every key, whose start key is empty, continues while its user may read them all", async () => {
  const driven = await startWithUsers();
  const { cluster, clock, settled } = driven;
  const member = cluster.member(0);
  const auth = authOf(member);
  const [key, rangeEnd] = [Uint8Array.of(0), Uint8Array.of(0)];
  const permission = { type: "read", key, rangeEnd } as const;
  await settled(auth.change({ kind: "roleGrant", role: "r", permission }, OWN_CALL));
  const responses: WatchResponse[] = [];
  const sink = { send: (each: WatchResponse) => responses.push(each) > 0, end: () => undefined };
  const ann = await signIn(driven, member);
  member.peer.services.watch.open(sink, ann).create({ key: EMPTY, rangeEnd, ...PLAIN_WATCH });
  await clock.until(() => responses.length === 1);
  await settled(auth.change({ kind: "roleAdd", role: "another" }, OWN_CALL));
  await settled(put(member, ann));
  await clock.until(() => responses.length === 2);
  expect(responses.map(({ canceled, events }) => [canceled, events.length])).toEqual([
    [false, 0],
    [false, 1],
  ]);
  await settled(cluster.stop());
});

test("a link's calls are authorized as its user; the members' secret is not a user", async () => {
  const driven = await startWithUsers();
  const { cluster, settled } = driven;
  const member = cluster.member(0);
  const { caller } = await signIn(driven, member);
  const token = typeof caller === "object" ? (caller.token ?? "") : "";
  const options = {
    clusterId: 1n,
    memberId: 2n,
    accepts: (shown: string) => shown === "secret",
    defer: (callback: () => void) => void setImmediate(callback),
  };
  const asked = async (shown: PresentedToken): Promise<readonly LinkReplyFrame[]> => {
    const calls = ["a", "b"].map((key, id): LinkCallFrame => {
      const request = { method: "put", op: putOp(key, "1") } as const;
      return { kind: "call", id, timeoutMilliseconds: 0, requireLeader: false, request };
    });
    const hello = { kind: "hello", version: 1, role: "client", token: shown } as const;
    const batch = joinFrames([hello, ...calls].map(encodeCallFrame));
    const batches = await settled(exchangeLink(member.peer.services, batch, options).response);
    return batches.flatMap(decodeReplyBatch).toSorted((a, b) => a.kind.localeCompare(b.kind));
  };
  for (const shown of ["", "secret", `x${token}`]) {
    expect(await asked(shown)).toMatchObject([
      { kind: "bye", failure: { code: "invalidAuthToken" } },
    ]);
  }
  for (const shown of [token, ["", "ann", PASSWORD]] as const) {
    expect(await asked(shown)).toMatchObject([
      { kind: "error", id: 1, failure: { code: "permissionDenied", outcome: "none" } },
      { kind: "result", id: 0 },
      { kind: "welcome" },
    ]);
  }
  const refused = { kind: "error", failure: { code: "authFailed", outcome: "none" } };
  const welcome = { kind: "welcome" };
  expect(await asked(["secret", "ann", "wrong"])).toMatchObject([refused, refused, welcome]);
  // With authentication off the secret is required again, even if a user is given too.
  await settled(authOf(member).change({ kind: "disable" }, OWN_CALL));
  expect(await asked(token)).toMatchObject([{ kind: "bye" }]);
  expect(await asked(["", "ann", PASSWORD])).toMatchObject([{ kind: "bye" }]);
  for (const shown of ["secret", ["secret", "ann", PASSWORD]] as const) {
    expect((await asked(shown)).map(({ kind }) => kind)).toEqual(["result", "result", "welcome"]);
  }
  await settled(cluster.stop());
});

const signedTokens: SignedTokens = {
  sign: async ({ user, revision }) => `${user}/${revision}/signed`,
  verify: async (token) => token.endsWith("/signed"),
  decode(token) {
    const [user = "", revision = ""] = token.split("/");
    return revision === "" ? undefined : { user, revision: Number(revision) };
  },
};

test("reads, writes and watches wait for the check of a signature or a password", async () => {
  const driven = await startWithUsers(1, signedTokens);
  const { cluster, clock, settled } = driven;
  const member = cluster.member(0);
  const credentials = { name: "ann", password: PASSWORD };
  const { token } = await settled(authOf(member).authenticate(credentials, callOf(undefined)));
  const forged = token.replace("signed", "forged");
  const watch = async (call: CallContext): Promise<WatchResponse | undefined> => {
    const responses: WatchResponse[] = [];
    const sink = { send: (each: WatchResponse) => responses.push(each) > 0, end: () => undefined };
    member.peer.services.watch
      .open(sink, call)
      .create({ key: utf8("a"), rangeEnd: EMPTY, ...PLAIN_WATCH });
    await clock.until(() => responses.length === 1);
    return responses[0];
  };
  await settled(read(member, callOf(token)));
  expect((await watch(callOf(token)))?.canceled).toBe(false);
  const withPassword = {
    ...callOf(undefined),
    caller: { password: { ...credentials, name: "root" } },
  };
  expect((await watch(withPassword))?.canceled).toBe(false);
  await expect(settled(read(member, callOf(forged)))).rejects.toThrow("invalid auth token");
  await expect(settled(put(member, callOf(forged)))).rejects.toThrow("invalid auth token");
  expect((await watch(callOf(forged)))?.cancelReason).toContain("invalid auth token");
  await settled(cluster.stop());
});

test("a signed token is stale once anything has changed about users", async () => {
  const driven = await startWithUsers(1, signedTokens);
  const { cluster, settled } = driven;
  const member = cluster.member(0);
  const ann = await signIn(driven, member);
  await settled(put(member, ann));
  await settled(authOf(member).addUser({ name: "bob", password: undefined }, OWN_CALL));
  await expect(settled(put(member, ann))).rejects.toThrow("revision of auth store is old");
  await expect(settled(read(member, ann))).rejects.toThrow("revision of auth store is old");
  await settled(put(member, await signIn(driven, member)));
  await settled(cluster.stop());
});

test("wrong passwords fail late and a few at a time; a correct one succeeds at once", async () => {
  const driven = await startWithUsers();
  const { cluster, clock, settled } = driven;
  const member = cluster.member(0);
  const answered: number[] = [];
  const startedAt = clock.now();
  const guesses = Array.from({ length: 12 }, async (_, each) => {
    const guess = { name: "root", password: `guess ${each}` };
    await expect(authOf(member).authenticate(guess, callOf(undefined))).rejects.toThrow("invalid");
    answered.push(clock.now() - startedAt);
  });
  const before = clock.now();
  await signIn(driven, member);
  expect(clock.now() - before).toBeLessThan(400);
  await settled(Promise.all(guesses));
  expect(answered[0]).toBeGreaterThanOrEqual(500);
  expect(answered[11]).toBeGreaterThanOrEqual(1500);
  await settled(cluster.stop());
});

test("users can't be created until all members support them", async () => {
  const driven = await startDriven({ members: 1, config: { version: 3 } });
  const { cluster, settled } = driven;
  const added = authOf(cluster.member(0)).addUser({ name: "ann", password: "x" }, OWN_CALL);
  await expect(settled(added)).rejects.toThrow("not capable");
  await settled(cluster.stop());
});

test("only root may salvage a member, purge, or finalize an upgrade", async () => {
  const driven = await startWithUsers();
  const member = driven.cluster.member(0);
  const { maintenance } = member.peer.services;
  const ann = await signIn(driven, member);
  const root = await signIn(driven, member, "root");
  const methods: ((call: CallContext) => Promise<unknown>)[] = [
    (call) => maintenance.finalizeUpgrade(call),
    (call) => maintenance.purge({ texts: [new Uint8Array(8)], index: 0 }, call),
    (call) => maintenance.salvage(call)[Symbol.asyncIterator]().next(),
  ];
  for (const method of methods) {
    await expect(driven.settled(method(ann))).rejects.toThrow("permission denied");
    await driven.settled(method(root));
  }
});
