/**
 * Virtual timers, clocks and random numbers. Code in a simulated process gets the simulation's, and
 * all other code keeps the real ones, so an app runs unmodified. Node's `AsyncLocalStorage` tracks
 * the current process across promises and callbacks.
 *
 * A reference that a module took at load time (`const { now } = Date`) stays real.
 */
import { assert } from "../../../base/assert.ts";
import { timerMillisecondsMax } from "../../../base/link-limits.ts";
import { describeError } from "./describe-error.ts";
import { SimProcess } from "./sim-process.ts";

interface Context {
  getStore(): SimProcess | undefined;
  run(process: SimProcess, callback: () => void): void;
}

/** The Node built-ins that are used or patched. Bun and Deno have them too. */
interface Builtins {
  "node:async_hooks": { AsyncLocalStorage: new () => Context };
  "node:module": { syncBuiltinESMExports(): void };
  "node:timers": object;
  "node:timers/promises": { scheduler: object };
  "node:crypto": object;
}

type GetBuiltin = <Name extends keyof Builtins>(name: Name) => Builtins[Name];

const platform = globalThis as unknown as {
  readonly process?: { readonly getBuiltinModule?: GetBuiltin };
  readonly crypto: object;
  readonly AbortSignal: object;
};

type AnyFunction = (...args: never[]) => unknown;

let context: Context | undefined;
/** The number of running simulations. */
let users = 0;
let restore: () => void = () => {};

/** Returns the process whose code is running; undefined outside a simulation. */
export function currentProcess(): SimProcess | undefined {
  return context?.getStore();
}

/** A process whose code sees the simulation's clocks and randomness. */
export class ProgramProcess extends SimProcess {
  override enter(run: () => void): void {
    super.enter(() => {
      assert(context !== undefined, "the simulation's globals are in place");
      context.run(this, run);
    });
  }

  /** An uncaught error in a callback would crash the program, so it fails the run. */
  override after(milliseconds: number, run: () => void): () => void {
    return super.after(milliseconds, () => {
      try {
        run();
      } catch (error) {
        this.world.fail(`${this.name}: ${describeError(error)}`, error);
      }
    });
  }
}

/** Patches the globals until the returned function is called. */
export function virtualGlobals(): () => void {
  const builtin = platform.process?.getBuiltinModule?.bind(platform.process);
  if (builtin === undefined) {
    throw new Error("simulate needs Node 26 or newer (or a runtime with its modules)");
  }
  context ??= new (builtin("node:async_hooks").AsyncLocalStorage)();
  if (users === 0) restore = replaceGlobals(builtin);
  users += 1;
  return () => {
    users -= 1;
    if (users === 0) restore();
  };
}

function replaceGlobals(builtin: GetBuiltin): () => void {
  const undo: (() => void)[] = [];
  /** Patches a function so that it is virtual inside a simulated process and real elsewhere. */
  const replace = (owner: object, name: string, virtual: (process: SimProcess) => AnyFunction) => {
    const before = Object.getOwnPropertyDescriptor(owner, name);
    const real = (owner as Record<string, AnyFunction>)[name];
    if (real === undefined) return;
    const value = function (this: unknown, ...args: never[]): unknown {
      const process = currentProcess();
      return process === undefined ? real.apply(this, args) : virtual(process)(...args);
    };
    // Some functions have properties that programs use too.
    Object.defineProperties(value, Object.getOwnPropertyDescriptors(real));
    Object.defineProperty(owner, name, { value, configurable: true, writable: true });
    undo.push(() => {
      if (before === undefined) delete (owner as Record<string, unknown>)[name];
      else Object.defineProperty(owner, name, before);
    });
  };

  for (const owner of [globalThis, builtin("node:timers")]) {
    replace(
      owner,
      "setTimeout",
      (process) =>
        (run: Callback, after?: number, ...args: never[]) =>
          VirtualTimer.start(process, { run, args, milliseconds: delayOf(after) }),
    );
    replace(
      owner,
      "setInterval",
      (process) =>
        (run: Callback, after?: number, ...args: never[]) =>
          VirtualTimer.start(process, {
            run,
            args,
            milliseconds: delayOf(after),
            repeats: true,
          }),
    );
    replace(
      owner,
      "setImmediate",
      (process) =>
        (run: Callback, ...args: never[]) =>
          VirtualTimer.start(process, { run, args, milliseconds: 0 }),
    );
    for (const name of ["clearTimeout", "clearInterval", "clearImmediate"]) {
      const real = (owner as unknown as Record<string, (timer: unknown) => void>)[name];
      replace(owner, name, () => (timer: unknown) => {
        if (timer instanceof VirtualTimer) timer.close();
        else real?.(timer);
      });
    }
  }
  const promises = builtin("node:timers/promises");
  const sleep = (process: SimProcess) => (milliseconds?: number, value?: unknown, how?: Signal) =>
    sleepIn(process, { milliseconds: delayOf(milliseconds), value, signal: how?.signal });
  replace(promises, "setTimeout", sleep);
  replace(
    promises,
    "setImmediate",
    (process) => (value?: unknown, how?: Signal) =>
      sleepIn(process, { milliseconds: 0, value, signal: how?.signal }),
  );
  replace(
    promises,
    "setInterval",
    (process) => (every?: number, value?: unknown, how?: Signal) =>
      intervalIn(process, { milliseconds: delayOf(every), value, signal: how?.signal }),
  );
  replace(
    promises.scheduler,
    "wait",
    (process) => (milliseconds: number, how?: Signal) =>
      sleep(process)(milliseconds, undefined, how),
  );
  replace(platform.AbortSignal, "timeout", (process) => (milliseconds: number) => {
    const controller = new AbortController();
    const text = "The operation was aborted due to timeout";
    afterOwn(process, delayOf(milliseconds), () => controller.abort(named(text, "TimeoutError")));
    return controller.signal;
  });

  replace(performance, "now", (process) => () => process.now());
  replace(Math, "random", (process) => () => process.prng.uint32() / 0x1_0000_0000);
  const fill = (process: SimProcess) => (array: ArrayBufferView) => fillRandomly(process, array);
  replace(platform.crypto, "getRandomValues", fill);
  replace(platform.crypto, "randomUUID", (process) => () => uuidOf(process));
  replace(builtin("node:crypto"), "randomUUID", (process) => () => uuidOf(process));
  undo.push(replaceDate());

  // Update the named ES module imports too.
  const modules = builtin("node:module");
  modules.syncBuiltinESMExports();
  return () => {
    for (const each of undo.toReversed()) each();
    modules.syncBuiltinESMExports();
  };
}

