/**
 * The one way to wrap `Services`. An interceptor names only the methods that it changes, and
 * everything else is forwarded. A new method or field of `Services` is a type error until it is
 * listed here.
 *
 * The wrappers are composed once, so a call pays only for those of its own method.
 */
import type { Services } from "./services.ts";

type ServiceName = "kv" | "lease" | "watch" | "cluster" | "maintenance" | "auth" | "reports";
type Service<Name extends ServiceName> = Required<NonNullable<Services[Name]>>;
type Method = (...args: unknown[]) => unknown;

/**
 * A "read" or "write" returns a promise, and only a write may have had an effect when it fails. A
 * "stream" returns an async iterable, and "open" a handle. A "local" method or a "field" tells the
 * member's own state, and is no request.
 */
type Kind = "read" | "write" | "stream" | "open" | "local" | "field";

const KINDS = {
  kv: {
    range: "read",
    rangeStream: "stream",
    put: "write",
    deleteRange: "write",
    txn: "write",
    compact: "write",
  },
  lease: { grant: "write", revoke: "write", keepAlive: "read", timeToLive: "read", leases: "read" },
  watch: { open: "open" },
  cluster: {
    memberList: "read",
    memberAdd: "write",
    memberRemove: "write",
    memberUpdate: "write",
    memberPromote: "write",
    memberChange: "write",
    isLearner: "local",
    isJoining: "local",
    clientUrls: "local",
  },
  maintenance: {
    alarm: "write",
    status: "read",
    hashKv: "read",
    hash: "read",
    defragment: "read",
    snapshot: "stream",
    salvage: "stream",
    finalizeUpgrade: "write",
    purge: "write",
    downgrade: "read",
    moveLeader: "write",
  },
  auth: {
    isEnabled: "field",
    opens: "local",
    status: "read",
    authenticate: "read",
    addUser: "write",
    changePassword: "write",
    change: "write",
    user: "read",
    role: "read",
    users: "read",
    roles: "read",
  },
  reports: { activity: "read", space: "read" },
} as const satisfies { [Name in ServiceName]: Record<keyof Service<Name>, Kind> };

/** The names of a service's members that are not of the kind `Excluded`. */
type NamesWithout<Name extends ServiceName, Excluded extends Kind> = keyof Service<Name> &
  {
    [Key in keyof (typeof KINDS)[Name]]: (typeof KINDS)[Name][Key] extends Excluded ? never : Key;
  }[keyof (typeof KINDS)[Name]];

export type CallWrapper = <Args extends unknown[], Reply>(
  next: (...args: Args) => Promise<Reply>,
) => typeof next;

export type StreamWrapper = <Args extends unknown[], Part>(
  next: (...args: Args) => AsyncIterable<Part>,
) => typeof next;

/** Each wrapper gets the inner method, and returns the one that callers get. */
export type MethodWrappers<Name extends ServiceName> = {
  readonly [Key in NamesWithout<Name, "field">]?: (next: Service<Name>[Key]) => Service<Name>[Key];
};

/**
 * A link's writes are proposed in the order of their calls. So a write's wrapper calls `next`
 * synchronously, or reports its delay with `CallContext.delayedBy`.
 */
export type Interceptor = { readonly [Name in ServiceName]?: MethodWrappers<Name> } & {
  /** These apply to each method of their kind that has no wrapper of its own. */
  readonly every?: {
    readonly read?: CallWrapper;
    readonly write?: CallWrapper;
    readonly stream?: StreamWrapper;
  };
};

/** Returns the services behind the interceptors. The first one sees a call first. */
export function intercept(
  services: Services,
  interceptors: readonly Interceptor[],
): Required<Services> {
  return {
    get appliedIndex() {
      return services.appliedIndex;
    },
    kv: wrapService("kv", services.kv, interceptors),
    lease: wrapService("lease", services.lease, interceptors),
    watch: wrapService("watch", services.watch, interceptors),
    cluster: wrapService("cluster", services.cluster, interceptors),
    maintenance: wrapService("maintenance", services.maintenance, interceptors),
    auth: wrapService("auth", services.auth, interceptors),
    reports: services.reports && wrapService("reports", services.reports, interceptors),
    itemLimit: services.itemLimit,
    streams: services.streams,
    storage: services.storage,
    busy: services.busy,
    functions: services.functions,
    order: services.order,
    relay: services.relay,
  };
}

function wrapService<Inner extends object>(
  name: ServiceName,
  service: Inner,
  interceptors: readonly Interceptor[],
): Inner {
  type Wrappers = Readonly<Record<string, (next: Method) => Method>> | undefined;
  const inner = service as Readonly<Record<string, Method | undefined>>;
  const outer = {};
  for (const [key, kind] of Object.entries<Kind>(KINDS[name])) {
    if (kind === "field") {
      Object.defineProperty(outer, key, { get: () => inner[key], enumerable: true });
      continue;
    }
    let method = inner[key]?.bind(service);
    if (method === undefined) continue;
    for (const interceptor of interceptors.toReversed()) {
      const wrap =
        (interceptor[name] as Wrappers)?.[key] ?? (interceptor.every as Wrappers)?.[kind];
      if (wrap !== undefined) method = wrap(method);
    }
    Object.assign(outer, { [key]: method });
  }
  return outer as Inner;
}

/** Returns `refuse` under the name of each request of a service. */
export function refusedRequests<Name extends ServiceName>(
  name: Name,
  refuse: () => never,
): Record<NamesWithout<Name, "local" | "field">, () => never> {
  const entries = Object.entries<Kind>(KINDS[name])
    .filter(([, kind]) => kind !== "local" && kind !== "field")
    .map(([key]) => [key, refuse]);
  return Object.fromEntries(entries) as ReturnType<typeof refusedRequests<Name>>;
}
