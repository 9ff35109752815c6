/**
 * The sockets that listen on one port. Node takes one connection of each in a turn of its event loop
 * (https://github.com/libuv/libuv/pull/3696), and under load a turn takes milliseconds. With one socket the last of 500
 * clients that came at once, as after a restart, waited for seconds. The kernel spreads them over several.
 */
import * as net from "node:net";
import type { AddressInfo, ListenOptions, Server, Socket } from "node:net";
import { LIMITS } from "../../shared/base/limits.ts";

export interface ListenersOptions {
  taken(socket: Socket): void;
  /** Open connections; the next caller is hung up on. */
  readonly connectionsMax: number;
  /** A caller couldn't be taken. */
  onError(error: Error): void;
}

/** Replies leave when they are written; a client whose machine is gone is noticed by the kernel. */
const SOCKET_OPTIONS = {
  noDelay: true,
  keepAlive: true,
  keepAliveInitialDelay: LIMITS.tcpKeepaliveSeconds * 1000,
} as const;

/**
 * Other systems give all connections to one of several sockets, or refuse them. Before 24.19, Node can't bind a socket
 * without listening (`checkFree`).
 */
const SPREADS = process.platform === "linux" && "BoundSocket" in net;

/**
 * Throws if somebody listens at the address: sockets that share a port would also share it with another process. The
 * probe doesn't listen itself. The kernel would take callers for it, and reset them when it closes.
 */
function checkFree({ host, port, reusePort }: ListenOptions): void {
  for (const each of host === undefined ? ["::", "0.0.0.0"] : [host]) {
    try {
      new net.BoundSocket({ host: each, port, reusePort }).close();
    } catch (error) {
      // Listening tells of other faults, unless they are only that the machine has no IPv6.
      if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") throw error;
    }
  }
}

export class Listeners {
  readonly #options: ListenersOptions;
  readonly #servers = new Set<Server>();
  readonly #left = (): void => {
    this.#connections -= 1;
  };
  #connections = 0;

  constructor(options: ListenersOptions) {
    this.#options = options;
  }

  /** Rejects when the address can't be bound. `count` is for a port that is known, and a host that is no name. */
  async listen(options: ListenOptions, count = 1): Promise<AddressInfo> {
    if (count === 1 || !SPREADS || (options.port ?? 0) === 0) return this.#open(options);
    checkFree(options);
    const opening = Array.from({ length: count }, () =>
      this.#open({ ...options, reusePort: true }),
    );
    // None is left to open after a failure, when the caller closes all.
    await Promise.allSettled(opening);
    return (await Promise.all(opening))[0] as AddressInfo;
  }

  /** Takes nobody new. Resolves once all connections are gone. */
  async close(): Promise<void> {
    const closed = [...this.#servers].map(
      (server) => new Promise((resolve) => void server.close(resolve)),
    );
    await Promise.all(closed);
  }

  #open(options: ListenOptions): Promise<AddressInfo> {
    return new Promise((resolve, reject) => {
      const server = net.createServer(SOCKET_OPTIONS, (socket) => this.#take(socket));
      server.once("error", reject);
      server.listen({ backlog: LIMITS.connectionsWaitingMax, ...options }, () => {
        server.off("error", reject).on("error", (error) => this.#options.onError(error));
        this.#servers.add(server);
        resolve(server.address() as AddressInfo);
      });
    });
  }

  #take(socket: Socket): void {
    const { connectionsMax } = this.#options;
    if (this.#connections >= connectionsMax) {
      socket.destroy();
      return this.#options.onError(new Error(`all ${connectionsMax} connections are in use`));
    }
    this.#connections += 1;
    socket.on("close", this.#left);
    this.#options.taken(socket);
  }
}
