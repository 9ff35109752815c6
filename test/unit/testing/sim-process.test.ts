/** A simulated process's timers behave as a runtime's do. */
import { expect, test } from "vitest";
import { SimProcess } from "../../../shared/sdk/testing/simulation/sim-process.ts";
import { World } from "../../../shared/sdk/testing/simulation/virtual-time.ts";

test("a timer that came due during a pause doesn't run if an earlier one cancels it", async () => {
  const world = new World(1);
  const paused = new SimProcess(world, { name: "paused", clockRate: 1 });
  const ran: string[] = [];
  const cancel = paused.after(20, () => ran.push("canceled"));
  paused.after(10, cancel);
  paused.after(30, () => ran.push("kept"));
  paused.pause();
  await world.run(100);
  paused.resume();
  await world.run(200);
  expect(ran).toEqual(["kept"]);
});
