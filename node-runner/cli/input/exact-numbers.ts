/** Tells where a number would lose something of the text that it is read from. */

/** A leading zero, more digits than a number holds, or a phone number. */
const CODE = /^(?:-?0\d+|-?\d{16,}|\+\d{7,})$/;
const IP_ADDRESS = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/;
/** These match the last word of a column's name. */
const VERSION_NAME = /^(?:v|ver|version|release|firmware|build|section|chapter|clause)s?$/;
const IDENTIFIER_NAME = /^(?:id|code|sku|zip|postcode|phone|isbn|ean|serial|ref|ip|hash)s?$/;
const AMOUNT_NAME = /price|cost|amount|total|sum|fee|rate|balance|weight|score|value/i;
/** A double prints with at most this many digits. */
const DIGITS_MAX = 17;

/** Whether a column's cells name things, and would not all survive as numbers. No cell is empty. */
export function areIdentifiers(name: string, cells: readonly string[]): boolean {
  if (cells.some((cell) => CODE.test(cell))) return true;
  if (cells.every((cell) => IP_ADDRESS.test(cell))) return true;
  // Among whole numbers, 12E3 is a code. Programs write an exponent with its sign.
  const isWhole = (cell: string): boolean => /^\d+(?:e\d+)?$/i.test(cell);
  if (cells.every(isWhole) && cells.some((cell) => /e/i.test(cell))) return true;
  if (!cells.some((cell) => /^[+-]?\d/.test(cell))) return false;
  const words = name.replace(/([a-z])([A-Z])/g, "$1 $2").toLowerCase();
  const word = words.match(/[a-z]+/g)?.at(-1) ?? "";
  const changes = (cell: string): boolean => String(Number(cell)) !== cell;
  // "Voltage (V)" is a measurement.
  if (VERSION_NAME.test(word) && (word !== "v" || words === "v")) return cells.some(changes);
  // pandas appends ".0" to the whole numbers of a column with gaps.
  if (IDENTIFIER_NAME.test(word)) return cells.some((cell) => changes(cell.replace(/\.0$/, "")));
  return !AMOUNT_NAME.test(name) && haveTwins(cells);
}

/** Whether two cells differ only in zeros at the end of their decimals, as 1.1 and 1.10 do. */
function haveTwins(cells: readonly string[]): boolean {
  const decimals = new Set(cells.filter((cell) => /^\d+\.\d+$/.test(cell)));
  return [...decimals].some((cell) => decimals.has(`${cell}0`));
}

/** Whether a number has more significant digits than a double keeps. */
export function isRounded(text: string): boolean {
  if (text.length <= DIGITS_MAX && !/e/i.test(text)) return false;
  const digits = text.replace(/e.*|\D/gi, "").replace(/^0+/, "");
  if (digits !== "" && Number(text) === 0) return true;
  return /[1-9]/.test(digits.slice(DIGITS_MAX));
}
