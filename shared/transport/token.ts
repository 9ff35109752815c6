/** The token that a client presents to members or to an edge, and its refresh. */
import { RpcError } from "../api/errors.ts";
import { textOf } from "../base/bytes.ts";
import { within } from "../base/time/timers.ts";
import type { LinkRole, PresentedToken } from "../wire/link.ts";
import { invalid, textFrom } from "../api/arguments.ts";
import type { ResponseLike } from "./platform.ts";

/** Who opens a link, as its hello says. */
export interface Greeting {
  readonly role: LinkRole;
  readonly token: PresentedToken;
  readonly asksForOrder?: true;
}

/**
 * A secret, a token, or a function that returns one. The function is called for each connection and
 * each POST. If its token is rejected, it is called once more with that token before the call fails
 * as `unauthenticated`. If the function throws, the call is retried as in an outage; it can throw
 * an `RpcError` to fail the call at once.
 */
export type Token = string | ((refused?: string) => string | Promise<string>);

/** Who the client is, for `connect` and `Store.signIn`. */
export interface Credentials {
  /**
   * The secret or token that the members or the edge require. For tokens that expire, pass a
   * function: it is called for each connection, and once more if its token is rejected.
   */
  readonly token?: Token | undefined;
  /**
   * A user of the cluster, for `endpoints`. A string `token` next to it is the members' secret,
   * which grants access while authentication is disabled.
   */
  readonly user?: string | undefined;
  /** The password of `user`. */
  readonly password?: string | undefined;
}

/**
 * Runs `use` with the current token. `milliseconds` is the timeout for a token function. A rejected token is replaced,
 * unless `hasNewUser` says that the function may now return another user's.
 */
export async function withToken<Result>(
  token: Token | PresentedToken,
  milliseconds: number,
  use: (presented: PresentedToken) => Promise<Result>,
  hasNewUser?: () => boolean,
): Promise<Result> {
  if (typeof token !== "function") return use(token);
  const ask = async (refused?: string): Promise<string> => {
    try {
      const asked = resultOf(token, refused);
      return await within(asked, { milliseconds }, () => new Error("it timed out"));
    } catch (cause) {
      if (cause instanceof RpcError) throw cause;
      throw new RpcError("unavailable", `token() failed: ${String(cause)}`, {
        code: "tokenUnavailable",
        cause,
      });
    }
  };
  const presented = await ask();
  try {
    return await use(presented);
  } catch (error) {
    if (!(error instanceof RpcError) || error.status !== "unauthenticated") throw error;
    const next = hasNewUser?.() ? presented : await ask(presented);
    if (next === presented) throw error;
    return use(next);
  }
}

/** Calls a token function now, and returns one whose first result is that token. */
export function askedNow(token: Token | PresentedToken): Token | PresentedToken {
  if (typeof token !== "function") return token;
  const first = resultOf(token);
  first.catch(() => undefined);
  const unused = [first];
  return (refused) => unused.pop() ?? token(refused);
}

async function resultOf(token: Exclude<Token, string>, refused?: string): Promise<string> {
  return token(refused);
}

/**
 * Returns a `token` function for a page, which gets each token from a route of your app. The GET
 * carries the page's cookies, and the response's text is the token. A 401 or 403 fails calls as
 * `unauthenticated`; after any other failure they are retried.
 *
 * @example
 * ```ts
 * const store = connect({ edge: "/store", token: tokenFrom("/api/token") });
 * ```
 */
export function tokenFrom(url: string): () => Promise<string> {
  textFrom(url, "the URL of tokenFrom");
  return async () => {
    const { fetch } = globalThis as unknown as {
      fetch: (url: string, init: { cache: "no-store" }) => Promise<ResponseLike>;
    };
    // A cached response could be an expired token, or the previous user's.
    const response = await fetch(url, { cache: "no-store" });
    const token = textOf(new Uint8Array(await response.arrayBuffer())).trim();
    const { status } = response;
    if (status === 401 || status === 403) {
      throw new RpcError("unauthenticated", `GET ${url} refused a token with ${status}`, {
        code: "tokenRefused",
      });
    }
    if (status !== 200) throw new Error(`GET ${url} responded with ${status}`);
    if (/^[\w.~+/=-]+$/.test(token)) return token;
    throw invalid(`GET ${url} must respond with the token as plain text, and not a page or JSON`);
  };
}
