/**
 * The cluster's version: entries that an older version can't read are proposed only once all
 * members read them, and a member stops with a clear message at what it can't read.
 */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../../../shared/base/bytes.ts";
import { MemoryLogStore } from "../../../../shared/raft/memory-log-store.ts";
import {
  assertSpoken,
  commandOf,
  encodeCommand,
  versionNeeded,
  writeIdentityOf,
} from "../../../../shared/wire/command-codec.ts";
import { PEER_VERSION, SINCE } from "../../../../shared/wire/versions.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import type { InProcessMember } from "../../../support/peers/in-process-cluster.ts";
import { get, put, putOp, startDriven, valueOf } from "../driven-cluster.ts";
import type { Driven } from "../driven-cluster.ts";
import { CLOSE } from "../../../../shared/peer/member-links/frame-link.ts";
import { checkHello } from "../../../../shared/peer/member-links/hello-check.ts";
import type { HelloRefusal } from "../../../../shared/peer/member-links/hello-check.ts";
import { MemberTable } from "../../../../shared/peer/state/member-table.ts";

const OLD = { version: SINCE.core };
const NEW = { version: PEER_VERSION };
const RAISE_MILLISECONDS = 5000;
let writes = 0;

/** A write that only version 2 can read in the log. */
function putOnce(member: InProcessMember, key: string): Promise<unknown> {
  writes += 1;
  const identity = { client: utf8("client"), sequence: writes, floor: 0 };
  return member.peer.services.kv.put(putOp(key, "once"), { ...OWN_CALL, identity });
}

/** Every entry that any member has in its log, by what it needs. */
function needs(member: InProcessMember): number[] {
  const { log } = member;
  return log.slice(log.firstIndex, log.lastIndex + 1, Infinity).flatMap(({ data }) => {
    if (data.length === 0) return [];
    const { kind } = commandOf(data);
    return [versionNeeded(kind, ((data[2] as number) & 2) !== 0)];
  });
}

/** After it the log counts its writes from 0. */
async function stop(member: InProcessMember): Promise<void> {
  await member.stop();
  member.log = member.log.crash();
}

async function restart(
  { settled }: Driven,
  member: InProcessMember,
  config: object,
): Promise<void> {
  await settled(stop(member));
  member.config = config;
  member.start();
  await settled(member.peer.ready());
}

test("a new cluster begins with the newest version, without raising it", async () => {
  const { cluster, settled } = await startDriven({ members: 3 });
  for (const { backend, log } of cluster.members) {
    expect(new MemberTable(backend).version).toBe(PEER_VERSION);
    const entries = log.slice(log.firstIndex, log.lastIndex + 1, Infinity);
    const kinds = entries.flatMap(({ data }) => (data.length > 0 ? [commandOf(data).kind] : []));
    expect(kinds).not.toContain("clusterVersion");
  }
  await settled(cluster.stop());
});

describe("the hello of another member", () => {
  function refusalOf(versionMin: number, version: number): HelloRefusal | undefined {
    const identity = { clusterId: 1n, memberId: 2n, incarnation: 1, secret: "" };
    const sender = { cluster: 1n, from: 3n, to: 2n, incarnation: 1, secret: "" };
    const hello = { ...sender, purpose: "messages", version, versionMin } as const;
    return checkHello(hello, identity, { removed: false, sameSecret: (a, b) => a === b });
  }

  test("is accepted from the release before, and from the next", () => {
    expect(refusalOf(1, 7)).toBeUndefined();
    expect(refusalOf(PEER_VERSION, PEER_VERSION + 1)).toBeUndefined();
  });

  test.each([2, 4])("is refused at version %i, with the way to upgrade", (version) => {
    const { code, reason = "" } = refusalOf(1, version) ?? {};
    expect(code).toBe(CLOSE.wrongVersion);
    expect(reason).toMatch(new RegExp(`version ${version} is too old.*docs/operate/upgrades.md`));
    // A WebSocket's close frame holds no more.
    expect(utf8(reason).length).toBeLessThanOrEqual(123);
  });

  test("is refused from a release that no longer speaks this version", () => {
    expect(refusalOf(PEER_VERSION + 1, PEER_VERSION + 2)).toMatchObject({
      code: CLOSE.wrongVersion,
      advice: expect.stringContaining("one release at a time"),
    });
  });
});

test("an edge's tenant stays out of the log until every member can read it", async () => {
  const driven = await startDriven({ members: 1, config: { version: SINCE.shares - 1 } });
  const member = driven.cluster.member(0);
  const identity = { client: utf8("c"), sequence: 1, floor: 0, tenant: 5, isPooled: false };
  const write = async (): Promise<[number, number | undefined]> => {
    const put = member.peer.services.kv.put(putOp("k", "v"), { ...OWN_CALL, identity });
    const { header } = await driven.settled(put);
    const { log } = member;
    const [last] = log.slice(log.lastIndex, log.lastIndex + 1, Infinity);
    return [header.revision, last && writeIdentityOf(last.data)?.tenant];
  };
  expect(await write()).toEqual([2, undefined]);
  await restart(driven, member, NEW);
  await driven.clock.advance(5000);
  expect(await write()).toEqual([2, 5]);
});

