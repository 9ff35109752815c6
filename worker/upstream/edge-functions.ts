/**
 * Runs an app's functions at the edge, in front of Node members, which run no app code. A call takes
 * a trip to the members for each round of its reads, and one for its commit. An instance serves one
 * request or socket.
 */
import { errorJson } from "../../shared/base/log-json.ts";
import type { FunctionService } from "../../shared/peer/services.ts";
import { refuse } from "../../shared/api/arguments.ts";
import { ErrorLog, logFunctionFrames } from "../../shared/functions/error-log.ts";
import { ShareScope } from "../../shared/functions/live/share-scope.ts";
import { RunCounts } from "../../shared/functions/run-counts.ts";
import { RUNTIME_TIMERS } from "../../shared/functions/timers.ts";
import type { Functions } from "../../shared/sdk/client/functions/functions.ts";
import type { WriteIdentity } from "../../shared/wire/command.ts";
import { isLinkWrite, originOfRun } from "../../shared/wire/link.ts";
import type { LinkRequestOf, LinkResponse } from "../../shared/wire/link.ts";
import { FUNCTION_RUNS } from "../host/isolate-budget.ts";
import type { MemberCaller } from "./members/member-caller.ts";
import type { Members } from "./members/members.ts";

/** What the reads and the commit of one attempt have in common. */
interface RunAttempt {
  readonly client: MemberCaller;
  readonly identity?: WriteIdentity | undefined;
  readonly traceparent?: string | undefined;
  readonly timeoutMilliseconds: number;
}

/** Throws unless the option `functions` is absent or a declaration. */
export function checkFunctions(functions: Functions | undefined): void {
  if (functions === undefined || typeof Object(functions).serve === "function") return;
  refuse("functions", "the result of defineFunctions", functions);
}

/** What the runners of one declaration have in common. An edge has no storage, so each isolate has its own. */
interface Common {
  readonly errors: ErrorLog;
  readonly counts: RunCounts;
  /** One declaration may be served in front of several clusters. */
  readonly scopes: WeakMap<Members, ShareScope>;
}

const commons = new WeakMap<Functions, Common>();

export class EdgeFunctions {
  readonly service: FunctionService;

  /** `members` are those of the edge's configuration, which has the credentials of all its reads. */
  constructor(functions: Functions, members: Members) {
    const common = commons.get(functions) ?? {
      errors: new ErrorLog(),
      counts: new RunCounts(),
      scopes: new WeakMap<Members, ShareScope>(),
    };
    commons.set(functions, common);
    const { errors, counts, scopes } = common;
    const scope = scopes.get(members) ?? new ShareScope();
    scopes.set(members, scope);
    this.service = functions.serve({
      scheduler: FUNCTION_RUNS,
      timers: RUNTIME_TIMERS,
      errors,
      counts,
      scope,
      onError: (summary, error) => {
        console.warn(errorJson("warn", summary, error));
        logFunctionFrames(summary, error);
      },
    });
  }

  /** Runs an authorized call once. Its reads are calls of their own, and are retried. */
  run(request: LinkRequestOf<"run">, attempt: RunAttempt): Promise<LinkResponse> {
    const { client, traceparent } = attempt;
    const origin = originOfRun(request);
    return this.service.run(request, {
      timeoutMilliseconds: attempt.timeoutMilliseconds,
      call: (inner, timeoutMilliseconds) =>
        inner.method === "txn" && isLinkWrite(inner)
          ? this.#commit({ ...inner, origin }, { ...attempt, timeoutMilliseconds })
          : (client.call(
              { ...inner, origin },
              {
                traceparent,
                timeoutMilliseconds,
              },
            ) as Promise<LinkResponse>),
    });
  }

  /** Sends a commit once. Only the owner of its idempotency key knows whether a retry is safe. */
  #commit(request: LinkRequestOf<"txn">, attempt: RunAttempt): Promise<LinkResponse> {
    const { client, identity, traceparent } = attempt;
    const { count } = client.options.endpoints.ring;
    // A member that hangs must leave time for the others.
    const timeoutMilliseconds = Math.max(1, attempt.timeoutMilliseconds / count);
    return client.attempt(request, {
      identity,
      traceparent,
      timeoutMilliseconds,
      requireLeader: true,
    });
  }
}
