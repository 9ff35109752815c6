/**
 * Whether the edge may use each member in `QUORATE_PEERS`: its cluster, and the reason of its last refusal or
 * failure. All requests to these members pass through here.
 *
 * A member that refuses the edge, or belongs to another cluster, fails as `unavailable` without effect. So
 * every path moves on as from a member that is down, and the error names the setting to check.
 */
import { errorText, RpcError } from "../../../shared/api/errors.ts";
import { isOutOfSubrequests } from "../../../shared/base/cloudflare-errors.ts";
import { hidePasswords } from "../../../shared/base/hide-passwords.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { logJson } from "../../../shared/base/log-json.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { Census, type AskMember } from "../../../shared/transport/census.ts";
import { brokenError, fetchWelcome, ResponseError } from "../../../shared/transport/unary-call.ts";
import { CLUSTER_HEADER, OTHER_CLUSTER_STATUS } from "../../../shared/wire/cluster-identity.ts";
import type { LinkWelcome } from "../../../shared/wire/link.ts";
import { ADDRESS_HEADER } from "../../cluster/http-call.ts";
import type { Settings } from "../../settings/settings.ts";
import { DialTimeoutError } from "./member-dial.ts";
import { memberOver, type Member, type MemberInit } from "./members.ts";

/** How long a failure is reported without a new attempt, and the time between two log lines about it. */
const FAILURE_MILLISECONDS = 60_000;
/** Statuses below 500 that are about one request, and not about the edge. */
const REQUESTS_OWN_STATUSES = [408, 413, 429];

const ADVICE = {
  unreachable: "check that it runs, its certificate, and its scheme and port in QUORATE_PEERS",
  blocked:
    "check that QUORATE_PEERS has its client URL, its QUORATE_SECRET, and any proxy in front of it",
  credentials: "check the edge's QUORATE_SECRET, and its QUORATE_USER if the members have users",
  password: "check the edge's QUORATE_USER and QUORATE_PASSWORD",
  foreign: "check QUORATE_PEERS, QUORATE_CLUSTER_ID and the member's --initial-cluster",
} as const;

type FailureKind = keyof typeof ADVICE;

/** A member has refused the edge, or the edge the member. The request had no effect in the edge's cluster. */
class Refusal extends RpcError {
  readonly kind: FailureKind;

  constructor(kind: FailureKind, text: string) {
    super("unavailable", text, { code: "unreachable" });
    this.kind = kind;
  }
}

/** A request has broken on its way, and its member's state has the reason already. */
class BrokenRequest extends RpcError {}

interface MemberState {
  /** The route to the member, without any check. */
  readonly direct: Member;
  /** The cluster in its latest welcome. */
  clusterId?: bigint;
  failure?: { readonly kind: FailureKind; readonly text: string; readonly at: number } | undefined;
  readonly loggedAt: Partial<Record<FailureKind, number>>;
}

type ListSettings = Pick<Settings, "credentials" | "clusterId" | "timeoutMilliseconds">;

export class ListedMembers {
  /** The members for a ring. */
  readonly members: readonly Member[];
  readonly #states: ReadonlyMap<string, MemberState>;
  readonly #settings: ListSettings;
  readonly #census: Census;
  readonly #askByName: AskMember = (name) => this.#ask(this.#stateOf(name));

