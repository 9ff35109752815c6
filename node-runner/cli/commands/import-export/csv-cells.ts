/**
 * Turns a table's cells into values. A column is read as numbers, booleans or JSON if all its cells are
 * plainly that and no identifiers, and otherwise as text. A schema then chooses among each cell's other readings.
 */
import { NULL_CELLS } from "../../../../shared/sdk/client/collections/edits.ts";
import type { Reporter, Row, Table } from "./csv-table.ts";
import { areIdentifiers, isRounded } from "../../input/exact-numbers.ts";
import { parseLossless } from "../../input/json-values.ts";
import { RecordError } from "./json-records.ts";

export const CELL_TYPES = ["text", "number", "boolean", "json"] as const;
export type CellType = (typeof CELL_TYPES)[number];

export interface CellOptions extends Reporter {
  /** The types that the user has stated, by column. */
  readonly types: ReadonlyMap<string, CellType>;
  readonly decimal?: "point" | "comma" | undefined;
  readonly hasSchema: boolean;
}

export interface TypedRow {
  readonly line: number;
  /** It has no field for an empty cell. */
  readonly value: Readonly<Record<string, unknown>>;
  readonly alternatives: Readonly<Record<string, readonly unknown[]>>;
  readonly hints: Readonly<Record<string, string>>;
}

/** Each returns undefined for a cell that is not of its type. */
type Readers = Readonly<Record<CellType, (cell: string) => unknown>>;

