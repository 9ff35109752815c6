/**
 * Reads a collection's records from a file of JSON or CSV, and gives each its ID. It reads the whole
 * file first, so a malformed one writes nothing.
 */
import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { messageOf } from "../../../../shared/base/message-of.ts";
import { kindOf } from "../../../../shared/api/arguments.ts";
import type { Edit } from "../../../../shared/sdk/client/collections/edits.ts";
import { decodeSavedText } from "../../../system/files/text-encoding.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { ParsedArgs } from "../../command.ts";
import { CELL_TYPES, typedRows } from "./csv-cells.ts";
import type { CellOptions, CellType, TypedRow } from "./csv-cells.ts";
import { readTable } from "./csv-table.ts";
import { inputPieces } from "./input-pieces.ts";
import { RecordError, jsonRecords } from "./json-records.ts";
import { fromMongo, parseLossless } from "../../input/json-values.ts";

export interface RecordOptions extends CellOptions {
  /** The field with each record's ID; `id` or `_id` in any case by default. */
  readonly idField?: string | undefined;
  readonly generatesIds?: boolean | undefined;
  readonly encoding?: string | undefined;
  /** The collection's name or prefix, which selects among the nodes of a Firebase export. */
  readonly collection?: string | undefined;
  /** Whether a JSON object's own fields are the records, even if it looks like a Firebase export. */
  readonly isTopLevel?: boolean | undefined;
}

export interface FileRecord {
  /** Undefined for a record within another JSON object. */
  readonly line: number | undefined;
  readonly edit: Edit;
  /** Advice by field, for the case that the schema rejects it. */
  readonly hints: TypedRow["hints"] | undefined;
}

type Fields = Readonly<Record<string, unknown>>;

interface Parsed extends Partial<TypedRow> {
  readonly value: Fields;
  /** The ID as the file spells it, if that is not the value of its field. */
  readonly id?: string | undefined;
  /** A row's cells by column. Unlike its value, they depend neither on other rows nor on flags. */
  readonly cells?: Fields;
}

/** `export --collection` writes each ID in this field. It isn't `id`, because a record may have that field itself. */
export const EXPORTED_ID = "$recordId";

/** Its records take about ten times as much memory. */
const INPUT_BYTES_MAX = 128 * 1024 * 1024;

export function recordOptionsOf(parsed: ParsedArgs): Omit<RecordOptions, "hasSchema" | "note"> {
  const textOf = (flag: string): string | undefined =>
    parsed.has(flag) ? parsed.text(flag) : undefined;
  const decimal = textOf("decimal");
  if (decimal !== undefined && decimal !== "point" && decimal !== "comma") {
    throw new CommandFailure("--decimal must be point or comma");
  }
  const idField = textOf("id-field");
  const generatesIds = parsed.boolean("generate-ids");
  if (generatesIds && idField !== undefined) {
    throw new CommandFailure("pass --id-field or --generate-ids, not both");
  }
  const types = new Map<string, CellType>();
  for (const column of parsed.list("column")) {
    const type = CELL_TYPES.find((each) => column.endsWith(`=${each}`));
    if (type === undefined) {
      throw new CommandFailure(`--column takes NAME=TYPE, with one of ${CELL_TYPES.join(", ")}`);
    }
    types.set(column.slice(0, column.lastIndexOf("=")), type);
  }
  const collection = textOf("collection");
  const isTopLevel = parsed.boolean("top-level");
  return {
    isTopLevel,
    idField,
    generatesIds,
    encoding: textOf("encoding"),
    decimal,
    types,
    collection,
  };
}

export async function readInput(path: string, onOpenPipe: () => void): Promise<Bytes> {
  const pieces: Bytes[] = [];
  let size = 0;
  try {
    for await (const piece of inputPieces(path, onOpenPipe)) {
      pieces.push(piece);
      size += piece.length;
      if (size > INPUT_BYTES_MAX)
        throw new Error("it has more than 128 MiB, so import it in parts");
    }
  } catch (cause) {
    const name = path === "-" ? "standard input" : path;
    throw new CommandFailure(`${name} can't be read: ${messageOf(cause)}`, EXIT.badInput, {
      cause,
    });
  }
  return Buffer.concat(pieces);
}

