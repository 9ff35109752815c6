/**
 * A page's line to the edge. It has a latency and a bandwidth, which its connections share. Each connection
 * behaves like TCP: it delivers in order, may stall, and still delivers what it holds after the page has
 * abandoned it.
 */
import { setMaxListeners } from "node:events";
import type { ClientPlatform, SocketLike } from "../../../../shared/transport/platform.ts";
import type { Isolate } from "../platform/isolates.ts";
import type { Run } from "../run.ts";
import { SOCKET_EDGES } from "../socket-client.ts";
import type { SimSocket } from "../platform/sockets.ts";

/** The headers of a request or a response. */
const HEAD_BYTES = 300;
/** A line delivers a large message in packets, between which those of other connections pass. */
const PACKET_BYTES = 4096;

type Direction = "up" | "down";
type Listener = (event: { data?: unknown; code?: number; reason?: string }) => void;

export interface LineShape {
  /** One way. */
  readonly latencyMilliseconds: number;
  readonly bytesPerMillisecond: number;
  /** Whether its sockets tell how many bytes have arrived, as those of Node do. */
  readonly showsBytes?: boolean;
}

export class PageLine {
  readonly shape: LineShape;
  /** The connections that the page has not closed. */
  readonly connections = new Set<LineConnection>();
  /** The number of WebSockets that the page has opened. */
  dials = 0;
  /** Until this time of the world, new connections stall too. */
  downUntil = 0;
  readonly #run: Run;
  readonly #page: Isolate;
  /** It holds the edge's ends of the sockets, and never pauses or dies. */
  readonly #network: Isolate;
  readonly #busyUntil = { up: 0, down: 0 };

  constructor(run: Run, page: Isolate, shape: LineShape) {
    this.shape = shape;
    this.#run = run;
    this.#page = page;
    this.#network = run.platform.newIsolate(`line of ${page.name}`);
  }

  get platform(): Pick<ClientPlatform, "openSocket" | "fetch" | "now"> {
    return {
      // The page's code also runs in the scenario's process, whose clock has another origin.
      now: () => this.#run.world.now,
      openSocket: (url) => this.#openSocket(url),
      fetch: (url, { signal, ...init }) => this.#fetch(new Request(url, init), init.body, signal),
    };
  }

  /** Takes the line for so many bytes, and returns the time until they have left. */
  occupy(direction: Direction, bytes: number): number {
    const { now } = this.#run.world;
    const start = Math.max(now, this.#busyUntil[direction]);
    this.#busyUntil[direction] = start + bytes / this.shape.bytesPerMillisecond;
    return this.#busyUntil[direction] - now;
  }

  #connect(): LineConnection {
    const connection = new LineConnection(this, this.#network);
    connection.stalledUntil = this.downUntil;
    this.connections.add(connection);
    return connection;
  }

  #serve(request: Request): Promise<Response> {
    const { platform, prng } = this.#run;
    return platform.edge(prng.pick(SOCKET_EDGES)).serve(request);
  }

  #fetch(request: Request, body: Uint8Array, signal: AbortSignal): Promise<Response> {
    const connection = this.#connect();
    const response = new Promise<Response>((resolve, reject) => {
      const broke = (): void => reject(new TypeError("Failed to fetch"));
      const forward = async (): Promise<void> => {
        const served = await this.#serve(request);
        const bytes = await served.arrayBuffer();
        const copy = new Response(bytes, { status: served.status });
        connection.send("down", HEAD_BYTES + bytes.byteLength, () => resolve(copy));
      };
      signal.addEventListener("abort", () => reject(signal.reason as Error));
      connection.onReset = broke;
      connection.send("up", HEAD_BYTES + body.length, () => {
        forward().catch(() => connection.send("down", HEAD_BYTES, broke));
      });
    });
    return response.finally(() => this.connections.delete(connection));
  }

  #openSocket(url: string): SocketLike {
    const connection = this.#connect();
    const { showsBytes } = this.shape;
    const listeners: { readonly type: string; readonly listener: Listener }[] = [];
    /** The page's end of the edge's socket, once the upgrade is through. */
    let far: SimSocket | undefined;
    /** Whether the page's close has arrived there. */
    let isAbandoned = false;
    const emit = (type: string, event: Parameters<Listener>[0] = {}): void => {
      this.#page.enter(() => {
        if (!this.connections.has(connection)) return;
        if (type === "open") socket.readyState = 1;
        if (type === "close") this.connections.delete(connection);
        for (const each of listeners) if (each.type === type) each.listener(event);
      });
    };
    const upgrade = async (): Promise<void> => {
      const init = { headers: { upgrade: "websocket" } };
      const response = await this.#serve(new Request(url.replace(/^ws/, "http"), init));
      far = (response as { webSocket?: SimSocket }).webSocket;
      if (far === undefined) throw new Error(`status ${response.status}`);
      far.attach(this.#run.world, this.#network);
      far.addEventListener("message", ({ data }) => {
        connection.send("down", sizeOf(data), () => emit("message", { data }));
      });
      far.addEventListener("close", (event) => {
        connection.send("down", 0, () => emit("close", event));
      });
      if (isAbandoned) far.close();
      connection.send("down", HEAD_BYTES, () => emit("open"));
    };
    const closeFar = (): void => {
      isAbandoned = true;
      far?.close();
    };
    const socket = {
      readyState: 0,
      binaryType: "blob",
      get receivedBytes(): number | undefined {
        return showsBytes === true ? connection.receivedBytes : undefined;
      },
      addEventListener: (type: string, listener: Listener) => listeners.push({ type, listener }),
      send: (data: Uint8Array | string): void => {
        if (socket.readyState === 0) throw new Error("the WebSocket is still connecting");
        if (!this.connections.has(connection)) return;
        const copy = typeof data === "string" ? data : Uint8Array.from(data);
        connection.send("up", sizeOf(copy), () => far?.send(copy));
      },
      close: (): void => {
        if (this.connections.delete(connection)) connection.send("up", 0, closeFar);
      },
    };
    this.dials += 1;
    connection.onReset = () => emit("close", { code: 1006, reason: "" });
    connection.onDropped = closeFar;
    // TCP's handshake takes a round trip before the upgrade.
    connection.send("up", 0, () =>
      connection.send("down", 0, () =>
        connection.send("up", HEAD_BYTES, () => {
          upgrade().catch(() => connection.send("down", HEAD_BYTES, connection.onReset));
        }),
      ),
    );
    return socket as SocketLike;
  }
}

