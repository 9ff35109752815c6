/** Tests the console's value formats: an unedited value is saved unchanged in every format. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  FORMS,
  FormError,
  bestForm,
  indented,
  preview,
  read,
  written,
} from "../../../shared/console/page/values/value-form.ts";

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
const textOf = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
/** Normalizes a text as a browser's text field does. */
const throughField = (text: string): string => text.replace(/\r\n?/g, "\n");

const values = fc.oneof(
  fc.uint8Array({ maxLength: 50 }),
  fc.string({ unit: fc.constantFrom("a", "ü", "\n", "\r", "\r\n", "\t", "\0") }).map(utf8),
);

test("a value that a text field shows as text or hex is read back as it was", async () => {
  await fc.assert(
    fc.property(values, fc.constantFrom("text" as const, "hex" as const), (value, form) => {
      const text = written(value, form);
      if (text === undefined) return;
      expect([...read(throughField(text), form, value)]).toEqual([...value]);
    }),
  );
});

test("JSON with line breaks means the same, and keeps what parsing would change", async () => {
  await fc.assert(
    fc.property(fc.json(), fc.nat(3), (json, space) => {
      const spaced = JSON.stringify(JSON.parse(json), undefined, space);
      expect(JSON.parse(indented(spaced))).toEqual(JSON.parse(json));
    }),
  );
  expect(indented('{"id":12345678901234567890,"a":[],"a":[ 1.0,"x\\"}"]}')).toBe(
    '{\n  "id": 12345678901234567890,\n  "a": [],\n  "a": [\n    1.0,\n    "x\\"}"\n  ]\n}',
  );
});

test("the best form: JSON for documents, hex for what a text field would change", () => {
  expect(bestForm(utf8('{"a":1}'))).toBe("json");
  expect(bestForm(utf8("{a}"))).toBe("text");
  expect(bestForm(utf8("5"))).toBe("text");
  expect(bestForm(utf8("one\r\ntwo\r\n"))).toBe("text");
  expect(bestForm(utf8("one\r\ntwo\n"))).toBe("hex");
  expect(bestForm(Uint8Array.of(0xff))).toBe("hex");
  expect(bestForm(utf8(""))).toBe("text");
});

test("invalid JSON or hex is refused with the reason", () => {
  expect(() => read("{", "json")).toThrow(FormError);
  expect(() => read("0g", "hex")).toThrow('"g" is not a hexadecimal digit');
  expect(() => read("012", "hex")).toThrow("one is missing");
  expect([...read(" 0a\nFF ", "hex")]).toEqual([10, 255]);
});

test("a large value is shown in any form", () => {
  const value = utf8(JSON.stringify({ text: "x\\".repeat(100_000) }));
  for (const form of FORMS) expect(written(value, form)?.length).toBeGreaterThan(300_000);
});

test("a preview is one line", () => {
  expect(preview(utf8("a\n  b"))).toBe("a b");
  expect(preview(utf8("ü".repeat(100)))).toBe(`${"ü".repeat(60)}…`);
  expect(preview(Uint8Array.of(0, 255))).toBe("00 ff");
  expect(textOf(utf8(preview(utf8("<b>"))))).toBe("<b>");
});
