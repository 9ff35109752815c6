/**
 * The proxy's links to the edge. A link is authenticated once, by its hello, so each set of
 * credentials has its own. All callers without credentials share one.
 */
import type { ConnectionOptions } from "node:tls";
import { RpcError } from "../../../shared/api/errors.ts";
import { assert } from "../../../shared/base/assert.ts";
import type { Credentials, Header } from "../../../shared/peer/services.ts";
import type { ClientPlatform, SocketLike } from "../../../shared/transport/platform.ts";
import { endpointsAt } from "../../../shared/transport/endpoints.ts";
import { LinkCaller } from "../../../shared/transport/link-caller.ts";
import { WriteLanes } from "../../../shared/transport/write-lanes.ts";
import type { LinkHeader, PresentedToken } from "../../../shared/wire/link.ts";
import { USER_LINK_QUERY, userHello } from "../../../shared/wire/user-link.ts";
import { urlOf, type Endpoint } from "../../network/client/endpoint.ts";
import { platformWith } from "../../network/client/link-platform.ts";
import { LinkTraffic } from "./link-traffic.ts";

/** A quarter of the sockets that a voter takes before it counts as full. */
export const LINKS_MAX = 250;
/** The calls and watch streams of one link. A member takes 1024 streams on it. */
const USES_MAX = 1000;
/** An unused link is closed after this time. Each sign-in brings a new token, and so a new link. */
const IDLE_MILLISECONDS = 5 * 60_000;

/** How the proxy reaches its store. */
export interface EdgeAccess {
  /** Its URL includes the path of a named store. */
  readonly endpoint: Endpoint;
  readonly tls: ConnectionOptions;
  /** Returns the edge's secret or a JWT. It is called for each connection, and never throws. */
  readonly token: () => string;
  /** The longest time of a call without a deadline, retries included. */
  readonly timeoutMilliseconds: number;
}

/** What all links share. */
interface LinkParts {
  readonly edge: EdgeAccess;
  readonly platform: ClientPlatform;
  readonly traffic: LinkTraffic;
}

/** One WebSocket, which connects on demand and again after a failure. */
export class Link {
  readonly caller: LinkCaller;
  /** Identifies the credentials. */
  readonly key: string;
  /** The calls and watch streams that use it: at most `USES_MAX`. */
  uses = 0;
  /** When its last use ended, by `performance.now()`. */
  releasedAt = 0;
  #clusterId = 0n;
  #memberId = 0n;
  #hasConnected = false;

  constructor(key: string, user: Credentials | undefined, parts: LinkParts) {
    const { edge, platform: base, traffic } = parts;
    this.key = key;
    const query = user === undefined ? "" : USER_LINK_QUERY;
    const openSocket = async (url: string): Promise<SocketLike> => {
      const socket = await base.openSocket(url + query);
      traffic.count(socket);
      return socket;
    };
    const platform: ClientPlatform = { ...base, openSocket };
    this.caller = new LinkCaller({
      role: "client",
      platform,
      endpoints: endpointsAt(urlOf(edge.endpoint), platform),
      lanes: new WriteLanes((count) => platform.randomBytes(count)),
      timeoutMilliseconds: edge.timeoutMilliseconds,
      get token(): PresentedToken {
        return user === undefined ? edge.token() : userHello(edge.token(), user);
      },
      onWelcome: (welcome) => {
        traffic.connections += 1;
        if (this.#hasConnected) traffic.reconnects += 1;
        this.#hasConnected = true;
        this.#clusterId = welcome.clusterId;
        // A regional relay has no member id, and etcd's clients take 0 for "no member".
        this.#memberId = welcome.server === "member" ? welcome.memberId : welcome.clusterId;
      },
    });
  }

  headerOf({ revision, raftTerm }: LinkHeader): Header {
    return { clusterId: this.#clusterId, memberId: this.#memberId, revision, raftTerm };
  }

  /** Ends a use that `Links.acquire` began. */
  release(): void {
    assert(this.uses > 0, "a link is released once for each use");
    this.uses -= 1;
    this.releasedAt = performance.now();
  }
}

export class Links {
  readonly traffic: LinkTraffic = new LinkTraffic();
  readonly #parts: LinkParts;
  readonly #links = new Set<Link>();

  constructor(edge: EdgeAccess, platform: ClientPlatform = platformWith(edge.tls)) {
    this.#parts = { edge, platform, traffic: this.traffic };
  }

  get count(): number {
    return this.#links.size;
  }

  /** Returns a link with room for one more call or stream. The caller releases it. */
  acquire(user: Credentials | undefined): Link {
    const key = user === undefined ? "" : JSON.stringify([user.token, user.password]);
    const link = this.#find(key) ?? this.#add(key, user);
    link.uses += 1;
    return link;
  }

  /** Closes the links that have been unused for this long. */
  closeIdle(milliseconds: number = IDLE_MILLISECONDS): void {
    const now = performance.now();
    for (const link of this.#links) {
      if (link.uses > 0 || now - link.releasedAt < milliseconds) continue;
      link.caller.close();
      this.#links.delete(link);
    }
  }

  close(): void {
    for (const link of this.#links) link.caller.close();
  }

  #find(key: string): Link | undefined {
    for (const link of this.#links) {
      if (link.key === key && link.uses < USES_MAX) return link;
    }
    return undefined;
  }

  #add(key: string, user: Credentials | undefined): Link {
    if (this.#links.size >= LINKS_MAX) this.closeIdle(0);
    if (this.#links.size >= LINKS_MAX) {
      const text = `the proxy's ${LINKS_MAX} connections to the edge are in use, one for each signed-in client: run more proxies`;
      throw new RpcError("resourceExhausted", text);
    }
    const link = new Link(key, user, this.#parts);
    this.#links.add(link);
    return link;
  }
}
