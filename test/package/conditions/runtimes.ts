/** Runs `program.ts` in a project that has the built package, under each of its export conditions. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { build, type BuildOptions, type Plugin } from "esbuild";
import { Miniflare, convertV4MiniflareOptions } from "miniflare";
import { Browser } from "../../support/processes/browser.ts";
import type { Report, Setting } from "./program.ts";

export type Run = (project: string, setting: Setting) => Promise<Report>;

const VISITORS =
  'import { AsyncLocalStorage } from "node:async_hooks"; const visitors = new AsyncLocalStorage();';

const importsPackage: Plugin = {
  name: "imports-package",
  setup(builder) {
    builder.onResolve({ filter: /sdk\/client\/index\.ts$/ }, () => ({
      path: "quorate/client",
      external: true,
    }));
    // The table of uses reads the manual only in a function that the program doesn't call.
    builder.onResolve({ filter: /^node:/ }, () => ({ external: true, sideEffects: false }));
  },
};

/** Writes the app into the project, and returns its path. */
async function writeApp(
  project: string,
  main: string,
  format: "esm" | "cjs" = "esm",
): Promise<string> {
  const outfile = join(project, format === "esm" ? "conditions.mjs" : "conditions.cjs");
  const stdin = {
    contents: `import { report } from "./program.ts"; ${main}`,
    resolveDir: import.meta.dirname,
  };
  await build({
    stdin,
    outfile,
    format,
    bundle: true,
    plugins: [importsPackage],
    logLevel: "error",
  });
  return outfile;
}

async function bundle(app: string, options: BuildOptions): Promise<string> {
  const { outputFiles } = await build({
    ...options,
    entryPoints: [app],
    bundle: true,
    write: false,
  });
  return outputFiles[0]?.text ?? "";
}

export function onNode(format: "esm" | "cjs"): Run {
  return async (project, setting) => {
    const main = `${VISITORS} report(${JSON.stringify(setting)}, { visitors }).then(JSON.stringify).then(console.log);`;
    const { stdout } = await promisify(execFile)(process.execPath, [
      await writeApp(project, main, format),
    ]);
    return JSON.parse(stdout) as Report;
  };
}

export function inWorkerd(...conditions: string[]): Run {
  return async (project, setting) => {
    const main = `${VISITORS} export default {
      fetch: async (_, env) => Response.json(await report(${JSON.stringify(setting)}, { visitors, binding: env.STORE })),
    };`;
    const app = await writeApp(project, main);
    const contents = await bundle(app, {
      conditions,
      format: "esm",
      external: ["node:async_hooks"],
    });
    const runtime = new Miniflare(
      convertV4MiniflareOptions({
        host: "127.0.0.1",
        port: 0,
        cf: false,
        modules: [{ type: "ESModule", path: "index.js", contents }],
        compatibilityDate: "2026-11-02",
        compatibilityFlags: ["nodejs_compat"],
        serviceBindings: { STORE: { external: { address: new URL(setting.edge).host, http: {} } } },
      }),
    );
    try {
      const response = await fetch(await runtime.ready);
      if (!response.ok) throw new Error(await response.text());
      return (await response.json()) as Report;
    } finally {
      await runtime.dispose();
    }
  };
}

export const inChromium: Run = async (project, setting) => {
  const app = await writeApp(project, "globalThis.report = report;");
  const script = await bundle(app, { platform: "browser", format: "iife" });
  const browser = await Browser.start();
  try {
    const page = await browser.open(`${setting.edge}/posts`, "document.body");
    return await page.run<Report>(
      `(() => { ${script}; return report(${JSON.stringify(setting)}, {}); })()`,
    );
  } finally {
    await browser.stop();
  }
};
