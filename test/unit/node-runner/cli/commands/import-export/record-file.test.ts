/** Records from JSON and CSV as people save them, up to what a collection stores. */
import { expect, test } from "vitest";
import { z } from "zod";
import { readRecords } from "../../../../../../node-runner/cli/commands/import-export/record-file.ts";
import type { RecordOptions } from "../../../../../../node-runner/cli/commands/import-export/record-file.ts";
import { json, schema } from "../../../../../../shared/sdk/client/index.ts";
import type { Codec } from "../../../../../../shared/sdk/client/index.ts";
import {
  encodeEdit,
  withSchemaNames,
} from "../../../../../../shared/sdk/client/recipes/collection/edits.ts";

const Shop = z.strictObject({
  zip: z.string(),
  name: z.string(),
  price: z.number(),
  open: z.boolean().default(false),
});
const SHOPS = {
  1: { zip: "10115", name: "Café, €", price: 1234.5, open: true },
  2: { zip: "80331", name: "", price: 3, open: false },
};
const CSV = 'id,zip,name,price,open\n1,10115,"Café, €",1234.5,true\n2,80331,,3,\n';
const LIST = Object.entries(SHOPS).map(([id, shop]) => ({ id: Number(id), ...shop }));

async function stored(
  input: string | Buffer,
  options: Partial<RecordOptions> = {},
  shape: z.ZodType = Shop,
): Promise<Record<string, unknown>> {
  const all = { types: new Map(), hasSchema: true, note: () => undefined, ...options };
  const codec: Codec<unknown> = all.hasSchema ? schema(shape) : json();
  const records = await readRecords(Buffer.from(input), all);
  return Object.fromEntries(
    records.map(({ edit }) => [
      edit.id,
      codec.decode(encodeEdit(codec, withSchemaNames(codec, edit))),
    ]),
  );
}

test.for<[string, string | Buffer, Partial<RecordOptions>?]>([
  ["plain CSV", CSV],
  ["a byte order mark and CRLF", `\ufeff${CSV.replaceAll("\n", "\r\n")}`],
  ["UTF-16", Buffer.from(`\ufeff${CSV}`, "utf16le")],
  [
    "Windows' encoding",
    Buffer.from(CSV.replace("€", "\u0080"), "latin1"),
    { encoding: "windows-1252" },
  ],
  ["a title and empty rows", `Shops,2026\n,,,,\n${CSV}\n,,,,\n`],
  [
    "a German sheet",
    "sep=;\nID;zip;name;price;open;\n1;10115;Café, €;1.234,50;TRUE;\n2;80331;;3;no;",
  ],
  ["tabs", "id\tzip\tname\tprice\topen\n1\t10115\tCafé, €\t1,234.5\t1\n2\t80331\t\t3"],
  ["capitals in the header", CSV.replace("id,zip,name,price,open", "ID,ZIP,Name,Price,Open")],
  ["typed spaces", CSV.replaceAll(/,(?! )/g, ", ")],
  ["another column of IDs", CSV.replace("id", "no"), { idField: "no" }],
  ["a JSON array", JSON.stringify(LIST, undefined, 2)],
  ["JSON lines", LIST.map((shop) => JSON.stringify(shop)).join("\r\n")],
  ["a wrapped array", JSON.stringify({ total: 2, shops: LIST })],
  ["an object by ID", JSON.stringify(SHOPS)],
])("it reads %s", async ([, input, options]) => {
  expect(await stored(input, options)).toEqual(SHOPS);
});

test("without a schema, a column has one type, and codes stay text", async () => {
  const input = 'id,zip,n,tags,year\na,01067,1.50,"[""x""]",1984\nb,10115,,[],2001';
  expect(await stored(input, { hasSchema: false, types: new Map([["year", "text"]]) })).toEqual({
    a: { id: "a", zip: "01067", n: 1.5, tags: ["x"], year: "1984" },
    b: { id: "b", zip: "10115", tags: [], year: "2001" },
  });
});

test.for([
  ["point", 1.234],
  ["comma", 1234],
] as const)("--decimal %s decides what 1.234 is", async ([decimal, n]) => {
  expect(await stored("id;n\na;1.234", { hasSchema: false, decimal })).toMatchObject({ a: { n } });
});

test("generated IDs are repeatable, and keep equal rows apart", async () => {
  const read = () => stored("name\nada\nada", { hasSchema: false, generatesIds: true });
  expect(Object.keys(await read())).toHaveLength(2);
  expect(await read()).toEqual(await read());
});

