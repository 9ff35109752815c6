/** Extracts the frames from an exception's stack, for logs, the console and dead letters. */
import { isWorkerd } from "./is-workerd.ts";
import { escapeControls } from "./log-json.ts";
import { shortened } from "./shortened.ts";

/** Enough for V8's ten frames with long paths. */
const CHARACTERS_MAX = 2000;

/**
 * Returns the innermost frames, one on each line, such as "at send (mail.js:3:9)". The result is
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

/**
 * In a Worker, logs an exception's frames as plain lines. `wrangler dev` maps such lines to the app's
 * source files, but not a stack inside a line of JSON, and nothing that `console.warn` prints.
 */
export function logFrames(title: string, error: unknown): void {
  const frames = isWorkerd() ? framesOf(error) : "";
  if (frames === "") return;
  console.error([shortened(title), ...frames.split("\n")].map(escapeControls).join("\n    "));
}
