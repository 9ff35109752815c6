/** The writes of the console and of `quorate import`, whose records arrive as JSON or as a table's cells. */
import { RpcError } from "../../../api/errors.ts";
import { equalBytes } from "../../../base/bytes.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { kindOf } from "../../../api/arguments.ts";
import { ValueError, encodeValue, issueText } from "../data/values.ts";
import type { Codec, SchemaIssue } from "../data/values.ts";
import type { StmRun } from "../transactions/stm.ts";
import type { Declaration } from "./declaration.ts";
import { RECORDS, checkId } from "./layout.ts";
import { CollectionWriter, hostClockOf } from "./writer.ts";

export interface Edit {
  readonly id: string;
  /** The new record. Without it, the record is deleted. */
  readonly value?: unknown;
  /** Other readings of its fields, which are tried in order if the schema rejects that field. */
  readonly alternatives?: Readonly<Record<string, readonly unknown[]>> | undefined;
  /** The field that holds the ID, which is left out if the schema rejects it. */
  readonly idField?: string | undefined;
  /** The revision that the record must have; 0 if it must not exist. */
  readonly revision?: number | undefined;
}

export interface Edits {
  readonly edits: readonly Edit[];
  /** Validates and counts the records, and writes nothing. It doesn't check unique keys. */
  readonly isDryRun?: boolean | undefined;
}

export interface EditResult {
  /** The records that differed from the stored ones. */
  readonly written: number;
  /** Some of the fields that the codec has dropped. */
  readonly dropped: readonly string[];
}

/** A result must fit a function's receipt. */
const DROPPED_FIELDS_MAX = 12;
const FIELD_CHARACTERS_MAX = 40;
/** JavaScript takes the first number of such a date for its month, and most countries for its day. */
const YEAR_LAST = /^\s*\d\d?[./-]\d\d?[./-]\d/;

/** What databases write into a table's cell for a missing value. */
export const NULL_CELLS: readonly unknown[] = ["NULL", "\\N"];

/** `run` is in the collection's namespace. A record that exists keeps its TTL or lease. */
export async function applyEdits(
  declared: Declaration<unknown>,
  run: StmRun<Bytes>,
  { edits: given, isDryRun = false }: Edits,
): Promise<EditResult> {
  const { codec } = declared;
  const edits = given.map((edit) => withSchemaNames(codec, edit));
  const writer = new CollectionWriter(declared, run, hostClockOf(run));
  const encoded = edits.map((edit) => ("value" in edit ? encodeEdit(codec, edit) : undefined));
  for (const [position, { id }] of edits.entries()) writer.prefetch(checkId(id), encoded[position]);
  const records = await Promise.all(edits.map(({ id }) => run.entry(RECORDS + id)));
  const dropped = new Set<string>();
  let written = 0;
  for (const [position, edit] of edits.entries()) {
    const { id, revision } = edit;
    const stored = encoded[position];
    const before = records[position];
    if (revision !== undefined && revision !== (before?.modRevision ?? 0)) {
      const fault = revision === 0 ? "exists already" : "was changed by somebody else meanwhile";
      throw new RpcError("failedPrecondition", `the record ${JSON.stringify(id)} ${fault}`, {
        code: revision === 0 ? "keyExists" : "keyChanged",
      });
    }
    if (stored !== undefined) {
      for (const field of droppedFields(edit, codec.decode(stored))) dropped.add(field);
    }
    const isSame = stored !== undefined && before !== undefined && equalBytes(stored, before.bytes);
    if (!isSame) written += 1;
    if (isDryRun) continue;
    if (stored === undefined) await writer.delete(id);
    else if (!isSame) await writer.put(id, stored, before === undefined ? {} : "keep");
    else if (!(await writer.awaitsBuild())) await writer.repair(id);
  }
  return { written, dropped: [...dropped].slice(0, DROPPED_FIELDS_MAX) };
}

