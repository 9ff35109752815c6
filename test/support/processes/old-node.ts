/** Finds a Node that is too old for Quorate. */
import { execFileSync } from "node:child_process";
import { accessSync, constants } from "node:fs";
import { delimiter, join } from "node:path";

/** The path of a Node from 18 to 25 on PATH; undefined when there is none. */
export function findOldNode(): string | undefined {
  for (const folder of (process.env["PATH"] ?? "").split(delimiter)) {
    const path = join(folder, "node");
    try {
      accessSync(path, constants.X_OK);
      const version = execFileSync(path, ["--version"], { encoding: "utf8" });
      const major = Number(/^v(\d+)/.exec(version)?.[1]);
      if (major >= 18 && major < 26) return path;
    } catch {
      // Not in this folder.
    }
  }
  return undefined;
}
