/**
 * The client's connection state, derived from its calls and watches. An open WebSocket that stays
 * silent is probed, and closed if that gets no response. Only the next call or an open watch
 * reconnects.
 */
export class Connection {
  /** Whether a member is reachable. It is "idle" before the first call. */
  state: "idle" | "connected" | "disconnected" = "idle";
  /** Callbacks that run after each change of `state`, and after `signIn`. Add your own. */
  readonly listeners = new Set([(): void => this.changed()]);
  /** A single callback that an app can assign instead of adding a listener. */
  changed = (): void => undefined;
  /** The cluster ID from the latest handshake; undefined before the first. */
  declare clusterId: bigint | undefined;

  /**
   * The writes, function calls and transactions that have not ended. Only an ordered client, such as a
   * page's, counts them.
   */
  pendingCalls = 0;
  /** Callbacks that run after each change of `pendingCalls`. Add your own. */
  readonly pendingListeners = new Set<() => void>();

  /** @internal */
  countPending(change: number): void {
    this.pendingCalls += change;
    for (const changed of this.pendingListeners) queueMicrotask(changed);
  }

  /** @internal The named store that it leads to; undefined for the default store. */
  declare storeName: string | undefined;

  /** @internal Whether it leads to a named store, which may be deleted and created again. */
  get isNamed(): boolean {
    return this.storeName !== undefined;
  }

  /** @internal The cluster of a stored local copy or a cached read, which serves reads before the first handshake. */
  declare storedClusterId: bigint | undefined;

  /** @internal A named store's cluster ID in hexadecimal, which tells it from its successor. */
  get storeId(): string | undefined {
    return this.isNamed ? (this.clusterId ?? this.storedClusterId)?.toString(16) : undefined;
  }

  /** @internal The number of `signIn` calls. Whatever caches a user's data is keyed by it. */
  signIns = 0;

  /** @internal Sets the state, and notifies the listeners if it changed. */
  become(state: Connection["state"]): void {
    if (state !== this.state) this.notify();
    this.state = state;
  }

  /** @internal Calls the listeners, each in a microtask of its own. */
  notify(): void {
    for (const changed of this.listeners) queueMicrotask(changed);
  }
}
