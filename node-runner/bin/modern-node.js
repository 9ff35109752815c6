/**
 * Finds a Node that runs a checkout's TypeScript directly: the current one, or the one
 * from `download-node.js`. This file is plain JavaScript because it must run on Node 20.
 */
import { spawn, spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/**
 * The oldest version for a checkout. Earlier ones of Node 24 lack `import.meta.main`, warn when they strip types, or
 * lack `setDefaultCACertificates`, which the tests use.
 */
const MODERN = { major: 24, minor: 5 };
export const MODERN_VERSION = `${MODERN.major}.${MODERN.minor}`;

export const projectRoot = dirname(dirname(dirname(fileURLToPath(import.meta.url))));

export function isModern(node = process.execPath) {
  const [major, minor] = (versionOf(node) ?? "0.0").split(".").map(Number);
  return major > MODERN.major || (major === MODERN.major && minor >= MODERN.minor);
}

/** The version of a Node, such as "24.1.0", or undefined if the executable is missing or can't run. */
export function versionOf(node) {
  if (node === process.execPath) return process.versions.node;
  const { status, stdout } = spawnSync(node, ["--version"], { encoding: "utf8" });
  return status === 0 ? stdout.trim().slice("v".length) : undefined;
}

/** The major version of a Node, or 0 if it can't run. */
export function majorVersion(node) {
  return Number.parseInt(versionOf(node) ?? "0");
}

const EXECUTABLE = process.platform === "win32" ? "node.exe" : "node";

/** The link to a downloaded Node. npm's scripts and `npx` search its folder first. */
export const LINKED_NODE = join(projectRoot, "node_modules", ".bin", EXECUTABLE);

/** The path of a modern Node, or undefined when there is none. */
export function modernNode() {
  // If this process runs on a downloaded Node, `npm ci` may have deleted its executable.
  return [process.execPath, LINKED_NODE].find((node) => existsSync(node) && isModern(node));
}

/** Returns the error message for when `modernNode` finds none. */
export function missingNodeText() {
  return (
    `A checkout of quorate needs Node ${MODERN_VERSION} or newer; this one is ${process.versions.node}.\n` +
    "Install one, or run `npm ci --ignore-scripts=false` here, which downloads one, and try again.\n"
  );
}

/**
 * Runs a script in another Node as a child. Signals are forwarded and its exit code becomes this
 * process's. The child exits when this process dies, because their pipe closes (`parent-pipe.ts`).
 */
export function runInstead(node, args, environment = process.env) {
  const isWindows = process.platform === "win32";
  const child = spawn(node, args, {
    stdio: ["inherit", "inherit", "inherit", "pipe"],
    env: { ...environment, QUORATE_PARENT_PIPE: "3" },
    // A terminal's Ctrl-C then reaches only this process. A second signal would force the child to
    // exit.
    detached: !isWindows,
  });
  // On Windows, Ctrl-C reaches both processes, and forwarding it would kill the child.
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP", "SIGUSR1", "SIGUSR2"]) {
    process.on(signal, () => {
      if (!isWindows) child.kill(signal);
    });
  }
  child.on("exit", (code, signal) => {
    if (signal !== null) process.kill(process.pid, signal === "SIGKILL" ? "SIGKILL" : "SIGTERM");
    process.exitCode = code ?? 1;
  });
}
