/** One connected client, which checks that it keeps its lease, and that its watch delivers each put once. */
import { randomUUID } from "node:crypto";
import { pause } from "../../../../shared/base/time/timers.ts";
import type { Driver, Session } from "./session.ts";

const EVENT_MILLISECONDS_MAX = 120_000;

export interface Resident {
  readonly session: Session;
  /** Puts the client's own key, which needs its lease, and waits until its watch has delivered that. */
  echo(): Promise<void>;
  leave(): Promise<void>;
}

/** `violated` hears of the client's first violation. */
export async function openResident(
  driver: Pick<Driver, "open">,
  address: string,
  violated: (text: string) => void,
): Promise<Resident> {
  let delivered = 0;
  let acknowledged = 0;
  let isOver = false;
  const fail = (text: string): void => {
    if (!isOver) violated(text);
    isOver = true;
  };
  const session = await driver.open({
    address,
    ownKey: `clients/${randomUUID()}`,
    onLoss: (what, reason) => fail(`a client lost its ${what}: ${String(reason)}`),
    onVersion(version) {
      if (version !== delivered + 1) fail("a watch skipped or repeated an event");
      delivered = version;
    },
  });
  const isBehind = (): boolean => !isOver && delivered < acknowledged;
  return {
    session,
    async echo() {
      await session.putOwnKey();
      acknowledged += 1;
      for (let delay = 1; isBehind(); delay *= 2) {
        if (delay > EVENT_MILLISECONDS_MAX) return fail("a watch didn't deliver an event");
        await pause(delay);
      }
    },
    leave() {
      isOver = true;
      return session.leave();
    },
  };
}
