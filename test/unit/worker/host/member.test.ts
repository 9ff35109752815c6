/**
 * How a member in a Durable Object learns its cluster and id, and that it sends frames only in
 * event-loop turns that wrote to storage.
 */
import { afterEach, describe, expect, test } from "vitest";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { LIMITS } from "../../../../shared/base/limits.ts";
import { CLOSE } from "../../../../shared/peer/member-links/frame-link.ts";
import type { SocketLike } from "../../../../shared/transport/platform.ts";
import type { Message } from "../../../../shared/raft/types.ts";
import type { PeerCall, PeerReply, ToldMember } from "../../../../shared/wire/peer-call.ts";
import { decodePeerFrame, encodePeerFrame } from "../../../../shared/wire/peer-codec.ts";
import type { PeerFrame, PeerHello } from "../../../../shared/wire/peer-codec.ts";
import { PEER_VERSION } from "../../../../shared/wire/versions.ts";
import { DurableMember } from "../../../../worker/host/member.ts";
import { ObjectTimers } from "../../../../worker/host/object-timers.ts";
import { MemberSocket } from "../../../../worker/host/peer-transport/member-socket.ts";
import type { Sql } from "../../../../worker/sql/sql.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";

const URL_OF_IT = "https://edge1.example.com:443";
/** The peer URL of another member of the same Worker. */
const OTHER_URL = "https://edge2.example.com:443";
const NODE: ToldMember = { id: 1n, name: "m1", peerUrls: ["https://m1.internal:2380"] };
const NEW: ToldMember = { id: 9n, name: "", peerUrls: [URL_OF_IT] };

/** Storage that records whether the current turn has written. */
class TurnSql implements Sql {
  readonly #sql = new NodeSql();
  isWritten = false;

  get databaseSize(): number {
    return this.#sql.databaseSize;
  }

  exec(...call: Parameters<Sql["exec"]>): ReturnType<Sql["exec"]> {
    if (!/^\s*SELECT/i.test(call[0])) {
      this.isWritten = true;
      setImmediate(() => {
        this.isWritten = false;
      });
    }
    return [...this.#sql.exec(...call)];
  }
}

/** A Node member's end of a socket. It responds to the `members` call. */
class Caller implements SocketLike {
  binaryType = "";
  readonly received: PeerFrame[] = [];
  closed: { code: number; reason: string } | undefined;
  /** The disk id under which it knows the member. Undefined: the one that the member presents. */
  knownDisk: number | undefined;
  /** The frames that were sent in a turn without a write. */
  readonly unfenced: PeerFrame[] = [];
  readonly #told: readonly ToldMember[];
  readonly #sql: TurnSql;
  readonly #listeners = new Map<string, (event: { data?: unknown }) => void>();

  constructor(sql: TurnSql, told: readonly ToldMember[]) {
    this.#sql = sql;
    this.#told = told;
  }

  addEventListener(type: string, listener: (event: never) => void): void {
    this.#listeners.set(type, listener as (event: { data?: unknown }) => void);
  }

