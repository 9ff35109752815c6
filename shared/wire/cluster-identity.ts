/** How a caller with a list of URLs and a Node member find out that they mean the same cluster. */

/**
 * In a request, the ID of the cluster that it is meant for, in hexadecimal. A member of another cluster
 * doesn't serve it, and responds with `OTHER_CLUSTER_STATUS` and its own ID in this header.
 */
export const CLUSTER_HEADER = "x-quorate-for-cluster";
/** A 421 would fit better, but `fetch` repeats the request after that. */
export const OTHER_CLUSTER_STATUS = 409;

/** Returns a 16-bit digest of a URL without its scheme. A welcome reaches pages, which mustn't get the URL. */
export function urlTag(url: string): number {
  let tag = 0;
  for (let position = url.indexOf("//"); position < url.length; position += 1) {
    tag = (tag * 251 + url.charCodeAt(position)) & 0xffff;
  }
  return tag;
}
