/**
 * A member's plain HTTP routes: version, health, metrics, and the member list on the peer port.
 * None of them streams; the JSON gateway (`gateway.ts`) does.
 */
import { OWN_CALL } from "../../../shared/peer/services.ts";
import { ETCD_VERSIONS } from "../../../shared/api/versions.ts";
import type { CallContext, Member, Services } from "../../../shared/peer/services.ts";
import type { RaftStatus } from "../../../shared/raft/types.ts";
import { Hono } from "hono";
import type { Context } from "hono";
import type { Registry } from "prom-client";
import { sameSecret } from "../../network/same-secret.ts";
import { QUORATE_VERSION } from "../../system/version.ts";
import { addGetRoute } from "./get-route.ts";
import { debugVars } from "./debug-vars.ts";
import { PROGRESS_PATH } from "../../../shared/peer/progress.ts";
import { ownProgress } from "./progress.ts";
import type { ProgressSource } from "./progress.ts";
import { addHealthRoutes, memberHealth } from "./health.ts";
import type { HealthObserver, HealthSource } from "./health.ts";

const LOCAL_CALL: CallContext = { ...OWN_CALL, timeoutMilliseconds: 1000 };

/** /version has etcd's three fields and Quorate's own version. */
export function addVersionRoute(app: Hono): void {
  const versions = { ...ETCD_VERSIONS, quorate: QUORATE_VERSION };
  addGetRoute(app, "/version", (context) => context.json(versions));
}

/** The routes of the client port. `health` is as in `metricsRoutes`. */
export function clientRoutes(
  services: Services,
  metrics: Registry,
  options: {
    readonly health: HealthObserver;
    readonly raft: () => RaftStatus;
    readonly progress: () => Promise<Response>;
  },
): Hono {
  const app = metricsRoutes(memberHealth(services), metrics, options.health);
  addVersionRoute(app);
  addGetRoute(app, "/debug/vars", (context) => context.json(debugVars(options.raft())));
  addGetRoute(app, PROGRESS_PATH, options.progress);
  return app;
}

/** Creates an app that leaves errors to the listener. Hono would print them. */
function newApp(): Hono {
  const app = new Hono();
  app.onError((error) => {
    throw error;
  });
  return app;
}

/** The routes of `--listen-metrics-urls`, which the client port has too. */
export function metricsRoutes(
  source: HealthSource,
  metrics: Registry,
  health: HealthObserver,
): Hono {
  const app = newApp();
  addHealthRoutes(app, source, health);
  // As in etcd, any method is accepted, because probes use HEAD.
  app.all("/metrics", async () => {
    const text = await metrics.metrics();
    return new Response(text, { headers: { "content-type": metrics.contentType } });
  });
  return app;
}

/**
 * The routes of the peer port: the member list, for joining members and tools, and the leader's
 * view of the followers. If members have `secrets`, callers must present one.
 */
export function peerRoutes(
  services: Services,
  secrets: readonly string[],
  progress: ProgressSource,
): Hono {
  const app = newApp();
  const refusalOf = (context: Context): Response | undefined => {
    const presented = context.req.header("authorization") ?? "";
    if (secrets.length === 0 || secrets.some((each) => sameSecret(presented, `Bearer ${each}`))) {
      return undefined;
    }
    return context.text("the members' secret is needed\n", 401);
  };
  addVersionRoute(app);
  addGetRoute(app, PROGRESS_PATH, (context) => refusalOf(context) ?? ownProgress(progress));
  addGetRoute(app, "/members", async (context) => {
    const refusal = refusalOf(context);
    if (refusal !== undefined) return refusal;
    const { header, members } = await services.cluster.memberList(
      { linearizable: false },
      LOCAL_CALL,
    );
    return new Response(`[${members.map(memberJson).join(",")}]\n`, {
      headers: {
        "content-type": "application/json",
        "x-etcd-cluster-id": header.clusterId.toString(16),
      },
    });
  });
  return app;
}

/** Serializes manually, because etcd writes ids as JSON numbers, and JavaScript's can't hold 64 bits. */
function memberJson(member: Member): string {
  const rest = JSON.stringify({
    peerURLs: member.peerUrls,
    ...(member.isLearner ? { isLearner: true } : {}),
    name: member.name,
    clientURLs: member.clientUrls,
  });
  return `{"id":${member.id},${rest.slice(1)}`;
}