/** Renames a table's columns, such as "Due Date" or `due_date` to `dueDate`, if the schema then keeps more of them. */
export function withSchemaNames(codec: Codec<unknown>, edit: Edit): Edit {
  const withoutSpaces = renamedIfBetter(codec, edit, / +(.)/g);
  return renamedIfBetter(codec, withoutSpaces, /(?<=[^_-])[ _-]+(.)/g);
}

/** `gap` matches what parts two words, and captures the letter after it. */
function renamedIfBetter(codec: Codec<unknown>, edit: Edit, gap: RegExp): Edit {
  const { value, alternatives, idField } = edit;
  if (alternatives === undefined || codec.schema === undefined) return edit;
  const columns = Object.keys({ ...(value as object), ...alternatives });
  const names = new Set(columns.map((column) => camelCase(column, gap)));
  const wouldCollide = names.size < columns.length;
  if (wouldCollide || columns.every((column) => names.has(column))) return edit;
  const renamed = {
    ...edit,
    value: withCamelCase(value as Record<string, unknown>, gap),
    alternatives: withCamelCase(alternatives, gap),
    idField: idField && camelCase(idField, gap),
  };
  const after = fitOf(codec, renamed);
  // The schema knows this new name. Under the old one, it would drop the cell that it rejects.
  if (after.rejected !== undefined && !columns.includes(after.rejected)) return renamed;
  return after.misfit < fitOf(codec, edit).misfit ? renamed : edit;
}

interface Fit {
  /** The number of fields that the schema drops. Any rejection is worse, and most of all a missing field. */
  readonly misfit: number;
  /** The column whose cell the schema rejects. */
  readonly rejected?: string;
}

function fitOf(codec: Codec<unknown>, edit: Edit): Fit {
  try {
    const record = codec.decode(encodeEdit(codec, edit));
    return { misfit: droppedFields(edit, record).length };
  } catch (error) {
    const [issue] = (Object(error) as Partial<ValueError>).issues ?? [];
    const columns = { ...(edit.value as object), ...edit.alternatives };
    if (issue === undefined || !Object.hasOwn(columns, fieldOf(issue))) return { misfit: Infinity };
    return { misfit: Number.MAX_VALUE, rejected: fieldOf(issue) };
  }
}

function withCamelCase<Field>(
  fields: Readonly<Record<string, Field>>,
  gap: RegExp,
): Record<string, Field> {
  return Object.fromEntries(
    Object.entries(fields).map(([name, field]) => [camelCase(name, gap), field]),
  );
}

function camelCase(column: string, gap: RegExp): string {
  const words = column === column.toUpperCase() ? column.toLowerCase() : column;
  const joined = words.replace(gap, (_, letter: string) => letter.toUpperCase());
  return joined.charAt(0).toLowerCase() + joined.slice(1);
}

export function encodeEdit(codec: Codec<unknown>, edit: Edit): Bytes {
  const { value, alternatives = {}, idField } = edit;
  const untried = new Map(Object.entries(alternatives));
  /** The first issue of each field, which is about the reading that its user expects. */
  const firstIssues = new Map<string, SchemaIssue>();
  let record = value;
  // Each round uses up a null, an alternative, or the ID's field.
  for (;;) {
    try {
      const encoded = encodeValue(codec, record);
      if (codec.schema !== undefined) refuseCoerced(edit, record, codec.decode(encoded));
      return encoded;
    } catch (error) {
      const [issue] = (Object(error) as Partial<ValueError>).issues ?? [];
      if (issue === undefined || kindOf(record) !== "Object") throw error;
      const field = fieldOf(issue);
      const firstIssue = firstIssues.get(field) ?? issue;
      firstIssues.set(field, firstIssue);
      const fields = new Map(Object.entries(record as object));
      const readings = untried.get(field) ?? [];
      const mayBeAboutId = field === "" || field === idField;
      if (fields.get(field) === null && NULL_CELLS.includes(readings[0])) {
        fields.delete(field);
      } else if (readings.length > 0) {
        fields.set(field, readings[0]);
        untried.set(field, readings.slice(1));
      } else if (mayBeAboutId && idField !== undefined && fields.has(idField)) {
        fields.delete(idField);
      } else {
        throw new ValueError(issueText(firstIssue), { issues: [firstIssue], cause: error });
      }
      record = Object.fromEntries(fields);
    }
  }
}

