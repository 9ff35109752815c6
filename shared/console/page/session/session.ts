/**
 * A signed-in session: a client connected to the page's server, plus etcd's JSON gateway for what
 * the client lacks, such as the list of all leases. Credentials stay in memory, so a reload asks
 * for them again.
 */
import { STORES_PATH, storePath } from "../../../api/stores.ts";
import type { StoreListOptions, StoreOptions, StorePage } from "../../../api/stores.ts";
import { VOTERS_PATH } from "../../../api/voters.ts";
import type { VotersReport } from "../../../api/voters.ts";
import { messageOf } from "../../../base/message-of.ts";
import { RpcError, bytes, connect } from "../../../sdk/client/index.ts";
import type { Consistency, Status } from "../../../sdk/client/index.ts";
import { rootStore } from "../../../sdk/client/store/connect.ts";
import { OWN_LABELS, labeledCaller } from "../../../transport/labeled-caller.ts";
import { isOutage } from "../../../transport/signals.ts";
import type { Store } from "../store.ts";
import { claimsOf } from "./token-claims.ts";
import type { TokenClaims } from "./token-claims.ts";

export interface Credentials {
  /** The edge's secret or token, the members' secret, or a user's token. */
  readonly token?: string;
  readonly user?: string;
  readonly password?: string;
}

const TIMEOUT_MILLISECONDS = 5000;
/** The edge waits some seconds for a store's creation or deletion, and for the usage of a list. */
const STORES_MILLISECONDS = 30_000;

/** Returns the API's path. It is beside the page, which an app may have mounted under a path of its own. */
export function apiPath(): string {
  const { pathname } = location;
  // This is the root of a store named "console".
  if (pathname.endsWith(`${STORES_PATH}/console/`)) return pathname.slice(0, -1);
  return pathname.replace(/(\/console)?\/?$/, "");
}

interface GatewayMember {
  /** The id in decimal. */
  readonly ID: string;
  readonly name?: string;
  readonly peerURLs?: readonly string[];
  readonly clientURLs?: readonly string[];
  readonly isLearner?: boolean;
}

export interface TextResponse {
  readonly ok: boolean;
  readonly status: number;
  readonly text: string;
}

export class ConsoleSession {
  readonly store: Store;
  readonly credentials: Credentials;
  readonly claims: TokenClaims;
  /** While this is false, reads are serializable and writes wait. */
  hasLeader = true;
  /** The path of the store's API. */
  readonly path = apiPath();
  /** The path of the default store's API, below which the named stores are. */
  readonly rootPath = this.path.replace(/\/stores\/[^/]+$/, "");
  /** Undefined for the default store. */
  readonly storeName = this.path.slice(`${this.rootPath}${STORES_PATH}/`.length) || undefined;
  readonly #url = location.origin + this.path;
  /** The user's token for the gateway. It expires when unused. */
  #userToken: Promise<string> | undefined;
  #mayHaveVoters = true;

  private constructor(credentials: Credentials) {
    const { token, user, password } = credentials;
    this.credentials = credentials;
    this.claims = claimsOf(token);
    const who = user === undefined ? { token } : { user, password };
    const { core } = connect({
      edge: this.#url,
      ...who,
      // A long import or delete must not hold up an edit.
      ordered: false,
      timeoutMilliseconds: TIMEOUT_MILLISECONDS,
    }).scope;
    const caller = labeledCaller(core.caller, OWN_LABELS.console);
    this.store = rootStore({ ...core, caller }, {}).as(bytes);
  }

