/** Work in steps over a state that is pinned meanwhile, as the cursor that a store hands out. */
import { assert } from "../base/assert.ts";
import type { Bytes } from "../base/bytes.ts";
import type {
  Backend,
  BackendReader,
  PinnedReader,
  ScanOptions,
  Table,
} from "../backend/backend.ts";
import type { Cursor, StepBudget } from "./store.ts";

interface Work<Result> {
  advance(budget: StepBudget): boolean;
  readonly heldBytes?: number;
  result(): Result;
}

/** Pins the backend if the first step isn't enough, until the cursor is closed. */
export function openCursor<Result>(
  backend: Backend,
  work: (reader: BackendReader) => Work<Result>,
): Cursor<Result> {
  return new PinningCursor(backend, work);
}

/**
 * Not an object literal: V8 keeps the getter of one in its old generation, and with it all that the work has read,
 * until the next full collection.
 */
class PinningCursor<Result> implements Cursor<Result> {
  readonly #backend: Backend;
  readonly #openedAt: number;
  readonly #reader: SteadyReader;
  readonly #work: Work<Result>;

  constructor(backend: Backend, work: (reader: BackendReader) => Work<Result>) {
    this.#backend = backend;
    this.#openedAt = backend.visibleIndex;
    this.#reader = new SteadyReader(backend);
    this.#work = work(this.#reader);
  }

  get heldBytes(): number {
    return this.#work.heldBytes ?? 0;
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

/** Reads the backend as it is, and once pinned as it was. A pin costs about as much as reading ten keys. */
class SteadyReader implements BackendReader {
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