/** Adds a browser's events until the run ends. All pages share them. Returns a function that fires one. */
export function browserEvents(run: Run): (type: "online" | "visibilitychange") => void {
  const window = new EventTarget();
  const document = new EventTarget();
  // Each socket of each page listens.
  setMaxListeners(Infinity, window, document);
  const added = {
    document,
    addEventListener: window.addEventListener.bind(window),
    removeEventListener: window.removeEventListener.bind(window),
  };
  Object.assign(globalThis, added);
  run.undo.push(() => {
    for (const name of Object.keys(added)) Reflect.deleteProperty(globalThis, name);
  });
  return (type) => void (type === "online" ? window : document).dispatchEvent(new Event(type));
}

interface Segment {
  /** The bytes that have yet to leave. */
  bytes: number;
  readonly deliver: () => void;
}

export class LineConnection {
  /** Nothing leaves before this time of the world, in either direction. */
  stalledUntil = 0;
  /** The bytes that have passed the line toward the page. */
  receivedBytes = 0;
  /** Tells the page that the connection has broken. */
  onReset = (): void => undefined;
  /** Tells the edge. */
  onDropped = (): void => undefined;
  readonly #line: PageLine;
  readonly #network: Isolate;
  readonly #queues: Record<Direction, Segment[]> = { up: [], down: [] };
  #isDead = false;

  constructor(line: PageLine, network: Isolate) {
    this.#line = line;
    this.#network = network;
  }

  send(direction: Direction, bytes: number, deliver: () => void): void {
    const queue = this.#queues[direction];
    queue.push({ bytes, deliver });
    if (queue.length === 1) this.#transmit(direction);
  }

  /** Breaks the connection, and both ends hear of it. */
  reset(): void {
    this.die(0);
    this.#network.after(0, this.onReset);
  }

  /** Breaks the connection silently, as a sleep does. Only the edge hears of it, after the delay. */
  die(milliseconds: number): void {
    this.#isDead = true;
    this.#network.after(milliseconds, () => this.onDropped());
  }

  #transmit(direction: Direction): void {
    const network = this.#network;
    const queue = this.#queues[direction];
    const [segment] = queue;
    if (segment === undefined || this.#isDead) return;
    const stall = this.stalledUntil - network.world.now;
    if (stall > 0) {
      network.after(stall + 1, () => this.#transmit(direction));
      return;
    }
    const bytes = Math.min(segment.bytes, PACKET_BYTES);
    network.after(this.#line.occupy(direction, bytes), () => {
      segment.bytes -= bytes;
      if (direction === "down" && !this.#isDead) this.receivedBytes += bytes;
      if (segment.bytes === 0) {
        queue.shift();
        network.after(this.#line.shape.latencyMilliseconds, () => {
          if (!this.#isDead) segment.deliver();
        });
      }
      this.#transmit(direction);
    });
  }
}

function sizeOf(data: unknown): number {
  return typeof data === "string" ? data.length : (data as ArrayBuffer).byteLength;
}