test.for<[string | Buffer, number, string]>([
  ["id;n\na;1.234", 2, "--decimal"],
  ["id,n\na,1\nb,2\nc,n/a", 4, '"n/a" in n is no number'],
  ['id,n\r\na,"1\r\n2"\r\na,3', 4, "line 2 has the same ID"],
  ["id,n\na,1,5", 2, "which has no name"],
  ['id,n\na,1\nb,"2\nc,3', 3, "a quote isn't closed"],
  ["id,n,n\na,1,2", 1, "two columns"],
  ["name,n\na,1", 2, "--id-field with one of: name, n"],
  ["id,n\n,1", 2, 'its ID is ""'],
  [Buffer.from("id\né", "latin1"), 2, "--encoding"],
  ['[{"id":1},\n{id:2}]', 2, "it is not JSON"],
])("%j is refused with its line", async ([input, line, text]) => {
  await expect(stored(input, { hasSchema: false })).rejects.toMatchObject({
    line,
    message: expect.stringContaining(text),
  });
});

test.for([z.coerce.date(), z.coerce.number()])("an empty cell isn't coerced (%#)", async (due) => {
  const input = "id,due\na,";
  await expect(stored(input, {}, z.object({ due }))).rejects.toThrow("due");
  expect(await stored(input, {}, z.object({ due: due.nullable() }))).toEqual({ a: { due: null } });
});

test("beside a decimal comma, a point before three digits needs --decimal", async () => {
  const input = 'id,rent\na,"80,25"\nb,2.400';
  await expect(stored(input, { hasSchema: false })).rejects.toThrow("--decimal");
  expect(await stored(input, { hasSchema: false, decimal: "comma" })).toMatchObject({
    b: { rent: 2400 },
  });
});

test('a row of data with a cell "ID" is no header', async () => {
  const input = "country,code\nIndia,IN\nIndonesia,ID\nItaly,IT";
  await expect(stored(input, { hasSchema: false })).rejects.toThrow("--id-field");
});

test("a corrected cell changes no other row's generated ID", async () => {
  const options = { generatesIds: true };
  const [before] = Object.keys(await stored("item,kg\nrice,5\nsalt,?", options, z.any()));
  expect(Object.keys(await stored("item,kg\nrice,5\nsalt,1", options, z.any()))).toContain(before);
});

test("a bad cell of an optional field is refused under a header with capitals", async () => {
  const shape = z.object({ unitPrice: z.number().optional() });
  await expect(stored("ID,Unit Price\na,4O", {}, shape)).rejects.toThrow("unitPrice");
});

test.for<[string, z.ZodType]>([
  ["NULL", z.coerce.date()],
  ["NULL", z.coerce.number()],
  ["20251224", z.coerce.date()],
  ["46015", z.coerce.date()],
  ["05.11.2025", z.coerce.date()],
  ["7.250", z.coerce.number()],
  ["no", z.coerce.number()],
])("a schema doesn't coerce %s to a wrong value (%#)", async ([cell, field]) => {
  await expect(stored(`id;field\na;${cell}`, {}, z.object({ field }))).rejects.toThrow("field:");
});

test("a schema that coerces gets dates, stated timestamps, and numbers by --decimal", async () => {
  const shape = z.object({ on: z.coerce.date(), at: z.coerce.date(), n: z.coerce.number() });
  const input = "id;on;at;n\na;2025-12-24;5000;+7.250";
  const types = new Map([["at", "number" as const]]);
  expect(await stored(input, { types, decimal: "comma" }, shape)).toEqual({
    a: { on: new Date("2025-12-24"), at: new Date(5000), n: 7250 },
  });
});

test.for([
  ["sweep", "wash; dry", "iron"],
  ["sweep", "tea | coffee"],
])("a single column keeps a cell with another delimiter (%#)", async (chores) => {
  const records = await stored(`chore\n${chores.join("\n")}`, {
    hasSchema: false,
    generatesIds: true,
  });
  expect(Object.values(records)).toEqual(chores.map((chore) => ({ chore })));
});

test('a schema that coerces booleans takes "no" for false', async () => {
  const shape = z.object({ sent: z.coerce.boolean() });
  expect(await stored("id,sent\na,yes\nb,no", {}, shape)).toEqual({
    a: { sent: true },
    b: { sent: false },
  });
});
