/**
 * The Worker with named stores that a test can break and inspect, by `POST /fault/<action>/<object>`:
 *
 *   down, up   every call of the object fails, or works again
 *   hold       the object refuses sockets with 503, until `up`
 *   far        the object responds late, until `up`
 *   trip       the object's request number `at` from now restarts the object `victim` first
 *   interrupt  the object restarts before it responds to its next call to erase
 *   restart    the object loses its memory
 *   wipe       the object loses its storage too
 *   stored     responds with the number of its tables, and whether it has an alarm
 *   control    makes the control call in the body, as a late message would
 *   alarms     responds with the number of the object's alarms so far
 *   round      the hub of the latest idle lease runs its round now, and responds with its name
 *   calls      responds with the names of the objects that were called since the last time
 *
 * `POST /binding` calls the service binding, and `POST /embedded` calls `openStore`.
 * Local workerd runs a Worker and its objects in one isolate, so
 * they share this module's state.
 */
import { exports } from "cloudflare:workers";
import { messageOf } from "../../../shared/base/message-of.ts";
import type { StoreEntrypoint, StoreProps } from "../../../worker/api/binding/store-entrypoint.ts";
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";
import { openStore } from "../../../worker/edge.ts";
import app, { LeaseHub as Hub, PeerObject as Peer } from "../../../worker/index.ts";
import { Replica as Production } from "../../../worker/index.ts";

export { StoreEntrypoint } from "../../../worker/index.ts";

const down = new Set<string>();
const held = new Set<string>();
const interrupted = new Set<string>();
const far = new Set<string>();
const trips = new Map<string, { at: number; readonly victim: string }>();
const alarms = new Map<string, number>();
/** The hub that has accepted the latest idle lease. */
let idleHub = "";
let called: string[] = [];

function enter({ id }: DurableObjectState): void {
  called.push(id.name ?? "");
  if (down.has(id.name ?? "")) throw new Error("down by the test");
}

const FAR_MILLISECONDS = 150;

function objectNamed(env: EdgeEnv, name: string): DurableObjectStub<PeerObject> {
  const objects = name.startsWith("replica:") ? env.REPLICA : env.PEER;
  return (objects as unknown as DurableObjectNamespace<PeerObject>).getByName(name);
}

async function stored({ storage }: DurableObjectState) {
  const query = "SELECT name FROM sqlite_master WHERE type = 'table' AND name != '_cf_METADATA'";
  const tables = [...storage.sql.exec<{ name: string }>(query)];
  return {
    tables: tables.filter(({ name }) => !name.includes("miniflare")).length,
    hasAlarm: (await storage.getAlarm()) !== null,
  };
}

export class PeerObject extends Peer {
  stored() {
    return stored(this.ctx);
  }

  async wipe(): Promise<void> {
    await this.ctx.storage.deleteAll();
    await this.ctx.storage.sync();
    this.restart();
  }

  override alarm(): Promise<void> | void {
    const { name = "" } = this.ctx.id;
    alarms.set(name, (alarms.get(name) ?? 0) + 1);
    return super.alarm();
  }

  override async control(...call: Parameters<Peer["control"]>): ReturnType<Peer["control"]> {
    enter(this.ctx);
    if (far.has(this.ctx.id.name ?? "")) await scheduler.wait(FAR_MILLISECONDS);
    if (call[0].kind === "erase" && interrupted.delete(this.ctx.id.name ?? "")) this.restart();
    return super.control(...call);
  }

  override manage(...call: Parameters<Peer["manage"]>): ReturnType<Peer["manage"]> {
    enter(this.ctx);
    return super.manage(...call);
  }

  override async link(...call: Parameters<Peer["link"]>): ReturnType<Peer["link"]> {
    await this.#arrive();
    return super.link(...call);
  }

  override async linkGroup(...call: Parameters<Peer["linkGroup"]>): ReturnType<Peer["linkGroup"]> {
    await this.#arrive();
    return super.linkGroup(...call);
  }

  override async fetch(request: Request): Promise<Response> {
    await this.#arrive();
    const isHeld = held.has(this.ctx.id.name ?? "") && request.headers.has("upgrade");
    return isHeld ? new Response(null, { status: 503 }) : super.fetch(request);
  }

  async #arrive(): Promise<void> {
    enter(this.ctx);
    if (far.has(this.ctx.id.name ?? "")) await scheduler.wait(FAR_MILLISECONDS);
    const trip = trips.get(this.ctx.id.name ?? "");
    if (trip !== undefined && (trip.at -= 1) === 0) {
      await Promise.allSettled([objectNamed(this.env, trip.victim).restart()]);
    }
  }
}

export class LeaseHub extends Hub {
  override fetch(request: Request): Promise<Response> {
    idleHub = this.ctx.id.name ?? "";
    return super.fetch(request);
  }

  round(): Promise<void> {
    return this.alarm();
  }
}

export class Replica extends Production {
  stored() {
    return stored(this.ctx);
  }
}

async function fault(action: string, name: string, request: Request, env: EdgeEnv) {
  if (action === "round") {
    await (env.LEASE_HUB as unknown as DurableObjectNamespace<LeaseHub>).getByName(idleHub).round();
    return idleHub;
  }
  const object = objectNamed(env, name);
  if (action === "alarms") return alarms.get(name) ?? 0;
  if (action === "trip") trips.set(name, await request.json());
  if (action === "interrupt") interrupted.add(name);
  if (action === "far") far.add(name);
  if (action === "stored") return object.stored();
  if (action === "control") return object.control(await request.json());
  if (action === "up") for (const names of [down, held, far]) names.delete(name);
  if (action === "hold") held.add(name);
  if (action === "down") down.add(name);
  // Both calls fail, since the object dies in the middle of them.
  if (action === "restart") await Promise.allSettled([object.restart()]);
  if (action === "wipe") await Promise.allSettled([object.wipe()]);
  const before = called;
  if (action === "calls") called = [];
  return before;
}

/** Puts a key through a binding with these props, in the store that `open` names, and reads it back. */
async function bound({ props, open }: { props: StoreProps; open?: string }): Promise<unknown> {
  const loopback = exports as unknown as {
    StoreEntrypoint(options: { props: StoreProps }): StoreEntrypoint;
  };
  const binding = loopback.StoreEntrypoint({ props });
  try {
    const store = open === undefined ? binding : binding.open(open);
    await store.put("bound", "yes");
    return (await store.get("bound"))?.value;
  } catch (error) {
    return messageOf(error);
  }
}

export default {
  async fetch(request: Request, env: EdgeEnv, context: ExecutionContext): Promise<Response> {
    const { pathname } = new URL(request.url);
    if (pathname === "/binding") return Response.json(await bound(await request.json()));
    if (pathname === "/embedded") {
      const store = openStore(env as Parameters<typeof openStore>[0], await request.json());
      await store.get("a", { consistency: "session" });
      return Response.json(store.sessionToken);
    }
    const [, action, name = ""] = /\/fault\/(\w+)\/(.*)$/.exec(request.url) ?? [];
    if (action === undefined) return app.fetch(request, env, context);
    return Response.json((await fault(action, decodeURIComponent(name), request, env)) ?? null);
  },
};
