/**
 * Loads the app's file that `--module` names. Node loads it if it can. But an app's TypeScript is written for a
 * bundler: it may omit extensions or use path aliases. The project's esbuild then compiles it.
 */
import { readFileSync } from "node:fs";
import nodeModule from "node:module";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Esbuild from "esbuild";
import { messageOf } from "../../../shared/base/message-of.ts";
import { CommandFailure } from "../command.ts";

type Exports = Readonly<Record<string, unknown>>;

const TYPESCRIPT = /\.[mc]?tsx?$/;
const EXPORTS_VALUE = /^export\s+(?!type\b|interface\b|=)/m;

export async function loadAppModule(path: string): Promise<Exports> {
  const file = resolve(path);
  try {
    return await importDirectly(file).catch((error: unknown) => {
      // An error of the app's own code would only occur again.
      const isOfLoader =
        error instanceof SyntaxError || String(Object(error).code).startsWith("ERR_");
      if (!isOfLoader || !TYPESCRIPT.test(file)) throw error;
      return importCompiled(file, error);
    });
  } catch (cause) {
    throw new CommandFailure(`--module can't be loaded: ${messageOf(cause)}`);
  }
}

/** `npm init` writes `"type": "commonjs"`, under which Node would refuse `export` in a `.ts` file. */
async function importDirectly(file: string): Promise<Exports> {
  const { href } = pathToFileURL(file);
  const needsHook = isTypeScriptModule(href) && process.features.typescript;
  const hooks = needsHook ? nodeModule.registerHooks?.({ resolve: resolveAsModule }) : undefined;
  try {
    return (await import(href)) as Exports;
  } finally {
    hooks?.deregister();
  }
}

const resolveAsModule: nodeModule.ResolveHookSync = (specifier, context, next) => {
  const found = next(specifier, context);
  return isTypeScriptModule(found.url) ? { ...found, format: "module-typescript" } : found;
};

function isTypeScriptModule(url: string): boolean {
  return /^file:.*\.ts$/.test(url) && EXPORTS_VALUE.test(readFileSync(new URL(url), "utf8"));
}

async function importCompiled(file: string, nodeError: unknown): Promise<Exports> {
  const esbuild = esbuildFor(file);
  if (esbuild === undefined) {
    const remedy = "run `npm install --save-dev esbuild`, which then compiles the file";
    throw new Error(`${messageOf(nodeError)}; ${remedy}`, { cause: nodeError });
  }
  const url = JSON.stringify(pathToFileURL(file).href);
  const { outputFiles } = await esbuild.build({
    entryPoints: [file],
    bundle: true,
    write: false,
    platform: "node",
    format: "esm",
    target: `node${process.versions.node}`,
    logLevel: "silent",
    define: { "import.meta.url": url },
    // CommonJS packages in the bundle require Node's modules.
    banner: { js: `const require = process.getBuiltinModule("module").createRequire(${url});` },
  });
  const code = Buffer.from(outputFiles[0]?.contents ?? []).toString("base64");
  return (await import(`data:text/javascript;base64,${code}`)) as Exports;
}

/** Finds the project's own esbuild, or else wrangler's, which pnpm doesn't hoist. */
function esbuildFor(file: string): typeof Esbuild | undefined {
  const project = nodeModule.createRequire(file);
  for (const owner of ["esbuild", "wrangler"]) {
    try {
      return nodeModule.createRequire(project.resolve(owner))("esbuild") as typeof Esbuild;
    } catch (error) {
      if (Object(error).code !== "MODULE_NOT_FOUND") throw error;
    }
  }
  return undefined;
}
