/**
 * The edge on Deno, which has its own HTTP server, WebSockets, `fetch` and crypto.
 *
 * @module-tag extended
 */
import { join } from "node:path";
import { proxySuite } from "../suites/proxy-suite.ts";
import { startProgram } from "./start.ts";

const file = process.platform === "win32" ? "deno.exe" : "deno";
const command = join(import.meta.dirname, "..", "..", "..", "node_modules", "deno", file);
const allowed = ["--allow-net=127.0.0.1", "--allow-env"];
const args = [
  "run",
  "--no-lock",
  "--unstable-no-legacy-abort",
  ...allowed,
  join(import.meta.dirname, "deno.ts"),
];

proxySuite("on Deno", startProgram({ command, args }, { hasSockets: true }));
