/**
 * The binding `MEMBER_NETWORK` for runtimes other than workerd: a `fetch` that also opens
 * WebSockets, as workerd's does when a request has the header `Upgrade`.
 */
import { CLOSE_NORMAL } from "../../shared/wire/close-codes.ts";
import type { MemberNetwork } from "../upstream/bindings.ts";
import { PendingSocket, Upgraded } from "../http/pending-socket.ts";
import type { EventSocket } from "../http/pending-socket.ts";

/** The option `headers` is no standard, but Node, Deno, Bun and `ws` all have it. */
export type SocketClass = new (
  url: string,
  options?: { headers: Record<string, string> },
) => EventSocket;

export function memberNetwork(socketClass: SocketClass | undefined): MemberNetwork {
  return {
    fetch(url, init) {
      const { upgrade, ...headers } = Object.fromEntries(new Headers(init.headers));
      if (upgrade !== "websocket") return fetch(url, init);
      const Socket = socketClass ?? (globalThis as unknown as Globals).WebSocket;
      if (Socket === undefined) {
        const advice = 'pass { WebSocket } from the package "ws" to createProxy';
        return Promise.reject(new Error(`this runtime has no WebSocket client: ${advice}`));
      }
      const options = Object.keys(headers).length === 0 ? undefined : { headers };
      return opened(new Socket(url.replace(/^http/, "ws"), options), init.signal ?? undefined);
    },
  };
}

interface Globals {
  readonly WebSocket?: SocketClass;
}

function opened(socket: EventSocket, signal: AbortSignal | undefined): Promise<Response> {
  const pending = new PendingSocket();
  pending.attach(socket, {
    get bufferedAmount() {
      return socket.bufferedAmount ?? 0;
    },
    send: (data) => socket.send(data),
    // A standard client throws for the codes that only servers may send.
    close: (_code, reason) => socket.close(CLOSE_NORMAL, reason),
  });
  return new Promise((resolve, reject) => {
    signal?.addEventListener("abort", () => {
      reject(new Error("timed out"));
      socket.close();
    });
    socket.addEventListener("open", () => resolve(new Upgraded(pending)));
    pending.addEventListener("close", () => reject(new Error("the WebSocket did not open")));
  });
}
