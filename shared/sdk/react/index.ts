/**
 * `quorate/react`: hooks for live data. A component re-renders only when its data changes, and all
 * components that show the same keys share one watch. Every argument may be written inline.
 */
"use client";
import { useEffect, useMemo, useRef, useState, useSyncExternalStore } from "react";
import type { RpcError } from "../../api/errors.ts";
import { hexOf } from "../../base/bytes.ts";
import { checkOptions, invalid, kindOf, refuse, textFrom } from "../../api/arguments.ts";
import type { Connection } from "../../transport/connection.ts";
import { targetOf } from "../client/functions/client.ts";
import { queryOfCall } from "../client/functions/live-feed.ts";
import { resultIn } from "../client/functions/live-function.ts";
import { KeySpace } from "../client/data/keys.ts";
import type { Key, Selector } from "../client/data/keys.ts";
import { checkShape, rangeOfQuery } from "../client/live/live-query.ts";
import type { LiveQuery, LiveShape } from "../client/live/live-query.ts";
import { LiveRange } from "../client/live/live.ts";
import type { SessionOptions } from "../client/coordination/session.ts";
import type { Store } from "../client/store/store.ts";
import { Entry, bytes, encodeValue, keyValueOf } from "../client/data/values.ts";
import type { Codec } from "../client/data/values.ts";
import type { QueryWithInitial } from "../client/functions/live-function.ts";
import type { InitialEntries } from "../client/live/live.ts";
import { restoreListing } from "../client/data/plain.ts";
import type { PlainListing } from "../client/data/plain.ts";
import { initialIn, useInitial } from "./initial.ts";
import type { Initial } from "./initial.ts";
import { PresenceKey } from "./presence-key.ts";
import { LOADING, rangeSource } from "./shared-range.ts";
import type { OpenRange, RangeSource, RangeState } from "./shared-range.ts";
import { isEqual, useDerived, useStable } from "./stable.ts";
import { sortOf } from "../client/data/order.ts";
import type { OrderOptions } from "../client/data/order.ts";

export { StoreProvider, useStore } from "./provider.ts";
export type { StoreProviderProps } from "./provider.ts";

/** The status in each hook's result. The result is the same object until something changes. */
export interface Loading {
  /** Whether the first read is still in flight, or a server renders the page. It is false with `initial`. */
  readonly isLoading: boolean;
  /** Why updates have stopped, or why a value was skipped as invalid. The last data stays. */
  readonly error: RpcError | undefined;
}

/** The result of `useLive`. */
export interface LiveEntries<Value> extends Loading {
  /** The valid entries by key, in order. An entry is the same object until its key changes. */
  readonly entries: ReadonlyMap<string, Entry<Value>>;
  /** Whether the limit leaves entries out. */
  readonly more: boolean;
  /** The revision of `entries`; 0 before the first read. */
  readonly revision: number;
}

/** The result of `useLiveValue`. */
export interface Live<Value> extends Loading {
  /** The latest valid value, or the fallback. */
  readonly value: Value;
}

/** The result of `usePresence`. */
export interface Present<Value> extends Loading {
  /** The participants, in order of arrival. */
  readonly present: readonly Value[];
}

/** Options of `useLive` and `useLiveValue`. */
export interface LiveOptions {
  /**
   * Suspends until the first read has succeeded or failed, so that `isLoading` is never true. A
   * server renders the fallback of the nearest `<Suspense>`.
   */
  readonly suspense?: boolean | undefined;
}

/** The option with which `useLiveValue` continues a server's render. */
export interface InitialValue<Value> {
  /**
   * The value that a server has read, or undefined if it found none. It is shown until the first
   * read. Unlike the fallback, it doesn't return when the key is deleted.
   */
  readonly initial?: NoInfer<Value> | undefined;
}

/** Options of `useLive` for a range: also its order and limit, as in `Store.list`. */
export interface LiveListOptions extends LiveOptions, LiveShape, OrderOptions {}

