/**
 * Splits a stream into JSON objects without holding all of it in memory. The objects follow each
 * other, as in JSON lines, or are the elements of an array. They may be pretty-printed.
 */
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { splitLines } from "../../../system/split-lines.ts";

/** The input is malformed. */
export class RecordError extends Error {
  override readonly name = "RecordError";
  /** The line on which the record starts, if it is known. */
  readonly line: number | undefined;

  constructor(
    message: string,
    options: ErrorOptions & { readonly line?: number | undefined } = {},
  ) {
    super(message, options);
    this.line = options.line;
  }
}

export interface JsonRecord {
  readonly text: string;
  readonly line: number;
  readonly isInArray: boolean;
}

/** One object must fit into a string. */
const RECORD_LENGTH_MAX = 500_000_000;

/** Throws `RecordError`. */
export async function* jsonRecords(input: AsyncIterable<Bytes>): AsyncGenerator<JsonRecord> {
  // It drops a byte-order mark.
  const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: false });
  let line = 0;
  let startLine = 0;
  let depth = 0;
  let isInArray = false;
  /** The earlier lines of the record that is being read. */
  let head = "";
  for await (const bytes of splitLines(input)) {
    line += 1;
    let text: string;
    try {
      text = decoder.decode(bytes);
    } catch (cause) {
      throw new RecordError("it is not UTF-8", { line, cause });
    }
    let start = 0;
    for (let at = 0; at < text.length; at += 1) {
      const character = text[at] as string;
      if (character === "{") {
        if (depth === 0) [start, startLine] = [at, line];
        depth += 1;
      } else if (depth === 0) {
        if (character === (isInArray ? "]" : "[")) isInArray = !isInArray;
        else if (!(isInArray ? ", \t\r" : " \t\r").includes(character)) {
          throw new RecordError("it is not a JSON object", { line });
        }
      } else if (character === '"') at = endOfString(text, at, line);
      else if (character === "}") {
        depth -= 1;
        if (depth > 0) continue;
        yield { text: head + text.slice(start, at + 1), line: startLine, isInArray };
        head = "";
      }
    }
    if (depth === 0) continue;
    if (head.length + text.length > RECORD_LENGTH_MAX) {
      throw new RecordError("the object is too large, or isn't closed", { line: startLine });
    }
    head += `${text.slice(start)}\n`;
  }
  if (depth > 0) throw new RecordError("the object isn't closed", { line: startLine });
  if (isInArray) throw new RecordError("the input ends inside the array", { line });
}

/** Returns the position of the closing quote. A JSON string can't span lines. */
function endOfString(text: string, start: number, line: number): number {
  for (let at = start + 1; at < text.length; at += 1) {
    if (text[at] === '"') return at;
    if (text[at] === "\\") at += 1;
  }
  throw new RecordError("a string isn't closed", { line });
}
