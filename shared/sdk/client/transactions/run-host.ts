/** What a host adds to `atomically`, if it runs code that it must keep in bounds. */
import type { Schedule } from "../../../base/time/timers.ts";

/** The tail of the queue of conflicting runs, for each key. */
export type RunQueues = Map<string, Promise<unknown>>;

export interface RunHost {
  /** The queues of one store, in place of the process's. A Durable Object's runs may share them. */
  readonly queues?: RunQueues | undefined;
  /** The run stays out of the process's queues, and only backs off. */
  readonly isUnqueued?: boolean;
  /** The host's timers, in place of the runtime's. */
  readonly schedule?: Schedule;
  /** Called before each read or write of a run, which fails if this throws. */
  readonly onAccess?: () => void;
  /** Called for each write that a stopped run drops. Only an error of this can end an endless loop of them. */
  readonly onDroppedWrite?: () => void;
  readonly meter?: RunMeter;
  /** Milliseconds since 1970. In a Durable Object, a function's own timers can hold `Date.now()` back. */
  readonly wallClock?: () => number | Promise<number>;
}

/**
 * What a run waits for: a call of the app's that reads or writes, a key or a page from the store, or the
 * turn of an encoded record to be written.
 */
export type Pending = "read" | "write" | "key" | "page" | "record";

/** Charges a run's memory before it is taken, and its work. A method throws if it stops the run. */
export interface RunMeter {
  /**
   * A stopped run never commits, and its host ends it. Load alone can stop it, so the app's code must
   * not get an error: a promise that it has yet to await would be an unhandled rejection, which ends
   * a Node process. Its reads never settle instead, and its writes are dropped.
   */
  readonly isStopped: boolean;
  /** Charges the promises of something that the run waits for, and the bytes that it holds, until `end`. */
  begin(pending: Pending, bytes?: number): void;
  end(pending: Pending, bytes?: number): void;
  /** Charges what the run keeps of a read, apart from its result. */
  chargeRead(keyBytes: number): void;
  /** Charges a buffered write, by the keys and the bytes that it adds. */
  chargeWrite(added: { readonly keys: number; readonly bytes: number }): void;
  /** Charges the issues that a schema may build for a value, before the schema runs. */
  chargeValidation(value: unknown): void;
  /** Charges the bytes that the run encodes or decodes, each time, whether or not it keeps them. */
  chargeWork(bytes: number): void;
}
