/**
 * Chooses the store's compatibility date, for `quorate init` and `quorate dev`. workerd refuses a
 * date that is later than its release, so an older workerd lowers the date that the store is tested with.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { packageRoot } from "../../system/package-root.ts";
import { valueAt } from "./config-format.ts";
import { findPackage } from "./edge-runtime.ts";
import { TOML } from "./toml-format.ts";

/** The oldest wrangler in which the store is known to run, and its workerd's date. In 4.33, every call fails. */
export const OLDEST_WRANGLER = { version: "4.42", date: "2025-10-01" };

/** The compatibility date that this release is tested with. */
export function testedDate(): string {
  const own = TOML.parse(readFileSync(join(packageRoot(), "wrangler.toml"), "utf8"));
  return String(valueAt(own, ["compatibility_date"]));
}

/** Returns the tested date, or the earliest of `limits` if that is earlier. An unknown limit is undefined. */
export function compatibilityDate(limits: readonly (string | undefined)[]): string {
  let date = testedDate();
  for (const limit of limits) if (limit !== undefined && limit < date) date = limit;
  return date;
}

/** Returns the release date of the workerd that an installed tool runs. Its version has it, as in 1.20251001.0. */
export function workerdDate(toolFolder: string): string | undefined {
  const folder = findPackage("workerd", findPackage("miniflare", toolFolder) ?? toolFolder);
  if (folder === undefined) return undefined;
  const manifest: unknown = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  const version = String(valueAt(manifest, ["version"]));
  return /^\d+\.(\d{4})(\d\d)(\d\d)\./.exec(version)?.slice(1).join("-");
}
