/** The simulator's clock. */
import { expect, test } from "vitest";
import { World } from "../../../shared/sdk/testing/simulation/virtual-time.ts";

test.each([0.1 + 0.2, 7.0004])(
  "an event without delay runs after a stop at %d ms",
  async (stop) => {
    const world = new World(1);
    await world.run(stop);
    const times: number[] = [];
    world.schedule(0, () => times.push(world.now));
    await world.run(stop + 1);
    expect(times).toEqual([stop]);
  },
);
