/**
 * A first start opens its sockets and files before it bootstraps, so that a wrong path leaves no data
 * behind. This names the exception: a path whose folder is created only with the data or the WAL directory.
 */
import { existsSync } from "node:fs";
import { dirname, join, resolve, sep } from "node:path";
import type { Config } from "../config/config.ts";

export function awaitsDataDir(path: string, { dataDir, walDir }: Config): boolean {
  const folder = join(dirname(resolve(path)), sep);
  const created = [dataDir, walDir ?? dataDir].map((each) => join(resolve(each), sep));
  const isRelated = (each: string): boolean => folder.startsWith(each) || each.startsWith(folder);
  return !existsSync(folder) && created.some(isRelated);
}
