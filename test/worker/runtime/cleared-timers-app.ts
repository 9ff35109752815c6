/** A Worker that counts the runtime timers that it clears, at `/cleared`. */
import { createApp, type openStore } from "../../../worker/edge.ts";

export { LeaseHub, PeerObject, Replica } from "../../../worker/edge.ts";

const app = createApp();
const clear = clearTimeout;
let cleared = 0;

globalThis.clearTimeout = (timer): void => {
  cleared += 1;
  clear(timer);
};

export default {
  fetch(request: Request, env: Parameters<typeof openStore>[0], context: ExecutionContext) {
    if (request.url.endsWith("/cleared")) return Response.json(cleared);
    return app.fetch(request, env, context);
  },
};
