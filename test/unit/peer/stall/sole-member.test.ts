/** A cluster of one whose disk hangs. */
import { expect, test } from "vitest";
import { get, put, startDriven, valueOf } from "../driven-cluster.ts";

test("keeps serving reads, since its clients have no other member", async () => {
  const { cluster, clock, settled } = await startDriven({ members: 1 });
  const member = cluster.member(0);
  await settled(put(member, "a", "1"));
  Object.defineProperty(member.log, "writeInFlight", { value: 1 });
  await clock.advance(30_000);
  expect(valueOf(await settled(get(member, "a")))).toBe("1");
});
