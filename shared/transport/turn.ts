/**
 * How long an attempt without a socket waits for its endpoint. Each endpoint has a share of the call's time, so
 * that a silent one leaves time for the others. But the share of a short timeout may be less than a round trip.
 * Such an attempt runs on, unless a race of probes shows that another endpoint responds and its own doesn't.
 */
import { runtimeTimer } from "../base/time/timers.ts";
import type { Schedule, WaitBounds } from "../base/time/timers.ts";
import { raceEndpoints, type Race, type RaceOptions } from "./endpoint-race.ts";
import { endpointsOf, type Ring } from "./endpoints.ts";
import type { Endpoint } from "./platform.ts";

/** A healthy store responds within this time anywhere on earth. Without a probe, no attempt is dropped sooner. */
const TURN_MILLISECONDS_MIN = 1500;
/** A probe waits for this multiple of a recent attempt's time, which counts less with each later attempt. */
const PATIENCE = { factor: 1.5, decay: 0.9 };

export interface TurnOptions<Each extends Endpoint> extends Pick<RaceOptions<Each>, "probe"> {
  readonly ring: Ring<Each>;
  readonly endpoint: Each;
  /** The call's time that is left, and this endpoint's share of it. */
  readonly left: number;
  readonly share: number;
  now(): number;
}

/** Returns the time after which an attempt is dropped without a probe. */
export function turnMilliseconds(left: number, share: number): number {
  return left < 2 * TURN_MILLISECONDS_MIN ? left : Math.max(share, TURN_MILLISECONDS_MIN);
}

export function turnOf<Each extends Endpoint>(options: TurnOptions<Each>): WaitBounds {
  const { ring, left, share } = options;
  const milliseconds = turnMilliseconds(left, share);
  // A round's last endpoint has all the time. But it may be the silent leader that the others have lacked.
  const delay = share < left ? share : left / ring.count;
  return { milliseconds, schedule: delay < milliseconds ? racingTimer(delay, options) : undefined };
}

function racingTimer<Each extends Endpoint>(delay: number, options: TurnOptions<Each>): Schedule {
  const { ring, endpoint } = options;
  const { pace = { patienceMilliseconds: 0 } } = ring;
  return (milliseconds, expire) => {
    const start = options.now();
    const patience = Math.max(delay, pace.patienceMilliseconds);
    let race: Race<Each> | undefined;
    let isOver = false;
    const giveUp = (): void => {
      if (isOver) return;
      isOver = true;
      expire();
    };
    const startRace = (): void => {
      cancelTimer = runtimeTimer(milliseconds - patience, giveUp);
      race = raceEndpoints({
        ...options,
        incumbent: endpoint,
        others: endpointsOf(ring)
          .filter(({ name }) => name !== endpoint.name)
          .slice(0, 1),
        headStartMilliseconds: delay / 2,
        timeoutMilliseconds: milliseconds,
        schedule: runtimeTimer,
      });
      void race.winner.then((winner) => winner && winner !== endpoint && giveUp());
    };
    let cancelTimer =
      patience < milliseconds
        ? runtimeTimer(patience, startRace)
        : runtimeTimer(milliseconds, giveUp);
    return () => {
      cancelTimer();
      race?.cancel();
      if (isOver) return;
      isOver = true;
      const needed = Math.min(PATIENCE.factor * (options.now() - start), TURN_MILLISECONDS_MIN);
      pace.patienceMilliseconds = Math.max(needed, PATIENCE.decay * pace.patienceMilliseconds);
    };
  };
}
