/** Shows in a Worker's log where an app's job or function threw. */
import { isWorkerd } from "../../../base/is-workerd.ts";
import { logStack } from "../../../base/log-json.ts";
import { framesOf } from "../../../base/stack-frames.ts";

/**
 * In a Worker, logs an exception's frames as plain lines. `wrangler dev` maps such lines to the app's
 * source files, but not a stack inside a line of JSON, and nothing that `console.warn` prints.
 */
export function logFrames(title: string, error: unknown): void {
  const frames = isWorkerd() ? framesOf(error) : "";
  if (frames !== "") console.error(logStack(title, frames));
}
