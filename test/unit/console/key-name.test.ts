/** Tests how the console displays keys, parses typed ones, and encodes them in its URL. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  behind,
  bytesOf,
  foldersOf,
  fromAddress,
  nameOf,
  shown,
  toAddress,
  typed,
} from "../../../shared/console/page/key-name.ts";

const ofText = (text: string): string => nameOf(new TextEncoder().encode(text));
const names = fc.uint8Array({ maxLength: 40 }).map(nameOf);
const texts = fc.string({ unit: "binary", maxLength: 20 }).map(ofText);

test("any key survives being displayed, typed, and encoded in the URL", async () => {
  await fc.assert(
    fc.property(fc.oneof(names, texts), (name) => {
      expect(typed(shown(name))).toBe(name);
      expect(fromAddress(toAddress(name))).toBe(name);
      expect(nameOf(bytesOf(name))).toBe(name);
      expect(toAddress(name)).toMatch(/^[\w./:%-]*$/);
    }),
  );
});

test("text is shown as it is, and unreadable bytes are escaped", () => {
  expect(shown(ofText("config/größe 漢字 🙂"))).toBe("config/größe 漢字 🙂");
  expect(shown("a\xff\0b\\")).toBe("a\\xff\\x00b\\\\");
  // A right-to-left override would make the key look like another one.
  expect(shown(ofText("a\u202eb"))).toBe("a\\xe2\\x80\\xaeb");
  // A truncated UTF-8 sequence.
  expect(shown("\xe6\xbca")).toBe("\\xe6\\xbca");
});

test("a single typed backslash is a literal backslash", () => {
  expect(typed("C:\\temp")).toBe("C:\\temp");
});

test("a prefix's end follows all names with that prefix, and no others", () => {
  expect(behind("a/")).toBe("a0");
  expect(behind("a\xff\xff")).toBe("b");
  expect(behind("\xff")).toBeUndefined();
  expect(behind("")).toBeUndefined();
});

test("a key's folders are its prefixes up to each separator", () => {
  expect(foldersOf("a/b/c", "/")).toEqual(["a/", "a/b/"]);
  expect(foldersOf("/a", "/")).toEqual(["/"]);
  expect(foldersOf("a::b::", "::")).toEqual(["a::", "a::b::"]);
  expect(foldersOf("a", "/")).toEqual([]);
  expect(foldersOf("a/b", "")).toEqual([]);
});