  constructor(members: readonly Member[], settings: ListSettings) {
    this.#states = new Map(members.map((direct) => [direct.name, { direct, loggedAt: {} }]));
    this.#settings = settings;
    this.#census = new Census([...this.#states.keys()], () => Date.now(), settings.clusterId);
    this.members = members.map(({ name }) => this.#checked(this.#stateOf(name)));
  }

  /** One sentence for each member whose latest use has failed. */
  get problems(): string[] {
    return [...this.#states.values()].flatMap((state) => recentFailure(state)?.text ?? []);
  }

  /** Asks every member, and so brings `problems` up to date. */
  async probe(): Promise<void> {
    const states = [...this.#states.values()];
    await Promise.allSettled(
      states.map(async (state) => this.#admit(state, await this.#ask(state))),
    );
  }

  /** The cluster that requests are meant for. A sole member has nobody to contradict it. */
  get #expected(): bigint | undefined {
    return this.#settings.clusterId ?? (this.#states.size > 1 ? this.#census.clusterId : undefined);
  }

  #stateOf(name: string): MemberState {
    return this.#states.get(name) as MemberState;
  }

  /** The callers of `link` and `dial` read the welcome and pass it to `admit`. Those of `fetch` don't. */
  #checked(state: MemberState): Member {
    const { direct } = state;
    return {
      ...memberOver(direct.name, (path, init) => this.#sendToCluster(state, path, init)),
      fetch: (path, init) => this.#forward(state, path, init),
      dial: async (signal) => {
        try {
          return await direct.dial(signal);
        } catch (error) {
          const hasLostRace = signal?.aborted && !(signal.reason instanceof DialTimeoutError);
          throw hasLostRace ? error : this.#broken(state, error);
        }
      },
      admit: (welcome) => this.#admit(state, welcome),
      standing: (welcome) => this.#census.standing(direct.name, welcome, this.#askByName),
      refused: (error) => this.#refused(state, error),
    };
  }

  #admit(state: MemberState, welcome: LinkWelcome): Promise<void> | undefined {
    state.clusterId = welcome.clusterId;
    const passed = (): undefined => (state.failure = undefined);
    const doubt = this.#census.admit(state.direct.name, welcome, this.#askByName);
    if (doubt === undefined) return passed();
    return doubt.then(passed, (error: unknown) => {
      throw this.#fail(state, "foreign", messageOf(error));
    });
  }

  #refused(state: MemberState, error: RpcError): RpcError {
    if (error.code === "authFailed") return this.#wrongPassword(state);
    if (error.status !== "unauthenticated") return error;
    return this.#fail(state, "credentials", `${state.direct.name} refuses the edge's credentials`);
  }

  /** All members have the same users, so neither another member nor a retry would help. */
  #wrongPassword(state: MemberState): RpcError {
    this.#fail(state, "password", `${state.direct.name} refuses the edge's user`);
    return new RpcError("internal", `the members refuse the edge's user: ${ADVICE.password}`, {
      code: "misconfigured",
    });
  }

  /** Returns a member's welcome. On behalf of a request, it waits as long as that does. */
  async #ask(state: MemberState, init?: MemberInit): Promise<LinkWelcome> {
    const { name } = state.direct;
    const { credentials: token, timeoutMilliseconds } = this.#settings;
    const endpoint = memberOver(name, (path, hello) => this.#send(state, path, hello));
    const milliseconds = init ? timeoutMilliseconds : LIMITS.clientConnectMilliseconds;
    const signal = init?.signal ?? undefined;
    try {
      return await fetchWelcome(endpoint, { role: "edge", token }, milliseconds, signal);
    } catch (cause) {
      if (signal?.aborted)
        throw new RpcError("unavailable", `${name} did not respond in time`, {
          code: "unreachable",
        });
      const error = this.#refused(state, brokenError(cause, false));
      if (isRecorded(error)) throw error;
      throw this.#fail(state, "unreachable", `${name} can't be reached (${error.message})`);
    }
  }

  async #verify(state: MemberState, init: MemberInit): Promise<void> {
    await this.#admit(state, await this.#ask(state, init));
  }

  /** Sends a request whose response may not name its cluster. */
  async #forward(state: MemberState, path: string, init: MemberInit): Promise<Response> {
    const isLink = path === "/link";
    // Members check no upgrade's header, since its refusal couldn't be read on every runtime.
    const isUnchecked = this.#expected !== undefined && headerOf(init, "upgrade") !== null;
    const lastFailure = recentFailure(state)?.kind;
    const isFutile = !isLink && (lastFailure === "credentials" || lastFailure === "blocked");
    if (isUnchecked || (this.#isInDoubt(state) && !isFutile)) {
      await this.#verify(state, init).catch((error: unknown) => {
        // The gateway may well serve a caller's own credentials where the link refuses the edge's.
        if (isLink || !isRefusal(error, "credentials", "blocked")) throw error;
      });
    }
    const response = await this.#sendToCluster(state, path, init);
    if (response.status === 400 && isAsEdgeUser(init)) {
      const text = await response.clone().text();
      // Other errors may quote a caller's text, but not with these quotes unescaped.
      if (text.includes(`"message":"${errorText("authFailed")}"`)) throw this.#wrongPassword(state);
    }
    const suspected = isLink ? [] : suspectedIn(response, init);
    if (suspected.length === 0) return response;
    // A hello tells whether this refusal is about the request or about the edge.
    await this.#ask(state, init).catch(async (error: unknown) => {
      if (!isRefusal(error, ...suspected)) return;
      await response.body?.cancel();
      throw error;
    });
    return response;
  }

  #isInDoubt(state: MemberState): boolean {
    const { clusterId: pinned } = this.#settings;
    // Members up to 0.4.0 ignore the header.
    if (pinned !== undefined) return state.clusterId !== pinned;
    return this.#states.size > 1 && !this.#census.isSettled;
  }

  /** A member of another cluster refuses the request. After a restore, that cluster is the right one. */
  async #sendToCluster(state: MemberState, path: string, init: MemberInit): Promise<Response> {
    for (let attempt = 0; attempt < 2; attempt += 1) {
      const response = await this.#send(state, path, meantFor(this.#expected, init));
      if (!isFromOtherCluster(response)) return response;
      await response.body?.cancel();
      await this.#verify(state, init);
    }
    throw this.#fail(state, "foreign", `${state.direct.name} leads to several clusters`);
  }

  async #send(state: MemberState, path: string, init: MemberInit): Promise<Response> {
    const { direct } = state;
    try {
      const response = await direct.fetch(path, init);
      if (state.failure?.kind === "unreachable") state.failure = undefined;
      if (path !== "/link" || !blocksEdge(response.status) || isFromOtherCluster(response)) {
        return response;
      }
      const body = new Uint8Array(await response.arrayBuffer());
      throw new ResponseError(direct.name, response.status, body);
    } catch (error) {
      // A request that loses a race is aborted too, which says nothing about its member.
      throw init.signal?.aborted ? error : this.#broken(state, error);
    }
  }

  /** Records why a request has failed. The error has the outcome that a write would have. */
  #broken(state: MemberState, cause: unknown): unknown {
    if (isOutOfSubrequests(cause)) return cause;
    if (cause instanceof ResponseError && blocksEdge(cause.httpStatus)) {
      return this.#fail(state, "blocked", cause.message);
    }
    // Node's `fetch` says only "fetch failed", and keeps the reason in the cause.
    const reason = messageOf(Object(cause).cause ?? cause).trim() || messageOf(cause);
    const text = `${state.direct.name} can't be reached (${reason})`;
    const { message } = this.#fail(state, "unreachable", text);
    if (cause instanceof RpcError) return cause;
    return new BrokenRequest("unavailable", message, {
      code: "unreachable",
      outcome: brokenError(cause, true).outcome,
      cause,
    });
  }

  #fail(state: MemberState, kind: FailureKind, reason: string): Refusal {
    const text = hidePasswords(`${reason}: ${ADVICE[kind]}`);
    const at = Date.now();
    state.failure = { kind, text, at };
    if (at - (state.loggedAt[kind] ?? -Infinity) >= FAILURE_MILLISECONDS) {
      state.loggedAt[kind] = at;
      console.warn(logJson({ level: "warn", message: "the edge can't use a member", error: text }));
    }
    return new Refusal(kind, text);
  }
}

