/** Databases' exports that `quorate import` reads only in part, and what it then tells the user. */
import { expect, test } from "vitest";
import { readRecords } from "../../../../../../node-runner/cli/commands/import-export/record-file.ts";
import type { RecordOptions } from "../../../../../../node-runner/cli/commands/import-export/record-file.ts";

async function read(input: string, options: Partial<RecordOptions> = {}) {
  const notes: string[] = [];
  const note = (text: string): void => void notes.push(text);
  const all = { types: new Map(), hasSchema: false, note, ...options };
  const records = await readRecords(Buffer.from(input), all);
  const values = Object.fromEntries(records.map(({ edit }) => [edit.id, edit.value]));
  return { values, notes: notes.join("\n") };
}

test("PostgreSQL's text format, whose escapes are kept, gets a warning", async () => {
  const { notes } = await read("id\tbody\tnote\n1\tone\\ntwo\t\\N\n2\tC:\\\\dir\tx\n");
  expect(notes).toContain("backslash");
});

test.for<[string, Partial<RecordOptions>]>([
  ['{"_id":"a","at":{"$date":"2026-01-01T00:00:00Z"}}', {}],
  ['{"_id":{"$oid":"f"},"email":"a","at":{"$date":"2026-01-01T00:00:00Z"}}', { idField: "email" }],
])("MongoDB's wrappers that stay are reported: %s", async ([input, options]) => {
  expect((await read(input, options)).notes).toContain("MongoDB");
});

test("for a single record that looks like a collection, the note names the remedy", async () => {
  const ada = { home: { city: "Rome" }, work: { city: "Bern" } };
  const { notes } = await read(JSON.stringify({ ada }), { collection: "users" });
  expect(notes).toContain("JSON array");
});

test.for(["\n", "\r\n"])(
  "a quoted NULL doesn't change the other cells of its row (%j)",
  async (end) => {
    const rows = [",id,name,nick", "0,b,Bo,x", "", '1,a,"NULL",NULL', ""];
    const { values } = await read(rows.join(end));
    expect(values["a"]).toEqual({ id: "a", name: "NULL", nick: null });
  },
);
