/** Bounds texts that may quote a client's input, for error messages, logs and traces. */

/** Longer than any message without such a quote. */
const CHARACTERS_MAX = 2000;

/** Cuts the middle of a long text, since its end often says what to do. */
export function shortened(text: string): string {
  if (text.length <= CHARACTERS_MAX) return text;
  const half = CHARACTERS_MAX / 2;
  const omitted = `[${text.length - CHARACTERS_MAX} characters omitted]`;
  // A cut must not leave half of a surrogate pair.
  const start = text.slice(0, half).replace(/[\ud800-\udbff]$/, "");
  const end = text.slice(-half).replace(/^[\udc00-\udfff]/, "");
  // Joining copies the parts. A concatenation would refer to them, and so keep the long text in memory.
  return [start, omitted, end].join("");
}
