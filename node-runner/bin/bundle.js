/**
 * The executable as one file. It starts in about half the time of its several hundred modules,
 * and takes 20 MB less memory. The published package contains the file; a checkout makes it at the
 * first start after a change. Plain JavaScript, because the build runs it.
 *
 * Private fields rewritten to plain ones, and modules without esbuild's wrappers for late loading, save some 5 % of a
 * member's CPU together. That doesn't pay for a parser in the build, and for a program that differs from its sources.
 */
import { mkdirSync, readFileSync, readdirSync, renameSync, statSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { projectRoot } from "./modern-node.js";

/** CommonJS, because an `import` of node:http also loads Node's `fetch`, which takes 50 ms and 4 MB. */
const OPTIONS = {
  absWorkingDir: projectRoot,
  entryPoints: ["node-runner/main.ts"],
  bundle: true,
  write: false,
  metafile: true,
  platform: "node",
  format: "cjs",
  target: "node24",
  // One has a native part. The others are needed rarely, and two of them may be missing.
  external: ["lmdb", "koffi", "yaml", "@peculiar/x509", "reflect-metadata", "#console-page"],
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

/** What esbuild makes of these options. By itself it leaves a thread and a process as long as this process runs. */
export function buildOnce(options) {
  process.env["ESBUILD_WORKER_THREADS"] = "0";
  return createRequire(import.meta.url)("esbuild").buildSync(options);
}

/** The program's text, and the paths of the files that it is made of. */
export function bundle() {
  const { outputFiles, metafile } = buildOnce(OPTIONS);
  return { text: outputFiles[0].text, paths: Object.keys(metafile.inputs) };
}

/** The licenses of the packages among these files; each copy of a package must contain its own. */
export function licensesOf(paths) {
  const packages = new Set(
    paths.flatMap((path) => /^node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? []),
  );
  const texts = [...packages].flatMap((path) => {
    const names = readdirSync(join(projectRoot, path)).filter((name) => /^licen[cs]e/i.test(name));
    return names.map((name) => `${path}\n\n${readFileSync(join(projectRoot, path, name), "utf8")}`);
  });
  return texts.join("\n\n");
}

const KEPT = join(projectRoot, ".cache", "quorate.cjs");

/** What decides about the bundle besides its own files: how it is made, and which packages are installed. */
const FURTHER_PATHS = ["node-runner/bin/bundle.js", "node_modules/.package-lock.json"];

/** Differs once one of the files was changed. */
function stateOf(paths) {
  return paths.map((path) => {
    const stat = statSync(join(projectRoot, path), { throwIfNoEntry: false });
    return [path, stat?.mtimeMs, stat?.size];
  });
}

/** The kept bundle begins with a comment that holds the state of its files. */
function isCurrent() {
  if (statSync(KEPT, { throwIfNoEntry: false }) === undefined) return false;
  const bytes = readFileSync(KEPT);
  const kept = bytes.toString("utf8", "// ".length, bytes.indexOf("\n"));
  return JSON.stringify(stateOf(JSON.parse(kept).map(([path]) => path))) === kept;
}

/** The path of a checkout's bundle, which is made anew if a source has changed. Throws where it can't be made. */
export function currentBundle() {
  if (isCurrent()) return KEPT;
  const begun = Date.now();
  const { text, paths } = bundle();
  const state = stateOf([...paths, ...FURTHER_PATHS]);
  // Members may start at the same time, so each writes a file of its own and renames it.
  const own = `${KEPT}.${process.pid}`;
  mkdirSync(dirname(KEPT), { recursive: true });
  // A source that changes meanwhile may have been read before: then the next start makes it again.
  const isSure = state.every(([, changed]) => changed === undefined || changed < begun);
  writeFileSync(own, `// ${JSON.stringify(isSure ? state : [["", 0, 0]])}\n${text}`);
  renameSync(own, KEPT);
  return KEPT;
}
