/**
 * `openStore`: the TypeScript client for code that runs in the same Worker as the store.
 *
 * A Worker may not use a stub or a socket outside the request that created it, so the client keeps neither: each call
 * gets a new stub, and each watch has its own socket. A store may therefore be opened per request or once per module.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { clientTimeoutMilliseconds } from "../../../shared/base/link-limits.ts";
import { checkOptions, refuse } from "../../../shared/api/arguments.ts";
import { ClientCache } from "../../../shared/sdk/client/store/cache/client-cache.ts";
import { rootStore } from "../../../shared/sdk/client/store/connect.ts";
import type { ConnectOptions } from "../../../shared/sdk/client/store/connect.ts";
import type { Store } from "../../../shared/sdk/client/store/store.ts";
import type { CallOptions } from "../../../shared/transport/caller.ts";
import { labeledCaller } from "../../../shared/transport/labeled-caller.ts";
import type { Functions } from "../../../shared/sdk/client/functions/functions.ts";
import type {
  LinkResponseOf,
  LinkMethod,
  LinkRequest,
  LinkRequestOf,
  WatchCreate,
} from "../../../shared/wire/link.ts";
import { ORIGIN_LENGTH_MAX } from "../../../shared/wire/link-codec.ts";
import { UnaryCaller, type WatchLink } from "../../../shared/transport/unary-caller.ts";
import { EVERYTHING } from "../../auth/grant.ts";
import { LiveSocket, ownHost } from "../../upstream/live-functions.ts";
import { checkFunctions } from "../../upstream/edge-functions.ts";
import type { EdgeEnv } from "../../upstream/bindings.ts";
import { storeConfig } from "../../upstream/named-stores/store-config.ts";
import { CallRoute } from "../../upstream/path/call-route.ts";
import { ENTRY_POINTS } from "../../upstream/path/entry-points.ts";
import { callRetrying } from "../../upstream/path/retried-call.ts";

/** What `openStore` needs of a Worker's `env`. It also reads the optional `QUORATE_*` variables there. */
export type StoreEnv =
  | {
      /** The Durable Object binding of the class `PeerObject`. */
      readonly PEER: object;
    }
  | {
      /** Base URLs of Node members, separated by commas, in place of a serverless store. */
      readonly QUORATE_PEERS: string;
    };

/** Options of `openStore`. They mean the same as in `connect`. */
export type OpenStoreOptions = Pick<
  ConnectOptions,
  "store" | "namespace" | "timeoutMilliseconds" | "sessionToken" | "signal" | "traceparent"
> & {
  /** The app's functions. In front of Node members they run here; a serverless store runs its own. */
  readonly functions?: Functions | undefined;
  /** Names this client's calls in `quorate top` and the console, such as "checkout". It has 1 to 128 characters. */
  readonly label?: string | undefined;
};

/**
 * Returns a client for the store in this Worker's Durable Objects. It needs no token and has access to every key.
 * Opening sends nothing; the first call creates or wakes the store.
 *
 * @example
 * ```ts
 * import { openStore } from "quorate/edge";
 * export { PeerObject } from "quorate/edge";
 *
 * export default {
 *   async fetch(request: Request, env: Env) {
 *     const visits = await openStore(env).increment("visits");
 *     return new Response(`visit ${visits}`);
 *   },
 * };
 * ```
 * @throws {RpcError} `failedPrecondition` if the binding is missing or a `QUORATE_*` variable is invalid,
 * `invalidArgument` for an unknown option.
 */
export function openStore(env: StoreEnv, options: OpenStoreOptions = {}): Store<string> {
  checkOptions(options, ["store", "namespace", "sessionToken", "functions", "label"]);
  const label = options.label ?? undefined;
  checkLabel(label);
  checkFunctions(options.functions);
  const bindings = checkedEnv(env);
  // A client that was opened once per module must outlive a store that is deleted and created again.
  const config = storeConfig(bindings, options.store, { isPinned: false });
  const { settings } = config;
  const isSet = settings.given.has("timeoutMilliseconds");
  const usual = isSet ? settings.timeoutMilliseconds : clientTimeoutMilliseconds;
  const { timeoutMilliseconds = usual } = options;
  const client = { storeName: options.store, timeoutMilliseconds };
  // The longer default must not make a call wait longer for a silent member.
  const firstRoundMilliseconds = options.timeoutMilliseconds ?? settings.timeoutMilliseconds;
  const { functions } = options;
  const origin = {
    entry: ENTRY_POINTS.openStore,
    env: bindings,
    functions,
    firstRoundMilliseconds,
  };
  const route = new CallRoute(config, EVERYTHING, origin, client);
  // Each request opens its own client, and those of one store share their write lanes.
  const cache = new ClientCache(() => config.platform.now(), config.lanes);
  const caller = labeledCaller(new RoutedCaller(route), label);
  return rootStore({ ...route.client.core(caller), cache }, options);
}

function checkLabel(label: unknown): void {
  if (label === undefined) return;
  if (typeof label === "string" && label !== "" && label.length <= ORIGIN_LENGTH_MAX) return;
  refuse("label", `a string of 1 to ${ORIGIN_LENGTH_MAX} characters`, label);
}

export function checkedEnv(env: StoreEnv): EdgeEnv {
  const given = Object(env) as EdgeEnv;
  // A stub or a namespace passed in place of `env` has a property of every name, or none of these.
  const hasBinding = typeof given.PEER === "object" && typeof given.PEER.getByName === "function";
  if (hasBinding || (typeof given.QUORATE_PEERS === "string" && given.QUORATE_PEERS !== "")) {
    return given;
  }
  throw new RpcError(
    "failedPrecondition",
    'openStore(env) found no Durable Object binding named PEER in env: export { PeerObject } from "quorate/edge" ' +
      'in your Worker, and bind that class as "PEER" in its wrangler configuration',
    { code: "misconfigured" },
  );
}

/** Sends calls down the call path. The Worker's own code may do everything, so they pass no gate. */
class RoutedCaller extends UnaryCaller {
  readonly #route: CallRoute;

  constructor(route: CallRoute) {
    super(route.client.options);
    this.#route = route;
  }

  override async call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    options: CallOptions = {},
  ): Promise<LinkResponseOf<Method>> {
    const route = this.#route;
    const { endpoints } = route.client.options;
    const responded = await callRetrying(
      route,
      request as LinkRequest,
      options,
      endpoints.clusterId,
    );
    // A member's welcome tells the client the same.
    if (responded.replica !== undefined) {
      endpoints.clusterId = responded.replica.clusterId;
      endpoints.become("connected");
    }
    const response: unknown = responded.response;
    return response as LinkResponseOf<Method>;
  }

  override close(): void {
    super.close();
    this.#route.client.close();
  }

  protected override linkFor(create: WatchCreate): WatchLink {
    if (create.call === undefined) return super.linkFor(create);
    const { config, functions } = this.#route;
    return new LiveSocket(config, ownHost(functions));
  }
}
