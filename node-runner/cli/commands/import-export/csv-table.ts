/** Finds the table in CSV as spreadsheets save it: its delimiter, its header below any title, and its rows. */
import { CsvError, parse } from "csv-parse/sync";
import type { Options } from "csv-parse/sync";
import { RecordError } from "./json-records.ts";

export interface Row {
  readonly line: number;
  readonly cells: readonly string[];
  /** Whether each cell is in quotes. It is present only in a row with `"NULL"`, which databases write for that text. */
  readonly isQuoted?: readonly boolean[] | undefined;
}

/** Tells the user what was assumed, and how far the reading is. */
export interface Reporter {
  readonly note: (text: string) => void;
  readonly progress?: (text: () => string) => void;
}

type HasId = (names: readonly string[]) => boolean;

export interface Table {
  readonly delimiter: string;
  /** The columns' names, which are distinct and not empty. Each row has one cell for each. */
  readonly names: readonly string[];
  readonly rows: readonly Row[];
}

const DELIMITERS = [",", ";", "\t", "|"];
/** The header is among this many rows. */
const TOP_ROWS = 20;
/** The name for a first column without one. pandas calls it that too. */
const INDEX = "index";
const LINE_BREAK = /\r\n|\r|\n/;
const LENIENT: Options = {
  record_delimiter: ["\r\n", "\n", "\r"],
  relax_column_count: true,
  relax_quotes: true,
};

/** `hasId` says whether one of a row's cells names the column of IDs. Throws `RecordError`. */
export function readTable(saved: string, hasId: HasId, reporter: Reporter): Table {
  const { note } = reporter;
  // Excel reads the delimiter from such a first line, and DOS ended a file with Ctrl-Z.
  const [hint = "", stated] = /^"?sep=(.)"?(?=[\r\n])/i.exec(saved) ?? [];
  const text = saved.slice(hint.length, saved.endsWith("\u001a") ? -1 : undefined);
  const layouts = (stated === undefined ? DELIMITERS : [stated]).map((each) =>
    layoutOf(text, each, hasId),
  );
  const layout = layouts.reduce((best, each) => (each.score > best.score ? each : best));
  const [header, ...all] = rowsOf(text, layout, reporter).slice(layout.titleRows);
  if (header === undefined) throw new RecordError("it has no header");
  if (layout.titleRows > 0) {
    note(`The header is in line ${header.line}; the lines above it are skipped.`);
  }
  // Other programs write tabs without escapes, and unescaping would damage their files.
  if (layout.delimiter === "\t" && /\\[\\nrt]/.test(text)) {
    note(
      "Warning: backslash escapes such as \\n stay as they are. From PostgreSQL, export with FORMAT csv.",
    );
  }
  const columns = header.cells.map((name) => name.trim());
  // Files that were joined repeat their header.
  const rows = all.filter(
    ({ cells }) =>
      cells.some((cell, position) => cell.trim() !== (columns[position] ?? "")) ||
      columns.slice(cells.length).some((name) => name !== ""),
  );
  if (rows.length < all.length) note("The rows that repeat the header are skipped.");
  checkWidths(rows, columns, /[\r\n]\s*$/.test(text.slice(-80)), reporter);
  const hasIndex = columns[0] === "" && rows.every(({ cells }) => cells[0]?.trim());
  const skipsIndex = hasIndex && hasRowNumbers(rows, hasId(columns)) && !hasId([INDEX]);
  if (skipsIndex) note(`The first column numbers the rows, and is skipped.`);
  else if (hasIndex && !columns.includes(INDEX)) {
    note(`The first column has no name, and is read as "${INDEX}".`);
    columns[0] = INDEX;
  }
  const names = columns.filter((name) => name !== "");
  const twice = names.find((name, position) => names.indexOf(name) !== position);
  if (twice !== undefined) {
    throw new RecordError(`two columns are named ${JSON.stringify(twice)}`, { line: header.line });
  }
  const named = rows.map((row) => namedCells(row, columns, skipsIndex));
  return { delimiter: layout.delimiter, names, rows: named };
}

/** pandas numbers rows from 0 and R from 1. A filter leaves gaps, but without IDs such numbers may be the IDs. */
function hasRowNumbers(rows: readonly Row[], hasIds: boolean): boolean {
  const first = rows[0]?.cells[0] === "1" ? 1 : 0;
  return rows.every(({ cells: [cell = ""] }, position) =>
    hasIds ? /^(?:0|[1-9]\d*)$/.test(cell) : cell === String(first + position),
  );
}

/**
 * Some programs omit a row's empty last cells, and some the last line break. So a file counts as cut off only
 * if its last row lacks both, and several rows above show that its writer omits no cells.
 */
function checkWidths(
  rows: readonly Row[],
  columns: readonly string[],
  endsWithBreak: boolean,
  { note }: Reporter,
): void {
  const width = columns.findLastIndex((name) => name !== "") + 1;
  const short = rows.find(({ cells }) => cells.length < width);
  if (short === undefined) return;
  const fault = `has ${short.cells.length} of ${width} cells`;
  if (short === rows.at(-1) && rows.length > 2 && !endsWithBreak) {
    const remedy = "copy the file again, or end it with a line break if it is whole";
    throw new RecordError(`the file seems cut off, since its last row ${fault}: ${remedy}`, {
      line: short.line,
    });
  }
  note(`Warning: line ${short.line} ${fault}. The missing cells of such rows are read as empty.`);
}

