/** A wait with a timeout of its own, through an outage that outlasts the client's timeout. */
import { setTimeout as sleep } from "node:timers/promises";
import { Queue } from "quorate/client";
import { startTestCluster } from "quorate/testing";
import { Wrong, show } from "./kit.js";

const cluster = await startTestCluster();
await show("dequeue", async () => {
  const queue = new Queue(cluster.connect({ timeoutMilliseconds: 2000 }), "mail");
  const waiting = queue.dequeue({ timeoutMilliseconds: 60_000 }).catch(() => undefined);
  // Reads of one client keep their order, so the waiter has found the queue empty after this one.
  await queue.tryDequeue();
  cluster.member(0).kill();
  await Promise.race([waiting, sleep(6000)]);
  cluster.member(0).start();
  await new Queue(cluster.connect(), "mail").enqueue("hello");
  const item = await waiting;
  if (item === undefined) throw new Wrong("the wait failed long before its timeout");
  return item.value;
});
await cluster.stop();
