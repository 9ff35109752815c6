/**
 * A Worker with the bank's functions, for a workerd cluster. `/inspect?name=` tells where an object runs.
 * The last release is bundled with this file too, so it imports only what that has.
 */
import type { CallGroup, GroupPart } from "../../worker/cluster/call-group.ts";
import { createApp, withFunctions } from "../../worker/edge.ts";
import { TreeSizer } from "../../worker/objects/relay/tree-sizer.ts";
import type { EdgeEnv } from "../../worker/upstream/bindings.ts";
import { bank } from "../support/bank-functions.ts";

export { LeaseHub, Replica } from "../../worker/edge.ts";

const app = createApp({ functions: bank });

// Every voter asks for a relay, which otherwise takes a load that would starve the processes.
Object.defineProperty(TreeSizer.prototype, "width", { value: 1 });

export class PeerObject extends withFunctions(bank) {
  #groups = 0;

  override linkGroup(group: CallGroup, name?: string): Promise<GroupPart | undefined> {
    if (group.origins > 0) this.#groups += 1;
    return super.linkGroup(group, name);
  }

  inspect(): { readonly process: number; readonly groups: number } {
    return { process: Number(Reflect.get(this.env, "PROCESS")), groups: this.#groups };
  }
}

export default {
  async fetch(request: Request, env: EdgeEnv): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    if (pathname !== "/inspect") return app.fetch(request, env);
    const objects = env.PEER as unknown as DurableObjectNamespace<PeerObject>;
    return Response.json(await objects.getByName(searchParams.get("name") ?? "").inspect());
  },
};
