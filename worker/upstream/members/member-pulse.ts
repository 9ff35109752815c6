/**
 * When any socket of this isolate has last heard from each member. A member that talks to one socket is
 * alive, so the others needn't ping it, nor leave it because it is slow. Without that, thousands of sockets
 * would each test a busy member with new connections, and so keep it busy.
 */
import { runtimeTimer, type Schedule } from "../../../shared/base/time/timers.ts";

/** Each named store has its own voters. Forgetting a member costs only a ping. */
const MEMBERS_MAX = 1000;
/** Twenty timeouts of a dial still end before its client gives the handshake up. */
const TIMEOUTS_MAX = 20;

const heardAt = new Map<string, number>();

export function notePulse(member: string): void {
  if (heardAt.size >= MEMBERS_MAX) heardAt.clear();
  heardAt.set(member, Date.now());
}

export function hasPulse(member: string, withinMilliseconds: number): boolean {
  const age = Date.now() - (heardAt.get(member) ?? -Infinity);
  // A clock that was set back must not keep a silent member alive.
  return age >= 0 && age < withinMilliseconds;
}

/** Returns a timer for a timeout, which starts again if the member was heard meanwhile. */
export function patientTimer(member: string): Schedule {
  return (milliseconds, run) => {
    let timeouts = 0;
    const due = (): void => {
      timeouts += 1;
      const isBusy = timeouts < TIMEOUTS_MAX && hasPulse(member, milliseconds);
      if (isBusy) cancel = runtimeTimer(milliseconds, due);
      else run();
    };
    let cancel = runtimeTimer(milliseconds, due);
    return () => cancel();
  };
}
