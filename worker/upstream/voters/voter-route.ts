/**
 * An isolate's route for calls to one voter. The calls that a request makes together share one RPC.
 * It goes to the voter, or to a leaf of its relays if the voter has lately asked for that or was overloaded.
 */
import { isOverloaded, isMethodMissing } from "../../../shared/base/cloudflare-errors.ts";
import { rpcError } from "../../../shared/api/errors.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import { linkFailure } from "../../../shared/peer/link/link-calls.ts";
import { errorOf } from "../../../shared/transport/caller.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { RPC_DECLINED, GROUPED_CALL_BYTES_MAX, type RpcResult } from "../../cluster/call-group.ts";
import type { CallFailure, GroupedCall, CallOutcome } from "../../cluster/call-group.ts";
import type { VoterList, VoterNews } from "../../cluster/call-group.ts";
import { CALLERS_HEADER, httpKindOf, WIDTH_HEADER } from "../../cluster/http-call.ts";
import { packRequest, unpackResponse } from "../../cluster/http-call.ts";
import { OVERLOAD_WIDTH } from "../../cluster/relay-tree.ts";
import { realTimer } from "../../../shared/base/time/real-time.ts";
import { CallerCount } from "../batching/caller-count.ts";
import { Gatherer, type WaitingCall } from "../batching/gatherer.ts";
import { GroupSender } from "../batching/group-sender.ts";
import type { Member, MemberInit } from "../members/members.ts";
import type { StoreObjects } from "./store-objects.ts";

/** How long an isolate follows the width that it was last told. */
const WIDTH_MILLISECONDS = 60_000;
/** A leaf responds within this time, if only to say that it lives. */
const RESPONSE_MILLISECONDS = 1000;
/** The attempts of an HTTP call, whose client may not retry. The third avoids a relay that keeps failing. */
const HTTP_ATTEMPTS_MAX = 3;

/** The isolate's clock, timers and randomness. A model replaces them. */
export interface RouteRuntime {
  readonly now: () => number;
  readonly after: Schedule;
  readonly random: () => number;
}

const ISOLATE: RouteRuntime = {
  now: () => Date.now(),
  after: realTimer,
  random: () => Math.random(),
};

/** A call was lost at a relay. That says nothing about the voter. */
class RelayError extends Error {
  override readonly name = "RelayError";
}

export function isRelayFailure(error: unknown): boolean {
  return error instanceof RelayError || (error instanceof Error && isRelayFailure(error.cause));
}

