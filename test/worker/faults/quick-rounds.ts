/**
 * The Worker with idle-lease rounds every 4 seconds. `GET /starts` returns how often hubs have
 * started. Below `/hooked`, an app's hook lets only the user ada in.
 */
import { LIMITS } from "../../../shared/base/limits.ts";
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";
import { createApp } from "../../../worker/app.ts";
import app from "../../../worker/index.ts";
import { LeaseHub as ProductionHub } from "../../../worker/objects/lease-hub/lease-hub.ts";

export { PeerObject } from "../../../worker/objects/peer-object.ts";
export { Replica } from "../../../worker/objects/replica-object.ts";

Object.assign(LIMITS, { idleRoundMilliseconds: 4000, idleRetryMilliseconds: 500 });

/** In local workerd the objects and the Worker share an isolate. */
let starts = 0;

export class LeaseHub extends ProductionHub {
  constructor(context: DurableObjectState, env: EdgeEnv) {
    super(context, env);
    starts += 1;
  }
}

const hooked = createApp({
  basePath: "/hooked",
  permissions: ({ sub }) => (sub === "ada" ? { write: ["online/"] } : undefined),
});

export default {
  fetch(request: Request, env: EdgeEnv, context: ExecutionContext): Response | Promise<Response> {
    if (new URL(request.url).pathname === "/starts") return Response.json(starts);
    if (request.url.includes("/hooked/")) return hooked.fetch(request, env, context);
    return app.fetch(request, env, context);
  },
};
