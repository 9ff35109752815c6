/**
 * `quorate/openfeature`: a provider for OpenFeature's server SDK. A flag is a key whose value is
 * JSON. All flags are held in memory, and the last known values stay during an outage. A watch keeps
 * them current. In a Worker, where a watch dies with its request, bounded reads do (`openfeature-reads.ts`).
 *
 * A Durable Object can keep a watch, but workerd doesn't say whether code runs in one. So there the watch
 * starts from a timer, which an ordinary request doesn't live to see, and serves only its own request.
 * A watch keeps the object from hibernating, so it starts only if the app handles changes.
 */
import { deferred } from "../../base/deferred.ts";
import type { Deferred } from "../../base/deferred.ts";
import { isWorkerd } from "../../base/is-workerd.ts";
import { messageOf } from "../../base/message-of.ts";
import { checkOptions, refuse } from "../../api/arguments.ts";
import { pause } from "../../base/time/timers.ts";
import { closedError } from "../../transport/caller.ts";
import { LiveRange, text } from "../client/index.ts";
import type { CallOptions, Entry, Store } from "../client/index.ts";
import { markRequest } from "../../transport/platform.ts";
import { hasChangeHandler } from "./openfeature-audience.ts";
import { ProviderEvents } from "./openfeature-events.ts";
import { FlagReads } from "./openfeature-reads.ts";
import type { Flags, FlagsRead } from "./openfeature-reads.ts";

/** The delay before flags that were denied are read again. */
const RETRY_MILLISECONDS = 2000;
/** The default age of the flags in a Worker. */
const MAX_AGE_MILLISECONDS = 5000;
/** In workerd, the time for which a request must last before it watches the flags. */
const WATCH_DELAY_MILLISECONDS = 1000;

type Status = "PROVIDER_READY" | "PROVIDER_STALE" | "PROVIDER_ERROR";
type Kind = "boolean" | "string" | "number" | "object";

/** The result of an evaluation. With an `errorCode`, the value is the caller's default. */
export interface FlagResolution<Value> {
  readonly value: Value;
  readonly reason: "STATIC" | "ERROR";
  /** Present if this is the last known value, because the flags can't be read now. */
  readonly flagMetadata?: { readonly stale: true };
  /** An `ErrorCode`. OpenFeature declares it as an enum, to which no string is assignable. */
  // oxlint-disable-next-line typescript/no-explicit-any -- the enum is in a package that may be missing
  readonly errorCode?: any;
  readonly errorMessage?: string;
}

type ErrorCode = "PROVIDER_NOT_READY" | "FLAG_NOT_FOUND" | "PARSE_ERROR" | "TYPE_MISMATCH";

/** The provider's watch, from `initialize` to `onClose`. */
interface Run {
  readonly stop: AbortController;
  /** It settles with the first read. */
  readonly first: Deferred<void>;
  /** Whether the current Worker request is the one that has the watch. */
  readonly isHere: () => boolean;
  /** In workerd, the read that precedes the watch, while it is in flight. */
  opening?: Promise<FlagsRead> | undefined;
  /** In workerd, the request has lasted long enough for a watch, but nobody handles changes yet. */
  awaitsHandler?: boolean;
  /** Undefined until the watch has read the flags. */
  flags?: Flags;
}

/** Options of `QuorateProvider`. */
export interface QuorateProviderOptions extends Pick<
  CallOptions,
  "timeoutMilliseconds" | "traceparent"
> {
  /** The prefix of the flags' keys; "flags/" by default. */
  readonly prefix?: string | undefined;
  /**
   * Reads the flags when they are this old, and keeps no watch. Set it wherever the process is frozen
   * between requests. A Worker's requests use 5000 by default.
   */
  readonly maxAgeMilliseconds?: number | undefined;
}

/**
 * Serves feature flags from the store.
 *
 * @example
 * ```ts
 * await OpenFeature.setProviderAndWait(new QuorateProvider(store));
 * await store.put("flags/new-checkout", "true"); // every server sees it at once
 * await OpenFeature.getClient().getBooleanValue("new-checkout", false);
 * ```
 */
