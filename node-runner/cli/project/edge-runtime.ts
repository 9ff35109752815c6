/** Chooses what runs the local edge: workerd if the project has miniflare, and otherwise Node. */
import { existsSync, readFileSync, realpathSync } from "node:fs";
import { dirname, join } from "node:path";
import { isCheckout } from "../../system/package-root.ts";

export type EdgeRuntime =
  /** A checkout's sources, in its own miniflare. */
  | { readonly kind: "sources" }
  /** The package's bundle, in the miniflare at `folder`. */
  | { readonly kind: "miniflare"; readonly folder: string }
  /** `reason` says why workerd isn't available, and `remedy` is the command that installs it. */
  | { readonly kind: "node"; readonly reason: string; readonly remedy: string };

export function chooseEdgeRuntime(
  projectDir: string,
  nodeVersion = process.versions.node,
  fromSources = isCheckout(),
): EdgeRuntime {
  if (fromSources) return { kind: "sources" };
  const onNode = (reason: string, install = "miniflare"): EdgeRuntime => ({
    kind: "node",
    reason,
    remedy: `npm install --save-dev ${install}`,
  });
  const folder = findMiniflare(projectDir);
  if (folder === undefined) return onNode("this project has no miniflare");
  const { version, engines } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8")) as {
    version: string;
    engines?: { node?: string };
  };
  if (isOlder(version, "4")) {
    return onNode(`this project's miniflare ${version} is too old`, "miniflare@latest");
  }
  const needed = /^>=\s*([\d.]+)$/.exec(engines?.node ?? "")?.[1];
  if (needed !== undefined && isOlder(nodeVersion, needed)) {
    return onNode(`this project's miniflare needs Node ${needed}, and this is ${nodeVersion}`);
  }
  return { kind: "miniflare", folder };
}

/** Some package managers keep wrangler's dependencies out of the project's `node_modules`. */
function findMiniflare(projectDir: string): string | undefined {
  const wrangler = findPackage("wrangler", projectDir);
  return findPackage("miniflare", projectDir) ?? (wrangler && findPackage("miniflare", wrangler));
}

/** Returns the folder of an installed package, as Node resolves it. */
export function findPackage(name: string, from: string): string | undefined {
  const folder = join(from, "node_modules", name);
  if (existsSync(join(folder, "package.json"))) return realpathSync(folder);
  return from === dirname(from) ? undefined : findPackage(name, dirname(from));
}

/** Compares dotted version numbers. */
export function isOlder(version: string, than: string): boolean {
  return version.localeCompare(than, "en", { numeric: true }) < 0;
}
