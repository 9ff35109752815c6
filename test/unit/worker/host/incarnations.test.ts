/**
 * Tests two live instances of one voter. The platform may let a superseded instance run on from
 * memory. Its writes never become durable, and the output gate holds back whatever follows them,
 * but not what is sent without a write. It gets no new calls, but still the results of its own. So every
 * response to one of those passes the fence. The negative
 * controls, whose fence writes nothing, show what would happen otherwise.
 */
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { afterEach, describe, expect, test } from "vitest";
import { EMPTY, textOf, utf8 } from "../../../../shared/base/bytes.ts";
import { wholeRange } from "../../../../shared/mvcc/types.ts";
import type { Message } from "../../../../shared/raft/types.ts";
import { decodePeerFrame, encodePeerFrame } from "../../../../shared/wire/peer-codec.ts";
import type { LinkEnds } from "../../../../shared/wire/peer-codec.ts";
import { PEER_VERSION } from "../../../../shared/wire/versions.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { startPeerNode } from "../../../../worker/host/peer-node.ts";
import type { PeerNode } from "../../../../worker/host/peer-node.ts";
import type { Sql } from "../../../../worker/sql/sql.ts";
import type { PeerStub } from "../../../../worker/host/peer-transport/stub-transport.ts";
import { votersOf } from "../../../support/fixed-voters.ts";
import { postToObject, putRequest } from "../../../support/clients/object-post.ts";
import { NodeSql } from "../../../support/disks/node-sql.ts";
import { makeTempDir, removeTempDir } from "../../../support/processes/temp-dir.ts";

const folders: string[] = [];
const databases: DatabaseSync[] = [];
const nodes: PeerNode[] = [];

afterEach(async () => {
  await Promise.all(nodes.splice(0).map((node) => node.peer.stop()));
  // Windows can't delete an open database.
  for (const database of databases.splice(0)) database.close();
  for (const folder of folders.splice(0)) removeTempDir(folder);
});

/** One incarnation's storage: once superseded, what it writes is never durable. */
class Storage implements Sql {
  readonly path: string;
  readonly #sql: NodeSql;
  #superseded = false;
  /** The output gate waits for a write that will never be durable. */
  isGateShut = false;

  constructor(path: string) {
    this.path = path;
    const database = new DatabaseSync(path);
    databases.push(database);
    this.#sql = new NodeSql(database);
  }

  get databaseSize(): number {
    return this.#sql.databaseSize;
  }

