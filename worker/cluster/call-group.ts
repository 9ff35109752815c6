/**
 * A group of link calls that share one call of a Durable Object: its format, and how its caller reads
 * the response. Each call keeps its own hello, and gets what it would get alone. A group may also carry
 * calls of the JSON gateway (`http-call.ts`).
 *
 * The response comes in parts, so that a slow call doesn't hold up the others. Usually the first part has
 * all outcomes. If not, it has a function that fetches the next, which the platform runs within the same
 * RPC session. Calls and outcomes are packed as CBOR, because one buffer crosses a stub much faster than many:
 *
 *   calls     [[batch, tenant, http or null]...]
 *   outcomes  [[position, replies or null or [at, message, isOverloaded]]...]
 */
import type { Bytes } from "../../shared/base/bytes.ts";
import { messageOf } from "../../shared/base/message-of.ts";
import { WireError, decodeCbor, encodeCbor } from "../../shared/wire/cbor.ts";
import { withoutOrigins } from "../../shared/wire/link-codec.ts";
import { withoutTenant, type HttpKind } from "./http-call.ts";
import type { RegionalLoad } from "./regional-tiers.ts";
import type { RelayRange } from "./relay-tree.ts";

/** The limits of a group. Its calls take a voter a few tens of milliseconds. */
export const GROUP_CALLS_MAX = 512;
export const GROUP_BYTES_MAX = 512 * 1024;
/** A larger call travels alone: its bytes cost more than its event, and would delay the others. */
export const GROUPED_CALL_BYTES_MAX = 16 * 1024;

export interface GroupedCall {
  /** A hello and its calls, in which every write has an idempotency key, or else an HTTP request. */
  readonly batch: Bytes;
  /** The tag of the tenant whose share it uses, or 0. */
  readonly tenant: number;
  /** Set if it is an HTTP request. A client chooses the bytes of a batch, so they must not decide that. */
  readonly http?: HttpKind | undefined;
}

export interface CallGroup {
  readonly calls: Bytes;
  /** The number of the edge's RPCs that it stands for. */
  readonly origins: number;
  /** The new callers that those have reported (`upstream/batching/caller-count.ts`). The default is one each. */
  readonly callers?: number | undefined;
  /** The width of the tree that they have entered (`relay-tree.ts`), or 0. */
  readonly width: number;
  /** The first part is due within this time, even if it is empty. */
  readonly withinMilliseconds?: number | undefined;
  /** In a group without calls: the relays that the receiving relay should create. */
  readonly place?: RelayRange | undefined;
}

/** A call without a reply. Unless a relay's `queue` has refused it, it may have arrived. */
export interface CallFailure {
  readonly at: "voter" | "relay" | "queue";
  readonly message: string;
  /** Whether the platform has marked the error as `overloaded`. */
  readonly isOverloaded: boolean;
}

/**
 * The call was declined without effect, so even a write may be sent again another way: usually as a
 * POST, whose response says what is wrong. A stub declines with `undefined`, and a packed outcome with null.
 */
export const RPC_DECLINED: unique symbol = Symbol("declined");

/** What an RPC makes of a call that it doesn't lose: the batch of replies, or `RPC_DECLINED`. */
export type RpcResult = Bytes | typeof RPC_DECLINED;

export type CallOutcome = RpcResult | CallFailure;

export type PlacedOutcome = readonly [position: number, outcome: CallOutcome];

/** The numbers of a store's voters, and their regions, each separated by commas. */
export type VoterList = readonly [voters: string, regions: string];

/** What a voter tells its callers with each response. */
export interface VoterNews {
  /** Undefined if the store has one voter. */
  readonly listed?: VoterList | undefined;
  /** The width of its tree of relays. Undefined if callers should keep the one that they know. */
  readonly width?: number | undefined;
  /** The load of a regional relay. A voter doesn't report one. */
  readonly load?: RegionalLoad | undefined;
}

export interface GroupPart extends VoterNews {
  readonly outcomes: Bytes;
  /** Confirms the group's `place`, which a relay of release 0.2 ignores. */
  readonly hasPlaced?: boolean;
  /** Fetches the next part. Absent in the last one. */
  readonly rest?: () => Promise<GroupPart>;
}

/** Returns what equal calls share, or undefined for a call that must not be merged with an equal one. */
export function mergeKeyOf({ batch, http }: GroupedCall): string | undefined {
  if (http === "write") return undefined;
  const shared = withoutNames(batch, http);
  // A grouped batch is small enough for one call, where `toBinaryString` would append byte by byte.
  return (http ?? "link") + String.fromCharCode.apply(undefined, shared as unknown as number[]);
}

/** Equal reads of different tenants are merged too. A malformed batch is left for the voter to refuse. */
function withoutNames(batch: Bytes, http: HttpKind | undefined): Bytes {
  try {
    return http === undefined ? withoutOrigins(batch) : withoutTenant(batch);
  } catch (error) {
    if (error instanceof WireError) return batch;
    throw error;
  }
}

export function packCalls(calls: readonly GroupedCall[]): Bytes {
  return encodeCbor(calls.map(({ batch, tenant, http }) => [batch, tenant, http ?? null]));
}

export function unpackCalls(packed: Bytes): GroupedCall[] {
  const items = decodeCbor(packed) as [Bytes, number, HttpKind | null][];
  return items.map(([batch, tenant, http]) => ({ batch, tenant, http: http ?? undefined }));
}

export function packOutcomes(outcomes: readonly PlacedOutcome[]): Bytes {
  const itemOf = (outcome: CallOutcome): unknown => {
    if (outcome === RPC_DECLINED) return null;
    if (outcome instanceof Uint8Array) return outcome;
    return [outcome.at, outcome.message, outcome.isOverloaded];
  };
  return encodeCbor(outcomes.map(([position, outcome]) => [position, itemOf(outcome)]));
}

function unpackOutcomes(packed: Bytes): PlacedOutcome[] {
  type Item = Bytes | null | [CallFailure["at"], string, boolean];
  return (decodeCbor(packed) as [number, Item][]).map(([position, item]) => {
    if (!Array.isArray(item)) return [position, item ?? RPC_DECLINED];
    const [at, message, isOverloaded] = item;
    return [position, { at, message, isOverloaded }];
  });
}

/** The calls have arrived, so the error must not pass for an overloaded object's refusal. */
function brokeOff(error: unknown): never {
  throw new Error(`the response broke off: ${messageOf(error)}`);
}

/** Passes on each part of a response as it arrives. Rejects if a later part is lost. */
export async function readParts(
  first: GroupPart,
  take: (outcomes: readonly PlacedOutcome[], news: VoterNews) => void,
): Promise<void> {
  for (let next: GroupPart | undefined = first; next !== undefined;) {
    const part: GroupPart & Partial<Disposable> = next;
    try {
      take(unpackOutcomes(part.outcomes), part);
      next = await part.rest?.().catch(brokeOff);
    } finally {
      // Otherwise `rest` would keep its object awake for as long as the caller lives.
      part[Symbol.dispose]?.();
    }
  }
}
