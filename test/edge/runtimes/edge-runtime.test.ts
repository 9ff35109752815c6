/**
 * The edge in Vercel's `edge-runtime`. It accepts no WebSockets, so clients fall back.
 *
 * @module-tag extended
 * @module-tag long
 */
import { join } from "node:path";
import { build } from "esbuild";
import { afterAll, beforeAll } from "vitest";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";
import { proxySuite } from "../suites/proxy-suite.ts";
import { startProgram } from "./start.ts";

const folder = makeTempDir("edge-runtime");
const script = join(folder, "proxy.js");

// With no externals, the build fails if the proxy imports anything of Node or workerd.
beforeAll(async () => {
  const entryPoints = [join(import.meta.dirname, "..", "..", "..", "worker", "proxy", "index.ts")];
  await build({ entryPoints, bundle: true, globalName: "quorate", outfile: script });
});
afterAll(() => removeTempDir(folder));

const args = [join(import.meta.dirname, "edge-runtime.ts"), script];
const program = { command: process.execPath, args };

proxySuite("in edge-runtime", startProgram(program, { hasSockets: false }));
