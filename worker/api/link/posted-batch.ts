/**
 * Reads and authorizes the batch of a `POST /link`. The hello is authenticated before a large body
 * is buffered, and the other frames are decoded in parts (`batch-parts.ts`).
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { batchParts, firstFrameIn } from "../../../shared/peer/link/batch-parts.ts";
import { WireError } from "../../../shared/wire/cbor.ts";
import { encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import { isLinkWrite, type LinkReplyFrame } from "../../../shared/wire/link.ts";
import { isRunFrame, type RunFrame } from "../../upstream/edge-functions.ts";
import type { Exchange } from "../exchange.ts";
import { readBodyAfter } from "../../http/body.ts";
import { HttpError } from "../../http/problem.ts";
import { paceRefusal } from "../../http/refusal-backpressure.ts";
import type { CallFrame } from "../../../shared/sdk/client/transport/unary-call.ts";
import { LinkGuard } from "../../auth/link-guard.ts";

/** A hello with the largest token ends within this many bytes. */
const HELLO_BYTES_MAX = 2 * LIMITS.jwtBytesMax;

export interface PostedBatch {
  /** The batch for a member: the edge's hello, and the frames that are allowed. */
  readonly body: Bytes;
  /** The errors for the frames that were rejected here. */
  readonly replies: readonly LinkReplyFrame[];
  /** Filters the member's response. Undefined if the caller may see all of it. */
  readonly review: ((batch: Bytes) => Bytes) | undefined;
  /** The calls of functions that the edge runs itself. They are not in `body`. */
  readonly runs: readonly RunFrame[];
  /** The batch's only frame after the hello, if that is an allowed call. */
  readonly soleCall: CallFrame | undefined;
  readonly hasWrite: boolean;
  /** Every write has an idempotency key. */
  readonly isIdempotent: boolean;
}

/** Throws `HttpError`. */
export async function readPostedBatch(exchange: Exchange): Promise<PostedBatch> {
  const guard = new LinkGuard(exchange.config, exchange.grant, exchange.upstream.origin.arrival);
  try {
    return await authorizeBatch(exchange, guard);
  } catch (error) {
    throw error instanceof WireError ? new HttpError(400, error.message) : error;
  } finally {
    guard.close();
  }
}

async function authorizeBatch(
  { request, config, grant, functions }: Exchange,
  guard: LinkGuard,
): Promise<PostedBatch> {
  const encoded: Bytes[] = [];
  const batch = await readBodyAfter(request, LIMITS.frameBytesMax, {
    bytes: HELLO_BYTES_MAX,
    check: async (start) => {
      encoded.push(encodeCallFrame(await guard.greet(firstFrameIn(start))));
      if (grant === undefined) await guard.countRequest();
    },
  });
  const replies: LinkReplyFrame[] = [];
  const runs: RunFrame[] = [];
  let hasWrite = false;
  let isIdempotent = true;
  let hellos = 1;
  let hasRefused = false;
  let lastCall: CallFrame | undefined;
  for (const { frames, refused } of batchParts(batch, config.settings.itemLimit)) {
    const sorted = await guard.sort(frames.slice(hellos), Date.now());
    hellos = 0;
    hasRefused ||= refused.length > 0;
    for (const reply of [...refused, ...sorted.replies]) replies.push(reply);
    for (const frame of sorted.onward) {
      if (functions !== undefined && isRunFrame(frame)) {
        runs.push(frame);
        continue;
      }
      encoded.push(encodeCallFrame(frame));
      if (frame.kind === "call") lastCall = frame;
      if (frame.kind !== "call" || !isLinkWrite(frame.request)) continue;
      hasWrite = true;
      isIdempotent &&= frame.identity !== undefined;
    }
  }
  if (hasRefused) await paceRefusal(batch.length);
  const review = guard.isReviewing ? (response: Bytes) => guard.review(response) : undefined;
  const isSole = encoded.length === 2 && replies.length + runs.length === 0 && review === undefined;
  const soleCall = isSole ? lastCall : undefined;
  return { body: joinFrames(encoded), replies, review, runs, soleCall, hasWrite, isIdempotent };
}
