/**
 * `StoreProvider` and `useStore`: a client for a store that is known only after login. Each user
 * and each store gets a client of its own, which is closed after the provider has unmounted.
 */
import {
  createContext,
  createElement,
  useContext,
  useEffect,
  useRef,
  useState,
  useSyncExternalStore,
} from "react";
import { invalid } from "../../api/arguments.ts";
import { connect } from "../client/store/connect.ts";
import type { ConnectOptions } from "../client/store/connect.ts";
import type { Store } from "../client/store/store.ts";
import { HasSwitched } from "./initial.ts";
import { LINGER_MILLISECONDS } from "./shared-range.ts";
import { useDerived } from "./stable.ts";

/** The props of `StoreProvider`: these, and the options of `connect`. */
export interface StoreProviderProps extends Omit<ConnectOptions, "signal"> {
  /**
   * Who is logged in; null or undefined if nobody is. For another user the children are mounted
   * again, with a new client.
   */
  readonly userId: string | number | null | undefined;
  /** What is rendered while nobody is logged in. */
  readonly fallback?: unknown;
  /** The components that may call `useStore`. */
  readonly children?: unknown;
}

/** React takes this as a component's result. The published declarations need none of its types. */
type Rendered = { readonly type: string; readonly props: object; readonly key: null } | null;

const StoreContext = /* @__PURE__ */ createContext<Store<string> | undefined>(undefined);

/**
 * Connects once a user is logged in, and gives the client to `useStore`. `token` may be written
 * inline, or change: each connection presents the latest one.
 *
 * @example
 * ```tsx
 * <StoreProvider userId={user?.id} edge="/store" store={user?.team} token={tokenFrom("/api/token")}>
 *   <Board />
 * </StoreProvider>
 * ```
 */
export function StoreProvider(props: StoreProviderProps): Rendered {
  if (!("userId" in props)) throw invalid("StoreProvider needs userId: who is logged in, or null");
  const { userId, fallback = null, children, ...options } = props;
  const isLoggedIn = userId !== undefined && userId !== null;
  const { edge, endpoints, store, namespace, user, password, transport } = options;
  const key = JSON.stringify([
    [
      userId,
      edge,
      endpoints,
      store,
      namespace,
      transport,
      options.timeoutMilliseconds,
      options.redialMilliseconds,
      options.clusterId?.toString(),
      options.share,
      options.ordered,
      options.warnBeforeUnload,
    ],
    // Next to a user of the cluster, the token is a fixed secret.
    user === undefined ? null : [user, password, options.token],
  ]);
  const history = useDerived<{ key: string; hasSwitched: boolean } | undefined>((last) => {
    if (!isLoggedIn || last?.key === key) return last;
    return { key, hasSwitched: last !== undefined };
  });
  if (!isLoggedIn) return fallback as Rendered;
  const connected = createElement(Connected, { key, options }, children);
  const value = history?.hasSwitched === true;
  return createElement(HasSwitched.Provider, { value }, connected) as Rendered;
}

/**
 * Returns the client of the nearest `StoreProvider`.
 *
 * @example
 * ```ts
 * const { entries } = useLive(useStore(), "todos/");
 * ```
 */
export function useStore(): Store<string> {
  const store = useContext(StoreContext);
  if (store === undefined) throw invalid("useStore needs a StoreProvider above its component");
  return store;
}

const subscribeToNothing = () => (): void => undefined;

function Connected(props: { options: ConnectOptions; children: unknown }): unknown {
  const { options, children } = props;
  const latest = useRef(options);
  useEffect(() => {
    latest.current = options;
  }, [options]);
  const latestToken = (refused?: string): string | Promise<string> => {
    const { token = "" } = latest.current;
    return typeof token === "function" ? token(refused) : token;
  };
  // `connect` opens nothing, so a client of a render that React discards needs no closing.
  const open = (): Store<string> =>
    connect(options.user === undefined ? { ...options, token: latestToken } : options);
  const [store, setStore] = useState(open);
  // A child that suspends before this component has mounted would discard the client that it waits
  // for, again and again. So in a browser the children follow in a second render.
  const isFromServer = useSyncExternalStore(
    subscribeToNothing,
    () => false,
    () => true,
  );
  const [isMounted, setMounted] = useState(isFromServer);
  const closeTimer = useRef<ReturnType<typeof setTimeout> | undefined>(undefined);
  useEffect(() => {
    clearTimeout(closeTimer.current);
    setMounted(true);
    // React shows a hidden tree again with its old state.
    if (store.scope.client.closed) {
      setStore(open());
      return undefined;
    }
    return () => {
      // The delay lets the children leave their rooms, and a remount keep the connection.
      closeTimer.current = setTimeout(() => store.close(), LINGER_MILLISECONDS);
    };
  }, [store]);
  return isMounted ? createElement(StoreContext.Provider, { value: store }, children) : null;
}
