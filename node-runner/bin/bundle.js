/**
 * Bundles the executable into one file, which starts in about half the time of its several hundred
 * modules and uses 20 MB less memory. The published package contains the bundle, and a checkout
 * builds it at the first start after a change. This file is plain JavaScript because the build runs
 * it.
 */
import { readFileSync, readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { cachePath, readCached, writeCached } from "../system/build-cache.js";
import { FOR_WORKERD } from "../system/workerd-bundle.js";
import { projectRoot } from "./project-root.js";

/**
 * The format is CommonJS because an `import` of node:http also loads Node's `fetch`, which costs 50
 * ms and 4 MB.
 */
const OPTIONS = {
  absWorkingDir: projectRoot,
  bundle: true,
  write: false,
  metafile: true,
  platform: "node",
  format: "cjs",
  target: "node26",
  // lmdb and koffi are native addons. The others are rarely needed, and the package loads them from `dist/vendor`.
  external: [
    "lmdb",
    "koffi",
    "yaml",
    "jsonc-parser",
    "smol-toml",
    "cross-spawn",
    "csv-parse",
    "@peculiar/x509",
    "reflect-metadata",
    "@aws-sdk/*",
    "@smithy/*",
    "#console-page",
  ],
  define: {
    "import.meta.dirname": "__dirname",
    "import.meta.main": "false",
    "import.meta.url": "moduleUrl",
  },
  banner: {
    js: '"use strict";\nconst moduleUrl = require("node:url").pathToFileURL(__filename).href;',
  },
  logLevel: "silent",
};

/**
 * Runs esbuild without its worker thread and service process, which would live as long as this
 * process.
 */
export function buildOnce(options) {
  // If esbuild is loaded already, only its thread would see the variable, and exit while the build waits for it.
  const require = createRequire(import.meta.url);
  const isLoaded = require.resolve("esbuild") in require.cache;
  if (!isLoaded) process.env["ESBUILD_WORKER_THREADS"] = "0";
  return require("esbuild").buildSync(options);
}

/** Returns the bundle's text and the paths of its input files. */
export function bundle(entryPoint = "node-runner/main.ts") {
  const { outputFiles, metafile } = buildOnce({ ...OPTIONS, entryPoints: [entryPoint] });
  return { text: outputFiles[0].text, paths: Object.keys(metafile.inputs) };
}

/** Returns the edge Worker as one module, and the paths of its input files. The console's page must be built. */
export function bundleWorker() {
  const { outputFiles, metafile } = buildOnce({
    ...FOR_WORKERD,
    absWorkingDir: projectRoot,
    entryPoints: ["worker/index.ts"],
  });
  return { text: outputFiles[0].text, paths: Object.keys(metafile.inputs) };
}

/**
 * Bundles entries of the package for workerd, by their output names. They share chunks, so that a
 * class exists once. Returns the files, and the paths of their inputs.
 */
export function bundleEntries(entryPoints, { outdir, external }) {
  const { outputFiles, metafile } = buildOnce({
    ...FOR_WORKERD,
    absWorkingDir: projectRoot,
    entryPoints,
    outdir,
    splitting: true,
    // A chunk's name is a hash of its inputs' paths too, which must not depend on a linked node_modules.
    preserveSymlinks: true,
    external: [...FOR_WORKERD.external, ...external],
  });
  return { files: outputFiles, paths: Object.keys(metafile.inputs) };
}

/**
 * Collects the licenses of the packages among these files. A bundled copy of a package must carry
 * its license.
 */
export function licensesOf(paths) {
  const folderOf = (path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path)?.[0];
  const folders = new Set(paths.flatMap((path) => folderOf(path) ?? []));
  const sourcesIn = (folder) => paths.filter((path) => folderOf(path) === folder);
  return [...folders].map((folder) => licenseOf(folder, sourcesIn(folder))).join("\n\n");
}

/** A package without a file for its license gets its author, and the notices that esbuild strips from its sources. */
function licenseOf(path, sources) {
  const folder = join(projectRoot, path);
  const read = (file) => readFileSync(join(folder, file), "utf8");
  const { name, version, license, author } = JSON.parse(read("package.json"));
  const files = readdirSync(folder).filter((file) =>
    /^(licen[cs]e|(copyright)?notice)/i.test(file),
  );
  const heading = `${name} ${version}${license === undefined ? "" : ` (${license})`}`;
  if (files.length > 0) return [heading, ...files.map(read)].join("\n\n");
  const byline = author === undefined ? [] : [`By ${author.name ?? author}`];
  return [heading, ...byline, ...new Set(sources.flatMap(noticeIn))].join("\n\n");
}

/** Returns the comment that opens a source file, in a list, if that states a copyright. */
function noticeIn(source) {
  const text = readFileSync(join(projectRoot, source), "utf8");
  const [, comment] = /^(?:"use strict";\s*)?((?:\/\/.*\r?\n)+|\/\*[^]*?\*\/)/.exec(text) ?? [];
  return comment !== undefined && /copyright/i.test(comment) ? [comment.trim()] : [];
}

const CACHED = "quorate.cjs";

/**
 * Returns the path of a checkout's bundle, rebuilt if a source has changed. Throws if it can't be
 * built.
 */
export function currentBundle() {
  if (readCached(CACHED) === undefined) {
    const startedAt = Date.now();
    const { text, paths } = bundle();
    writeCached(CACHED, { text, paths: [...paths, "node-runner/bin/bundle.js"] }, startedAt);
  }
  return cachePath(CACHED);
}
