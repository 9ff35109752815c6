/** The edge as a host of live functions (`shared/functions/live`). */
import { assert } from "../../shared/base/assert.ts";
import { LiveSession } from "../../shared/functions/live/live-session.ts";
import type { LiveHost } from "../../shared/functions/live/live-session.ts";
import { SharedCalls } from "../../shared/functions/live/shared-calls.ts";
import { RUNTIME_TIMERS } from "../../shared/functions/timers.ts";
import { closedError } from "../../shared/transport/caller.ts";
import type { WatchHandle, WatchListener } from "../../shared/transport/caller.ts";
import type { LinkCaller } from "../../shared/transport/link-caller.ts";
import type { WatchLink } from "../../shared/transport/unary-caller.ts";
import type { LinkRequestOf, WatchCreate } from "../../shared/wire/link.ts";
import type { Gate } from "../auth/gate.ts";
import { FUNCTION_RUNS } from "../host/isolate-budget.ts";
import type { EdgeConfig } from "./edge-config.ts";
import type { EdgeFunctions } from "./edge-functions.ts";
import { MemberCaller } from "./members/member-caller.ts";
import type { VoterRing } from "./voters/voter-ring.ts";

/** A ring of voters stands for one store, and for the edge's credentials there. */
const SHARED_CALLS = new WeakMap<VoterRing, SharedCalls>();

/** Returns undefined in front of Node members, where the edge runs the functions itself. */
export function sharedCallsOf({ voters }: EdgeConfig): SharedCalls | undefined {
  if (voters === undefined) return undefined;
  const calls = SHARED_CALLS.get(voters) ?? new SharedCalls(FUNCTION_RUNS.sharedRuns);
  SHARED_CALLS.set(voters, calls);
  return calls;
}

/** The gate authorizes and counts each of the caller's live functions. */
export function hostBehind(gate: Gate, functions: EdgeFunctions | undefined): LiveHost {
  return {
    timers: RUNTIME_TIMERS,
    functions: functions?.service,
    admit: (call) => gate.admitLiveFunction(call),
    release: () => gate.releaseLiveFunction(),
    chargeReruns: (count) => gate.meter.reruns(count),
  };
}

/** The Worker's own code is no caller, and has no limits. */
export function ownHost(functions: EdgeFunctions | undefined): LiveHost {
  return {
    timers: RUNTIME_TIMERS,
    functions: functions?.service,
    admit: (call) => call,
    release: () => undefined,
  };
}

/** A live function with a socket of its own, for `openStore` and for server-sent events. */
export class LiveSocket implements WatchLink {
  closed = false;
  readonly #config: EdgeConfig;
  readonly #link: LinkCaller;
  readonly #session: LiveSession;

  constructor(config: EdgeConfig, host: LiveHost) {
    this.#config = config;
    this.#link = new MemberCaller(config).openLink();
    this.#session = new LiveSession(this.#link, { ...host, sharedCalls: sharedCallsOf(config) });
  }

  watch({ call }: WatchCreate, listener: WatchListener): Promise<WatchHandle> {
    assert(call !== undefined, "the watch is that of a live function");
    return this.subscribe(call, listener);
  }

  async subscribe(call: LinkRequestOf<"run">, listener: WatchListener): Promise<WatchHandle> {
    // The stand-in for a missing store runs no functions.
    await this.#config.store?.ensureCreated();
    if (this.closed) throw closedError();
    return this.#session.subscribe(call, listener);
  }

  close(): void {
    this.closed = true;
    this.#session.end(closedError());
    this.#link.close();
  }
}
