/**
 * The state that all views of a client share: transport, leases, session revision and connection
 * state. Each sign-in gets a new transport and new leases. Watches, leases and calls in flight keep
 * the transport that they started on, so nothing of one user is ever retried as the next.
 */
import type { PresentedToken } from "../../../wire/link.ts";
import { refuse } from "../../../api/arguments.ts";
import type { ClientCache } from "./cache/client-cache.ts";
import { unaryAdmission } from "../../../transport/call-admission.ts";
import { closedError } from "../../../transport/caller.ts";
import type { Caller } from "../../../transport/caller.ts";
import type { Connection } from "../../../transport/connection.ts";
import { SessionMark } from "../data/consistency.ts";
import type { Endpoints } from "../../../transport/endpoints.ts";
import { LeaseKeeper } from "./lease.ts";
import { LinkCaller } from "../../../transport/link-caller.ts";
import type { CallerOptions } from "../../../transport/link-caller.ts";
import { OrderedCaller } from "../../../transport/ordered-caller.ts";
import { UnaryCaller } from "../../../transport/unary-caller.ts";
import type { Credentials } from "../../../transport/token.ts";
import { batchedExchange } from "../../../transport/post-batcher.ts";
import { userMemoryOf } from "./client-memory.ts";
import type { Sharing } from "./sharing.ts";
import type { Lanes } from "../../../transport/write-lanes.ts";

export interface ClientCore {
  readonly caller: Caller;
  readonly leases: Pick<LeaseKeeper, "grant" | "close" | "closings">;
  readonly session: Pick<SessionMark, keyof SessionMark>;
  readonly endpoints: Connection;
  /** How to open another socket as the same user. Absent if the client has no endpoints. */
  readonly dialer?:
    | Pick<CallerOptions, "endpoints" | "platform" | "role" | "token" | "fallback">
    | undefined;
  /** The socket's transport, if the client has one that it may reconnect. */
  readonly link?: Pick<LinkCaller, "presented" | "reconnect"> | undefined;
  /** The write lanes, if all of an isolate's clients of this store share them. They then identify the store. */
  readonly sharedLanes?: Lanes;
  /** The current user's cache. Absent if every read must reach `caller`, which authorizes it. */
  readonly cache?: ClientCache | undefined;
  /** @internal The cache of the store that this one was made from, which its writes must invalidate. */
  readonly originCache?: ClientCache | undefined;
  /** Absent if the client's credentials are fixed. */
  signIn?(credentials: Credentials | undefined): void;
  /** Called when the client is closed. */
  onClose?: () => void;
}

interface Settings extends Pick<
  CallerOptions,
  "endpoints" | "platform" | "timeoutMilliseconds" | "fallback"
> {
  readonly transport: "socket" | "post";
  readonly ordered: boolean;
  readonly redialMilliseconds: number;
  readonly sharing: Sharing;
}

/** The core of a client that `connect` made. */
export class RemoteCore implements ClientCore {
  readonly session: SessionMark;
  readonly endpoints: Endpoints;
  dialer: CallerOptions;
  caller: Caller;
  leases: LeaseKeeper;
  link: LinkCaller | undefined;
  cache: ClientCache | undefined;
  readonly #settings: Settings;

  constructor(credentials: Credentials, settings: Settings) {
    this.#settings = settings;
    this.endpoints = settings.endpoints;
    this.session = new SessionMark(this.endpoints);
    [this.dialer, this.caller, this.leases] = this.#open(presentedBy(credentials));
  }

  signIn(credentials: Credentials | undefined): void {
    if (this.caller.closed) throw closedError();
    const token = credentials === undefined ? this.dialer.token : presentedBy(credentials);
    const { caller, leases } = this;
    leases.close();
    caller.close();
    [this.dialer, this.caller, this.leases] = this.#open(token);
    this.leases.closings = leases.closings;
    this.endpoints.signIns += 1;
    this.endpoints.state = "idle";
    this.endpoints.notify();
  }

  #open(token: CallerOptions["token"]): [CallerOptions, Caller, LeaseKeeper] {
    const { transport, ordered, sharing, ...settings } = this.#settings;
    const { platform } = settings;
    const { lanes, cache } = userMemoryOf(sharing.forUser(token), platform);
    this.cache = cache;
    const admission = unaryAdmission(lanes, platform);
    const { mayChangeUser } = sharing;
    const options = {
      ...settings,
      lanes,
      admission,
      mayChangeUser,
      token,
      role: "client",
    } as const;
    const posts = new UnaryCaller(
      options,
      sharing.batchesPosts ? batchedExchange(() => platform.now()) : undefined,
    );
    const onlyPosts = transport === "post";
    const link = new LinkCaller(
      { ...options, onlyPosts, order: ordered ? "all" : "writes" },
      posts,
    );
    this.link = onlyPosts ? undefined : link;
    const caller = ordered ? new OrderedCaller(link, options) : (this.link ?? posts);
    return [options, caller, new LeaseKeeper(caller, platform)];
  }
}

function presentedBy({ token = "", user, password }: Credentials): CallerOptions["token"] {
  if (user === undefined) return token;
  if (typeof token !== "string") refuse("token", "a string when a user is given", token);
  // The members reject a user or password that is not a string.
  return [token, user, password] as PresentedToken;
}
