/** Translates between a link's frames and the call path, for a socket and for a POST. */
import { linkFailure } from "../../../shared/peer/link/link-calls.ts";
import type { CallFrame } from "../../../shared/transport/unary-call.ts";
import { isLinkWrite, type LinkReplyFrame } from "../../../shared/wire/link.ts";
import type { CallRoute } from "../../upstream/path/call-route.ts";

/** Returns the deadline of a call that has just arrived. A frame without a timeout gets the edge's. */
export function deadlineOf(frame: CallFrame | undefined, { config }: CallRoute): number {
  const timeoutMilliseconds = frame?.timeoutMilliseconds || config.settings.timeoutMilliseconds;
  return config.platform.now() + timeoutMilliseconds;
}

/** Returns the reply to a call whose attempt has failed. The client decides whether to retry. */
export function errorReply({ id, request }: CallFrame, error: unknown): LinkReplyFrame {
  return { kind: "error", id, failure: linkFailure(error, isLinkWrite(request)) };
}
