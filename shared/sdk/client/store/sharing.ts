/**
 * Decides what a client may share between its own calls, and with other clients. No other file decides that.
 *
 * Sharing is safe only if the options name the store and the user. An app's own `fetch` may add a visitor's
 * credentials or choose a tenant's store, and the client can't see that. A shared POST would then travel as
 * the user of its first call, and a cached result would reach the wrong user.
 */
import { isBrowser } from "../../../base/is-browser.ts";
import { isWorkerd } from "../../../base/is-workerd.ts";
import { isServiceBinding, type Fetcher } from "../../../transport/fetcher.ts";
import { ownerId } from "./cache/slots.ts";

/** The options of `connect` that say where calls go, and whose code they pass. */
interface Route extends Partial<Record<"endpoints" | "edge" | "store" | "transport", unknown>> {
  readonly clusterId?: bigint | string | undefined;
  readonly fetcher?: Fetcher | undefined;
  readonly platform?: { readonly fetch?: object } | undefined;
  readonly share?: boolean | undefined;
}

/** Clients with equal keys share what the key is for. A client without a key keeps that to itself. */
export interface Sharing {
  /** Whether calls and handshakes that start together with equal tokens may travel in one POST. */
  readonly batchesPosts: boolean;
  /** The key of the `RingMemory`, which holds nothing of any user. */
  readonly ringKey: string | undefined;
  /** Whether cookies or the app's `fetch` may say who the user is, so that the client can't see a change. */
  readonly mayChangeUser: boolean;
  forUser(token: unknown): UserSharing;
}

export interface UserSharing {
  /** Whether a call may use what another has read: cached results, and the memory of limiters and locks. */
  readonly hasCache: boolean;
  /** The key of the cache, and of the write lanes, which spare a new client its handshake. */
  readonly key: string | undefined;
}

export function sharingOf(options: Route, transport: "socket" | "post"): Sharing {
  const { endpoints, edge, store, clusterId, fetcher, platform, share } = options;
  const fetch = platform?.fetch;
  const hasOwnFetch = fetch !== undefined || (fetcher !== undefined && !isServiceBinding(fetcher));
  const mayShare = share ?? !hasOwnFetch;
  // A Worker's client goes on by POST in every request but its first.
  const usesPosts = transport === "post" || isWorkerd();
  // All calls on a socket are those of the user who opened it, whatever the app's `fetch` does.
  const isOneSocket = !usesPosts && options.transport === "socket";
  const mayCache = share ?? (mayShare || isOneSocket);
  // Clients with their own sockets, clock or randomness may not even be on the same network.
  const hasUsualRuntime = !platform || Object.keys(platform).join() === "fetch";
  const mayChangeUser = !mayShare || isBrowser();
  const joinsOthers = hasUsualRuntime && !mayChangeUser;
  const owners = [fetcher, fetch].map((each) => each && ownerId(each));
  const target = [owners, endpoints, edge, store, typeof clusterId, String(clusterId)];
  return {
    batchesPosts: mayShare,
    ringKey: joinsOthers ? JSON.stringify(target) : undefined,
    mayChangeUser,
    forUser(token) {
      // A token function may name another user for each POST.
      const hasCache = mayCache && typeof token !== "function";
      const isShared = hasCache && joinsOthers && usesPosts;
      const key = isShared ? JSON.stringify([target, token]) : undefined;
      return { hasCache, key };
    },
  };
}
