/**
 * When the edge gives up a dial to a member. A lone dial has two seconds. Among many, it may be slow only because of
 * the others, at the member or at the edge itself, and repeating them all would make that worse. So such a dial may
 * finish, unless its member accepts no dial while another member accepts a probe. At a member that has accepted a probe
 * just before, the crowd itself is the likely cause, so it leaves only for a much faster one. A dial to a sole member
 * may finish too, because the crowd may be at other isolates.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import { runtimeTimer, within, type WaitBounds } from "../../../shared/base/time/timers.ts";
import { whenOpen, type SocketLike } from "../../../shared/transport/platform.ts";
import type { DialWindow, Place } from "./dial-window.ts";
import { isRecent } from "./is-recent.ts";
import type { HealthRecord, HealthTable } from "./member-health.ts";
import type { Member, Members } from "./members.ts";

/** The first check leaves a probe the time to decide by the usual timeout. */
export const CHECK_MILLISECONDS = LIMITS.clientConnectMilliseconds / 2;
/** gRPC gives a connect as long. */
const DIAL_MILLISECONDS_MAX = 20_000;

/** A dial that is aborted for this reason counts against its member, unlike one that has lost a race. */
export class DialTimeoutError extends Error {
  constructor() {
    super("timed out");
  }
}

export interface Dial {
  readonly members: Members;
  readonly member: Member;
  readonly health: HealthRecord;
  readonly healthTable: HealthTable;
  readonly window: DialWindow;
  readonly place: Place;
}

export function dialTimeout(dial: Dial): WaitBounds {
  const { members, member, health, window, place } = dial;
  // An address that has never worked may be wrong, and its client should hear that in time.
  const isKnown = member.isServerless === true || health.acceptedAt > -Infinity;
  const isOnlyChoice = members.count === 1 && isKnown;
  const schedule: WaitBounds["schedule"] = (millisecondsMax, expire) => {
    let waited = 0;
    let { isCrowded } = window;
    const check = (): void => {
      waited += CHECK_MILLISECONDS;
      isCrowded ||= window.isCrowded;
      const { isOutrun, isTrusted } = health;
      const isPreferred = members.current.name === member.name && !isOutrun;
      const mayFinish =
        isOnlyChoice || (isCrowded && (isPreferred || isTrusted || isAccepting(health)));
      if (waited >= (mayFinish ? millisecondsMax : LIMITS.clientConnectMilliseconds))
        return expire();
      // Dials that hang for good must not keep the window shut, so only those that may be progressing keep a place.
      if (isTrusted || isAccepting(health)) window.renew(place);
      cancel = runtimeTimer(CHECK_MILLISECONDS, check);
      const mayLeave = isCrowded && isPreferred && members.count > 1;
      if (mayLeave && health.claimProbe()) void probeAnother(dial, waited / CHECK_MILLISECONDS);
    };
    let cancel = runtimeTimer(CHECK_MILLISECONDS, check);
    return () => cancel();
  };
  return { milliseconds: DIAL_MILLISECONDS_MAX, schedule };
}

/** Resolves to the open socket. `listen` gets it before that, so that it misses no message. */
export async function dialWithin(
  member: { dial(signal: AbortSignal): ReturnType<Member["dial"]> },
  bounds: WaitBounds,
  listen?: (socket: SocketLike) => void,
): Promise<SocketLike> {
  const aborter = new AbortController();
  const dialing = Promise.resolve(member.dial(aborter.signal));
  const opening = dialing.then(async (socket) => {
    if (!aborter.signal.aborted) listen?.(socket);
    await whenOpen(socket);
    return socket;
  });
  try {
    return await within(opening, bounds, () => new DialTimeoutError());
  } catch (error) {
    aborter.abort(error);
    dialing.then((socket) => socket.close()).catch(() => undefined);
    throw error;
  }
}

function isAccepting({ acceptedAt }: HealthRecord): boolean {
  return isRecent(acceptedAt, CHECK_MILLISECONDS);
}

/** Each round probes another member, because the next one may be down too. */
async function probeAnother({ members, health, healthTable }: Dial, round: number): Promise<void> {
  // The crowd would move to the next member, so only that one's speed is a reason to leave a trusted one.
  const other = members.at(health.isTrusted ? 1 : 1 + ((round - 1) % (members.count - 1)));
  const dialedAt = Date.now();
  try {
    const socket = await dialWithin(other, { milliseconds: LIMITS.clientConnectMilliseconds });
    socket.close();
    health.probePassed(healthTable.of(other), Date.now() - dialedAt);
  } catch {
    // The other member is no better, so the dials stay.
  }
}
