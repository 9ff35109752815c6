/**
 * The Worker with voters whose requests a test can make fail. `POST /refuse` takes a regular expression as
 * its body; every request to an object fails if it matches "<object> <decoded URL>", until the Worker
 * starts again.
 *
 * Local workerd runs the Worker and its objects in one isolate, so they share this module's state.
 */
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";
import { PeerObject as Peer } from "../../../worker/objects/peer-object.ts";
import app from "../../../worker/index.ts";

export { LeaseHub, Replica, StoreEntrypoint } from "../../../worker/index.ts";

let refused: RegExp | undefined;

export class PeerObject extends Peer {
  override async fetch(request: Request): Promise<Response> {
    const call = `${this.ctx.id.name ?? ""} ${decodeURIComponent(request.url)}`;
    if (refused?.test(call) !== true) return super.fetch(request);
    await request.arrayBuffer();
    return Response.json({ title: "refused by the test" }, { status: 503 });
  }
}

export default {
  async fetch(request: Request, env: EdgeEnv, context: ExecutionContext): Promise<Response> {
    if (!request.url.endsWith("/refuse")) return app.fetch(request, env, context);
    refused = new RegExp(await request.text());
    return Response.json({});
  },
};
