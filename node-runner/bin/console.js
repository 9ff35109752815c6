/**
 * Builds the console's page from `shared/console/page`: one HTML document with inline script and
 * style, and the JSON editor's script, in a module that the edge and members load on demand. This
 * file is plain JavaScript because the build runs it.
 */
import { createHash } from "node:crypto";
import { mkdirSync, readFileSync, readdirSync, renameSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { buildOnce, licensesOf } from "./bundle.js";
import { projectRoot } from "./project-root.js";

const FOLDER = join(projectRoot, "shared", "console", "page");
export const CONSOLE_PAGE = join(projectRoot, "dist", "shared", "console", "page.js");

const hashOf = (text) => createHash("sha256").update(text).digest("base64");

/** Builds the page unless it is newer than all of its possible inputs. */
export function ensureConsole() {
  const built = statSync(CONSOLE_PAGE, { throwIfNoEntry: false });
  const shared = join(projectRoot, "shared");
  const sources = readdirSync(shared, { recursive: true }).map((path) => join(shared, path));
  const paths = [
    ...sources,
    join(projectRoot, "package-lock.json"),
    fileURLToPath(import.meta.url),
  ];
  if (!paths.every((path) => statSync(path).mtimeMs < (built?.mtimeMs ?? 0))) buildConsole();
}

/** Bundles one file of the page. Returns its text and the paths of its inputs. */
function bundle(entry, options = {}) {
  const { outputFiles, metafile } = buildOnce({
    absWorkingDir: projectRoot,
    entryPoints: [join(FOLDER, entry)],
    bundle: true,
    minify: true,
    write: false,
    metafile: true,
    format: "esm",
    platform: "browser",
    target: "es2023",
    legalComments: "none",
    logLevel: "warning",
    ...options,
  });
  return { text: outputFiles[0].text, inputs: Object.keys(metafile.inputs) };
}

/** Writes the module to the path in `dist/` that `#console-page` resolves to. */
export function buildConsole() {
  const editor = bundle("values/json-editor.ts", { format: "iife", globalName: "quorateEditor" });
  const editorHash = `sha256-${hashOf(editor.text)}`;
  const script = bundle("main.tsx", { define: { EDITOR_HASH: JSON.stringify(editorHash) } });
  const style = bundle("style.css");
  const icon = encodeURIComponent(readFileSync(join(FOLDER, "icon.svg"), "utf8"));
  const html = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Quorate</title>
<link rel="icon" href="data:image/svg+xml,${icon}">
<style>${style.text}</style>
<script type="module">${script.text}</script>
<noscript>The console needs JavaScript.</noscript>
</html>
`;
  const securityPolicy = [
    "default-src 'none'",
    `script-src 'sha256-${hashOf(script.text)}' '${editorHash}'`,
    `style-src 'sha256-${hashOf(style.text)}'`,
    "img-src data:",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    // Trusted Types keep the script from turning any string into HTML. The one policy yields
    // only the editor's URL.
    "require-trusted-types-for 'script'",
    "trusted-types editor",
  ].join("; ");
  const page = { html, editor: editor.text, etag: `"${hashOf(html)}"`, securityPolicy };
  mkdirSync(dirname(CONSOLE_PAGE), { recursive: true });
  // The rename is atomic for processes that are loading the page.
  const temporary = `${CONSOLE_PAGE}.${process.pid}`;
  writeFileSync(temporary, `export const page = ${JSON.stringify(page)};\n`);
  renameSync(temporary, CONSOLE_PAGE);
  writeFileSync(`${CONSOLE_PAGE}.licenses.txt`, licensesOf([...script.inputs, ...editor.inputs]));
}
