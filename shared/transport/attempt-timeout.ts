/**
 * How long an attempt without a socket waits for its endpoint. Each endpoint has a share of the call's time, so
 * that a silent one leaves time for the others. But the share of a short timeout may be less than a round trip.
 * Such an attempt runs on, unless a race of probes shows that another endpoint responds and its own doesn't.
 */
import { limit, runtimeTimer } from "../base/time/timers.ts";
import type { Schedule, WaitBounds } from "../base/time/timers.ts";
import type { Aborter } from "./aborter.ts";
import { PROBE_DELAY_DECAY, PROBE_DELAY_FACTOR, TURN_MILLISECONDS_MIN } from "./call-tuning.ts";
import { isEndpointFailure, type QueueHealth } from "./endpoint-health.ts";
import { raceEndpoints, type Race } from "./endpoint-race.ts";
import { endpointsOf, type Ring } from "./endpoints.ts";
import type { Endpoint } from "./platform.ts";

export interface AttemptPlan<Each extends Endpoint> {
  readonly ring: Ring<Each>;
  readonly endpoint: Each;
  /**
   * A small call is cheap to repeat elsewhere. A large one may need its whole share for the transfer. An unrepeatable
   * one, such as a function that would start from the beginning, stays for as long as its endpoint responds.
   */
  readonly kind: "small" | "large" | "unrepeatable";
  /** The call's time that is left, and the number of attempts that share it, including this one. */
  readonly left: number;
  readonly turns: number;
  /** The longest wait for a silent endpoint, however long its share is. */
  readonly shareMax: number;
  /** With this, a small call outlasts its turn at a busy endpoint, since it would only queue again at the next one. */
  readonly health?: QueueHealth | undefined;
  /** Sends only a hello. If there is an aborter, that replaces the timeout. */
  probe(
    endpoint: Each,
    bounds: { timeoutMilliseconds: number; aborter?: Aborter; signal?: undefined },
  ): Promise<unknown>;
  now(): number;
}

/** Returns the time after which an attempt is dropped without a probe. */
export function turnMilliseconds(left: number, share: number): number {
  return left < 2 * TURN_MILLISECONDS_MIN ? left : Math.max(share, TURN_MILLISECONDS_MIN);
}

/** Returns an attempt's timeout, and a timer that expires sooner if probes show that its endpoint is silent. */
export function attemptTimeout<Each extends Endpoint>(plan: AttemptPlan<Each>): WaitBounds {
  const { kind, left, turns, shareMax } = plan;
  const share = left / turns;
  const milliseconds = turnMilliseconds(left, share);
  if (kind === "unrepeatable" && milliseconds < left) {
    const rest = left - share;
    const bounds = { timeoutMilliseconds: turnMilliseconds(rest, rest / turns) };
    return {
      milliseconds: left,
      schedule: probingTimer(share, () => plan.probe(plan.endpoint, bounds)),
    };
  }
  if (kind === "large" && share > shareMax) return { ...turnOf(shareMax / 2, plan), milliseconds };
  const turn = turnOf(Math.min(share, shareMax), plan);
  // The request may have been lost on its way, so even a busy endpoint leaves one turn for a retry.
  const queuedMax = left - turn.milliseconds;
  if (plan.health === undefined || queuedMax <= turn.milliseconds) return turn;
  return { milliseconds: queuedMax, schedule: keepaliveTimer(turn, plan.health, plan) };
}

/**
 * Returns a timer for an attempt that may rightly take long. After `delay` it probes the endpoint, and
 * it expires early if the probe fails. It does so even if it was cancelled during the probe.
 */
function probingTimer(delay: number, probe: () => Promise<unknown>): Schedule {
  return (milliseconds, expire) => {
    const cancelTimeout = runtimeTimer(milliseconds, expire);
    const cancelProbe = runtimeTimer(delay, () => {
      probe().catch((error: unknown) => isEndpointFailure(error) && expire());
    });
    return () => {
      cancelTimeout();
      cancelProbe();
    };
  };
}

/** Returns a timer that expires with the turn, unless the endpoint is busy. It then expires once a probe has failed. */
function keepaliveTimer<Each extends Endpoint>(
  turn: WaitBounds,
  health: QueueHealth,
  plan: AttemptPlan<Each>,
): Schedule {
  return (milliseconds, expire) => {
    const end = plan.now() + milliseconds;
    let isOver = false;
    let cancel: () => void;
    const checkLater = (): void => {
      const left = end - plan.now();
      const interval = turn.milliseconds / 2;
      cancel =
        left > interval ? runtimeTimer(interval, () => void check()) : runtimeTimer(left, expire);
    };
    const check = async (): Promise<void> => {
      // One sign of life serves all the calls that wait at the endpoint.
      if (!health.isSilent) return checkLater();
      try {
        const timeoutMilliseconds = Math.max(1, Math.min(turn.milliseconds, end - plan.now()));
        // Other calls may share this timer, so one caller's signal must not fail the probe.
        await plan.probe(plan.endpoint, { timeoutMilliseconds, signal: undefined });
        health.heard();
        if (!isOver) checkLater();
      } catch {
        if (!isOver) expire();
      }
    };
    if (health.isBusy) checkLater();
    else cancel = limit(turn, () => (health.isBusy ? void check() : expire()));
    return () => {
      isOver = true;
      cancel();
    };
  };
}

function turnOf<Each extends Endpoint>(share: number, plan: AttemptPlan<Each>): WaitBounds {
  const { ring, left } = plan;
  const milliseconds = turnMilliseconds(left, share);
  // A round's last endpoint has all the time. It is still probed, because the others may have failed only since
  // it was their leader and went silent, and they may have elected another by now.
  const delay = share < left ? share : left / ring.count;
  return { milliseconds, schedule: delay < milliseconds ? racingTimer(delay, plan) : undefined };
}

function racingTimer<Each extends Endpoint>(delay: number, plan: AttemptPlan<Each>): Schedule {
  const { ring, endpoint } = plan;
  const { probeDelay = { milliseconds: 0 } } = ring;
  return (milliseconds, expire) => {
    const start = plan.now();
    const raceAfter = Math.max(delay, probeDelay.milliseconds);
    let race: Race<Each> | undefined;
    let isOver = false;
    const giveUp = (): void => {
      if (isOver) return;
      isOver = true;
      expire();
    };
    const startRace = (): void => {
      cancelTimer = runtimeTimer(milliseconds - raceAfter, giveUp);
      race = raceEndpoints({
        probe: (each, aborter) => plan.probe(each, { timeoutMilliseconds: plan.left, aborter }),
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
      raceAfter < milliseconds
        ? runtimeTimer(raceAfter, startRace)
        : runtimeTimer(milliseconds, giveUp);
    return () => {
      cancelTimer();
      race?.cancel();
      if (isOver) return;
      isOver = true;
      const needed = Math.min(PROBE_DELAY_FACTOR * (plan.now() - start), TURN_MILLISECONDS_MIN);
      probeDelay.milliseconds = Math.max(needed, PROBE_DELAY_DECAY * probeDelay.milliseconds);
    };
  };
}