/**
 * Follows a range, or all keys that start with a prefix; with "" or without that argument, all keys
 * of the store's view. An explicit undefined means "no range yet", and reads nothing. An entry that
 * the codec rejects is left out, and `error` says why.
 *
 * @example
 * ```ts
 * const { entries, isLoading } = useLive(store, user && `todos/${user.id}/`);
 * const newest = useLive(store, "chat/", { sort: { by: "create", order: "descend" }, limit: 50 });
 * ```
 */
export function useLive<Value>(
  store: Store<Value>,
  ...rest: [
    range?: string | Exclude<Selector, Key> | undefined,
    options?: LiveListOptions & InitialEntries<Value>,
  ]
): LiveEntries<Value>;
/** Follows a `LiveQuery`. Undefined means "no query yet". */
export function useLive<Value>(
  query: LiveQuery<Value> | undefined,
  options?: LiveOptions & InitialEntries<Value>,
): LiveEntries<Value>;
export function useLive<Value>(
  from: Store<Value> | LiveQuery<Value> | undefined,
  ...rest: unknown[]
): LiveEntries<Value> {
  const [range, options] = rest as [Selector | undefined, LiveListOptions | undefined];
  const isQuery =
    from === undefined
      ? rest.length < 2 && typeof range !== "string"
      : "watched" in (Object(from) as object);
  const wanted = isQuery
    ? wantedQuery(from as LiveQuery<Value> | undefined, rest[0] as LiveOptions | undefined)
    : wantedRange("useLive", from as Store<Value>, rest.length === 0 ? "" : range, options);
  return useEntries(wanted);
}

/**
 * Follows the value of one key, and returns `fallback` while it has none. An undefined key means "no
 * key yet", and reads nothing. A value that the codec rejects is skipped, and `error` says why.
 *
 * @example
 * ```ts
 * const { value } = useLiveValue(store, "config/banner", "Welcome");
 * ```
 */
export function useLiveValue<Value>(
  store: Store<Value>,
  key: string | undefined,
  fallback: Value,
  options?: LiveOptions & InitialValue<Value>,
): Live<Value>;
/** Follows the value of one key, which is undefined while it has none. */
export function useLiveValue<Value>(
  store: Store<Value>,
  key: string | undefined,
  fallback?: undefined,
  options?: LiveOptions & InitialValue<Value>,
): Live<Value | undefined>;
export function useLiveValue<Value>(
  store: Store<Value>,
  key: string | undefined,
  fallback?: Value,
  options?: LiveOptions & InitialValue<Value>,
): Live<Value | undefined> {
  const selector = key === undefined ? undefined : textFrom(key, "a key");
  checkOptions(options ?? {}, ["suspense", "initial"], []);
  const wanted = wantedKeys("useLiveValue", store, selector, { suspense: options?.suspense });
  const { source, state, initial } = useRange({ ...wanted, initial: initialIn(options ?? {}) });
  const raw = key === undefined ? undefined : state.entries.get(key);
  const { codec } = store;
  const latest = useMemo(() => raw && decode(withCodec(raw, codec)), [raw, codec]);
  const { valid } = useDerived<{ source: RangeSource; valid: Decoded<Value> | undefined }>(
    (last) => {
      if (initial?.value !== undefined) return { source, valid: initial as Decoded<Value> };
      if (latest?.error === undefined) return { source, valid: latest };
      return { source, valid: last?.source === source ? last.valid : undefined };
    },
  );
  const value = useStable(valid === undefined ? fallback : valid.value);
  const error = useStable(state.error ?? latest?.error);
  const { isLoading } = state;
  return useMemo(() => ({ value, isLoading, error }), [value, isLoading, error]);
}

/** The result of `useQuery`. */
export interface QueryResult<Value> extends Loading {
  /**
   * What the function has returned. It stays while the store is busy. It is undefined while it loads,
   * after any other error, after a change of the user, and with `skip`.
   */
  readonly value: Value | undefined;
  /** What the function has thrown, as a `FunctionError`, or why it can't be followed. */
  readonly error: RpcError | undefined;
}