export class QuorateProvider {
  readonly metadata = { name: "quorate" } as const;
  readonly runsOn = "server";
  /** Emits CONFIGURATION_CHANGED, STALE during an outage, ERROR if denied, and READY on recovery. */
  readonly events = new ProviderEvents();
  readonly #store: Store<string>;
  /** Undefined if only a watch follows the flags. */
  readonly #reads: FlagReads | undefined;
  readonly #mayWatch: boolean;
  /** Undefined before the first read. */
  #flags: Flags | undefined;
  #status: Status | undefined;
  #run: Run | undefined;

  constructor(store: Store<string>, options: QuorateProviderOptions = {}) {
    checkOptions(options, ["prefix", "maxAgeMilliseconds"]);
    const maxAge = options.maxAgeMilliseconds ?? (isWorkerd() ? MAX_AGE_MILLISECONDS : undefined);
    if (maxAge !== undefined && !(Number.isSafeInteger(maxAge) && maxAge > 0)) {
      refuse("maxAgeMilliseconds", "a positive integer", maxAge);
    }
    this.#store = store
      .as(text)
      .withDefaults(options)
      .namespace(options.prefix ?? "flags/");
    this.#mayWatch = options.maxAgeMilliseconds === undefined;
    this.#reads = maxAge === undefined ? undefined : new FlagReads(this.#store, maxAge);
  }

  /**
   * Resolves once the flags are read. If it rejects, the provider keeps trying until it is closed.
   * With `maxAgeMilliseconds` it resolves at once, and the first evaluation reads.
   */
  initialize(): Promise<void> {
    // A Worker may do no I/O while it loads. And the SDK's provider is global: while it initializes
    // one, the evaluations of all other requests fail.
    if (this.#reads !== undefined) {
      this.#status ??= "PROVIDER_READY";
      if (this.#mayWatch && this.#run === undefined) void this.#followIfRequestLasts(this.#reads);
      return Promise.resolve();
    }
    if (this.#run === undefined) {
      this.#run = newRun();
      void this.#follow(this.#run);
    }
    return this.#flags === undefined ? this.#run.first.promise : Promise.resolve();
  }

  /** Stops following the flags. The store stays open. */
  onClose(): Promise<void> {
    this.#store.connection.listeners.delete(this.#onConnection);
    // Another Worker request's watch ends with that request.
    if (this.#run?.isHere()) {
      this.#run.stop.abort();
      this.#run.first.reject(new Error("the provider was closed"));
    }
    this.#run = undefined;
    this.#flags = undefined;
    this.#status = undefined;
    return Promise.resolve();
  }

  async #followIfRequestLasts(reads: FlagReads): Promise<void> {
    let run: Run;
    try {
      run = newRun();
    } catch {
      // The Worker's module is loading, which is in no request.
      return;
    }
    this.#run = run;
    // The watch reports what has changed since this read. The request's evaluations wait for the same read.
    run.opening = this.#read(reads);
    run.first.resolve();
    await run.opening;
    run.opening = undefined;
    await pause(WATCH_DELAY_MILLISECONDS, run.stop.signal);
    this.#followIfHandled(run);
  }

  #followIfHandled(run: Run): void {
    if (this.#run !== run || this.#store.scope.client.closed) return;
    run.awaitsHandler = !hasChangeHandler(this);
    if (!run.awaitsHandler) void this.#follow(run);
  }