/**
 * A schema that coerces accepts wrong readings: it makes 0 of null, 2.4 of a German "2.400", and a day in
 * 1970 of 20260403. `given` is the record that the schema got, and `made` its result.
 */
function refuseCoerced({ value, alternatives = {} }: Edit, given: unknown, made: unknown): void {
  const fields = kindOf(given) === "Object" ? Object.keys(given as object) : [];
  for (const field of new Set([...Object.keys(alternatives), ...fields])) {
    const before = fieldIn(given, field);
    const after = fieldIn(made, field);
    const others = Object.hasOwn(alternatives, field) ? alternatives[field] : undefined;
    const message =
      (others && coercionFault(before, after, [fieldIn(value, field), ...others])) ??
      dateFault(before, after);
    if (message === undefined) continue;
    const issue = { message, path: [field] };
    throw new ValueError(issueText(issue), { issues: [issue] });
  }
}

/** `given` is the one of a cell's `readings` that the schema has turned into `made`. */
function coercionFault(
  given: unknown,
  made: unknown,
  readings: readonly unknown[],
): string | undefined {
  if (readings.includes(made)) return undefined;
  if (typeof made === "number" && made === Number(given)) return "expected a number";
  if (typeof given !== "string" && made === String(given)) return "expected text";
  if (made === true && readings.includes(false)) return "expected a boolean";
  if (!(made instanceof Date)) return undefined;
  const expected = "expected a date such as 2026-04-03";
  if (!Number.isNaN(Number(given))) {
    return `${expected}; for milliseconds since 1970, pass --column NAME=number`;
  }
  const mayBeSwapped =
    typeof given === "string" && YEAR_LAST.test(given) && made.getTime() === Date.parse(given);
  return mayBeSwapped
    ? `${expected}; if the month comes first, pass --column NAME=text`
    : undefined;
}

/** `Date` makes a day in 2001 of "Mar 4", and one in March of "2026-02-30". */
function dateFault(given: unknown, made: unknown): string | undefined {
  if (typeof given !== "string" || !(made instanceof Date)) return undefined;
  if (made.getTime() !== Date.parse(given)) return undefined;
  const numbers = given.replace(/\d+:[\d:.]+/, "").match(/\d+/g) ?? [];
  if (numbers.length < 2 && !/\d{4}/.test(given)) return "expected a date with its year";
  const day = /^\d{4}-\d\d-\d\d/.exec(given)?.[0];
  const exists = day === undefined || new Date(day).toJSON()?.startsWith(day);
  return exists ? undefined : `${day} is no day of the calendar`;
}

function fieldIn(record: unknown, field: string): unknown {
  return Reflect.get(Object(record) as object, field);
}

/** Returns the top-level field that an issue is about; empty for the whole record. */
function fieldOf({ path = [] }: SchemaIssue): string {
  const [first = ""] = path;
  return String(typeof first === "object" ? first.key : first);
}

function droppedFields({ value, idField, alternatives }: Edit, record: unknown): string[] {
  if (kindOf(value) !== "Object") return [];
  const isNullCell = (field: string): boolean =>
    alternatives !== undefined && fieldIn(value, field) === null;
  const given = Object.keys(value as object).filter(
    (field) => field !== idField && !isNullCell(field),
  );
  const missing = given.filter((field) => !Object.hasOwn(Object(record) as object, field));
  return missing.map((field) => field.slice(0, FIELD_CHARACTERS_MAX));
}