/** A function to follow, with options. `useQuery` takes it in place of the method. */
export interface QueryWithOptions<Args extends unknown[], Value> extends QueryWithInitial<
  Args,
  Value
> {
  /**
   * While other arguments load, `value` is the result of the previous ones, and `isLoading` is true.
   * That suits the pages of a list. It doesn't suit a form, which could save one record into another.
   */
  readonly keepPreviousValue?: boolean | undefined;
}

/** In place of an argument of `useQuery`, this means "not yet": the function doesn't run. */
export const skip: unique symbol = Symbol("skip");

/**
 * Follows the result of a read-only function, which runs again whenever something that it has read
 * changes. `method` is a method of `functionsOf`.
 *
 * @example
 * ```ts
 * const api = functionsOf<typeof functions>(useStore());
 * const { value: board, error } = useQuery(api.board, boardId ?? skip);
 * const { value: rows } = useQuery({ query: api.rows, keepPreviousValue: true }, page);
 * ```
 */
export function useQuery<Args extends unknown[], Value>(
  method: ((...args: Args) => Promise<Value>) | QueryWithOptions<Args, Value>,
  ...args: NoInfer<{ [Position in keyof Args]: Args[Position] | typeof skip }>
): QueryResult<Value> {
  const options = (kindOf(method) === "Object" ? method : { query: method }) as QueryWithOptions<
    Args,
    Value
  >;
  checkOptions(options, ["query", "keepPreviousValue", "initial"], []);
  const query = args.includes(skip) ? undefined : queryOfCall(options.query, args);
  const range = query && {
    name: query.name,
    family: options.keepPreviousValue ? `function ${targetOf(options.query).name}` : query.name,
    limit: undefined,
    open: () => new LiveRange(query),
  };
  const { state, isLoading, client, family, initial } = useRange({
    hook: "useQuery",
    store: query?.store,
    range,
    initial: initialIn(options),
  });
  const outcome = resultIn<Value>(state.entries);
  const error = state.error ?? outcome.error;
  const { value } = useDerived<LastValue<Value>>((last) => {
    const isSameCaller = last !== undefined && last.client === client && last.family === family;
    const isWaiting = error === undefined ? state.isLoading : BUSY.includes(error.status);
    if (initial && (error === undefined || isWaiting))
      return { client, family, value: initial.value as Value };
    if (isWaiting && isSameCaller) return last;
    return { client, family, value: error === undefined ? outcome.value : undefined };
  });
  // While other arguments load, the state may be that of the previous ones.
  const ownError = isLoading && !state.isLoading ? undefined : error;
  return useMemo(() => ({ value, isLoading, error: ownError }), [value, isLoading, ownError]);
}

/** These errors say nothing about the caller's access, and pass by themselves. */
const BUSY: readonly string[] = ["unavailable", "deadlineExceeded", "resourceExhausted"];

/** What `useQuery` shows, and for which client, user and call. */
interface LastValue<Value> extends Pick<History, "client" | "family"> {
  readonly value: Value | undefined;
}

/**
 * Follows who is in a room, such as "rooms/lobby/", and joins it as `me` while the component is
 * mounted. Without `me` it only observes; with an undefined room it does neither. A page that is
 * closed or reloaded leaves at once, and one that crashes or goes offline after `ttl` seconds, 60 by
 * default.
 *
 * @example
 * ```ts
 * const { present } = usePresence(store.as(json<User>()), "rooms/lobby/", { name: "Ada" });
 * ```
 */
