/**
 * What the sockets of this isolate know together about each member. A new connection costs both sides a TLS
 * handshake. If thousands of sockets each dialled or tested a busy member, they would keep it busy. So:
 *
 * - A member that talks to one socket is alive. The others needn't ping it, nor leave it because it is slow.
 * - One socket at a time tests a silent member, and the others take its verdict.
 * - Only a few sockets dial at once.
 *
 * A request may be canceled at any moment, so whatever a socket claims here also expires.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import { runtimeTimer } from "../../../shared/base/time/timers.ts";

/** Each named store has its own voters. Forgetting a member costs only some pings and dials. */
const MEMBERS_MAX = 1000;
/** Twenty timeouts of a dial still end before its client gives the handshake up. */
const TIMEOUTS_MAX = 20;
/** A member may talk but accept no new socket. After this many timeouts, a call still has time for the next one. */
const STALLED_TIMEOUTS_MAX = 3;
/** A member counts as silent after this time, which is less than any socket waits before it starts a race. */
const SILENCE_MILLISECONDS = 900;
const RACES_APART_MILLISECONDS = 1000;
/** At a round trip of 100 ms, this many dials in flight still open 200 sockets a second. */
const DIALS_MAX = 64;
/** The claim of a canceled request must expire well within the default timeout of the calls that wait. */
const DIAL_CLAIM_MILLISECONDS = 2 * LIMITS.clientConnectMilliseconds;

/** Another request's clock may be a little ahead. But one that jumped back must not keep a silent member alive. */
function isRecent(time: number, milliseconds: number): boolean {
  return Math.abs(Date.now() - time) < milliseconds;
}

class MemberPulse {
  /** Whether a socket has given the member up since it was last heard. */
  hasFailed = false;
  #heardAt = -Infinity;
  #acceptedAt = -Infinity;
  #racedAt = -Infinity;
  /** The dials in flight, oldest first. */
  readonly #dials = new Set<{ readonly beganAt: number }>();

  heard(): void {
    this.#heardAt = Date.now();
    this.hasFailed = false;
  }

  accepted(): void {
    this.#acceptedAt = Date.now();
  }

  /** If other sockets hear the member, then only this socket has failed. */
  raceLost(): void {
    this.hasFailed = !this.wasHeardWithin(SILENCE_MILLISECONDS);
  }

  wasHeardWithin(milliseconds: number): boolean {
    return isRecent(this.#heardAt, milliseconds);
  }

  /** Returns whether the caller is the one to test the member now. */
  claimRace(): boolean {
    if (this.wasHeardWithin(SILENCE_MILLISECONDS)) return false;
    if (isRecent(this.#racedAt, RACES_APART_MILLISECONDS)) return false;
    this.#racedAt = Date.now();
    return true;
  }

  /** Returns the function that ends the claim, or undefined if too many dials are in flight. */
  claimDial(): (() => void) | undefined {
    for (const dial of this.#dials) {
      if (isRecent(dial.beganAt, DIAL_CLAIM_MILLISECONDS)) break;
      this.#dials.delete(dial);
    }
    if (this.#dials.size >= DIALS_MAX) return undefined;
    const dial = { beganAt: Date.now() };
    this.#dials.add(dial);
    return () => void this.#dials.delete(dial);
  }

  /** Sets a timeout that starts again if the member was heard meanwhile. The returned function cancels it. */
  patientTimeout(milliseconds: number, run: () => void): () => void {
    let timeouts = 0;
    const due = (): void => {
      timeouts += 1;
      const isAccepting = isRecent(this.#acceptedAt, STALLED_TIMEOUTS_MAX * milliseconds);
      const timeoutsMax = isAccepting ? TIMEOUTS_MAX : STALLED_TIMEOUTS_MAX;
      const isBusy = timeouts < timeoutsMax && this.wasHeardWithin(milliseconds);
      if (isBusy) cancel = runtimeTimer(milliseconds, due);
      else run();
    };
    let cancel = runtimeTimer(milliseconds, due);
    return () => cancel();
  }
}

export class MemberPulses {
  readonly #byName = new Map<string, MemberPulse>();

  of({ name }: { readonly name: string }): MemberPulse {
    const known = this.#byName.get(name);
    if (known !== undefined) return known;
    if (this.#byName.size >= MEMBERS_MAX) this.#byName.clear();
    const pulse = new MemberPulse();
    this.#byName.set(name, pulse);
    return pulse;
  }
}
