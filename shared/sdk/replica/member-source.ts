/**
 * Adapts the connection of an app's store as the source of a copy's feed, so that both share one
 * connection and one user. The feed can close this adapter without affecting the app's calls.
 */
import { RpcError } from "../../api/errors.ts";
import { equalBytes } from "../../base/bytes.ts";
import type { CallOptions, Caller, WatchHandle, WatchListener } from "../../transport/caller.ts";
import { closedError } from "../../transport/caller.ts";
import type { SendOptions } from "../../transport/retry-loop.ts";
import type { Connection } from "../../transport/connection.ts";
import type { KeyRange } from "../../base/key-value.ts";
import { wholeRange } from "../../mvcc/types.ts";
import type { LinkResponseOf, LinkMethod, LinkRequestOf, WatchCreate } from "../../wire/link.ts";

export interface MemberSourceOptions extends KeyRange {
  readonly members: Caller;
  readonly connection: Pick<Connection, "clusterId">;
  /** Reports which cluster is responding, before the response is delivered. */
  welcomed(welcome: { readonly clusterId: bigint }): void;
  /** Reports that the members deny the store's user the range. */
  refused(error: RpcError): void;
  /** Reports that a member has responded. */
  reached(): void;
  /** Reports a failed call or watch: no member is reachable, or the store is closed. */
  ended(error: unknown): void;
  /** Reports that a watch response was delivered to its listener. */
  heard(): void;
}

export class MemberSource implements Caller {
  readonly #options: MemberSourceOptions;
  readonly #stop = new AbortController();
  readonly #watches = new Set<WatchHandle>();
  #clusterId: bigint | undefined;

  constructor(options: MemberSourceOptions) {
    this.#options = options;
  }

  async call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    options: CallOptions = {},
  ): Promise<LinkResponseOf<Method>> {
    const own = this.#options;
    try {
      // The release of a read lease must pass the app's write that waits for it.
      const sent: SendOptions = { ...options, signal: this.#stop.signal, isApart: true };
      const response = await own.members.call(request, sent);
      own.reached();
      this.#reportCluster();
      return response;
    } catch (error) {
      // Only a denied read counts: a user who may read may still be denied a lease.
      if (request.method === "range" && isRefusal(error)) own.refused(error);
      own.ended(error);
      throw error;
    }
  }

  async watch(create: WatchCreate, listener: WatchListener): Promise<WatchHandle> {
    const own = this.#options;
    const isFeed = equalBytes(create.key, own.key);
    const opening = own.members.watch(create, {
      ...listener,
      response: (response) => {
        if (this.#stop.signal.aborted) return;
        own.reached();
        this.#reportCluster();
        const isUnexplained = response.canceled && response.compactRevision === 0;
        if (isFeed && isUnexplained) this.#probePermission();
        listener.response(response);
        own.heard();
      },
      end: (error) => {
        if (isFeed && isRefusal(error)) own.refused(error);
        listener.end(error);
        own.ended(error);
      },
    });
    opening.catch((error: unknown) => own.ended(error));
    const handle = await opening;
    if (this.#stop.signal.aborted) {
      handle.close();
      throw closedError();
    }
    this.#watches.add(handle);
    return {
      ...handle,
      close: () => {
        this.#watches.delete(handle);
        handle.close();
      },
    };
  }

  close(): void {
    this.#stop.abort();
    for (const watch of this.#watches) watch.close();
    this.#watches.clear();
  }

  /** Repeats a cancelled watch as a read, since only that reports a denial as a typed error. */
  #probePermission(): void {
    const own = this.#options;
    const op = { kind: "range", ...wholeRange(own.key, own.rangeEnd), countOnly: true } as const;
    own.members.call({ method: "range", op, serializable: false }).catch((error: unknown) => {
      if (isRefusal(error)) own.refused(error);
    });
  }

  /** Reports a changed cluster ID: the store fails over on its own, possibly to another cluster. */
  #reportCluster(): void {
    const { clusterId } = this.#options.connection;
    if (clusterId === undefined || clusterId === this.#clusterId) return;
    this.#clusterId = clusterId;
    this.#options.welcomed({ clusterId });
  }
}

function isRefusal(error: unknown): error is RpcError {
  const { status } = error instanceof RpcError ? error : {};
  return status === "permissionDenied" || status === "unauthenticated";
}