export function usePresence<Value>(
  store: Store<Value>,
  room: string | undefined,
  me?: Value,
  options: Partial<Pick<SessionOptions, "ttl" | "lease">> = {},
): Present<Value> {
  checkOptions(options, ["ttl", "lease"]);
  const others = useEntries(wantedRange("usePresence", store, room));
  const [joinError, setJoinError] = useState<RpcError | undefined>(undefined);
  const own = useRef<PresenceKey<Value> | undefined>(undefined);
  const { client, prefix } = store.scope;
  const { ttl, lease } = options;
  const isHere = me !== undefined && room !== undefined;
  // Inline views, functions and objects are new in each render, so the effects depend on what they
  // mean. A different `lease` function takes effect with the next join.
  const where = [client, store.connection.signIns, hexOf(prefix), room, ttl, isHere];
  const encoded = me === undefined ? undefined : hexOf(encodeValue(store.codec, me));
  useEffect(() => {
    if (!isHere) return undefined;
    const key = new PresenceKey(store.namespace(room), { ttl, lease }, setJoinError);
    own.current = key;
    return () => {
      key.leave();
      setJoinError(undefined);
    };
  }, where);
  useEffect(() => {
    if (isHere) own.current?.set(me);
  }, [...where, encoded]);
  return useMemo(() => {
    const present = [...others.entries.values()]
      .sort((a, b) => a.createRevision - b.createRevision)
      .map(decode)
      // Anybody in the room may have written a value that the codec rejects.
      .flatMap(({ value, error }) => (error === undefined ? [value as Value] : []));
    return { present, isLoading: others.isLoading, error: others.error ?? joinError };
  }, [others, joinError]);
}

/**
 * Follows the connection state: "connected", "disconnected", or "idle" before the first call. The
 * other hooks' data may be stale while it isn't "connected".
 *
 * @example
 * ```ts
 * const isOffline = useConnection(store) === "disconnected";
 * ```
 */
export function useConnection({
  connection,
}: Pick<Store<unknown>, "connection">): Connection["state"] {
  return useSyncExternalStore(
    useListener(connection),
    () => connection.state,
    () => "idle",
  );
}

/**
 * Follows the number of writes, function calls and transactions that have not ended.
 *
 * @example
 * ```ts
 * const isSaving = usePendingCalls(store) > 0;
 * ```
 */
export function usePendingCalls({ connection }: Pick<Store<unknown>, "connection">): number {
  return useSyncExternalStore(
    useListener(connection, "pendingListeners"),
    () => connection.pendingCalls,
    () => 0,
  );
}

function useListener(
  connection: Connection | undefined,
  set: "listeners" | "pendingListeners" = "listeners",
): (changed: () => void) => () => void {
  return useMemo(
    () => (changed) => {
      connection?.[set].add(changed);
      return () => void connection?.[set].delete(changed);
    },
    [connection, set],
  );
}

const IDLE: RangeState = { ...LOADING, isLoading: false };
/** The state on a server and during hydration. It differs from `LOADING` only by identity. */
const ON_SERVER: RangeState = { ...LOADING };
const NO_SOURCE: RangeSource = {
  subscribe: () => () => undefined,
  state: () => IDLE,
  load: () => Promise.resolve(),
};

/** After this many ranges that were never shown, a hook stops reading until its range stays the same. */
const MISSES_MAX = 5;
const NEVER_SHOWN: RangeState = {
  ...IDLE,
  error: /* @__PURE__ */ invalid(
    "the range changes with each render: keep a bound such as Date.now() in useState",
  ),
};
const EVER_CHANGING: RangeSource = { ...NO_SOURCE, state: () => NEVER_SHOWN };

/** What a hook is to show. */
interface Wanted<Value> extends LiveOptions {
  /** The hook's name, for errors. */
  readonly hook: string;
  readonly initial?: Initial | undefined;
  readonly store: Store<Value> | undefined;
  /** Absent if the hook reads nothing yet. In one namespace, equal names and limits mean equal entries. */
  readonly range:
    | {
        readonly name: string;
        /** A range is shown while the next one of its family loads. By default, those have one name. */
        readonly family?: string;
        readonly limit: number | undefined;
        readonly open: OpenRange;
      }
    | undefined;
}

