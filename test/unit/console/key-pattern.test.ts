/** Tests which names the console's search matches. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { typed } from "../../../shared/console/page/key-name.ts";
import { parseSearch } from "../../../shared/console/page/keys/key-pattern.ts";

const isMatch = (pattern: string, name: string) => parseSearch(pattern).matches?.(typed(name));

test("a pattern matches what the equivalent regular expression does", async () => {
  const text = (...units: string[]) => fc.string({ unit: fc.constantFrom(...units), maxLength: 6 });
  await fc.assert(
    fc.property(text("a", "é", "😀", "*", "*", "?"), text("a", "é", "😀"), (pattern, name) => {
      fc.pre(/[*?]/.test(pattern));
      const source = pattern.replaceAll("?", ".").replaceAll("*", ".*");
      expect(isMatch(pattern, name)).toBe(new RegExp(`^${source}$`, "u").test(name));
    }),
    { numRuns: 2000 },
  );
});

test("text without wildcards is a prefix, and an escaped wildcard is literal", () => {
  expect(parseSearch(String.raw`a.(\x2a`)).toEqual({ prefix: "a.(*" });
  expect(parseSearch("users/*/email").prefix).toBe("users/");
  expect(["a*", "ab"].map((name) => isMatch(String.raw`?\x2a`, name))).toEqual([true, false]);
  expect(isMatch(String.raw`?\xfe*`, String.raw`\xff\xfe\x00`)).toBe(true);
});

test("many stars against a long name end", () => {
  expect(isMatch(`${"*a".repeat(30)}b`, "a".repeat(2000))).toBe(false);
});
