/** What a replica's linearizable reads cost a cluster that doesn't respond to their confirmations. */
import { expect, test } from "vitest";
import { RpcError } from "../../../shared/api/errors.ts";
import { LINEARIZABLE, caughtUp, read, shown, startReplica } from "./driven-replica.ts";

test("unanswered rounds share their repeats, and the first response confirms them all", async () => {
  const replica = startReplica();
  const { cluster, clock } = replica;
  await caughtUp(replica);
  const pass = async (milliseconds: number): Promise<void> => {
    const end = clock.now() + milliseconds;
    clock.schedule(milliseconds, () => undefined);
    await clock.until(() => clock.now() >= end);
  };
  cluster.before = () => {
    throw new RpcError("resourceExhausted", "busy", { code: "requestTooManyRequests" });
  };
  const before = cluster.confirmations;
  const results: string[][] = [];
  for (let reads = 0; reads < 10; reads += 1) {
    cluster.put("p/a", `${reads}`);
    void read(replica, {}, LINEARIZABLE).then((found) => results.push(shown(found)));
    await pass(200);
  }
  await pass(2000);
  // Each read has one request of its own, and all then share two repeats a second.
  expect(cluster.confirmations - before).toBeLessThanOrEqual(14);
  expect(results).toEqual([]);

  cluster.before = () => undefined;
  await pass(600);
  expect(results).toEqual(Array.from({ length: 10 }, () => ["p/a=9@11"]));
});

test("a response confirms no round that began after its request", async () => {
  const replica = startReplica();
  const { cluster, clock } = replica;
  await caughtUp(replica);
  const held: (() => void)[] = [];
  cluster.after = () => new Promise((respond) => void held.push(respond));
  const ended: string[] = [];
  for (const [position, name] of ["first", "second", "third"].entries()) {
    void read(replica, {}, LINEARIZABLE).then(() => ended.push(name));
    await clock.until(() => held.length > position);
  }
  held[1]?.();
  await clock.until(() => held.length > 3);
  expect(ended).toEqual(["first", "second"]);
});
