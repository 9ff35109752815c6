/** Tells a store on the user's own machine from a deployed one. */

const LOOPBACK = /^(?:(?:.+\.)?localhost|127(?:\.\d{1,3}){3}|0\.0\.0\.0|\[::1?\])$/;

/**
 * A forwarded port or a local edge puts a deployed cluster at a loopback address, so the members' own
 * URLs must be local too. Unix sockets and Durable Objects have no host, and say nothing.
 */
export function isLocalStore(pageUrl: string, memberUrls: readonly string[]): boolean {
  return [pageUrl, ...memberUrls].every((url) => {
    const host = /^(?:http|ws)s?:\/\/(\[[^\]]*\]|[^:/]*)/.exec(url)?.[1];
    return host === undefined || LOOPBACK.test(host);
  });
}
