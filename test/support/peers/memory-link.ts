/**
 * An in-memory platform for the client: WebSockets and POSTs go straight to `serveLink`. A test can
 * make an endpoint refuse, blackhole or cut connections, and can supply the clock.
 */
import { connect } from "../../../shared/sdk/client/index.ts";
import type { ClientPlatform, Store } from "../../../shared/sdk/client/index.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { exchangeLink } from "../../../shared/peer/link/link-exchange.ts";
import { serveLink } from "../../../shared/peer/link/link-service.ts";
import type { LinkPort } from "../../../shared/peer/link/link-service.ts";
import type { Services } from "../../../shared/peer/services.ts";
import { MemorySocket } from "../../../shared/sdk/testing/memory-socket.ts";
import { defer } from "../../../shared/sdk/testing/real-clock.ts";
import type { SocketSession } from "../../../shared/sdk/testing/test-edge.ts";
import { joinBatches } from "../../../shared/wire/link-codec.ts";
import { interceptEvents } from "../clients/socket-events.ts";
import type { MemoryServices } from "./memory-services.ts";

const MEMBER = { clusterId: 1n, memberId: 2n };
/** The member's end of a connection that it never serves, even after it has recovered. */
const HANGING: SocketSession = { receive() {}, closed() {} };

/** A member at an address. "down" refuses connections, and "silent" accepts them but never responds. */
export class Endpoint<Served extends Services = MemoryServices> {
  state: "up" | "down" | "silent" = "up";
  readonly services: Served;
  accepts: (token: string) => boolean = (token) => token !== "wrong";
  /** Messages that arrived, each a batch of frames. */
  batches = 0;
  readonly #ports = new Map<MemorySocket, LinkPort>();

  constructor(services: Served) {
    this.services = services;
  }

  /** The clients' ends of the connections that the member serves. */
  get sockets(): ReadonlySet<MemorySocket> {
    return new Set(this.#ports.keys());
  }

  openSocket(): MemorySocket {
    const socket: MemorySocket = new MemorySocket(
      (port) => this.#accept(socket, port),
      () => this.#ports.delete(socket),
    );
    return interceptEvents(socket, ({ type }, deliver) => {
      if (this.state === "up" || type === "error" || type === "close") deliver();
    });
  }

  /** Breaks all connections at once. */
  cutAll(): void {
    for (const socket of this.sockets) socket.cut();
  }

  /** Closes all connections, after sending the batch `last`. Resolves once the clients have seen the close. */
  closeAll(code: number, reason: string, last?: Bytes): Promise<void> {
    for (const port of this.#ports.values()) {
      if (last !== undefined) port.send(last);
      port.close(code, reason);
    }
    return new Promise((resolve) => defer(resolve));
  }

  #accept(socket: MemorySocket, port: LinkPort): SocketSession | undefined {
    if (this.state === "down") return undefined;
    if (this.state === "silent") return HANGING;
    this.#ports.set(socket, port);
    const accepts = (token: string): boolean => this.accepts(token);
    const session = serveLink(this.services, port, { ...MEMBER, push: true, accepts });
    return {
      receive: (batch) => {
        this.batches += 1;
        if (this.state === "up") session.receive(batch);
      },
      closed: () => session.closed(),
    };
  }
}

/** Connects a client to one member's services. */
export function connectTo(services: Services): Store<string> {
  const url = "http://member";
  return connect({ endpoints: [url], platform: memoryPlatform({ [url]: new Endpoint(services) }) });
}

/** Endpoints by their base URL. */
export function memoryPlatform(
  endpoints: Readonly<Record<string, Endpoint<Services>>>,
): ClientPlatform {
  const find = (url: string): Endpoint<Services> => {
    const base = url.replace(/^ws/, "http").replace(/\/link$/, "");
    const endpoint = endpoints[base];
    if (endpoint === undefined) throw new Error(`no endpoint at ${base}`);
    return endpoint;
  };
  return {
    openSocket: (url) => find(url).openSocket(),
    async fetch(url, { body, signal }) {
      const endpoint = find(url);
      if (endpoint.state === "down") throw new TypeError("fetch failed");
      if (endpoint.state === "silent") {
        await new Promise((_, reject) => {
          signal.addEventListener("abort", () => reject(new Error("aborted")), { once: true });
        });
      }
      const link = { ...MEMBER, accepts: endpoint.accepts, defer };
      const batches = await exchangeLink(endpoint.services, body.slice(), link).response;
      const answer = Uint8Array.from(joinBatches(batches)).buffer;
      return { status: 200, arrayBuffer: async () => answer };
    },
    now: () => performance.now(),
    random: () => 0.5,
    randomBytes: (count) => crypto.getRandomValues(new Uint8Array(count)),
  };
}
