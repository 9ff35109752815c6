/** Go's text formats. The expected strings are Go's own output. */
import { assert, property, uint8Array } from "fast-check";
import { expect, test } from "vitest";
import {
  durationText,
  jsonText,
  quote,
  unquote,
} from "../../../../../node-runner/cli/output/go-text.ts";
import { argumentOfBytes, bytesOfArgument } from "../../../../../node-runner/cli/input/raw-text.ts";
import { wordsOf } from "../../../../../node-runner/cli/commands/keys/txn.ts";

test.each([
  ["plain", String.raw`"plain"`],
  ["a \"b\" \\ 'c'", String.raw`"a \"b\" \\ 'c'"`],
  ["\n\t\r\0\x7f", String.raw`"\n\t\r\x00\x7f"`],
  ["é€𐍈", `"é€𐍈"`],
  ["\u00a0\u2028\ufeff\u{e0001}", String.raw`"\u00a0\u2028\ufeff\U000e0001"`],
  ["\ufffd", `"\ufffd"`],
  [Uint8Array.of(0xff, 0x61, 0xc3), String.raw`"\xffa\xc3"`],
])("quotes %j", (value, text) => {
  expect(quote(value)).toBe(text);
});

test("what was quoted is read back, whatever the bytes", async () => {
  await assert(
    property(uint8Array({ maxLength: 20 }), (bytes) => {
      const read = unquote(`${quote(bytes)} rest`);
      expect(read?.rest).toBe(" rest");
      expect(Buffer.from(read?.bytes ?? [])).toEqual(Buffer.from(bytes));
      expect(Buffer.from(bytesOfArgument(argumentOfBytes(bytes)))).toEqual(Buffer.from(bytes));
    }),
  );
});

test.each([`"open`, `"\\q"`, `"\\x1"`, `plain`, `"\\U00110000"`, `"\\ud800"`])(
  "%s isn't quoted",
  (text) => {
    expect(unquote(text)).toBeUndefined();
  },
);

test("words of a transaction's line", () => {
  expect(wordsOf(String.raw`put "a b" 'c "d"' e=f "\x41"`)).toEqual([
    "put",
    "a b",
    'c "d"',
    "e=f",
    "A",
  ]);
  expect(() => wordsOf("put 'a")).toThrow("a quote isn't closed");
});

test.each([
  [0, "0s"],
  [0.0005, "500ns"],
  [0.0125, "12.5µs"],
  [2.626435, "2.626435ms"],
  [1500, "1.5s"],
  [60_500, "1m0.5s"],
  [3_600_000, "1h0m0s"],
])("%d ms is %s", (milliseconds, text) => {
  expect(durationText(milliseconds)).toBe(text);
});

test("JSON keeps all digits, and escapes what HTML could misread", () => {
  const value = { a: 2n ** 63n, b: Uint8Array.of(255), c: "<é&>\u2028", d: undefined, e: [null] };
  expect(jsonText(value)).toBe(
    String.raw`{"a":9223372036854775808,"b":"/w==","c":"\u003cé\u0026\u003e\u2028","e":[null]}`,
  );
});