  async #follow(run: Run): Promise<void> {
    const { signal } = run.stop;
    this.#store.connection.listeners.add(this.#onConnection);
    const fail = (error: unknown): void => {
      // In workerd a client may be unable to watch. Its evaluations then go on reading, and report any fault.
      if (this.#run !== run || (this.#reads !== undefined && run.flags === undefined)) return;
      run.first.reject(error);
      this.#become("PROVIDER_ERROR", messageOf(error));
    };
    while (this.#run === run) {
      const live = new LiveRange(this.#store, { all: true }, { signal });
      live.ready.catch(fail);
      try {
        for await (const flags of live) {
          if (this.#run !== run) break;
          run.flags = flags;
          run.first.resolve();
          this.#update(flags);
        }
      } catch (error) {
        fail(error);
      }
      if (this.#store.scope.client.closed) return fail(closedError());
      await pause(RETRY_MILLISECONDS, signal);
    }
  }

  #update(flags: Flags): void {
    const before = this.#flags;
    this.#flags = flags;
    this.#become("PROVIDER_READY");
    if (before === undefined || before === flags) return;
    const flagsChanged = [...new Set([...before.keys(), ...flags.keys()])].filter(
      (flag) => before.get(flag)?.value !== flags.get(flag)?.value,
    );
    if (flagsChanged.length > 0)
      this.events.emit("PROVIDER_CONFIGURATION_CHANGED", { flagsChanged });
  }

  readonly #onConnection = (): void => {
    const { state } = this.#store.connection;
    if (state === "disconnected" && this.#status === "PROVIDER_READY") {
      this.#become("PROVIDER_STALE", "no member is reachable");
    } else if (state === "connected" && this.#status === "PROVIDER_STALE") {
      this.#become("PROVIDER_READY");
    }
  };

  /** Emits a change of status. The SDK itself emits the first one, from the result of `initialize`. */
  #become(status: Status, message?: string): void {
    const before = this.#status;
    this.#status = status;
    if (before === undefined || before === status) return;
    this.events.emit(status, message === undefined ? {} : { message });
  }

  resolveBooleanEvaluation(flag: string, fallback: boolean): Promise<FlagResolution<boolean>> {
    return this.#resolve(flag, fallback, "boolean");
  }

  resolveStringEvaluation(flag: string, fallback: string): Promise<FlagResolution<string>> {
    return this.#resolve(flag, fallback, "string");
  }

  resolveNumberEvaluation(flag: string, fallback: number): Promise<FlagResolution<number>> {
    return this.#resolve(flag, fallback, "number");
  }

  resolveObjectEvaluation<Value>(flag: string, fallback: Value): Promise<FlagResolution<Value>> {
    return this.#resolve(flag, fallback, "object");
  }

  async #resolve<Value>(flag: string, fallback: Value, kind: Kind): Promise<FlagResolution<Value>> {
    const { flags, fault } = await this.#current();
    if (flags === undefined) {
      const why = fault ?? "the flags were not read yet, or the provider is closed";
      return refused(fallback, "PROVIDER_NOT_READY", why);
    }
    const entry = flags.get(flag);
    const resolution =
      entry === undefined
        ? refused(fallback, "FLAG_NOT_FOUND", `there is no flag ${flag}`)
        : valueOf(entry, fallback, kind);
    return fault === undefined ? resolution : { ...resolution, flagMetadata: { stale: true } };
  }

  #current(): FlagsRead | Promise<FlagsRead> {
    const run = this.#run?.isHere() ? this.#run : undefined;
    if (run?.awaitsHandler) this.#followIfHandled(run);
    const flags = run?.flags;
    if (flags === undefined && this.#reads !== undefined)
      return run?.opening ?? this.#read(this.#reads);
    const isBehind = flags !== undefined && this.#status !== "PROVIDER_READY";
    return { flags, fault: isBehind ? "the watch has lost the store" : undefined };
  }

  async #read(reads: FlagReads): Promise<FlagsRead> {
    const read = await reads.current();
    const { flags, fault, isOutage } = read;
    if (flags !== undefined && fault === undefined) this.#update(flags);
    else this.#become(flags && isOutage ? "PROVIDER_STALE" : "PROVIDER_ERROR", fault);
    return read;
  }
}

function newRun(): Run {
  return { isHere: markRequest(), stop: new AbortController(), first: deferred() };
}

function valueOf<Value>(
  { key, value: stored }: Entry<string>,
  fallback: Value,
  kind: Kind,
): FlagResolution<Value> {
  try {
    const value = JSON.parse(stored) as Value;
    // A caller whose default is an object would read properties of null.
    const isWrongNull = value === null && fallback !== null;
    if (typeof value === kind && !isWrongNull) return { value, reason: "STATIC" };
    return refused(fallback, "TYPE_MISMATCH", `the flag ${key} is not of type ${kind}: ${stored}`);
  } catch {
    return refused(fallback, "PARSE_ERROR", `the flag ${key} is not valid JSON: ${stored}`);
  }
}

function refused<Value>(
  value: Value,
  errorCode: ErrorCode,
  errorMessage: string,
): FlagResolution<Value> {
  return { value, reason: "ERROR", errorCode, errorMessage };
}
