/**
 * The transport over a service binding, whose `fetch` reaches the edge without a network hop. Calls
 * are POST requests; watches are WebSocket upgrades.
 */
import { EMPTY } from "../base/bytes.ts";
import { isWorkerd } from "../base/is-workerd.ts";
import * as LIMITS from "../base/link-limits.ts";
import { within } from "../base/time/timers.ts";
import { ResponseError } from "./unary-call.ts";
import type { ClientPlatform, ResponseLike, SocketLike } from "./platform.ts";

/**
 * Anything with a Workers `fetch` method: a service binding, a Durable Object stub or a wrapper.
 */
export interface Fetcher {
  fetch(
    url: string,
    init: {
      method: string;
      headers: Record<string, string>;
      /** It is a `Uint8Array`. The DOM's `fetch` rejects that type, since its buffer could be shared. */
      // oxlint-disable-next-line typescript/no-explicit-any -- a narrower type would break callers of a `Fetcher`
      body?: any;
      signal?: AbortSignal;
    },
  ): Promise<Upgrade>;
}

type Upgrade = ResponseLike & { readonly webSocket?: (SocketLike & { accept?(): void }) | null };

/**
 * The base URL for bindings. Their requests never leave the account, so the host only marks them as
 * local.
 */
export const FETCHER_URL = "http://localhost";

/**
 * Whether the fetcher's `fetch` is workerd's own method, so that no code of the app sees its requests. workerd
 * exports no class to test for. A bound function and a proxy of one also print as native, but without a name.
 */
export function isServiceBinding(fetcher: Fetcher): boolean {
  const method: unknown = Reflect.get(Object(fetcher), "fetch");
  if (!isWorkerd() || typeof method !== "function") return false;
  return Function.prototype.toString.call(method) === "function fetch() { [native code] }";
}

export function fetcherPlatform(fetcher: Fetcher): Pick<ClientPlatform, "fetch" | "openSocket"> {
  return {
    fetch: (url, init) => fetcher.fetch(url, init),
    async openSocket(url) {
      const init = { method: "GET", headers: { upgrade: "websocket" } };
      return acceptedSocket("the edge", await fetcher.fetch(url.replace(/^ws/, "http"), init));
    },
  };
}

/** Returns the WebSocket in the response to an upgrade, or throws the refusal. */
export async function acceptedSocket(endpoint: string, response: Upgrade): Promise<SocketLike> {
  const { webSocket, status } = response;
  if (!webSocket) {
    const refusal = (body = EMPTY): Error => new ResponseError(endpoint, status, body);
    const bounds = { milliseconds: LIMITS.clientConnectMilliseconds };
    const body = await within(response.arrayBuffer(), bounds, () => refusal());
    throw refusal(new Uint8Array(body));
  }
  webSocket.accept?.();
  return webSocket;
}
