/**
 * /health, /livez and /readyz with etcd's paths, parameters and texts. The checks call the member's
 * services, so they see what a client would see.
 */
import type { Context, Hono } from "hono";
import { RpcError } from "../../../shared/api/errors.ts";
import { EMPTY } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { FIRST_KEY, wholeRange } from "../../../shared/mvcc/types.ts";
import { observed } from "../../../shared/peer/observer.ts";
import { OWN_CALL } from "../../../shared/peer/services.ts";
import type { CallContext, Services } from "../../../shared/peer/services.ts";
import { addGetRoute } from "./get-route.ts";
import { describeStorage } from "../../../shared/peer/repair/storage-state.ts";

/** The deadline of a check's read. A probe must not hang when the cluster does. */
const CHECK_MILLISECONDS = 5000;

const CALL: CallContext = { ...OWN_CALL, timeoutMilliseconds: CHECK_MILLISECONDS };

export interface HealthStatus {
  readonly alarms: readonly ("nospace" | "corrupt")[];
  readonly hasLeader: boolean;
  readonly isLearner: boolean;
  /** Describes the damage to the member's own storage, if it has any. */
  readonly damage?: string | undefined;
}

/** What the checks examine: a member, or the store behind the gRPC proxy. Both calls reject with the reason. */
export interface HealthSource {
  status(): Promise<HealthStatus>;
  read(serializable: boolean): Promise<void>;
}

interface Check {
  readonly name: string;
  /** Throws with the reason when it fails. */
  run(): Promise<void>;
}

/** Receives the results, for metrics. */
export interface HealthObserver {
  /** Called with the result of /health. */
  health(isHealthy: boolean): void;
  /** Called with the result of one check of /livez or /readyz. */
  check(type: string, name: string, succeeded: boolean): void;
}

export function addHealthRoutes(app: Hono, source: HealthSource, observer: HealthObserver): void {
  addGetRoute(app, "/health", async (context) => {
    const reason = await healthProblem(source, {
      serializable: context.req.query("serializable") === "true",
      excluded: new Set(context.req.queries("exclude") ?? []),
    });
    observer.health(reason === "");
    const health = reason === "" ? "true" : "false";
    return context.json({ health, reason }, reason === "" ? 200 : 503);
  });
  const live = [serializableRead(source)];
  const ready = [
    dataCorruption(source),
    serializableRead(source),
    linearizableRead(source),
    nonLearner(source),
  ];
  addChecks(app, "/livez", observedChecks("livez", live, observer));
  addChecks(app, "/readyz", observedChecks("readyz", ready, observer));
}

/** Returns why the member is unhealthy, in etcd's words and order; empty if it is healthy. */
async function healthProblem(
  source: HealthSource,
  options: { serializable: boolean; excluded: ReadonlySet<string> },
): Promise<string> {
  let status: HealthStatus;
  try {
    status = await source.status();
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    return `STATUS ERROR:${error.message}`;
  }
  if (status.damage !== undefined) return status.damage;
  for (const alarm of status.alarms) {
    const name = alarm.toUpperCase();
    if (!options.excluded.has(name)) return `ALARM ${name}`;
  }
  if (!options.serializable && !status.hasLeader) return "RAFT NO LEADER";
  try {
    await source.read(options.serializable);
    return "";
  } catch (error) {
    return `RANGE ERROR:${messageOf(error)}`;
  }
}

function observedChecks(
  type: string,
  checks: readonly Check[],
  observer: HealthObserver,
): readonly Check[] {
  return checks.map((check) => ({
    name: check.name,
    run: () => observed((succeeded) => observer.check(type, check.name, succeeded), check.run()),
  }));
}

function addChecks(app: Hono, path: string, checks: readonly Check[]): void {
  const isVerbose = (context: Context): boolean => context.req.query("verbose") !== undefined;
  addGetRoute(app, path, (context) => {
    const excluded = new Set(context.req.queries("exclude") ?? []);
    const asked = checks.filter(({ name }) => !excluded.has(name));
    return respond(asked, isVerbose(context));
  });
  for (const check of checks) {
    addGetRoute(app, `${path}/${check.name}`, (context) => respond([check], isVerbose(context)));
  }
}

async function respond(checks: readonly Check[], verbose: boolean): Promise<Response> {
  const results = await Promise.all(
    checks.map(async (check) => {
      try {
        await check.run();
        return { name: check.name, problem: undefined };
      } catch (error) {
        return { name: check.name, problem: messageOf(error) };
      }
    }),
  );
  const healthy = results.every(({ problem }) => problem === undefined);
  const lines = results.map(({ name, problem }) =>
    problem === undefined ? `[+]${name} ok` : `[-]${name} failed: ${problem}`,
  );
  // A failure is always verbose. etcd ends that output with an empty line.
  const text = healthy && !verbose ? "ok" : [...lines, healthy ? "ok" : ""].join("\n");
  return new Response(`${text}\n`, {
    status: healthy ? 200 : 503,
    headers: { "content-type": "text/plain; charset=utf-8", "x-content-type-options": "nosniff" },
  });
}

function serializableRead(source: HealthSource): Check {
  return { name: "serializable_read", run: () => source.read(true) };
}

function linearizableRead(source: HealthSource): Check {
  return { name: "linearizable_read", run: () => source.read(false) };
}

function dataCorruption(source: HealthSource): Check {
  return {
    name: "data_corruption",
    run: async () => {
      const { alarms, damage } = await source.status();
      if (damage !== undefined) throw new Error(damage);
      if (alarms.includes("corrupt")) throw new Error("alarm activated: CORRUPT");
    },
  };
}

function nonLearner(source: HealthSource): Check {
  return {
    name: "non_learner",
    run: async () => {
      const status = await source.status();
      if (status.isLearner) throw new Error("learner");
    },
  };
}

export function memberHealth(services: Services): HealthSource {
  return {
    async status() {
      const { alarms, leader, isLearner } = await services.maintenance.status(CALL);
      const state = services.storage?.state ?? { kind: "healthy" };
      const damage = describeStorage(state);
      return {
        alarms: alarms.map(({ alarm }) => alarm),
        hasLeader: leader !== 0n,
        isLearner,
        damage,
      };
    },
    read: (serializable) => readNothing(services, serializable),
  };
}

/**
 * Reads a key that need not exist, as a client would. It doesn't wait for a large write: all members
 * apply that at the same time, and a load balancer that drops them all would stop lease renewals.
 */
async function readNothing(services: Services, serializable: boolean): Promise<void> {
  // A damaged member is alive. If /livez failed, restarts would interrupt each snapshot, or stop the last copy.
  const kind = services.storage?.state.kind;
  if (serializable && (kind === "refilling" || kind === "unrepairable")) return;
  await services.kv.range(
    { ...wholeRange(FIRST_KEY, EMPTY), limit: 1, keysOnly: true },
    { serializable, passesLargeWrite: !serializable },
    CALL,
  );
}
