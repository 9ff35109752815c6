/**
 * How a socket of the edge finds a member that accepts it. A lone dial has two seconds, and then the next member gets
 * its turn. A dial to a sole member has longer, because a crowd may be at other isolates.
 *
 * In a crowd, a dial may be slow only because of the others, at the member or at the edge itself, and repeating them
 * all would make that worse. So the edge tells the client to wait, and owns the retry. While dials take over a second,
 * one socket a second sends a probe to every member:
 *
 * - If the same member accepts it, the dials that it has overtaken are lost, and get a spare (`member-dial.ts`).
 * - If another accepts it, dials of two seconds give the next member its turn. But their member may only be working on
 *   all its handshakes at once. So they go on, as in Happy Eyeballs (RFC 8305), and the first socket that opens wins.
 */
import { deferred } from "../../../shared/base/deferred.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { runtimeTimer, within } from "../../../shared/base/time/timers.ts";
import { endpointsOf } from "../../../shared/transport/endpoints.ts";
import type { SocketLike } from "../../../shared/transport/platform.ts";
import { STALL_MILLISECONDS } from "./dial-history.ts";
import type { DialWindow, DialSlot } from "./dial-window.ts";
import { withMember } from "./failover.ts";
import { DialTimeoutError, MemberDial } from "./member-dial.ts";
import type { HealthTable } from "./member-health.ts";
import type { Member, Members } from "./members.ts";

/** A probe belongs to another request, which may be unable to wake this one. So a socket polls for the verdict. */
const CHECK_MILLISECONDS = STALL_MILLISECONDS / 4;
/**
 * Probes and spares are subrequests, of which a request on the free plan has 50. After so many of both, a socket
 * leaves the probes to other sockets, and then sends no more spares.
 */
const EXTRA_DIALS_MAX = { probes: 20, spares: 35 };
/** gRPC gives a connect as long. */
const TURN_MILLISECONDS_MAX = 20_000;

/** The client's socket that waits for the dials. */
export interface Waiter {
  isClosed(): boolean;
  /** In a crowd, it is called when the dial begins, each second while it waits, and when it is accepted. */
  stillQueued(): void;
  /** Gets each socket before it opens, so that it misses no message. */
  listen(member: Member, socket: SocketLike): void;
}

interface Route {
  readonly members: Members;
  readonly health: HealthTable;
  readonly window: DialWindow;
  readonly slot: DialSlot;
}

interface Winner {
  readonly dial: MemberDial;
  readonly socket: SocketLike;
}

export class DialRace {
  readonly #members: Members;
  readonly #health: HealthTable;
  readonly #window: DialWindow;
  readonly #slot: DialSlot;
  readonly #waiter: Waiter;
  /** The dials of this turn and the earlier ones. */
  readonly #dials = new Set<MemberDial>();
  readonly #winner = deferred<Winner>();
  #wasCrowded = false;
  /** The waits in this turn from which the next report is due, and the next probes are allowed. */
  #reportFrom = 0;
  #probeFrom = 0;
  #extraDials = 0;

  constructor({ members, health, window, slot }: Route, waiter: Waiter) {
    this.#members = members;
    this.#health = health;
    this.#window = window;
    this.#slot = slot;
    this.#waiter = waiter;
  }

