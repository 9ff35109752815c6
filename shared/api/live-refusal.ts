/**
 * How a server without live functions refuses one. A release before 0.3.0 takes the subscription for a
 * watch of an empty range, and a watch's refusal has only a text. So today's members send that text too.
 */
import { errorText } from "./errors.ts";

export const LIVE_REFUSAL = /* @__PURE__ */ errorText("watchRangeEmpty");

/** Whether a subscription has ended with that refusal. */
export function isLiveRefusal({ message }: Error): boolean {
  return message === LIVE_REFUSAL;
}