const WITH_POINT = /^[+-]?(?:\d*|[1-9]\d{0,2}(?:[,\s'\u2019]\d{3})+)(?:\.\d+)?(?:e[+-]?\d+)?$/i;
/** Postal codes and phone numbers look like numbers, but begin with a zero or a plus, or have spaces. */
const PLAIN_NUMBER = /^-?(?:0|[1-9]\d*)(?:[.,]\d+)*(?:e[+-]\d+)?$/i;
const AMBIGUOUS_NUMBER = /^[+-]?[1-9]\d{0,2}[.,]\d{3}$/;
const DECIMAL_ADVICE = "may have decimals or thousands: pass --decimal point or --decimal comma";

/** Throws `RecordError`. */
export function typedRows(table: Table, options: CellOptions): TypedRow[] {
  const { names, rows } = table;
  for (const name of options.types.keys()) {
    if (names.includes(name)) continue;
    throw new RecordError(
      `--column names ${JSON.stringify(name)}, but the columns are: ${names.join(", ")}`,
    );
  }
  const isPointDecimal = suggestsDecimalPoint(table);
  const columns = names.map((name, position): Column => {
    const cells = rows
      .filter((row) => !isNull(row, position))
      .map((row) => row.cells[position]?.trim() ?? "")
      .filter((cell) => cell !== "");
    const decimal = options.decimal ?? provenMark(cells);
    const readers: Readers = {
      text: (cell) => cell,
      number: (cell) => numberOf(cell.trim(), decimal, isPointDecimal),
      boolean: booleanOf,
      json: (cell) => jsonOf(cell, options.note),
    };
    const stated = options.types.get(name);
    const type = stated ?? inferredType(name, cells, options.hasSchema);
    if (stated === undefined && !options.hasSchema) noteAmbiguity(name, type, cells, options);
    const isFinal = stated !== undefined || !options.hasSchema;
    return { name, type, isFinal, isVerbatim: stated === "text", readers };
  });
  // A schema may leave a column's type open, so a conversion is reported with a schema too.
  if (!options.hasSchema || columns.some(({ type, isFinal }) => !isFinal && type !== "text")) {
    const described = columns.map(({ name, type }) => `${name}=${type}`).join(", ");
    const subject = options.hasSchema ? "Unless the schema says otherwise, the" : "The";
    options.note(`${subject} columns are read as ${described}. --column NAME=TYPE changes that.`);
  }
  return rows.map((row, position) => {
    options.progress?.(() => `${position} of ${rows.length} rows converted`);
    return typedRow(row, columns, options);
  });
}

interface Column {
  readonly name: string;
  readonly type: CellType;
  /** Whether no schema may choose another type. */
  readonly isFinal: boolean;
  /** Whether the user has said that it is text, so that `NULL` is text too. */
  readonly isVerbatim: boolean;
  readonly readers: Readers;
}

function typedRow(row: Row, columns: readonly Column[], { note }: Reporter): TypedRow {
  const { line, cells } = row;
  const value = new Map<string, unknown>();
  const alternatives = new Map<string, unknown[]>();
  const hints = new Map<string, string>();
  for (const [position, { name, type, isFinal, isVerbatim, readers }] of columns.entries()) {
    const cell = cells[position] ?? "";
    if (cell.trim() === "") {
      alternatives.set(name, [null, cell]);
      continue;
    }
    if (!isVerbatim && isNull(row, position)) {
      const condition = isFinal ? "" : ", if the schema allows that";
      note(
        `${cell} in ${name} is read as no value${condition}. --column ${name}=text keeps it as text.`,
      );
      value.set(name, null);
      if (!isFinal) alternatives.set(name, [cell]);
      continue;
    }
    const quoted = `${JSON.stringify(cell)} in ${name}`;
    const isAmbiguous = AMBIGUOUS_NUMBER.test(cell.trim()) && readers.number(cell) === undefined;
    if (isAmbiguous) hints.set(name, `${quoted} ${DECIMAL_ADVICE}`);
    const types = isFinal ? [type] : [type, ...CELL_TYPES.filter((each) => each !== type)];
    const [first, ...others] = types
      .map((each) => readers[each](cell))
      .filter((each) => each !== undefined);
    if (first === undefined) {
      const fault = `${quoted} is no ${type}: correct it, or pass --column ${name}=text`;
      throw new RecordError(hints.get(name) ?? fault, { line });
    }
    if (typeof first === "number" && isRounded(cell)) {
      note(`Warning: numbers in ${name} are rounded. --column ${name}=text keeps all digits.`);
    }
    value.set(name, first);
    if (!isFinal) alternatives.set(name, others);
  }
  return {
    line,
    value: Object.fromEntries(value),
    alternatives: Object.fromEntries(alternatives),
    hints: Object.fromEntries(hints),
  };
}

function isNull({ cells, isQuoted }: Row, position: number): boolean {
  const cell = cells[position] ?? "";
  return NULL_CELLS.includes(cell) && !(cell === "NULL" && isQuoted?.[position] === true);
}

/** Tells the user of a column whose cells fit another type as well as the inferred one. */
function noteAmbiguity(
  name: string,
  type: CellType,
  cells: readonly string[],
  { note }: Reporter,
): void {
  if (cells.length === 0) return;
  const flagFor = (other: CellType): string =>
    /^[\w.-]+$/.test(name) ? `--column ${name}=${other}` : `--column "${name}=${other}"`;
  if (type === "boolean" && cells.every(isLetter)) {
    note(`t and f in ${name} are read as booleans. ${flagFor("text")} keeps the letters.`);
  }
  const isNumber = (cell: string): boolean => readingsOf(cell).some((each) => each !== undefined);
  if (type === "text" && cells.every(isNumber)) {
    const choice = `${name} is read as text, because its numbers may be codes or versions`;
    note(`${choice}. ${flagFor("number")} reads them as numbers.`);
  }
}

function isLetter(cell: string): boolean {
  return cell === "t" || cell === "f";
}

function inferredType(name: string, cells: readonly string[], hasSchema: boolean): CellType {
  if (cells.length === 0 || areIdentifiers(name, cells)) return "text";
  // PostgreSQL writes booleans so. One of the letters alone may mean something else.
  if (!hasSchema && cells.every(isLetter) && new Set(cells).size === 2) return "boolean";
  // Without a schema, one "n/a" would turn a column of numbers into text, and nobody would notice.
  const needed = hasSchema ? cells.length : Math.floor(cells.length / 2) + 1;
  const holds = (test: (cell: string) => boolean): boolean => cells.filter(test).length >= needed;
  if (
    holds((cell) => PLAIN_NUMBER.test(cell) && readingsOf(cell).some((each) => each !== undefined))
  )
    return "number";
  if (holds((cell) => /^(?:true|false)$/i.test(cell))) return "boolean";
  // "Null" is also a name, so that it doesn't show a column to be JSON.
  const isJson = cells.some((cell) => jsonOf(cell)) || cells.every((cell) => cell === "null");
  return isJson && holds((cell) => jsonOf(cell) !== undefined) ? "json" : "text";
}

/** Where a point marks thousands, most spreadsheets don't delimit by commas. Those that do quote decimal commas. */
function suggestsDecimalPoint({ delimiter, rows }: Table): boolean {
  const hasDecimalComma = (cell: string): boolean => /^-?[\d.]+,\d{1,2}$/.test(cell.trim());
  return delimiter === "," && !rows.some(({ cells }) => cells.some(hasDecimalComma));
}

/** Returns the decimal mark that a column's cells prove, as 2,639,808 and 1.5 prove a point. */
function provenMark(cells: readonly string[]): CellOptions["decimal"] {
  const marks = new Set<"point" | "comma">();
  for (const cell of cells) {
    if (!/[.,]/.test(cell)) continue;
    const [withPoint, withComma] = readingsOf(cell);
    if (withPoint !== undefined && withComma === undefined) marks.add("point");
    if (withPoint === undefined && withComma !== undefined) marks.add("comma");
  }
  return marks.size === 1 ? [...marks][0] : undefined;
}

function numberOf(
  cell: string,
  decimal: CellOptions["decimal"],
  isPointDecimal: boolean,
): number | undefined {
  const [withPoint, withComma] = readingsOf(cell);
  if (decimal !== undefined) return decimal === "point" ? withPoint : withComma;
  if (!AMBIGUOUS_NUMBER.test(cell)) return withPoint ?? withComma;
  return isPointDecimal && cell.includes(".") ? withPoint : undefined;
}

function readingsOf(cell: string): [withPoint: number | undefined, withComma: number | undefined] {
  const signed = cell.replace(/^\u2212/, "-");
  const swapped = signed.replace(/[.,]/g, (mark) => (mark === "." ? "," : "."));
  return [numberWithPoint(signed), numberWithPoint(swapped)];
}

function numberWithPoint(text: string): number | undefined {
  if (!WITH_POINT.test(text)) return undefined;
  const plain = text.replace(/[,\s'\u2019]/g, "");
  const value = Number(plain);
  const losesDigits = /^[+-]?\d+$/.test(plain) && !Number.isSafeInteger(value);
  return Number.isFinite(value) && !losesDigits ? value : undefined;
}

function booleanOf(cell: string): boolean | undefined {
  const word = cell.trim().toLowerCase();
  if (["true", "t", "yes", "y", "1"].includes(word)) return true;
  return ["false", "f", "no", "n", "0"].includes(word) ? false : undefined;
}

/** Reads an array, an object or null. */
function jsonOf(cell: string, note: Reporter["note"] = () => undefined): unknown {
  if (cell.trim().toLowerCase() === "null") return null;
  try {
    return /^\s*[[{]/.test(cell) ? parseLossless(cell, note) : undefined;
  } catch {
    return undefined;
  }
}
