/**
 * The client with which the edge and its objects call a store, whether its members are URLs or voters.
 * It is the TypeScript client's transport with the edge's credentials, and the only place that builds one.
 *
 * `call` retries and fails over, `attempt` tries the current member once, and `send` one given endpoint.
 * A client holds no socket between calls, so it may outlive a request. A link from `openLink` may not.
 */
import type { Schedule } from "../../../shared/base/time/timers.ts";
import type { Caller } from "../../../shared/transport/caller.ts";
import { reportFailure } from "../../../shared/transport/endpoint-health.ts";
import { SessionMark } from "../../../shared/sdk/client/data/consistency.ts";
import type { ClientCore } from "../../../shared/sdk/client/store/core.ts";
import { Endpoints, type Ring } from "../../../shared/transport/endpoints.ts";
import { LeaseKeeper } from "../../../shared/sdk/client/store/lease.ts";
import { heard, LinkCaller, type CallerOptions } from "../../../shared/transport/link-caller.ts";
import type { Greeting } from "../../../shared/transport/token.ts";
import {
  unaryCall,
  exchangeFrames,
  roundedTimeout,
  type CallFrame,
  type UnaryOptions,
} from "../../../shared/transport/unary-call.ts";
import type { ClientPlatform, Endpoint } from "../../../shared/transport/platform.ts";
import { UnaryCaller } from "../../../shared/transport/unary-caller.ts";
import type { Lanes } from "../../../shared/transport/write-lanes.ts";
import type { WriteIdentity } from "../../../shared/wire/command.ts";
import { isKeyWrite, isLinkWrite } from "../../../shared/wire/link.ts";
import type { LinkMethod, LinkRequest, LinkRequestOf } from "../../../shared/wire/link.ts";
import type { LinkResponse, LinkResponseOf, LinkWelcome } from "../../../shared/wire/link.ts";
import type { Settings } from "../../settings/settings.ts";
import type { HealthTable } from "./member-health.ts";
import type { Member, Members } from "./members.ts";

/** The part of an `EdgeConfig` that a client needs. */
export interface ClientConfig {
  readonly members: Members;
  readonly health: HealthTable;
  readonly lanes: Lanes;
  readonly platform: ClientPlatform;
  readonly settings: Pick<Settings, "credentials" | "timeoutMilliseconds">;
}

export interface ClientOptions extends Pick<CallerOptions, "schedule" | "dial" | "onWelcome"> {
  /** The default is the edge's timeout. */
  readonly timeoutMilliseconds?: number | undefined;
  /** The name of a named store, for a client that must notice when it is deleted and created again. */
  readonly storeName?: string | undefined;
}

export interface AttemptOptions extends Omit<UnaryOptions, "greeting" | "write" | "heard"> {
  readonly identity?: WriteIdentity | undefined;
  /** Gets the handshake of an `attempt`. If it throws, the attempt fails. */
  readonly heard?: UnaryOptions["heard"];
  /** Returns the endpoint by which the call reaches the member, if not the member itself. */
  readonly via?: (member: Member) => Endpoint;
}

/** A response, with the handshake of the endpoint that gave it. */
export interface Reply<Response = LinkResponse> {
  readonly response: Response;
  readonly welcome: LinkWelcome | undefined;
}

export interface ReadReplies {
  /** The responses, in the order of their reads. A read that has failed has none. */
  readonly responses: readonly (LinkResponse | undefined)[];
  readonly welcome: LinkWelcome | undefined;
}

export class MemberCaller extends UnaryCaller {
  readonly options: CallerOptions & Greeting;
  readonly #members: Members;
  readonly #health: HealthTable;

  constructor(config: ClientConfig, given: ClientOptions = {}) {
    const { members, health, lanes, platform, settings } = config;
    // All clients share which member is current, but each has its own connection state and listeners.
    const endpoints = new Endpoints(members);
    endpoints.storeName = given.storeName;
    const options: CallerOptions & Greeting = {
      ...given,
      endpoints,
      lanes,
      platform,
      role: "edge",
      token: settings.credentials,
      timeoutMilliseconds: given.timeoutMilliseconds ?? settings.timeoutMilliseconds,
    };
    super(options);
    this.options = options;
    this.#members = members;
    this.#health = health;
  }

