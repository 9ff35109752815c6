/** Reads an import's input: a file, a pipe or standard input, whose path is "-". */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import type { Bytes } from "../../../../shared/base/bytes.ts";

/** A pipe that is still open after this long may never end, so its user should know what the command waits for. */
const OPEN_PIPE_MILLISECONDS = 2000;

export const WAITING_NOTE =
  "Waiting for the end of the input: nothing is written until all of it is checked.";

export async function isRegularFile(path: string): Promise<boolean> {
  // On macOS, /dev/stdin keeps its position even if it is a regular file.
  return path !== "-" && !path.startsWith("/dev/") && (await stat(path)).isFile();
}

/** Calls `onOpenPipe` once if the input is a pipe that doesn't end soon. */
export async function* inputPieces(
  path: string,
  onOpenPipe?: () => void,
): AsyncGenerator<Bytes, void, undefined> {
  const isWatched = onOpenPipe !== undefined && !(await isRegularFile(path));
  const timer = isWatched ? setTimeout(onOpenPipe, OPEN_PIPE_MILLISECONDS) : undefined;
  try {
    yield* path === "-" ? process.stdin : createReadStream(path);
  } finally {
    clearTimeout(timer);
  }
}
