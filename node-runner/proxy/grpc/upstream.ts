/**
 * The store as the proxy's services call it: with their caller's credentials and deadline, and with
 * etcd's headers and errors. The link retries a call, and a retried write applies once.
 */
import { rpcError, type RpcError } from "../../../shared/api/errors.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import type { CallContext, Credentials, Header } from "../../../shared/peer/services.ts";
import type { CallOptions } from "../../../shared/transport/caller.ts";
import type { LinkMethod, LinkRequestOf, LinkResponseOf } from "../../../shared/wire/link.ts";
import { Availability } from "./availability.ts";
import { etcdErrorOf } from "./link-errors.ts";
import type { EdgeAccess, Links } from "./links.ts";

/**
 * What stands for the election timeout in etcd's rules for `hasleader`: new calls and streams are
 * refused after an outage of this length, and open streams end after three. A deploy is shorter.
 */
export const LEADERLESS_MILLISECONDS = 5000;
/** Enough to connect across an ocean and wake the store. */
export const PROBE_MILLISECONDS = 3000;
/** A probe behind this many bytes has waited for bulk data. Errors and pongs in an outage are far fewer. */
const BULK_BYTES_MIN = 32 * 1024;
/** A call gives up this much before its caller does, so that the caller learns the reason. */
const DEADLINE_MARGIN_SHARE = 0.02;

/** A linearizable read that needs no permission. */
export const READ_REVISION: LinkRequestOf<"txn"> = {
  method: "txn",
  op: { kind: "txn", compares: [], success: [], failure: [] },
  serializable: false,
};

type Response<Method extends LinkMethod> = LinkResponseOf<Method> & { readonly header: Header };

export interface UpstreamOptions {
  readonly edge: EdgeAccess;
  readonly links: Links;
  /** False if callers present the proxy's own secret, which means nothing to the store. */
  readonly passesCredentials: boolean;
}

export class ProxyUpstream {
  readonly edge: EdgeAccess;
  readonly links: Links;
  readonly availability: Availability = new Availability(() => this.#probe());
  /** The header of the latest response, of any call or watch. */
  latest: Header = { clusterId: 0n, memberId: 0n, revision: 0, raftTerm: 0 };
  readonly #passesCredentials: boolean;
  /** A stream's calls share their context, and so their signal. */
  readonly #signals = new WeakMap<CallContext, AbortSignal>();

  constructor({ edge, links, passesCredentials }: UpstreamOptions) {
    this.edge = edge;
    this.links = links;
    this.#passesCredentials = passesCredentials;
  }

  /** Returns the etcd user's credentials. Without any, the call is made as the edge's user. */
  userOf({ caller }: CallContext): Credentials | undefined {
    if (!this.#passesCredentials || typeof caller !== "object") return undefined;
    return caller.token === undefined && caller.password === undefined ? undefined : caller;
  }

  /** Returns how long the store may take for a call. Throws if the call must not wait for it. */
  admit(call: CallContext): number {
    if (call.requireLeader && this.availability.outageMilliseconds > LEADERLESS_MILLISECONDS) {
      throw rpcError("noLeader");
    }
    if (call.timeoutMilliseconds === undefined) return this.edge.timeoutMilliseconds;
    const milliseconds = Math.ceil(call.timeoutMilliseconds * (1 - DEADLINE_MARGIN_SHARE));
    return Math.min(milliseconds, LIMITS.timerMillisecondsMax);
  }

  /** Throws `RpcError`. As at a member, a write goes on if its caller leaves. */
  async call<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    call: CallContext,
  ): Promise<Response<Method>> {
    const timeoutMilliseconds = this.admit(call);
    const isLong = timeoutMilliseconds > this.edge.timeoutMilliseconds;
    const signal = isLong ? this.#signalOf(call) : undefined;
    const options = { timeoutMilliseconds, signal, traceparent: call.traceparent };
    try {
      return await this.#send(request, this.userOf(call), options);
    } catch (error) {
      if ((error as RpcError).status === "unavailable") this.availability.suspect();
      throw error;
    }
  }

  close(): void {
    this.availability.stop();
    this.links.close();
  }

  /** Returns a signal that aborts `--command-timeout` after the caller has left, so that its retries end. */
  #signalOf(call: CallContext): AbortSignal {
    const known = this.#signals.get(call);
    if (known !== undefined) return known;
    const controller = new AbortController();
    const abort = (): void => controller.abort();
    call.onCancel(() => void setTimeout(abort, this.edge.timeoutMilliseconds).unref());
    this.#signals.set(call, controller.signal);
    return controller.signal;
  }

  async #send<Method extends LinkMethod>(
    request: LinkRequestOf<Method>,
    user: Credentials | undefined,
    options: CallOptions,
  ): Promise<Response<Method>> {
    const link = this.links.acquire(user);
    try {
      const response = await link.caller.call(request, options);
      const header = link.headerOf(response.header);
      this.latest = header;
      return { ...response, header };
    } catch (error) {
      throw etcdErrorOf(error, user);
    } finally {
      link.release();
    }
  }

  /** A store that sends bulk data is available, although the probe's response may be behind that data. */
  async #probe(): Promise<RpcError | undefined> {
    const { traffic } = this.links;
    const bytesBefore = traffic.receivedBytes;
    try {
      await this.#send(READ_REVISION, undefined, { timeoutMilliseconds: PROBE_MILLISECONDS });
      return undefined;
    } catch (error) {
      const problem = error as RpcError;
      const isBehindBulk = traffic.receivedBytes - bytesBefore >= BULK_BYTES_MIN;
      if (problem.code === "timeout" && isBehindBulk) return undefined;
      return showsOutage(problem) ? problem : undefined;
    }
  }
}

/** A store that demands a user, or that enforces a limit, has responded. */
export function showsOutage({ code, status }: RpcError): boolean {
  return code !== "userEmpty" && status !== "resourceExhausted";
}
