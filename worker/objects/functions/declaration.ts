/** What an app declares about its queues, in a form that tells its releases apart. */
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { Functions } from "../../../shared/sdk/client/functions/functions.ts";
import { UPKEEP_QUEUE } from "../../../shared/sdk/client/functions/index-upkeep.ts";
import { holds, type Premise } from "../../../shared/sdk/client/jobs/schedule-plan.ts";

export interface Declaration {
  readonly queues: ReadonlySet<string>;
  /** It changes when a queue is declared or removed, or a schedule or a collection gets other code. */
  readonly fingerprint: string;
  /** For each queue whose jobs the runner plans: the fingerprint of its schedule's or its collections' code. */
  readonly planners: ReadonlyMap<string, string>;
  /** Whether a schedule's times confirm what its plan rests on. It never throws. */
  confirms(name: string, premise: Premise): boolean;
  /** See `IndexUpkeep.placeToReview`. */
  placeToReview(key: string, value: Bytes): string | undefined;
}

export function declarationOf({ queues, upkeep }: Functions): Declaration {
  const planners = new Map<string, string>();
  for (const [name, definition] of queues) {
    if (definition.kind !== "schedule") continue;
    planners.set(name, `${name} ${definition.times.nextRun.toString()}`);
  }
  if (upkeep.collections.size > 0) planners.set(UPKEEP_QUEUE, upkeep.fingerprint);
  const parts = Array.from(queues.keys(), (name) => planners.get(name) ?? name);
  return {
    queues: new Set(queues.keys()),
    planners,
    fingerprint: parts.sort().join(),
    placeToReview: (key, value) => upkeep.placeToReview(key, value),
    confirms(name, premise) {
      const definition = queues.get(name);
      try {
        return definition?.kind === "schedule" && holds(premise, definition.times);
      } catch {
        // The schedule's check reports the app's error. It must not keep the voter from starting.
        return false;
      }
    },
  };
}
