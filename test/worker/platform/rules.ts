/**
 * The switches of the strict platform, and what it reports. Tests on Node and the wrapper in
 * workerd share this file. `worker/assumptions.md` has the source of each rule.
 *
 * A pattern is a regular expression for object names, such as `^quorate/1$`. A limit of `null` is off.
 */

/** The memory of an isolate. */
export const ISOLATE_BYTES = 128 * 1024 * 1024;

/** What no test may do without a reason. `invariants.ts` defines each. */
export type Invariant = "clock" | "memory" | "messageSize" | "idleTimer" | "writeback";
export type Violate = (invariant: Invariant, text: string) => void;
/** The first violation of each invariant. */
export type Violations = Partial<Record<Invariant, string>>;

export interface Rules {
  /** The clock of each object and request is frozen within an event, and never passes its first pending timer. */
  readonly isClockClamped: boolean;
  /** Whether SQLite's clock equals `Date.now()`. An isolate probes that once, so set it at the start. */
  readonly isSqlClockHeld: boolean;
  /** The least time before an object's next timer fires, as on a slow machine. */
  readonly timerMilliseconds: number;
  /**
   * Bytes that an object may hold: the arguments of its calls in flight, plus what the current event
   * has read from SQLite. Beyond that it is reset.
   */
  readonly heldBytesMax: number | null;
  /** A statement that grows the database beyond this size throws `SQLITE_FULL`. */
  readonly storageBytesMax: number | null;
  /** Each stored byte counts as this many, also in `databaseSize`. It makes gigabytes cheap to test. */
  readonly storageScale: number;
  /** Whether `SQLITE_FULL` rolls back the whole transaction, which resets the object. SQLite does either. */
  readonly isResetWhenFull: boolean;
  /** Once the bill has this many written rows, every statement that may write throws. */
  readonly dailyRowsMax: number | null;
  /** Once the bill has this many calls, every call of an object fails. */
  readonly dailyCallsMax: number | null;
  /** With this many calls in flight to one object, the next fails with `.overloaded`. */
  readonly queuedCallsMax: number | null;
  /** Invocations in a chain of calls, by the worse of the two readings in `Depth`. The Worker is the first. */
  readonly depthMax: number | null;
  /** Calls that one request or object may have in flight. Further calls wait. */
  readonly connectionsMax: number | null;
  /** Calls of objects and of `fetch` by one request, or by an object between two incoming events. */
  readonly subrequestsMax: number | null;
  /** Time that an object may spend in timers between two incoming events. Beyond that it is reset. */
  readonly cpuMillisecondsMax: number | null;
  /**
   * With a seed, about every other request of the Worker is stopped at a random point, as at its CPU
   * limit: its microtasks are dropped, no `finally` runs, and the isolate goes on serving.
   */
  readonly stopSeed: number | null;
  /**
   * How long a pending timer keeps an object without events or open sockets in memory. Each new timer
   * extends that, so a repeating one keeps the object for good.
   */
  readonly evictionMilliseconds: number | null;
  /** How long an idle object may wait for timers (`idleTimer`). A test can only lower it. */
  readonly idleMillisecondsMax: number;
  readonly alarmDelayMilliseconds: number;
  /** Whether each alarm is delivered twice. */
  readonly areAlarmsRepeated: boolean;
  /** How long a flush takes (`slow-disk.ts`). It holds back its object's results, calls and socket messages. */
  readonly outputGateMilliseconds: number;
  /** The same for single objects, by their names. */
  readonly outputGateMillisecondsOf: Readonly<Record<string, number>>;
  /** All storage hangs: no flush of a new write ends before this time, in milliseconds since 1970. */
  readonly storageHangsUntil: number;
  /** The latency of a call from one object to another, each way. */
  readonly latencyMilliseconds: number;
  /** Objects that match this pattern start without `id.name`. */
  readonly nameless: string | null;
  /** Whether each request gets new bindings, and so an edge without caches, as in a new isolate. */
  readonly isEveryEdgeNew: boolean;
  /** Whether every object starts with empty storage. Cloudflare never does that: it is for controls. */
  readonly isForgetful: boolean;
  /** Objects that match the pattern start with these variables, as after a deploy that hasn't reached them. */
  readonly oldVariables: {
    readonly objects: string;
    readonly variables: Readonly<Record<string, string>>;
  } | null;
  /** `host:port` of the proxy that reaches origins with TLS, over HTTP/2 (`test/edge/origin-proxy.ts`). */
  readonly originProxy: string | null;
  readonly faults: readonly Fault[];
}

