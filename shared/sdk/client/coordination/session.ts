/**
 * Sessions, as in etcd's concurrency package: one lease that the locks, elections and registrations
 * of a process share. When the lease is lost, so are they.
 */
import type { RpcError } from "../../../api/errors.ts";
import { checkOptions } from "../../../api/arguments.ts";
import { pause } from "../../../base/time/timers.ts";
import { pickCallOptions } from "../../../transport/caller.ts";
import type { CallOptions } from "../../../transport/caller.ts";
import type { Lease, LeaseOptions } from "../store/lease.ts";
import { ownRequest } from "../store/own-request.ts";
import type { Store } from "../store/store.ts";
import { text } from "../data/values.ts";
import type { Codec } from "../data/values.ts";
import { onPage, revokeOnExit } from "./page-exit.ts";
import { atScopeEnd } from "../../../transport/signals.ts";
import type { WaitOptions } from "../../../transport/signals.ts";
import { BACKOFF_MILLISECONDS_MAX } from "../../../transport/call-tuning.ts";
import { Opaque } from "../data/opaque.ts";

/** A store with any codec. Recipes that take one choose their own codec. */
export interface AnyStore {
  as<Value>(codec: Codec<Value>): Store<Value>;
}

/** Options of `openSession`, `stayPresent` and `register`. */
export interface SessionOptions extends CallOptions {
  /**
   * The lease's TTL in seconds: how long the cluster waits for an unresponsive holder. 10 by
   * default.
   */
  readonly ttl?: number | undefined;
  /** Cancels the opening. It has no effect on a session that is open. */
  readonly signal?: AbortSignal | undefined;
  /**
   * The function that grants the lease. Pass `idleLease` for a long lease that costs nothing while
   * idle.
   */
  readonly lease?: ((store: AnyStore, options: LeaseOptions) => Promise<Lease>) | undefined;
}

/** Options of locks, elections and barriers: a session to use, or how to open one. */
export interface HoldOptions extends WaitOptions {
  /** A shared session. Without it, each acquisition opens its own and closes it on release. */
  readonly session?: Session | undefined;
  /** The TTL in seconds of a session that is opened for one acquisition; 10 by default. */
  readonly ttl?: number | undefined;
}

const TTL_SECONDS = 10;

/** A lease that several locks and elections can share. `openSession` creates one. */
export class Session extends Opaque implements AsyncDisposable {
  /** The session's lease. */
  readonly lease: Lease;

  constructor(lease: Lease) {
    super();
    this.lease = lease;
  }

  /** The lease ID in hexadecimal, as etcd's concurrency package writes it into keys. */
  get name(): string {
    return this.lease.id.toString(16);
  }

  /** Aborts before the cluster can have expired the session. */
  get signal(): AbortSignal {
    return this.lease.signal;
  }

  /** Resolves with the reason when the session is lost or closed. */
  get lost(): Promise<RpcError> {
    return this.lease.lost;
  }

  /** Revokes the lease, which releases everything that is attached to it. */
  close(): Promise<void> {
    return this.lease.revoke();
  }

  /** Closes the session. In an outage it does not throw, and the lease expires. */
  [Symbol.asyncDispose](): Promise<void> {
    return atScopeEnd(this.close());
  }
}

/**
 * Opens a session.
 *
 * @example
 * ```ts
 * await using session = await openSession(store, { ttl: 30 });
 * await new Mutex(store, "report", { session }).run(writeReport);
 * ```
 */
export async function openSession(store: AnyStore, options: SessionOptions = {}): Promise<Session> {
  checkOptions(options, ["ttl", "lease"]);
  const { ttl = TTL_SECONDS, lease } = options;
  const asked = { ...pickCallOptions(options), ttl };
  return new Session(await (lease?.(store, asked) ?? store.as(text).lease(asked)));
}

/** Keys that exist as long as their owner lives, across any number of sessions. */
export interface Presence extends AsyncDisposable {
  /** Closes the current session, which deletes the keys. */
  end(): Promise<void>;
}

/**
 * Runs `offer` with a session, and again with a new one whenever that is lost, as after an outage
 * or a laptop's sleep. `offer` should attach its keys to the session's lease. It stops when the
 * client is closed.
 *
 * A web page that is closed or reloaded ends its session at once. If the browser restores the page,
 * it opens a new one.
 *
 * @example
 * ```ts
 * await using me = await stayPresent(store, ({ lease }) => store.put("online/ada", "", { lease }));
 * ```
 * @throws {RpcError} If the first session cannot be opened. An error of the first `offer` is passed
 *   on too.
 */
export async function stayPresent(
  anyStore: AnyStore,
  offer: (session: Session) => Promise<unknown>,
  options: SessionOptions = {},
): Promise<Presence> {
  const store = anyStore.as(text);
  const { closings } = store;
  const request = ownRequest("a presence");
  const stopped = new AbortController();
  let isEnded = false;
  const isOver = (): boolean => isEnded || store.closings !== closings;
  /** The latest session, from before its `offer`. */
  let latest: Session | undefined;
  let isHidden = false;
  const listeners = [
    onPage("pagehide", () => {
      isHidden = true;
      if (latest !== undefined && !isOver()) revokeOnExit(store.scope.core.dialer, latest.lease);
    }),
    onPage("pageshow", () => (isHidden = false)),
  ];
  const stopListening = (): void => listeners.forEach((off) => off());
  const begin = async (signal: AbortSignal | undefined): Promise<Session> => {
    const session = await openSession(store, { ...options, signal });
    latest = session;
    try {
      await offer(session);
      return session;
    } catch (error) {
      void session.close().catch(() => undefined);
      throw error;
    }
  };
  let session = await begin(options.signal).catch((error: unknown) => {
    stopListening();
    throw error;
  });
  const staying = (async (): Promise<void> => {
    let wake = (): void => undefined;
    stopped.signal.addEventListener("abort", () => wake(), { once: true });
    for (;;) {
      // A pending promise keeps the result of every race that it was in, so each wait has its own.
      const end = new Promise<void>((resolve) => (wake = resolve));
      if (!stopped.signal.aborted) await Promise.race([session.lost, end]);
      if (isOver()) return stopListening();
      // A page that is leaving must not join again. Its timers stop until it is restored.
      const next = isHidden ? undefined : await begin(stopped.signal).catch(() => undefined);
      if (next === undefined) await pause(BACKOFF_MILLISECONDS_MAX, stopped.signal);
      else session = next;
    }
  })();
  const end = async (): Promise<void> => {
    isEnded = true;
    // The loop of another Worker request may have died with it.
    if (request.isHere()) {
      stopped.abort();
      await staying;
    }
    await session.close();
  };
  return { end, [Symbol.asyncDispose]: () => atScopeEnd(end()) };
}
