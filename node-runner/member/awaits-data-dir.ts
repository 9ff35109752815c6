/**
 * A first start opens its sockets and files before it bootstraps, so that a wrong path leaves no data
 * behind. This names the exception: a path whose folder is created only with the data directory.
 */
import { existsSync } from "node:fs";
import { dirname, join, resolve, sep } from "node:path";

export function awaitsDataDir(path: string, dataDir: string): boolean {
  const folder = join(dirname(resolve(path)), sep);
  const data = join(resolve(dataDir), sep);
  return !existsSync(folder) && (folder.startsWith(data) || data.startsWith(folder));
}
