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
} from "../../../../../../shared/sdk/client/collections/edits.ts";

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
  ['id,t\n1,"Best offer\n2,Desk\n3,"Chair"\n4,Lamp\n', 2, "doesn't enclose it"],
  ['id,a,b\n1,"Best,"Chair"\n', 2, "doesn't enclose it"],
  ['id,t\n1,"a \\"b\\" c"\n', 2, "doesn't enclose it"],
  ["id,a,b\n1,x,y\n2,x,y\n3,x", 4, "cut off"],
  ['id\tt\n1\tx\n2\t"cut, in a quo', 3, "cut off"],
  ['{"id":1}\n{"id":2,"n":1', 2, "isn't closed"],
  ['{"a":{"n":1},"a":{"n":2}}', 1, '"a" twice'],
  ['{"id":1,"n":1e999}', 1, "too large"],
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

test("beside another column's decimal comma, a point before three digits needs --decimal", async () => {
  const input = 'id,fee,rent\na,"80,25",7\nb,1,2.400';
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

test.for<[string, string[], unknown[]]>([
  ["x", ["1.10", "1.1"], ["1.10", "1.1"]],
  ["appVersion", ["1.10", "1.9"], ["1.10", "1.9"]],
  ["price", ["9.90", "9.9", "12"], [9.9, 9.9, 12]],
  ["x", ["9.90", "12.5"], [9.9, 12.5]],
  ["user_id", ["7.0", "8.0"], [7, 8]],
  ["x", ["11", "12", "12E3"], ["11", "12", "12E3"]],
  ["x", ["1e-3", "2.5"], [0.001, 2.5]],
  ["x", ["1", "2", "-12345678901234567890"], ["1", "2", "-12345678901234567890"]],
  ["x", ["10.100.200.250"], ["10.100.200.250"]],
  ["x", ["1.234.567.890"], [1234567890]],
  ["x", ['"2,639,808"', '"853,125"'], [2639808, 853125]],
  ["x", ['"80,25"', "2.400"], [80.25, 2400]],
  ["x", ["t", "f"], [true, false]],
  ["x", ["f", "f"], ["f", "f"]],
  ["x", ["5", "NULL", "\\N"], [5, null, null]],
  ["x", ['"NULL"', "Null", "a"], ["NULL", "Null", "a"]],
  ["x", ['"Best" offer', '27"', '"""a""\nb"'], ['"Best" offer', '27"', '"a"\nb']],
])("without a schema, the column %s reads %j", async ([name, cells, values]) => {
  const input = `id,${name}\n${cells.map((cell, row) => `r${row},${cell}`).join("\n")}`;
  const records = Object.values(await stored(input, { hasSchema: false }));
  expect(records.map((record) => Object(record)[name])).toEqual(values);
});

test.for<[string, unknown, string]>([
  ['id\tt\na\t"Best\nb\t27"\n', { a: { t: '"Best' }, b: { t: '27"' } }, "quotes as text"],
  ['id\tt\na\t"Best\nb\tx\n', { a: { t: '"Best' }, b: { t: "x" } }, "quotes as text"],
  ['id,t\na,"Best\nb,27"\n', { a: { t: "Best\nb,27" } }, "look like rows"],
  ["id,t\na,x\nb,y\nc\n", { a: { t: "x" }, b: { t: "y" }, c: {} }, "1 of 2 cells"],
  [",id,t\n0,a,x\n2,b,y\n", { a: { t: "x" }, b: { t: "y" } }, "numbers the rows"],
  [",id\nx,a\n", { a: { index: "x" } }, "has no name"],
  ["id,v,n\na,1.10,9.90\n", { a: { v: "1.10", n: 9.9 } }, "v=text, n=number"],
  ["id,n\na,0.50000000000000000001", { a: { n: 0.5 } }, "rounded"],
  ['{"id":"a","n":12345678901234567890}', { a: { n: "12345678901234567890" } }, "as text"],
  ['{"users":{"a":{"n":1},"b":{"n":2}}}', { a: { n: 1 }, b: { n: 2 } }, '"users"'],
  ['{"posts":{"p":{"n":1}},"people":{"a":{"n":2}}}', { a: { n: 2 } }, '"people"'],
  [
    '{"_id":{"$oid":"a"},"at":{"$date":{"$numberLong":"0"}}}',
    { a: { _id: "a", at: "1970-01-01T00:00:00.000Z" } },
    "MongoDB",
  ],
])("with an open schema, %j is read with a note", async ([input, records, text]) => {
  const notes: string[] = [];
  const options = { note: (note: string) => void notes.push(note), collection: "a/people/" };
  const shape = z.looseObject({ id: z.undefined().optional() });
  expect(await stored(input, options, shape)).toEqual(records);
  expect(notes.join("\n")).toContain(text);
});

test("quotes keep NULL as text, beside a missing value and a cell of several lines", async () => {
  const input = 'id,a,b,c\r\nr,"NULL",\\N,"""\u00e9""\r\nx"\r\n';
  expect(await stored(input, { hasSchema: false })).toEqual({
    r: { id: "r", a: "NULL", b: null, c: '"\u00e9"\r\nx' },
  });
});

test("records by ID whose fields are objects are no Firebase export", async () => {
  const user = { home: { city: "Rome" }, work: { city: "Bern" } };
  const users = { ada: user, bob: user };
  expect(await stored(JSON.stringify(users), { hasSchema: false })).toEqual(users);
});

test("a schema gets PostgreSQL's names, booleans and nulls, and a number's own text", async () => {
  const shape = z.object({
    firstName: z.string(),
    isNew: z.boolean(),
    note: z.string().optional(),
    age: z.number().nullish(),
    size: z.coerce.string(),
  });
  const input = "id,first_name,is_new,note,age,size\na,t,f,NULL,NULL,9.90";
  expect(await stored(input, {}, shape)).toStrictEqual({
    a: { firstName: "t", isNew: false, age: null, size: "9.90" },
  });
});

test.for(["Mar 4", "2026-02-30"])("%s is no date in CSV or JSON", async (on) => {
  for (const input of [`id,on\na,${on}`, JSON.stringify({ id: "a", on })]) {
    await expect(stored(input, {}, z.object({ on: z.coerce.date() }))).rejects.toThrow("on:");
  }
});

const ADDRESSES = { billing: { city: "Oslo" }, shipping: { city: "Bergen" } };

test.for<{
  flag: string;
  input: string;
  read: object;
  options: Partial<RecordOptions>;
  changed: object;
}>([
  {
    flag: "--column height=number",
    input: "id,height\na,1.8\nb,1.80\n",
    read: { b: { height: "1.80" } },
    options: { types: new Map([["height", "number"]]) },
    changed: { b: { height: 1.8 } },
  },
  {
    flag: "--column size=text",
    input: "id,size\na,t\nb,f\n",
    read: { b: { size: false } },
    options: { types: new Map([["size", "text"]]) },
    changed: { b: { size: "f" } },
  },
  {
    flag: "--top-level",
    input: JSON.stringify({ acme: ADDRESSES }),
    read: ADDRESSES,
    options: { isTopLevel: true },
    changed: { acme: ADDRESSES },
  },
])(
  "an ambiguous choice names $flag, which changes it",
  async ({ flag, input, read, options, changed }) => {
    const notes: string[] = [];
    const plain = { hasSchema: false, note: (text: string) => notes.push(text) };
    expect(await stored(input, plain)).toMatchObject(read);
    expect(notes.splice(0).join()).toContain(flag);
    expect(await stored(input, { ...plain, ...options })).toMatchObject(changed);
    expect(notes.join()).not.toContain(flag);
  },
);
