/**
 * The baseline of the serverless benchmark: the smallest key-value store on a SQLite Durable Object, called by RPC.
 * It serves `PUT` and `GET /kv?key=` like the edge, with one object for each path before that.
 */
import { DurableObject } from "cloudflare:workers";

export class PeerObject extends DurableObject {
  constructor(context: DurableObjectState, env: Cloudflare.Env) {
    super(context, env);
    context.storage.sql.exec("CREATE TABLE IF NOT EXISTS kv (key TEXT PRIMARY KEY, value BLOB)");
  }

  put(key: string, value: ArrayBuffer): void {
    const upsert = "INSERT INTO kv VALUES (?, ?) ON CONFLICT DO UPDATE SET value = excluded.value";
    this.ctx.storage.sql.exec(upsert, key, value);
  }

  get(key: string): ArrayBuffer | undefined {
    const query = "SELECT value FROM kv WHERE key = ?";
    return this.ctx.storage.sql.exec<{ value: ArrayBuffer }>(query, key).toArray()[0]?.value;
  }
}

export default {
  async fetch(request: Request, env: { PEER: DurableObjectNamespace<PeerObject> }) {
    const { pathname, searchParams } = new URL(request.url);
    const key = searchParams.get("key");
    if (key === null) return new Response("no key", { status: 404 });
    const object = env.PEER.getByName(pathname);
    if (request.method === "PUT") {
      await object.put(key, await request.arrayBuffer());
      return new Response("stored");
    }
    const value = await object.get(key);
    return new Response(value, { status: value === undefined ? 404 : 200 });
  },
};
