/**
 * Bundles `crash-child.ts` as `node-runner/bin/bundle.js` bundles the executable. The crash tests start it about 200
 * times, and a bundle starts in a third of the CPU time of its modules.
 */
import { renameSync } from "node:fs";
import { join } from "node:path";
import { buildSync } from "esbuild";

/** The bundle is one folder below the root, like `node-runner/version.ts`, which reads `../package.json`. */
const BUNDLE = join(import.meta.dirname, "..", "..", ".cache", "crash-child.cjs");

/** Builds the bundle from the current sources, and returns its path. */
export function bundleCrashChild(): string {
  // Test files run concurrently, so each writes a temporary file and renames it.
  const outfile = `${BUNDLE}.${process.pid}`;
  buildSync({
    entryPoints: [join(import.meta.dirname, "crash-child.ts")],
    outfile,
    bundle: true,
    platform: "node",
    format: "cjs",
    external: ["lmdb", "koffi", "yaml", "@peculiar/x509", "reflect-metadata", "#console-page"],
    define: { "import.meta.dirname": "__dirname", "import.meta.url": "moduleUrl" },
    banner: {
      js: '"use strict";\nconst moduleUrl = require("node:url").pathToFileURL(__filename).href;',
    },
  });
  renameSync(outfile, BUNDLE);
  return BUNDLE;
}
