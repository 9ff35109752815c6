/** The production Worker with routes that call its own `KVEntrypoint`, so that the strict platform meters them. */
import { kvBinding } from "../../../worker/api/workers-kv/index.ts";
import worker, { KVEntrypoint } from "../../../worker/edge.ts";

export { LeaseHub, PeerObject, Replica } from "../../../worker/edge.ts";

type Env = ConstructorParameters<typeof KVEntrypoint>[1];

let entrypoint: KVEntrypoint;
/** Like a real binding, it is the same object in every request. The tests send one at a time. */
const binding = {
  fetch: (url: string, init: RequestInit) => entrypoint.fetch(new Request(url, init)),
};

export default {
  /** `POST /call` takes a method's name and its arguments. `/large` puts or gets its body. */
  async fetch(request: Request, env: Env, context: ExecutionContext): Promise<Response> {
    const { pathname } = new URL(request.url);
    if (pathname !== "/call" && pathname !== "/large") return worker.fetch(request, env, context);
    entrypoint = new KVEntrypoint(context, env);
    const kv = kvBinding(binding);
    if (pathname === "/large") {
      if (request.body !== null) await kv.put("large", request.body);
      return new Response(await kv.get("large", "stream"));
    }
    const [method, ...values] = await request.json<["get", string]>();
    const result: unknown = await kv[method](...values);
    return Response.json(result instanceof Map ? [...result.values()] : (result ?? null));
  },
};
