/** The edge's five entry points behind one interface, and the two kinds of stores that they are tested on. */
import { expect, vi } from "vitest";
import { createServer } from "node:http";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { rpcError, RpcError } from "../../shared/api/errors.ts";
import type { Services } from "../../shared/peer/services.ts";
import { connect } from "../../shared/sdk/client/index.ts";
import type { SocketLike } from "../../shared/transport/platform.ts";
import { LOOKUP_PAUSE_MILLISECONDS } from "../../worker/upstream/voters/voter-ring.ts";
import { clientCalls } from "../support/clients/entry-calls.ts";
import type { AppCall, Calls, Failure } from "../support/clients/entry-calls.ts";
import { attachLink } from "../support/peers/attach-link.ts";
import { startInProcessCluster } from "../support/peers/in-process-cluster.ts";
import { freePorts } from "../support/processes/ports.ts";
import type { Fault } from "../worker/platform/rules.ts";
import { edgeAt, startServerless, type EdgeVariables, type StrictEdge } from "./edge.ts";
import { FakePeer } from "./fake-peer.ts";
import { startStrict } from "./strict-platform.ts";

const ENTRY = join(import.meta.dirname, "..", "worker", "apps", "entry-points-app.ts");

export const ENTRY_NAMES = ["http", "binding", "openStore", "socket", "post"] as const;
export type EntryName = (typeof ENTRY_NAMES)[number];

/** Who calls, and which store. A binding gets `permissions` as its props, and the others in `token`. */
export interface Identity extends Pick<AppCall, "store" | "permissions"> {
  readonly token: string;
}

export interface Entry extends Calls, Disposable {
  /** Only a socket has this. It drops the next message from the edge, and breaks the connection. */
  loseMessage?(): void;
}

export function openEntry(name: EntryName, url: string, identity: Identity): Entry {
  if (name === "socket" || name === "post") return linkEntry(name, url, identity);
  const calls = name === "http" ? httpCalls(url, identity) : appCalls(name, url, identity);
  return { ...calls, [Symbol.dispose]: () => undefined };
}

function linkEntry(transport: "socket" | "post", edge: string, { store, token }: Identity): Entry {
  let losesMessage = false;
  const openSocket = (url: string): SocketLike => {
    const socket = new WebSocket(url);
    socket.addEventListener("message", (event) => {
      if (!losesMessage) return;
      losesMessage = false;
      event.stopImmediatePropagation();
      socket.close();
    });
    return socket;
  };
  const options = { edge, store, token, transport, timeoutMilliseconds: 60_000 };
  const client = connect({ ...options, platform: { openSocket } });
  return {
    ...clientCalls(client),
    ...(transport === "socket" && { loseMessage: () => void (losesMessage = true) }),
    [Symbol.dispose]: () => client.close(),
  };
}

function httpCalls(url: string, { store, token }: Identity): Calls {
  const base = store === undefined ? url : `${url}/stores/${store}`;
  const send = async (method: string, path: string, body?: string): Promise<Response> => {
    const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
    const response = await fetch(base + path, { method, headers, body: body ?? null });
    if (response.ok) return response;
    const { title, outcome } = (await response.json()) as { title: string; outcome: string };
    throw Object.assign(new Error(title), { outcome });
  };
  const json = async (path: string, body?: string) =>
    (await (await send("POST", path, body)).json()) as { id: string; ttl: number };
  return {
    get: async (key, { timeoutMilliseconds: timeout, ...others } = {}) => {
      const query = Object.entries({ ...others, ...(timeout && { timeout }) });
      const response = await send(
        "GET",
        `/kv/${key}?${query.map((each) => each.join("=")).join("&")}`,
      );
      const version = Number(response.headers.get("x-quorate-version"));
      return { value: await response.text(), version };
    },
    put: async (key, value, lease) => {
      await (await send("PUT", `/kv/${key}${lease ? `?lease=${lease}` : ""}`, value)).text();
    },
    run: async (name, ...args) => {
      await json(`/functions/${name}`, JSON.stringify(args));
    },
    grant: async () => (await json("/lease", '{ "ttl": 600 }')).id,
    renew: (ids) => Promise.all(ids.map(async (id) => (await json(`/lease/${id}/keepalive`)).ttl)),
  };
}

function appCalls(via: string, url: string, { store, permissions }: Identity): Calls {
  const call =
    (method: keyof Calls) =>
    async (...args: unknown[]): Promise<never> => {
      const body = JSON.stringify({ method, args, store, permissions } satisfies AppCall);
      const response = await fetch(`${url}/via/${via}`, { method: "POST", body });
      const { result, failure } = (await response.json()) as { result: never; failure?: Failure };
      if (failure !== undefined) throw Object.assign(new Error(failure.message), failure);
      return result;
    };
  const methods = ["get", "put", "run", "grant", "renew"] as const;
  return Object.fromEntries(methods.map((method) => [method, call(method)])) as unknown as Calls;
}

