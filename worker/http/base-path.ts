/** The path below which the edge's routes are served. Routes ignore it, and URLs in responses begin with it. */

const basePaths = new WeakMap<Request, string>();
/** Copying a request is slow in workerd, so a request keeps its URL, and has this one beside it. */
const routedUrls = new WeakMap<Request, string | undefined>();

/** Sets the URL that `routedUrl` returns. Undefined stands for the request's own. */
export function setRoutedUrl(request: Request, url: string | undefined): void {
  routedUrls.set(request, url);
}

/** Returns the URL without the base path. Whatever depends on a request's path must read it from here. */
export function routedUrl(request: Request): string {
  return routedUrls.get(request) ?? request.url;
}

/** Returns the path of `routedUrl`, which is still percent-encoded. */
export function routedPath(request: Request): string {
  return new URL(routedUrl(request)).pathname;
}

export function setBasePath(request: Request, basePath: string): void {
  basePaths.set(request, basePath);
}

/** Validates the option `basePath`, and removes a trailing slash. */
export function parseBasePath(text = ""): string {
  if (/^(\/[\w.~-]+)*\/?$/.test(text)) return text.replace(/\/$/, "");
  throw new TypeError(`basePath must be a path such as "/store", not ${JSON.stringify(text)}`);
}

/** It is empty unless the app or the proxy has a `basePath`. */
export function getBasePath(request: Request): string {
  return basePaths.get(request) ?? "";
}

/**
 * Returns the URL without the base path, or undefined if it isn't below that. It works on the text,
 * because a key in the path must keep its percent-encoding.
 */
export function withoutBasePath(url: string, basePath: string): string | undefined {
  const start = url.indexOf("/", url.indexOf("//") + 2);
  const rest = url.slice(start + basePath.length);
  if (!url.startsWith(basePath, start) || !/^($|[/?])/.test(rest)) return undefined;
  return url.slice(0, start) + (rest.startsWith("/") ? rest : `/${rest}`);
}