function wantedQuery<Value>(
  query: LiveQuery<Value> | undefined,
  options: LiveOptions & InitialEntries<Value> = {},
): Wanted<Value> {
  // Components share one watch, so the options of a single call have no meaning here.
  checkOptions(options, ["suspense", "initial"], []);
  const { watched, sort, limit } = (query && rangeOfQuery(query)) ?? {};
  const name = JSON.stringify(["query", watched ?? query?.name, sort?.order]);
  const family = query?.family ?? name;
  const range = query && { name, family, limit, open: () => new LiveRange(query) };
  const initial = options.initial ? initialIn(options) : undefined;
  return { ...options, hook: "useLive", store: query?.store, range, initial };
}

/** A string is a prefix here, and not one key. */
function wantedRange<Value>(
  hook: string,
  store: Store<Value>,
  range: Selector | undefined,
  options?: LiveListOptions,
): Wanted<Value> {
  const isPrefix = range !== undefined && kindOf(range) !== "Object";
  const selector = isPrefix ? { prefix: textFrom(range as string, "a prefix") } : range;
  return wantedKeys(hook, store, selector, options);
}

function wantedKeys<Value>(
  hook: string,
  store: Store<Value>,
  selector: Selector | undefined,
  options: LiveListOptions & InitialEntries<Value> = {},
): Wanted<Value> {
  if (kindOf(store) !== "Object" || !("scope" in store)) {
    refuse(`the first argument of ${hook}`, "a store, as connect() makes it", store);
  }
  checkOptions(options, ["suspense", "sort", "limit", "initial", "reverse"], []);
  const { suspense, limit } = options;
  const sort = sortOf(options);
  checkShape(options);
  const range =
    selector === undefined
      ? undefined
      : {
          name: JSON.stringify([selector, sort?.by, sort?.order]),
          limit,
          open: () => new LiveRange(store.as(bytes), selector, { sort, limit }),
        };
  const initial = options.initial ? initialIn(options) : undefined;
  return { hook, store, range, suspense, initial };
}

function useRange<Value>({ hook, store, range, suspense, initial: given }: Wanted<Value>): {
  /** The server's result, while it is shown instead of the state's entries. */
  readonly initial?: Initial;
  readonly source: RangeSource;
  /** While the wanted range loads, this may be the state of the previous one. */
  readonly state: RangeState;
  readonly isLoading: boolean;
} & Pick<History, "client" | "family"> {
  const connection = store?.connection;
  const readSignIns = (): number | undefined => connection?.signIns;
  const signIns = useSyncExternalStore(useListener(connection), readSignIns, readSignIns);
  const client = store?.scope.client;
  const scope = [signIns, store && hexOf(store.scope.prefix), store?.view.storeName];
  const name = JSON.stringify([...scope, range?.name]);
  const family = JSON.stringify([...scope, range?.family ?? range?.name]);
  // Views of one client that select the same keys are equivalent, so an inline view is no change.
  const source = useMemo(
    () => (store && range ? rangeSource(store, range.open, `${name} ${range.limit}`) : NO_SOURCE),
    [client, name, range?.limit],
  );
  const onServer = (): RangeState => (range === undefined ? IDLE : ON_SERVER);
  const { previous, misses } = useHistory({ source, client, name, family });
  const current = misses < MISSES_MAX ? source : EVER_CHANGING;
  const latest = useSyncExternalStore(current.subscribe, current.state, onServer);
  const kept = useSyncExternalStore(previous.subscribe, previous.state, onServer);
  const initial = useInitial({ initial: range && given, client, name }, latest);
  if (initial !== undefined) {
    const state = latest.isLoading ? IDLE : latest;
    return { source, state, isLoading: false, client, family, initial };
  }
  const state = latest.isLoading && previous !== NO_SOURCE ? kept : latest;
  if (suspense && state.isLoading) {
    // On a server, an error makes React send the boundary's fallback and render in the browser.
    if (state === ON_SERVER) throw new Error(`${hook} with suspense renders only in the browser`);
    // oxlint-disable-next-line typescript/only-throw-error -- React 18 suspends on a thrown promise
    throw source.load();
  }
  return { source, state, isLoading: latest.isLoading, client, family };
}