function replaceDate(): () => void {
  const RealDate = Date;
  const wallClock = (): number => currentProcess()?.wallClock() ?? RealDate.now();
  globalThis.Date = new Proxy(RealDate, {
    construct: (target, args, newTarget) =>
      Reflect.construct(target, args.length === 0 ? [wallClock()] : args, newTarget) as object,
    apply: () => new RealDate(wallClock()).toString(),
    get: (target, name, receiver) =>
      name === "now" ? wallClock : (Reflect.get(target, name, receiver) as unknown),
  });
  return () => {
    globalThis.Date = RealDate;
  };
}

type Callback = (...args: never[]) => void;

interface Signal {
  readonly signal?: AbortSignal;
}

/** As in Node, a delay below 1 ms or above 24 days becomes 1 ms. */
function delayOf(milliseconds: number | undefined): number {
  const wanted = Number(milliseconds);
  return wanted >= 1 && wanted <= timerMillisecondsMax ? wanted : 1;
}

interface Timing {
  readonly run: Callback;
  readonly args: never[];
  readonly milliseconds: number;
  readonly repeats?: boolean;
}

/** The result of `setTimeout` and its relatives, with the methods of Node's timers. */
class VirtualTimer {
  readonly #process: SimProcess;
  readonly #timing: Timing;
  #cancel: (() => void) | undefined;

  static start(process: SimProcess, timing: Timing): VirtualTimer {
    return new VirtualTimer(process, timing).refresh();
  }

  private constructor(process: SimProcess, timing: Timing) {
    this.#process = process;
    this.#timing = timing;
  }

  refresh(): this {
    const { run, args, milliseconds, repeats } = this.#timing;
    this.close();
    this.#cancel = afterOwn(this.#process, milliseconds, () => {
      this.#cancel = undefined;
      if (repeats === true) this.refresh();
      run(...args);
    });
    return this;
  }

  close(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  hasRef(): boolean {
    return this.#cancel !== undefined;
  }

  /** Has no effect: a simulation ends with its scenario, whatever timers are pending. */
  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

/** Sets a timer by the process's own clock, which drifts. */
function afterOwn(process: SimProcess, milliseconds: number, run: () => void): () => void {
  return process.after(milliseconds / process.clockRate, run);
}

interface Sleep {
  readonly milliseconds: number;
  readonly value: unknown;
  readonly signal: AbortSignal | undefined;
}

function sleepIn(process: SimProcess, { milliseconds, value, signal }: Sleep): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      cancel();
      const error = named("The operation was aborted", "AbortError");
      reject(Object.assign(error, { code: "ABORT_ERR", cause: signal?.reason }));
    };
    const cancel = afterOwn(process, milliseconds, () => {
      signal?.removeEventListener("abort", abort);
      resolve(value);
    });
    if (signal?.aborted === true) abort();
    else signal?.addEventListener("abort", abort, { once: true });
  });
}

async function* intervalIn(process: SimProcess, sleep: Sleep): AsyncGenerator {
  for (;;) yield await sleepIn(process, sleep);
}

function named(text: string, name: string): Error {
  return Object.assign(new Error(text), { name });
}

function fillRandomly<View extends ArrayBufferView>(process: SimProcess, view: View): View {
  const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
  for (let at = 0; at < bytes.length; at += 1) bytes[at] = process.prng.below(256);
  return view;
}

function uuidOf(process: SimProcess): string {
  const bytes = fillRandomly(process, new Uint8Array(16));
  bytes[6] = ((bytes[6] as number) & 0x0f) | 0x40;
  bytes[8] = ((bytes[8] as number) & 0x3f) | 0x80;
  const hex = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
  return hex.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, "$1-$2-$3-$4-$5");
}
