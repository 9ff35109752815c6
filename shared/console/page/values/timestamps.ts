/**
 * Recognizes timestamps among numbers. No stored type marks them, so a date is only ever shown beside
 * its number, and never in its place.
 */

/** The half-open range of Unix seconds from September 2001 to the year 2100. */
const SECONDS = { from: 1e9, to: 4_102_444_800 };
/** Sizes and IDs often have ten digits too, so seconds count only in a field that is named like a time. */
const TIME_FIELD =
  /(?:At|_at|Time|Date)$|^(?:at|ts|exp|iat|nbf)$|(?:^|_)(?:time|date|expir|created|updated)/;
const TIMESTAMPS_MAX = 8;
/** An editor's text is parsed again at each keystroke. */
const CHARACTERS_MAX = 100_000;

export interface Timestamp {
  /** It is empty if the whole value is the number. */
  readonly field: string;
  readonly number: number;
  readonly date: Date;
}

/** Returns undefined unless the number looks like Unix milliseconds or seconds. */
export function dateOf(field: string, number: number): Date | undefined {
  const isRecent = (seconds: number): boolean => seconds >= SECONDS.from && seconds < SECONDS.to;
  if (isRecent(number / 1000)) return new Date(number);
  return isRecent(number) && TIME_FIELD.test(field) ? new Date(1000 * number) : undefined;
}

/** Returns the first timestamps of a JSON text. Any other text has none. */
export function timestampsIn(text: string): Timestamp[] {
  if (text.length > CHARACTERS_MAX) return [];
  const found: Timestamp[] = [];
  const visit = (field: string, number: unknown): void => {
    if (typeof number !== "number") return;
    const date = dateOf(field, number);
    if (date !== undefined) found.push({ field, number, date });
  };
  try {
    JSON.parse(text, visit);
  } catch {
    return [];
  }
  return found.slice(0, TIMESTAMPS_MAX);
}
