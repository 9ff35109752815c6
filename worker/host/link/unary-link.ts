/**
 * Serves batches of link calls in a Durable Object: by RPC, alone or in a group, or by POST. The edge's
 * HTTP API and `openStore` send every call this way.
 *
 * **The response needs no fence row** (`fence.ts`). A batch arrives in a new event, and Cloudflare
 * checks that an instance is the current one when an event starts. That is after the caller sent
 * the request, so:
 *
 * - a read sees every write that was acknowledged before it began, and a successor's writes are
 *   concurrent with it;
 * - a renewal counts from when it was sent, which is before any successor started;
 * - a write is stored before its response, so the output gate holds the response until the write is
 *   durable.
 *
 * Messages on an open socket and timers don't get that check, so their outputs stay fenced.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { linkFailure } from "../../../shared/peer/link/link-calls.ts";
import { exchangeLink } from "../../../shared/peer/link/link-exchange.ts";
import type { Connection } from "../../../shared/peer/services.ts";
import { WireError } from "../../../shared/wire/cbor.ts";
import { encodeReplyFrame, joinBatches, joinFrames } from "../../../shared/wire/link-codec.ts";
import { RPC_DECLINED, unpackCalls, type RpcResult } from "../../cluster/call-group.ts";
import type { CallGroup, GroupPart, CallOutcome, VoterNews } from "../../cluster/call-group.ts";
import { readBody } from "../../http/body.ts";
import { HttpError } from "../../http/problem.ts";
import { GroupResponse } from "./group-response.ts";
import type { ObjectTimers } from "../object-timers.ts";
import type { LinkNode } from "./socket-link.ts";

export type UnaryNode = Omit<LinkNode, "fence">;

/** How long a reply waits for the others of its group. */
const GRACE_MILLISECONDS = 20;

/** Only the Worker can call its objects, and it has authenticated the caller. */
const accepts = (): boolean => true;

/** No more input can join this batch, so its reply need not wait for another event. */
const defer = (run: () => void): void => void Promise.resolve().then(run);

/** Returns the batch of replies. Throws `WireError`. */
export async function serveBatch(
  { clusterId, memberId, peer }: UnaryNode,
  batch: Bytes,
  connection?: Connection,
): Promise<Bytes> {
  const options = { clusterId, memberId, accepts, defer, connection };
  return joinBatches(await exchangeLink(peer.services, batch, options).response);
}

/** Like `serveBatch`, but declines a malformed batch as a stub does. Its POST then says what is wrong. */
export async function serveCall(
  node: UnaryNode,
  batch: Bytes,
  connection?: Connection,
): Promise<Bytes | undefined> {
  try {
    return await serveBatch(node, batch, connection);
  } catch (error) {
    if (error instanceof WireError) return undefined;
    throw error;
  }
}

/**
 * Starts all calls of a group, so that they share a commit or a round of reads. Returns the first part.
 * Without `serveHttp`, it declines HTTP calls.
 */
export function serveGroup(
  node: UnaryNode,
  group: CallGroup,
  timers: Pick<ObjectTimers, "after">,
  news: () => VoterNews,
  serveHttp = async (_call: Bytes): Promise<RpcResult> => RPC_DECLINED,
): Promise<GroupPart> {
  const calls = unpackCalls(group.calls);
  const response = new GroupResponse(calls.length, {
    after: (milliseconds, run) => timers.after(milliseconds, run),
    graceMilliseconds: GRACE_MILLISECONDS,
    news,
  });
  // A tenant's large reads wait for its earlier results to leave, as on a socket of its own.
  const connections = new Map<number, Connection>();
  for (const [position, { batch, tenant, http }] of calls.entries()) {
    const settle = (outcome: CallOutcome): void => response.settle(position, outcome);
    if (http !== undefined) {
      serveHttp(batch).then(settle, (error: unknown) =>
        settle({ at: "voter", message: messageOf(error), isOverloaded: false }),
      );
      continue;
    }
    const connection = connections.get(tenant) ?? {
      get unsentBytes() {
        return response.unsentBytes;
      },
    };
    connections.set(tenant, connection);
    serveCall(node, batch, connection).then(
      (replies) => settle(replies ?? RPC_DECLINED),
      (error: unknown) => settle(failureBatch(error)),
    );
  }
  return response.first(group.withinMilliseconds);
}

/** Returns the reply to a batch that has met a bug. */
function failureBatch(error: unknown): Bytes {
  return joinFrames([encodeReplyFrame({ kind: "bye", failure: linkFailure(error, true) })]);
}

/** Throws `HttpError`. */
export async function serveLinkPost(node: UnaryNode, request: Request): Promise<Response> {
  const batch = await readBody(request, LIMITS.frameBytesMax);
  try {
    return new Response(await serveBatch(node, batch), {
      headers: { "content-type": "application/cbor", "cache-control": "no-store" },
    });
  } catch (error) {
    if (error instanceof WireError) throw new HttpError(400, error.message);
    throw error;
  }
}