  /** Returns a transport with one WebSocket, to the members or to another ring. It connects at its first use. */
  openLink(ring?: Ring): LinkCaller {
    const endpoints = ring === undefined ? this.options.endpoints : new Endpoints(ring);
    return new LinkCaller({ ...this.options, endpoints, order: "writes" });
  }

  /** Returns the core of a `Store`, over this client or over one of its links. */
  core(caller: Caller = this): ClientCore {
    const { endpoints, lanes, platform } = this.options;
    const leases = new LeaseKeeper(caller, platform);
    return { caller, endpoints, leases, session: new SessionMark(endpoints), sharedLanes: lanes };
  }

  /** Makes one attempt at the current member. If that member has failed, the next call goes to another. */
  async attempt<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    how: AttemptOptions,
  ): Promise<LinkResponseOf<Method>> {
    const member = this.#members.current;
    const endpoint = how.via?.(member) ?? member;
    // Only a write's result shows that the member commits, and only a write's timeout is explained by its queue.
    const isTracked = this.#members.count > 1 && isKeyWrite(request as LinkRequest);
    const health = isTracked ? this.#health.of(member) : undefined;
    const sentAt = isTracked ? Date.now() : 0;
    try {
      const response = await this.#post(endpoint, request, how, (welcome) => {
        heard(this.options, welcome);
        how.heard?.(welcome);
      });
      health?.writesEnded({ sentAt, hasSuccess: true, hasBackpressure: false });
      return response;
    } catch (error) {
      reportFailure(this.options.endpoints, member, "attempt", error, health?.isServingQueue);
      throw error;
    }
  }

  /** Sends a call to one member or replica. Neither its reply nor its failure affects later calls. */
  async send<Method extends LinkMethod>(
    endpoint: Endpoint,
    request: LinkRequestOf<Method>,
    how: AttemptOptions,
  ): Promise<Reply<Extract<LinkResponse, { method: Method }>>> {
    let welcome: LinkWelcome | undefined;
    const response = await this.#post(endpoint, request, how, (frame) => {
      welcome = frame;
    });
    return { response: response as Extract<LinkResponse, { method: Method }>, welcome };
  }

  /** Like `send`, for several reads in one batch. Their responses share the size limit of one. */
  async sendReads(
    endpoint: Endpoint,
    reads: readonly CallFrame[],
    schedule: Schedule,
  ): Promise<ReadReplies> {
    // The ids are positions, so that a relay can merge the equal batches of different clients.
    const calls = reads.map((read, position) => ({
      ...read,
      id: position + 1,
      timeoutMilliseconds: roundedTimeout(read.timeoutMilliseconds || this.timeoutMilliseconds),
    }));
    let welcome: LinkWelcome | undefined;
    const replies = await exchangeFrames(endpoint, calls, {
      greeting: this.greeting,
      timeoutMilliseconds: Math.max(...calls.map((call) => call.timeoutMilliseconds)),
      schedule,
      write: false,
      heard: (frame) => {
        welcome = frame;
      },
    });
    const responses: (LinkResponse | undefined)[] = [];
    for (const reply of replies) {
      if (reply.kind === "result") responses[reply.id - 1] = reply.response;
    }
    return { responses, welcome };
  }

  /** Sends only a hello. Its response gives later writes the floor of their idempotency keys. */
  async handshake(member: Member, how: AttemptOptions): Promise<void> {
    await exchangeFrames(member, [], {
      ...how,
      greeting: this.greeting,
      write: false,
      heard: (welcome) => heard(this.options, welcome),
    });
  }

  get greeting(): Greeting {
    const { role, token } = this.options;
    return { role, token };
  }

  #post<Method extends LinkMethod>(
    endpoint: Endpoint,
    request: LinkRequestOf<Method>,
    how: AttemptOptions,
    onWelcome: UnaryOptions["heard"],
  ): Promise<LinkResponseOf<Method>> {
    const write = isLinkWrite(request as LinkRequest);
    const options = { ...how, greeting: this.greeting, write, heard: onWelcome };
    return unaryCall(endpoint, { request, identity: how.identity }, options);
  }
}
