/** Formats log lines so that a client's text in them can't forge lines or control a terminal. */
import { messageOf } from "./message-of.ts";
import { shortened } from "./shortened.ts";

/** C0 and C1 controls, line and paragraph separators, and bidirectional controls. */
const CONTROLS = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

/** Writes control characters as `\uXXXX`. JSON stays valid and keeps its value. */
export function escapeControls(text: string): string {
  return text.replace(CONTROLS, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** Returns one line of JSON, with long texts cut, bigints in hexadecimal and errors as messages. */
export function logJson(fields: Readonly<Record<string, unknown>>): string {
  return escapeControls(JSON.stringify(fields, plain));
}

/** Like `logJson`, for an exception, with its stack and that of its cause. */
export function errorJson(level: "warn" | "error", message: string, error: unknown): string {
  const { stack, cause } = error instanceof Error ? error : { stack: undefined, cause: undefined };
  const causeStack = cause instanceof Error ? cause.stack : undefined;
  return logJson({ level, message, error: messageOf(error), stack, cause: causeStack });
}

/** Returns a stack as plain text. Its frames are indented, so that none can pass for a line of the log. */
export function logStack(title: string, frames: string): string {
  return [shortened(title), ...shortened(frames).split("\n")].map(escapeControls).join("\n    ");
}

function plain(_name: string, value: unknown): unknown {
  if (typeof value === "string") return shortened(value);
  if (typeof value === "bigint") return value.toString(16);
  if (value instanceof Error) return shortened(value.message);
  if (value instanceof Map) return Object.fromEntries(value);
  return value;
}
