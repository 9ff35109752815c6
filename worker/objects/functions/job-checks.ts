/** The one call from a voter to its store's job runner: "check these queues, and run what is due". */
import type { Review } from "../../../shared/sdk/client/functions/index-upkeep.ts";
import type { Premise } from "../../../shared/sdk/client/jobs/schedule-plan.ts";
import { objectUrl } from "../../cluster/object-url.ts";
import { stubNamed } from "../../cluster/stubs.ts";
import type { ObjectTimers } from "../../host/object-timers.ts";
import { settingsOf } from "../../settings/settings.ts";
import type { EdgeEnv } from "../../upstream/bindings.ts";

export interface CheckRequest {
  readonly queues: readonly string[];
  /** The voter's time in milliseconds since 1970. It decides which jobs are due. */
  readonly now: number;
  /** The catalogs that the runner reviews before it reports the queue of the indexes as idle. */
  readonly review?: Review | undefined;
}

export interface QueueState {
  /**
   * "idle": no job is due or running. "working": a worker is running them. "waiting": none was, so
   * one has been started, unless the runner has no handler for the queue.
   */
  readonly state: "idle" | "working" | "waiting";
  /** When the first delayed job falls due; absent if there is none. */
  readonly nextAt?: number | undefined;
  /** The key of the first job that is due or held. If it still waits at the next check, the queue is stalled. */
  readonly head?: string | undefined;
  /** Why the check has failed. */
  readonly failure?: string | undefined;
  /** Why the queue's last worker has failed, if the runner remembers it. */
  readonly workerFailure?: string | undefined;
  /** What a schedule's plan rests on. */
  readonly premise?: Premise | undefined;
  /** The queue's entry in the runner's `Declaration.planners`. */
  readonly planner?: string | undefined;
}

/** Resolves to the state of each queue, in order. It waits at most half a second for jobs. */
export type Check = (request: CheckRequest) => Promise<readonly QueueState[]>;

/** A check reads from the store, which may have to elect a leader first. */
export const CHECK_MILLISECONDS = 12_000;

/** Returns the cluster whose job runner has this object name, or undefined for any other object. */
export function clusterOfRunner(objectName: string): string | undefined {
  return /^([\w.~-]+)\/jobs$/.exec(objectName)?.[1];
}

/** The call leaves in the turn in which it is made, so an alarm's call starts a new chain of calls. */
export function checkerOf(env: EdgeEnv, cluster: string, timers: ObjectTimers): Check {
  return async (request) => {
    if (env.PEER === undefined) throw new TypeError("the binding PEER is missing");
    const { jurisdiction } = settingsOf(env, cluster);
    const runner = stubNamed(env.PEER, `${cluster}/jobs`, { jurisdiction });
    const late = new AbortController();
    const cancel = timers.after(CHECK_MILLISECONDS, () => late.abort(new Error("it timed out")));
    try {
      const init = { method: "POST", body: JSON.stringify(request), signal: late.signal };
      const response = await runner.fetch(objectUrl("/jobs"), init);
      if (!response.ok) throw new Error(await response.text());
      const states: unknown = await response.json();
      return states as QueueState[];
    } finally {
      cancel();
      timers.inputArrived();
    }
  };
}
