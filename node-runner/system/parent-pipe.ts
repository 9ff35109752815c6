/**
 * Makes a process exit with its parent. The parent passes a pipe and sets a variable; the pipe
 * closes when the parent dies for any reason, kill -9 included.
 */
import { Socket } from "node:net";

/** Set for such children, whose standard input is the pipe. */
export const PARENT_PIPE = "QUORATE_PARENT_PIPE";

/** Calls back when the parent has exited. Does nothing if the variable isn't set. */
export function onParentGone(callback: () => void): void {
  if (process.env[PARENT_PIPE] === undefined) return;
  const pipe = process.stdin;
  pipe.on("end", callback).on("error", callback).resume();
  // The pipe alone must not keep the process alive.
  if (pipe instanceof Socket) pipe.unref();
}
