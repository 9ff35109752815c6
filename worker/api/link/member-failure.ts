/**
 * Detects members that respond but can't serve, because they are partitioned or shutting down.
 * Their client will retry at the edge, which must have failed over to another member by then.
 */
import type { Bytes } from "../../../shared/base/bytes.ts";
import { errorOf } from "../../../shared/transport/caller.ts";
import { reportFailure } from "../../../shared/transport/endpoint-health.ts";
import { blameEdge } from "../../../shared/transport/unary-call.ts";
import { WireError } from "../../../shared/wire/cbor.ts";
import { decodeReplyBatch, encodeReplyFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import type { LinkReplyFrame } from "../../../shared/wire/link.ts";
import type { HealthTable } from "../../upstream/members/member-health.ts";
import type { Member, Members } from "../../upstream/members/members.ts";

/** Reports the failures in these replies, up to the first that counts against the member. */
export function reportReplies(
  members: Members,
  member: Member,
  replies: readonly LinkReplyFrame[],
  health: HealthTable,
): void {
  for (const frame of replies) {
    // No other status can count, and an error for each of a busy member's refusals would be costly.
    if (!("failure" in frame) || frame.failure.status !== "unavailable") continue;
    const { isServingQueue } = health.of(member);
    if (reportFailure(members, member, "call", errorOf(frame.failure), isServingQueue)) return;
  }
}

/** Whether the member has refused one of these calls because it has too much to do. */
export function hasBackpressure(replies: readonly LinkReplyFrame[]): boolean {
  return replies.some(
    (frame) => "failure" in frame && frame.failure.code === "requestTooManyRequests",
  );
}

/** Returns a batch in which no refusal of the edge's password looks like the caller's fault. */
export function withEdgeBlamed(member: Member, batch: Bytes): Bytes {
  if (member.refused === undefined) return batch;
  const frames = knownFrames(batch);
  const blamed = frames.map((frame) => blameEdge(member, frame));
  const isSame = blamed.every((frame, position) => frame === frames[position]);
  return isSame ? batch : joinFrames(blamed.map(encodeReplyFrame));
}

/** Decodes a member's batch. One that this version can't decode is left to the client. */
export function knownFrames(batch: Bytes): readonly LinkReplyFrame[] {
  try {
    return decodeReplyBatch(batch);
  } catch (error) {
    if (error instanceof WireError) return [];
    throw error;
  }
}
