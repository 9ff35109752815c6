/**
 * The last errors of each function, for the console. They are kept by the host that ran the function,
 * and not in the store: a call that fails must write nothing.
 */
import { messageOf } from "../base/message-of.ts";
import { shortened } from "../base/shortened.ts";
import { framesOf } from "../base/stack-frames.ts";
import type { LoggedError } from "../sdk/client/functions/admin.ts";
import { FunctionError } from "../sdk/client/functions/outcome.ts";
import { logFrames } from "../sdk/client/jobs/log-frames.ts";

/** Keeps errors while a host is evicted. */
export interface ErrorStorage {
  load(name: string): readonly LoggedError[] | undefined;
  save(name: string, errors: readonly LoggedError[]): void;
}

const ERRORS_PER_FUNCTION = 5;
/** A function's errors are saved this often in each period at most, since each save is a billed row. */
const SAVES_PER_PERIOD = 5;
const PERIOD_MILLISECONDS = 60_000;

interface History {
  /** The newest comes first, and no two have one message. */
  errors: readonly LoggedError[];
  periodEnd: number;
  savesLeft: number;
}

export class ErrorLog {
  readonly #storage: ErrorStorage | undefined;
  /** It has only declared functions, which bounds it. */
  readonly #histories = new Map<string, History>();

  constructor(storage?: ErrorStorage) {
    this.#storage = storage;
  }

  of(name: string): readonly LoggedError[] {
    return this.#historyOf(name).errors;
  }

  add(name: string, error: unknown, call: Pick<LoggedError, "time" | "caller" | "id">): void {
    const history = this.#historyOf(name);
    const { time } = call;
    const message = shortened(messageOf(error));
    const earlier = history.errors.find((each) => each.message === message);
    const others = history.errors.filter((each) => each !== earlier);
    const count = (earlier?.count ?? 0) + 1;
    const newest = { count, message, stack: framesOf(error), ...call };
    history.errors = [newest, ...others].slice(0, ERRORS_PER_FUNCTION);
    if (time >= history.periodEnd) {
      history.periodEnd = time + PERIOD_MILLISECONDS;
      history.savesLeft = SAVES_PER_PERIOD;
    }
    if (history.savesLeft === 0) return;
    history.savesLeft -= 1;
    this.#storage?.save(name, history.errors);
  }

  #historyOf(name: string): History {
    let history = this.#histories.get(name);
    if (history === undefined) {
      history = { errors: this.#storage?.load(name) ?? [], periodEnd: 0, savesLeft: 0 };
      this.#histories.set(name, history);
    }
    return history;
  }
}

/** Shows in a Worker's log where a function threw. A `FunctionError` is an intended response, so it is left out. */
export function logFunctionFrames(summary: string, error: unknown): void {
  if (!(error instanceof FunctionError)) logFrames(`${summary}: ${messageOf(error)}`, error);
}
