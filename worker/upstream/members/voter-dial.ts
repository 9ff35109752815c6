/**
 * A dial to a voter during a crowd. A voter takes dials in order. If each waiting client added a spare socket, its
 * backlog would grow faster than it drains. But a dial may also be lost, and a client can't tell which it is.
 *
 * So the edge tells the client to wait, and owns the retry: it adds a spare dial once a later one has overtaken this
 * one. While a sole voter accepts none, one socket a second adds its spare as a probe, which overtakes the others only
 * if they are lost. The first dial goes on, because it may only be at a slower relay.
 */
import { runtimeTimer } from "../../../shared/base/time/timers.ts";
import type { SocketLike } from "../../../shared/transport/platform.ts";
import { CHECK_MILLISECONDS, type Dial } from "./dial-timeout.ts";

/** A probe gets this long before its socket may replace it with another. Meanwhile, other sockets probe. */
const PROBE_MILLISECONDS = 4000;

/** The client's socket that waits for the dial. */
export interface Waiter {
  isClosed(): boolean;
  /** In a crowd, it is called when the dial begins, each second while it waits, and when it is accepted. */
  stillQueued(): void;
}

export class VoterDial {
  readonly #dial: Dial;
  readonly #waiter: Waiter;
  readonly #outcome = Promise.withResolvers<SocketLike>();
  /** The dials in flight: the first, and at most one spare. */
  readonly #pending = new Set<AbortController>();
  #spare: AbortController | undefined;
  /** When the latest of them began. */
  #dialedAt = 0;
  /** Once a client was told to wait, it relies on the edge's retry, so this stays set. */
  #isCrowded = false;
  /** The time waited, and the waits from which a retry and a probe are allowed. */
  #waited = 0;
  #retryFrom = 0;
  #probeFrom = 0;
  #cancelCheck = (): void => undefined;

  constructor(dial: Dial, waiter: Waiter) {
    this.#dial = dial;
    this.#waiter = waiter;
  }

  /** Resolves to the first socket that is accepted. Only the first dial's failure counts against the voter. */
  dial(signal: AbortSignal): Promise<SocketLike> {
    signal.addEventListener("abort", () => this.#end(signal.reason), { once: true });
    this.#cancelCheck = runtimeTimer(CHECK_MILLISECONDS, () => this.#check());
    // The socket may have left the edge's queue just before its first report was due.
    this.#reportCrowd();
    this.#attempt(new AbortController()).catch((error: unknown) => {
      this.#end(error);
      this.#outcome.reject(error);
    });
    return this.#outcome.promise;
  }

  async #attempt(aborter: AbortController): Promise<void> {
    const dialedAt = Date.now();
    this.#dialedAt = dialedAt;
    this.#pending.add(aborter);
    const socket = await this.#dial.member.dial(aborter.signal);
    if (!this.#pending.delete(aborter)) return socket.close();
    this.#dial.health.dialAccepted(dialedAt);
    this.#end();
    // The hello now goes to the end of the same backlog.
    this.#reportCrowd();
    this.#outcome.resolve(socket);
  }

  #check(): void {
    if (this.#waiter.isClosed()) return;
    this.#cancelCheck = runtimeTimer(CHECK_MILLISECONDS, () => this.#check());
    this.#waited += CHECK_MILLISECONDS;
    this.#reportCrowd();
    if (!this.#isCrowded) return;
    const { members, health } = this.#dial;
    if (health.hasOvertaken(this.#dialedAt)) {
      if (this.#waited < this.#retryFrom) return;
      // Among busy relays, dials overtake each other all the time, so the retries back off.
      this.#retryFrom = 2 * this.#waited + CHECK_MILLISECONDS;
      this.#addSpare();
    } else if (members.count === 1 && this.#waited >= this.#probeFrom && health.claimProbe()) {
      this.#probeFrom = this.#waited + PROBE_MILLISECONDS;
      this.#addSpare();
    }
  }

  #reportCrowd(): void {
    this.#isCrowded ||= this.#dial.window.isCrowded;
    if (this.#isCrowded && !this.#waiter.isClosed()) this.#waiter.stillQueued();
  }

  #addSpare(): void {
    if (this.#spare && this.#pending.delete(this.#spare)) this.#spare.abort();
    this.#spare = new AbortController();
    this.#attempt(this.#spare).catch(() => undefined);
  }

  #end(reason?: unknown): void {
    this.#cancelCheck();
    for (const aborter of this.#pending) aborter.abort(reason);
    this.#pending.clear();
  }
}
