/** Tells a web page and its workers from servers. Their requests carry cookies, and are subject to CORS. */

export function isBrowser(): boolean {
  return "document" in globalThis || "importScripts" in globalThis;
}
