/**
 * Base64 for every runtime. Workers and browsers have no `Buffer`, and `btoa` takes only strings of
 * single bytes.
 */
import { type Bytes, fromBinaryString, toBinaryString } from "./bytes.ts";

export function encodeBase64(bytes: Bytes): string {
  return btoa(toBinaryString(bytes));
}

/** Encodes with the URL-safe alphabet and without padding. */
export function encodeBase64Url(bytes: Bytes): string {
  return encodeBase64(bytes).replaceAll("+", "-").replaceAll("/", "_").replace(/=+$/, "");
}

/** Decodes either alphabet, with or without padding. Returns undefined for invalid input. */
export function bytesOfBase64(text: string): Bytes | undefined {
  const standard = text.replaceAll("-", "+").replaceAll("_", "/").replace(/=+$/, "");
  if (!/^[A-Za-z0-9+/]*$/.test(standard) || standard.length % 4 === 1) return undefined;
  return fromBinaryString(atob(standard));
}
