/** A simulated program's timers behave as a runtime's do. */
import { setTimeout as sleep } from "node:timers/promises";
import { simulate } from "quorate/testing";
import { Wrong, show } from "./kit.js";

await show("a cleared timer after a pause", async () => {
  let hasRun = false;
  const clearInTime = async () => {
    for (let round = 0; round < 300; round += 1) {
      const late = setTimeout(() => (hasRun = true), 100);
      await sleep(90);
      clearTimeout(late);
    }
  };
  for (let seed = 1; seed <= 5; seed += 1) {
    await simulate(seed, ({ start }) => start("timers", clearInTime).done, { members: 1 });
  }
  if (hasRun) throw new Wrong("a timer ran after it was cleared");
  return hasRun;
});
