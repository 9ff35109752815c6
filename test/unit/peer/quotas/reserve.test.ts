/**
 * What still works under a full quota: a serverless store's, a prefix's and a Node member's.
 *
 * @module-tag slow
 */
import { describe, expect, test, vi } from "vitest";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import { JobQueue, Mutex, Quotas, key, put } from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/index.ts";
import { QUOTAS } from "../../../../shared/wire/quota-keys.ts";
import type { InProcessMember } from "../../../support/peers/in-process-cluster.ts";
import { settled, StoredVoters, useFakeTimers } from "../../worker/host/stored-voters.ts";
import { deleteOp, putOp, startDriven, txnOp } from "../driven-cluster.ts";

/** Repeats a write until a quota refuses it, and returns how often it was accepted. */
async function untilRefused(code: string, write: (count: number) => Promise<unknown>) {
  for (let count = 0; count < 2000; count += 1) {
    try {
      await write(count);
    } catch (error) {
      expect(error).toMatchObject({ code, outcome: "none" });
      return count;
    }
  }
  throw new Error("the quota has no effect");
}

/** Runs all jobs. The first fails for good. Returns how many ran. */
async function workOff(queue: JobQueue<string>): Promise<number> {
  let ran = 0;
  const errors: string[] = [];
  const handler = (): void => {
    if ((ran += 1) === 1) throw new Error("no luck ".repeat(200));
  };
  const onError = (error: Error): void => void errors.push(error.message);
  await settled(
    queue.work(handler, { untilEmpty: true, concurrency: 8, attempts: 1, onError }).done,
  );
  expect(errors).toEqual([expect.stringContaining("no luck")]);
  expect(await settled(queue.counts())).toEqual({ ready: 0, later: 0, running: 0, dead: 1 });
  return ran;
}

async function lockOnce(store: Store<string>, name: string): Promise<void> {
  await settled((await settled(new Mutex(store, name).lock())).release());
}

describe("a serverless store", () => {
  useFakeTimers();
  const SMALL = { quotaBytes: 500_000 };

  test.each([
    { voters: 1, bytes: 2000 },
    { voters: 3, bytes: 8000 },
    { voters: 1, bytes: 150_000 },
  ])("that its queue has filled serves locks and jobs (%j)", async ({ voters, bytes }) => {
    const stored = await new StoredVoters(voters).start(SMALL);
    const store = stored.connect();
    const queue = new JobQueue(store, "q");
    const added = await untilRefused("noSpace", () => settled(queue.add("j".repeat(bytes))));
    await untilRefused("noSpace", (count) => settled(store.put(`fill/${count}`, "f".repeat(900))));
    await untilRefused("noSpace", (count) => settled(store.put(`top/${count}`, "f")));
    await lockOnce(store, "nightly");
    expect(await workOff(queue)).toBe(added);
    await settled(queue.add("there is room again"));
  });

  test("that is full still serves locks after a checkpoint has laid out its last writes", async () => {
    const stored = await new StoredVoters(1).start({ quotaBytes: 2_000_000 });
    const store = stored.connect();
    const queue = new JobQueue(store, "q");
    await untilRefused("noSpace", () => settled(queue.add("j".repeat(2000))));
    for (let count = 0; count < 150; count += 1) await lockOnce(store, "nightly");
  });

  test("that is full accepts overwrites that don't grow, and stays near its quota", async () => {
    const stored = await new StoredVoters(1).start(SMALL);
    await stored.put("large", 300_000);
    await untilRefused("noSpace", (count) => stored.put(`fill/${count}`, 5000));
    await Promise.all([0, 1, 2].map(() => stored.put("large", 300_000)));
    await expect(stored.put("large", 320_000)).rejects.toMatchObject({ code: "noSpace" });
    expect((await stored.status()).dbSizeInUse).toBeLessThan(1.1 * SMALL.quotaBytes);
    await stored.start({ quotaBytes: 300_000 });
    await stored.put("fill/0", 5000);
    const store = stored.connect();
    const grows = [put("new", "n".repeat(5000))];
    const ifFilled = [key("fill/0").exists()];
    await settled(store.txn({ if: ifFilled, do: [put("fill/1", "shorter")], else: grows }));
    for (const condition of [key("fill/0").isMissing(), key({ prefix: "fill/" }).isMissing()]) {
      const refused = settled(store.txn({ if: [condition], else: grows }));
      await expect(refused).rejects.toMatchObject({ code: "noSpace" });
    }
  });

  test("bounds its reserve, and an operator's alarm leaves none", async () => {
    const stored = await new StoredVoters(1).start(SMALL);
    const store = stored.connect();
    await untilRefused("noSpace", (count) => stored.put(`fill/${count}`, 5000));
    const lease = await settled(store.lease(3600));
    const leased = (count: number) => settled(store.put(`${count}`, "v".repeat(250), { lease }));
    expect(await untilRefused("noSpace", leased)).toBeGreaterThan(50);
    // A small store's reserve is a third of its quota.
    expect((await stored.status()).dbSizeInUse).toBeLessThan(1.4 * SMALL.quotaBytes);
    await settled(lease.revoke());
    const alarm = { action: "activate", member: 7n, alarm: "nospace" } as const;
    await settled(stored.services.maintenance.alarm(alarm, OWN_CALL));
    await expect(stored.put("fill/0", 5000)).rejects.toMatchObject({ code: "noSpace" });
  });

  test.each([{ keysMax: 30 }, { bytesMax: 3000 }])(
    "works off a queue that has filled its prefix (%j)",
    async (limits) => {
      const store = (await new StoredVoters(1).start(SMALL)).connect();
      await settled(new Quotas(store).set("a/", limits));
      const queue = new JobQueue(store, "a/q");
      const added = await untilRefused("quotaExceeded", () => settled(queue.add("j".repeat(50))));
      await untilRefused("quotaExceeded", (count) => settled(store.put(`a/${count}`, "")));
      await lockOnce(store, "a/nightly");
      expect(await workOff(queue)).toBe(added);
    },
  );

  test("has a prefix's reserve start at the usage, if the limit was set below that", async () => {
    const stored = await new StoredVoters(1).start(SMALL);
    let store = stored.connect();
    const puts = Array.from({ length: 100 }, (_, count) => put(`a/${count}`, "v"));
    await settled(store.txn({ do: puts }));
    await settled(new Quotas(store).set("a/", { keysMax: 10 }));
    store = (await stored.start(SMALL)).connect();
    const leasedKeys = async (): Promise<number> => {
      const lease = await settled(store.lease(3600));
      const count = await untilRefused("quotaExceeded", (each) =>
        settled(store.put(`a/leased/${each}`, "", { lease })),
      );
      await settled(lease.revoke());
      return count;
    };
    expect(await leasedKeys()).toBe(64);
    const expiring = settled(store.put("a/ttl", "", { ttl: 60 }));
    await expect(expiring).rejects.toMatchObject({ code: "quotaExceeded" });
    await settled(store.delete({ prefix: "a/" }));
    await vi.advanceTimersByTimeAsync(100);
    expect(await leasedKeys()).toBe(10 + 64);
  });
});

