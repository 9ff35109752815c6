/** The page's names of keys (`shared/base/key-name.ts`), and their forms in its fields and its URL. */
import { textOf, utf8 } from "../../base/bytes.ts";
import { bytesOf, hexadecimal, nameOf } from "../../base/key-name.ts";
import type { KeyName } from "../../base/key-name.ts";
import type { Bytes } from "./store.ts";

export { behind, bytesOf, decoded, foldersOf, nameOf, shown } from "../../base/key-name.ts";
export type { KeyName } from "../../base/key-name.ts";

/** Selects the keys that start with a prefix, which may be empty. */
export function selectorOf(prefix: KeyName): { readonly all: true } | { readonly prefix: Bytes } {
  return prefix === "" ? { all: true } : { prefix: bytesOf(prefix) };
}

/** Parses the display form, which `shown` returns and users type. */
export function typed(text: string): KeyName {
  return text.replace(/\\\\|\\x([0-9a-f]{2})|[^\0-\x7f]+/gi, (part, code?: string) => {
    if (code !== undefined) return String.fromCharCode(Number.parseInt(code, 16));
    return part === "\\\\" ? "\\" : nameOf(new TextEncoder().encode(part));
  });
}

/** Encodes a name for the page's URL fragment. */
export function toAddress(name: KeyName): string {
  return name.replace(/[^\w./:-]/g, (byte) => hexadecimal(byte).replace("\\x", "%"));
}

/** `toAddress` for a name that is text, such as a function's. */
export function addressOfText(text: string): string {
  return toAddress(nameOf(utf8(text)));
}

export function textOfName(name: KeyName): string {
  return textOf(bytesOf(name));
}

export function fromAddress(part: string): KeyName {
  return part.replace(/%([0-9a-f]{2})/gi, (_, code: string) =>
    String.fromCharCode(Number.parseInt(code, 16)),
  );
}
