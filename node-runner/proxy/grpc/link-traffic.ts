/** Counts the connections and the received bytes of all of a proxy's links. */
import type { SocketLike } from "../../../shared/transport/platform.ts";

export class LinkTraffic {
  /** The handshakes that have succeeded, and those among them that replaced a link's earlier connection. */
  connections = 0;
  reconnects = 0;
  #closedBytes = 0;
  readonly #open = new Set<SocketLike>();

  /** It includes the bytes of a message that is still arriving. */
  get receivedBytes(): number {
    let bytes = this.#closedBytes;
    for (const { receivedBytes = 0 } of this.#open) bytes += receivedBytes;
    return bytes;
  }

  count(socket: SocketLike): void {
    this.#open.add(socket);
    socket.addEventListener("close", () => {
      if (this.#open.delete(socket)) this.#closedBytes += socket.receivedBytes ?? 0;
    });
  }
}
