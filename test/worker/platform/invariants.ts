/**
 * What no Worker may do on Cloudflare, whatever a test is about. The strict and the simulated platform
 * share these checks, and a violation fails the test in which it happens.
 *
 * No invariant bounds how long work takes, so a paused or starved machine can't break one.
 */
import { ISOLATE_BYTES } from "./rules.ts";
import type { Invariant, Violate } from "./rules.ts";

const MIB = 1024 * 1024;
/** The largest WebSocket message, and the largest arguments or result of an RPC. */
export const MESSAGE_BYTES_MAX = 32 * MIB;
/**
 * A step of a writeback writes at most about 300 pages. Two steps can share a turn, when inputs have
 * postponed the object's timer for so long that one of them runs its work.
 */
export const TURN_PAGES_MAX = 600;
const WRITES_PAGE = /^(INSERT OR REPLACE INTO|DELETE FROM) g\d+_pages /;

/** The reasons for which a test may break invariants. */
export type Exemptions = Readonly<Partial<Record<Invariant, string>>>;

/** Throws unless each exemption has a reason of several words. */
export function checkReasons(exemptions: Exemptions): void {
  for (const [invariant, reason] of Object.entries(exemptions)) {
    if (reason.trim().split(/\s+/).length >= 3) continue;
    throw new Error(`say in a sentence why the test is exempt from "${invariant}"`);
  }
}

/** The bytes of the strings and buffers in a value. */
export function bytesIn(value: unknown): number {
  if (typeof value === "string") return value.length;
  if (value instanceof ArrayBuffer || ArrayBuffer.isView(value)) return value.byteLength;
  if (typeof value !== "object" || value === null) return 0;
  return Object.values(value).reduce((sum: number, each) => sum + bytesIn(each), 0);
}

/** `what` names the message, such as "a WebSocket message". */
export function checkMessage(what: string, message: unknown, violate: Violate): void {
  const bytes = bytesIn(message);
  if (bytes > MESSAGE_BYTES_MAX) violate("messageSize", `${what} has ${mebibytes(bytes)}`);
}

/** `bytes` were measured between two events, after a garbage collection. */
export function checkMemory(bytes: number, violate: Violate): void {
  if (bytes > ISOLATE_BYTES) violate("memory", `${mebibytes(bytes)} are held across events`);
}

function mebibytes(bytes: number): string {
  return `${(bytes / MIB).toFixed(1)} MiB`;
}

interface IdleWait {
  readonly milliseconds: number;
  /** The limit for the sum of the waits since the last event. */
  readonly millisecondsMax: number;
}

/**
 * Checks the clock, the timers and the writebacks of one instance of an object.
 *
 * **The clock.** A TTL starts at a reading of the clock, and ends early if that reading lies before
 * its request arrived. So an event that reads the clock must not end before the object has seen a
 * time at or after its newest input: from `Date.now()`, from SQLite, or from a beacon. While it
 * waits for a beacon, it holds its inputs back, and may lag.
 * An event's first readings may be older, because `ObjectTimers` must read the clock to find
 * that it is held. The clock may be behind the real time by any amount, as it is after a pause.
 * A timer is seldom overdue just when an input arrives. So an object that has once read SQLite's clock
 * must read it for every input: a path that forgets it then fails each time, and not by chance.
 *
 * **Idle timers.** A timer keeps an object in memory, and billed. Idle time is the sum of the delays
 * that the object has asked for since its last event. Work takes none of it, and neither does a timer
 * that fires late.
 *
 * **Writebacks.** An object serves nobody while it writes pages. They are counted up to the next
 * microtask, so that the pages of two turns never add up.
 */
export class ObjectInvariants {
  /** Only a member starts TTLs. It is the only kind of object that has a Raft log. */
  #isMember = false;
  readonly #name: string;
  readonly #violate: Violate;
  #inputAt = -Infinity;
  /** The latest time that the object has read. */
  #seenAt = -Infinity;
  /** How far that was before the newest input, at the current event's last reading. */
  #lagMilliseconds = 0;
  #usesSqlClock = false;
  /** True from an input's arrival until the object reads SQLite's clock. */
  #isInputUntimed = false;
  #isAskingBeacon = false;
  #idleMilliseconds = 0;
  #turnPages = 0;

  constructor(name: string, violate: Violate) {
    this.#name = name;
    this.#violate = violate;
  }

  /** A call or a message has arrived at this real time. Its event has begun. */
  inputArrived(time: number): void {
    this.#inputAt = time;
    this.#isInputUntimed = this.#usesSqlClock;
  }

  clockRead(time: number): void {
    this.#seenAt = Math.max(this.#seenAt, time);
    this.#lagMilliseconds = this.#inputAt - this.#seenAt;
  }

  beaconAsked(): void {
    this.#isAskingBeacon = true;
  }

  beaconResponded(time: number): void {
    this.#isAskingBeacon = false;
    this.clockRead(time);
  }

  /** The object runs an SQL statement, which may read the real time. */
  statementRan(query: string, realTime: () => number): void {
    this.#isMember ||= query.includes("log_state");
    if (query.includes("unixepoch(")) this.#sqlClockRead(realTime());
    if (WRITES_PAGE.test(query)) this.#pageWritten();
  }

  #sqlClockRead(time: number): void {
    this.#usesSqlClock = true;
    this.#isInputUntimed = false;
    this.clockRead(time);
  }

  #pageWritten(): void {
    this.#turnPages += 1;
    if (this.#turnPages > 1) return;
    queueMicrotask(() => {
      const pages = this.#turnPages;
      this.#turnPages = 0;
      if (pages <= TURN_PAGES_MAX) return;
      this.#violate("writeback", `${this.#name} wrote ${pages} pages in one turn`);
    });
  }

  eventEnded(): void {
    const lag = this.#lagMilliseconds;
    this.#lagMilliseconds = 0;
    if (this.#isInputUntimed) {
      this.#isInputUntimed = false;
      this.#violate("clock", `${this.#name} took an input without \`inputArrived\``);
    }
    if (lag <= 0 || !this.#isMember || this.#isAskingBeacon) return;
    const text = `a timer held the clock of ${this.#name} ${lag} ms before an input's arrival`;
    this.#violate("clock", `${text}, so a TTL could have ended early`);
  }

  /** The object has an event, a call in flight, or a socket that can't hibernate. */
  wasBusy(): void {
    this.#idleMilliseconds = 0;
  }

  /** The object has waited for a timer, and for nothing else. Each platform has its own limit. */
  waitedIdle({ milliseconds, millisecondsMax }: IdleWait): void {
    this.#idleMilliseconds += milliseconds;
    if (this.#idleMilliseconds <= millisecondsMax) return;
    const seconds = Math.round(this.#idleMilliseconds / 1000);
    this.#violate("idleTimer", `${this.#name} has kept a timer for ${seconds} s without an event`);
  }
}
