/** Leader election, compatible with etcd's `concurrency.Election` and `etcdctl elect`. */
import { RpcError } from "../../../api/errors.ts";
import { checkOptions } from "../../../api/arguments.ts";
import { pause } from "../../../base/time/timers.ts";
import { cancelable } from "../store/cancelable-iterator.ts";
import { key as keyIs, put } from "../data/operations.ts";
import type { Entry } from "../data/values.ts";
import { CompactedError } from "../store/watch.ts";
import type { AnyStore, HoldOptions } from "./session.ts";
import { joinSignals, isTransient, throwIfAborted } from "../../../transport/signals.ts";
import type { Confirmable } from "../store/confirm.ts";
import { WaitQueue, runHolding } from "./wait-queue.ts";
import type { Holding } from "./wait-queue.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import { BACKOFF_MILLISECONDS_MAX } from "../../../transport/call-tuning.ts";
import { Opaque } from "../data/opaque.ts";

/** The leader of an election, as observers see it. */
export interface Leader {
  /** The leader's key. */
  readonly key: string;
  /** The value that the leader last proclaimed. */
  readonly value: string;
  /** The leader's fencing token. */
  readonly token: number;
  /** The revision of its last proclamation. */
  readonly revision: number;
}

/** The winner's handle on an election. */
export interface Leadership extends Holding {
  /**
   * Changes the value that observers see.
   *
   * @throws {RpcError} `aborted` if this candidate no longer leads.
   */
  proclaim(value: string): Promise<void>;
  /** Gives up the leadership; the same as `release`. */
  resign(): Promise<void>;
}

/**
 * The error of `proclaim` after the leadership is lost. Unlike other `aborted` errors, it is not
 * retryable.
 */
class LeadershipOver extends RpcError {
  override get retryable(): boolean {
    return false;
  }
}

/**
 * Elects one leader among the candidates that use the same name, in order of arrival.
 *
 * @example
 * ```ts
 * const election = new Election(store, "schedulers");
 * await election.run(({ token, signal }) => lead({ fencingToken: token, signal }));
 * ```
 */
export class Election extends Opaque {
  readonly #line: WaitQueue;

  constructor(store: AnyStore, name: string, options: HoldOptions = {}) {
    super();
    this.#line = new WaitQueue(store, name, options);
  }

  /**
   * Becomes a candidate with `value`, and resolves once it is the leader.
   *
   * @throws {RpcError} If the wait is cancelled or times out, or the lease is lost.
   */
  async campaign(value: string, options: WaitOptions = {}): Promise<Leadership> {
    const { store } = this.#line;
    const waiter = await this.#line.acquire(options, { value });
    const { key, token, session } = waiter;
    const release = (): Promise<void> => waiter.release();
    const leadership: Leadership & Confirmable = {
      key,
      token,
      // The getter checks the clock, because after a process pause the timer may not have fired
      // yet.
      get signal() {
        return waiter.signal;
      },
      confirm: waiter.confirm,
      release,
      resign: release,
      [Symbol.asyncDispose]: () => waiter[Symbol.asyncDispose](),
      async proclaim(said) {
        const { succeeded } = await store.txn({
          if: [keyIs(key).createRevision.equals(token)],
          do: [put(key, said, { lease: session.lease })],
        });
        if (succeeded) return;
        throw new LeadershipOver("aborted", `${key} is no longer the leader`);
      },
    };
    return leadership;
  }

  /**
   * Campaigns, runs `work` as the leader, and resigns. `work` gets the fencing token and a signal
   * that aborts if the leadership is lost. `options.value` is what observers see. `options.signal`
   * cancels the wait, not the work.
   *
   * @throws {RpcError} `aborted`, after `work` has ended, if the leadership was lost while it ran.
   */
  async run<Result>(
    work: (leadership: Leadership) => Result | Promise<Result>,
    options: WaitOptions & { readonly value?: string | undefined } = {},
  ): Promise<Result> {
    const { value, ...wait } = options;
    return runHolding(await this.campaign(value ?? "", wait), work);
  }

  /** Returns the current leader, or undefined if there is no candidate. */
  async leader(options: WaitOptions = {}): Promise<Leader | undefined> {
    return (await this.#line.bounded(options, (wait) => this.#first(wait))).leader;
  }

  /**
   * Yields the current leader, then each new leader and proclamation, until the signal aborts or
   * the client is closed. After its first read it retries through outages.
   */
  observe(options: WaitOptions = {}): AsyncGenerator<Leader, void, void> {
    checkOptions(options, []);
    const left = new AbortController();
    const { signal, off } = joinSignals(options.signal, left.signal);
    return cancelable(this.#leaders({ ...options, signal }, off), () => left.abort());
  }

  async *#leaders(
    read: WaitOptions & { readonly signal: AbortSignal },
    off: () => void,
  ): AsyncGenerator<Leader, void, void> {
    const { signal, traceparent } = read;
    const { store, prefix } = this.#line;
    const { closings } = store;
    const isOver = (): boolean => signal.aborted || store.closings !== closings;
    let yielded: Leader | undefined;
    let hasBegun = false;
    try {
      while (!isOver()) {
        try {
          const { leader, revision } = await this.#first(read);
          hasBegun = true;
          if (leader !== undefined && leader.revision !== yielded?.revision) {
            yielded = leader;
            yield leader;
          }
          // Waiting candidates don't matter: watch only the leader's key, or for a first candidate.
          const selector = leader === undefined ? { prefix } : leader.key;
          const watch = store.watch(selector, { fromRevision: revision + 1, signal, traceparent });
          for await (const event of watch) {
            if (event.type === "delete" || leader === undefined) break;
            yielded = leaderOf(event.entry);
            yield yielded;
          }
        } catch (error) {
          if (isOver()) return;
          if (error instanceof CompactedError) continue;
          if (!hasBegun || !isTransient(error)) throw error;
          await pause(BACKOFF_MILLISECONDS_MAX * Math.random(), signal);
        }
      }
    } finally {
      off();
    }
  }

  async #first(options: WaitOptions): Promise<{ leader: Leader | undefined; revision: number }> {
    throwIfAborted(options.signal);
    const { entries, revision } = await this.#line.first(options);
    const [entry] = entries;
    return { leader: entry === undefined ? undefined : leaderOf(entry), revision };
  }
}

function leaderOf(entry: Entry<string>): Leader {
  const { key, value, createRevision, modRevision } = entry;
  return { key, value, token: createRevision, revision: modRevision };
}