function recentFailure({ failure }: MemberState): MemberState["failure"] {
  return failure && Date.now() - failure.at < FAILURE_MILLISECONDS ? failure : undefined;
}

/** Whether `#fail` has seen this failure. `brokenError` may have wrapped it to change its outcome. */
function isRecorded(error: RpcError): boolean {
  return (
    error instanceof Refusal || [error, error.cause].some((each) => each instanceof BrokenRequest)
  );
}

function isRefusal(error: unknown, ...kinds: readonly FailureKind[]): boolean {
  return error instanceof Refusal && kinds.includes(error.kind);
}

function blocksEdge(status: number): boolean {
  return status >= 300 && status < 500 && !REQUESTS_OWN_STATUSES.includes(status);
}

function isFromOtherCluster({ status, headers }: Response): boolean {
  return status === OTHER_CLUSTER_STATUS && headers.has(CLUSTER_HEADER);
}

/** Returns the refusals of the edge that a response of the gateway may stand for. */
function suspectedIn({ status, headers }: Response, init: MemberInit): FailureKind[] {
  if (!blocksEdge(status)) return [];
  // The gateway's own errors are JSON.
  if (headers.get("content-type")?.includes("json") !== true) return ["blocked"];
  return status === 401 && !hasCallersCredentials(init) ? ["credentials"] : [];
}

/** Such a call has its caller's address, or its token as gRPC metadata. */
function hasCallersCredentials(init: MemberInit): boolean {
  const headers = new Headers(init.headers);
  return headers.has(ADDRESS_HEADER) || headers.has("grpc-metadata-token");
}

function isAsEdgeUser(init: MemberInit): boolean {
  return headerOf(init, "authorization") !== null && !hasCallersCredentials(init);
}

function headerOf({ headers }: MemberInit, name: string): string | null {
  return new Headers(headers).get(name);
}

function meantFor(clusterId: bigint | undefined, init: MemberInit): MemberInit {
  if (clusterId === undefined) return init;
  const headers = new Headers(init.headers);
  headers.set(CLUSTER_HEADER, clusterId.toString(16));
  return { ...init, headers };
}