/** Throws `RecordError`. */
export async function readRecords(input: Bytes, given: RecordOptions): Promise<FileRecord[]> {
  const noted = new Set<string>();
  const note = (text: string): void => {
    if (!noted.has(text)) given.note(text);
    noted.add(text);
  };
  const options = { ...given, note };
  const text = decode(input, options.encoding);
  if (text.trim() === "") throw new RecordError("it is empty");
  // JSON after a comment or a code fence must get JSON's error, and not be read as a table.
  const isJson = /^\s*(?:(?:\/\/|#|```).*\r?\n\s*)?[[{]/.test(text);
  const parsed = isJson ? await readJson(text, options) : readCsv(text, options);
  const lines = new Map<string, number | undefined>();
  const generateId = idGenerator();
  return parsed.map((record) => {
    const { line, value, alternatives, hints } = record;
    const idField = idFieldAmong(Object.keys(value), options);
    const id = options.generatesIds
      ? generateId(record.cells ?? value)
      : idOf(record, idField, options);
    if (lines.has(id)) {
      const other = lines.get(id) === undefined ? "another record" : `line ${lines.get(id)}`;
      throw new RecordError(`${other} has the same ID, ${JSON.stringify(id)}`, { line });
    }
    lines.set(id, line);
    const isExported = idField === EXPORTED_ID && options.idField === undefined;
    if (!isExported) return { line, hints, edit: { id, value, alternatives, idField } };
    const { [EXPORTED_ID]: _id, ...fields } = value;
    return { line, hints, edit: { id, value: fields, alternatives } };
  });
}

function decode(input: Bytes, encoding: string | undefined): string {
  if (encoding !== undefined) {
    try {
      return new TextDecoder(encoding, { fatal: true, ignoreBOM: false }).decode(input);
    } catch (cause) {
      throw new RecordError(`--encoding: ${messageOf(cause)}`, { cause });
    }
  }
  const { text, isLossy } = decodeSavedText(input);
  if (text.includes("\0")) {
    throw new RecordError("it is not text: save a spreadsheet as CSV, and unpack an archive");
  }
  if (!isLossy) return text;
  const line = text.slice(0, text.indexOf("\ufffd")).split("\n").length;
  const remedy = 'save it as "CSV UTF-8", or pass its encoding, such as --encoding windows-1252';
  throw new RecordError(`it is not UTF-8: ${remedy}`, { line });
}

function readCsv(text: string, options: RecordOptions): Parsed[] {
  if (options.isTopLevel) throw new RecordError("it is CSV, and --top-level is for JSON");
  const table = readTable(text, (names) => idFieldAmong(names, options) !== undefined, options);
  const idColumn = table.names.indexOf(idFieldAmong(table.names, options) ?? "");
  return typedRows(table, options).map((row, position) => {
    const cells = table.rows[position]?.cells ?? [];
    const named = table.names.map((name, column) => [name, cells[column]] as const);
    return { ...row, id: cells[idColumn]?.trim(), cells: Object.fromEntries(named) };
  });
}

const MONGO_WRAPPER = /"\$(?:oid|date|number(?:Int|Long|Double|Decimal))"\s*:/;
const WRAPPERS_STAY =
  "Warning: MongoDB's wrappers, such as $date, stay objects unless the record's ID is one too.";

async function readJson(text: string, options: RecordOptions): Promise<Parsed[]> {
  if (options.decimal !== undefined || options.types.size > 0) {
    throw new RecordError("it is JSON, and --column and --decimal are for CSV");
  }
  const records: Parsed[] = [];
  let isList = false;
  for await (const record of jsonRecords(Readable.from([Buffer.from(text)]))) {
    const { line } = record;
    isList ||= record.isInArray;
    options.progress?.(() => `${line} lines read`);
    try {
      const value = parseLossless(record.text, options.note, hasExportedId) as Fields;
      const plain = withPlainId(value, options);
      if (plain === value && MONGO_WRAPPER.test(record.text)) options.note(WRAPPERS_STAY);
      records.push({ line, value: plain });
    } catch (cause) {
      throw new RecordError(`it is not JSON: ${messageOf(cause)}`, { line, cause });
    }
  }
  const [only] = records;
  if (only === undefined || records.length > 1 || isList) return records;
  return recordsWithin(only.value, options) ?? records;
}

function hasExportedId(value: unknown): boolean {
  return isRecord(value) && EXPORTED_ID in value;
}

/** An ID such as `{ "$oid": ... }` shows that the record is from mongoexport. */
function withPlainId(record: Fields, options: RecordOptions): Fields {
  const idField = idFieldAmong(Object.keys(record), options);
  if (idField === undefined || !isRecord(record[idField])) return record;
  if (isRecord(fromMongo(record[idField]))) return record;
  options.note("MongoDB's IDs, dates and decimals are read as text, and its numbers as numbers.");
  return fromMongo(record) as Fields;
}

function isRecord(value: unknown): value is Fields {
  return kindOf(value) === "Object";
}

/** Whether two of the values are objects with a field of the same name, as the records of one table are. */
function areAlike(values: readonly unknown[]): boolean {
  const names = values.filter(isRecord).flatMap((each) => Object.keys(each));
  return new Set(names).size < names.length;
}

/** Firebase exports `{ "users": { ID: record } }`. Returns the node with the records, or else `outer`. */
function nodeWithin(outer: Fields, { collection = "", note }: RecordOptions): Fields {
  const nodes = Object.keys(outer).filter((name) => {
    const children = isRecord(outer[name]) ? Object.values(outer[name]) : [];
    return children.length > 0 && children.every(isRecord);
  });
  const named = nodes.find((name) => name === collection.split("/").findLast(Boolean));
  const hasTable = nodes.some((name) => areAlike(Object.values(outer[name] as Fields)));
  if (named === undefined && (!hasTable || areAlike(Object.values(outer)))) return outer;
  const names = Object.keys(outer);
  if (named === undefined && names.length > 1) {
    if (nodes.length < names.length) return outer;
    throw new RecordError(
      `it has several collections (${names.join(", ")}): export one of them, or pass --top-level if they are records`,
    );
  }
  const name = named ?? names[0] ?? "";
  const remedy = "If that is one record, pass --top-level, or put it with its ID in a JSON array.";
  note(`The records are those in ${JSON.stringify(name)}. ${remedy}`);
  return outer[name] as Fields;
}

/** Unwraps `{ "tasks": [...] }`, and an object of records by ID. Returns undefined for a record. */
function recordsWithin(outer: Fields, options: RecordOptions): Parsed[] | undefined {
  if (idFieldAmong(Object.keys(outer), options) !== undefined) return undefined;
  const entries = Object.entries(options.isTopLevel ? outer : nodeWithin(outer, options));
  if (entries.every(([, value]) => isRecord(value))) {
    const takesNames = options.idField === undefined;
    return entries.map(([name, value]) => ({
      value: value as Fields,
      id: takesNames ? name : undefined,
    }));
  }
  const lists = entries.filter(
    ([, value]) => Array.isArray(value) && value.length > 0 && value.every(isRecord),
  );
  const [list] = lists;
  if (list === undefined || lists.length > 1) return undefined;
  const [name, values] = list;
  options.note(`The records are those in ${JSON.stringify(name)}.`);
  return (values as Fields[]).map((value) => ({ value }));
}

function idFieldAmong(
  names: readonly string[],
  { idField, generatesIds }: RecordOptions,
): string | undefined {
  if (generatesIds) return undefined;
  if (idField !== undefined) return names.find((name) => name === idField);
  if (names.includes(EXPORTED_ID)) return EXPORTED_ID;
  return names.find((name) => name === "id") ?? names.find((name) => /^_?id$/i.test(name));
}

function idOf(
  { line, value, id }: Parsed,
  idField: string | undefined,
  options: RecordOptions,
): string {
  const found = id ?? (idField === undefined ? undefined : value[idField]);
  if (typeof found === "number" || (typeof found === "string" && found !== ""))
    return String(found);
  if (found !== undefined) {
    throw new RecordError(
      `its ID is ${JSON.stringify(found)}, and must be a number or a non-empty text`,
      { line },
    );
  }
  const fault = `it has no field ${JSON.stringify(options.idField ?? "id")}`;
  const names = Object.keys(value).join(", ");
  throw new RecordError(`${fault}: pass --generate-ids, or --id-field with one of: ${names}`, {
    line,
  });
}

/** An ID follows from its record, so a repeated import adds no duplicates. Equal records are numbered. */
function idGenerator(): (value: Fields) => string {
  const counts = new Map<string, number>();
  return (value) => {
    const hash = createHash("sha256").update(JSON.stringify(value)).digest("hex").slice(0, 20);
    const count = (counts.get(hash) ?? 0) + 1;
    counts.set(hash, count);
    return count === 1 ? hash : `${hash}-${count}`;
  };
}