/** What a hook remembers of the ranges of its earlier renders. */
interface History {
  readonly source: RangeSource;
  readonly client: object | undefined;
  /** Both names include the user. */
  readonly name: string;
  readonly family: string;
  readonly isLoading: boolean;
  /** An earlier range of the same family. It stays live and is shown while `source` loads. */
  readonly previous: RangeSource;
  /** The ranges in a row that were replaced by the very render that their data caused. */
  readonly misses: number;
}

function useHistory(wanted: Pick<History, "source" | "client" | "name" | "family">): History {
  return useDerived<History>((last) => {
    const { isLoading } = wanted.source.state();
    const now = { ...wanted, isLoading, previous: NO_SOURCE, misses: 0 };
    if (last === undefined || !isLoading) return now;
    const hasLastLoaded = !last.source.state().isLoading;
    const isSameFamily = last.client === now.client && last.family === now.family;
    const shown = hasLastLoaded ? last.source : last.previous;
    const previous = isSameFamily ? shown : NO_SOURCE;
    if (isSameFamily && last.name === now.name) return { ...now, previous };
    const isMiss = last.isLoading && hasLastLoaded;
    return { ...now, previous, misses: last.misses + Number(isMiss) };
  });
}

/** A hook's entries, with what each was derived from. */
interface Derived<Value> {
  readonly state: RangeState;
  readonly codec: Codec<Value> | undefined;
  readonly decoded: ReadonlyMap<string, Decoded<Value> & { readonly entry: Entry<Value> }>;
  readonly result: LiveEntries<Value>;
}

function useEntries<Value>(wanted: Wanted<Value>): LiveEntries<Value> {
  const { state, initial } = useRange(wanted);
  const codec = wanted.store?.codec;
  // The server's values are decoded already, so an inline codec is no change.
  const fromServer = useMemo(
    () =>
      initial &&
      codec && { ...state, ...restoreListing(initial.value as PlainListing<Value>, codec) },
    [initial, state],
  );
  const { result } = useDerived<Derived<Value>>((last) => {
    if (last?.state === state && last.codec === codec) return last;
    const decoded = new Map<string, Decoded<Value> & { readonly entry: Entry<Value> }>();
    const entries = new Map<string, Entry<Value>>();
    let rejected: RpcError | undefined;
    let isSame = last?.state === state;
    for (const [key, raw] of state.entries) {
      const before = last?.decoded.get(key);
      let now = before?.entry.bytes === raw.bytes ? before : undefined;
      if (now === undefined || last?.codec !== codec) {
        const entry = withCodec(raw, codec as Codec<Value>);
        const { value, error } = decode(entry);
        // An inline codec is a new object in each render, so compare what it decodes.
        const isKept = isEqual([now?.value, now?.error], [value, error]);
        now = (isKept ? now : undefined) ?? { entry, value, error };
      }
      decoded.set(key, now);
      if (now.error === undefined) entries.set(key, now.entry);
      rejected ??= now.error;
      isSame &&= now === before;
    }
    const changed = { ...state, entries, error: state.error ?? rejected };
    return { state, codec, decoded, result: isSame && last ? last.result : changed };
  });
  return fromServer ?? result;
}

/** Gives an entry the component's codec. The shared watch has none. */
function withCodec<Value>(raw: Entry<unknown>, codec: Codec<Value>): Entry<Value> {
  return new Entry(keyValueOf(raw), new KeySpace(), codec);
}

interface Decoded<Value> {
  readonly value?: Value | undefined;
  readonly error?: RpcError | undefined;
}

function decode<Value>(entry: Entry<Value>): Decoded<Value> {
  try {
    return { value: entry.value };
  } catch (error) {
    return { error: error as RpcError };
  }
}
