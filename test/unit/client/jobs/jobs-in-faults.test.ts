/**
 * The job queue in virtual time, while workers, the producer and members crash, pause and are
 * partitioned.
 *
 * @module-tag slow
 */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { JobQueue, put } from "../../../../shared/sdk/client/index.ts";
import { simulate } from "../../../../shared/sdk/testing/index.ts";

const JOBS = 12;

test("every job runs, whatever happens to its workers, and no two attempts have one token", () =>
  simulate({ seeds: 8 }, async ({ start, store, heal }) => {
    const runs = new Map<string, number[]>();
    const { done } = start("planner", async (own) => {
      const queue = new JobQueue(own.store, "q");
      // A restarted producer resumes from the position in the store.
      for (let n = Number((await own.store.get("planned"))?.value ?? 0); n < JOBS; n += 1) {
        const job = queue.job(`${n}`, n % 3 === 0 ? { delaySeconds: 2 * n } : {});
        await own.store.txn({ do: [job, put("planned", `${n + 1}`)] });
        await sleep(500 * Math.random());
      }
    });
    for (const name of ["one", "two", "three"]) {
      start(name, async (own) => {
        const how = { concurrency: 2, ttl: 5, attempts: 1000, backoff: () => 1 };
        const worker = new JobQueue(own.store, "q").work(
          async ({ value, token }) => {
            runs.set(value, [...(runs.get(value) ?? []), token]);
            await sleep(3000 * Math.random());
            if (Math.random() < 0.2) throw new Error("failed");
          },
          { ...how, onError: () => undefined },
        );
        await worker.done;
      });
    }
    await done;
    await heal();
    const queue = new JobQueue(store, "q");
    const left = async (): Promise<number> => {
      const { ready, later, running, dead } = await queue.counts();
      return ready + later + running + dead;
    };
    for (let second = 0; (await left()) > 0; second += 1) {
      if (second === 120) throw new Error(`left: ${JSON.stringify(await queue.counts())}`);
      await sleep(1000);
    }
    expect([...runs.keys()].map(Number).sort((a, b) => a - b)).toEqual(
      Array.from({ length: JOBS }, (_, n) => n),
    );
    for (const tokens of runs.values()) expect(tokens).toEqual([...new Set(tokens)]);
  }));
