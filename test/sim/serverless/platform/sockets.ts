/**
 * WebSockets of the simulated platform, between a caller and the object that has accepted them.
 * Messages arrive in order. A socket closes when the isolate at either end dies, and never hibernates.
 */
import { currentProcess } from "../../../../shared/sdk/testing/simulation/virtual-globals.ts";
import type { World } from "../../../../shared/sdk/testing/simulation/virtual-time.ts";
import { LINK_PING } from "../../../../shared/wire/link.ts";
import { checkMessage } from "../../../worker/platform/invariants.ts";
import type { Isolate } from "./isolates.ts";

const LATENCY_MILLISECONDS = 5;
const OPEN = 1;
const CLOSED = 3;
const BROKEN = { code: 1006, reason: "" };

type Listener = (event: { data?: unknown; code?: number; reason?: string }) => void;

export class SimSocket {
  readyState = OPEN;
  binaryType = "arraybuffer";
  other: SimSocket | undefined;
  /** Whether an object has accepted it with the hibernation API, so that it costs nothing while idle. */
  canHibernate = false;
  /** What this end sends before this time of the world is held until then. */
  stalledUntil = 0;
  #home: { readonly world: World; readonly isolate: Isolate } | undefined;
  readonly #listeners: { readonly type: string; readonly listener: Listener }[] = [];

  /** Places this end in an isolate. */
  attach(world: World, isolate: Isolate): void {
    this.#home = { world, isolate };
    const forever = (): Promise<never> => new Promise(() => undefined);
    const died = (): void => {
      this.readyState = CLOSED;
      this.#transmit("close", BROKEN);
    };
    isolate.serve(forever, died);
    isolate.sockets.add(this);
    if (this.other?.readyState === CLOSED) this.other.#transmit("close", BROKEN);
  }

  get isOpen(): boolean {
    return this.readyState === OPEN;
  }

  accept(): void {
    const isolate = currentProcess() as Isolate;
    if (this.#home === undefined) this.attach(isolate.world, isolate);
  }

  /** Breaks the connection. This end hears of it at once, if anybody has it. */
  cut(): void {
    const { other } = this;
    const world = (this.#home ?? (other && other.#home))?.world;
    this.#receive("close", BROKEN);
    this.readyState = CLOSED;
    world?.schedule(LATENCY_MILLISECONDS, () => other && other.#receive("close", BROKEN));
  }

  addEventListener(type: string, listener: Listener): void {
    this.#listeners.push({ type, listener });
  }

  send(sent: Uint8Array | string): void {
    const data = typeof sent === "string" ? sent : Uint8Array.from(sent).buffer;
    if (this.readyState !== OPEN) return;
    if (this.#home) checkMessage("a WebSocket message", data, this.#home.isolate.violate);
    this.#home?.isolate.output(() => this.#transmit("message", { data }));
  }

  close(code = 1000, reason = ""): void {
    this.readyState = CLOSED;
    this.#home?.isolate.output(() => this.#transmit("close", { code, reason }));
  }

  serializeAttachment(): void {}

  #transmit(type: string, event: Parameters<Listener>[0]): void {
    const world = this.#home?.world;
    world?.schedule(Math.max(LATENCY_MILLISECONDS, this.stalledUntil - world.now), () => {
      if (this.other !== undefined) this.other.#receive(type, event);
    });
  }

  #receive(type: string, event: Parameters<Listener>[0]): void {
    if (this.readyState === CLOSED) return;
    this.#home?.isolate.enter(() => {
      // The platform responds to a ping without the object.
      const isAutomatic = this.canHibernate && event.data === LINK_PING;
      if (type === "close") this.readyState = CLOSED;
      else if (!isAutomatic) this.#home?.isolate.inputArrived();
      for (const each of this.#listeners) if (each.type === type) each.listener(event);
    });
  }
}

/** Adds workerd's globals for WebSockets. Returns a function that removes them. */
export function socketGlobals(): () => void {
  const { Response } = globalThis;
  const construct = (_: unknown, [body, init]: [null, { webSocket?: SimSocket }?]): object =>
    init?.webSocket === undefined
      ? new Response(body, init as ResponseInit)
      : // Node's class refuses the status 101.
        Object.defineProperties(new Response(null), {
          status: { value: 101 },
          ok: { value: false },
          webSocket: { value: init.webSocket },
        });
  function WebSocketPair(): [SimSocket, SimSocket] {
    const [client, server] = [new SimSocket(), new SimSocket()];
    [client.other, server.other] = [server, client];
    return [client, server];
  }
  const added = { WebSocketPair, WebSocketRequestResponsePair: Object };
  Object.assign(globalThis, added, { Response: new Proxy(Response, { construct }) });
  return () => {
    Object.assign(globalThis, { Response });
    for (const name of Object.keys(added)) Reflect.deleteProperty(globalThis, name);
  };
}
