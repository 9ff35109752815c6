/** What is recorded about a named store, and the calls of its controller (`controller.ts`). */
import { RpcError } from "../../shared/api/errors.ts";
import type { StatusName, ErrorCode } from "../../shared/api/errors.ts";
import type { ForkSource, StoreGeneration, StoreInfo } from "../../shared/api/stores.ts";
import { within } from "../../shared/base/time/timers.ts";
import type { Schedule } from "../../shared/base/time/timers.ts";
import type { Roster } from "./roster.ts";
import { stubNamed, type ObjectNamespace } from "./stubs.ts";

export interface StoreEntry extends StoreGeneration {
  /**
   * - `missing`: it has never existed. It reads as empty, and a write creates it.
   * - `deleted`: it refuses all requests until it is created explicitly.
   *
   * In these two states `generation` is the one that the next creation will use.
   */
  readonly state: StoreInfo["state"] | "missing" | "deleted";
  /** In milliseconds since 1970. */
  readonly createdAt: number;
  readonly roster: Roster;
  readonly quotaBytes?: number | undefined;
  readonly tenant?: string | undefined;
  readonly from?: ForkSource | undefined;
  /**
   * A fencing token, which grows with each change of the name. The directory and the voters ignore a
   * lower one than they have seen: it is of a late call, or of a superseded controller. Absent means 0.
   */
  readonly sequence?: number | undefined;
}

/** The validated options of a new store. */
export interface StoreSpec extends Pick<StoreEntry, "jurisdiction" | "quotaBytes" | "tenant"> {
  /** Each voter's location hint. */
  readonly regions: readonly (string | undefined)[];
  /** `cluster` is the source's generation, so a source that is created again is not copied. */
  readonly fork?: (ForkSource & { readonly cluster: string }) | undefined;
}

export interface ControllerCalls {
  /** Reads the entry. It waits briefly for a creation that is in progress. */
  entry: { request: unknown; response: StoreEntry };
  /** Returns the store with its size and last use. It refuses if the store doesn't exist. */
  describe: { request: unknown; response: StoreInfo };
  /** Creates the store unless it exists. `isImplicit`: a write asks, which can't undo a deletion. */
  create: {
    request: { readonly spec: StoreSpec; readonly isImplicit: boolean };
    response: { readonly entry: StoreEntry; readonly isNew: boolean };
  };
  setQuota: { request: { readonly quotaBytes: number }; response: StoreEntry };
  /** Returns the state afterwards; `deleting` if the erasure takes longer. */
  delete: { request: unknown; response: StoreEntry["state"] };
  /**
   * A voter or replica of this generation checks in, with a roster that may be newer, or with the
   * replica's name. Undefined if the generation is over: the caller must then store nothing.
   */
  checkIn: {
    request: { readonly generation: number; readonly roster?: Roster; readonly replica?: string };
    response: StoreEntry | undefined;
  };
}

export type ControllerKind = keyof ControllerCalls;

export type ControllerCall<Kind extends ControllerKind = ControllerKind> = {
  [Each in Kind]: { readonly kind: Each } & ControllerCalls[Each]["request"];
}[Kind];

/** RPC doesn't preserve error classes, so a refusal is returned as a value. */
export type ControllerReply =
  | { readonly value: unknown }
  | { readonly status: StatusName; readonly message: string };

export interface ControllerStub {
  manage(call: ControllerCall): Promise<ControllerReply>;
}

interface ControllerEnv {
  readonly PEER?: ObjectNamespace<ControllerStub & { fetch: typeof fetch }>;
}

/** How long a controller lets a caller wait for a creation or deletion, which then continues without it. */
export const WORK_WAIT_MILLISECONDS = 5000;
/** Also covers a cold start, and a call to the directory. */
const CALL_MILLISECONDS = 15_000;

/** The status of a response from an object of a deleted generation. The request had no effect. */
export const GONE = 410;

/** Returns the store whose controller has this object name, or undefined for any other object. */
export function controlledStore(objectName: string): string | undefined {
  return /^~([\w.-]+)$/.exec(objectName)?.[1];
}

/** The controller is outside any jurisdiction, like a witness: it holds no keys or values. */
export function controllerStub({ PEER }: ControllerEnv, name: string) {
  if (PEER === undefined) throw new TypeError("the binding PEER is missing");
  return stubNamed(PEER, `~${name}`);
}

/** Throws `RpcError`: the controller's refusal, or `unavailable`. */
export async function callController<Kind extends ControllerKind>(
  env: ControllerEnv,
  name: string,
  call: ControllerCall<Kind> & { readonly kind: Kind },
  milliseconds = CALL_MILLISECONDS,
  schedule?: Schedule,
): Promise<ControllerCalls[Kind]["response"]> {
  let reply: ControllerReply;
  try {
    const pending = controllerStub(env, name).manage(call as ControllerCall);
    reply = await within(pending, { milliseconds, schedule });
  } catch (cause) {
    const text = `the controller of the store "${name}" doesn't respond: ${String(cause)}`;
    throw new RpcError("unavailable", text, { code: "unreachable", cause });
  }
  if ("status" in reply) throw controllerError(reply);
  return reply.value as ControllerCalls[Kind]["response"];
}

export function exists({ state }: StoreEntry): boolean {
  return state !== "missing" && state !== "deleted";
}

/** Why a store that isn't ready refuses a request. */
export function notReadyError({ name, state }: Pick<StoreEntry, "name" | "state">): RpcError {
  const store = `the store "${name}"`;
  if (state === "creating" || state === "ready") {
    return new RpcError("unavailable", `${store} is being created: try again`, {
      code: "storeNotReady",
    });
  }
  if (state === "missing")
    return new RpcError("notFound", `${store} doesn't exist`, { code: "storeNotFound" });
  const remedy = `to use the name again, create it with PUT /stores/${name}`;
  return new RpcError("notFound", `${store} was deleted: ${remedy}`, { code: "storeNotFound" });
}

/** Describes a store that exists, without its usage. */
export function describeEntry(entry: StoreEntry): StoreInfo {
  const { name, generation, roster, jurisdiction, quotaBytes, tenant, from } = entry;
  return {
    name,
    state: entry.state as StoreInfo["state"],
    generation,
    createdAt: new Date(entry.createdAt).toISOString(),
    voters: roster.size,
    regions: roster.seats.flatMap(({ region }) => region ?? []),
    jurisdiction,
    quotaBytes,
    tenant,
    from,
  };
}

const CONTROLLER_CODES: Partial<Record<StatusName, ErrorCode>> = {
  notFound: "storeNotFound",
  permissionDenied: "tooManyStores",
  unavailable: "storeNotReady",
};

/** Returns the error for a controller's failure, which is stored and sent without its code. */
export function controllerError({
  status,
  message,
}: Pick<RpcError, "status" | "message">): RpcError {
  return new RpcError(status, message, { code: CONTROLLER_CODES[status] ?? "storeChangeFailed" });
}
