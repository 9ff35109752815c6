/** Types for workerd's WebSocket extensions: `WebSocketPair`, and a response that carries a socket. */
import type { Bytes } from "../../shared/base/bytes.ts";
import type { SocketLike } from "../../shared/transport/platform.ts";

/** The server end of a WebSocket. Frames are text or binary. */
export interface ServerSocket extends Omit<SocketLike, "send"> {
  accept(): void;
  send(data: Bytes | string): void;
}

interface WorkerdGlobals {
  readonly WebSocketPair?: new () => { 0: SocketLike; 1: ServerSocket };
}

/** The globals are read at each use, because other runtimes don't have them. */
export const workerd = globalThis as unknown as WorkerdGlobals;

export type UpgradeResponse = Response & { readonly webSocket?: ServerSocket | null };
