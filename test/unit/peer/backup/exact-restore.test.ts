/**
 * A restore has exactly the moment that was asked or is refused, and a lag of 0 means that it can succeed.
 */
import { createHash } from "node:crypto";
import { describe, expect, test } from "vitest";
import { storedUsers } from "../../../../shared/auth/etcd-buckets.ts";
import { MemoryBackend } from "../../../../shared/backend/memory-backend.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { Archive } from "../../../../shared/peer/backup/archive.ts";
import { BackupError } from "../../../../shared/peer/backup/bucket.ts";
import { listTimelines } from "../../../../shared/peer/backup/catalog.ts";
import type { Moment } from "../../../../shared/peer/backup/catalog.ts";
import { Cipher } from "../../../../shared/peer/backup/cipher.ts";
import { requestSegment } from "../../../../shared/peer/backup/missing-entries.ts";
import { decodePosition, encodePosition } from "../../../../shared/peer/backup/position.ts";
import type { Position } from "../../../../shared/peer/backup/position.ts";
import { recover } from "../../../../shared/peer/backup/recover.ts";
import { verify } from "../../../../shared/peer/backup/verify.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { MemoryBucket } from "../../../support/backup/memory-bucket.ts";
import type {
  InProcessMember,
  InProcessOptions,
} from "../../../support/peers/in-process-cluster.ts";
import { put, startDriven } from "../driven-cluster.ts";

class RefusingBucket extends MemoryBucket {
  refuses = false;

  override put(name: string, bytes: Bytes): Promise<void> {
    return this.refuses ? Promise.reject(new BackupError("refused")) : super.put(name, bytes);
  }
}

async function start(options: InProcessOptions, firstCipher?: Cipher) {
  const bucket = new RefusingBucket();
  const backup = { bucket, cipher: firstCipher, retentionMilliseconds: 86_400_000 };
  const driven = await startDriven({ ...options, config: { backup } });
  const { clock, cluster, settled, leader } = driven;
  const partsWith = (cipher: Cipher | undefined) => ({
    archive: new Archive({ bucket, cipher, sha256: () => createHash("sha256") }),
    backend: new MemoryBackend(),
    pace: () => Promise.resolve(),
  });
  const timeline = async () => (await listTimelines(bucket))[0] ?? "";
  const restore = async (moment: Moment, cipher?: Cipher) =>
    recover(partsWith(cipher), await timeline(), moment);
  const backedUp = () =>
    clock.until(() => {
      // These members have no alarm, which would wake one that sleeps until its next round.
      if (options.sleeps === true) cluster.leader?.peer.wake();
      return cluster.leader?.peer.counts().backupLagSeconds === 0;
    }, 60_000);
  const write = async (member?: InProcessMember) =>
    (await settled(put(member ?? (await leader()), "key", "value"))).header.revision;
  await backedUp();
  return {
    ...driven,
    backup,
    bucket,
    backedUp,
    write,
    restore,
    revisionAt: async (moment: Moment, cipher?: Cipher) =>
      (await restore(moment, cipher)).replay.point.revision,
    problems: async (cipher: Cipher) =>
      (await verify(partsWith(cipher), await timeline())).problems,
    /** Writes once a second, and returns the revision at a time between each two writes. */
    async writeFor(seconds: number) {
      const moments = [];
      for (let count = 0; count < seconds; count += 1) {
        const revision = await write();
        await clock.advance(500);
        moments.push({ time: clock.now(), revision });
        await clock.advance(500);
      }
      return moments;
    },
    async restartEach() {
      for (const member of cluster.members) {
        await settled(member.peer.leave());
        await settled(member.stop());
        member.log = member.log.crash();
        member.start();
        await settled(cluster.ready());
      }
    },
  };
}

describe("a restore by time", () => {
  test.each([1, 3])(
    "is exact in an outage that a restart of all %i members ends",
    async (members) => {
      const run = await start({ members });
      run.bucket.refuses = true;
      const moments = await run.writeFor(12);
      await run.restartEach();
      run.bucket.refuses = false;
      await run.write();
      await run.backedUp();
      for (const { time, revision } of moments)
        expect(await run.revisionAt({ time })).toBe(revision);
    },
  );

  test("is refused among writes whose times a crash has lost", async () => {
    const run = await start({ members: 1 });
    const [, moment] = await run.writeFor(3);
    run.cluster.member(0).crash();
    run.cluster.member(0).start();
    await run.write();
    await run.backedUp();
    await expect(run.restore({ time: moment?.time })).rejects.toThrow("were lost in a restart");
    expect(await run.revisionAt({ revision: moment?.revision })).toBe(moment?.revision);
  });

  test.each([1, 3])("is exact before the write that wakes %i voters", async (members) => {
    const run = await start({ members, sleeps: true });
    const revision = await run.write();
    await run.backedUp();
    await run.clock.advance(1000);
    for (const member of run.cluster.members) member.crash();
    await run.clock.advance(60_000);
    const time = run.clock.now() - 10_000;
    for (const member of run.cluster.members) member.start();
    await run.write(run.cluster.member(0));
    await run.backedUp();
    expect(await run.revisionAt({ time })).toBe(revision);
  });

  test("is refused after the backup's end, unless an earlier state is allowed", async () => {
    const run = await start({ members: 1 });
    const revision = await run.write();
    await run.backedUp();
    run.bucket.refuses = true;
    const [moment] = await run.writeFor(1);
    await expect(run.restore({ time: moment?.time })).rejects.toThrow(
      /ends before.*--allow-earlier/,
    );
    const { replay, shortfall } = await run.restore({ time: moment?.time, allowsEarlier: true });
    expect([replay.point.revision, shortfall?.isPastEnd]).toEqual([revision, true]);
    expect(await run.revisionAt({})).toBe(revision);
  });
});

