/**
 * The URL of an HTTP request to a Durable Object. A stub's `fetch` demands one, but the stub alone decides
 * where the request goes. The form is the one that every release's objects understand.
 */

const BASE = "http://member/object";

/** An edge of the previous release sends `<cluster>/<number>` at the host `store` or `voter`. */
const OBJECT_URL = /^\w+:\/\/(?:(?:store|voter)\/[^/]+|member)\/[^/]+(\/[^?]*)/;

/** The route of a watch in etcd's JSON gateway. */
export const WATCH_ROUTE = "/v3/watch";

/** `path` includes the query. */
export function objectUrl(path: string): string {
  return BASE + path;
}

/** Returns the path of a request to an object; undefined for the link, which has its own handler. */
export function routeOf({ url }: Pick<Request, "url">): string | undefined {
  const path = OBJECT_URL.exec(url)?.[1];
  return path === "/link" ? undefined : path;
}
