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

  /** @deprecated Only the SDK uses this. @hidden */
  countPending(change: number): void {
    this.pendingCalls += change;
    for (const changed of this.pendingListeners) queueMicrotask(changed);
  }

  /**
   * The named store that it leads to; undefined for the default store.
   * @deprecated Only the SDK uses this. @hidden
   */
  declare storeName: string | undefined;

  /**
   * Whether it leads to a named store, which may be deleted and created again.
   * @deprecated Only the SDK uses this. @hidden
   */
  get isNamed(): boolean {
    return this.storeName !== undefined;
  }

  /**
   * The cluster of a stored local copy or a cached read, which serves reads before the first handshake.
   * @deprecated Only the SDK uses this. @hidden
   */
  declare storedClusterId: bigint | undefined;

  /**
   * A named store's cluster ID in hexadecimal, which tells it from its successor.
   * @deprecated Only the SDK uses this. @hidden
   */
  get storeId(): string | undefined {
    return this.isNamed ? (this.clusterId ?? this.storedClusterId)?.toString(16) : undefined;
  }

  /**
   * The number of `signIn` calls. Whatever caches a user's data is keyed by it.
   * @deprecated Only the SDK uses this. @hidden
   */
  signIns = 0;

  /**
   * Sets the state, and notifies the listeners if it changed.
   * @deprecated Only the SDK uses this. @hidden
   */
  become(state: Connection["state"]): void {
    if (state !== this.state) this.notify();
    this.state = state;
  }

  /**
   * Calls the listeners, each in a microtask of its own.
   * @deprecated Only the SDK uses this. @hidden
   */
  notify(): void {
    for (const changed of this.listeners) queueMicrotask(changed);
  }
}