test.each([
  { next: "no write", pause: undefined },
  { next: "a write in the same mark", pause: 0 },
  { next: "a write in a later segment", pause: 6000 },
])("a revision has the users that were added before $next", async ({ pause }) => {
  const run = await start({ members: 1 });
  const { auth } = (await run.leader()).peer.services;
  const addUser = (name: string) =>
    run.settled(auth.addUser({ name, password: undefined }, OWN_CALL));
  const revision = await run.write();
  await addUser("root");
  if (pause !== undefined) {
    await run.clock.advance(pause);
    await run.write();
    await addUser("later");
  }
  await run.backedUp();
  const { state } = (await run.restore({ revision })).replay;
  expect([state.store.revision, storedUsers(state.backend).length]).toEqual([revision, 1]);
});

test("a revision precedes the compaction after it, unless it is the newest one", async () => {
  const run = await start({ members: 1 });
  const { kv } = (await run.leader()).peer.services;
  const revision = await run.write();
  await run.settled(kv.compact({ revision, physical: true }, OWN_CALL));
  const compacted = async () => {
    await run.backedUp();
    return (await run.restore({ revision })).replay.state.store.compactRevision === revision;
  };
  expect(await compacted()).toBe(true);
  await run.write();
  expect(await compacted()).toBe(false);
});

test.each(["/", "/base/", "/part/", "/log/"])(
  "deleted objects (%s) are made up for within a minute of the next write",
  async (part) => {
    const run = await start({ members: 1 });
    await run.write();
    await run.backedUp();
    await run.bucket.delete(run.bucket.names(part));
    const revision = await run.write();
    await run.clock.advance(60_000);
    expect(await run.revisionAt({})).toBe(revision);
    expect(JSON.stringify(run.cluster.member(0).reports)).toContain("needs a new base");
  },
);

test("the lag isn't zero while deleted objects can't be made up for", async () => {
  const run = await start({ members: 1 });
  await run.write();
  await run.backedUp();
  run.bucket.objects.clear();
  run.bucket.refuses = true;
  await run.clock.advance(40_000);
  expect(run.cluster.member(0).peer.counts().backupLagSeconds).toBeGreaterThan(0);
});

test.each([false, true])(
  "members that stop in turn upload every acknowledged write, or warn (the bucket refuses: %s)",
  async (refuses) => {
    const run = await start({ members: 3 });
    const [leader, [first, last]] = [await run.leader(), run.cluster.followers];
    if (first === undefined || last === undefined) throw new Error("there are no followers");
    run.bucket.refuses = refuses;
    await run.settled(first.stop());
    await run.write();
    await run.settled(leader.peer.leave());
    // The next leader takes writes, and then loses its quorum and steps down.
    const revision = await run.write(last);
    leader.crash();
    await run.clock.until(() => run.cluster.leader === undefined);
    await run.settled(last.stop());
    expect((await run.revisionAt({})) === revision).toBe(!refuses);
    expect(JSON.stringify(last.reports).includes("last writes are not in the backup")).toBe(
      refuses,
    );
  },
);

test.each([
  { from: "01".repeat(32), to: "02".repeat(32) },
  { from: undefined, to: "02".repeat(32) },
  { from: "01".repeat(32), to: undefined },
])(
  "every moment around a change of key is restored with both ($from to $to)",
  async ({ from, to }) => {
    const run = await start({ members: 3 }, new Cipher(from));
    const before = await run.writeFor(3);
    const both = new Cipher(to, from ?? "none");
    for (const member of run.cluster.members)
      member.config = { backup: { ...run.backup, cipher: both } };
    await run.restartEach();
    const after = await run.writeFor(3);
    const newest = await run.write();
    await run.backedUp();
    expect(await run.problems(both)).toEqual([]);
    for (const { time, revision } of [...before, ...after]) {
      expect(await run.revisionAt({ time }, both)).toBe(revision);
    }
    expect(await run.revisionAt({}, new Cipher(to))).toBe(newest);
    expect(await run.problems(new Cipher(to))).not.toEqual([]);
  },
);

describe("the position", () => {
  const first: Position = { timeline: "t", index: 5, digest: 0, revision: 1, logBytes: 0 };

  test("carries the wait for missing entries from leader to leader", async () => {
    let position = first;
    let waited = 0;
    /** Each leader is deposed in its third wait. Returns true if it gives the entries up. */
    const lead = (): Promise<boolean> => {
      let waits = 0;
      const sleep = (milliseconds: number): Promise<void> => {
        if ((waits += 1) === 3) return Promise.reject(new Error("deposed"));
        waited += milliseconds;
        return Promise.resolve();
      };
      return requestSegment(position, {
        host: { randomBytes: (count) => new Uint8Array(count) },
        archive: new Archive({ bucket: new MemoryBucket(), sha256: () => createHash("sha256") }),
        deadlines: { sleep },
        commit: async (next) => void (position = next),
      }).then(
        () => true,
        () => false,
      );
    };
    const outcomes = [await lead(), await lead(), await lead(), await lead(), await lead()];
    expect([outcomes, waited]).toEqual([[false, false, false, false, true], 31_500]);
  });

  test("drops the segment that a leader of dba6851 has named in it", () => {
    const old = { ...first, segment: "t/log/5" };
    expect(decodePosition(encodePosition(old))).toEqual(first);
  });
});
