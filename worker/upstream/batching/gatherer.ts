/** Gathers the link calls that one request makes together into groups (`request-batcher.ts`). */
import { deferred } from "../../../shared/base/deferred.ts";
import type { Deferred } from "../../../shared/base/deferred.ts";
import {
  RPC_DECLINED,
  GROUP_BYTES_MAX,
  GROUP_CALLS_MAX,
  packCalls,
  readParts,
  type RpcResult,
} from "../../cluster/call-group.ts";
import type { GroupedCall, VoterNews } from "../../cluster/call-group.ts";
import type { ControlStub } from "../../cluster/voter-control.ts";
import { RequestBatcher } from "../../../shared/transport/request-batcher.ts";

export interface WaitingCall extends GroupedCall, Omit<Deferred<RpcResult>, "promise"> {}

export class Gatherer {
  readonly #batcher: RequestBatcher<WaitingCall>;

  /** `send` settles each call. If it rejects, the unsettled ones fail with its error. */
  constructor(send: (calls: readonly WaitingCall[]) => Promise<void>) {
    this.#batcher = new RequestBatcher({ count: GROUP_CALLS_MAX, bytes: GROUP_BYTES_MAX }, send);
  }

  add(call: GroupedCall): Promise<RpcResult> {
    const { promise, resolve, reject } = deferred<RpcResult>();
    this.#batcher.add({ ...call, resolve, reject }, { count: 1, bytes: call.batch.length });
    return promise;
  }
}

/** Sends reads to a replica or a regional relay, with no deadline. A read that fails there counts as declined. */
export async function sendReads(
  calls: readonly WaitingCall[],
  send: ControlStub["linkGroup"],
): Promise<VoterNews> {
  const first = await send({ origins: 1, width: 0, calls: packCalls(calls) });
  if (first === undefined) {
    for (const call of calls) call.resolve(RPC_DECLINED);
    return {};
  }
  await readParts(first, (outcomes) => {
    for (const [position, outcome] of outcomes) {
      calls[position]?.resolve(outcome instanceof Uint8Array ? outcome : RPC_DECLINED);
    }
  });
  return first;
}
