/** The entry point of `quorate/client` on Node: the same client, with the WebSocket of `ws`. */
import { connectOn } from "../shared/sdk/client/store/connect.ts";
import type { ConnectOptions, Store } from "../shared/sdk/client/index.ts";
import { openPacedSocket } from "./network/paced-sockets.ts";

export * from "../shared/sdk/client/index.ts";

export function connect(options: ConnectOptions): Store<string> {
  // Bun and Deno also resolve this entry point, and their own WebSockets are good enough.
  const isNode = !("Bun" in globalThis || "Deno" in globalThis);
  return connectOn(isNode ? { openSocket: openPacedSocket } : {}, options);
}
