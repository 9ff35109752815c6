/**
 * Copies the JavaScript libraries that only members and the command use into `dist/vendor`, each as
 * one file, so that an app doesn't install them and their own dependencies. A library that also runs
 * in a Worker or a browser stays a dependency, because the app's bundler must be able to shrink it.
 * This file is plain JavaScript because the build runs it.
 */
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { buildOnce, licensesOf } from "./bundle.js";
import { projectRoot } from "./project-root.js";

/** The libraries, as the sources import them. Their packages are among the root's `devDependencies`. */
const VENDORED = [
  "@aws-sdk/credential-provider-http",
  "@aws-sdk/credential-provider-web-identity",
  "@hono/node-server",
  "@peculiar/x509",
  "@smithy/credential-provider-imds",
  "aws4fetch",
  "cross-spawn",
  "csv-parse/sync",
  "jsonc-parser",
  "prom-client",
  "reflect-metadata",
  "smol-toml",
  "yaml",
];

/** Matches a name after `from`, `import`, `import(`, `require(` and `createRequire(...)(`. */
const IMPORT = /((?:\bfrom |\bimport[ (]|\brequire\(|\)\()")([^"\n]+)"/g;

/** Bundles the libraries, and points the imports of `dist/node-runner` to those bundles. */
export function vendorLibraries(dist) {
  const vendor = join(dist, "vendor");
  const { outputFiles, metafile } = buildOnce({
    absWorkingDir: projectRoot,
    entryPoints: VENDORED.map((name) => ({ in: name, out: name })),
    outdir: vendor,
    // The executable's bundle is CommonJS, and loads them with `require`.
    format: "cjs",
    outExtension: { ".js": ".cjs" },
    bundle: true,
    write: false,
    metafile: true,
    platform: "node",
    target: "node26",
    // The `main` of jsonc-parser is a UMD module, whose imports esbuild can't follow.
    mainFields: ["module", "main"],
    logLevel: "warning",
  });
  for (const { path, text } of outputFiles) {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  }
  writeFileSync(join(vendor, "licenses.txt"), licensesOf(Object.keys(metafile.inputs)));

  const modules = join(dist, "node-runner");
  for (const name of readdirSync(modules, { recursive: true })) {
    if (/\.c?js$/.test(name)) redirectImports(join(modules, name), vendor);
  }
}

function redirectImports(path, vendor) {
  const folder = relative(dirname(path), vendor).replaceAll("\\", "/");
  const text = readFileSync(path, "utf8");
  const redirected = text.replace(IMPORT, (whole, opening, name) =>
    VENDORED.includes(name) ? `${opening}${folder}/${name}.cjs"` : whole,
  );
  if (redirected !== text) writeFileSync(path, redirected);
}
