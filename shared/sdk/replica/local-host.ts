/** The runtime services of a local replica: clocks, randomness and timers. */
import { timerDelay } from "../../base/timer-delay.ts";
import type { ReplicaHost } from "../../replica/replica-host.ts";
import { defaultPlatform } from "../../transport/platform.ts";
import { MACHINE_CLOCKS, localClock } from "./local-clock.ts";

export interface LocalHost extends Omit<ReplicaHost, "report"> {
  /** The wall clock, in milliseconds since 1970. */
  wall(): number;
  /** Returns a number that is unique to one start of a copy. */
  incarnation(): bigint;
}

/** Node has `setImmediate`; browsers use a timer instead. */
const globals = globalThis as unknown as { setImmediate?: (callback: () => void) => unknown };

export function machineHost(): LocalHost {
  const platform = defaultPlatform();
  return {
    now: localClock(MACHINE_CLOCKS),
    wall: () => MACHINE_CLOCKS.wall(),
    random: () => platform.random(),
    incarnation: () => {
      const bytes = platform.randomBytes(8);
      return new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(0);
    },
    schedule: (milliseconds, callback) => {
      const timer = setTimeout(callback, timerDelay(milliseconds));
      return () => clearTimeout(timer);
    },
    defer: (callback) => {
      if (globals.setImmediate === undefined) setTimeout(callback, 0);
      else globals.setImmediate(callback);
    },
  };
}
