/**
 * The Worker with voters that a test can break, by `POST /fault/<action>/<argument>`:
 *
 *   wipe/<object>    the object loses its storage and restarts
 *   damage/<table>/<object>  the rows of its table `journal` or `values` are cut short, and it restarts
 *   flip/<text>/<object>  one bit flips in each of its pages that holds the text, and it restarts
 *   down/<object>    every call of the object fails, until up/<object>
 *   crash/<n>        about one in n control calls restarts its object before it responds; 0 ends that
 *   resign/<object>  the leader proposes its own removal; once that has reached another voter,
 *                    nothing more of the leader does, until up/
 *   restart/<object> the object restarts, and is called again
 *   tables/<object>  responds with the names of the object's tables
 *   zero/<text>      the first voter's pages and large values with this text are zeroed, and it restarts
 *   calls/           responds with the number of control calls so far
 *   fetches/         responds with the number of calls of `fetch` so far
 *   older/           removes the method `link`, which earlier releases lack, until the next deploy
 *
 * Local workerd runs the Worker and its objects in one isolate, so they share this module's state.
 */
import { decodePeerFrame } from "../../../shared/wire/peer-codec.ts";
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";
import { PeerObject as Peer } from "../../../worker/objects/peer-object.ts";
import type { ControlCall, VoterStatus } from "../../../worker/cluster/voter-control.ts";
import app from "../../../worker/index.ts";

export { LeaseHub, Replica, StoreEntrypoint } from "../../../worker/index.ts";

const down = new Set<string>();
let partition: "none" | "at the next change" | "on" = "none";
let resigning: string | undefined;
let crashEvery = 0;
let controlCalls = 0;
let fetches = 0;

export class PeerObject extends Peer {
  async wipe(): Promise<void> {
    await this.ctx.blockConcurrencyWhile(async () => {
      await this.ctx.storage.deleteAll();
      await this.ctx.storage.sync();
      this.ctx.abort("wiped by the test");
    });
  }

  async damage(table: string): Promise<void> {
    const name = this.tables().find((each) => new RegExp(`^g\\d+_${table}$`).test(each));
    const column = table === "journal" ? "record" : "v";
    await this.ctx.blockConcurrencyWhile(async () => {
      this.ctx.storage.sql.exec(
        `UPDATE ${name} SET ${column} = substr(${column}, 1, length(${column}) - 1)`,
      );
      await this.ctx.storage.sync();
      this.ctx.abort("damaged by the test");
    });
  }

  async flip(text: string): Promise<void> {
    const { sql } = this.ctx.storage;
    const name = this.tables().find((each) => /^g\d+_pages$/.test(each));
    const query = `SELECT id, v, instr(v, CAST(? AS BLOB)) AS place FROM ${name} WHERE place > 0`;
    await this.ctx.blockConcurrencyWhile(async () => {
      const pages = sql.exec<{ id: number; v: ArrayBuffer; place: number }>(query, text).toArray();
      for (const { id, v, place } of pages) {
        const view = new DataView(v);
        view.setUint8(place, view.getUint8(place) ^ 1);
        sql.exec(`UPDATE ${name} SET v = ? WHERE id = ?`, v, id);
      }
      await this.ctx.storage.sync();
      this.ctx.abort("damaged by the test");
    });
  }

  /** The edge would move the leadership first, but an election may move it back. */
  async resign(): Promise<void> {
    const status = (await super.control({ kind: "status" })) as VoterStatus;
    const expected = status.state === "up" ? (status.confirmed?.seats ?? []) : [];
    const seat = { number: Number(this.ctx.id.name?.split("/")[1]) };
    partition = "at the next change";
    resigning = this.ctx.id.name;
    await super.control({ kind: "change", change: { kind: "remove", seat }, expected });
  }

  async zero(text: string): Promise<void> {
    await this.ctx.blockConcurrencyWhile(async () => {
      for (const name of this.tables().filter((each) => /^g\d+_(pages|values)$/.test(each))) {
        const query = `UPDATE ${name} SET v = zeroblob(length(v)) WHERE instr(v, CAST(? AS BLOB))`;
        this.ctx.storage.sql.exec(query, text);
      }
      await this.ctx.storage.sync();
      this.ctx.abort("damaged by the test");
    });
  }

