/** When a cancelled timer is cleared, and when it is left to fire. */
import { expect, test, vi } from "vitest";
import type { Schedule } from "../../../../shared/base/time/timers.ts";
import {
  CLEARS_BEFORE_PROBE,
  MUTED_MILLISECONDS_MAX,
  MUTED_TIMERS_MAX,
  mutingTimers,
} from "../../../../worker/host/muting-timers.ts";

test.for([
  { isHeld: false, milliseconds: 0, left: MUTED_TIMERS_MAX },
  { isHeld: false, milliseconds: MUTED_MILLISECONDS_MAX + 1, left: 0 },
  { isHeld: true, milliseconds: 0, left: 0 },
])(
  "$left cancelled timers of $milliseconds ms stay set (held clock: $isHeld)",
  ({ isHeld, milliseconds, left }) => {
    const probe = vi.fn(() => isHeld);
    const pending = new Set<() => void>();
    const schedule: Schedule = (_, fire) => {
      pending.add(fire);
      return () => void pending.delete(fire);
    };
    const after = mutingTimers(schedule, probe);
    const ran: string[] = [];
    for (const round of ["first", "second"]) {
      for (let count = 0; count <= CLEARS_BEFORE_PROBE + MUTED_TIMERS_MAX; count += 1) {
        after(milliseconds, () => ran.push("cancelled"))();
      }
      expect(pending.size).toBe(left);
      after(milliseconds, () => ran.push(round));
      for (const fire of pending) fire();
      pending.clear();
    }
    expect(ran).toEqual(["first", "second"]);
    expect(probe).toHaveBeenCalledOnce();
  },
);