/** A fault of calls. A stub whose call has failed this way stays broken. */
export interface Fault {
  /**
   * - `overloaded`: the call doesn't arrive, and fails with `.overloaded`.
   * - `disconnected`: it doesn't arrive, and fails with `.retryable`.
   * - `lostResponse`: it is served, and then fails with `.retryable`.
   * - `hang`: it neither arrives nor ever settles.
   */
  readonly kind: "overloaded" | "disconnected" | "lostResponse" | "hang";
  /** A pattern for the object that is called. The default is every object. */
  readonly objects?: string;
  /** A pattern for the method. The default is every method. */
  readonly methods?: string;
  /** How many calls it hits. The default is all. */
  readonly count?: number;
}

/** The paid plan, with half of its call depth as a margin. Every serverless suite runs under these rules. */
export const DEFAULT_RULES: Rules = {
  isClockClamped: true,
  isSqlClockHeld: true,
  timerMilliseconds: 0,
  heldBytesMax: ISOLATE_BYTES,
  storageBytesMax: 10e9,
  storageScale: 1,
  isResetWhenFull: true,
  dailyRowsMax: null,
  dailyCallsMax: null,
  queuedCallsMax: null,
  depthMax: 8,
  connectionsMax: 6,
  subrequestsMax: 10_000,
  cpuMillisecondsMax: 30_000,
  stopSeed: null,
  evictionMilliseconds: 15 * 60_000,
  idleMillisecondsMax: 30_000,
  alarmDelayMilliseconds: 0,
  areAlarmsRepeated: false,
  outputGateMilliseconds: 0,
  outputGateMillisecondsOf: {},
  storageHangsUntil: 0,
  latencyMilliseconds: 0,
  nameless: null,
  isEveryEdgeNew: false,
  isForgetful: false,
  oldVariables: null,
  originProxy: null,
  faults: [],
};

export const FREE_PLAN: Partial<Rules> = {
  storageBytesMax: 1e9,
  dailyRowsMax: 100_000,
  dailyCallsMax: 100_000,
  subrequestsMax: 1000,
};

/** The depth of a call, by both readings of what Cloudflare counts. */
export interface Depth {
  /** A call is one deeper than the event in which its stub was made. */
  readonly byStub: number;
  /** A call is one deeper than its object's newest incoming event, as in workerd's source. */
  readonly byEvent: number;
}

/** What Cloudflare bills for objects and R2. */
export interface Bill {
  /** RPC, `fetch`, alarms, and messages on hibernating sockets. */
  calls: number;
  /** The time for which objects had a call in flight or a timer, summed over objects. */
  awakeMilliseconds: number;
  rowsRead: number;
  /** By SQL, `storage.kv` and alarms. */
  rowsWritten: number;
  /** Puts and lists. */
  r2ClassA: number;
  /** Gets and heads. */
  r2ClassB: number;
}

/** The highest values that one request or object has reached, whether or not a rule limits them. */
export interface Peaks {
  heldBytes: number;
  /** Bytes that an object read from SQLite while one call was in flight. */
  callReadBytes: number;
  depthByStub: number;
  depthByEvent: number;
  connections: number;
  subrequests: number;
}

export interface Report {
  readonly bill: Bill;
  readonly peaks: Peaks;
  /** How often an object's constructor has run. */
  starts: number;
  /** Calls that were made on stubs, failed ones too, by `<object name> <method>`. */
  readonly attempts: Record<string, number>;
  /** How often each rule has failed a call or a statement, or has reset an object. */
  readonly enforced: Partial<Record<keyof Rules, number>>;
}

/** The error of a request that `stopSeed` has stopped. */
export const STOPPED = "stopped by the strict platform";

/** The Worker's variable that holds the first rules, as JSON. */
export const RULES_VARIABLE = "STRICT_PLATFORM";
/** `GET` returns the report, `DELETE` also clears it, and `PATCH` changes rules. None calls an object. */
export const PLATFORM_PATH = "/_platform";
/** A request returns the `Violations` since the last one. */
export const VIOLATIONS_PATH = "/_platform/violations";
/**
 * A request for `<path>/<binding>/<name>` stills that object: it loses its timers and its sockets that
 * can't hibernate, and gets no new ones. workerd evicts only an object with nothing pending.
 */
export const STILL_PATH = "/_platform/still";