  tables(): string[] {
    const query = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT GLOB '_*'";
    return [...this.ctx.storage.sql.exec<{ name: string }>(query)].map(({ name }) => name);
  }

  override async control(call: ControlCall): Promise<unknown> {
    this.#check();
    controlCalls += 1;
    // A fixed period could hit the same call of every attempt, and no change would ever finish.
    const crashes = crashEvery > 0 && ((controlCalls ** 2 * Math.SQRT2) % 1) * crashEvery < 1;
    const response = await super.control(call);
    if (crashes) this.ctx.abort("crashed by the test");
    return response;
  }

  override fetch(request: Request): Promise<Response> {
    this.#check();
    fetches += 1;
    return super.fetch(request);
  }

  override link(...call: Parameters<Peer["link"]>): ReturnType<Peer["link"]> {
    this.#check();
    return super.link(...call);
  }

  override linkGroup(...call: Parameters<Peer["linkGroup"]>): ReturnType<Peer["linkGroup"]> {
    this.#check();
    return super.linkGroup(...call);
  }

  override async deliver(...call: Parameters<Peer["deliver"]>): ReturnType<Peer["deliver"]> {
    // The acknowledgement of the removal may come by a call of its own.
    if (partition === "on" && this.ctx.id.name === resigning) {
      await super.deliver(...call);
      return;
    }
    this.#checkPeerCall();
    if (partition === "at the next change" && hasChange(call[1])) partition = "on";
    return super.deliver(...call);
  }

  override ask(...call: Parameters<Peer["ask"]>): ReturnType<Peer["ask"]> {
    this.#checkPeerCall();
    return super.ask(...call);
  }

  #checkPeerCall(): void {
    this.#check();
    if (partition === "on") throw new Error("partitioned by the test");
  }

  #check(): void {
    if (down.has(this.ctx.id.name ?? "")) throw new Error("down by the test");
  }
}

function hasChange(bytes: Uint8Array): boolean {
  const frame = decodePeerFrame(bytes, { from: "1", to: "2" });
  const messages = frame.kind === "messages" ? frame.messages : [];
  const entries = messages.flatMap((each) => (each.type === "append" ? each.entries : []));
  return entries.some(({ kind }) => kind === "membership");
}

export default {
  async fetch(request: Request, env: EdgeEnv, context: ExecutionContext): Promise<Response> {
    const [, action, argument = ""] = /\/fault\/(\w+)\/(.*)$/.exec(request.url) ?? [];
    if (action === undefined) return app.fetch(request, env, context);
    const objects = env.PEER as unknown as DurableObjectNamespace<PeerObject>;
    if (action === "tables") return Response.json(await objects.getByName(argument).tables());
    if (action === "fetches") return Response.json(fetches);
    if (action === "older") {
      for (const { prototype } of [Peer, PeerObject]) {
        for (const method of ["link", "linkGroup"]) Reflect.deleteProperty(prototype, method);
      }
    }
    if (action === "damage" || action === "flip") {
      const [target = "", ...name] = argument.split("/");
      await Promise.allSettled([objects.getByName(name.join("/"))[action](target)]);
    }
    if (action === "crash") crashEvery = Number(argument);
    if (action === "up") down.delete(argument);
    if (action === "up") partition = "none";
    if (action === "resign") await objects.getByName(argument).resign();
    if (action === "restart") {
      await Promise.allSettled([objects.getByName(argument).restart()]);
      await objects.getByName(argument).tables();
    }
    if (action === "down") down.add(argument);
    // Both calls fail, since the object dies in the middle of them.
    if (action === "down") await Promise.allSettled([objects.getByName(argument).restart()]);
    if (action === "zero")
      await Promise.allSettled([objects.getByName("quorate/0").zero(argument)]);
    if (action === "wipe") await Promise.allSettled([objects.getByName(argument).wipe()]);
    return Response.json(controlCalls);
  },
};
