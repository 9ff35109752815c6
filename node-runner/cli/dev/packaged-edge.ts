/**
 * Runs the installed package's bundle of the edge in a project's miniflare. The project may lack
 * wrangler, so this file reads the package's `wrangler.toml` itself.
 */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { parse } from "smol-toml";
import { packageRoot } from "../../system/package-root.ts";
import { compatibilityDate, workerdDate } from "../project/compatibility-date.ts";
import type { EdgeLaunch } from "./edge-launch.ts";
import { startWorkerd } from "./workerd.ts";
import type { MiniflarePackage } from "./workerd.ts";

interface Environment {
  readonly vars: Readonly<Record<string, string>>;
  readonly durable_objects: { readonly bindings: { name: string; class_name: string }[] };
}

interface Config extends Environment {
  readonly compatibility_flags: readonly string[];
  readonly env: { readonly serverless: Environment };
}

export async function startPackagedEdge(
  miniflareFolder: string,
  { port, dataDir, isServerless, variables }: EdgeLaunch,
): Promise<{ stop(): Promise<void> }> {
  const read = (path: string): string => readFileSync(join(packageRoot(), path), "utf8");
  const config = parse(read("wrangler.toml")) as unknown as Config;
  const { vars, durable_objects: objects } = isServerless ? config.env.serverless : config;
  const miniflare = createRequire(import.meta.url)(miniflareFolder) as MiniflarePackage;
  const runtime = await startWorkerd(miniflare, {
    port,
    dataDir,
    script: read("dist/worker/bundle.js"),
    worker: {
      compatibilityDate: compatibilityDate([workerdDate(miniflareFolder)]),
      compatibilityFlags: config.compatibility_flags,
      bindings: { ...vars, ...variables },
      durableObjects: Object.fromEntries(
        objects.bindings.map(({ name, class_name }) => [
          name,
          { className: class_name, useSQLite: true },
        ]),
      ),
    },
  });
  return { stop: () => runtime.dispose() };
}