interface Layout {
  readonly delimiter: string;
  readonly titleRows: number;
  /** Whether spaces follow each delimiter, as in a file that was typed. */
  readonly isPadded: boolean;
  /** How well the delimiter fits. */
  readonly score: number;
}

function layoutOf(text: string, delimiter: string, hasId: HasId): Layout {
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
  const isPandasSeries = top[0]?.cells[0] === "" && top[1]?.cells[0] === "0";
  if (isPandasSeries) return 0;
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

/** Reads all rows, and makes sure that no stray quote has joined some of them. */
function rowsOf(text: string, layout: Layout, { note, progress }: Reporter): Row[] {
  const { delimiter, isPadded: trim, titleRows } = layout;
  let count = 0;
  let width = 0;
  let joinedLine: number | undefined;
  const check = (row: Row, raw: string): void => {
    progress?.(() => `${row.line} lines read`);
    if (count === titleRows) width = row.cells.length;
    count += 1;
    checkQuotes(row, raw, { delimiter, width });
    if (looksLikeRows(raw.replace(/[\r\n]+$/, ""), delimiter, width)) joinedLine ??= row.line;
  };
  // Databases write tabs without quoting, so that a quote is text. Then each line is a whole row.
  const mayBeUnquoted = (): boolean =>
    delimiter === "\t" &&
    /[\r\n]$/.test(text) &&
    looksLikeRows(text.replace(/[\r\n]+$/, ""), delimiter, width);
  try {
    const rows = parseRows(text, { delimiter, trim }, check);
    if (joinedLine === undefined) return rows;
    if (!mayBeUnquoted()) {
      note(`Warning: a quoted cell in line ${joinedLine} holds lines that look like rows.`);
      return rows;
    }
  } catch (error) {
    if (!(error instanceof RecordError && mayBeUnquoted())) throw error;
  }
  note("Each line is read as one row, and its quotes as text.");
  return parseRows(text, { delimiter, trim, quote: false });
}

/** Whether the text has several lines, and each has as many delimiters as the header. */
function looksLikeRows(text: string, delimiter: string, width: number): boolean {
  const lines = text.split(LINE_BREAK);
  const isRow = (line: string): boolean => line.split(delimiter).length === width;
  return width > 1 && lines.length > 1 && lines.every(isRow);
}

/**
 * RFC 4180 allows only a delimiter or a line's end after a closing quote. People also type `"Best" offer`, which
 * the parser keeps as it is. Such a cell is refused if it has taken in other rows or cells, or has lost an escape.
 */
function checkQuotes(
  { line, cells }: Row,
  raw: string,
  { delimiter, width }: { readonly delimiter: string; readonly width: number },
): void {
  for (const cell of cells) {
    if (!cell.startsWith('"') || raw.includes(`"${cell.replaceAll('"', '""')}"`)) continue;
    const hasTakenCells = cell.includes(delimiter) && cells.length < width;
    if (!LINE_BREAK.test(cell) && !hasTakenCells && !cell.includes('\\"')) continue;
    const remedy = 'put the cell in quotes, and write each quote within it as ""';
    throw new RecordError(`a cell begins with a quote that doesn't enclose it: ${remedy}`, {
      line,
    });
  }
}

function parseRows(
  text: string,
  options: Pick<Options, "delimiter" | "trim" | "to" | "skip_records_with_error" | "quote">,
  check?: (row: Row, raw: string) => void,
): Row[] {
  const rows: Row[] = [];
  let line = 1;
  const lenient = { ...options, ...LENIENT };
  // A cast slows the parser severalfold, so only the rows that need it are read again.
  const quotingOf = (raw: string): boolean[] | undefined => {
    const cast: Options["cast"] = (_, { quoting }) => quoting;
    return (parse(raw, { ...lenient, cast }) as unknown as boolean[][])[0];
  };
  const take = (parsed: unknown): null => {
    const { record: cells, raw } = parsed as { record: string[]; raw: string };
    if (cells.some((cell) => cell.trim() !== "")) {
      const row = { line, cells, isQuoted: raw.includes('"NULL"') ? quotingOf(raw) : undefined };
      check?.(row, raw);
      rows.push(row);
    }
    line += cells.join().split(LINE_BREAK).length;
    return null;
  };
  try {
    parse(text, { ...lenient, raw: true, on_record: take });
  } catch (cause) {
    if (!(cause instanceof CsvError)) throw cause;
    const unclosed = "a quote isn't closed: the file is cut off, or the quote must be doubled";
    const fault = cause.code === "CSV_QUOTE_NOT_CLOSED" ? unclosed : cause.message;
    throw new RecordError(fault, { line, cause });
  }
  return rows;
}

/** Returns the cells of the named columns. Spreadsheets add empty columns, and omit empty last cells. */
function namedCells(row: Row, columns: readonly string[], skipsIndex: boolean): Row {
  const { line, cells, isQuoted } = row;
  const stray = cells.findIndex(
    (cell, position) => !columns[position] && cell.trim() !== "" && (position > 0 || !skipsIndex),
  );
  if (stray >= 0) {
    const remedy =
      "name that column in the header, or put quotes around a cell that contains the delimiter";
    throw new RecordError(
      `${JSON.stringify(cells[stray])} is in column ${stray + 1}, which has no name: ${remedy}`,
      { line },
    );
  }
  const named = columns.flatMap((name, position) => (name === "" ? [] : [position]));
  return {
    line,
    cells: named.map((position) => cells[position] ?? ""),
    isQuoted: isQuoted && named.map((position) => isQuoted[position] === true),
  };
}
