/** The cursor that a store returns: it runs incremental work, and pins the state between the steps. */
import { assert } from "../base/assert.ts";
import type { Bytes } from "../base/bytes.ts";
import type {
  Backend,
  BackendReader,
  PinnedReader,
  ScanOptions,
  Table,
} from "../backend/backend.ts";
import type { StepMeter, Steps } from "./step-meter.ts";
import type { Cursor, Gathered, StepBudget } from "./store.ts";

interface Work<Result> {
  advance(budget: StepBudget): boolean;
  readonly heldBytes?: number;
  readonly gathered?: Gathered;
  result(): Result;
}

/** Drives a generator as incremental work. */
export class SteppedWork<Result> implements Work<Result> {
  readonly #steps: Steps<Result>;
  readonly #meter: StepMeter;
  readonly #heldBytes: () => number;
  #last: IteratorResult<void, Result> | undefined;

  constructor(steps: Steps<Result>, meter: StepMeter, heldBytes: () => number) {
    this.#steps = steps;
    this.#meter = meter;
    this.#heldBytes = heldBytes;
  }

  get heldBytes(): number {
    return this.#heldBytes();
  }

  advance(budget: StepBudget): boolean {
    this.#meter.refill(budget);
    this.#last = this.#steps.next();
    return this.#last.done === true;
  }

  result(): Result {
    assert(this.#last?.done === true, "work is complete before its result is taken");
    return this.#last.value;
  }
}

/** Pins the backend if the first step isn't enough, until the cursor is closed. */
export function openCursor<Result>(
  backend: Backend,
  work: (reader: BackendReader) => Work<Result>,
): Cursor<Result> {
  return new PinningCursor(backend, work);
}

/**
 * This is a class because V8 keeps an object literal's getter in the old generation. That would
 * retain everything that the work has read until the next full collection.
 */
class PinningCursor<Result> implements Cursor<Result> {
  readonly #backend: Backend;
  readonly #openedAt: number;
  readonly #reader: PinningReader;
  readonly #work: Work<Result>;

  constructor(backend: Backend, work: (reader: BackendReader) => Work<Result>) {
    this.#backend = backend;
    this.#openedAt = backend.visibleIndex;
    this.#reader = new PinningReader(backend);
    this.#work = work(this.#reader);
  }

  get heldBytes(): number {
    return this.#work.heldBytes ?? 0;
  }

  get gathered(): Gathered | undefined {
    return this.#work.gathered;
  }

  advance(budget: StepBudget): boolean {
    const isKept = this.#reader.isPinned || this.#backend.visibleIndex === this.#openedAt;
    assert(isKept, "nothing changes between the opening and the first step");
    const isDone = this.#work.advance(budget);
    if (!isDone) this.#reader.pin();
    return isDone;
  }

  result(): Result {
    return this.#work.result();
  }

  close(): void {
    this.#reader.release();
  }
}

/**
 * Reads the live backend until it is pinned, and the pin afterwards. A pin costs about as much as
 * reading ten keys.
 */
export class PinningReader implements BackendReader {
  readonly #backend: Backend;
  #pin: PinnedReader | undefined;

  constructor(backend: Backend) {
    this.#backend = backend;
  }

  get isPinned(): boolean {
    return this.#pin !== undefined;
  }

  pin(): void {
    this.#pin ??= this.#backend.pin();
  }

  release(): void {
    this.#pin?.release();
  }

  get(table: Table, key: Bytes): Bytes | undefined {
    return (this.#pin ?? this.#backend).get(table, key);
  }

  scan(table: Table, options: ScanOptions, visit: (key: Bytes, value: Bytes) => boolean): void {
    (this.#pin ?? this.#backend).scan(table, options, visit);
  }
}
