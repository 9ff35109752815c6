/** Groups dead letters by their error, for the command line and the console. */

/** Dead letters whose errors differ at most in their IDs. */
export interface DeadLetterGroup<Letter> {
  /** The letters' `errorPattern`. */
  readonly error: string;
  /** They keep the order in which they were given. There is at least one. */
  readonly letters: readonly Letter[];
}

/** Matches a UUID, a long hexadecimal number, or a number with more digits than an HTTP status has. */
const ID = /\b(?:[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}|[\da-f]{16,}|\d{4,})\b/gi;

/** Returns the error with `*` for each ID, because one fault often names another record in each job. */
export function errorPattern(error: string): string {
  return error.replaceAll(ID, "*");
}

/** Returns the largest group first. */
export function groupDeadLetters<Letter extends { readonly error: string }>(
  letters: Iterable<Letter>,
): DeadLetterGroup<Letter>[] {
  const groups = new Map<string, { error: string; letters: Letter[] }>();
  for (const letter of letters) {
    const error = errorPattern(letter.error);
    const group = groups.get(error) ?? { error, letters: [] };
    group.letters.push(letter);
    groups.set(error, group);
  }
  return [...groups.values()].sort((a, b) => b.letters.length - a.letters.length);
}
