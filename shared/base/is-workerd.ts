/** Tells Cloudflare's runtime from the others. There, no socket or timer outlives its request. */

export function isWorkerd(): boolean {
  const { navigator } = globalThis as { readonly navigator?: { readonly userAgent?: string } };
  return navigator?.userAgent === "Cloudflare-Workers";
}