  exec(...call: Parameters<Sql["exec"]>): ReturnType<Sql["exec"]> {
    if (this.#superseded && !/^\s*SELECT/i.test(call[0])) this.isGateShut = true;
    return this.#sql.exec(...call);
  }

  /** The storage of a new incarnation, which holds what is durable by now. */
  supersede(): Storage {
    const path = `${this.path}+`;
    copyFileSync(this.path, path);
    this.#superseded = true;
    return new Storage(path);
  }
}

interface Incarnation {
  readonly node: PeerNode;
  readonly storage: Storage;
  /** The Raft messages that were sent, as "type term to". */
  readonly sent: string[];
  /** The messages that it gets in the result of its next call to their sender. */
  readonly results: Message[];
}

interface Setup {
  readonly voters: number;
  /** False in the negative control, whose fence writes nothing. */
  readonly fenced: boolean;
}

function newStorage(): Storage {
  const folder = makeTempDir("incarnations");
  folders.push(folder);
  return new Storage(join(folder, "voter.sqlite"));
}

/**
 * Starts the first voter on a storage. The others confirm that they know it, and record its other
 * messages.
 */
function start(storage: Storage, { voters, fenced }: Setup): Incarnation {
  const sent: string[] = [];
  const results: Message[] = [];
  const members = votersOf("c", voters);
  const self = String(members.members[0]?.id);
  const stub = (to: string): PeerStub => ({
    async deliver(_from, frame) {
      if (storage.isGateShut) throw new Error("the output gate is shut");
      sent.push(...describeFrame(frame, { from: self, to }));
      if (results[0]?.from !== to) return undefined;
      return [PEER_VERSION, encodePeerFrame({ kind: "messages", messages: results.splice(0) })];
    },
    // The other voter knows this one, which may then participate.
    async ask(_from, frame) {
      const asked = decodePeerFrame(frame, { from: self, to });
      if (asked.kind !== "call" || asked.call.kind !== "introduce") throw new Error(asked.kind);
      const knows = { disk: asked.call.disk, as: "met" } as const;
      const said = {
        disk: Number(BigInt(to) % 1000n),
        takesPart: true,
        hasLeader: false,
        took: [],
      };
      const told = members.members.map((member) => ({ ...member, name: "" }));
      const reply = { kind: "introduce", ...said, knows, members: told } as const;
      return encodePeerFrame({ kind: "reply", id: asked.id, reply });
    },
    stream: () => Promise.reject(new Error("nobody there")),
  });
  const node = startPeerNode({
    sql: storage,
    voters: members,
    name: "c/0",
    tickMilliseconds: 20,
    stubOf: (name) => stub(String(members.members.find((each) => each.name === name)?.id)),
    report: () => {},
    onFatal: (error) => {
      throw error;
    },
  });
  if (!fenced) node.fence.pass = () => {};
  nodes.push(node);
  return { node, storage, sent, results };
}

/** Returns the response as a caller sees it: undefined if the output gate holds it back. */
async function answerOf<Answer>(
  { node, storage }: Incarnation,
  call: (peer: PeerNode["peer"]) => Promise<Answer>,
): Promise<Answer | undefined> {
  const answer = await call(node.peer);
  node.fence.pass();
  return storage.isGateShut ? undefined : answer;
}

const put = (incarnation: Incarnation, value: string) =>
  answerOf(incarnation, ({ services }) =>
    services.kv.put(
      {
        kind: "put",
        key: utf8("k"),
        value: utf8(value),
        lease: 0n,
        previousKv: false,
        ignoreValue: false,
        ignoreLease: false,
      },
      OWN_CALL,
    ),
  );

async function get(incarnation: Incarnation): Promise<string | undefined> {
  const answer = await answerOf(incarnation, ({ services }) =>
    services.kv.range(wholeRange(utf8("k"), EMPTY), { serializable: false }, OWN_CALL),
  );
  return answer === undefined ? undefined : textOf(answer.kvs[0]?.value ?? EMPTY);
}

/** A single voter, superseded while it lives: the old and the new incarnation. */
async function twoOfOne(fenced: boolean): Promise<[Incarnation, Incarnation]> {
  const setup = { voters: 1, fenced };
  const old = start(newStorage(), setup);
  await old.node.peer.ready();
  await put(old, "before");
  const successor = start(old.storage.supersede(), setup);
  await successor.node.peer.ready();
  return [old, successor];
}

describe("a superseded voter", () => {
  test("never serves a read with what its successor has overwritten", async () => {
    const [old, successor] = await twoOfOne(true);
    expect(await put(successor, "after")).toBeDefined();
    expect(await get(old)).toBeUndefined();
    expect(await get(successor)).toBe("after");
  });

  test("would, were its response not to pass the fence", async () => {
    const [old, successor] = await twoOfOne(false);
    await put(successor, "after");
    old.storage.isGateShut = false;
    expect(await get(old)).toBe("before");
  });

  test("acknowledges no write: it would be lost", async () => {
    const [old, successor] = await twoOfOne(true);
    expect(await put(old, "lost")).toBeUndefined();
    expect(await get(successor)).toBe("before");
  });

  test("casts no second vote in a term", async () => {
    const [old, successor, candidates] = await twoOfThree(true);
    for (const [place, incarnation] of [old, successor].entries()) {
      await deliver(incarnation, {
        type: "vote",
        from: candidates[place] ?? "",
        to: candidates[2] ?? "",
        term: TERM,
        lastIndex: 1000,
        lastTerm: TERM - 1,
        transfer: true,
      });
    }
    await expect.poll(() => sentOf(successor, "voteReply")).toHaveLength(1);
    expect(sentOf(old, "voteReply")).toEqual([]);
  });

  test.each([
    ["confirms no leader", true, 0],
    ["would confirm one, were its answer not to pass the fence", false, 1],
  ])("%s", async (_, fenced, confirmations) => {
    const { voter, heartbeat } = await follower(fenced);
    voter.storage.supersede();
    // Its leader is silent, so it soon asks for votes.
    voter.results.push(heartbeat);
    const hasResponded = (): boolean =>
      voter.storage.isGateShut || sentOf(voter, "heartbeatReply").length > 0;
    await expect.poll(hasResponded).toBe(true);
    expect(voter.results).toEqual([]);
    expect(sentOf(voter, "heartbeatReply")).toHaveLength(confirmations);
  });
});

describe("a voter that is superseded after a POST has arrived", () => {
  async function current(): Promise<Incarnation> {
    const voter = start(newStorage(), { voters: 1, fenced: true });
    await voter.node.peer.ready();
    await put(voter, "before");
    return voter;
  }

  test("completes a read from the state at its arrival, and writes no row for it", async () => {
    const { node, storage } = await current();
    const op = { kind: "range", ...wholeRange(utf8("k"), EMPTY) } as const;
    const read = postToObject(node, { method: "range", op, serializable: false });
    storage.supersede();
    expect(await read).toMatchObject({ kvs: [{ value: utf8("before") }] });
    expect(storage.isGateShut).toBe(false);
  });

  test("has the response to a write held back by the output gate", async () => {
    const { node, storage } = await current();
    const write = postToObject(node, putRequest("k", "lost"));
    storage.supersede();
    await write;
    expect(storage.isGateShut).toBe(true);
  });
});

test("a voter that is superseded after a heartbeat's call has arrived confirms it without a row", async () => {
  const { voter, heartbeat } = await follower(true);
  const call = deliver(voter, heartbeat);
  voter.storage.supersede();
  await call;
  expect(sentOf(voter, "heartbeatReply")).toHaveLength(1);
});

const TERM = 50;

/** Returns a follower that has stored its leader's term, and a heartbeat that changes nothing. */
async function follower(fenced: boolean): Promise<{ voter: Incarnation; heartbeat: Message }> {
  const voter = start(newStorage(), { voters: 3, fenced });
  await takesPart(voter);
  const [to = "", from = ""] = votersOf("c", 3).members.map(({ id }) => String(id));
  const heartbeat = { type: "heartbeat", from, to, term: TERM, commit: 0, round: 1 } as const;
  await deliver(voter, heartbeat);
  await expect.poll(() => sentOf(voter, "heartbeatReply")).toHaveLength(1);
  voter.sent.length = 0;
  return { voter, heartbeat };
}

/** A voter of three, superseded while it lives: the old, the new, and the ids of the others and its own. */
async function twoOfThree(fenced: boolean): Promise<[Incarnation, Incarnation, string[]]> {
  const setup = { voters: 3, fenced };
  const old = start(newStorage(), setup);
  await takesPart(old);
  const successor = start(old.storage.supersede(), setup);
  await takesPart(successor);
  const [self = "", ...others] = votersOf("c", 3).members.map(({ id }) => String(id));
  return [old, successor, [...others, self]];
}

/** It can't campaign until the others know it. Then it requests their votes. */
async function takesPart(incarnation: Incarnation): Promise<void> {
  const asked = (): number => sentOf(incarnation, "preVote").length;
  await expect.poll(asked, { timeout: 10_000 }).toBeGreaterThan(1);
}

async function deliver({ node, storage, sent }: Incarnation, message: Message): Promise<void> {
  const frame = encodePeerFrame({ kind: "messages", messages: [message] });
  const [, ...frames] = (await node.receiver.deliver(message.from, frame, PEER_VERSION)) ?? [];
  // The output gate holds a call's result, too.
  if (storage.isGateShut) return;
  for (const each of frames)
    sent.push(...describeFrame(each, { from: message.to, to: message.from }));
}

function describeFrame(frame: Uint8Array, ends: LinkEnds): string[] {
  const decoded = decodePeerFrame(frame, ends);
  if (decoded.kind !== "messages") throw new Error(decoded.kind);
  return decoded.messages.map(({ type, term }) => `${type} ${term} ${ends.to}`);
}

const sentOf = ({ sent }: Incarnation, type: string): string[] =>
  sent.filter((each) => each.startsWith(`${type} `));
