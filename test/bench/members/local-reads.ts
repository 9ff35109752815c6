/**
 * Benchmark of a read from an in-process replica, beside the same read from a local member.
 * Reads are sequential, and the result is the median of five rounds.
 *
 *     npm run bench -- local-reads
 */
import { setImmediate } from "node:timers/promises";
import { connect } from "../../../shared/sdk/client/index.ts";
import type { ReadOptions, Store } from "../../../shared/sdk/client/index.ts";
import { replicate } from "../../../shared/sdk/replica/index.ts";
import { startQuorate } from "../../support/processes/cluster.ts";

const KEYS = 4000;
const ROUNDS = 5;

const cluster = await startQuorate();
const store = connect({ endpoints: cluster.addresses.map((address) => `http://${address}`) });
try {
  const keys = Array.from({ length: KEYS }, (_, place) => `flags/${place}`);
  await Promise.all(keys.map((key) => store.put(key, "x".repeat(100))));
  const near = await replicate(store, { prefix: "flags/", readLeases: true });
  const isLeased = (): boolean => near.copies[0]?.hasReadLease === true;
  while (!isLeased()) await near.get("flags/0");

  /** Returns the time per read in microseconds. */
  const measure = async (
    from: Store<string>,
    reads: number,
    options: ReadOptions = {},
  ): Promise<number> => {
    const rounds: number[] = [];
    for (let round = 0; round < ROUNDS; round += 1) {
      // Local reads never yield to the event loop, so let timers and sockets run.
      await setImmediate();
      const begun = performance.now();
      for (let read = 0; read < reads; read += 1) {
        await from.get(keys[(read * 7919) % KEYS] as string, options);
      }
      rounds.push(((performance.now() - begun) * 1000) / reads);
    }
    return rounds.toSorted((a, b) => a - b)[Math.floor(ROUNDS / 2)] as number;
  };
  const old = { consistency: "serializable" } as const;
  const leased = await measure(near, 50_000);
  if (!isLeased()) throw new Error("the read lease has ended on the way: measure again");
  const rows = {
    "a copy, linearizable under a read lease": leased,
    "a copy, serializable": await measure(near, 50_000, old),
    "a member on this machine, linearizable": await measure(store, 2000),
  };
  for (const [what, microseconds] of Object.entries(rows)) {
    console.log(`| ${what} | ${microseconds.toPrecision(2)} |`);
  }
  await near.release();
} finally {
  store.close();
  await cluster.stop();
}
