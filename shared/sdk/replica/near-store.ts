/** A `Store` that serves some prefixes from copies in the app's own process. */
import { KeySpace } from "../client/data/keys.ts";
import { Store } from "../client/store/store.ts";
import type { CopyStatus, LocalCopy } from "./local-copy.ts";
import { NearCaller } from "./near-caller.ts";

/**
 * A store with local copies, as `replicate` returns it. It shares the connection, leases and
 * session of the store that it was made from, and `close` closes both.
 */
export class NearStore<Value> extends Store<Value> {
  readonly #copies: readonly LocalCopy[];

  constructor(store: Store<Value>, copies: readonly LocalCopy[]) {
    const { client, prefix, core } = store.scope;
    const { session } = core;
    super(
      {
        dialer: core.dialer,
        link: core.link,
        signIn: (credentials) => store.signIn(credentials),
        caller: new NearCaller(client, copies, session),
        leases: {
          grant: (options) => store.lease(options),
          close: () => store.close(),
          get closings() {
            return store.closings;
          },
        },
        session,
        endpoints: store.connection,
        // The copies are fresher than a cache, so reads use none.
        cache: undefined,
        get originCache() {
          return core.cache ?? core.originCache;
        },
      },
      { space: new KeySpace(prefix), codec: store.codec },
      store.defaults,
    );
    this.#copies = copies;
  }

  /** The current status of each copy, in the order of the prefixes. */
  get copies(): readonly CopyStatus[] {
    return this.#copies.map(({ status }) => status);
  }

  /**
   * Closes the copies and releases their read leases. The store stays open, and reads go to the
   * members.
   */
  async release(): Promise<void> {
    await Promise.all(this.#copies.map((copy) => copy.leave()));
  }

  /**
   * Releases the copies and closes the store. After a plain `close`, the next write may wait 5
   * seconds for their read leases.
   */
  override async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
    this.close();
  }
}
