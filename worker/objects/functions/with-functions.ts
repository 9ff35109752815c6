/**
 * `withFunctions`: a `PeerObject` that runs the app's code. Functions run inside the voter that gets
 * the call. Jobs run in the store's job runner (`job-runner-role.ts`), which the voters' alarms wake
 * (`job-alarm.ts`).
 */
import { ErrorLog, logFunctionFrames } from "../../../shared/functions/error-log.ts";
import { Functions, defineFunctions } from "../../../shared/sdk/client/functions/functions.ts";
import type { Definitions } from "../../../shared/sdk/client/functions/functions.ts";
import { parseStoreCluster } from "../../../shared/api/stores.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { addressOf } from "../../cluster/roster.ts";
import { FUNCTION_RUNS } from "../../host/isolate-budget.ts";
import { DIRECTORY_CLUSTER } from "../../settings/settings.ts";
import { beaconOf } from "../beacon.ts";
import { PeerObject } from "../peer-object.ts";
import type { ObjectApp, RoleParts, VoterApp } from "../role.ts";
import { type Declaration, declarationOf } from "./declaration.ts";
import { JobAlarm } from "./job-alarm.ts";
import { checkerOf, clusterOfRunner } from "./job-checks.ts";
import { JobRunnerRole } from "./job-runner-role.ts";
import { StoredErrors } from "./stored-errors.ts";

/**
 * Returns the class `PeerObject` with an app's functions, job handlers and schedules. They apply to
 * the default store and to every named one.
 *
 * @example
 * ```ts
 * export class PeerObject extends withFunctions(functions) {}
 * ```
 * @throws {RpcError} `invalidArgument` if a member of the declaration is no definition.
 */
export function withFunctions(declared: Functions | Definitions): typeof PeerObject {
  const functions = declared instanceof Functions ? declared : defineFunctions(declared);
  const declaration = declarationOf(functions);
  const app: ObjectApp = {
    roleOf(parts) {
      const cluster = clusterOfRunner(parts.name.value);
      return cluster === undefined ? undefined : new JobRunnerRole(parts, cluster, functions);
    },
    inVoter: (parts) => voterApp(parts, functions, declaration),
    isReadOnly: (name) => functions.isReadOnly(name),
  };
  return class extends PeerObject {
    static override readonly app = app;
  };
}

function voterApp(
  parts: RoleParts,
  functions: Functions,
  declared: Declaration,
): VoterApp | undefined {
  const { context, env, room, sleep, report } = parts;
  const cluster = addressOf(parts.name.value)?.cluster ?? "";
  // The directory of named stores holds none of the app's data.
  if (cluster === DIRECTORY_CLUSTER) return undefined;
  room.timers.guardWith(beaconOf(parts), env);
  const jobs = new JobAlarm({
    declared,
    storage: context.storage.kv,
    now: room.timers.wallClock,
    setAlarm: (time) => sleep.setJobAlarm(time),
    check: checkerOf(env, cluster, room.timers),
    report,
  });
  const storedErrors = new StoredErrors(context.storage.kv, report);
  const runner = functions.serve({
    scheduler: FUNCTION_RUNS,
    objectId: context.id.toString(),
    timers: room.timers,
    errors: new ErrorLog(storedErrors),
    storeName: parseStoreCluster(cluster)?.name,
    queues: new Map(),
    onError: (summary, error) => {
      const stack = error instanceof Error ? error.stack : undefined;
      report("warn", `${summary}: ${messageOf(error)}`, { stack });
      logFunctionFrames(summary, error);
    },
  });
  return {
    functions: runner,
    changed: (events) => jobs.changed(events),
    stateReplaced: () => {
      runner.stateReplaced();
      jobs.checkAll();
    },
    problems: () => jobs.problems(),
    stop: () => {
      storedErrors.stop();
      jobs.stop();
    },
    alarm: (store) => jobs.fired(store),
  };
}
