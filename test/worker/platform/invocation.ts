/**
 * What the strict platform tracks for one request of the Worker, or for one instance of an object.
 * The running code's invocation travels with its async context.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { ClampedClock } from "./clamped-clock.ts";
import type { RealTime } from "./clamped-clock.ts";
import { ObjectInvariants } from "./invariants.ts";
import { DEFAULT_RULES } from "./rules.ts";
import type { Depth } from "./rules.ts";
import { SlowDisk } from "./slow-disk.ts";
import { exceeds, notePeak, platform, violate } from "./state.ts";

const { setTimeout: realSetTimeout, clearTimeout: realClearTimeout } = globalThis;

/** Local workerd's own clock and timers, which `globals.ts` hides from requests and objects. */
export const REAL: RealTime = {
  now: Date.now.bind(Date),
  after(milliseconds, run) {
    const timer = realSetTimeout(run, milliseconds);
    return () => realClearTimeout(timer);
  },
};

export function realPause(milliseconds: number): Promise<void> {
  return new Promise((resolve) => REAL.after(milliseconds, resolve));
}

const running = new AsyncLocalStorage<Invocation>();

export function currentInvocation(): Invocation | undefined {
  return running.getStore();
}

export function currentObject(): ObjectInstance | undefined {
  const invocation = running.getStore();
  return invocation instanceof ObjectInstance ? invocation : undefined;
}

export class Invocation {
  readonly clock: ClampedClock = new ClampedClock(REAL);
  depth: Depth = { byStub: 1, byEvent: 1 };
  subrequests = 0;
  #connections = 0;
  #isWatchingEvent = false;
  readonly #waiting: (() => void)[] = [];

  run<Result>(code: () => Result): Result {
    return running.run(this, code);
  }

  /** Begins an event that is no timer's. */
  enter(): void {
    this.clock.enter();
  }

  now(): number {
    if (!platform.rules.isClockClamped) {
      this.clock.enter();
      return REAL.now();
    }
    this.watchEvent();
    return this.clock.now();
  }

  /** Returns a function that clears the timer. As in workerd, it does nothing in another request. */
  setTimer(milliseconds: number, callback: () => void): () => void {
    const lag = this.now() - this.clock.now();
    const inContext = AsyncLocalStorage.bind(callback);
    const timer = this.clock.set(milliseconds + lag, () => {
      this.watchEvent();
      inContext();
    });
    return () => {
      if ((currentInvocation() ?? this) === this) this.clock.clear(timer);
    };
  }