  send(bytes: Uint8Array): void {
    const frame = decodePeerFrame(bytes, { from: "9", to: "1" });
    if (frame.kind === "malformed") throw new Error(frame.reason);
    if (!this.#sql.isWritten) this.unfenced.push(frame);
    this.received.push(frame);
    if (frame.kind !== "call") return;
    const reply = this.#answer(frame.call);
    if (reply !== undefined) queueMicrotask(() => this.say({ kind: "reply", id: frame.id, reply }));
  }

  #answer(call: PeerCall): PeerReply | undefined {
    if (call.kind === "members") return { kind: "members", members: this.#told };
    if (call.kind !== "introduce") return undefined;
    return {
      kind: "introduce",
      disk: 1,
      takesPart: true,
      hasLeader: true,
      took: [],
      knows: { disk: this.knownDisk ?? call.disk, as: "met" },
      members: this.#told,
    };
  }

  close(code = 1000, reason = ""): void {
    this.closed = { code, reason };
  }

  say(frame: PeerFrame): void {
    const data = encodePeerFrame(frame).slice().buffer;
    this.#listeners.get("message")?.({ data });
  }

  kinds(): string[] {
    return this.received.map(({ kind }) => kind);
  }
}

const QUOTA_BYTES = 4 * 1024 ** 3;

const members: DurableMember[] = [];

afterEach(async () => {
  for (const member of members.splice(0)) await member.served?.peer.stop();
});

/** The member's requests to restart its object. */
interface Started {
  readonly member: DurableMember;
  readonly fatal: string[];
}

function start(sql: Sql): Started {
  const fatal: string[] = [];
  const member = new DurableMember({
    sql,
    member: { name: "edge1", url: URL_OF_IT },
    otherUrls: [OTHER_URL],
    secret: "s",
    tickMilliseconds: 20,
    storage: { quotaBytes: QUOTA_BYTES },
    report: () => {},
    onFatal: (error) => fatal.push(error.message),
  });
  members.push(member);
  return { member, fatal };
}

const HELLO: PeerHello = {
  version: PEER_VERSION,
  versionMin: 1,
  cluster: 7n,
  from: 1n,
  to: 9n,
  incarnation: 1,
  purpose: "messages",
  secret: "s",
};

/** Dials as a Node member. `told` is the member list that it reports. */
function dial(
  { member }: Started,
  sql: TurnSql,
  { hello = {}, told = [NODE, NEW] }: { hello?: Partial<PeerHello>; told?: ToldMember[] } = {},
): Caller {
  const caller = new Caller(sql, told);
  member.accept(caller);
  caller.say({ kind: "hello", hello: { ...HELLO, ...hello } });
  return caller;
}

async function adopted(sql: TurnSql): Promise<Started> {
  const started = start(sql);
  dial(started, sql);
  await expect.poll(() => started.member.served?.memberId, { timeout: 10_000 }).toBe(9n);
  return started;
}

/** Dials, and waits until the member says that it participates. From then on Raft's messages pass. */
async function introduced(started: Started, sql: TurnSql): Promise<Caller> {
  const caller = dial(started, sql);
  const takesPart = (frame: PeerFrame): boolean =>
    frame.kind === "call" && frame.call.kind === "introduce" && frame.call.takesPart;
  await expect.poll(() => caller.received.some(takesPart), { timeout: 10_000 }).toBe(true);
  return caller;
}

describe("a member in a Durable Object", () => {
  test("takes the id that it is dialled with, and keeps it after a restart", async () => {
    const sql = new TurnSql();
    const { member } = await adopted(sql);
    expect(member.served).toMatchObject({ clusterId: 7n, memberId: 9n });
    await member.served?.peer.stop();
    expect(start(sql).member.served).toMatchObject({ clusterId: 7n, memberId: 9n });
  });

  test("has the configured quota", async () => {
    const { member } = await adopted(new TurnSql());
    const status = await member.served?.peer.services.maintenance.status(OWN_CALL);
    expect(status?.dbSizeQuota).toBe(QUOTA_BYTES);
  });

  test.each([
    ["a wrong secret", { secret: "t" }, CLOSE.wrongSecret],
    ["another cluster", { cluster: 8n }, CLOSE.wrongCluster],
    ["another member", { to: 10n }, CLOSE.wrongMember],
    ["itself", { from: 9n }, CLOSE.wrongMember],
    ["a version that it doesn't speak", { version: 99, versionMin: 99 }, CLOSE.wrongVersion],
    ["the version of a release before the last", { version: 4 }, CLOSE.wrongVersion],
  ])("refuses a hello of %s", async (_, hello, code) => {
    const sql = new TurnSql();
    const started = await adopted(sql);
    const caller = dial(started, sql, { hello });
    expect(caller.closed?.code).toBe(code);
    expect(caller.kinds()).toEqual([]);
  });

  test.each([
    ["has run before, elsewhere", [{ ...NEW, name: "edge1" }], "has run before"],
    ["is at another URL", [{ ...NEW, peerUrls: [OTHER_URL] }], "peer URL"],
    ["doesn't exist", [{ ...NEW, id: 11n }], "no such member"],
    ["couldn't talk to another", [NEW, { ...NEW, id: 12n, peerUrls: [OTHER_URL] }], "dial each"],
  ])("doesn't become a member that %s", async (_, rows, reason) => {
    const sql = new TurnSql();
    const started = start(sql);
    const caller = dial(started, sql, { told: [NODE, ...rows] });
    await expect.poll(() => caller.closed?.reason, { timeout: 10_000 }).toContain(reason);
    expect(started.member.served).toBeUndefined();
  });

  test("never reuses a former id, because its votes and log are gone", async () => {
    const sql = new TurnSql();
    const started = await adopted(sql);
    // The Node members did not report the removal. They dial the member that was added afterwards.
    await started.member.served?.peer.stop();
    const again = start(sql);
    const other: ToldMember = { ...NEW, id: 10n };
    const caller = dial(again, sql, { hello: { to: 10n }, told: [NODE, other] });
    await expect.poll(() => caller.closed, { timeout: 10_000 }).toBeDefined();
    expect(again.member.served).toBeUndefined();
    // The old data are dropped after a restart, when no cursor is open.
    const next = dial(again, sql, { hello: { to: 10n }, told: [NODE, other] });
    await expect.poll(() => again.fatal, { timeout: 10_000 }).toHaveLength(1);
    expect(next.kinds()).toEqual(["welcome", "call"]);

    // A lagging Node member knows of neither the removal nor the new member.
    const fresh = start(sql);
    expect(dial(fresh, sql).closed?.code).toBe(CLOSE.wrongMember);
    expect(fresh.member.served).toBeUndefined();
    // Control: without the table of former ids it would rejoin and vote again.
    for (const _ of sql.exec("DELETE FROM former_member"));
    dial(fresh, sql);
    await expect.poll(() => fresh.member.served?.memberId, { timeout: 10_000 }).toBe(9n);
  });
});

test("a member that has lost its data stays out, and does not restart in a loop", async () => {
  const sql = new TurnSql();
  const started = start(sql);
  const caller = new Caller(sql, [NODE, NEW]);
  caller.knownDisk = 5;
  started.member.accept(caller);
  caller.say({ kind: "hello", hello: HELLO });
  await expect.poll(() => started.member.reason, { timeout: 10_000 }).toContain("lost its data");
  expect([started.member.served, started.fatal]).toEqual([undefined, []]);
  expect(dial(started, sql).closed?.code).toBe(CLOSE.wrongMember);
  expect(start(sql).member.served).toBeUndefined();
});

test("a connection that closes during the handshake is not counted", async () => {
  const sql = new TurnSql();
  const started = await adopted(sql);
  const caller = new Caller(sql, []);
  caller.send = () => {
    throw new Error("the socket was closed");
  };
  started.member.accept(caller);
  caller.say({ kind: "hello", hello: { ...HELLO, from: 2n } });
  expect(started.member.describe()).toMatchObject({ links: 1 });
});

test("a member accepts entries above its own request limit, which the others' flags may allow", async () => {
  const sql = new TurnSql();
  const caller = await introduced(start(sql), sql);
  const data = new Uint8Array(LIMITS.frameBytesMax + LIMITS.requestBytesMax);
  const entries = [{ index: 1, term: 5, kind: "normal", data }] as const;
  const append = { type: "append", previousIndex: 0, previousTerm: 0, entries, commit: 0 } as const;
  caller.say({ kind: "messages", messages: [{ ...append, from: "1", to: "9", term: 5 }] });
  const answered = (): string[] =>
    caller.received.flatMap((frame) =>
      frame.kind === "messages" ? frame.messages.map(({ type }) => type) : [],
    );
  await expect.poll(answered, { timeout: 10_000 }).toContain("appendReply");
  expect(caller.closed).toBeUndefined();
});

describe("the frames that a member sends", () => {
  const heartbeat = (round: number): Message => ({
    type: "heartbeat",
    from: "1",
    to: "9",
    term: 5,
    commit: 0,
    round,
  });

  test("leave only in turns that wrote to storage, except pongs", async () => {
    const sql = new TurnSql();
    const caller = await introduced(start(sql), sql);
    for (const round of [1, 2, 3]) {
      caller.say({ kind: "messages", messages: [heartbeat(round)] });
      const answers = () => caller.received.filter(({ kind }) => kind === "messages").length;
      await expect.poll(answers, { timeout: 10_000 }).toBeGreaterThanOrEqual(round);
    }
    expect(caller.unfenced).toEqual([]);
    await new Promise((resolve) => setImmediate(resolve));
    caller.say({ kind: "ping", number: 4 });
    expect(caller.received.at(-1)).toEqual({ kind: "pong", number: 4 });
  });

  test("would not, without the fence", () => {
    const sql = new TurnSql();
    const caller = new Caller(sql, []);
    const link = new MemberSocket(caller, { beforeSend: () => {}, timers: new ObjectTimers() });
    link.send({ kind: "messages", messages: [heartbeat(1)] });
    expect(caller.unfenced).toHaveLength(1);
  });
});
