/**
 * The external store behind the hooks: one watch for all components that show the same range. It
 * starts with the first of them, and lingers after the last, so that a remount finds it running.
 */
import type { RpcError } from "../../api/errors.ts";
import { deferred } from "../../base/deferred.ts";
import { doubledDelay } from "../../base/time/backoff.ts";
import { isClosed } from "../../transport/caller.ts";
import type { LiveRange } from "../client/live/live.ts";
import type { Store } from "../client/store/store.ts";
import type { Entry } from "../client/data/values.ts";
import { renewToken } from "./renew-token.ts";

/**
 * How long a page keeps following a value that no component shows any more, in case one returns at
 * once.
 */
export const LINGER_MILLISECONDS = 1000;

/** The part of a store that the hooks need, whatever its codec. */
export type AnyView = Pick<Store<unknown>, "as" | "scope" | "connection">;

type AnyRange = Pick<LiveRange<unknown>, keyof LiveRange<unknown>>;

/** Opens the live range that a hook shows. Its codec doesn't matter: each hook applies its own. */
export type OpenRange = () => AnyRange;

/** An immutable snapshot of a range. */
export interface RangeState {
  readonly entries: ReadonlyMap<string, Entry<unknown>>;
  readonly revision: number;
  readonly more: boolean;
  readonly isLoading: boolean;
  readonly error: RpcError | undefined;
}

export const LOADING: RangeState = {
  entries: new Map(),
  revision: 0,
  more: false,
  isLoading: true,
  error: undefined,
};

/** How long a range that was read for a suspended component waits for that to mount. */
const SUSPENDED_MILLISECONDS = 30_000;
/** A denied range is tried again, since a token or a permission may arrive. The delay doubles. */
const RETRY_MILLISECONDS = 1000;
const RETRY_MILLISECONDS_MAX = 30_000;

type Timer = ReturnType<typeof setTimeout> | undefined;

class SharedRange {
  state = LOADING;
  readonly #store: AnyView;
  readonly #open: OpenRange;
  readonly #onClose: () => void;
  readonly #subscribers = new Set<() => void>();
  readonly #loaded = deferred();
  /** Undefined before the start, and after a failure. */
  #live: AnyRange | undefined;
  #closeTimer: Timer;
  #retryTimer: Timer;
  #failures = 0;
  #isClosed = false;

  constructor(store: AnyView, open: OpenRange, onClose: () => void) {
    this.#store = store;
    this.#open = open;
    this.#onClose = onClose;
  }

  subscribe(changed: () => void): () => void {
    clearTimeout(this.#closeTimer);
    this.#start();
    this.#subscribers.add(changed);
    return () => {
      this.#subscribers.delete(changed);
      this.#closeIfUnused(LINGER_MILLISECONDS);
    };
  }

  /** Starts reading for a component that suspends, and so can't subscribe yet. */
  load(): Promise<void> {
    this.#start();
    void this.#loaded.promise.then(() => this.#closeIfUnused(SUSPENDED_MILLISECONDS));
    return this.#loaded.promise;
  }

  /** A denial counts only with a new token, so the first one renews the token and starts again. */
  #start({ hasNewToken } = { hasNewToken: false }): void {
    if (this.#live !== undefined || this.#isClosed) return;
    this.#cancelRetry();
    const live = this.#open();
    this.#live = live;
    live.ready.catch((error: RpcError) => {
      if (!isDenial(error)) this.#publish({ isLoading: false, error });
    });
    live.subscribe(
      () => {
        this.#failures = 0;
        const { current: entries, revision, more } = live;
        this.#publish({ entries, revision, more, isLoading: false, error: undefined });
      },
      (error) => void this.#failed(error as RpcError, hasNewToken),
    );
  }

  async #failed(error: RpcError, hadNewToken: boolean): Promise<void> {
    const mayRenew = isDenial(error) && !hadNewToken;
    const hasNewToken = mayRenew && (await renewToken(this.#store.scope.core));
    this.#live = undefined;
    if (this.#isClosed) return;
    if (hasNewToken) return this.#start({ hasNewToken });
    this.#publish({ isLoading: false, error });
    // Wrong arguments or a wrong password stay wrong.
    if (!isClosed(error) && error.status !== "invalidArgument") this.#retryLater();
  }

  #retryLater(): void {
    const delays = { first: RETRY_MILLISECONDS, max: RETRY_MILLISECONDS_MAX };
    this.#retryTimer = setTimeout(() => this.#start(), doubledDelay(this.#failures, delays));
    this.#failures += 1;
    this.#store.connection.listeners.add(this.#retryIfConnected);
  }

  /** A new connection may have presented a new token. */
  readonly #retryIfConnected = (): void => {
    const isUnauthenticated = this.state.error?.status === "unauthenticated";
    if (isUnauthenticated && this.#store.connection.state === "connected") this.#start();
  };

  #cancelRetry(): void {
    clearTimeout(this.#retryTimer);
    this.#store.connection.listeners.delete(this.#retryIfConnected);
  }

  #closeIfUnused(milliseconds: number): void {
    if (this.#subscribers.size > 0) return;
    clearTimeout(this.#closeTimer);
    this.#closeTimer = setTimeout(() => {
      this.#isClosed = true;
      this.#onClose();
      this.#cancelRetry();
      this.#live?.close();
    }, milliseconds);
  }

  #publish(change: Partial<RangeState>): void {
    this.state = { ...this.state, ...change };
    this.#loaded.resolve();
    for (const changed of this.#subscribers) changed();
  }
}

function isDenial({ status }: RpcError): boolean {
  return status === "permissionDenied";
}

/** The open ranges of each client, by name. */
const ranges = new WeakMap<object, Map<string, SharedRange>>();

/** A range in the form that `useSyncExternalStore` takes. Reading its state opens nothing. */
export interface RangeSource {
  readonly subscribe: (changed: () => void) => () => void;
  readonly state: () => RangeState;
  readonly load: () => Promise<void>;
}

/** Returns the source of a range. `name` identifies its keys and its user within the client. */
export function rangeSource(store: AnyView, openRange: OpenRange, name: string): RangeSource {
  const { client } = store.scope;
  const open = (): SharedRange => {
    const byName = ranges.get(client) ?? new Map<string, SharedRange>();
    const range = byName.get(name) ?? new SharedRange(store, openRange, () => byName.delete(name));
    ranges.set(client, byName.set(name, range));
    return range;
  };
  // React discards a render whose snapshots are unchanged, with the new range that it has asked for.
  const loading = { ...LOADING };
  return {
    subscribe: (changed) => open().subscribe(changed),
    state: () => {
      const { state = LOADING } = ranges.get(client)?.get(name) ?? {};
      return state === LOADING ? loading : state;
    },
    load: () => open().load(),
  };
}