  /** Some I/O isn't wrapped, such as the read of a body. Its event must not inherit this one's time. */
  protected watchEvent(): void {
    if (this.#isWatchingEvent) return;
    this.#isWatchingEvent = true;
    REAL.after(0, () => {
      this.#isWatchingEvent = false;
      this.eventPassed();
    });
  }

  protected eventPassed(): void {
    this.clock.enter();
  }

  /** Returns the result of I/O, whose completion begins an event. */
  async completion<Result>(io: PromiseLike<Result>): Promise<Result> {
    try {
      return await io;
    } finally {
      this.enter();
    }
  }

  /** Undefined if output may leave at once. */
  outputGate(): Promise<void> | undefined {
    return undefined;
  }

  /** Throws if the invocation has used up its subrequests. */
  countSubrequest(): void {
    this.subrequests += 1;
    notePeak("subrequests", this.subrequests);
    if (exceeds("subrequestsMax", this.subrequests)) {
      throw new Error("Too many subrequests by single Worker invocation.");
    }
  }

  /** Takes a connection for a call. Undefined if one is free. */
  connect(): Promise<void> | undefined {
    notePeak("connections", this.#connections + this.#waiting.length + 1);
    if (exceeds("connectionsMax", this.#connections + 1)) {
      return new Promise((resolve) => this.#waiting.push(resolve));
    }
    this.#connections += 1;
    return undefined;
  }

  disconnect(): void {
    const next = this.#waiting.shift();
    if (next === undefined) this.#connections -= 1;
    else next();
  }
}

export class ObjectInstance extends Invocation {
  override readonly clock = new ClampedClock({
    now: () => REAL.now(),
    after: (milliseconds, run) => {
      const rested = this.#firedAt + platform.rules.timerMilliseconds - REAL.now();
      return REAL.after(Math.max(milliseconds, rested), run);
    },
  });
  readonly invariants: ObjectInvariants;
  /** Its open sockets that can't hibernate. */
  readonly sockets = new Set<WebSocket>();
  /** True once a test has stilled it: it gets no more timers or sockets. */
  isStill = false;
  /** Bytes that it has read from SQLite, in all and before the current event. */
  readBytes = 0;
  #readBytesBefore = 0;
  readonly #context: DurableObjectState;
  #calls = 0;
  #argumentBytes = 0;
  /** When it last had a call in flight, or set a timer. */
  #keptAt = 0;
  /** When it was last known to have an event, a call in flight, or a socket that can't hibernate. */
  #busyAt = 0;
  #timerMilliseconds = 0;
  #firedAt = 0;
  #awakeSince: number | undefined;
  readonly #disk = new SlowDisk(REAL);

  constructor(context: DurableObjectState) {
    super();
    this.#context = context;
    this.invariants = new ObjectInvariants(context.id.name ?? "an object", violate);
  }

  override enter(): void {
    this.invariants.eventEnded();
    this.clock.enter();
    this.#readBytesBefore = this.readBytes;
  }

  protected override eventPassed(): void {
    this.enter();
  }

  override now(): number {
    const now = super.now();
    this.invariants.clockRead(now);
    return now;
  }

  override setTimer(milliseconds: number, callback: () => void): () => void {
    if (this.isStill && milliseconds > 0) return () => undefined;
    // Without the clamp, a timer counts from the real time, however late earlier ones are.
    const lag = this.now() - this.clock.now();
    const timer = this.clock.set(milliseconds + lag, (waited) => {
      this.run(() => this.#fire(callback, waited));
    });
    this.#keptAt = REAL.now();
    this.#meter();
    return () => {
      this.clock.clear(timer);
      this.#meter();
    };
  }

  #fire(callback: () => void, waitedMilliseconds: number): void {
    this.invariants.eventEnded();
    const began = REAL.now();
    this.#firedAt = began;
    this.#readBytesBefore = this.readBytes;
    const isIdle = this.#calls === 0 && this.sockets.size === 0;
    const millisecondsMax = Math.min(
      platform.rules.idleMillisecondsMax,
      DEFAULT_RULES.idleMillisecondsMax,
    );
    // The object may have served calls while this timer was pending. Only the rest of the wait was idle.
    const sinceBusy = Math.max(0, this.clock.eventTime - this.#busyAt);
    const milliseconds = Math.min(waitedMilliseconds, sinceBusy);
    if (isIdle) this.invariants.waitedIdle({ milliseconds, millisecondsMax });
    else this.#wasBusy();
    // The timer's own time counts here, so that a pause of the machine evicts nothing.
    const keptMilliseconds = this.clock.eventTime - this.#keptAt;
    if (isIdle && exceeds("evictionMilliseconds", keptMilliseconds)) this.reset("evicted");
    try {
      callback();
    } finally {
      this.#timerMilliseconds += REAL.now() - began;
      this.#meter();
    }
    if (exceeds("cpuMillisecondsMax", this.#timerMilliseconds)) {
      this.reset("Durable Object exceeded its CPU time limit and was reset.");
    }
  }

  /** Serves an incoming event: a call, an alarm, or a message on a hibernating socket. */
  async serve(argumentBytes: number, handler: () => unknown): Promise<unknown> {
    platform.report.bill.calls += 1;
    this.enter();
    this.renewLimits();
    this.#calls += 1;
    this.#argumentBytes += argumentBytes;
    this.#meter();
    const { readBytes } = this;
    try {
      this.noteRead(0);
      const result: unknown = await this.run(handler);
      await this.outputGate();
      return result;
    } finally {
      notePeak("callReadBytes", this.readBytes - readBytes);
      this.#calls -= 1;
      this.#argumentBytes -= argumentBytes;
      this.#keptAt = REAL.now();
      this.#wasBusy();
      this.#meter();
    }
  }

  #wasBusy(): void {
    this.#busyAt = REAL.now();
    this.invariants.wasBusy();
  }

  /** Notes that the current event has brought a call or a message. */
  inputArrived(): void {
    this.invariants.inputArrived(this.clock.eventTime);
  }

  /** An incoming event starts the counts of subrequests, of CPU time and of idle time again. */
  renewLimits(): void {
    this.#wasBusy();
    this.subrequests = 0;
    this.#timerMilliseconds = 0;
  }

  noteRead(bytes: number): void {
    this.watchEvent();
    this.readBytes += bytes;
    const held = this.#argumentBytes + this.readBytes - this.#readBytesBefore;
    notePeak("heldBytes", held);
    if (exceeds("heldBytesMax", held)) {
      violate("memory", `an object held ${held} bytes in one event, and was reset`);
      this.reset("Durable Object's isolate exceeded its memory limit and was reset.");
    }
  }

  noteWrite(): void {
    const { rules } = platform;
    const own = rules.outputGateMillisecondsOf[this.#context.id.name ?? ""];
    const flush = own ?? rules.outputGateMilliseconds;
    // A flush that is queued behind the hung one begins only after the hang.
    const mayHang = rules.storageHangsUntil > 0 && this.#disk.gate === undefined;
    this.#disk.write(mayHang ? Math.max(flush, rules.storageHangsUntil - REAL.now()) : flush);
  }

  override outputGate(): Promise<void> | undefined {
    return this.#disk.gate;
  }

  /** Cancels its timers and closes its sockets, so that local workerd agrees to evict it. */
  still(): void {
    this.isStill = true;
    this.clock.clearAll();
    this.#meter();
    for (const socket of this.sockets) closeQuietly(socket);
  }

  /** Throws away its memory and the current event's writes. */
  reset(reason: string): never {
    this.#context.abort(reason);
    throw new Error(reason);
  }

  /** Bills the time since the last change, if the object was awake. */
  #meter(): void {
    const now = REAL.now();
    platform.report.bill.awakeMilliseconds += now - (this.#awakeSince ?? now);
    const isAwake = this.#calls > 0 || this.clock.timerCount > 0 || this.sockets.size > 0;
    this.#awakeSince = isAwake ? now : undefined;
  }
}

export function closeQuietly(socket: WebSocket): void {
  try {
    socket.close(1001, "evicted");
  } catch {
    // It has closed by itself.
  }
}
