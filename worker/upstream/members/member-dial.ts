/**
 * One socket's dial to one member, and its retries. In a crowd, a slow dial is most likely in the member's backlog,
 * which would grow faster than it drains if each were repeated. So a dial counts as lost, and gets a spare, only once
 * a later one has overtaken it. The older attempt goes on, because it may only be at a slower relay.
 */
import { deferred } from "../../../shared/base/deferred.ts";
import { whenOpen, type SocketLike } from "../../../shared/transport/platform.ts";
import { STALL_MILLISECONDS, type DialHistory } from "./dial-history.ts";
import type { Member } from "./members.ts";

/** A dial that is aborted for this reason counts against its member, unlike one that has lost a race. */
export class DialTimeoutError extends Error {
  constructor() {
    super("timed out");
  }
}

export class MemberDial {
  readonly member: Member;
  readonly history: DialHistory;
  /** Whether its turn has ended with a timeout. */
  isOverdue = false;
  /** How long the attempt that opened has taken. The wait for a lost attempt says nothing about a queue. */
  acceptedMilliseconds = 0;
  readonly #listen: ((socket: SocketLike) => void) | undefined;
  readonly #outcome = deferred<SocketLike>();
  /** The oldest attempt, and at most one spare. Aborting one closes its socket. */
  readonly #attempts = new Set<AbortController>();
  readonly #beganAt = Date.now();
  #attemptedAt = -Infinity;

  /** `listen` gets each socket before it opens, so that it misses no message. */
  constructor(member: Member, history: DialHistory, listen?: (socket: SocketLike) => void) {
    this.member = member;
    this.history = history;
    this.#listen = listen;
  }

  /** How long it has taken so far. */
  get milliseconds(): number {
    return Date.now() - this.#beganAt;
  }

  /** Resolves to the first socket that opens. Rejects if all attempts fail, but not because of `abort`. */
  open(): Promise<SocketLike> {
    this.#attempt();
    return this.#outcome.promise;
  }

  /** Returns whether it has made a new attempt. A dial that has failed or was aborted makes none. */
  retryIfOvertaken(): boolean {
    if (this.#attempts.size === 0) return false;
    const newestAge = Date.now() - this.#attemptedAt;
    if (newestAge < STALL_MILLISECONDS || !this.history.hasOvertaken(this.#beganAt)) return false;
    const [, spare] = this.#attempts;
    if (spare !== undefined) {
      // A spare may be lost too. But if the member is silent, or takes as long for others, it is only in the backlog.
      if (!this.history.hasAcceptedFasterThan(newestAge)) return false;
      this.#drop(spare);
    }
    this.#attempt();
    return true;
  }

  /** Ends the attempts, and closes the socket if it has opened. */
  abort(): void {
    const reason = this.isOverdue ? new DialTimeoutError() : undefined;
    for (const attempt of this.#attempts) this.#drop(attempt, reason);
  }

  #attempt(): void {
    const attempt = new AbortController();
    this.#attempts.add(attempt);
    this.#attemptedAt = Date.now();
    this.#connect(attempt).catch((error: unknown) => {
      if (attempt.signal.aborted) return;
      this.#drop(attempt, error);
      if (this.#attempts.size === 0) this.#outcome.reject(error);
    });
  }

  async #connect(attempt: AbortController): Promise<void> {
    const dialedAt = Date.now();
    const { signal } = attempt;
    const socket = await this.member.dial(signal);
    if (signal.aborted) return socket.close();
    signal.addEventListener("abort", () => socket.close(), { once: true });
    this.#listen?.(socket);
    await whenOpen(socket);
    if (signal.aborted) return;
    this.acceptedMilliseconds = Date.now() - dialedAt;
    this.history.accepted(dialedAt);
    for (const other of this.#attempts) if (other !== attempt) this.#drop(other);
    this.#outcome.resolve(socket);
  }

  #drop(attempt: AbortController, reason?: unknown): void {
    this.#attempts.delete(attempt);
    attempt.abort(reason);
  }
}
