/** Finds the table in CSV as spreadsheets save it: its delimiter, its header below any title, and its rows. */
import { CsvError, parse } from "csv-parse/sync";
import type { Options } from "csv-parse/sync";
import { RecordError } from "./json-records.ts";

export interface Row {
  readonly line: number;
  readonly cells: readonly string[];
}

export interface Table {
  readonly delimiter: string;
  readonly headerLine: number;
  /** The number of rows above the header that are not empty. */
  readonly titleRows: number;
  /** The columns' names, which are distinct and not empty. Each row has one cell for each. */
  readonly names: readonly string[];
  readonly rows: readonly Row[];
}

const DELIMITERS = [",", ";", "\t", "|"];
/** The header is among this many rows. */
const TOP_ROWS = 20;

/** `hasId` says whether one of a row's cells names the column of IDs. Throws `RecordError`. */
export function readTable(saved: string, hasId: (names: readonly string[]) => boolean): Table {
  // Excel reads the delimiter from such a first line, and DOS ended a file with Ctrl-Z.
  const [hint = "", stated] = /^"?sep=(.)"?(?=[\r\n])/i.exec(saved) ?? [];
  const text = saved.slice(hint.length, saved.endsWith("\u001a") ? -1 : undefined);
  const layouts = (stated === undefined ? DELIMITERS : [stated]).map((each) =>
    layoutOf(text, each, hasId),
  );
  const { delimiter, titleRows, isPadded } = layouts.reduce((best, each) =>
    each.score > best.score ? each : best,
  );
  const [header, ...rows] = parseRows(text, { delimiter, trim: isPadded }).slice(titleRows);
  if (header === undefined) throw new RecordError("it has no header");
  const columns = header.cells.map((name) => name.trim());
  const names = columns.filter((name) => name !== "");
  const twice = names.find((name, position) => names.indexOf(name) !== position);
  if (twice !== undefined) {
    throw new RecordError(`two columns are named ${JSON.stringify(twice)}`, { line: header.line });
  }
  const named = rows.map((row) => namedCells(row, columns));
  // Files that were joined repeat their header.
  const records = named.filter(({ cells }) =>
    cells.some((cell, position) => cell.trim() !== names[position]),
  );
  return { delimiter, headerLine: header.line, titleRows, names, rows: records };
}

interface Layout {
  readonly delimiter: string;
  readonly titleRows: number;
  /** Whether spaces follow each delimiter, as in a file that was typed. */
  readonly isPadded: boolean;
  /** How well the delimiter fits. */
  readonly score: number;
}

function layoutOf(
  text: string,
  delimiter: string,
  hasId: (names: readonly string[]) => boolean,
): Layout {
  const top = parseRows(text, { delimiter, to: TOP_ROWS, skip_records_with_error: true });
  const filled = top.map(({ cells }) => cells.map(bareName).filter((name) => name !== ""));
  // A row of data may have a cell "ID" too, but then a row above it is just as wide.
  const isWidestSoFar = (names: readonly string[], row: number): boolean =>
    filled.slice(0, row).every((above) => above.length < Math.max(2, names.length));
  const withId = filled.findIndex((names, row) => hasId(names) && isWidestSoFar(names, row));
  const titleRows = withId >= 0 ? withId : titleRowsOf(top);
  const header = top[titleRows]?.cells ?? [];
  const isPadded = header.length > 1 && header.slice(1).every((cell) => cell.startsWith(" "));
  const alike = header.length > 1 ? top.filter(({ cells }) => cells.length === header.length) : [];
  const score = alike.length + (withId >= 0 ? TOP_ROWS : 0);
  return { delimiter, titleRows, isPadded, score };
}

/** A title fills one cell. Any longer row may be data, which must not be skipped on a guess. */
function titleRowsOf(top: readonly Row[]): number {
  const firstWide = top.findIndex(({ cells }) => cells.filter(bareName).length > 1);
  if (firstWide < 0) return 0;
  // In a table of one column, a few cells may contain the delimiter as text.
  const below = top.slice(firstWide + 1);
  const delimited = below.filter(({ cells }) => cells.length > 1);
  return delimited.length > below.length / 2 ? firstWide : 0;
}

/** A quoted name keeps its quotes if a space precedes it. */
function bareName(cell: string): string {
  return cell.trim().replace(/^"(.*)"$/, "$1");
}

function parseRows(
  text: string,
  options: Pick<Options, "delimiter" | "trim" | "to" | "skip_records_with_error">,
): Row[] {
  const rows: Row[] = [];
  let line = 1;
  const take = (cells: string[]): string[] => {
    if (cells.some((cell) => cell.trim() !== "")) rows.push({ line, cells });
    line += cells.join().split(/\r\n|\r|\n/).length;
    return cells;
  };
  try {
    parse(text, {
      ...options,
      record_delimiter: ["\r\n", "\n", "\r"],
      relax_column_count: true,
      relax_quotes: true,
      on_record: take,
    });
  } catch (cause) {
    if (!(cause instanceof CsvError)) throw cause;
    const fault = cause.code === "CSV_QUOTE_NOT_CLOSED" ? "a quote isn't closed" : cause.message;
    throw new RecordError(fault, { line, cause });
  }
  return rows;
}

/** Returns the cells of the named columns. Spreadsheets add empty columns, and omit empty last cells. */
function namedCells({ line, cells }: Row, columns: readonly string[]): Row {
  const stray = cells.findIndex((cell, position) => !columns[position] && cell.trim() !== "");
  if (stray >= 0) {
    const remedy =
      "name that column in the header, or put quotes around a cell that contains the delimiter";
    throw new RecordError(
      `${JSON.stringify(cells[stray])} is in column ${stray + 1}, which has no name: ${remedy}`,
      { line },
    );
  }
  return {
    line,
    cells: columns.flatMap((name, position) => (name === "" ? [] : [cells[position] ?? ""])),
  };
}