test("an upgrade, one by one: the new entries wait for the last member", async () => {
  const driven = await startDriven({ members: 3, config: OLD });
  const { cluster, clock, settled } = driven;
  for (const [place, member] of cluster.members.entries()) {
    await settled(put(cluster.member(0), `before ${place}`, "x"));
    for (const asked of cluster.members) {
      await expect(settled(putOnce(asked, "early"))).rejects.toThrow("etcdserver: not capable");
      expect(Math.max(...needs(asked))).toBe(1);
    }
    await restart(driven, member, NEW);
    await clock.advance(RAISE_MILLISECONDS);
  }
  for (const member of cluster.members) {
    await settled(putOnce(member, `new by ${member.id}`));
    expect(valueOf(await settled(get(member, "before 2")))).toBe("x");
    expect(valueOf(await settled(get(member, "early")))).toBeUndefined();
    expect(member.fatal).toBeUndefined();
  }
  await clock.advance(RAISE_MILLISECONDS);
  expect(Math.max(...needs(cluster.member(0)))).toBe(2);
  // There is no way back.
  await settled(stop(cluster.member(0)));
  cluster.member(0).config = OLD;
  expect(() => cluster.member(0).start()).toThrow(
    `the cluster's version is ${PEER_VERSION}, this member speaks 1: run a newer one`,
  );
  await settled(cluster.stop());
});

test("the version stays while a member is unreachable", async () => {
  const driven = await startDriven({ members: 3, config: OLD });
  const { cluster, clock, settled } = driven;
  await settled(stop(cluster.member(2)));
  for (const member of cluster.members.slice(0, 2)) await restart(driven, member, NEW);
  await clock.advance(RAISE_MILLISECONDS);
  await expect(settled(putOnce(cluster.member(0), "a"))).rejects.toThrow("not capable");
  cluster.member(2).config = NEW;
  cluster.member(2).start();
  await clock.advance(RAISE_MILLISECONDS);
  await settled(putOnce(cluster.member(0), "a"));
  await settled(cluster.stop());
});

describe("with a base version", () => {
  const LAZY = { ...NEW, baseVersion: OLD.version };
  const versionsOf = ({ cluster }: Driven): number[] =>
    cluster.members.map(({ backend }) => new MemberTable(backend).version);

  test.each([OLD, LAZY])("a cluster that %o created can go back", async (config) => {
    const driven = await startDriven({ members: 3, config });
    const { cluster, clock, settled } = driven;
    for (const member of cluster.members) await restart(driven, member, LAZY);
    await settled(put(cluster.member(0), "a", "written by the new release"));
    await clock.advance(RAISE_MILLISECONDS);
    for (const member of cluster.members) await restart(driven, member, OLD);
    expect(valueOf(await settled(get(cluster.member(1), "a")))).toBe("written by the new release");
    await settled(cluster.stop());
  });

  test.each([0, 1, 2])("commands at member %i raise it as far as they need", async (number) => {
    const driven = await startDriven({ members: 3, config: LAZY });
    const member = driven.cluster.member(number);
    await driven.settled(Promise.all([putOnce(member, "a"), putOnce(member, "b")]));
    await driven.clock.advance(RAISE_MILLISECONDS);
    expect(versionsOf(driven)).toEqual([2, 2, 2]);
    await driven.settled(driven.cluster.stop());
  });

  test.each(["older", "down"])("a command fails while a member is %s", async (state) => {
    const driven = await startDriven({ members: 3, config: LAZY });
    const { cluster, clock, settled } = driven;
    if (state === "older") await restart(driven, cluster.member(2), OLD);
    else await settled(stop(cluster.member(2)));
    for (const member of cluster.members.slice(0, 2)) {
      await expect(settled(putOnce(member, "a"))).rejects.toThrow("not capable");
    }
    await clock.advance(RAISE_MILLISECONDS);
    expect(versionsOf(driven)).toEqual([1, 1, 1]);
    await settled(cluster.stop());
  });
});

describe("a member stops at what it can't read", () => {
  /** A single member's log with one more entry, committed at its next start. */
  async function startWith(data: Uint8Array): Promise<InProcessMember> {
    const driven = await startDriven({ members: 1, config: OLD });
    const member = driven.cluster.member(0);
    await driven.settled(member.stop());
    const { log } = member;
    const entries = log.slice(log.firstIndex, log.lastIndex + 1, Infinity);
    const term = log.hardState?.term ?? 1;
    const index = log.lastIndex + 1;
    const longer = new MemoryLogStore();
    longer.append({
      sequence: 1,
      snapshot: undefined,
      hardState: log.hardState,
      entries: [...entries, { index, term, kind: "normal", data }],
      mustSync: true,
    });
    member.log = longer.crash();
    member.start();
    await driven.clock.until(() => member.fatal !== undefined);
    return member;
  }

  test("an entry of an unknown kind", async () => {
    const { fatal } = await startWith(Uint8Array.of(1, 99, 0));
    expect(fatal?.message).toMatch(
      /^entry \d+: a log entry of unknown kind 99: a newer version wrote it$/,
    );
  });

  test("an entry of a newer layout", async () => {
    const { fatal } = await startWith(Uint8Array.of(2, 1, 0));
    expect(fatal?.message).toMatch(/^entry \d+: a log entry of format 2; this member reads 1$/);
  });

  test("an entry that a newer version brought", async () => {
    const identity = { client: utf8("c"), sequence: 1, floor: 0 };
    const command = putOp("a", "1");
    const data = encodeCommand({ request: undefined, identity, command });
    const { fatal } = await startWith(data);
    expect(fatal?.message).toMatch(
      /^entry \d+: a log entry \(put\) of version 2, this member speaks 1: a newer version wrote it$/,
    );
    expect(() => assertSpoken(data, command, 2)).not.toThrow();
  });

  test("a version of the cluster that it doesn't speak", async () => {
    const command = { kind: "clusterVersion", version: "2" } as const;
    const data = encodeCommand({ request: undefined, identity: undefined, command });
    const { fatal } = await startWith(data);
    expect(fatal?.message).toMatch(
      /^entry \d+: the cluster's version is 2 from now on, this member speaks 1: run a newer one$/,
    );
  });
});