/** An edge in front of three members, with faults that hit the edge's next calls of them. */
export interface Deployment {
  readonly edge: Omit<StrictEdge, "stop">;
  /** The next read, or every read, never gets a response. */
  hangReads(which: "next" | "all"): Promise<void>;
  /** The next write is applied, and its response is lost. A serverless store's sockets are not affected. */
  loseResponse(): Promise<void>;
  /** Ends all faults, and restarts all counts. */
  reset(): Promise<void>;
  /** How many faults have hit since the reset. */
  faults(): Promise<number>;
  /** How many reads have reached a member since the reset. */
  memberReads(): Promise<number>;
  stop(): Promise<void>;
}

/** Returns how often objects were called since the last reset. `pattern` is for `<name> <method>`. */
export async function objectCalls(
  { edge }: Pick<Deployment, "edge">,
  pattern: RegExp,
): Promise<number> {
  const attempts = Object.entries((await edge.platform.report()).attempts);
  return attempts.reduce((sum, [call, count]) => sum + (pattern.test(call) ? count : 0), 0);
}

export async function deployServerless(
  dataDir: string,
  variables: EdgeVariables,
): Promise<Deployment> {
  const edge = await startServerless(dataDir, variables, { entry: ENTRY });
  const inject = (fault: Fault): Promise<void> =>
    edge.platform.set({ faults: [{ objects: "^quorate/\\d$", ...fault }] });
  const next = { methods: "^link", count: 1 };
  const memberReads = (): Promise<number> => objectCalls({ edge }, /^quorate\/\d link/);
  const faults = async (): Promise<number> => (await edge.platform.report()).enforced.faults ?? 0;
  const expectCallByRpc = async (): Promise<void> => {
    await edge.platform.clear();
    const headers = { authorization: `Bearer ${variables["QUORATE_SECRET"]}` };
    await (await edge.fetch("/kv/shop/warm", { headers })).text();
    expect(await memberReads()).toBeGreaterThan(0);
  };
  return {
    edge,
    // Once every voter has failed, the edge posts its calls.
    hangReads: (which) =>
      inject({ kind: "hang", ...(which === "next" ? next : { methods: "^(link|fetch)" }) }),
    loseResponse: () => inject({ kind: "lostResponse", ...next }),
    reset: async () => {
      await edge.platform.set({ faults: [] });
      // After a fault at each voter, the edge posts a call, to look the voters up again. That must not be the
      // next test's call, which its fault would miss. But a lookup is due only after a pause since the last.
      if ((await faults()) > 0) await sleep(LOOKUP_PAUSE_MILLISECONDS);
      await vi.waitFor(expectCallByRpc, { timeout: 30_000 });
      await edge.platform.clear();
    },
    faults,
    memberReads,
    stop: () => edge.stop(),
  };
}

/** The members run in this process, behind the listener of a Node member. */
export async function deployNodeMembers(
  dataDir: string,
  variables: EdgeVariables,
): Promise<Deployment> {
  const cluster = startInProcessCluster({ members: 3 });
  await cluster.ready();
  const calm = { hangs: 0, losses: 0, faults: 0, reads: 0 };
  const state = { ...calm };

  const afterWrite = <Result>(result: Result): Result => {
    if (state.losses === 0) return result;
    state.losses -= 1;
    state.faults += 1;
    throw new RpcError("unavailable", rpcError("timeout").message, { outcome: "unknown" });
  };
  const withFaults = (services: Services): Services => {
    const { kv } = services;
    const faulty: Partial<Services["kv"]> = {
      put: (...args) => kv.put(...args).then(afterWrite),
      txn: (op, ...args) => kv.txn(op, ...args).then(op.receipt ? afterWrite : undefined),
      range: (...args) => {
        state.reads += 1;
        if (state.hangs === 0) return kv.range(...args);
        state.hangs -= 1;
        state.faults += 1;
        return new Promise(() => undefined);
      },
    };
    return overriding(services, { kv: overriding(kv, faulty) });
  };

  const listeners = await Promise.all(
    cluster.members.map(async ({ id: memberId, peer }) => {
      const server = createServer();
      const access = { secret: undefined, knowsCallers: false, origins: [] };
      const link = attachLink(server, withFaults(peer.services), {
        clusterId: 0xc1n,
        memberId,
        ...access,
      });
      return { link, server: await FakePeer.start(server) };
    }),
  );
  const [port = 0] = await freePorts(1);
  const peers = listeners.map(({ server }) => server.url);
  const running = await startStrict({ port, peers, dataDir, variables, entry: ENTRY });
  return {
    edge: { ...edgeAt(port), ...running },
    hangReads: async (which) => void (state.hangs = which === "next" ? 1 : Infinity),
    loseResponse: async () => void (state.losses = 1),
    reset: async () => {
      Object.assign(state, calm);
      await running.platform.clear();
    },
    faults: async () => state.faults,
    memberReads: async () => state.reads,
    stop: async () => {
      await running.stop();
      for (const { link } of listeners) link.close();
      await Promise.all(listeners.map(({ server }) => server.stop()));
      await cluster.stop();
    },
  };
}

/** Returns a view of an object, with some of its properties replaced. */
function overriding<Target extends object>(target: Target, replaced: Partial<Target>): Target {
  return new Proxy(target, {
    get(_, name) {
      const value: unknown = Reflect.get(name in replaced ? replaced : target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}