  /** Resolves to undefined if the client leaves between two turns. Rejects once every member has had its turn. */
  async run(): Promise<Winner | undefined> {
    try {
      const winner = await withMember(this.#members, Infinity, async (member) =>
        this.#waiter.isClosed() ? undefined : this.#takeTurn(member),
      );
      if (winner === undefined) return undefined;
      const { dial } = winner;
      this.#dials.delete(dial);
      this.#window.dialAccepted(dial.member.name, dial.acceptedMilliseconds);
      // The hello now goes to the end of the same backlog.
      this.#reportCrowd();
      return winner;
    } finally {
      for (const loser of this.#dials) loser.abort();
    }
  }

  /** Dials the member, and resolves when any dial wins. Rejects when this one fails, or its turn is over. */
  async #takeTurn(member: Member): Promise<Winner> {
    const turn = deferred<Winner>();
    void this.#winner.promise.then(turn.resolve);
    // The socket may have left the edge's queue just before its first report was due.
    this.#reportCrowd();
    this.#window.renew(this.#slot);
    const listen = (socket: SocketLike): void => this.#waiter.listen(member, socket);
    const dial = new MemberDial(member, this.#health.of(member).dials, listen);
    this.#dials.add(dial);
    this.#reportFrom = this.#probeFrom = STALL_MILLISECONDS;
    dial.open().then((socket) => this.#winner.resolve({ dial, socket }), turn.reject);
    const check = (waited: number): void => {
      const mustEnd = waited >= this.#millisecondsMax(dial);
      const isOutrun = dial.history.isOutrun && waited >= LIMITS.clientConnectMilliseconds;
      if (mustEnd || isOutrun) {
        dial.isOverdue = true;
        if (mustEnd) dial.abort();
        return turn.reject(new DialTimeoutError());
      }
      cancelCheck = runtimeTimer(CHECK_MILLISECONDS, () => check(waited + CHECK_MILLISECONDS));
      this.#keepDialing(dial, waited);
    };
    let cancelCheck = runtimeTimer(CHECK_MILLISECONDS, () => check(CHECK_MILLISECONDS));
    try {
      return await turn.promise;
    } catch (error) {
      this.#window.dialFailed(dial.milliseconds);
      throw error;
    } finally {
      cancelCheck();
    }
  }

  /** Makes the reports, retries and probes that are due. */
  #keepDialing(dial: MemberDial, waited: number): void {
    // Dials that hang for good must not keep the window shut, so only those that may be progressing keep a slot.
    if (dial.history.hasAcceptedWithin(STALL_MILLISECONDS)) this.#window.renew(this.#slot);
    if (!this.#isCrowded) return;
    if (waited >= this.#reportFrom) {
      this.#reportFrom = waited + STALL_MILLISECONDS;
      this.#reportCrowd();
    }
    const isClosed = this.#waiter.isClosed();
    if (!isClosed) this.#retryLostDials(dial);
    // If all clients have short timeouts, only the first probes for one that has left can move the isolate on.
    if (isClosed && waited >= LIMITS.clientConnectMilliseconds) return;
    const mayProbe = waited >= this.#probeFrom && this.#extraDials < EXTRA_DIALS_MAX.probes;
    if (!mayProbe || !dial.history.claimProbe()) return;
    // A request may have only six connections pending, so a socket lets its probes end before it sends more.
    this.#probeFrom = waited + LIMITS.clientConnectMilliseconds;
    this.#extraDials += this.#members.count;
    for (const target of endpointsOf(this.#members)) void this.#probe(target, dial);
  }

  /** A crowd's spares could keep all members busy at once. So earlier turns get none while the window is crowded. */
  #retryLostDials(newest: MemberDial): void {
    for (const dial of this.#window.isCrowded ? [newest] : this.#dials) {
      if (this.#extraDials >= EXTRA_DIALS_MAX.spares) return;
      if (dial.retryIfOvertaken()) this.#extraDials += 1;
    }
  }

  /** Once a client was told to wait, it relies on the edge's retry. So a socket never leaves a crowd. */
  get #isCrowded(): boolean {
    this.#wasCrowded ||= this.#window.isCrowded;
    return this.#wasCrowded;
  }

  #millisecondsMax({ member, history }: MemberDial): number {
    // An address that has never worked may be wrong, and its client should hear that in time.
    const isKnown = member.isServerless === true || history.hasAcceptedWithin(Infinity);
    const mayFinish = this.#isCrowded || (this.#members.count === 1 && isKnown);
    return mayFinish ? TURN_MILLISECONDS_MAX : LIMITS.clientConnectMilliseconds;
  }

  #reportCrowd(): void {
    if (this.#isCrowded && !this.#waiter.isClosed()) this.#waiter.stillQueued();
  }

  async #probe(target: Member, { member, history }: MemberDial): Promise<void> {
    const isSame = target.name === member.name;
    // The table may have forgotten the record that the waiting dials read.
    const probe = new MemberDial(target, isSame ? history : this.#health.of(target).dials);
    try {
      await within(probe.open(), { milliseconds: LIMITS.clientConnectMilliseconds });
      if (!isSame) history.outrun();
    } catch {
      // A failed probe shows no better choice, so the sockets keep waiting.
    } finally {
      probe.abort();
    }
  }
}
