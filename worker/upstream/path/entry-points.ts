/**
 * The deliberate differences between the entry points of the call path (`call-path.ts`). Whatever is
 * not in this table is the same for all of them. `docs/reference/connections.md` has the users' view.
 */

export interface EntryPoint {
  /**
   * Who retries a call that has failed, and so owns its idempotency key. A client must know of every
   * attempt: if it took a second one for the first, and the members had forgotten the write, it would
   * start the write again under a new key.
   */
  readonly retriedBy: "edge" | "client";
  /**
   * Whose region chooses the nearest voter, replica and hub. An HTTP request says where it is from.
   * Other calls don't, so probes find out where the isolate is (`own-region.ts`).
   */
  readonly region: "request" | "isolate";
  /**
   * Which covered reads a replica serves. Under a read lease, a replica's revision is current only for
   * its own prefix. The TypeScript client takes a linearizable read's revision for the whole store's, as
   * `atomically` reads other keys at it. So its linearizable reads of such a prefix go to the members.
   */
  readonly replicas: "all" | "unleased" | "none";
  readonly hubs: boolean;
  /**
   * The most hedges of one route. Each is a subrequest, of which a request may have only 50. The isolate's
   * budget (`hedge.ts`) alone bounds those of a route that serves calls for hours.
   */
  readonly hedgesMax: number;
  /** Whether a route may serve many requests. It must then keep nothing that is in flight. */
  readonly spansRequests: boolean;
}

const FEW = 4;
const MANY = Number.POSITIVE_INFINITY;

// oxfmt-ignore
export const ENTRY_POINTS = {
  http:       { retriedBy: "edge",   region: "request", replicas: "all",      hubs: true,  hedgesMax: FEW,  spansRequests: false },
  binding:    { retriedBy: "edge",   region: "isolate", replicas: "all",      hubs: true,  hedgesMax: FEW,  spansRequests: false },
  openStore:  { retriedBy: "edge",   region: "isolate", replicas: "unleased", hubs: true,  hedgesMax: MANY, spansRequests: true },
  socket:     { retriedBy: "client", region: "request", replicas: "unleased", hubs: true,  hedgesMax: MANY, spansRequests: false },
  post:       { retriedBy: "client", region: "request", replicas: "unleased", hubs: true,  hedgesMax: FEW,  spansRequests: false },
  // A user of etcd has only its own socket, because every other connection signs in as the edge's user.
  userSocket: { retriedBy: "client", region: "request", replicas: "none",     hubs: false, hedgesMax: 0,    spansRequests: false },
  // These are the calls of hubs, of health checks and of the stores' directory.
  internal:   { retriedBy: "edge",   region: "request", replicas: "all",      hubs: false, hedgesMax: FEW,  spansRequests: false },
} as const satisfies Record<string, EntryPoint>;
