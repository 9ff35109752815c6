/**
 * Makes a process with real sockets and files do the same work at any speed. Its clocks and timers
 * advance only in `step`, when all I/O has ended, and its random bytes follow V8's `--random-seed`.
 * The simulator's virtual time can't do this, because it doesn't wait for real I/O.
 *
 * Importing this module replaces the globals for good, so it must precede the product's modules.
 */
import crypto from "node:crypto";
import { subscribe } from "node:diagnostics_channel";
import { syncBuiltinESMExports } from "node:module";
import { type Server, Socket } from "node:net";

const EPOCH_MILLISECONDS = 1_800_000_000_000;
/** A message that follows a response, such as a socket's close, is handled within this many iterations. */
const SETTLE_ITERATIONS = 4;
/** A process that takes no step for this long in real time is stuck. */
const STUCK_MILLISECONDS = 120_000;

let now = 1000;
const timers = new Set<SteppedTimer>();
/** No timer is due before this time. */
let earliestDue = Infinity;

class SteppedTimer {
  dueAt = 0;
  readonly #run: () => void;
  readonly #milliseconds: number;
  readonly #repeats: boolean;

  constructor(run: () => void, milliseconds: number, repeats: boolean) {
    this.#run = run;
    this.#milliseconds = Math.max(1, milliseconds);
    this.#repeats = repeats;
    this.refresh();
  }

  refresh(): this {
    this.dueAt = now + this.#milliseconds;
    earliestDue = Math.min(earliestDue, this.dueAt);
    timers.add(this);
    return this;
  }

  fire(): void {
    if (this.#repeats) this.refresh();
    else timers.delete(this);
    this.#run();
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }
}

/** Waits for all I/O, advances the time, and waits for the work of the timers that were due. */
export async function step(milliseconds = 1): Promise<void> {
  await idle(SETTLE_ITERATIONS);
  now += milliseconds;
  if (now < earliestDue) return;
  earliestDue = Infinity;
  timers.forEach((timer) => {
    if (timer.dueAt <= now) timer.fire();
    else earliestDue = Math.min(earliestDue, timer.dueAt);
  });
  await idle(1);
}

let checkedAt = 0;
/** This real timer is the only handle that keeps the event loop alive. */
const watchdog = setInterval(() => {
  if (now === checkedAt) throw new Error("a call is stuck; it must not wait for a timer");
  checkedAt = now;
}, STUCK_MILLISECONDS);

let onIdle: (() => void) | undefined;

/** Without the watchdog, Node emits `beforeExit` as soon as no thread has work left. So nothing polls. */
function idle(iterations: number): Promise<void> {
  let left = iterations;
  const iterate = (): void => {
    left -= 1;
    if (left > 0) setImmediate(iterate);
    else watchdog.unref();
  };
  setImmediate(iterate);
  return new Promise((resolve) => {
    onIdle = resolve;
  });
}

process.on("beforeExit", () => {
  watchdog.ref();
  onIdle?.();
});
for (const channel of ["net.client.socket", "net.server.socket"]) {
  subscribe(channel, (message) => (message as { socket: Socket }).socket.unref());
}
subscribe("tracing:net.server.listen:asyncEnd", (message) =>
  (message as { server: Server }).server.unref(),
);
Socket.prototype.ref = function (this: Socket): Socket {
  return this;
};

function fillRandomly<View extends ArrayBufferView>(view: View): View {
  const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
  for (let at = 0; at < bytes.length; at += 1) bytes[at] = Math.random() * 256;
  return view;
}

function timerFunction(repeats: boolean) {
  return (run: (...args: unknown[]) => void, milliseconds = 1, ...args: unknown[]): SteppedTimer =>
    new SteppedTimer(() => run(...args), milliseconds, repeats);
}

const clear = (timer: SteppedTimer): void => void timers.delete(timer);
Object.assign(globalThis, {
  setTimeout: timerFunction(false),
  setInterval: timerFunction(true),
  clearTimeout: clear,
  clearInterval: clear,
});
performance.now = () => now;
Date.now = () => EPOCH_MILLISECONDS + now;
Object.assign(globalThis.crypto, { getRandomValues: fillRandomly });
Object.assign(crypto, { randomBytes: (count: number) => fillRandomly(Buffer.alloc(count)) });
syncBuiltinESMExports();
