/**
 * A socket's connections to replicas. A call for each read would use up the request's subrequests, so
 * each replica gets one link, which its first read opens.
 */
import { RpcError } from "../../../shared/api/errors.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { within } from "../../../shared/base/time/timers.ts";
import { isEndpointFailure } from "../../../shared/transport/endpoint-health.ts";
import { LinkConnection } from "../../../shared/transport/link-connection.ts";
import type { LinkRequest } from "../../../shared/wire/link.ts";
import type { MemberCaller, Reply } from "../../upstream/members/member-caller.ts";
import type { Member } from "../../upstream/members/members.ts";

/** Further reads go to the member, whose link has backpressure. */
const IN_FLIGHT_MAX = 128;
/** The dials of one socket, well within a request's subrequests. Afterwards its reads go to the member. */
const DIALS_MAX = 100;

export class ReplicaLinks {
  readonly #client: MemberCaller;
  /** The links by the replicas' names. */
  readonly #links = new Map<string, Promise<LinkConnection>>();
  #inFlight = 0;
  #dials = 0;

  /** `client` has the edge's credentials and clock. */
  constructor(client: MemberCaller) {
    this.#client = client;
  }

  hasRoomFor(replica: Member): boolean {
    const canConnect = this.#links.has(replica.name) || this.#dials < DIALS_MAX;
    return canConnect && this.#inFlight < IN_FLIGHT_MAX;
  }

  /** The timeout includes opening the link. */
  async read(replica: Member, request: LinkRequest, milliseconds: number): Promise<Reply> {
    const { platform } = this.#client.options;
    const deadline = platform.now() + milliseconds;
    const opening = this.#links.get(replica.name) ?? this.#dial(replica);
    this.#links.set(replica.name, opening);
    this.#inFlight += 1;
    try {
      const late = () =>
        new RpcError("deadlineExceeded", "the replica did not respond in time", {
          code: "unreachable",
        });
      const link = await within(opening, { milliseconds }, late);
      if (link.closed)
        throw new RpcError("unavailable", "the link to the replica has closed", {
          code: "unreachable",
        });
      const timeoutMilliseconds = Math.max(1, deadline - platform.now());
      const response = await link.call(request, { timeoutMilliseconds, requireLeader: true });
      return { response, welcome: link.welcome };
    } catch (error) {
      // A refusal concerns only this read.
      const isBroken = isEndpointFailure(error);
      if (isBroken && this.#links.get(replica.name) === opening) this.#drop(replica.name);
      throw error;
    } finally {
      this.#inFlight -= 1;
    }
  }

  close(): void {
    this.#dials = DIALS_MAX;
    for (const name of this.#links.keys()) this.#drop(name);
  }

  async #dial(replica: Member): Promise<LinkConnection> {
    this.#dials += 1;
    try {
      return await new LinkConnection(replica, await replica.dial(), this.#client.greeting).opened;
    } catch (error) {
      // The error has no cause, so that an overloaded replica's link is dropped like any other.
      throw new RpcError("unavailable", `the replica can't be reached: ${messageOf(error)}`, {
        code: "unreachable",
      });
    }
  }

  #drop(name: string): void {
    const opening = this.#links.get(name);
    this.#links.delete(name);
    opening?.then(
      (link) => link.close(),
      () => undefined,
    );
  }
}