  /** Rejects with the reason if the credentials are invalid. */
  static async open(credentials: Credentials): Promise<ConsoleSession> {
    const session = new ConsoleSession(credentials);
    try {
      // Any key will do, and a stale read suffices.
      await session.store.get("console", { keysOnly: true, consistency: "serializable" });
    } catch (error) {
      // The user is authenticated, and may have permission for other keys.
      if (isForbidden(error)) return session;
      session.close();
      throw (await refusalByHost(session.#url)) ?? error;
    }
    return session;
  }

  /** Reads linearizably, and falls back to the member's own state during an outage. */
  async read<Value>(
    body: (how: { readonly consistency: Consistency }) => Promise<Value>,
  ): Promise<Value> {
    if (this.hasLeader) {
      try {
        return await body({ consistency: "linearizable" });
      } catch (error) {
        if (!isOutage(error)) throw error;
      }
    }
    return body({ consistency: "serializable" });
  }

  /** Lists the members. During an outage they come from the member's own state. */
  members(): ReturnType<Store["members"]> {
    return this.read(async ({ consistency }) => {
      if (consistency === "linearizable") return this.store.members();
      const { members } = await this.call<{ members: readonly GatewayMember[] }>(
        "cluster/member/list",
        { linearizable: false },
      );
      return members.map(({ ID, name = "", peerURLs = [], clientURLs = [], isLearner = false }) => {
        return { id: BigInt(ID), name, peerUrls: peerURLs, clientUrls: clientURLs, isLearner };
      });
    });
  }

  /** Returns the status, and updates `hasLeader`. */
  async status(): Promise<Status> {
    const status = await this.store.status();
    this.hasLeader = status.leader !== 0n;
    return status;
  }

  /**
   * Returns when a lease expires, in milliseconds since 1970. Returns undefined for no lease, and if
   * the cluster doesn't say.
   */
  async expiry(id: bigint): Promise<number | undefined> {
    if (id === 0n || !this.hasLeader) return undefined;
    try {
      const request = { method: "leaseTimeToLive", id, keys: false } as const;
      const { ttlSeconds } = await this.store.scope.client.call(request, {});
      return Date.now() + 1000 * Math.max(0, ttlSeconds);
    } catch (error) {
      // An edge reports another tenant's lease as not found.
      if (error instanceof RpcError) return undefined;
      throw error;
    }
  }

  /** Returns the state of a serverless store's voters; undefined for any other cluster, or without permission. */
  async voters(): Promise<VotersReport | undefined> {
    if (!this.#mayHaveVoters) return undefined;
    const response = await this.get(VOTERS_PATH, 3 * TIMEOUT_MILLISECONDS);
    // A named store has no voters until its first write.
    const isNodeCluster = response?.status === 404 && this.storeName === undefined;
    if (isNodeCluster || response?.status === 403) this.#mayHaveVoters = false;
    return response?.ok === true ? (JSON.parse(response.text) as VotersReport) : undefined;
  }

  /** Lists the named stores that the user may use. With `usage: false`, it wakes none. */
  async stores(options: StoreListOptions): Promise<StorePage> {
    const query = new URLSearchParams();
    for (const [name, value] of Object.entries(options)) {
      if (value !== undefined && value !== "") query.set(name, String(value));
    }
    return (await this.#storesRoute("GET", `${STORES_PATH}?${query}`)).body as StorePage;
  }

  /** Requests `/stores/<name>`. */
  manageStore(
    method: "GET" | "PUT" | "DELETE",
    name: string,
    options?: StoreOptions,
  ): Promise<{ readonly status: number; readonly body: unknown }> {
    return this.#storesRoute(method, storePath(name), options);
  }

  /** Throws `RpcError`. */
  async #storesRoute(
    method: string,
    path: string,
    json?: object,
  ): Promise<{ status: number; body: unknown }> {
    const init = { method, ...(json && { body: JSON.stringify(json) }) };
    const response = await this.#fetch(this.rootPath + path, STORES_MILLISECONDS, init);
    if (response === undefined) {
      const outcome = method === "GET" ? "none" : "unknown";
      throw new RpcError("unavailable", "the server doesn't respond", { outcome });
    }
    const { ok, status, text } = response;
    if (ok) return { status, body: JSON.parse(text) };
    const { title = `the server responded with status ${status}`, outcome = "none" } =
      problemOf(text);
    // A refusal isn't reported as a missing permission: its title says which limit was reached.
    const name = status === 404 ? "notFound" : status >= 502 ? "unavailable" : "failedPrecondition";
    throw new RpcError(name, title, { outcome });
  }

  /** Calls a method of the JSON gateway, such as `lease/leases`. */
  async call<Answer>(method: string, request: object = {}): Promise<Answer> {
    const { token, user } = this.credentials;
    const url = `${this.#url}/v3/${method}`;
    if (user === undefined) return post(url, request, token);
    const shown = (this.#userToken ??= this.#signIn());
    try {
      return await post(url, request, await shown);
    } catch (error) {
      if (this.#userToken === shown) this.#userToken = undefined;
      if (!(error instanceof GatewayError && error.status === 401)) throw error;
      return post(url, request, await (this.#userToken ??= this.#signIn()));
    }
  }

  close(): void {
    this.store.close();
  }

  /** Requests a route of the API. Returns undefined if no response arrives in time. */
  get(path: string, milliseconds?: number): Promise<TextResponse | undefined> {
    return this.#fetch(this.path + path, milliseconds);
  }

  async #fetch(
    path: string,
    milliseconds = TIMEOUT_MILLISECONDS,
    init: RequestInit = {},
  ): Promise<TextResponse | undefined> {
    const { token } = this.credentials;
    const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
    try {
      const signal = AbortSignal.timeout(milliseconds);
      const response = await fetch(location.origin + path, { ...init, headers, signal });
      return { ok: response.ok, status: response.status, text: await response.text() };
    } catch {
      return undefined;
    }
  }

  async #signIn(): Promise<string> {
    const { user: name, password } = this.credentials;
    const url = `${this.#url}/v3/auth/authenticate`;
    return (await post<{ token: string }>(url, { name, password })).token;
  }
}

/** Parses the edge's problem JSON. A proxy's error page has none of its fields. */
function problemOf(text: string): {
  readonly title?: string;
  readonly outcome?: RpcError["outcome"];
} {
  try {
    return Object(JSON.parse(text));
  } catch {
    return {};
  }
}

class GatewayError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

async function post<Answer>(url: string, request: object, token = ""): Promise<Answer> {
  const answer = await fetch(url, {
    method: "POST",
    headers: token === "" ? {} : { authorization: `Bearer ${token}` },
    body: JSON.stringify(request),
    signal: AbortSignal.timeout(TIMEOUT_MILLISECONDS),
  });
  const body = (await answer.json().catch(() => ({}))) as { message?: string; title?: string };
  if (answer.ok) return body as Answer;
  const reason = body.message ?? body.title ?? `the gateway responded with status ${answer.status}`;
  throw new GatewayError(answer.status, reason);
}

/** Browsers hide why a WebSocket was refused, but a POST to the same URL gets the reason. */
async function refusalByHost(url: string): Promise<Error | undefined> {
  const headers = { "content-type": "application/cbor" };
  const answer = await fetch(`${url}/link`, { method: "POST", headers }).catch(() => undefined);
  if (answer?.status !== 403) return undefined;
  const { title } = (await answer.json().catch(() => ({}))) as { title?: string };
  return title === undefined ? undefined : new Error(title);
}

/** Whether the error means that credentials are missing or wrong. */
export function wantsCredentials(error: unknown): boolean {
  return (
    error instanceof RpcError && (error.status === "unauthenticated" || error.code === "userEmpty")
  );
}

export function isForbidden(error: unknown): boolean {
  return error instanceof RpcError && error.status === "permissionDenied";
}

/** Formats an error for the user. `what` is the failed action, such as "read these keys". */
export function problemText(error: unknown, what: string): string {
  if (isForbidden(error)) return `You have no permission to ${what}.`;
  const reason = messageOf(error).replace(/^etcdserver: /, "");
  const isUnknown = error instanceof RpcError && error.outcome === "unknown";
  return `Can't ${what}: ${reason}.${isUnknown ? " It may have been applied anyway: check before you retry." : ""}`;
}
