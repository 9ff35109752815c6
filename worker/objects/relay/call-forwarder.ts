/**
 * Forwards the calls of a regional relay's clients toward a voter. Calls of all its sockets leave together,
 * as from a relay of the voter's tree, which they enter like any request of the edge. It repeats nothing:
 * a call's client retries. A socket's writes keep their order (`write-pipeline.ts`).
 */
import { rpcError } from "../../../shared/api/errors.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { within } from "../../../shared/base/time/timers.ts";
import type { Schedule } from "../../../shared/base/time/timers.ts";
import type { CallContext } from "../../../shared/peer/services.ts";
import type { Endpoint } from "../../../shared/transport/platform.ts";
import { isKeyWrite, isLinkWrite } from "../../../shared/wire/link.ts";
import type { LinkRequest, LinkResponse, LinkWelcome } from "../../../shared/wire/link.ts";
import {
  RPC_DECLINED,
  GROUPED_CALL_BYTES_MAX,
  mergeKeyOf,
  type RpcResult,
} from "../../cluster/call-group.ts";
import type { ObjectTimers } from "../../host/object-timers.ts";
import { memberOver, type Member } from "../../upstream/members/members.ts";
import type { FollowerUpstream } from "../follower-upstream.ts";
import { RelayCore, type RelayRequest } from "./relay-core.ts";
import { isLargeResult, ResultPacer } from "./result-pacer.ts";
import { WritePipeline, type InOrder } from "./write-pipeline.ts";

/** After this time a batch counts as sent, so that a slow call doesn't hold up later ones. */
const BATCH_MILLISECONDS = 250;

interface Queued extends RelayRequest {
  send(): Promise<RpcResult>;
}

export interface ForwarderOptions {
  readonly upstream: FollowerUpstream;
  readonly timers: ObjectTimers;
  /** The timeout of a call that has none. */
  readonly timeoutMilliseconds: number;
  /** Gets each response's handshake. If it throws, the call fails. */
  readonly heard: (welcome: LinkWelcome) => void;
}

export class CallForwarder {
  readonly #options: ForwarderOptions;
  readonly #queue: RelayCore<Queued, Promise<RpcResult>>;
  readonly #results: ResultPacer;
  /** Each link has a share of its own, as at a voter. */
  readonly #shares = new WeakMap<object, number>();
  readonly #pipelines = new WeakMap<object, WritePipeline>();

  constructor(options: ForwarderOptions) {
    this.#options = options;
    const after: Schedule = (milliseconds, run) => options.timers.after(milliseconds, run);
    this.#results = new ResultPacer(options.timers.now, after);
    this.#queue = new RelayCore({
      now: options.timers.now,
      after,
      forward: async (calls, settle) => {
        const replies = calls.map((call) => call.send());
        replies.forEach((reply, position) => settle(position, reply));
        const responded = within(Promise.allSettled(replies), {
          milliseconds: BATCH_MILLISECONDS,
          schedule: after,
        });
        await responded.catch(() => undefined);
      },
    });
  }

  forward(request: LinkRequest, call: CallContext): Promise<LinkResponse> {
    const isInOrder = isKeyWrite(request) || call.identity?.isOrdered === true;
    if (!isInOrder) return this.#attempt(request, call, (endpoint) => endpoint);
    const { connection = call } = call;
    const pipeline = this.#pipelines.get(connection) ?? new WritePipeline();
    this.#pipelines.set(connection, pipeline);
    return pipeline.send((inOrder) => this.#attempt(request, call, inOrder));
  }

  #attempt(request: LinkRequest, call: CallContext, inOrder: InOrder): Promise<LinkResponse> {
    const { upstream, heard } = this.#options;
    const { timeoutMilliseconds = this.#options.timeoutMilliseconds, identity } = call;
    const { requireLeader, traceparent, connection = call } = call;
    // Equal writes without an idempotency key must not be merged.
    const mayMerge = identity !== undefined || !isLinkWrite(request);
    const rpc = async (member: Member, batch: Bytes): Promise<RpcResult> => {
      const result = await this.#enqueue(member, batch, this.#shareOf(connection));
      // A write's result has one caller, and must not be dropped.
      if (isLargeResult(result) && !isLinkWrite(request))
        await this.#results.awaitTurn(call, result);
      return result;
    };
    const toward = (member: Member): Endpoint => {
      const fetch: Member["fetch"] = (path, init) => member.fetch(path, init);
      if (!mayMerge) return memberOver(member.name, fetch);
      return memberOver(member.name, fetch, ({ batch }) => rpc(member, batch));
    };
    const via = (member: Member): Endpoint => inOrder(toward(member));
    const attempt = { timeoutMilliseconds, requireLeader, traceparent, identity, heard, via };
    return upstream.attempt(request, attempt) as Promise<LinkResponse>;
  }

  #enqueue(member: Member, batch: Bytes, tenant: number): Promise<RpcResult> {
    const send = async (): Promise<RpcResult> => member.rpc?.({ batch, tenant }) ?? RPC_DECLINED;
    if (batch.length > GROUPED_CALL_BYTES_MAX) return send();
    return new Promise((resolve, reject) => {
      const call = { key: mergeKeyOf({ batch, tenant }), tenant, bytes: batch.length, send };
      if (!this.#queue.add(call, resolve)) reject(rpcError("requestTooManyRequests"));
      this.#queue.flush();
    });
  }

  #shareOf(connection: object): number {
    const share = this.#shares.get(connection) ?? 1 + Math.floor(Math.random() * 2 ** 30);
    this.#shares.set(connection, share);
    return share;
  }
}
