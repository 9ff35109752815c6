/** What all calls of one caller share on the call path: its store, its tenant, its region and its entry point. */
import type { RpcError } from "../../../shared/api/errors.ts";
import { unaryAdmission, type CallAdmission } from "../../../shared/transport/call-admission.ts";
import type { Functions } from "../../../shared/sdk/client/functions/functions.ts";
import type { LinkRequest, LinkRequestOf, LinkWelcome } from "../../../shared/wire/link.ts";
import { mayWriteAny, type Grant } from "../../auth/grant.ts";
import { lanesFor, relayTenant } from "../../auth/scoped-identity.ts";
import type { EdgeEnv } from "../bindings.ts";
import { jurisdictionOf, type EdgeConfig } from "../edge-config.ts";
import { EdgeFunctions } from "../edge-functions.ts";
import { LeaseHubs } from "../lease-hubs.ts";
import { MemberCaller, type ClientOptions } from "../members/member-caller.ts";
import { membersAs, observedMembers, type Members } from "../members/members.ts";
import { visibleError } from "../members/visible-error.ts";
import { ownRegion } from "../voters/own-region.ts";
import type { EntryPoint } from "./entry-points.ts";

export interface RouteOptions {
  readonly entry: EntryPoint;
  readonly env: EdgeEnv;
  /** The region that the caller's request has named. */
  readonly region?: string | undefined;
  /** The app's functions. */
  readonly functions?: Functions | undefined;
  /** For a call without a timeout of its own, the time that the members share in its first round of attempts. */
  readonly firstRoundMilliseconds?: number | undefined;
  /** Hears the error of each subrequest that a call makes to a member or a hub. */
  readonly onFailure?: (error: unknown) => void;
}

/** The cluster that each ring's members have last named, to any caller of the isolate. */
const CLUSTERS = new WeakMap<Members, bigint>();

export class CallRoute {
  readonly config: EdgeConfig;
  readonly entry: EntryPoint;
  /** The store's members, as this caller's tenant reaches them. */
  readonly members: Members;
  /** Calls those members directly, past every stage. */
  readonly client: MemberCaller;
  /** The region that the caller's request has named. */
  readonly region: string | undefined;
  readonly mayWrite: boolean;
  /** The tag under which the caller takes turns with other tenants. */
  readonly tenant: number;
  /** The latest welcome that `client` has heard from a member. */
  welcome: LinkWelcome | undefined;
  hedgesLeft: number;
  /** The gets that may yet leave before the nearest member is known. Each may waste a subrequest. */
  earlyReadsLeft = 4;
  /** The caller's cluster, once the Worker's hubs have turned out to serve another. */
  clusterWithoutHubs: bigint | undefined;
  readonly #options: RouteOptions;
  readonly #grant: Grant | undefined;
  /** Undefined in a serverless store, because its voters run the functions. */
  readonly #declared: Functions | undefined;
  #functions: EdgeFunctions | undefined;
  #hubs: LeaseHubs | undefined;

  /** The route only tags calls with the tenant of `grant`. It is the gate that authorizes them. */
  constructor(
    config: EdgeConfig,
    grant: Grant | undefined,
    options: RouteOptions,
    clientOptions: Omit<ClientOptions, "onWelcome"> = {},
  ) {
    const { platform, settings } = config;
    const isServerless = config.voters !== undefined;
    this.config = config;
    this.entry = options.entry;
    this.region = options.region;
    this.mayWrite = grant !== undefined && mayWriteAny(grant);
    this.tenant = relayTenant(grant);
    this.hedgesLeft = options.entry.hedgesMax;
    this.#options = options;
    this.#grant = grant;
    this.#declared = isServerless ? undefined : options.functions;
    const members = isServerless ? membersAs(this.tenant, config.members) : config.members;
    this.members = options.onFailure ? observedMembers(members, options.onFailure) : members;
    const lanes = lanesFor(grant, config.lanes);
    const onWelcome = (welcome: LinkWelcome): void => {
      this.welcome = welcome;
      CLUSTERS.set(config.members, welcome.clusterId);
    };
    this.client = new MemberCaller(
      { members: this.members, health: config.health, lanes, platform, settings },
      { ...clientOptions, onWelcome },
    );
  }

  /** The members' cluster, if this isolate has heard from them. */
  get membersCluster(): bigint | undefined {
    return CLUSTERS.get(this.config.members);
  }

  /** The admission control that all of this isolate's calls to the store share, except those on sockets. */
  get admission(): CallAdmission | undefined {
    return unaryAdmission(this.config.lanes, this.config.platform);
  }

  get firstRoundMilliseconds(): number {
    return this.#options.firstRoundMilliseconds ?? Infinity;
  }

  /** Returns the error as this caller may see it. */
  visible<Thrown>(error: Thrown): Thrown | RpcError {
    return visibleError(error, this.config.listed, this.#grant);
  }

  /** Whether the request calls a function that the edge itself must run. */
  runsFunction(request: LinkRequest): request is LinkRequestOf<"run"> {
    return request.method === "run" && this.#declared !== undefined;
  }

  /** The runner of the app's functions, if the edge runs them. A runner counts its calls in flight. */
  get functions(): EdgeFunctions | undefined {
    if (this.#declared === undefined) return undefined;
    if (this.entry.spansRequests) return new EdgeFunctions(this.#declared, this.config.members);
    return (this.#functions ??= new EdgeFunctions(this.#declared, this.config.members));
  }

  /** The store's lease hubs, if the Worker has their binding. */
  get hubs(): LeaseHubs | undefined {
    const { env, onFailure } = this.#options;
    if (env.LEASE_HUB === undefined) return undefined;
    return (this.#hubs ??= new LeaseHubs(env.LEASE_HUB, this.config, onFailure));
  }

  /** Returns the region of the caller's replicas and hubs, or undefined if it isn't known in time. */
  async findRegion(milliseconds: number): Promise<string | undefined> {
    if (this.entry.region === "request") return this.region;
    return ownRegion(jurisdictionOf(this.config)).find(this.#options.env, milliseconds);
  }

  /** Precedes a call to a voter. For an HTTP request, the app has already chosen the nearest one. */
  seekNearestVoter(): void {
    if (this.entry.region === "isolate") this.config.voters?.seekNearest();
  }
}