export class VoterRoute {
  readonly objects: StoreObjects;
  readonly #number: number;
  readonly #onListed: (listed: VoterList) => void;
  readonly #runtime: RouteRuntime;
  readonly #callers = new CallerCount(() => this.#runtime.now());
  readonly #gatherer = new Gatherer((calls) =>
    this.#callers.during((callers) => this.#sendGroup(calls, callers)),
  );
  readonly #sender: GroupSender;
  /** The width that the voter has asked for last, and when. */
  #advice = { width: 0, at: 0 };

  constructor(
    objects: StoreObjects,
    number: number,
    onListed: (listed: VoterList) => void,
    runtime: RouteRuntime = ISOLATE,
  ) {
    this.objects = objects;
    this.#number = number;
    this.#onListed = onListed;
    this.#runtime = runtime;
    this.#sender = new GroupSender(
      {
        ...runtime,
        stubAt: (place) => objects.stubInTree(objects.voter(number), place),
      },
      (news) => this.#learn(news),
    );
  }

  /** The width of the tree of relays that calls take; 0 if they go straight to the voter. */
  get width(): number {
    const { width, at } = this.#advice;
    if (width === 0 || !this.objects.settings.hasRelays) return 0;
    return this.#runtime.now() - at < WIDTH_MILLISECONDS ? width : 0;
  }

  send(call: GroupedCall): Promise<RpcResult> {
    const isLarge = call.batch.length > GROUPED_CALL_BYTES_MAX;
    // Relays don't carry a large call, so its caller is no reason for a tree.
    return isLarge ? this.#sendAlone(call.batch, 0) : this.#gatherer.add(call);
  }

  /** Sends an HTTP request: through the relays if there are any, and if `http-call.ts` allows it. */
  async fetch(path: string, init: MemberInit): Promise<Response> {
    const voter = this.objects.member(this.#number);
    const relayed = this.width > 0 ? await this.#relay(path, init) : RPC_DECLINED;
    if (relayed instanceof Response) return relayed;
    // A response that relays can't carry waits at the voter, under a path of its own. A read is just sent again.
    if (relayed !== RPC_DECLINED && relayed !== path) return heldResponse(voter, relayed, init);
    if (httpKindOf(path) === undefined) return voter.fetch(path, init);
    return this.#callers.during((callers) => {
      const headers = new Headers(init.headers);
      headers.set(CALLERS_HEADER, `${callers}`);
      return this.#fetchDirect(voter, path, { ...init, headers });
    });
  }

  async #fetchDirect(voter: Member, path: string, init: MemberInit): Promise<Response> {
    try {
      const response = await voter.fetch(path, init);
      const width = response.status === 101 ? null : response.headers.get(WIDTH_HEADER);
      if (width !== null) this.#learn({ width: Number(width) });
      return response;
    } catch (error) {
      if (isOverloaded(error)) this.#turnToRelays();
      throw error;
    }
  }

  /** Returns the response, or the path at which the voter holds it. */
  async #relay(path: string, init: MemberInit): Promise<Response | string | typeof RPC_DECLINED> {
    const { signal, tenant = 0 } = init;
    const http = new Headers(init.headers).has("upgrade") ? undefined : httpKindOf(path);
    if (http === undefined) return RPC_DECLINED;
    const call = { batch: packRequest(path, init), tenant, http };
    if (call.batch.length > GROUPED_CALL_BYTES_MAX) return RPC_DECLINED;
    for (let attempt = 1; ; attempt += 1) {
      try {
        const packed = await new Promise<RpcResult>((resolve, reject) => {
          signal?.addEventListener("abort", () => reject(signal.reason));
          this.#gatherer.add(call).then(resolve, reject);
        });
        return packed === RPC_DECLINED ? RPC_DECLINED : unpackResponse(packed);
      } catch (error) {
        // A relay of an earlier release has passed nothing on.
        const isRepeatable = isRelayFailure(error) && (http === "read" || isMethodMissing(error));
        if (!isRepeatable || isOverloaded(error) || attempt === HTTP_ATTEMPTS_MAX) throw error;
      }
    }
  }

  async #sendAlone(batch: Bytes, callers: number): Promise<RpcResult> {
    try {
      const voter = this.objects.stub(this.objects.voter(this.#number));
      const [replies, listed, width] = (await voter.link(batch, callers)) ?? [];
      this.#learn({ listed, width });
      return replies ?? RPC_DECLINED;
    } catch (error) {
      if (isMethodMissing(error)) return RPC_DECLINED;
      if (isOverloaded(error)) this.#turnToRelays();
      throw error;
    }
  }

  async #sendGroup(calls: readonly WaitingCall[], callers: number): Promise<void> {
    const { width } = this;
    const to = this.#sender.entry(width, this.#runtime.random);
    const [first] = calls;
    const isLoneLinkCall = calls.length === 1 && first !== undefined && first.http === undefined;
    if (to === undefined && isLoneLinkCall) {
      return first.resolve(await this.#sendAlone(first.batch, callers));
    }
    const settle = (position: number, outcome: CallOutcome): void => {
      // A voter that declines has no use for relays.
      if (outcome === RPC_DECLINED) this.#advice = { width: 0, at: 0 };
      if (outcome === RPC_DECLINED || outcome instanceof Uint8Array) {
        return calls[position]?.resolve(outcome);
      }
      if (outcome.isOverloaded) this.#turnToRelays();
      calls[position]?.reject(errorFrom(outcome));
    };
    const withinMilliseconds = to === undefined ? undefined : RESPONSE_MILLISECONDS;
    const head = { origins: 1, callers, width, withinMilliseconds };
    return this.#sender.send(to, { calls, head, settle });
  }

  /** An overloaded voter can't tell the tree's width, so this guesses it. The next response corrects the guess. */
  #turnToRelays(): void {
    this.#learn({ width: Math.max(this.width, OVERLOAD_WIDTH) });
  }

  #learn({ listed, width }: VoterNews): void {
    if (listed !== undefined) this.#onListed(listed);
    if (width !== undefined) this.#advice = { width, at: this.#runtime.now() };
  }
}

/** Fetches the response of a write that has run. A refusal of this fetch must not look like one of the write. */
async function heldResponse(
  voter: Member,
  path: string,
  { signal = null }: RequestInit,
): Promise<Response> {
  const response = await voter.fetch(path, { signal }).catch(() => undefined);
  if (response?.ok === true) return response;
  await response?.body?.cancel();
  throw new Error("the voter's response was lost");
}

function errorFrom({ at, message, isOverloaded: overloaded }: CallFailure): Error {
  if (at === "queue") return errorOf(linkFailure(rpcError("requestTooManyRequests"), false));
  const error = at === "relay" ? new RelayError(`a relay failed: ${message}`) : new Error(message);
  return Object.assign(error, { overloaded });
}
