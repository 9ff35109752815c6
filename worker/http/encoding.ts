/**
 * Encodes bytes in URLs and JSON. Percent-encoded bytes in a query are used as they are, so any key
 * can be named. In JSON, bytes that are not UTF-8 appear as base64 in a separate field
 * (`keyBase64`, `valueBase64`), and `encoding=base64` or `hex` encodes all keys and values.
 */
import { bytesOfBase64, encodeBase64 } from "../../shared/base/base64.ts";
import { hexOf, strictText, utf8 } from "../../shared/base/bytes.ts";
import type { Bytes } from "../../shared/base/bytes.ts";
import { HttpError } from "./problem.ts";

export const ENCODINGS = ["utf8", "base64", "hex"] as const;
export type Encoding = (typeof ENCODINGS)[number];

/** Decodes percent-encoding to bytes. `name` appears in the error. */
export function percentDecode(text: string, name: string): Bytes {
  const raw = utf8(text);
  if (!raw.includes(0x25)) return raw;
  const decoded = new Uint8Array(raw.length);
  let length = 0;
  for (let position = 0; position < raw.length; position += 1) {
    if (raw[position] !== 0x25) {
      decoded[length++] = raw[position] as number;
      continue;
    }
    const digits = text.length === raw.length ? text.slice(position + 1, position + 3) : "";
    const pair =
      digits === "" ? String.fromCharCode(...raw.subarray(position + 1, position + 3)) : digits;
    if (!/^[0-9a-fA-F]{2}$/.test(pair)) {
      throw new HttpError(400, `${name} has invalid percent-encoding: % needs two hex digits`);
    }
    decoded[length++] = Number.parseInt(pair, 16);
    position += 2;
  }
  return decoded.slice(0, length);
}

/** Decodes `text` from this encoding. */
export function decodeText(text: string, encoding: Encoding, name: string): Bytes {
  switch (encoding) {
    case "utf8":
      // UTF-8 can't encode an unpaired surrogate, which would be stored as a different character.
      if (/\p{Surrogate}/u.test(text))
        throw new HttpError(400, `${name} contains an unpaired surrogate`);
      return utf8(text);
    case "hex":
      if (!/^([0-9a-fA-F]{2})*$/.test(text)) throw new HttpError(400, `${name} is not valid hex`);
      return Uint8Array.from(text.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
    case "base64":
      return decodeBase64(text, name);
  }
}

/** Accepts the standard and URL-safe alphabets, with or without padding. */
export function decodeBase64(text: string, name: string): Bytes {
  const bytes = bytesOfBase64(text);
  if (bytes === undefined) throw new HttpError(400, `${name} is not valid base64`);
  return bytes;
}

/** Returns `bytes` as a JSON field called `name`, or `<name>Base64` if they are not UTF-8. */
export function jsonBytes(name: string, bytes: Bytes, encoding: Encoding): Record<string, string> {
  if (encoding === "hex") return { [name]: hexOf(bytes) };
  if (encoding === "base64") return { [name]: encodeBase64(bytes) };
  const text = strictText(bytes);
  return text === undefined ? { [`${name}Base64`]: encodeBase64(bytes) } : { [name]: text };
}
