/** A benchmark replaces its own section of the results, and nothing else. */
import { expect, test } from "vitest";
import { replaceSection, replaceTables } from "../../bench/results-file.ts";

const TEXT = `words
<!-- begin: one -->

old

<!-- end: one -->
more words
<!-- begin: two -->
<!-- end: two -->
`;

test("a command's part is replaced, whatever it held, and the words around it stay", () => {
  const once = replaceSection(TEXT, "one", "new");
  expect(once).toBe(TEXT.replace("old", "new"));
  expect(replaceSection(once, "one", "new")).toBe(once);
  expect(replaceSection(TEXT, "two", "table")).toContain(
    "<!-- begin: two -->\n\ntable\n\n<!-- end: two -->",
  );
});

test("a command without a part is an error, not lost figures", () => {
  expect(() => replaceSection(TEXT, "three", "new")).toThrow('"three"');
});

test("a table that was measured again replaces the one of its kind, and others stay", () => {
  const tables = (...each: string[]) =>
    ["machine", ...each.map((name) => `| ${name} |`)].join("\n\n");
  const text = replaceSection(TEXT, "one", tables("a", "b | old", "c"));
  const expected = replaceSection(TEXT, "one", tables("a", "b | new", "c", "d"));
  expect(replaceTables(text, "one", tables("b | new", "d"))).toBe(expected);
});
