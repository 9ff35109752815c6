/**
 * Finds a Node that runs TypeScript sources as they are (24 or newer): this one, or the one that
 * the npm package `node` brings; and hands over to it. Plain JavaScript, because it must start on any Node from 20 on.
 */
import { spawn } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/** The oldest major version that strips types without a flag and has what the peer uses. */
export const MODERN_MAJOR = 24;

/**
 * What the peer's Node is started with. A young generation of twice 16 MiB instead of up to twice 64:
 * 100 MB less under writes at the same CPU a call. With twice 8 MiB a member that serves gets takes 6 MB less of 82,
 * and perhaps a tenth more CPU; with twice 4 MiB a put costs a tenth more.
 */
export const PEER_FLAGS = ["--max-semi-space-size=16"];

/**
 * What a member's V8 is told once it runs, in the versions of Node that are known to have the flags: others would
 * complain in the member's log.
 *
 * - The functions of a request become hot together. Their compiler, Maglev, keeps what it needed for each until all are
 *   done; by the first flag it doesn't. A member with few requests takes some 10 MB less of 120, and no more CPU.
 * - Buffers count towards a limit of their own, as in later versions of V8. Otherwise each one counts as old
 *   (`Heap::OldGenerationSpaceAvailable`), and a full collection follows every 50 MB of short-lived ones. That is
 *   40 % of the CPU of a member that serves large values or 1000 watchers.
 * - Young buffers are collected once they have 8 MB instead of 64 (`Heap::AllocateExternalBackingStore`). The young
 *   generation keeps the size that `PEER_FLAGS` gives it.
 * - Heap and buffers grow by half between two full collections. By V8's own rule a member that takes puts has a third
 *   more memory.
 * - Maglev compiles a function after 200 calls, not 400, and 100 calls after it has met a new shape, not 500. The
 *   first seconds take 1 to 10 % less CPU, most with few callers.
 *
 * Fewer threads for the compilers, a lower priority for them, and less inlining don't make the first seconds faster.
 * Large pages for Node's code (`--use-largepages`) take 10 MB and save nothing.
 */
export const PEER_SETTING = process.versions.node.startsWith("24.")
  ? [
      "--no-maglev-destroy-on-background",
      "--external-memory-accounted-in-global-limit",
      "--scavenger-max-new-space-capacity-mb=4",
      "--heap-growing-percent=50",
      "--invocation-count-for-maglev=200",
      "--minimum-invocations-after-ic-update=100",
    ].join(" ")
  : undefined;

/**
 * Two heaps of the C library for all threads, not eight a core, each with pages that LMDB has freed. Giving blocks of
 * 64 KiB back at once (`MALLOC_MMAP_THRESHOLD_`) saves 5 MB more, but fewer requests a second are served.
 */
export const PEER_ENVIRONMENT = { MALLOC_ARENA_MAX: "2" };

export const projectRoot = dirname(dirname(dirname(fileURLToPath(import.meta.url))));

export function isModern() {
  return Number(process.versions.node.split(".")[0]) >= MODERN_MAJOR;
}

/** Of the npm package `node`; Windows needs the ending. */
const EXECUTABLE = join("bin", process.platform === "win32" ? "node.exe" : "node");

/** The npm package `node` of every project that this one is installed in, the nearest first. */
function nodePackages() {
  const found = new Set();
  // By the path that was called, too: some package managers link packages from elsewhere.
  for (const start of [projectRoot, dirname(process.argv[1] ?? projectRoot)]) {
    for (let folder = start; ; folder = dirname(folder)) {
      const path = join(folder, "node_modules", "node");
      if (existsSync(join(path, "package.json"))) found.add(path);
      if (folder === dirname(folder)) break;
    }
  }
  return [...found];
}

/** The path of a modern Node, or undefined when there is none. */
export function modernNode() {
  if (isModern()) return process.execPath;
  const found = nodePackages().find((path) => {
    const { version } = JSON.parse(readFileSync(join(path, "package.json"), "utf8"));
    return Number(version.split(".")[0]) >= MODERN_MAJOR && existsSync(join(path, EXECUTABLE));
  });
  return found === undefined ? undefined : join(found, EXECUTABLE);
}

/** What to do when `modernNode` finds none. */
export function missingNodeText() {
  const wrong = `quorate needs Node ${MODERN_MAJOR} or newer; this one is ${process.versions.node}.\n`;
  const wanted = `node@${MODERN_MAJOR}`;
  if (nodePackages().some((path) => !existsSync(join(path, EXECUTABLE)))) {
    return (
      `${wrong}The npm package \`node\` is installed, but npm didn't run the script that brings its program. ` +
      "Run `npm rebuild node --ignore-scripts=false`, or install Node " +
      `${MODERN_MAJOR}, and try again.\n`
    );
  }
  const modules = dirname(projectRoot);
  const isInstalled = basename(modules) === "node_modules";
  const isCache = basename(dirname(dirname(modules))) === "_npx";
  const isGlobal = !existsSync(join(dirname(modules), "package.json"));
  const advice = !isInstalled
    ? "run `npm install --ignore-scripts=false` here"
    : isCache
      ? `run \`npx -p ${wanted} -p quorate quorate\` with your flags`
      : `bring it ${isGlobal ? `along with \`npm install --global ${wanted}\`` : `into this project with \`npm install ${wanted}\``}`;
  return `${wrong}Install Node ${MODERN_MAJOR}, or ${advice}, and try again.\n`;
}

/**
 * Runs a script in another Node in place of this process: signals are passed on, its exit code is
 * this one's, and it ends when this process dies, as a pipe closes then (`parent-pipe.ts`).
 */
export function runInstead(node, args, environment = process.env) {
  const isWindows = process.platform === "win32";
  const child = spawn(node, args, {
    stdio: ["inherit", "inherit", "inherit", "pipe"],
    env: { ...environment, QUORATE_PARENT_PIPE: "3" },
    // A terminal's Ctrl-C then reaches this process alone: a second signal would end the child at once.
    detached: !isWindows,
  });
  // On Windows a console's Ctrl-C reaches both, and passing it on would be a kill.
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
