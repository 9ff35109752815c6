/**
 * What a relay knows of the store's compactions, which no watch reports. It checks by one read whether
 * the last one that it knows is still the newest. That read is the same for all watchers, so a crowd
 * shares it. Only a watch's cancellation says how far a newer one has gone.
 */
import { RpcError } from "../api/errors.ts";
import { EMPTY } from "../base/bytes.ts";
import { deferred } from "../base/deferred.ts";
import { messageOf } from "../base/message-of.ts";
import { FIRST_KEY } from "../mvcc/types.ts";
import type { Caller } from "../transport/caller.ts";
import type { LinkRequestOf, WatchCreate } from "../wire/link.ts";
import { probeRead } from "./probe-read.ts";
import type { ReplicaHost } from "./replica-host.ts";

/** A member that lags may not have compacted yet, and then cancels nothing. */
const CANCEL_MILLISECONDS = 2000;

const ONE_KEY: Omit<WatchCreate, "startRevision"> = {
  key: FIRST_KEY,
  rangeEnd: EMPTY,
  progressNotify: false,
  noPut: true,
  noDelete: true,
  previousKv: false,
  watchId: 0n,
  fragment: false,
};

export interface CompactionsOptions {
  readonly host: Pick<ReplicaHost, "schedule">;
  read(request: LinkRequestOf<"range">): Promise<unknown>;
  /** Resolves with undefined if there is no connection. */
  source(): Promise<Pick<Caller, "watch"> | undefined>;
}

export class Compactions {
  /** The store has compacted at least up to this revision. */
  revision = 0;
  readonly #options: CompactionsOptions;
  #learning: Promise<void> | undefined;

  constructor(options: CompactionsOptions) {
    this.#options = options;
  }

  /** Updates `revision`. It rejects with `unavailable`, after which a watch's client tries again. */
  async refresh(): Promise<void> {
    const revision = Math.max(1, this.revision);
    try {
      await this.#options.read(probeRead(FIRST_KEY, revision));
    } catch (cause) {
      if ((cause as RpcError).code !== "compacted") throw unavailable(messageOf(cause));
      if (this.revision > revision) return;
      await (this.#learning ??= this.#learn(revision).finally(() => (this.#learning = undefined)));
    }
  }

  async #learn(startRevision: number): Promise<void> {
    const source = await this.#options.source();
    const told = deferred<number>();
    const cancel = this.#options.host.schedule(CANCEL_MILLISECONDS, () => told.resolve(0));
    const opening = source?.watch(
      { ...ONE_KEY, startRevision },
      {
        response: ({ canceled, compactRevision }) => {
          if (canceled) told.resolve(compactRevision);
        },
        end: () => told.resolve(0),
      },
    );
    const handle = await opening?.catch(() => undefined);
    const revision = handle === undefined ? 0 : await told.promise;
    cancel();
    handle?.close();
    if (revision === 0) throw unavailable("the store has not said how far it has compacted");
    this.revision = Math.max(this.revision, revision);
  }
}

function unavailable(reason: string): RpcError {
  return new RpcError("unavailable", `the relay can't start the watch: ${reason}`, {
    code: "watchInterrupted",
  });
}
