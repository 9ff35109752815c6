/**
 * Gets a new token after a denial. A socket keeps the token that it was opened with, so a permission
 * that the user has gained since would otherwise arrive only when that token expires.
 */
import type { ClientCore } from "../client/store/core.ts";
import { withToken } from "../../transport/token.ts";

/** The renewal in flight on each link. Hooks that are denied together share it. */
const renewals = new WeakMap<object, Promise<boolean>>();

/** Resolves with true if the client's next call presents another token. It never rejects. */
export function renewToken({ link, dialer, caller }: ClientCore): Promise<boolean> {
  const token = dialer?.token;
  // Without a socket, each request calls the token function anyway.
  if (typeof token !== "function" || typeof link?.presented !== "string")
    return Promise.resolve(false);
  const denied = link.presented;
  const reconnectIfNew = async (next: unknown): Promise<boolean> => {
    if (next === denied) return false;
    link.reconnect();
    return true;
  };
  const renewal =
    renewals.get(link) ??
    withToken(() => token(denied), caller.timeoutMilliseconds ?? Infinity, reconnectIfNew)
      // The hook reports the denial, and tries again later.
      .catch(() => false)
      .finally(() => renewals.delete(link));
  renewals.set(link, renewal);
  return renewal;
}
