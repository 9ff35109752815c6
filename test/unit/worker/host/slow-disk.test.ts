/** Three voters with the production tick, whose durable writes take 200 ms of virtual time, or longer. */
import { expect, onTestFinished, test, vi } from "vitest";
import { Prng } from "../../../../shared/base/prng.ts";
import { OWN_CALL } from "../../../../shared/peer/services.ts";
import type { PeerNode } from "../../../../worker/host/peer-node.ts";
import { putOp, rangeOp } from "../../peer/driven-cluster.ts";
import { settled, StoredVoters, useFakeTimers } from "./stored-voters.ts";

const STORAGE = { quotaBytes: 2 ** 30 };
const REST_MILLISECONDS = 5000;

useFakeTimers();

function startVoters(seed = 1): Promise<StoredVoters> {
  // The seed decides the jitter of campaigns.
  const prng = new Prng(seed);
  const random = vi.spyOn(crypto, "getRandomValues").mockImplementation((array) => {
    const bytes = array as Uint8Array;
    bytes.set(bytes.map(() => prng.below(256)));
    return array;
  });
  onTestFinished(() => random.mockRestore());
  const store = new StoredVoters(3, `c${seed}`);
  store.tickMilliseconds = 250;
  store.flushMilliseconds = 200;
  return store.start(STORAGE);
}

function termOf({ nodes }: StoredVoters): number {
  return Math.max(...nodes.map(({ peer }) => peer.raftStatus().term));
}

/** Makes calls in a row at one voter of a store at rest, and returns the flushes of all voters. */
async function flushesOfCalls(
  store: StoredVoters,
  role: string,
  call: (node: PeerNode) => Promise<unknown>,
): Promise<number> {
  await vi.advanceTimersByTimeAsync(REST_MILLISECONDS);
  const flushes = (): number => store.disks.reduce((sum, disk) => sum + disk.flushes, 0);
  const position = store.nodes.findIndex(({ peer }) => peer.raftStatus().role === role);
  const before = flushes();
  for (let count = 0; count < 20; count += 1) {
    await settled(call(store.nodes[position] as PeerNode).then(() => store.disks[position]?.gate));
    await vi.advanceTimersByTimeAsync(500);
  }
  return flushes() - before;
}

test.for(["leader", "follower"])("linearizable reads at a %s write nothing", async (role) => {
  const read = ({ peer }: PeerNode) =>
    peer.services.kv.range(rangeOp("k", ""), { serializable: false }, OWN_CALL);
  expect(await flushesOfCalls(await startVoters(), role, read)).toBe(0);
});

test.for(["leader", "follower"])(
  "of frequent renewals at a %s, only the first writes",
  async (role) => {
    const store = await startVoters();
    const { id } = await settled(
      store.services.lease.grant({ id: 0n, ttlSeconds: 600n }, OWN_CALL),
    );
    const renew = ({ peer }: PeerNode) => peer.services.lease.keepAlive([id], OWN_CALL);
    // Each voter logs and applies the entry that drops the lease from the checkpoint.
    expect(await flushesOfCalls(store, role, renew)).toBeLessThanOrEqual(3 * 2);
  },
);

test.for([1, 2, 3])(
  "new voters elect a leader in one term, as do woken ones (seed %i)",
  async (seed) => {
    const began = Date.now();
    const store = await startVoters(seed);
    expect(Date.now() - began).toBeLessThan(3000);
    await vi.advanceTimersByTimeAsync(REST_MILLISECONDS);
    expect(termOf(store)).toBe(1);
    await store.start(STORAGE);
    expect(termOf(store)).toBe(2);
  },
);

test.for([1200, 2000, 4000])(
  "a leader whose flushes take 2500 ms keeps its term and commits, with %i ms elsewhere",
  async (elsewhere) => {
    const store = await startVoters();
    await vi.advanceTimersByTimeAsync(REST_MILLISECONDS);
    const position = store.nodes.findIndex(({ peer }) => peer.raftStatus().role === "leader");
    store.flushMilliseconds = elsewhere;
    store.flushMillisecondsOf.set(position, 2500);
    const { kv } = (store.nodes[position] as PeerNode).peer.services;
    const puts: Promise<string>[] = [];
    for (let count = 0; count < 8; count += 1) {
      puts.push(kv.put(putOp("k", "v"), OWN_CALL).then(() => "written", String));
      await vi.advanceTimersByTimeAsync(2000);
    }
    await vi.advanceTimersByTimeAsync(12_000);
    expect(new Set(await Promise.all(puts))).toEqual(new Set(["written"]));
    expect(termOf(store)).toBe(1);
  },
);

test("voters with slow storage still replace a leader that has gone silent", async () => {
  const store = await startVoters();
  store.flushMilliseconds = 1200;
  await store.put("k", 1);
  const leader = store.nodes.find(({ peer }) => peer.raftStatus().role === "leader") as PeerNode;
  store.disks[store.nodes.indexOf(leader)]?.write(600_000);
  store.flushMillisecondsOf.set(store.nodes.indexOf(leader), 600_000);
  const { kv } = store.services;
  let written = 0;
  for (let count = 0; count < 12; count += 1) {
    kv.put(putOp("k", "v"), OWN_CALL).then(() => (written += 1), String);
    await vi.advanceTimersByTimeAsync(5000);
  }
  expect(written).toBeGreaterThanOrEqual(6);
  expect(termOf(store)).toBeOneOf([2, 3]);
});
