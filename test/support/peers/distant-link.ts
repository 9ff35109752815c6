/**
 * A client link to a member with simulated latency, on a manual clock. It joins the client's real
 * connection (`link-connection.ts`) to the member's real session (`link-service.ts`), and keeps frames
 * in order. It has no timeouts, probes or retries, so a test sees only the frames that it has caused.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { serveLink } from "../../../shared/peer/link/link-service.ts";
import type { Services } from "../../../shared/peer/services.ts";
import type { Caller, WatchHandle, WatchListener } from "../../../shared/transport/caller.ts";
import { LinkConnection } from "../../../shared/transport/link-connection.ts";
import type { Endpoint, SocketLike } from "../../../shared/transport/platform.ts";
import type {
  LinkMethod,
  LinkRequest,
  LinkRequestOf,
  LinkResponseOf,
  LinkWelcome,
  WatchCreate,
} from "../../../shared/wire/link.ts";
import type { Clock } from "./clocks.ts";

export interface Distance {
  readonly clock: Clock;
  /** The latency of every frame in either direction. */
  readonly oneWayMilliseconds: number;
  /** An extra delay before calls are sent, so that later frames overtake them. */
  readonly callDelayMilliseconds?: number;
}

/** A timer that never fires. */
const never = () => (): void => undefined;

export class DistantLink implements Caller {
  readonly #distance: Distance;
  readonly #connection: LinkConnection;

  constructor(services: Services, distance: Distance, welcomed: (welcome: LinkWelcome) => void) {
    this.#distance = distance;
    // Only a probe would dial the endpoint.
    const endpoint = { name: "the distant member" } as Endpoint;
    const socket = openSocket(services, distance);
    const greeting = { role: "edge", token: "" } as const;
    this.#connection = new LinkConnection(endpoint, socket, greeting, { schedule: never });
    this.#connection.opened.then(
      ({ welcome }) => welcomed(welcome as LinkWelcome),
      () => undefined,
    );
  }

  async call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
  ): Promise<LinkResponseOf<Method>> {
    const { clock, callDelayMilliseconds } = this.#distance;
    // As in `LinkCaller`, a call's frame is queued a few microtasks late, and a watch's frames at once.
    for (let turn = 0; turn < 5; turn += 1) await Promise.resolve();
    if (callDelayMilliseconds !== undefined) {
      await new Promise<void>((resolve) => void clock.schedule(callDelayMilliseconds, resolve));
    }
    const options = { timeoutMilliseconds: 0, requireLeader: true, schedule: never };
    return (await this.#connection.call(request as LinkRequest, options)) as LinkResponseOf<Method>;
  }

  async watch(create: WatchCreate, listener: WatchListener): Promise<WatchHandle> {
    return this.#connection.watch(create, listener);
  }

  close(): void {
    this.#connection.close();
  }
}

/** Returns an open socket to the member. The client's close takes effect at once, and loses the messages in flight. */
function openSocket(services: Services, { clock, oneWayMilliseconds }: Distance): SocketLike {
  const events = new EventTarget();
  const carry = (arrive: () => void): void => void clock.schedule(oneWayMilliseconds, arrive);
  const session = serveLink(
    services,
    {
      send: (batch) => {
        const data = batch.slice().buffer;
        carry(() => events.dispatchEvent(new MessageEvent("message", { data })));
        return true;
      },
      close: () => carry(() => events.dispatchEvent(new Event("close"))),
      defer: (callback) => clock.defer(callback),
    },
    { clusterId: 1n, memberId: 2n, push: true, accepts: () => true },
  );
  return {
    readyState: 1,
    binaryType: "arraybuffer",
    addEventListener: events.addEventListener.bind(events) as SocketLike["addEventListener"],
    send: (batch) => carry(() => session.receive(batch as Bytes)),
    close: () => session.closed(),
  };
}
