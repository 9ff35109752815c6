/** Extracts the frames from an exception's stack, for logs, the console and dead letters. */

/** Enough for V8's ten frames with long paths. */
const CHARACTERS_MAX = 2000;

/**
 * Returns the innermost frames, one on each line, such as "at send (FILE:3:9)". The result is
 * empty if what was thrown has no stack in V8's format.
 */
export function framesOf(error: unknown): string {
  if (!(error instanceof Error) || typeof error.stack !== "string") return "";
  // The message may quote a client's text, whose lines must not pass for frames.
  const lines = error.stack.replace(`: ${error.message}\n`, "\n").split("\n");
  const frames = lines.map((line) => line.trim()).filter((line) => line.startsWith("at "));
  const text = frames.join("\n");
  if (text.length <= CHARACTERS_MAX) return text;
  const lastBreak = text.lastIndexOf("\n", CHARACTERS_MAX);
  return text.slice(0, lastBreak === -1 ? CHARACTERS_MAX : lastBreak);
}
