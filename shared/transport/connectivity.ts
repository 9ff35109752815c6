/**
 * The states of a client's link, which are those of a gRPC channel. Only a call or a watch starts a dial.
 *
 *     idle --a call or a watch--> connecting --a welcome--> ready
 *      ^                           |   |   ^                  |
 *      +---the token is rejected---+   |   | a call, or later |
 *      |           every endpoint fails v  | a watch          |
 *      |                              backoff                 |
 *      +----------the connection fails, or is replaced--------+
 *
 * Closing the client leads from any state to `shutdown`, which is final.
 */
import type { RpcError } from "../api/errors.ts";
import type { LinkConnection } from "./link-connection.ts";

export type Connectivity =
  | { readonly kind: "idle" | "shutdown" }
  /** All calls and watches share the dial. */
  | { readonly kind: "connecting"; readonly dial: Promise<LinkConnection> }
  /** The dial resolves to the connection. */
  | {
      readonly kind: "ready";
      readonly dial: Promise<LinkConnection>;
      readonly connection: LinkConnection;
    }
  /** Until that time, watches fail with the dial's error. Each call has a backoff of its own. */
  | { readonly kind: "backoff"; readonly until: number; readonly error: RpcError };

const SUCCESSORS: Readonly<Record<Connectivity["kind"], readonly Connectivity["kind"][]>> = {
  idle: ["connecting", "shutdown"],
  connecting: ["ready", "backoff", "idle", "shutdown"],
  ready: ["idle", "shutdown"],
  backoff: ["connecting", "shutdown"],
  shutdown: [],
};

export function mayFollow(previous: Connectivity, next: Connectivity): boolean {
  return SUCCESSORS[previous.kind].includes(next.kind);
}
