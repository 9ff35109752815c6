/**
 * Reads and authorizes the batch of a `POST /link`. The hello is authenticated before a large body
 * is buffered, and the other frames are decoded in parts (`batch-parts.ts`).
 */
import { assert } from "../../../shared/base/assert.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { LIMITS } from "../../../shared/base/limits.ts";
import { batchParts, firstFrameIn } from "../../../shared/peer/link/batch-parts.ts";
import { WireError } from "../../../shared/wire/cbor.ts";
import { LINK_VERSION } from "../../../shared/wire/link.ts";
import type { LinkCallFrame, LinkReplyFrame } from "../../../shared/wire/link.ts";
import type { Grant } from "../../auth/grant.ts";
import type { Exchange } from "../exchange.ts";
import { readBodyAfter } from "../../http/body.ts";
import { HttpError } from "../../http/problem.ts";
import { paceRefusal } from "../../http/refusal-backpressure.ts";
import type { CallFrame } from "../../../shared/transport/unary-call.ts";
import { LinkGuard, type Hello } from "../../auth/link-guard.ts";

/** A hello with the largest token ends within this many bytes. */
const HELLO_BYTES_MAX = 2 * LIMITS.jwtBytesMax;

export interface PostedBatch {
  readonly grant: Grant;
  /** The edge's hello for a member, and the frames that are allowed to follow it. */
  readonly hello: Hello;
  readonly frames: readonly LinkCallFrame[];
  /** The errors for the frames that were rejected here. */
  readonly refusals: readonly LinkReplyFrame[];
  /** Filters the member's response. Undefined if the caller may see all of it. */
  readonly review: ((batch: Bytes) => Bytes) | undefined;
  /** Whether all frames are allowed, and their replies need no review. */
  readonly isPlain: boolean;
  /** The batch's only frame after the hello, if that is an allowed call that needs no review. */
  readonly soleCall: CallFrame | undefined;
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
  { request, config, grant: requestGrant }: Exchange,
  guard: LinkGuard,
): Promise<PostedBatch> {
  let hello: Hello | undefined;
  const batch = await readBodyAfter(request, LIMITS.frameBytesMax, {
    bytes: HELLO_BYTES_MAX,
    check: async (start) => {
      hello = await guard.greet(firstFrameIn(start));
      if (requestGrant === undefined) await guard.countRequest();
    },
  });
  const { grant } = guard;
  assert(hello !== undefined && grant !== undefined, "the body's start has been checked");
  const frames: LinkCallFrame[] = [];
  const refusals: LinkReplyFrame[] = [];
  let hellos = 1;
  let hasRefused = false;
  for (const part of batchParts(batch, config.settings.itemLimit)) {
    const { onward, replies } = await guard.sort(part.frames.slice(hellos), Date.now());
    hellos = 0;
    hasRefused ||= part.refused.length > 0;
    for (const frame of onward) frames.push(frame);
    for (const refusal of [...part.refused, ...replies]) refusals.push(refusal);
  }
  if (hasRefused) await paceRefusal(batch.length);
  const review = guard.isReviewing ? (response: Bytes) => guard.review(response) : undefined;
  const [first] = frames;
  // It is the member that refuses a hello of another version.
  const isPlain = hello.version === LINK_VERSION && refusals.length === 0 && review === undefined;
  const soleCall = isPlain && frames.length === 1 && first?.kind === "call" ? first : undefined;
  return { grant, hello, frames, refusals, review, isPlain, soleCall };
}