describe("Node members", () => {
  const LINK = { ...OWN_CALL, hasReserve: true };
  const grant = ({ peer }: InProcessMember, call = LINK as typeof OWN_CALL) =>
    peer.services.lease.grant({ id: 0n, ttlSeconds: 600n }, call);

  test("keep a bounded reserve for the link, and none for etcd's protocols", async () => {
    const { cluster, settled } = await startDriven({ members: 3, config: { quotaBytes: 50_000 } });
    const member = cluster.followers[0] as InProcessMember;
    const { kv } = member.peer.services;
    const write = (name: string) => settled(kv.put(putOp(name, "v".repeat(2000)), LINK));
    await untilRefused("noSpace", (count) => write(`${count}`));
    await expect(settled(grant(member, OWN_CALL))).rejects.toMatchObject({ code: "noSpace" });
    expect(await untilRefused("noSpace", () => write("0"))).toBeGreaterThan(10);
    const { id } = await settled(grant(member));
    await settled(kv.put(putOp("lock", "", { lease: id }), LINK));
    const move = txnOp([], [deleteOp("1"), putOp("held/1", "v".repeat(2000))]);
    await settled(kv.txn(move, { serializable: false }, LINK));
    await settled(cluster.stop());
  });

  test("use no reserve while one of them runs the release before", async () => {
    const driven = await startDriven({
      members: 3,
      config: { quotaBytes: 50_000, version: 7 },
    });
    const { cluster, settled, clock } = driven;
    const upgrade = async (member: InProcessMember): Promise<void> => {
      await settled(member.stop());
      member.log = member.log.crash();
      member.config = { version: 8 };
      member.start();
      await clock.advance(5000);
    };
    const member = cluster.member(0);
    await upgrade(member);
    await upgrade(cluster.member(1));
    const write = (...op: Parameters<typeof putOp>) =>
      settled(member.peer.services.kv.put(putOp(...op), LINK));
    await write(`${QUOTAS}a/`, '{"keysMax":1}');
    await clock.advance(1000);
    await write("a/1", "");
    const { id: lease } = await settled(grant(member));
    await expect(write("a/lock", "", { lease })).rejects.toMatchObject({ code: "quotaExceeded" });
    await untilRefused("noSpace", (count) => write(`${count}`, "v".repeat(2000)));
    await expect(settled(grant(member))).rejects.toMatchObject({ code: "noSpace" });
    await upgrade(cluster.member(2));
    await settled(grant(member));
    await write("a/lock", "", { lease });
    await settled(cluster.stop());
  });
});
